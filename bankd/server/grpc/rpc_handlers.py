"""Handle the unary gRPC methods of the bank. Each takes raw bytes, and answers with raw bytes or a detailed error.

The gRPC server does not parse requests, so that malformed bytes get INVALID_ARGUMENT with details (K5). Every call
passes through `RpcHandlers.handle`, which gives it a deadline and adds the details to its error.

Invariant: at most `in_flight_max` writes are in flight, and as many reads. A further call is refused before anything is
sent. Writes that wait for a quorum take no room from reads (K13).
"""

from collections import defaultdict
from collections.abc import Mapping
from functools import partial
from time import perf_counter
from typing import Final, Protocol

import attrs

from bankd.errors import Code, Refusal
from bankd.pb import bank_pb2, ledger_pb2
from bankd.server.auth.callers import TOKEN_START
from bankd.server.auth.limits import CallLimiter
from bankd.server.auth.roles import UNAUTHENTICATED
from bankd.server.grpc.backend import Answer, Forget, internal_error, nothing
from bankd.server.grpc.errors import to_grpc
from bankd.server.http2 import calls
from bankd.server.http2.calls import Call
from bankd.server.monitoring.histogram import Histogram
from bankd.wire.call_table import RPCS
from bankd.wire.methods import WRITES, Method

_METHOD_BY_DESCRIPTOR: Final = {rpc.descriptor: rpc.method for rpc in RPCS.values()}
# The calls of each public service, by their names. A method that has no row in the table of calls is not served.
SERVICES: Final[Mapping[str, Mapping[str, Method]]] = {
    service.full_name: {one.name: _METHOD_BY_DESCRIPTOR[one] for one in service.methods if one in _METHOD_BY_DESCRIPTOR}
    for file in (bank_pb2, ledger_pb2)
    for service in file.DESCRIPTOR.services_by_name.values()
}

TIMEOUT_S_DEFAULT: Final = 5.0  # for a caller without a deadline: one failover (1 to 2 s) fits in

# A caller's own gRPC library reports DEADLINE_EXCEEDED at the deadline, without details. Giving up a
# little earlier lets the answer that names the outcome arrive first.
REPLY_SHARE: Final = 0.1  # the part of the remaining time that is kept for the answer
REPLY_MARGIN_S_MAX: Final = 0.25
TIMEOUT_S_MIN: Final = 0.001

OVERLOAD_RETRY_AFTER_MS: Final = 200

BEARER: Final = b"bearer "
TOKEN_EXPOSED: Final = attrs.evolve(
    UNAUTHENTICATED,
    message="this token was sent in plain text: replace it, and use an address with TLS "
    "(listen.grpc_tls, or gateway.listen_tls)",
)

# The limit for the request bodies in memory, for writes and for reads each. It fits 70 of the largest batches.
HELD_BYTES_MAX: Final = 256 * 2**20


class BankCalls(Protocol):
    """The backend of the handlers: `CallerConnections` in a gateway, or `NodeCalls` in a node.

    `begin` starts a call, and returns a function that cancels it. `answer` receives the encoded response or the
    refusal, possibly before `begin` returns. `not_owner` is the answer for this caller if the bank has no tokens, or
    None if the caller is admitted then, too (base/system/port_owner.py).
    """

    def begin(
        self,
        method: Method,
        body: bytes,
        timeout_s: float,
        answer: Answer,
        token: str,
        host: str,
        not_owner: Refusal | None,
    ) -> Forget: ...


@attrs.define
class _InFlight:
    """The calls of one kind, writes or reads, that are not answered yet."""

    kind: str
    calls_max: int
    held_bytes_max: int
    limiter: CallLimiter  # by token, or else by host, so that one caller leaves room for others
    calls: int = 0
    held_bytes: int = 0  # the total size of their request bodies

    def admit(self, caller: str, body_bytes: int) -> Refusal | None:
        """Reserve a slot for a call, or return why there is none."""
        if self.calls >= self.calls_max:
            return overloaded(f"{self.calls} {self.kind}", self.calls_max)
        if self.held_bytes > self.held_bytes_max:
            return overloaded(f"{self.held_bytes} bytes of {self.kind}", self.held_bytes_max)
        if (refusal := self.limiter.check(caller)) is not None:
            return refusal
        self.limiter.take(caller)
        self.calls += 1
        self.held_bytes += body_bytes
        return None

    def release(self, caller: str, body_bytes: int) -> None:
        self.limiter.give_back(caller)
        self.calls -= 1
        self.held_bytes -= body_bytes


class RpcHandlers:
    """The unary handlers of both services. One event loop owns this object."""

    def __init__(self, bank: BankCalls, *, in_flight_max: int, held_bytes_max: int = HELD_BYTES_MAX) -> None:
        # By method and "ok" or the error's reason.
        self.answered: defaultdict[tuple[Method, str], int] = defaultdict(int)
        self.durations = Histogram()  # the durations of the answered calls
        self.bank = bank
        self.in_flight_max = in_flight_max
        self._writes = _InFlight("writes", in_flight_max, held_bytes_max, CallLimiter(in_flight_max))
        self._reads = _InFlight("reads", in_flight_max, held_bytes_max, CallLimiter(in_flight_max))

    def methods(self) -> Mapping[str, calls.Method]:
        return {
            f"/{service}/{name}": calls.Method(partial(self.handle, method))
            for service, methods in SERVICES.items()
            for name, method in methods.items()
        }

    @property
    def waiting(self) -> dict[str, int]:
        """How many calls of each kind have no answer yet."""
        return {one.kind: one.calls for one in (self._writes, self._reads)}

    def handle(self, method: Method, call: Call, body: bytes) -> None:
        token = token_of(call)
        if token is None:  # `token_of` has failed the call.
            return
        in_flight = self._writes if method in WRITES else self._reads
        host = call.host.address
        caller = token or host
        if (refusal := in_flight.admit(caller, len(body))) is not None:
            self.answer(method, call, refusal, 0.0)
            return
        waiting = _Waiting(self, method, call, in_flight, caller, len(body), perf_counter())
        call.on_cancel = waiting.cancel
        call.is_watch = method is Method.LIST_CHANGES  # The client for Node.js watches with these calls.
        try:
            forget = self.bank.begin(
                method, body, timeout_s(call.timeout_s), waiting.answer, token, host, call.not_owner
            )
        except Exception:
            waiting.answer(internal_error())
        else:
            if waiting.call is not None:  # Otherwise `begin` has already answered the call.
                waiting.forget = forget

    def answer(self, method: Method, call: Call, answer: bytes | Refusal, duration_s: float) -> None:
        self.durations.add(duration_s)
        if isinstance(answer, Refusal):
            self.answered[method, answer.reason] += 1
            call.fail(to_grpc(answer))
        else:
            self.answered[method, "ok"] += 1
            call.answer(answer)


@attrs.define(eq=False)
class _Waiting:
    """A call in flight. It holds its slot until it is answered or cancelled.

    `call` and `forget` refer back to this object, so they are cleared then. Otherwise the request would stay in memory
    until the garbage collector runs.
    """

    _handlers: RpcHandlers
    _method: Method
    call: Call | None  # None once it is answered or cancelled
    _in_flight: _InFlight
    _caller: str = attrs.field(repr=False)  # mostly a token
    _body_bytes: int
    _began_s: float
    forget: Forget = nothing  # cancels the call in the backend

    def answer(self, answer: bytes | Refusal) -> None:
        if (call := self.call) is not None:
            self.call, self.forget = None, nothing
            self._in_flight.release(self._caller, self._body_bytes)
            self._handlers.answer(self._method, call, answer, perf_counter() - self._began_s)

    def cancel(self) -> None:
        if self.call is not None:
            forget = self.forget
            self.call, self.forget = None, nothing
            self._in_flight.release(self._caller, self._body_bytes)
            forget()


def token_of(call: Call) -> str | None:
    """Return the caller's token, or "" if it has none.

    If the token came in plain text from another machine, fail the call and return None.
    """
    value = call.fields.get(b"authorization")
    token = "" if value is None else bearer_token(value)
    if not (call.is_remote_plaintext and token.startswith(TOKEN_START)):
        return token
    call.fail(to_grpc(TOKEN_EXPOSED))
    return None


def bearer_token(value: bytes) -> str:
    """Return the token in `authorization: Bearer TOKEN` (RFC 6750), or "" if there is none.

    If a call repeats the header, `value` has all its values joined. That yields a token that no node knows.
    """
    is_token = value[: len(BEARER)].lower() == BEARER
    return value[len(BEARER) :].strip().decode("ascii", "replace") if is_token else ""


def timeout_s(left_s: float | None) -> float:
    """Return how long a call may take if its caller waits `left_s` more seconds. None means no deadline."""
    if left_s is None:
        return TIMEOUT_S_DEFAULT
    if left_s * REPLY_SHARE > REPLY_MARGIN_S_MAX:
        return left_s - REPLY_MARGIN_S_MAX
    return max(left_s - left_s * REPLY_SHARE, TIMEOUT_S_MIN)


def overloaded(waiting: str, limit: int) -> Refusal:
    return Refusal(
        Code.RESOURCE_EXHAUSTED,
        "OVERLOADED",
        f"{waiting} are waiting for an answer, and no more are taken for now; nothing was written",
        retryable=True,
        metadata={"limit": str(limit)},
        retry_after_ms=OVERLOAD_RETRY_AFTER_MS,
    )

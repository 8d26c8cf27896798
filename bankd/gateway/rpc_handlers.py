"""The gRPC methods of the bank: each takes raw bytes, and answers with raw bytes or an error with details.

The handlers parse requests themselves, so that bytes which are no request get INVALID_ARGUMENT with details (K5). Every call passes through
`RpcHandlers.handle`, which gives each one a deadline and each error its details.

Invariant: at most `in_flight_max` writes are in flight, and as many reads. A further call is refused before anything is
sent. Writes that wait for a quorum take no room from reads (K13).
"""

from collections import defaultdict
from collections.abc import Mapping
from functools import partial
from time import perf_counter
from typing import Final, Protocol

import attrs

from bankd.auth.callers import TOKEN_START
from bankd.auth.roles import UNAUTHENTICATED
from bankd.errors import Code, Refusal
from bankd.gateway.errors import to_grpc
from bankd.gateway.service import Answer, Forget, nothing, our_fault
from bankd.grpc_server import calls
from bankd.grpc_server.calls import Call
from bankd.http.histogram import Histogram
from bankd.node.caller_limits import Places
from bankd.wire.methods import WRITES, Method

SERVICES: Final[Mapping[str, Mapping[str, Method]]] = {
    "bank.v1.BankService": {
        "CreateAccount": Method.CREATE_ACCOUNT,
        "GetBalance": Method.GET_BALANCE,
        "Transfer": Method.TRANSFER,
        "GetTransferStatus": Method.GET_TRANSFER_STATUS,
    },
    "bank.v1.LedgerService": {
        "SubmitTransfers": Method.SUBMIT_TRANSFERS,
        "GetAccount": Method.GET_ACCOUNT,
        "ListAccounts": Method.LIST_ACCOUNTS,
        "ListTransfers": Method.LIST_TRANSFERS,
        "ListChanges": Method.LIST_CHANGES,
    },
}

TIMEOUT_S_DEFAULT: Final = 5.0  # for a caller without a deadline: one failover (1 to 2 s) fits in

# A caller's own gRPC library reports DEADLINE_EXCEEDED at the deadline, without details. Giving up a
# little earlier lets the answer that names the outcome arrive first.
REPLY_SHARE: Final = 0.1  # of the time left
REPLY_MARGIN_S_MAX: Final = 0.25
TIMEOUT_S_MIN: Final = 0.001

OVERLOAD_RETRY_AFTER_MS: Final = 200

BEARER: Final = b"bearer "
TOKEN_EXPOSED: Final = attrs.evolve(
    UNAUTHENTICATED,
    message="this token was sent in plain text: replace it, and use an address with TLS (listen.grpc_tls, or gateway.listen_tls)",
)

# Of request bodies that are held at once, for writes and for reads each: 70 of the largest batches.
HELD_BYTES_MAX: Final = 256 * 2**20


class BankCalls(Protocol):
    """What the handlers call: `connections.CallerConnections`, or `node_calls.NodeCalls` in a node."""

    def begin(self, method: Method, body: bytes, timeout_s: float, answer: Answer, token: str, host: str) -> Forget: ...


@attrs.define
class _InFlight:
    """The calls of one kind, writes or reads, that are not answered yet."""

    kind: str
    places: Places  # by token, or else by host, so that one caller leaves room for others
    calls: int = 0
    held_bytes: int = 0


class RpcHandlers:
    """The unary handlers of both services. Owned by one event loop."""

    def __init__(self, bank: BankCalls, *, in_flight_max: int, held_bytes_max: int = HELD_BYTES_MAX) -> None:
        self.answered: defaultdict[tuple[Method, str], int] = defaultdict(int)  # with "ok" or the reason of an error
        self.durations = Histogram()  # of those
        self.bank = bank
        self.in_flight_max = in_flight_max
        self._held_bytes_max = held_bytes_max
        self._writes = _InFlight("writes", Places(in_flight_max))
        self._reads = _InFlight("reads", Places(in_flight_max))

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
        if token is None:
            return
        began_s = perf_counter()
        in_flight = self._writes if method in WRITES else self._reads
        caller = token or call.host
        refusal = self._check_room(in_flight, caller)
        if refusal is not None:
            self._answer(method, call, began_s, refusal)
            return
        waiting = _Waiting(in_flight, caller, len(body), partial(self._answer, method, call, began_s))
        call.on_cancel = waiting.cancel
        try:
            waiting.began(self.bank.begin(method, body, timeout_s(call.timeout_s), waiting.answer, token, call.host))
        except Exception:
            waiting.answer(our_fault())

    def _check_room(self, in_flight: _InFlight, caller: str) -> Refusal | None:
        if in_flight.calls >= self.in_flight_max:
            return overloaded(f"{in_flight.calls} {in_flight.kind}", self.in_flight_max)
        if in_flight.held_bytes > self._held_bytes_max:
            return overloaded(f"{in_flight.held_bytes} bytes of {in_flight.kind}", self._held_bytes_max)
        return in_flight.places.check(caller)

    def _answer(self, method: Method, call: Call, began_s: float, answer: bytes | Refusal) -> None:
        self.durations.add(perf_counter() - began_s)
        if isinstance(answer, Refusal):
            self.answered[method, answer.reason] += 1
            call.fail(to_grpc(answer))
        else:
            self.answered[method, "ok"] += 1
            call.answer(answer)


class _Waiting:
    """The place that a call has until it is answered, or its caller waits no more.

    `_forget` leads back to this object, and is kept only so long. Otherwise the request would wait for the garbage collector.
    """

    __slots__ = ("_body_bytes", "_caller", "_forget", "_in_flight", "_pass_on")

    def __init__(self, in_flight: _InFlight, caller: str, body_bytes: int, pass_on: Answer) -> None:
        self._forget: Forget = nothing
        self._in_flight = in_flight
        self._caller = caller
        self._body_bytes = body_bytes
        self._pass_on: Answer | None = pass_on
        in_flight.places.take(caller)
        in_flight.calls += 1
        in_flight.held_bytes += body_bytes

    def began(self, forget: Forget) -> None:
        if self._pass_on is not None:
            self._forget = forget

    def answer(self, answer: bytes | Refusal) -> None:
        pass_on = self._end()
        if pass_on is not None:
            pass_on(answer)

    def cancel(self) -> None:
        forget = self._forget
        if self._end() is not None:
            forget()

    def _end(self) -> Answer | None:
        """Give the place back, the first time."""
        pass_on, self._pass_on, self._forget = self._pass_on, None, nothing
        if pass_on is not None:
            self._in_flight.places.give_back(self._caller)
            self._in_flight.calls -= 1
            self._in_flight.held_bytes -= self._body_bytes
        return pass_on


def token_of(call: Call) -> str | None:
    """The caller's token, or "". None: anyone could read it on its way, and the call has failed."""
    token = bearer_token(call.fields)
    if not (call.is_readable and token.startswith(TOKEN_START)):
        return token
    call.fail(to_grpc(TOKEN_EXPOSED))
    return None


def bearer_token(fields: Mapping[bytes, bytes]) -> str:
    """The token in `authorization: Bearer TOKEN` (RFC 6750); "" if there is none. Several make one that no node knows."""
    value = fields.get(b"authorization", b"")
    is_token = value[: len(BEARER)].lower() == BEARER
    return value[len(BEARER) :].strip().decode("ascii", "replace") if is_token else ""


def timeout_s(left_s: float | None) -> float:
    """How long a call may take whose caller waits for `left_s` more seconds; None: no deadline was given."""
    if left_s is None:
        return TIMEOUT_S_DEFAULT
    return max(left_s - min(left_s * REPLY_SHARE, REPLY_MARGIN_S_MAX), TIMEOUT_S_MIN)


def overloaded(waiting: str, limit: int) -> Refusal:
    return Refusal(
        Code.RESOURCE_EXHAUSTED,
        "OVERLOADED",
        f"{waiting} are waiting for an answer, and no more are taken for now; nothing was written",
        retryable=True,
        metadata={"limit": str(limit)},
        retry_after_ms=OVERLOAD_RETRY_AFTER_MS,
    )

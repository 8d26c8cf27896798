"""Implement the streaming call WatchChanges by long-polling ListChanges.

Each poll of a watch returns a page of changes, and the position in the change feed at which the next poll continues.

The next poll starts only when the previous page has been sent within the caller's flow-control window. So a slow caller
delays no other caller: at most one page waits for it, and nodes store no state for it. With the position in a page, a
watch can continue here or at another gateway.

Limits: while a watch waits for a change, it occupies one of a node's slots for long polls.
"""

from collections.abc import Callable, Mapping
from typing import Final

from bankd.errors import Code, Refusal
from bankd.pb import ledger_pb2
from bankd.server.auth.limits import CallLimiter
from bankd.server.grpc.backend import Forget, nothing
from bankd.server.grpc.errors import to_grpc
from bankd.server.grpc.rpc_handlers import TIMEOUT_S_DEFAULT, BankCalls, token_of
from bankd.server.http2 import calls
from bankd.server.http2.calls import Call
from bankd.wire.methods import Method
from bankd.wire.requests import decode_request

PATH: Final = "/bank.v1.LedgerService/WatchChanges"
# Even with the longest texts and labels, a page of this many changes stays below a call's UNSENT_BYTES_MAX.
PAGE_CHANGES_MAX: Final = 400
WAIT_MS: Final = 10_000  # how long one call to a node waits for a change


class ChangeStreams:
    """The open watches, at most `streams_max`. `flush` sends the calls that `bank` has begun."""

    def __init__(self, bank: BankCalls, flush: Callable[[], None], *, streams_max: int) -> None:
        self._bank = bank
        self._flush = flush
        self._limiter = CallLimiter(streams_max)  # by token, or else by host, so that one caller leaves room for others

    def methods(self) -> Mapping[str, calls.Method]:
        return {PATH: calls.Method(self._watch)}

    def _watch(self, call: Call, body: bytes) -> None:
        token = token_of(call)
        if token is None:
            return
        caller = token or call.host.address
        refusal = self._limiter.check(caller)
        request = refusal or decode_request(Method.LIST_CHANGES, body)
        if isinstance(request, Refusal):
            call.fail(to_grpc(request))
            return
        self._limiter.take(caller)
        stream = _Stream(self._bank, self._flush, call, token, ledger_pb2.ListChangesRequest.FromString(body))

        def end(_code: Code) -> None:
            self._limiter.give_back(caller)
            stream.end()

        call.on_end, call.is_watch = end, True
        stream.ask(wait_ms=0)  # the caller learns the position immediately


class _Stream:
    """One watch. `request` asks for its next page, and `forget` cancels the poll that is in flight."""

    def __init__(
        self,
        bank: BankCalls,
        flush: Callable[[], None],
        call: Call,
        token: str,
        request: ledger_pb2.ListChangesRequest,
    ) -> None:
        self.forget: Forget = nothing
        self._bank = bank
        self._flush = flush
        self._call = call
        self._token = token
        self._request = request
        request.limit = min(request.limit, PAGE_CHANGES_MAX)

    def ask(self, wait_ms: int = WAIT_MS) -> None:
        """Start the next poll. The node waits up to `wait_ms` for a change."""
        self._request.wait_ms = wait_ms
        timeout_s = TIMEOUT_S_DEFAULT + wait_ms / 1000
        body = self._request.SerializeToString()
        self.forget = self._bank.begin(
            Method.LIST_CHANGES,
            body,
            timeout_s,
            self._handle_page,
            self._token,
            self._call.host.address,
            self._call.not_owner,
        )
        self._flush()

    def end(self) -> None:
        """End the call to the node. Clear `forget` and `on_drained`, which would keep this stream in a cycle."""
        forget, self.forget, self._call.on_drained = self.forget, nothing, None
        forget()

    def _handle_page(self, answer: bytes | Refusal) -> None:
        self.forget = nothing
        if isinstance(answer, Refusal):
            self._call.fail(to_grpc(answer))
            return
        page = ledger_pb2.ListChangesResponse.FromString(answer)
        is_first = not self._request.wait_ms  # Only the first poll does not wait.
        self._request.after = page.position
        self._request.ClearField("after_suffix")  # It belonged to the position at which the stream began.
        if page.changes or is_first:
            self._call.on_drained = self.ask
            self._call.send(answer)
        else:
            self.ask()

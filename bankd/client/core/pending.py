"""A call in progress, in two halves: what a caller waits for, and what is sent for it.

A `Pending` is one caller's wait. A `Request` is the content of one frame, which keeps its ids over every retry. Mostly they come in
pairs; transfers of many callers share one request.
"""

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, Generic, NamedTuple, Protocol, TypeVar

import attrs

from bankd.client.core.retry_state import RetryState
from bankd.errors import BankError
from bankd.wire.hello import NO_FEATURES, Feature
from bankd.wire.methods import Method

if TYPE_CHECKING:
    from bankd.tracing.client import CallSpan  # OpenTelemetry is loaded only by programs that use it

T = TypeVar("T")


class Settable(Protocol):
    """The event that a caller waits for, of its own event loop."""

    def set(self) -> None: ...


class Call(NamedTuple, Generic[T]):  # one for each call of a program, hence a plain tuple
    """One call, ready to be sent.

    `decode` turns the response's body into the result; it raises ProtocolError for a malformed one,
    and a BankError if the node refuses. `idempotency_key` is a write's id. `resend`: sent twice it takes
    effect once, so it is sent again after a lost connection. `features`: the call is sent only to a node that announces them.
    `decode_again`: in place of `decode` if an earlier try may have taken effect.
    `traced`: off for calls that a program repeats forever by itself, since each would be a trace of its own.
    """

    method: Method
    body: bytes
    decode: Callable[[bytes], T]
    idempotency_key: str = ""
    write: bool = False
    resend: bool = True
    features: Feature = NO_FEATURES
    traced: bool = True
    decode_again: Callable[[bytes], T] | None = None


@attrs.define(eq=False)
class Pending(Generic[T]):
    """One caller's wait, until `deadline` in seconds of the driver's clock.

    Invariant: once `done` (answered, failed or cancelled), nothing here changes any more.
    """

    idempotency_key: str = ""
    deadline: float = 0.0
    admitted: bool = False  # counts towards `max_in_flight`
    done: bool = False
    result: T | None = None
    error: BankError | None = None
    event: Settable | None = None  # set when it is done
    span: "CallSpan | None" = None  # if the call is traced

    def take(self) -> T:
        """The result; raises the error instead when there is one."""
        assert self.done, "nothing to take yet"
        if self.error is not None:
            raise self.error
        assert self.result is not None, "neither result nor error"
        return self.result


AnyPending = Pending[Any]  # the core passes results on and never looks into them


@attrs.define(eq=False)
class Request(RetryState):
    """The content of one frame, and its tries. `deadline` is when the last of its callers gives up."""

    call: Call[Any]
    pendings: Sequence[AnyPending]
    deadline: float
    rebuild: Callable[[], tuple[Sequence[AnyPending], Call[Any]]] | None = None  # for the callers that still wait
    passed_over: tuple[str, ...] = ()  # addresses of nodes that lack `call.features`

    @property
    def is_shared(self) -> bool:
        """Whether its callers know nothing of each other."""
        return self.rebuild is not None

    @property
    def abandoned(self) -> bool:
        """Whether all of its callers have stopped waiting."""
        return all(pending.done for pending in self.pendings)

    @property
    def is_write(self) -> bool:
        return self.call.write

    @property
    def trace(self) -> bytes:
        """The traces of its callers, as a node gets them; empty if there are none."""
        spans = [pending.span for pending in self.pendings if pending.span is not None]
        return spans[0].encode_with(spans[1:]) if spans else b""

    def decode(self, body: bytes) -> Sequence[object]:
        """One result for each of `pendings`."""
        again = self.call.decode_again if self.in_doubt else None
        result = (again or self.call.decode)(body)
        return (result,) if self.rebuild is None else result

    def drop_finished_callers(self) -> None:
        """Send nothing more for callers that have stopped waiting: their errors may have said that nothing was written."""
        if self.rebuild is not None and any(pending.done for pending in self.pendings):
            self.pendings, self.call = self.rebuild()
            self.deadline = max([pending.deadline for pending in self.pendings])

"""Define what transfers and transactions have in common: they travel in batches, and each gets a result of its own.

A `Batch` is the writes of one request. Bulk methods such as `transfer_many` build their own batches, which
`send_batches` pipelines. A single write is a `BatchRow`, which coalescer.py may join with those of other callers.

A refusal that the ledger recorded is a result here, and its `error` is the exception that a caller may raise. A whole
request fails only if it gets no such answer.
"""

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain
from typing import Any, ClassVar, Final, NamedTuple, Protocol, Self

import attrs

from bankd.client.core.pending import BulkCall, ClientCall, Pending
from bankd.client.toolkit.answers import NOT_SENT
from bankd.client.toolkit.tokens import Token
from bankd.errors import BankError, InvalidArgument, Refusal, Unavailable
from bankd.wire.frames import FLAG_PIPELINED
from bankd.wire.methods import Method

BATCHES_AHEAD_MAX: Final = 8  # requests in progress of one call, such as `transfer_many`


class Pace(NamedTuple):
    """How `send_batches` sends the requests of one call."""

    ahead_max: int = BATCHES_AHEAD_MAX  # the most requests in flight
    written_together: int = 1  # requests per write to the socket; writing a small request costs more than building it
    stops_at_failure: bool = False  # No request starts after one has failed as a whole, even if no retry could help it.


USUAL_PACE: Final = Pace()


class Batch[T](Protocol):
    """Writes of one kind that travel as one request."""

    def call(self) -> ClientCall[list[T]]:
        """Return the call for this batch. Its result is a list, usually with one result for each write."""

    def failed(self, error: BankError) -> list[T]:
        """Return the results of writes that all failed with `error`. Each OutcomeUnknown names its own write's id."""


class JoinedRows[T](Batch[T], Protocol):
    """A batch that was joined from single writes. Unlike other batches, it has not been validated yet."""

    def validate(self) -> Refusal | None:
        """Return why it cannot be sent, or None."""


@attrs.define(eq=False)
class BatchRow[T](Pending[T]):
    """One write of one caller, which may be sent together with others. Its id is the `idempotency_key`."""

    method: ClassVar[Method]

    @classmethod
    def batch(cls, rows: Sequence[Self]) -> JoinedRows[T]:
        """Return the rows of many callers as one batch."""
        raise NotImplementedError

    @classmethod
    def fitting(cls, rows: Sequence[Self]) -> int:
        """Return how many of these rows, from the first on, fit into one request."""
        return len(rows)

    def single_call(self) -> ClientCall[list[T]] | None:
        """Return a call for only this row, if it is certainly valid. Otherwise it must go through `batch`."""
        raise NotImplementedError

    def contains(self, token: Token) -> bool:
        """Return whether an id or another string of this write contains the client's access token."""
        raise NotImplementedError


AnyRow = BatchRow[Any]


def result_of[T](row: BatchRow[T]) -> T:
    """Return the result of a row that is done.

    Raises:
      InvalidArgument: the row is invalid, and was not sent.
    """
    if row.result is not None:
        return row.result
    assert row.error is not None, "neither result nor error"
    if isinstance(row.error, InvalidArgument):
        raise row.error
    [failed] = row.batch([row]).failed(row.error)
    return failed


class Sender(Protocol):
    """The methods of a driver that `send_batches` needs."""

    def submit[T](self, call: ClientCall[T], timeout_s: float) -> Pending[T]: ...

    def flush(self) -> None:
        """Send what can be sent."""

    async def wait[T](self, pending: Pending[T]) -> None: ...

    def cancel[T](self, pendings: Iterable[Pending[T]]) -> None: ...


async def send_batches[T](
    sender: Sender, batches: Iterable[Batch[T]], limits_s: Iterator[float], pace: Pace
) -> list[T]:
    """Send batches, several at a time, and return the results of their writes in order.

    Each batch takes its timeout from `limits_s`. The timeout starts when the batch is drawn from `batches`. Batches
    that are not started, because another one has failed (`BulkCall`), fail with NOT_SENT.
    """
    results: list[T] = []
    in_flight: deque[tuple[Batch[T], Pending[list[T]]]] = deque()
    bulk = BulkCall()
    is_single = isinstance(batches, Sequence) and len(batches) == 1
    remaining = iter(batches)

    async def finish_first() -> bool:
        """Wait for the oldest batch, and return whether further ones may start."""
        batch, pending = in_flight[0]
        if not pending.done:
            await sender.wait(pending)
        results.extend(pending.take() if pending.error is None else batch.failed(pending.error))
        in_flight.popleft()
        return pending.error is None or not pace.stops_at_failure

    try:
        for count, batch in enumerate(remaining, 1):
            if bulk.is_stopped:
                remaining = chain([batch], remaining)
                break
            call = batch.call()
            if count > 1:  # This batch must not overtake one that the leader holds back to look up old ids.
                call = call._replace(flags=call.flags | FLAG_PIPELINED)
            pending = sender.submit(call, next(limits_s))
            in_flight.append((batch, pending))
            pending.bulk = None if is_single else bulk
            bulk.note_end(pending.error)
            if count % pace.written_together == 0:
                sender.flush()
            if len(in_flight) == pace.ahead_max and not await finish_first():
                break
        while in_flight:
            await finish_first()
    except BaseException:
        sender.cancel([pending for _batch, pending in in_flight])
        raise
    for batch in remaining:
        results += batch.failed(Unavailable(NOT_SENT))
    return results

"""Send the single transfers and transactions of many callers together.

The first transfer is sent immediately. While GATHERED_IN_PROGRESS_MAX such requests are in progress, further transfers
wait, and then travel in one request. So the busier the callers are, the larger the batches become. A single caller
never waits. It is Nagle's algorithm (RFC 896), one layer up. If the cluster or its quorum is far
away, waiting would cost a long round trip, so more requests may be in progress (core/distance.py).
One more request may also leave after each WAIT_S_MAX, because the leader may hold the earlier ones back for old ids.

Callers that get their responses together tend to send their next transfers together, in a *burst*. Two rules split a
burst into two requests of similar size. Take a burst of 100 callers:

- A request may leave as soon as half of the burst, 50 transfers, is queued (`has_half_of_burst`). If all 100 shared one
  request, the client and the cluster would take turns instead of working in parallel.
- While a request is in flight, the next one waits for more than a quarter of the burst, 25 transfers (`ready`).
  Otherwise one late caller would get the second request, and so a log entry, to itself.

Transactions are gathered in the same way, in requests of their own. Both kinds wait here as batch rows (batches.py).

Every caller gets the answer that it would get alone. A node refuses a request as a whole, perhaps because of one row.
So after a refusal that the rows might not get alone, they are sent again separately (`split_size_after`, `split`).
"""

from collections import deque
from collections.abc import Sequence
from functools import partial
from math import inf
from typing import Any, Final, cast

from bankd.client.core.batches import AnyRow, JoinedRows
from bankd.client.core.pending import ClientCall, Request
from bankd.core.distance import Distance
from bankd.errors import Refusal
from bankd.types import BATCH_TRANSFERS_MAX
from bankd.wire.frames import HEADER_BYTES, SMALL_FRAME_BYTES_MAX

GATHERED_IN_PROGRESS_MAX: Final = 2  # one travels while the cluster works on another
GATHERED_ROWS_MAX: Final = 1024
WAIT_S_MAX: Final = 0.25  # after the last request has left, however many are in progress
BURST_CALLERS_MIN: Final = 32  # Smaller bursts are not halved, since a second log entry costs more than their rows.
# How long one fast response marks the cluster as near. This is long, because a client cannot tell whether slower
# responses are due to distance or to load.
NEAR_FOR_S: Final = 60.0
ROUND_TRIPS_KEPT: Final = 256  # the number of latency samples for `Distance`

assert GATHERED_ROWS_MAX <= BATCH_TRANSFERS_MAX


class Coalescer:
    """The rows that wait to be sent, and the sizes of the shared requests in progress."""

    def __init__(self) -> None:
        self.rows: list[AnyRow] = []
        self.burst_callers = 0  # the recent number of concurrent callers, or 0 if below BURST_CALLERS_MIN
        self.overdue_at = inf  # when the next request may leave in any case
        self._is_overdue = False
        self._in_flight: deque[int] = deque()  # the row count of each request
        self._previous_callers = 0  # the number of callers when the last request ended
        self._distance = Distance(NEAR_FOR_S, ROUND_TRIPS_KEPT)
        self._measured_address = ""  # the node that `_distance` is about

    @property
    def ready(self) -> bool:
        """Whether `take` may be called now."""
        if not self._in_flight or self._is_overdue:
            return bool(self.rows)
        has_room = len(self._in_flight) < self._distance.in_flight_max(GATHERED_IN_PROGRESS_MAX)
        return has_room and len(self.rows) > self.burst_callers // 4

    @property
    def is_held_up(self) -> bool:
        """Whether a new row may have to wait for a request in progress."""
        return bool(self._in_flight)

    @property
    def has_half_of_burst(self) -> bool:
        """Whether half of a burst is queued and may be sent, so that `take` should not wait for further callers."""
        return 0 < self.burst_callers <= 2 * len(self.rows) and self.ready

    def note_time(self, now: float) -> None:
        if now >= self.overdue_at:
            self.overdue_at, self._is_overdue = inf, True

    def take(self, now: float) -> tuple[Request | None, list[tuple[AnyRow, Refusal]]]:
        """Return the next request, and the invalid rows that were left out of it, each with its refusal."""
        self.overdue_at, self._is_overdue = now + WAIT_S_MAX, False
        if len(self.rows) == 1 and (call := self.rows[0].single_call()) is not None:
            rows, self.rows = self.rows, []
            return self._request(call, rows), []
        rows = self._take_rows()
        batch = _batch_of(rows)
        refused = []
        if batch.validate() is not None:  # rare: find the invalid rows
            refused = [(row, refusal) for row in rows if (refusal := _validate_row(row)) is not None]
            invalid = {id(row) for row, _refusal in refused}
            rows = [row for row in rows if id(row) not in invalid]
            if not rows:
                return None, refused
            batch = _batch_of(rows)
        return self._request(batch.call(), rows), refused

    def split(self, refused: Request, rows_max: int) -> list[Request]:
        """Return requests of at most `rows_max` rows for the callers that still wait, in order.

        The new requests inherit the count of tries, without the refused try, because a caller on its own might not have
        been refused. They also inherit `in_doubt`: if an earlier try may have taken effect, that is true of each row.
        """
        rows = [row for row in cast("Sequence[AnyRow]", refused.pendings) if not row.done]
        chunks = [rows[first : first + rows_max] for first in range(0, len(rows), rows_max)]
        requests = [self._request(_batch_of(chunk).call(), chunk) for chunk in chunks]
        for request in requests:
            request.tries = refused.tries - 1
            request.in_doubt = refused.in_doubt
            if refused.refusal is not None and refused.refusal.retryable:
                # Callers may time out while the new request waits for its retry. Pass the refusal on, because a request
                # that has one is rebuilt without such callers before it is sent.
                request.refusal = refused.refusal
        return requests

    def _request(self, call: ClientCall[list[Any]], rows: Sequence[AnyRow]) -> Request:
        self._in_flight.append(len(rows))
        deadline = max([row.deadline for row in rows])
        return Request(call, rows, deadline, rebuild=partial(_without_finished, rows))

    def _take_rows(self) -> list[AnyRow]:
        """Remove and return the rows for the next request: transfers or transactions, like the first queued row."""
        rows = self.rows[:GATHERED_ROWS_MAX]
        del self.rows[:GATHERED_ROWS_MAX]
        kind = type(rows[0])
        others = [row for row in rows if type(row) is not kind]
        if others:
            rows = [row for row in rows if type(row) is kind]
        count = kind.fitting(rows)
        self.rows[:0] = others + rows[count:]  # The rest returns to the front of the queue.
        return rows[:count]

    def note_round_trip(self, address: str, round_trip_s: float, now: float) -> None:
        """Record how long the node at this address took to answer a shared request."""
        if address != self._measured_address:
            self._distance, self._measured_address = Distance(NEAR_FOR_S, ROUND_TRIPS_KEPT), address
        self._distance.note(round_trip_s, now)

    def ended(self) -> None:
        """Record that a shared request was answered or given up, and estimate the size of the next burst."""
        assert self._in_flight, "a request ended that was not in progress"
        # Count one caller for each row in flight or queued. If two requests end together, the second count is too low,
        # because the callers of the first request have not queued their next rows yet. So use the greater of the last
        # two counts.
        callers = sum(self._in_flight) + len(self.rows)
        recent_callers = min(max(callers, self._previous_callers), 2 * GATHERED_ROWS_MAX)
        self._previous_callers = callers
        self.burst_callers = recent_callers if recent_callers >= BURST_CALLERS_MIN else 0
        self._in_flight.popleft()


def split_size_after(refusal: Refusal, request: Request) -> int | None:
    """Return the most rows per request for the retry of a refused request, or None if splitting cannot help."""
    rows = len(request.pendings)
    if rows == 1 or refusal.reason == "OUTCOME_UNKNOWN":
        return None
    if not refusal.retryable:
        return 1
    # An overloaded node may still have room for small requests. Only halve a large one, since each request adds load.
    is_too_large = refusal.reason == "OVERLOADED" and HEADER_BYTES + len(request.call.body) > SMALL_FRAME_BYTES_MAX
    return (rows + 1) // 2 if is_too_large else None


def _batch_of(rows: Sequence[AnyRow]) -> JoinedRows[Any]:
    return rows[0].batch(rows)


def _without_finished(rows: Sequence[AnyRow]) -> tuple[Sequence[AnyRow], ClientCall[list[Any]]]:
    """Return the rows whose callers still wait, and a call for only these."""
    rows = [row for row in rows if not row.done]
    return rows, _batch_of(rows).call()


def _validate_row(row: AnyRow) -> Refusal | None:
    """Return why this row cannot be sent, or None. One bad row must not spoil the request of the others."""
    return _batch_of([row]).validate()

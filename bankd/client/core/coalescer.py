"""Send the single transfers of many callers together.

The first transfer is sent immediately. While GATHERED_IN_PROGRESS_MAX such requests are in progress, further transfers
wait, and then travel in one request. So the busier the callers are, the larger the batches become. This needs no timer,
and a lone caller never waits. It is Nagle's algorithm (RFC 896), one layer up.

Every caller gets the answer that it would get alone. A node refuses a request as a whole, perhaps because of one row.
So after a refusal that the rows might not get alone, they are sent again separately (`rows_after`, `split`).
"""

from collections.abc import Sequence
from functools import partial
from typing import Final, cast

from bankd.client.core.pending import Call, Request
from bankd.client.core.transfers import TransferRow, batch_of, lone_call
from bankd.client.results import Transfer
from bankd.core.ledger.validation import validate_transfers
from bankd.errors import Refusal
from bankd.types import BATCH_TRANSFERS_MAX
from bankd.wire.frames import HEADER_BYTES, SMALL_FRAME_BYTES_MAX

GATHERED_IN_PROGRESS_MAX: Final = 2  # one travels while the cluster works on another
GATHERED_ROWS_MAX: Final = 1024

assert GATHERED_ROWS_MAX <= BATCH_TRANSFERS_MAX


class Coalescer:
    """The rows that wait to be sent, and a count of the shared requests in progress."""

    def __init__(self) -> None:
        self.rows: list[TransferRow] = []
        self._under_way = 0

    @property
    def ready(self) -> bool:
        """Whether `take` may be called now."""
        return bool(self.rows) and self._under_way < GATHERED_IN_PROGRESS_MAX

    def take(self) -> tuple[Request | None, list[tuple[TransferRow, Refusal]]]:
        """Return the next request, and the invalid rows that were left out of it, each with its refusal."""
        if len(self.rows) == 1 and (call := lone_call(self.rows[0])) is not None:
            rows, self.rows = self.rows, []
            return self._request(call, rows), []
        rows = self._take_rows()
        batch, refused = batch_of(rows), []
        if validate_transfers(batch.command) is not None:  # rare: find the invalid rows
            refused = [(row, refusal) for row in rows if (refusal := _validate_row(row)) is not None]
            invalid = {id(row) for row, _refusal in refused}
            rows = [row for row in rows if id(row) not in invalid]
            if not rows:
                return None, refused
            batch = batch_of(rows)
        return self._request(batch.call(), rows), refused

    def split(self, refused: Request, rows_max: int) -> list[Request]:
        """Return requests of at most `rows_max` rows for the callers that still wait, in order.

        The refused try does not count, since a lone caller would not have made it. Earlier tries do: if one may have
        taken effect, that holds for each row.
        """
        rows = [row for row in cast("Sequence[TransferRow]", refused.pendings) if not row.done]
        parts = [rows[first : first + rows_max] for first in range(0, len(rows), rows_max)]
        requests = [self._request(batch_of(part).call(), part) for part in parts]
        for request in requests:
            request.tries, request.in_doubt = refused.tries - 1, refused.in_doubt
            if refused.refusal is not None and refused.refusal.retryable:
                request.refusal = refused.refusal  # it waits, so callers whose time ends meanwhile must be left out
        return requests

    def _request(self, call: Call[list[Transfer]], rows: Sequence[TransferRow]) -> Request:
        self._under_way += 1
        deadline = max([row.deadline for row in rows])
        return Request(call, rows, deadline, rebuild=partial(_without_finished, rows))

    def _take_rows(self) -> list[TransferRow]:
        """Remove and return the next rows that need the same cluster version as the first one.

        Others are never sent with them, because a cluster that does not accept memos yet refuses the whole request.
        """
        rows = self.rows[:GATHERED_ROWS_MAX]
        del self.rows[:GATHERED_ROWS_MAX]
        since = rows[0].since
        others = [row for row in rows if row.since != since]
        if others:
            self.rows[:0] = others
            rows = [row for row in rows if row.since == since]
        return rows

    def ended(self) -> None:
        """Record that a shared request was answered or given up."""
        assert self._under_way > 0, "a request ended that was not in progress"
        self._under_way -= 1


def rows_after(refusal: Refusal, request: Request) -> int | None:
    """Return how many rows may travel together after a refusal, or None if each would have got it alone, too."""
    rows = len(request.pendings)
    if rows == 1 or refusal.reason == "OUTCOME_UNKNOWN":
        return None
    if not refusal.retryable:
        return 1
    # A node may have room for small requests only. More requests than needed would add to its load.
    is_too_large = refusal.reason == "OVERLOADED" and HEADER_BYTES + len(request.call.body) > SMALL_FRAME_BYTES_MAX
    return (rows + 1) // 2 if is_too_large else None


def _without_finished(rows: Sequence[TransferRow]) -> tuple[Sequence[TransferRow], Call[list[Transfer]]]:
    """Return the rows whose callers still wait, and a call for only these."""
    rows = [row for row in rows if not row.done]
    return rows, batch_of(rows).call()


def _validate_row(row: TransferRow) -> Refusal | None:
    """Return why this row cannot be sent, or None. One bad row must not spoil the request of the others."""
    return validate_transfers(batch_of([row]).command)

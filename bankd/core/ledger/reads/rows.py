"""Read many rows and holds by id (`GetRows`). Clients make payments from them.

The reader sees what `GetTransaction` and `GetHold` would show it. Hidden rows and holds are left out before anything is
counted, so they look exactly like missing ones (K49).
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Final

from bankd.core.ledger.commands import TransferRecord
from bankd.core.ledger.queries import GetRows, HoldFound
from bankd.core.ledger.reads.holds import find_hold
from bankd.core.ledger.reads.within import Within, row_as_seen, rows_as_seen, sees_row
from bankd.core.ledger.state.transfers import Transfers
from bankd.types import TimeNs

HOLD_ROWS_MAX: Final = 256  # No further hold is added after so many rows, so that the longest answer fits a frame.


def find_rows(transfers: Transfers, query: GetRows) -> tuple[TransferRecord, ...]:
    """Return the rows that the reader lacks. What history files have under their ids must have been read back."""
    within, end = query.within, len(transfers)
    unchanged = {id_ for id_ in query.listed if not transfers.returned(id_, transfers.read_back, end)[0]}
    if not within:
        return tuple(filter(None, [transfers.find_with_sum(id_) for id_ in query.ids if id_ not in unchanged]))
    seen = _as_seen(within, filter(None, map(transfers.find_with_sum, dict.fromkeys(query.ids))))
    # A list shows a tenant less of a chain's legs than their whole transaction does.
    return tuple([row for row in seen if row.tx_id not in unchanged or "asked" in row.optional])


def find_holds(transfers: Transfers, query: GetRows, time_ns: TimeNs) -> tuple[HoldFound, ...]:
    """Return the first holds of the query. The result ends before a hold that is missing."""
    holds, rows, within = list[HoldFound](), 0, query.within
    for hold_id in query.hold_ids:
        found = find_hold(transfers, hold_id, time_ns)
        if (
            rows >= HOLD_ROWS_MAX
            or not isinstance(found, HoldFound)
            or (within and not sees_row(within, found.rows[0]))
        ):
            break
        if within:
            found = HoldFound(found.record, tuple([row_as_seen(within, row) for row in found.rows]))
        holds.append(found)
        rows += len(found.rows)
    return tuple(holds)


def _as_seen(within: Within, rows: Iterable[TransferRecord]) -> Iterator[TransferRecord]:
    """Only all legs together decide what a tenant sees of their header."""
    transactions = defaultdict[str, list[TransferRecord]](list)
    for row in rows:
        transactions[row.tx_id.rpartition("#")[0] if "leg" in row.optional else row.tx_id].append(row)
    for own in transactions.values():
        if len(own) > own[0].optional.get("legs", 1):
            yield from rows_as_seen(within, sorted(own, key=lambda row: row.optional.get("leg", 0)))
        else:
            yield from [row_as_seen(within, row) for row in own if sees_row(within, row)]

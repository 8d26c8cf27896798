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

# Once a response has this many rows of holds, no further hold is added, so that it always fits into a frame.
HOLD_ROWS_MAX: Final = 256


def find_rows(transfers: Transfers, query: GetRows) -> tuple[TransferRecord, ...]:
    """Return the requested rows. Those in history files must have been loaded already.

    The client already has the rows in `query.listed`, so they are normally sent again only if they have been reversed.
    """
    within, end = query.within, len(transfers)
    unchanged = {id_ for id_ in query.listed if not transfers.returned(id_, transfers.read_back, end)[0]}
    if not within:
        return tuple(filter(None, [transfers.find_with_sum(id_) for id_ in query.ids if id_ not in unchanged]))
    seen = _as_seen(within, filter(None, map(transfers.find_with_sum, dict.fromkeys(query.ids))))
    # Also resend the legs with `asked`. A list hides some fields of a chain's legs from a tenant, which it may see when
    # it reads the whole transaction.
    return tuple([row for row in seen if row.tx_id not in unchanged or "asked" in row.optional])


def find_holds(transfers: Transfers, query: GetRows, time_ns: TimeNs) -> tuple[HoldFound, ...]:
    """Return the requested holds in order. Stop at the first missing or hidden one, or after HOLD_ROWS_MAX rows."""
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
    """Filter and redact rows for a tenant.

    What it may see of a header depends on all legs, so a header is returned only if its whole transaction is in `rows`.
    """
    transactions = defaultdict[str, list[TransferRecord]](list)
    for row in rows:
        transactions[row.tx_id.rpartition("#")[0] if "leg" in row.optional else row.tx_id].append(row)
    for own in transactions.values():
        if len(own) > own[0].optional.get("legs", 1):
            yield from rows_as_seen(within, sorted(own, key=lambda row: row.optional.get("leg", 0)))
        else:
            yield from [row_as_seen(within, row) for row in own if sees_row(within, row)]

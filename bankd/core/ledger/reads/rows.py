"""Read many rows and holds by id (`GetRows`). The client library assembles its view of a payment from them.

A transaction with several legs has its header row under its own id, and a row `<id>#<n>` for each leg.

The reader sees what `GetTransaction` and `GetHold` would show it. Hidden rows and holds are left out before anything is
counted, so they look exactly like missing ones (K49).

See docs/reference/rules.md for K49.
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
    within = query.within
    end = len(transfers)
    # `returned(...)[0]` is the sum that reversals have paid back. `find_with_sum` puts that sum into the record.
    unchanged = {id_ for id_ in query.listed if not transfers.returned(id_, transfers.read_back, end)[0]}
    if not within:
        return tuple(filter(None, [transfers.find_with_sum(id_) for id_ in query.ids if id_ not in unchanged]))
    found = filter(None, map(transfers.find_with_sum, dict.fromkeys(query.ids)))
    visible = _as_seen(within, found)
    # A leg that has `asked`, its requested amount, is sent again even if it is unchanged. An example is a leg that pays
    # a part of one amount from one of several accounts. The tenant got its copy from a list, which hides some fields of
    # such a leg. Here the leg is shown with its whole transaction, where the tenant may be allowed to see those fields.
    return tuple([row for row in visible if row.tx_id not in unchanged or "asked" in row.optional])


def find_holds(transfers: Transfers, query: GetRows, time_ns: TimeNs) -> tuple[HoldFound, ...]:
    """Return the requested holds in order. Stop at the first missing or hidden one, or after HOLD_ROWS_MAX rows."""
    holds = list[HoldFound]()
    row_count = 0
    within = query.within
    for hold_id in query.hold_ids:
        found = find_hold(transfers, hold_id, time_ns)
        if (
            row_count >= HOLD_ROWS_MAX
            or not isinstance(found, HoldFound)
            or (within and not sees_row(within, found.rows[0]))
        ):
            break
        if within:
            found = HoldFound(found.record, tuple([row_as_seen(within, row) for row in found.rows]))
        holds.append(found)
        row_count += len(found.rows)
    return tuple(holds)


def _as_seen(within: Within, rows: Iterable[TransferRecord]) -> Iterator[TransferRecord]:
    """Filter and redact rows for a tenant.

    What the tenant may see of a header depends on all legs, so a header is returned only if its whole transaction is in
    `rows`. Such a transaction is redacted as a whole, and all other rows one by one.
    """
    transactions = defaultdict[str, list[TransferRecord]](list)
    for row in rows:
        transaction_id = row.tx_id.rpartition("#")[0] if "leg" in row.optional else row.tx_id
        transactions[transaction_id].append(row)
    for transaction_rows in transactions.values():
        leg_count = transaction_rows[0].optional.get("legs", 1)  # A plain transfer has no `legs`.
        if len(transaction_rows) > leg_count:  # These are all legs, plus the header.
            yield from rows_as_seen(within, sorted(transaction_rows, key=lambda row: row.optional.get("leg", 0)))
        else:
            yield from [row_as_seen(within, row) for row in transaction_rows if sees_row(within, row)]

"""Look up rows by id, and ask for those that may be in history files.

`Ledger` still needs spilled rows to detect retries, to check reversals, and to answer reads.

The ledger does no I/O. An id is *in doubt* if the index of the history files cannot rule out that they contain it. An
entry or a read with such an id returns `RowsWanted`. The driver then reads the files, passes the result to `supply`,
and repeats the entry or the read. Only the latest result is kept.

M5 is the guarantee that no state has only some rows of a transaction (docs/reference/guarantees.md).
"""

from collections.abc import Sequence
from itertools import chain

import attrs

from bankd.core.ledger.commands import (
    Command,
    CreateAccount,
    SubmitTransactions,
    SubmitTransfers,
    row_ids,
)
from bankd.core.ledger.queries import (
    GetRows,
    NotFound,
    RowsFound,
    TransactionFound,
    TransferFound,
)
from bankd.core.ledger.reads.rows import find_holds, find_rows
from bankd.core.ledger.spilled import (
    WITH_LINKED_ROWS,
    WITHOUT_LINKED_ROWS,
    RowsRead,
    RowsWanted,
    Spilled,
)
from bankd.core.ledger.state.read_back import NOTHING_READ, ReadBack
from bankd.core.ledger.state.transfers import Transfers
from bankd.types import LegKind, LogIndex, TimeNs, TxId


@attrs.define(eq=False)
class Lookups:
    """The lookups of one ledger. The supplied rows are kept in `Transfers.read_back`."""

    _transfers: Transfers
    supplied: RowsWanted | None = None  # the `RowsWanted` that the last `supply` has answered

    def supply(self, read: RowsRead) -> None:
        self.supplied = read.wanted
        self._transfers.read_back = ReadBack(read.transfers, read.returned, read.requests)

    def wanted_by_entry(self, spilled: Spilled, index: LogIndex, commands: Sequence[Command]) -> RowsWanted | None:
        """Return the rows that an entry needs from history files, or None if it can be applied now.

        `spilled` describes the current files. The last `supply` may have prefetched this entry's rows from them.
        """
        supplied = self.supplied
        if supplied is not None and index in supplied.entries and supplied.spilled is spilled:
            return None
        ids, request_ids = ids_in_doubt(spilled, commands)
        return self._ask_for(spilled, range(index, index + 1), ids, request_ids)

    def _ask_for(
        self,
        spilled: Spilled,
        entries: range,
        ids: Sequence[str],
        request_ids: Sequence[str] = (),
        listed: frozenset[str] = frozenset(),
    ) -> RowsWanted | None:
        """Return a `RowsWanted` for these ids, or None if there are no ids or their rows have just been supplied.

        `ids` name rows, and `request_ids` name requests to open an account. Rows that were supplied for any other
        `RowsWanted` are dropped.
        """
        wanted = None
        if ids or request_ids:
            wanted = RowsWanted(spilled, entries, tuple(dict.fromkeys(ids)), tuple(dict.fromkeys(request_ids)), listed)
            if wanted == self.supplied:
                return None
        self.supplied = None
        self._transfers.read_back = NOTHING_READ
        return wanted

    def wanted_by_read(
        self, ids: Sequence[TxId], entries: range, listed: frozenset[str] = frozenset()
    ) -> RowsWanted | None:
        """Return the rows that a read needs from history files, or None if it can be answered now.

        A read has no log entries, so `entries` is one of two sentinels. WITH_LINKED_ROWS also asks for the rows that
        reversed a row or changed its hold. WITHOUT_LINKED_ROWS asks only for each row and the sum of its reversals.
        `listed` are ids whose rows the client already has, so they are read only if they were reversed.
        """
        if (spilled := self._transfers.spilled) is None:
            return None
        # With WITH_LINKED_ROWS, skip the ids whose rows are in memory. Their linked rows are newer, and so are in
        # memory, too. WITHOUT_LINKED_ROWS must ask the files even for such an id. A row and its reversal can be in a
        # file while they are still in memory, and the sum of the reversals then takes that amount from the file.
        if entries == WITH_LINKED_ROWS:
            ids = [tx_id for tx_id in ids if self._transfers.index.find(tx_id) is None]
        supplied = self._supplied_ids(spilled, entries, listed)
        if supplied.issuperset(ids):  # This saves a lookup in the id index of the files.
            return None
        in_doubt = spilled.ids.in_doubt(ids)
        return None if supplied.issuperset(in_doubt) else self._ask_for(spilled, entries, in_doubt, listed=listed)

    def _supplied_ids(self, spilled: Spilled, entries: range, listed: frozenset[str]) -> set[str]:
        """Return the ids that the last `supply` has looked up, if it read the same files for the same kind of read."""
        supplied = self.supplied
        if supplied is None or supplied.spilled is not spilled or supplied.entries != entries:
            return set()
        # The last lookup may have skipped the rows that were `listed` in it. If this read needs one, it must ask again.
        perhaps_skipped = supplied.listed - listed
        return set(supplied.ids) - perhaps_skipped

    def is_header(self, tx_id: TxId) -> bool:
        """Whether the header of a transaction has this id, as far as it is in memory or was read back."""
        row = self._transfers.find_row(tx_id)
        return row is not None and self._transfers.record_at(row).kind is LegKind.TRANSACTION

    def read_row(self, tx_id: TxId) -> TransferFound | NotFound | RowsWanted:
        if (wanted := self.wanted_by_read((tx_id,), WITH_LINKED_ROWS)) is not None:
            return wanted
        transfer = self._transfers.find(tx_id)
        return NotFound() if transfer is None else TransferFound(transfer)

    def read_transaction(self, tx_id: TxId) -> TransactionFound | NotFound | RowsWanted:
        """Return all rows of the transaction that has a row with this id.

        Only that row says which others there are, so history files may be asked twice. The reversals of the rows are
        not read, because there may be a hundred thousand. Their sums are enough.
        """
        if (wanted := self.wanted_by_read((tx_id,), WITHOUT_LINKED_ROWS)) is not None:
            return wanted
        if (recorded := self._transfers.find_with_sum(tx_id)) is None:
            return NotFound()
        values = recorded.optional
        # The id of a leg is `<transaction id>#<leg number>`.
        transaction_id = TxId(tx_id.rpartition("#")[0]) if "leg" in values else tx_id
        ids = row_ids(transaction_id, values.get("legs", 1))
        if (wanted := self.wanted_by_read(ids, WITHOUT_LINKED_ROWS)) is not None:
            return wanted
        rows = tuple(filter(None, map(self._transfers.find_with_sum, ids)))
        assert len(rows) == len(ids), f"{len(rows)} of the {len(ids)} rows of {ids[0]} are recorded (M5)"
        return TransactionFound(rows)

    def read_rows(self, query: GetRows, time_ns: TimeNs) -> RowsFound | RowsWanted:
        """Answer `GetRows` in two steps, each of which may need history files.

        The first step reads `query.hold_ids` with their linked rows. The second reads `query.ids` with only the sums of
        their reversals.
        """
        # If the second step returns `RowsWanted`, this method is called again. `progress` keeps the holds until then.
        if "holds" not in query.progress:
            if (wanted := self.wanted_by_read(query.hold_ids, WITH_LINKED_ROWS)) is not None:
                return wanted
            query.progress["holds"] = find_holds(self._transfers, query, time_ns)
        # The client already has the rows in `query.listed`, and needs one again only if it was reversed. The files know
        # only their own reversals, so they must not skip a row that has a reversal in memory. They skip no row if
        # the reader is restricted to some accounts (`query.within`), because what it sees depends on the other legs.
        listed = self._transfers.without_reversals_in_memory(() if query.within else query.listed)
        if (wanted := self.wanted_by_read(query.ids, WITHOUT_LINKED_ROWS, listed)) is not None:
            return wanted
        return RowsFound(find_rows(self._transfers, query), query.progress.pop("holds"), query.within)


def with_next_entry(wanted: RowsWanted, commands: Sequence[Command]) -> RowsWanted:
    """Extend `wanted` by the rows that the next entry, which has these commands, may need.

    Files never change, so the prefetched rows stay valid whatever the earlier entries do.
    """
    ids, request_ids = ids_in_doubt(wanted.spilled, commands)
    return RowsWanted(
        wanted.spilled,
        range(wanted.entries.start, wanted.entries.stop + 1),
        tuple(dict.fromkeys((*wanted.ids, *ids))),
        tuple(dict.fromkeys((*wanted.request_ids, *request_ids))),
    )


def ids_in_doubt(spilled: Spilled, commands: Sequence[Command]) -> tuple[Sequence[str], Sequence[str]]:
    """Return the ids of rows, and those of requests, that these commands need and that the files may have."""
    ids, request_ids = _ids_in(commands)
    return spilled.ids.in_doubt(ids), spilled.request_ids.in_doubt(request_ids)


def _ids_in(commands: Sequence[Command]) -> tuple[Sequence[str], Sequence[str]]:
    """Return the ids of all rows in the commands and of those that they reverse, and the request ids of openings."""
    if len(commands) == 1 and isinstance(commands[0], SubmitTransfers) and "reverses" not in commands[0].optional:
        return commands[0].tx_ids, ()
    batches = [command for command in commands if isinstance(command, SubmitTransfers)]
    ids: list[str] = list(chain.from_iterable([batch.tx_ids for batch in batches]))
    ids += filter(None, chain.from_iterable([batch.optional.get("reverses", ()) for batch in batches]))
    for command in commands:
        if isinstance(command, SubmitTransactions):
            ids += command.transactions.row_ids
            ids += [values["reverses"] for values in command.transactions.values if "reverses" in values]
    request_ids = [
        command.request_id for command in commands if isinstance(command, CreateAccount) and command.request_id
    ]
    return ids, request_ids

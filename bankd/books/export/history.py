"""Build the history table of a Parquet export from the ledger's stored blocks. run.py writes it to files.

The table has every row of the ledger (a recorded transfer, hold, account update and so on, even a refused one), and the
opening of each account that has an opening balance, in the order of the Raft log.

An opening balance is a transfer out of the system account `@opening` (K7 in docs/reference/rules.md), but the ledger
has no row for it. Here it has one, so that the balance of an account is the sum over its rows. Within a log entry the
openings come first, as they do in the feed of changes (K21).

`seq` numbers the rows of this table from 0. It follows from the log alone, so it is the same from every node, from
every backup, and after a restore.

The optional columns come from the table in core/columns.py, so a new one needs no code here.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import pairwise
from typing import Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from bankd.books.export import arrays
from bankd.books.export.accounts import Accounts, currencies_table
from bankd.books.export.arrays import TIME, Ints
from bankd.core.columns import STORED
from bankd.core.ledger.state.currencies import DEFAULT_NUMBER
from bankd.core.ledger.state.transfers import NO_ACCOUNT, WITH_AVAILABLE
from bankd.storage.history.format import HistoryBlock
from bankd.types import OPENING_ACCOUNT, PAYMENT_KINDS, RECORDED_REASONS, LegKind, Reason

BATCH_ROWS: Final = 65_536  # converted at a time, and written as one row group
OPENING: Final = "opening"  # the kind of the rows for opening balances

_LEADING_COLUMNS: Final = {
    "seq": pa.int64(),
    "log_index": pa.int64(),
    "time": TIME,
    "kind": pa.string(),
    "tx_id": pa.string(),
    "source": pa.string(),
    "target": pa.string(),
    "amount": pa.int64(),
    "currency": pa.string(),
    "exponent": pa.int64(),
    "ok": pa.bool_(),
    "status": pa.string(),
    "available": pa.int64(),
    "transaction_id": pa.string(),
}
_OPTIONAL: Final = [column for column in STORED.values() if column.name != "undone"]  # `undone` only serves retries.
HISTORY: Final = pa.schema(_LEADING_COLUMNS | {column.name: arrays.type_of(column) for column in _OPTIONAL})

# The name of each `Reason`, indexed by its number. No reason has the number 0.
_STATUSES: Final = pa.array(
    [RECORDED_REASONS[number].name if number else None for number in range(max(RECORDED_REASONS) + 1)]
)
_PAYMENTS: Final = pa.array(PAYMENT_KINDS, pa.string())
# These kinds of rows concern one account, their source. They store no currency, and get that of the account.
_OF_ONE_ACCOUNT: Final = pa.array([LegKind.UPDATE, LegKind.CHECK], pa.string())


def with_all_columns(columns: Mapping[str, pa.Array], count: int) -> pa.Table:
    """Return a table of `count` rows in the schema HISTORY. Missing columns are null, or false for flags."""
    return pa.table(
        [columns[field.name] if field.name in columns else arrays.absent(field.type, count) for field in HISTORY],
        schema=HISTORY,
    )


class History:
    """Builds the history table up to the log index of `accounts`."""

    def __init__(self, accounts: Accounts) -> None:
        self._accounts = accounts
        self._currencies = currencies_table(accounts.head.currencies)
        self._funded = np.flatnonzero(accounts.initial_balances)  # the numbers of the accounts that have an opening
        self._opening_indexes = accounts.created_indexes[self._funded]  # the log index of each opening, ascending

    def __len__(self) -> int:
        return self._accounts.head.transfers + len(self._funded)

    def openings_until(self, log_index: int) -> int:
        """Return how many openings this entry and the earlier ones have."""
        return int(np.searchsorted(self._opening_indexes, log_index, "right"))

    def tables(self, blocks: Iterable[HistoryBlock], row: int, opening: int) -> Iterator[pa.Table]:
        """Yield the table in parts, skipping the first `row` ledger rows and the first `opening` openings.

        Both counts must describe the same position in the log. `blocks` must start with the block that contains `row`.

        Each batch of blocks is converted to ledger rows, and merged with the openings up to the log index of its last
        row. `row` and `opening` then advance past what was yielded.
        """
        for batch in _batches(blocks):
            first = batch[0].first_row
            rows = self._rows(batch, slice(row - first, self._accounts.head.transfers - first))
            indexes = rows["log_index"].to_numpy()
            opening_range = slice(opening, self.openings_until(indexes[-1]))
            # For each of these openings, count the ledger rows of earlier log entries.
            rows_before = row + np.searchsorted(indexes, self._opening_indexes[opening_range])
            yield from self._merged(rows, opening_range, rows_before)
            row = row + len(rows)
            opening = opening_range.stop
        # Finish with the openings that come after the last ledger row.
        yield from self._merged(HISTORY.empty_table(), slice(opening, len(self._funded)), row)

    def _merged(self, rows: pa.Table, opening_range: slice, rows_before: Ints | int) -> Iterator[pa.Table]:
        """Yield the rows, interleaved with the opening balances in `opening_range`.

        `rows_before` is the number of ledger rows before each opening. There may be millions of openings, so the result
        comes in several tables.
        """
        # The `seq` of an opening is the number of openings before it, plus the number of ledger rows before it.
        seqs: Ints = np.arange(opening_range.start, opening_range.stop, dtype=np.int64)
        seqs += rows_before
        if not len(seqs):
            if len(rows):
                yield rows
            return
        account_numbers = self._funded[opening_range]
        row_seqs = rows["seq"].to_numpy()
        count = len(rows) + len(seqs)
        first_seq = min(seqs[0], row_seqs[0]) if len(rows) else seqs[0]
        # Split the range of `seq` evenly. For each part, take the openings and the rows in it, and sort them by `seq`.
        parts = max(count // BATCH_ROWS, 1)
        cuts = (first_seq + count * part // parts for part in range(parts + 1))
        for bounds in pairwise(cuts):
            openings = slice(*np.searchsorted(seqs, bounds))
            row_range = slice(*np.searchsorted(row_seqs, bounds))
            merged = pa.concat_tables([self._openings(account_numbers[openings], seqs[openings]), rows[row_range]])
            yield merged.take(np.argsort(merged["seq"].to_numpy(), kind="stable"))

    def _openings(self, numbers: Ints, seqs: Ints) -> pa.Table:
        """Return the rows for the opening balances of the accounts with these numbers."""
        accounts = self._accounts
        default = self._currencies.slice(0, 1)  # An opening is always in the default currency, which comes first.
        constants = {"kind": OPENING, "source": OPENING_ACCOUNT, "ok": True, "status": Reason.OK.name}
        columns = {name: pa.repeat(value, len(numbers)) for name, value in constants.items()} | {
            "seq": seqs,
            "log_index": accounts.created_indexes[numbers],
            "time": accounts.created_at.take(numbers),
            "target": accounts.ids.take(numbers),
            "amount": accounts.initial_balances[numbers],
            "currency": pa.repeat(default["currency"][0], len(numbers)),
            "exponent": pa.repeat(default["exponent"][0], len(numbers)),
        }
        return with_all_columns(columns, len(numbers))

    def _rows(self, blocks: Sequence[HistoryBlock], wanted: slice) -> pa.Table:
        """Convert consecutive blocks, and return the `wanted` rows, counted from the start of the first block."""
        first = blocks[0].first_row
        count = sum(map(len, blocks))
        block_starts = np.array([block.first_row - first for block in blocks])
        columns = {column.name: arrays.optional(blocks, column, block_starts, count) for column in _OPTIONAL}
        # A block stores the log index and the time once for each log entry, with the number of the entry's first row.
        rows_per_entry = np.diff(arrays.numbers([block.first_rows for block in blocks]), append=first + count)
        indexes = np.repeat(arrays.numbers([block.indexes for block in blocks]), rows_per_entry)
        statuses = np.frombuffer(b"".join([block.statuses for block in blocks]), np.uint8)
        tx_ids = arrays.ids([block.ids for block in blocks])
        kinds = columns["kind"].fill_null(LegKind.TRANSFER.value)
        is_payment = pc.is_in(kinds, _PAYMENTS).to_numpy(zero_copy_only=False)
        # A block stores `available` only for the rows whose status has one. `arrays.spread` puts nulls between them.
        available = pa.array(arrays.numbers([block.available for block in blocks]))
        sources = arrays.numbers([block.sources for block in blocks])
        targets = arrays.numbers([block.targets for block in blocks])
        # Rows after the wanted ones may name accounts that were opened after the end of the export. Clear those
        # numbers, because looking them up would fail.
        sources[wanted.stop :] = targets[wanted.stop :] = NO_ACCOUNT
        # Some refused rows store account ids as text (see `_names`). In `names`, sources and targets alternate.
        named = np.array([block.first_row - first + row for block in blocks for row in block.named], np.int64)
        names = arrays.texts([block.unknown for block in blocks])
        openings_before = np.searchsorted(self._opening_indexes, indexes, "right")
        columns |= self._currency_columns(columns, kinds, sources) | {
            "seq": np.arange(first, first + count) + openings_before,
            "log_index": indexes,
            "time": arrays.times(np.repeat(arrays.numbers([block.times for block in blocks]), rows_per_entry)),
            "kind": kinds,
            "tx_id": _null_if_empty(tx_ids),
            "source": self._names(sources, named, names[0::2]),
            "target": self._names(targets, named, names[1::2]),
            "amount": pa.array(arrays.numbers([block.amounts for block in blocks]), mask=~is_payment),
            "ok": statuses == Reason.OK.number,
            "status": _STATUSES.take(statuses),
            "available": arrays.spread(available, np.flatnonzero(np.isin(statuses, WITH_AVAILABLE)), count),
            "transaction_id": _transaction_ids(tx_ids, columns["leg"], columns["legs"]),
        }
        return with_all_columns(columns, count)[wanted]

    def _names(self, numbers: Ints, named_rows: Ints, names: pa.Array) -> pa.Array:
        """Return the account ids of the sources or of the targets.

        Rows normally store account numbers. The `named_rows` are refused rows that lack a number, and store ids
        (`names`) instead.
        """
        found = self._accounts.ids.take(pa.array(numbers, mask=numbers == NO_ACCOUNT))
        if not len(named_rows):
            return found
        return pc.coalesce(arrays.spread(_null_if_empty(names), named_rows, len(numbers)), found)

    def _currency_columns(self, stored: Mapping[str, pa.Array], kinds: pa.Array, sources: Ints) -> dict[str, pa.Array]:
        """Return the currency of each row, and its exponent. A code that the bank does not know has no exponent."""
        codes, exponents = (self._currencies[name].chunk(0) for name in ("currency", "exponent"))
        is_of_account = pc.is_in(kinds, _OF_ONE_ACCOUNT).to_numpy(zero_copy_only=False)
        implied = codes.take(np.where(is_of_account, self._accounts.currencies[sources], DEFAULT_NUMBER))
        row_codes = pc.coalesce(stored["currency"], implied)
        # A null code matches the default currency, as long as that currency has no code.
        known_exponents = exponents.take(pc.index_in(row_codes, codes))
        return {"currency": row_codes, "exponent": pc.coalesce(stored["exponent"], known_exponents)}


def _batches(blocks: Iterable[HistoryBlock]) -> Iterator[list[HistoryBlock]]:
    batch: list[HistoryBlock] = []
    for block in blocks:
        batch.append(block)
        if block.first_row + len(block) - batch[0].first_row >= BATCH_ROWS:
            yield batch
            batch = []
    if batch:
        yield batch


def _null_if_empty(texts: pa.Array) -> pa.Array:
    is_empty = pc.equal(pc.binary_length(texts), 0)
    return pc.if_else(is_empty, None, texts) if is_empty.true_count else texts


def _transaction_ids(tx_ids: pa.Array, leg: pa.Array, legs: pa.Array) -> pa.Array:
    """Return the id of each row's transaction, or null for a row outside a transaction.

    A transaction with several legs has a header row "order-7", and legs "order-7#1", "order-7#2" and so on. A single
    leg has no suffix (K23). `leg` is the number of a row's leg, and `legs` is the number of legs in its transaction.
    """
    if legs.null_count == len(legs):
        return pa.nulls(len(legs), pa.string())
    has_suffix = pc.and_kleene(leg.is_valid(), pc.greater(legs, 1))
    halves = pc.split_pattern(tx_ids, "#", max_splits=1, reverse=True)
    without_suffix = pc.if_else(has_suffix, pc.list_element(halves, 0), tx_ids)
    return pc.if_else(legs.is_valid(), without_suffix, None)

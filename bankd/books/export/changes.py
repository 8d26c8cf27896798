"""Rebuild the change feed from stored blocks, for a large export to CSV or JSON lines.

For `list_changes`, the node and the client build several objects for each change. Here the node sends its blocks as
they are, and the values of *plain transfers* stay in columns. A plain transfer took effect, and has no optional values
except those in `_PLAIN_COLUMNS`. It may be a leg of a transaction. Every other change, such as a hold or a refusal,
becomes the same `Change` that `list_changes` returns.

core/ledger/reads/changes.py defines the order and the positions. A position has a log index and a *place*, which counts
the changes of that entry from 1: first the accounts that it opened, and then its rows. A row's *offset* is its number
within its block.
"""

from bisect import bisect_left
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import pairwise
from typing import Any, Final

import attrs

from bankd.books.export.sources import NodeSource
from bankd.client import Change
from bankd.client.toolkit.reads import change_of
from bankd.core.ledger.queries import ChangePosition, Mark
from bankd.core.ledger.reads.marks import mark_at
from bankd.core.ledger.state.accounts import OPENING_NUMBER, Accounts
from bankd.core.ledger.state.blocks import ROWS_MAX
from bankd.core.ledger.state.currencies import DEFAULT_NUMBER
from bankd.core.ledger.state.transfers import Transfers
from bankd.errors import Refusal
from bankd.storage.history.format import HistoryBlock
from bankd.types import Currency, Reason
from bankd.wire.page_token import decode_position, encode_suffix, join_suffix

_PLAIN_COLUMNS: Final = {"memo", "reference", "reverses", "currency", "caller", "value_date", "labels", "leg", "legs"}
_OK: Final = Reason.OK.number

# A test of an entry's log index and time. Once it is true for an entry, it must be true for all later ones.
EntryTest = Callable[[int, int], bool]
_PlainRow = tuple[int, str, int, int]  # a plain transfer's offset, position, log index and time


@attrs.frozen
class PlainTransfers:
    """Plain transfers, as columns of equal length."""

    positions: Sequence[str]
    indexes: Sequence[int]
    times_ns: Sequence[int]
    tx_ids: Sequence[str]
    sources: Sequence[str]
    targets: Sequence[str]
    amounts: Sequence[int]
    optional: Mapping[str, Sequence[Any]]  # stored values or None, for the columns in which one of these has a value
    currencies: Mapping[str | None, Currency]  # by the values of the column "currency", so None is the default one


@attrs.frozen
class StoredPage:
    """Consecutive changes. `is_plain` says for each whether it is the next one in `plain`, or the next in `others`."""

    is_plain: Sequence[bool]
    plain: PlainTransfers | None
    others: Sequence[Change]


def read_changes(source: NodeSource, position: str, is_too_late: EntryTest, rows_min: int) -> Iterator[StoredPage]:
    """Yield the changes after a position that `list_changes` has returned, up to the last row that is not too late.

    No page is empty, or ends within a transaction. The caller must list the remaining changes: the accounts that were
    opened after the last row, or everything if fewer than `rows_min` rows are left.

    Raises BankError if all nodes have failed.
    """
    decoded = decode_position(position)
    assert not isinstance(decoded, Refusal), f"{position} is no position"
    after, mark = decoded
    assert mark is not None, f"{position} has no suffix"
    entry_row = _find_row(source, lambda index, _: index >= after.index)
    end = _find_row(source, is_too_late)
    if end - entry_row < rows_min:
        return
    accounts = Accounts()
    head = source.read_accounts(lambda block, _: accounts.extend_as_opened(block))
    accounts.currencies.replace(head.currencies)
    yield from _Feed(accounts, after, mark).pages(source, entry_row, end)


def _find_row(source: NodeSource, test: EntryTest) -> int:
    """Return the first row whose entry passes the test, or the number of rows if there is none."""
    block: HistoryBlock | None = None

    def passes(row: int) -> bool:
        nonlocal block
        if block is None or row not in block:  # The last steps of the binary search stay within one block.
            block = next(source.blocks(row, row + 1))
        run = block.run_of(row)
        return test(block.indexes[run], block.times[run])

    return bisect_left(range(source.head.transfers), True, key=passes)


class _Feed:
    """Merges the openings of accounts with the rows of blocks, and gives each change its position."""

    def __init__(self, accounts: Accounts, after: ChangePosition, mark: Mark) -> None:
        self._accounts = accounts
        self._transfers = Transfers(accounts)  # It has no rows, and only completes those of blocks.
        currencies = accounts.currencies.by_number
        self._currencies: dict[str | None, Currency] = {currency.code: currency for currency in currencies}
        self._currencies[None] = currencies[DEFAULT_NUMBER]
        self._after = after
        self._mark = mark
        # The number of the account whose opening comes next. The opening of `@opening` is not a change.
        listed = min(after.place, self._count_openings(after.index))
        self._next_number = max(accounts.first_opened_at(after.index) + listed, OPENING_NUMBER + 1)

    def pages(self, source: NodeSource, entry_row: int, end: int) -> Iterator[StoredPage]:
        """Yield the changes up to row `end`. `entry_row` is the first row whose entry is not before `after`."""
        entry: int = self._after.index
        openings = self._count_openings(entry)
        place = max(self._after.place, openings)  # of the change before the next row
        rows = range(entry_row + place - openings, end)
        pending: list[Change | _PlainRow] = []
        for block in source.blocks(rows.start, rows.stop):
            other_offsets = _other_offsets(block)
            for index, time_ns, offsets in _runs(block, rows):
                for opening in self._openings_until(index):
                    pending.append(opening)
                    if len(pending) >= ROWS_MAX:  # There may be millions of openings between two rows.
                        yield self._page(block, pending)
                        pending = []
                if index != entry:  # Otherwise the entry began in an earlier block.
                    entry, place = index, self._count_openings(index)
                suffix = self._suffix(time_ns)
                for offset in offsets:
                    place += 1
                    position = f"{index}_{place}{suffix}"
                    if offset in other_offsets:
                        pending.append(self._change(block, offset, position))
                    else:
                        pending.append((offset, position, index, time_ns))
            # If the node has moved its rows to files meanwhile, its next block may repeat some rows of this one.
            rows = range(block.first_row + len(block), end)
            ready_count = len(pending) - (_count_unfinished(block) if rows else 0)
            if ready_count > 0:
                yield self._page(block, pending[:ready_count])
                del pending[:ready_count]

    def _count_openings(self, index: int) -> int:
        return self._accounts.first_opened_at(index + 1) - self._accounts.first_opened_at(index)

    def _openings_until(self, index: int) -> Iterator[Change]:
        """Yield the openings that are not listed yet, up to those of the entry at `index`."""
        for number in range(self._next_number, self._accounts.first_opened_at(index + 1)):
            self._next_number = number + 1
            account = self._accounts.as_opened(number)
            place = number - self._accounts.first_opened_at(account.created_index) + 1
            yield change_of((f"{account.created_index}_{place}{self._suffix(account.created_ns)}", account, None))

    def _suffix(self, time_ns: int) -> str:
        """Return what follows the place in the position of a change at this time."""
        return join_suffix("", encode_suffix(mark_at(self._mark.bank, time_ns)))

    def _change(self, block: HistoryBlock, offset: int, position: str) -> Change:
        return change_of((position, self._transfers.complete(block.transfer(block.first_row + offset)), None))

    def _page(self, block: HistoryBlock, changes: Sequence[Change | _PlainRow]) -> StoredPage:
        is_plain = [isinstance(change, tuple) for change in changes]
        plain = [change for change in changes if isinstance(change, tuple)]
        others = [change for change in changes if isinstance(change, Change)]
        return StoredPage(is_plain, self._columns(block, plain) if plain else None, others)

    def _columns(self, block: HistoryBlock, rows: Sequence[_PlainRow]) -> PlainTransfers:
        offsets, positions, indexes, times_ns = zip(*rows, strict=True)
        tx_ids, sources, targets, amounts = (
            column.values() for column in (block.ids, block.sources, block.targets, block.amounts)
        )
        account_ids = self._accounts.ids
        names = _PLAIN_COLUMNS & block.optional.keys()
        optional = {name: [*map(block.values(name).get, offsets)] for name in names}
        return PlainTransfers(
            positions,
            indexes,
            times_ns,
            tx_ids=[tx_ids[offset] for offset in offsets],
            sources=[account_ids[sources[offset]] for offset in offsets],
            targets=[account_ids[targets[offset]] for offset in offsets],
            amounts=[amounts[offset] for offset in offsets],
            optional={name: values for name, values in optional.items() if any(values)},
            currencies=self._currencies,
        )


def _runs(block: HistoryBlock, rows: range) -> Iterator[tuple[int, int, range]]:
    """Yield the log index and the time of each entry that has some of `rows` in this block, and their offsets."""
    bounds = pairwise([*block.first_rows.values(), block.first_row + len(block)])
    for index, time_ns, (begin, end) in zip(block.indexes.values(), block.times.values(), bounds, strict=True):
        if offsets := range(max(begin, rows.start) - block.first_row, min(end, rows.stop) - block.first_row):
            yield index, time_ns, offsets


def _other_offsets(block: HistoryBlock) -> set[int]:
    """Return the offsets of the rows that become a `Change`."""
    offsets = {offset for offset, reason in enumerate(block.statuses) if reason != _OK}
    for name, column in block.optional.items():
        if name not in _PLAIN_COLUMNS:
            offsets.update(column.places.values())
    # The rows of an unfinished transaction wait for the next page, which has the columns of another block.
    offsets.update(range(len(block) - _count_unfinished(block), len(block)))
    return offsets


def _count_unfinished(block: HistoryBlock) -> int:
    """If the block ends within a transaction, return how many rows it has so far. Its header counts as leg 0."""
    last_row = block.first_row + len(block) - 1
    leg, legs = block.value(last_row, "leg") or 0, block.value(last_row, "legs") or 0
    return leg + 1 if leg < legs else 0

"""Build the tables of accounts and of currencies for a Parquet export, as of the log index at which the export ends.

A cluster keeps taking writes while its accounts are read, so each block of accounts is read at a different log index.
The export ends at the index of the last block. It reads the history rows (the recorded transfers and account updates)
anyway, and `catch_up` replays them onto the accounts that were read earlier. So a node need not keep a snapshot for an
export, and the export can fail over to any node.
"""

from array import array
from collections.abc import Sequence
from typing import Any, Final

import numpy as np
import pyarrow as pa

from bankd.books.export import arrays
from bankd.books.export.arrays import LABELS, TIME, Ints
from bankd.core.columns import Values
from bankd.core.labels import update_labels
from bankd.core.ledger.state.blocks import AccountRows, SettingsRows, StateHead
from bankd.storage.history.format import HistoryBlock
from bankd.types import NO_CEILING, NO_END, NO_FLOOR, OPENING_ACCOUNT, AccountState, Currency, LegKind, Reason

ACCOUNTS: Final = pa.schema(
    [
        ("account", pa.string()),
        ("currency", pa.string()),
        ("exponent", pa.int64()),
        ("balance", pa.int64()),
        ("initial_balance", pa.int64()),
        ("created_at", TIME),
        ("created_index", pa.int64()),
        ("floor", pa.int64()),
        ("ceiling", pa.int64()),
        ("state", pa.string()),
        ("labels", LABELS),
        ("log_index", pa.int64()),
        ("spend_until", TIME),
    ]
)


class Accounts:
    """All accounts, as one array for each field. An account's number is its index in these arrays.

    Number 0 is `@opening`, the system account that pays the opening balances. run.py calls `add` for each block of
    accounts, then `finish`, then `catch_up` for each block of the history, and finally `table`.
    """

    def __init__(self) -> None:
        self._id_blocks = [pa.array([OPENING_ACCOUNT])]
        self._balances = array("q", [0])
        self._initial_balances = array("q", [0])
        self._created_indexes = array("Q", [0])
        self._created_times = array("Q", [0])
        self._currencies = array("H", [0])
        self._floors = array("q", [NO_FLOOR])
        self._ceilings = array("q", [NO_CEILING])
        self._spend_untils = array("q", [NO_END])
        self._states: list[str] = [AccountState.OPEN]
        self._labels = [""]
        # For each account, how many rows the history had when the account was read. `@opening` gets the maximum, so
        # that `catch_up` skips it: `finish` sets its final balance.
        self._known_rows = array("q", [np.iinfo(np.int64).max])

    def add(self, rows: AccountRows, known_rows: int) -> None:
        """Append a block of accounts that was read when the history had `known_rows` rows."""
        settings = rows.settings or SettingsRows.defaults(len(rows.ids))
        self._id_blocks.append(pa.array(rows.ids, pa.string()))
        self._balances.extend(rows.balances)
        self._initial_balances += rows.initial_balances
        self._created_indexes += rows.created_indexes
        self._created_times += rows.created_times
        self._currencies += settings.currencies
        self._floors.extend(settings.floors)
        self._ceilings.extend(settings.ceilings)
        self._spend_untils.extend(settings.spend_untils)
        self._states += settings.states
        self._labels += settings.labels
        self._known_rows += array("q", [known_rows]) * len(rows.ids)

    def finish(self, head: StateHead) -> None:
        """Build the arrays after the last block. `head` describes the state that this block came from."""
        self.head = head
        # `catch_up` needs the rows from here on. Account 1, if any, was read first, so it reflects the fewest rows.
        self.first_new_row = min([head.transfers, *self._known_rows[1:2]])
        self.ids = pa.concat_arrays(self._id_blocks)
        self._id_blocks.clear()
        self._balances[0] = head.opening_balance
        self.initial_balances = _view(self._initial_balances)
        self.created_indexes = _view(self._created_indexes)
        self.created_at = arrays.times(_view(self._created_times))
        self.currencies = np.asarray(self._currencies)

    def catch_up(self, block: HistoryBlock) -> None:
        """Apply those rows of the next block that were recorded after their accounts were read."""
        if block.first_row + len(block) <= self.first_new_row:
            return
        rows = np.arange(block.first_row, block.first_row + len(block))
        # Skip refused rows, and rows after the end of the export. `head.transfers` is the number of rows at that end.
        applies = (np.frombuffer(block.statuses, np.uint8) == Reason.OK.number) & (rows < self.head.transfers)
        sources, targets, amounts = (
            arrays.numbers([column])[applies] for column in (block.sources, block.targets, block.amounts)
        )
        rows = rows[applies]
        known_rows = _view(self._known_rows)
        for account_numbers, change in ((targets, np.add), (sources, np.subtract)):
            is_new = rows >= known_rows[account_numbers]
            # Unlike `+=` with an index array, `ufunc.at` applies every amount if an account occurs more than once.
            change.at(_view(self._balances), account_numbers[is_new], amounts[is_new])
        if "kind" in block.optional:  # A block without this column has only plain transfers.
            for row, number in zip(rows.tolist(), sources.tolist(), strict=True):
                if row >= known_rows[number] and block.value(row, "kind") == LegKind.UPDATE:
                    self._update(number, block.transfer(row).record.optional)

    def _update(self, number: int, values: Values) -> None:
        """Apply the settings that an UPDATE row changes to the account with this number."""
        self._floors[number] = values.get("floor", self._floors[number])
        self._ceilings[number] = values.get("ceiling", self._ceilings[number])
        self._spend_untils[number] = values.get("spend_until", self._spend_untils[number])
        self._states[number] = values.get("state", self._states[number])
        self._labels[number] = update_labels(self._labels[number], values.get("account_labels", ""))

    def table(self) -> pa.Table:
        """Return the accounts in the schema ACCOUNTS. A field that is not set, such as an absent floor, is null."""
        count = len(self.ids)
        currencies = currencies_table(self.head.currencies).take(self.currencies)
        floors = _view(self._floors)
        ceilings = _view(self._ceilings)
        spend_untils = _view(self._spend_untils)
        labels = arrays.labels(pa.array([*filter(None, self._labels)], pa.string()))
        with_labels = np.flatnonzero([*map(bool, self._labels)])
        with_spend_until = np.flatnonzero(spend_untils != NO_END)
        customers = np.arange(1, count)  # all accounts except `@opening`, which has no creation time or index
        # `spread` puts values at the given account numbers, and null everywhere else.
        columns = [
            self.ids,
            currencies["currency"],
            currencies["exponent"],
            _view(self._balances),
            self.initial_balances,
            arrays.spread(self.created_at[1:], customers, count),
            arrays.spread(pa.array(self.created_indexes[1:]), customers, count),
            pa.array(floors, mask=floors == NO_FLOOR),
            pa.array(ceilings, mask=ceilings == NO_CEILING),
            pa.array(self._states, pa.string()),
            arrays.spread(labels, with_labels, count),
            np.full(count, self.head.applied_index),
            arrays.spread(arrays.times(spend_untils[with_spend_until]), with_spend_until, count),
        ]
        return pa.table(columns, schema=ACCOUNTS)


def currencies_table(currencies: Sequence[Currency]) -> pa.Table:
    """Return the currencies by number. The default one may have no code."""
    return pa.table(
        {
            "currency": pa.array([currency.code or None for currency in currencies], pa.string()),
            "exponent": pa.array([currency.exponent for currency in currencies], pa.int64()),
            "is_default": [currency.is_default for currency in currencies],
        }
    )


def _view(column: "array[Any]") -> Ints:
    """Return a column of 64-bit numbers as an array that shares its memory."""
    return np.frombuffer(column, np.int64)

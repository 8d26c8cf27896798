"""The accounts: their ids, their balances, and how each was opened. `settings` has the rest.

The first account gets number 1, the next one number 2, and so on. Everything else is a column indexed by that number.
So a recorded transfer names an account in four bytes, and a snapshot is a copy of columns.

Invariants
- Number 0 is `@opening`, which always exists. It pays every opening balance (K7).
- The balances of each currency add up to 0 (M1). Each fits into a signed 64-bit integer (K9).
- `ids[number]` and `numbers[id]` are inverse to each other. No account is ever removed, except with the refused
  transaction that opened it, before anything else can see it.
- Only balances and settings change. All other columns only grow, so a frozen state can share them (`frozen`).

Columns that every transfer reads are lists, because an array creates a new int at each read. The others are arrays. An
account takes about 230 bytes, its id included.
"""

from array import array
from bisect import bisect_left
from itertools import takewhile
from typing import Final

import attrs

from bankd.core.labels import has_labels
from bankd.core.ledger.commands import AccountRecord
from bankd.core.ledger.queries import AccountsPage, BalanceFound, ListAccounts
from bankd.core.ledger.state.blocks import AccountRows, SettingsRows
from bankd.core.ledger.state.currencies import DEFAULT_NUMBER, Currencies
from bankd.core.ledger.state.settings import DEFAULT_BOUNDS, Bounds, Settings
from bankd.core.ledger.state.sorted_ids import SortedIds
from bankd.core.ledger.validation import SYSTEM_PREFIX
from bankd.types import BALANCE_MIN, OPENING_ACCOUNT, AccountId, Currency, LogIndex, TimeNs

OPENING_NUMBER: Final = 0
PAGE_RECORDS_MAX: Final = 1000
IDS_READ_MAX: Final = 5_000  # for a page that skips accounts: those that lack a label, or were opened after its moment


@attrs.define(eq=False)
class Accounts:
    """Owns the account columns.

    `rules` and the fast path of `apply_transfers` change balances, settings and currencies directly.
    """

    numbers: dict[AccountId, int] = attrs.field(factory=lambda: {OPENING_ACCOUNT: OPENING_NUMBER})
    ids: list[AccountId] = attrs.field(factory=lambda: [OPENING_ACCOUNT])
    balances: list[int] = attrs.field(factory=lambda: [0])
    settings: Settings = attrs.field(factory=Settings)
    currencies: Currencies = attrs.field(factory=Currencies)
    _initial_balances: "array[int]" = attrs.field(factory=lambda: array("q", [0]))
    _created_indexes: "array[int]" = attrs.field(factory=lambda: array("Q", [0]))
    _created_times: "array[int]" = attrs.field(factory=lambda: array("Q", [0]))
    _sorted_ids: SortedIds = attrs.field(default=attrs.Factory(lambda own: SortedIds(own.ids), takes_self=True))

    def can_fund(self, initial_balance: int) -> bool:
        """Whether `@opening` can pay this opening balance without leaving the signed 64-bit range (K9)."""
        return self.balances[OPENING_NUMBER] - initial_balance >= BALANCE_MIN

    def open(
        self,
        account: AccountId,
        initial_balance: int,
        index: LogIndex,
        time_ns: TimeNs,
        currency: int = DEFAULT_NUMBER,
        bounds: Bounds = DEFAULT_BOUNDS,
        labels: str = "",
    ) -> None:
        """Open a new account and pay its opening balance from `@opening`."""
        assert account not in self.numbers, f"{account} exists"
        assert self.can_fund(initial_balance), f"@opening cannot pay {initial_balance}"
        self.numbers[account] = len(self.ids)
        self.ids.append(account)
        self.balances.append(initial_balance)
        self.balances[OPENING_NUMBER] -= initial_balance
        self._initial_balances.append(initial_balance)
        self._created_indexes.append(index)
        self._created_times.append(time_ns)
        self.settings.append(currency, bounds, labels)

    def undo_open(self) -> None:
        """Remove the account that was opened last, without an opening balance. Its transaction was refused."""
        assert self.balances[-1] == 0 == self._initial_balances[-1], f"{self.ids[-1]} has money"
        del self.numbers[self.ids.pop()]
        del self.balances[-1], self._initial_balances[-1], self._created_indexes[-1], self._created_times[-1]
        self.settings.pop()

    def rows(self, begin: int, end: int, balances: list[int], settings: Settings) -> AccountRows:
        """Return the rows `begin` to `end` of a frozen state: account `begin + 1` is the first.

        `balances` and `settings` are copies.
        """
        numbers = slice(begin + 1, end + 1)
        return AccountRows(
            ids=self.ids[numbers],
            balances=balances[numbers],
            initial_balances=self._initial_balances[numbers],
            created_indexes=self._created_indexes[numbers],
            created_times=self._created_times[numbers],
            settings=settings.rows(numbers),
        )

    def extend(self, rows: AccountRows) -> bool:
        """Append accounts of a frozen state. Return whether all their ids are new.

        `@opening` is not charged: its balance comes with the head.
        """
        self.numbers.update(zip(rows.ids, range(len(self.ids), len(self.ids) + len(rows.ids)), strict=True))
        self.ids += rows.ids
        self.balances += rows.balances
        self._initial_balances += rows.initial_balances
        self._created_indexes += rows.created_indexes
        self._created_times += rows.created_times
        self.settings.extend(rows.settings or SettingsRows.defaults(len(rows.ids)))
        return len(self.numbers) == len(self.ids)

    def interned(self, account: AccountId) -> AccountId:
        """Return the string that is stored for this account, if it exists, so that no second copy takes memory."""
        number = self.numbers.get(account)
        return account if number is None else self.ids[number]

    def initial_balances(self, begin: int, end: int | None = None) -> "array[int]":
        """Return the opening balances of the accounts with these numbers. That of `@opening` is 0."""
        return self._initial_balances[begin:end]

    def created(self, number: int) -> tuple[int, int]:
        """Return when an account was opened: log index and timestamp."""
        return self._created_indexes[number], self._created_times[number]

    def first_opened_at(self, index: int) -> int:
        """Return the number of the first account that was opened at this log index or later, or that of the next one to
        be opened.
        """
        return bisect_left(self._created_indexes, index)

    def as_opened(self, number: int) -> AccountRecord:
        """Return an account with its opening balance. It has no settings, because those of then are not kept."""
        balance, (index, time_ns) = self._initial_balances[number], self.created(number)
        return AccountRecord(
            self.ids[number], balance, balance, LogIndex(index), TimeNs(time_ns), self.currency(number)
        )

    def currency(self, number: int) -> Currency:
        return self.currencies.by_number[self.settings.currencies[number]]

    def opening(self, account: AccountId) -> tuple[int, int] | None:
        """Return the log index at which the account was opened, and its opening balance."""
        number = self.numbers.get(account)
        return None if number is None else (self._created_indexes[number], self._initial_balances[number])

    def balance(self, account: AccountId) -> int | None:
        """Return the balance in minor units, or None if there is no such account."""
        number = self.numbers.get(account)
        return None if number is None else self.balances[number]

    def find_balance(self, account: AccountId) -> BalanceFound | None:
        number = self.numbers.get(account)
        return None if number is None else BalanceFound(self.balances[number], self.currency(number))

    def find(self, account: AccountId) -> AccountRecord | None:
        number = self.numbers.get(account)
        return None if number is None else self.record(number, self.balances[number])

    def prepare_page(self) -> bool:
        """Do a part of the work that must be done before `page`. Return whether nothing is left of it."""
        return self._sorted_ids.catch_up()

    def page(self, query: ListAccounts) -> AccountsPage:
        """Return a page of the accounts as they are. The limit of the query is cut to 1 to 1,000."""
        numbers, next_after = self.find_page(query, count=len(self.ids))
        records = tuple([self.record(number, self.balances[number]) for number in numbers])
        return AccountsPage(records, bool(next_after), next_after if query.labels else "")

    def find_page(self, query: ListAccounts, *, count: int) -> tuple[list[int], str]:
        """Return the numbers of a page of the first `count` accounts, and the id that the next page follows, or "".

        The page ends early, and may even be empty, if many other accounts were skipped.
        """
        while not self.prepare_page():
            pass
        limit, found = min(max(query.limit, 1), PAGE_RECORDS_MAX), list[int]()
        ids = takewhile(lambda id_: id_.startswith(query.prefix), self._sorted_ids.after(query.after, query.prefix))
        for ids_read, id_ in enumerate(id_ for id_ in ids if query.system or not id_.startswith(SYSTEM_PREFIX)):
            number = self.numbers[id_]
            if number >= count or not has_labels(self.settings.labels[number], query.labels):
                if ids_read >= IDS_READ_MAX:
                    return found, id_
            elif len(found) == limit:
                return found, self.ids[found[-1]]
            else:
                found.append(number)
        return found, ""

    def record(self, number: int, balance: int) -> AccountRecord:
        """Return an account with a balance that it has, or had."""
        settings = self.settings
        bounds = settings.bounds[number]
        return AccountRecord(
            account=self.ids[number],
            balance=balance,
            initial_balance=self._initial_balances[number],
            created_index=LogIndex(self._created_indexes[number]),
            created_ns=TimeNs(self._created_times[number]),
            currency=self.currency(number),
            floor=bounds.floor,
            ceiling=bounds.ceiling,
            state=bounds.state,
            labels=settings.labels[number],
            updated_index=LogIndex(settings.updated_indexes[number]),
        )

"""Compute the correct answer to a read from the reference bank, as of any log index (R1, K35, K36, K41, K47).

Tests and the simulator create a `BankAt` for the log index of the ledger's answer, and pass the answer to `mistake`.
The ids above refer to docs/reference/guarantees.md and docs/reference/rules.md.

Limits: `mistake` checks only the first page of a list. The checkers `statements`, `changes` and `reports` page through
the rest, and so do the ledger's tests.
"""

from collections.abc import Iterable, Sequence
from functools import cached_property
from itertools import takewhile, zip_longest
from typing import Any, Final

import attrs

from bankd.core.labels import pack_labels, unpack_labels
from bankd.core.ledger.commands import AccountRecord, Closing, HoldRecord, TransferRecord
from bankd.core.ledger.queries import (
    AccountFound,
    AccountsPage,
    Answer,
    BalanceFound,
    BalanceSum,
    ClosingsFound,
    CurrenciesFound,
    GetAccount,
    GetBalance,
    GetHold,
    GetTransaction,
    GetTransfer,
    HoldFound,
    HoldsPage,
    ListAccounts,
    ListClosedPeriods,
    ListCurrencies,
    ListHolds,
    ListTransfers,
    NotFound,
    Query,
    SumBalances,
    SumsFound,
    TransactionFound,
    TransferFound,
    TransfersPage,
)
from bankd.simulator.reference.bank import ReferenceBank, ReferenceRow, for_rules
from bankd.simulator.reference.values import Currencies
from bankd.types import (
    NO_END,
    OPENING_ACCOUNT,
    AccountId,
    AccountState,
    Currency,
    HoldState,
    LegKind,
    LogIndex,
    Reason,
    TimeNs,
    TxId,
)

# The state of a hold that holds nothing, by the kind of its last row.
ENDED_BY: Final = {
    LegKind.HOLD: HoldState.EMPTY,
    LegKind.CAPTURE: HoldState.CAPTURED,
    LegKind.RELEASE: HoldState.RELEASED,
    LegKind.EXPIRE: HoldState.EXPIRED,
}


class BankAt:
    """The bank as it was after one log index.

    `clock_ns` is the time of the read, as the node has verified it against its peers' clocks. It decides which holds
    show as due, and which periods and credits have ended. With 0, the timestamp of the last entry is used.
    """

    def __init__(self, bank: ReferenceBank, index: LogIndex, clock_ns: int = 0) -> None:
        self._bank = bank
        self._index = index
        self._currencies = bank.currencies.at(index) or Currencies()
        self._time_ns = max(self._time_of(index), clock_ns)
        self._answers: dict[Query, Answer] = {}  # a cache, because the checkers run the same queries for each node

    def mistake(self, query: Query, found: Answer) -> str | None:
        """Say how an answer differs from the right one. Return None if it does not."""
        # Lists of transfers and of holds have their own comparisons. Other answers are normalized here, and then
        # compared with the expected answer below.
        match query, found:
            case ListTransfers(), TransfersPage(records=records):
                rows = self.search(query)
                # A page may be short, as long as it leads to another one.
                expected_rows = rows if found.next is None else rows[: len(records)]
                return first_difference(map(self.as_listed, records), expected_rows)
            case ListHolds(account=name), _ if name is not None and self.account(name) is None:
                return first_difference([found], [NotFound()])
            case ListHolds(), _:
                return self._mistake_in_holds(query, found)
            case _, HoldFound(record=hold, rows=records):
                found = HoldFound(hold, comparable(records))
            case _, TransferFound(record=record):
                found = TransferFound(_comparable(record))
            case _, SumsFound(sums=sums):
                found = attrs.evolve(found, sums=tuple(sorted(sums, key=lambda total: total.currency.code)))
        if query not in self._answers:
            self._answers[query] = self._answer(query)
        match found, self._answers[query]:
            case TransactionFound(rows=records), TransactionFound(rows=right):
                return first_difference(comparable(records), right)
            case AccountsPage(records=accounts, more=more), AccountsPage() as page if more == page.more:
                return first_difference(accounts, page.records)
            case _, expected:
                return first_difference([found], [expected])

    def _answer(self, query: Query) -> Answer:
        match query:
            case GetBalance(name):
                if (account := self.account(name)) is None:
                    return NotFound()
                figures = account.held, account.incoming, account.floor, account.spend_until, account.expired
                return BalanceFound(account.balance, account.currency, *figures)
            case GetAccount(name):
                account = self.account(name)
                return NotFound() if account is None else AccountFound(account)
            case GetTransfer(tx_id) if self._has(tx_id):
                return TransferFound(self._with_reversals(tx_id))
            case GetTransaction(tx_id) if self._has(tx_id):
                # The rows of a transaction show the amount that was reversed, but not the ids of the reversals.
                rows = map(self._with_reversals, self._bank.rows[tx_id].ids)
                return TransactionFound(tuple(attrs.evolve(row, reversals=()) for row in rows))
            case GetHold(hold_id) if hold_id in self._bank.hold_rows and self._has(hold_id):
                return self._hold(hold_id)
            case GetTransfer() | GetTransaction() | GetHold():
                return NotFound()
            case ListCurrencies():
                return CurrenciesFound(tuple(map(self._currencies.shown, ("", *self._currencies.exponents))))
            case ListClosedPeriods():
                closings = [Closing(day, index, self._time_of(index)) for day, index in self._bank.books.closings]
                return ClosingsFound(tuple(closing for closing in closings if closing.index <= self._index))
            case ListAccounts(limit=limit):
                accounts = self.accounts(query)
                return AccountsPage(tuple(accounts[:limit]), more=len(accounts) > limit)
            case SumBalances():
                return SumsFound(sums_of(self.accounts(query)), self._index)
            case _:
                raise AssertionError(f"no client asks {query}")

    def _time_of(self, index: LogIndex) -> TimeNs:
        return self._bank.times.at(index) or TimeNs(0)

    # Accounts

    def account(self, name: AccountId) -> AccountRecord | None:
        account = self._bank.accounts[name].at(self._index) if name in self._bank.accounts else None
        if account is None:
            return None
        shown: dict[str, Any] = account._asdict() | {
            "currency": self._currencies.shown(account.currency),
            "created_ns": self._time_of(account.created_index),
            "labels": pack_labels(account.labels),
            "velocity": tuple(counter.at(self._time_ns).use for counter in account.velocity),
            "expired": account.has_ended(self._time_ns),
        }
        return AccountRecord(name, **shown)

    def accounts(self, query: ListAccounts | SumBalances) -> list[AccountRecord]:
        names = [name for name in self._bank.accounts if name.startswith(query.prefix)]
        names = [name for name in names if query.system or not name.startswith("@")]
        accounts = list(filter(None, map(self.account, sorted(names, key=str.encode))))
        if query.expires_before_ns:
            ending = [
                account
                for account in accounts
                if account.spend_until != NO_END and account.state != AccountState.CLOSED
            ]
            accounts = [account for account in ending if account.spend_until <= query.expires_before_ns]
        return [
            account
            for account in accounts
            if unpack_labels(query.labels).items() <= unpack_labels(account.labels).items()
        ]

    # Holds

    def open_holds(self) -> list[HoldRecord]:
        """Return the holds that have not ended, in the order of their ids."""
        placed = sorted(filter(self._has, self._bank.hold_rows), key=str.encode)
        records = (self._hold(hold_id).record for hold_id in placed)
        return [record for record in records if record.held]

    def _mistake_in_holds(self, query: ListHolds, page: Answer) -> str | None:
        """Compare a page of holds. Every page except the last must be full (K47)."""
        if not isinstance(page, HoldsPage):
            return f"{page}, where the log makes it a page of holds"
        holds = [hold for hold in self.open_holds() if query.account in (None, hold.source, hold.target)]
        holds = [hold for hold in holds if hold.hold_id.encode() > query.after.encode()]
        expected_next_after = holds[query.limit - 1].hold_id if len(holds) > query.limit else ""
        if page.next_after != expected_next_after:
            return f"{len(page.records)} holds, and a next page after {page.next_after!r}"
        return first_difference(page.records, holds[: query.limit])

    def _hold(self, hold_id: TxId) -> HoldFound:
        """Return a hold as its rows describe it.

        In a row, `held` is what the hold still reserves afterwards, `asked` is what an extension adds, and `beyond` is
        what a capture took in excess of the hold.
        """
        rows = [self._shown(row) for row in self._bank.hold_rows[hold_id] if row.record.index <= self._index]
        hold_row, last = rows[0], rows[-1]
        held = last.optional.get("held", 0)
        expires_ns = for_rules(self._bank.rows[hold_id].sent).expiry_ns(hold_row.time_ns)
        extensions = [row for row in rows if row.kind is LegKind.EXTEND]
        for row in extensions:
            expires_ns = for_rules(self._bank.rows[row.tx_id].sent).extended_ns(expires_ns, row.time_ns)
        if held:
            state = HoldState.DUE if expires_ns is not None and expires_ns <= self._time_ns else HoldState.OPEN
        else:
            state = ENDED_BY[last.kind] if hold_row.reason is Reason.OK else HoldState.REFUSED
        record = HoldRecord(
            hold_id,
            hold_row.source,
            hold_row.target,
            state,
            amount=hold_row.optional.get("held", 0) + sum(row.optional.get("asked", 0) for row in extensions),
            held=held,
            captured=sum(row.amount - row.optional.get("beyond", 0) for row in rows),
            released=sum(row.optional.get("released", 0) for row in rows if row.kind is not LegKind.EXPIRE),
            expired=last.optional["released"] if last.kind is LegKind.EXPIRE else 0,
            created_ns=hold_row.time_ns,
            expires_ns=expires_ns or 0,
            currency=hold_row.currency,
            caller=hold_row.optional.get("caller", ""),
        )
        return HoldFound(record, tuple(rows))

    # Rows

    def rows(self) -> list[TransferRecord]:
        """Return all rows, as lists show them."""
        return list(self._rows)

    def search(self, query: ListTransfers) -> list[TransferRecord]:
        """Return the rows that meet all conditions of a query, in the order of its pages (K47)."""
        rows = zip(self._bank.history, self._rows, strict=False)
        of_accounts = [record for row, record in rows if _names_accounts(row, query)]
        found = listed([record for record in of_accounts if _meets_conditions(record, query)], query)
        return found[::-1] if query.newest_first else found

    @cached_property
    def _rows(self) -> list[TransferRecord]:
        return list(map(self._shown, takewhile(lambda row: row.record.index <= self._index, self._bank.history)))

    def as_listed(self, record: TransferRecord) -> TransferRecord:
        """Return a row of a ledger's list so that it can be compared with `rows`.

        A refused row may name a currency that does not exist at this index. If that currency is added while the node
        reads the page from history files, the page shows its real exponent. This puts the default exponent back.
        """
        record, code = _comparable(record), record.currency.code
        if record.reason is Reason.OK or record.kind is LegKind.CURRENCY or not code or record.currency.is_default:
            return record
        return record if self._currencies.has(code) else attrs.evolve(record, currency=self._currencies.shown(code))

    def _has(self, tx_id: TxId) -> bool:
        return tx_id in self._bank.rows and self._bank.rows[tx_id].record.index <= self._index

    def _shown(self, row: ReferenceRow) -> TransferRecord:
        """Return a row's record with its currency as a read at this index shows it."""
        currency = self._currencies.shown(row.currency)
        values = row.record.optional
        if values.get("kind") == LegKind.CURRENCY:  # Such a row shows the currency as requested, even if refused.
            currency = Currency(row.currency, values["exponent"], values.get("is_default", False))
        return row.record if currency == row.record.currency else attrs.evolve(row.record, currency=currency)

    def _with_reversals(self, tx_id: TxId) -> TransferRecord:
        record = self._shown(self._bank.rows[tx_id])
        reversals = [reversal for reversal in self._bank.reversals.get(tx_id, ()) if reversal.index <= self._index]
        if not reversals:
            return record
        ids = tuple(reversal.tx_id for reversal in reversals)
        return attrs.evolve(record, reversed=sum(reversal.amount for reversal in reversals), reversals=ids)


def first_difference(found: Iterable[object], expected: Iterable[object]) -> str | None:
    """Describe the first position at which two sequences differ, or return None if they are equal."""
    for found_item, expected_item in zip_longest(found, expected):
        if found_item != expected_item:
            shown = "nothing" if found_item is None else _abridged(found_item, expected_item)
            right = "nothing" if expected_item is None else _abridged(expected_item, found_item)
            return f"{shown}, where the log makes it {right}"
    return None


def _abridged(value: object, other: object) -> str:
    """Show a record with its first field, which names it, and the fields in which `other` differs."""
    kind = type(value)
    if kind is not type(other) or not attrs.has(kind):
        return repr(value)
    fields = [(field.name, getattr(value, field.name), getattr(other, field.name)) for field in attrs.fields(kind)]
    kept = [*fields[:1], *((name, ours, theirs) for name, ours, theirs in fields[1:] if ours != theirs)]
    shown = [f"{name}={_abridged(ours, theirs)}" for name, ours, theirs in kept]
    return f"{kind.__name__}({', '.join(shown)}{', ...' if len(kept) < len(fields) else ''})"


def sums_of(accounts: Sequence[AccountRecord]) -> tuple[BalanceSum, ...]:
    """Return the sum for each currency, in the order of their codes."""
    currencies = sorted({account.currency for account in accounts}, key=lambda currency: currency.code)
    return tuple(_sum([record for record in accounts if record.currency == currency]) for currency in currencies)


def _sum(accounts: Sequence[AccountRecord]) -> BalanceSum:
    balance = sum(account.balance for account in accounts)
    held = sum(account.held for account in accounts)
    incoming = sum(account.incoming for account in accounts)
    return BalanceSum(accounts[0].currency, balance, len(accounts), held, incoming)


def listed(rows: Iterable[TransferRecord], query: ListTransfers) -> list[TransferRecord]:
    """Return the rows that have the kinds, the reference and the value dates that a query asks for."""
    kinds = set(query.kinds or [LegKind.TRANSFER, LegKind.CAPTURE])
    rows = [row for row in rows if row.optional.get("kind", LegKind.TRANSFER) in kinds]
    if query.reference:
        rows = [row for row in rows if row.optional.get("reference") == query.reference]
    if query.value_date_min or query.value_date_max:
        first, last = query.value_date_min or "0000", query.value_date_max or "9999-12-31"
        rows = [row for row in rows if first <= row.optional.get("value_date", "") <= last]
    return rows


def _names_accounts(row: ReferenceRow, query: ListTransfers) -> bool:
    """Whether the row meets the query's conditions `account` and `prefix`."""
    if query.account is not None and query.account not in row.accounts:
        return False
    return not query.prefix or any(name.startswith(query.prefix) for name in row.accounts if name != OPENING_ACCOUNT)


def _meets_conditions(row: TransferRecord, query: ListTransfers) -> bool:
    """Whether the row meets the conditions on its time, status, amount, caller, labels and texts."""
    if row.time_ns < query.since_ns or (query.until_ns and row.time_ns >= query.until_ns):
        return False
    if query.until_index and row.index > query.until_index:
        return False
    if query.statuses and row.status not in query.statuses:
        return False
    if query.amount_min is not None and row.amount < query.amount_min:
        return False
    if query.amount_max is not None and row.amount > query.amount_max:
        return False
    if query.caller and row.optional.get("caller") != query.caller:
        return False
    if query.labels:
        labels = unpack_labels(row.optional.get("labels", ""))
        if not unpack_labels(query.labels).items() <= labels.items():
            return False
    text = query.text.casefold()
    return not text or any(text in row.optional.get(name, "").casefold() for name in ("memo", "reference"))


def kinds_to_ask(rows: Sequence[TransferRecord]) -> list[tuple[LegKind, ...]]:
    """Return the `kinds` filters for a checker to try.

    The default filter, (), is always tried. A filter with all kinds comes first, unless every row is a plain transfer.
    """
    return [tuple(LegKind), ()] if any("kind" in row.optional for row in rows) else [()]


def comparable(records: Iterable[TransferRecord]) -> tuple[TransferRecord, ...]:
    """Return a ledger's rows without the optional values "currency" and "undone".

    These are details of storage. The ledger derives the fields `currency` and `missing` from them, which are compared.
    """
    return tuple(map(_comparable, records))


def _comparable(record: TransferRecord) -> TransferRecord:
    if "currency" not in record.optional and "undone" not in record.optional:
        return record
    values = {name: value for name, value in record.optional.items() if name not in ("currency", "undone")}
    return attrs.evolve(record, optional=values)

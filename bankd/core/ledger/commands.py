"""The commands that the ledger applies, and their outcomes, as plain values. `wire/` encodes and decodes them.

A batch of transfers has one column for each field, and no object for each transfer. `core.columns` lists the fields.
The transactions of a request are kept in columns, too, which can be read as a sequence of objects.

Ids are idempotency keys, so a retry gets the first outcome again.

See docs/reference/rules.md for codes such as K23, and docs/reference/guarantees.md for M9.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence, Sized
from functools import cached_property
from itertools import accumulate, chain, compress, repeat
from operator import attrgetter
from typing import Any, Final, overload

import attrs

from bankd.core.columns import NO_VALUES, STORED, ValueColumns, Values, row_of, to_columns
from bankd.core.velocity import unpack_use
from bankd.types import (
    BALANCE_MAX,
    DEFAULT_CURRENCY,
    EXPIRES_IN_MS_DEFAULT,
    LEGS_MAX,
    NO_CEILING,
    NO_END,
    NO_FLOOR,
    RECORDED_REASONS,
    TIME_NS_MAX,
    AccountId,
    AccountState,
    Currency,
    HoldState,
    LegKind,
    LogIndex,
    Reason,
    TimeNs,
    TransferStatus,
    TxId,
)
from bankd.values.classes import value_class
from bankd.values.velocity_limits import LimitUse


@attrs.frozen
class CreateAccount:
    """Open an account. The system account `@opening` pays its initial balance."""

    account: AccountId
    initial_balance: int
    request_id: TxId | None = None  # the idempotency key; None: the answer is not recorded


TransferFields = tuple[TxId, AccountId, AccountId, int, Values]  # one row of SubmitTransfers


@value_class
class SubmitTransfers:
    """A batch of transfers. They take effect in order, and a refused one does not stop the others.

    A client may send columns of unequal lengths. Then only `has_equal_columns` may be used.
    """

    tx_ids: Sequence[TxId]
    sources: Sequence[AccountId]
    targets: Sequence[AccountId]
    amounts: Sequence[int]
    optional: ValueColumns = NO_VALUES

    def __len__(self) -> int:
        return len(self.tx_ids)

    @property
    def columns(self) -> tuple[Sequence[TxId], Sequence[AccountId], Sequence[AccountId], Sequence[int], ValueColumns]:
        """All fields, in their order."""
        return self.tx_ids, self.sources, self.targets, self.amounts, self.optional

    @property
    def has_equal_columns(self) -> bool:
        rows = len(self.tx_ids)
        if not rows == len(self.sources) == len(self.targets) == len(self.amounts):
            return False
        return not self.optional or {rows}.issuperset(map(len, self.optional.values()))

    def row(self, row: int) -> TransferFields:
        return self.tx_ids[row], self.sources[row], self.targets[row], self.amounts[row], row_of(self.optional, row)

    def slice(self, begin: int, end: int) -> "SubmitTransfers":
        return self._map(lambda column: column[begin:end])

    def select(self, mask: Sequence[bool]) -> "SubmitTransfers":
        """Return the rows for which the mask is true."""
        return self._map(lambda column: list(compress(column, mask)))

    def _map(self, change: Callable[[Sequence[Any]], Sequence[Any]]) -> "SubmitTransfers":
        tx_ids, sources, targets, amounts = map(change, _required_columns(self))
        optional = {name: change(column) for name, column in self.optional.items()}
        return SubmitTransfers(tx_ids, sources, targets, amounts, optional)


_required_columns: Final = attrgetter("tx_ids", "sources", "targets", "amounts")


def concatenate(batches: Sequence[SubmitTransfers]) -> SubmitTransfers:
    """Return one batch with the rows of all. A batch that lacks an optional column contributes empty values."""
    if len(batches) == 1:
        return batches[0]
    tx_ids, sources, targets, amounts = map(_join, zip(*map(_required_columns, batches), strict=True))
    optional = _join_optional([batch.optional for batch in batches], batches)
    return SubmitTransfers(tx_ids, sources, targets, amounts, optional)


def _join_optional(parts: Sequence[ValueColumns], owners: Sequence[Sized]) -> ValueColumns:
    """Join the optional columns of several batches, which are the `owners`."""
    return {
        name: _join(
            [part.get(name) or [STORED[name].empty] * len(owner) for part, owner in zip(parts, owners, strict=True)]
        )
        for name in dict.fromkeys(chain(*parts))
    }


def _join(parts: Iterable[Sequence[Any]]) -> list[Any]:
    return list(chain.from_iterable(parts))


NAME_A_HOLD: Final = frozenset({LegKind.EXTEND, LegKind.CAPTURE, LegKind.RELEASE})  # kinds of legs that refer to a hold
WITH_TWO_ACCOUNTS: Final = NAME_A_HOLD | {LegKind.TRANSFER, LegKind.HOLD}


@value_class
class Leg:
    """One step of a transaction, in the shape of the row that will record it. Programs make it with `legs`."""

    # A leg with one account has it in `source`. Only the kinds in WITH_TWO_ACCOUNTS have a target and an amount. The
    # amount is 0 if the leg takes all that is left of a hold (the flag `rest`), or only postpones a hold's expiry. All
    # other fields are in `values`, by the names in `core.columns`.
    kind: LegKind
    source: AccountId = AccountId("")
    target: AccountId = AccountId("")
    amount: int = 0
    values: Values = attrs.field(default=NO_VALUES, hash=False)


@value_class
class Transaction:
    """Legs that take effect together, or not at all.

    `values` may have a memo, a reference, a value date and labels. Each leg gets those that it does not have itself.
    """

    tx_id: TxId
    legs: Sequence[Leg]
    values: Values = NO_VALUES

    @property
    def row_ids(self) -> list[TxId]:
        """The ids of its rows: its own, and then those of its legs if there are several."""
        return row_ids(self.tx_id, len(self.legs))


def row_ids(tx_id: TxId, legs: int) -> list[TxId]:
    """Return the ids of the rows of a transaction with so many legs (K23)."""
    return [tx_id, *[TxId(f"{tx_id}#{leg}") for leg in range(1, legs + 1)]] if legs > 1 else [tx_id]


_ID_ENDINGS: Final = row_ids(TxId(""), LEGS_MAX)  # "", "#1", "#2", ...


@attrs.define(eq=False, repr=False, slots=False)
class TransactionColumns(Sequence[Transaction]):
    """Transactions in columns: two and the notes have a value for each transaction, and five have one for each leg.

    The ledger reads the columns. For all other readers this is a sequence, which builds `Transaction` objects on
    demand.
    """

    tx_ids: Sequence[TxId]
    leg_counts: Sequence[int]
    kinds: Sequence[LegKind]
    sources: Sequence[AccountId]
    targets: Sequence[AccountId]
    amounts: Sequence[int]
    values: Sequence[Values]
    notes: ValueColumns  # `Transaction.values`
    _objects: dict[int, Transaction] = attrs.field(factory=dict)  # the objects built so far, by position
    is_checked: bool = False  # `leg_validation` has found all of them valid, and need not look again

    @staticmethod
    def join(parts: Sequence["TransactionColumns"]) -> "TransactionColumns":
        if len(parts) == 1:
            return parts[0]
        columns = map(_join, zip(*map(_required_of_transactions, parts), strict=True))
        return TransactionColumns(*columns, _join_optional([part.notes for part in parts], parts))  # type: ignore[arg-type, call-arg]

    @property
    def has_single_legs(self) -> bool:
        """Whether each transaction has exactly one leg, and so one row."""
        return self.leg_counts.count(1) == len(self.leg_counts)

    @cached_property
    def row_counts(self) -> list[int]:
        """How many rows each transaction has: one for each leg, and a header if there are several."""
        return [legs + 1 if legs > 1 else 1 for legs in self.leg_counts]

    @cached_property
    def row_ids(self) -> list[TxId]:
        """The ids of all rows of all transactions. Those of legs beyond LEGS_MAX, which are invalid, are left out."""
        if self.has_single_legs:
            return list(self.tx_ids)
        both = zip(self.tx_ids, self.row_counts, strict=True)
        return [tx_id + ending for tx_id, rows in both for ending in _ID_ENDINGS[:rows]]  # type: ignore[misc]

    @cached_property
    def _first_legs(self) -> list[int]:
        return [0, *accumulate(self.leg_counts)]

    def __len__(self) -> int:
        return len(self.tx_ids)

    def __iter__(self) -> Iterator[Transaction]:
        return map(self._object, range(len(self)))

    @overload
    def __getitem__(self, at: int) -> Transaction: ...
    @overload
    def __getitem__(self, at: slice) -> list[Transaction]: ...
    def __getitem__(self, at: int | slice) -> Transaction | list[Transaction]:
        positions = range(len(self))
        return list(map(self._object, positions[at])) if isinstance(at, slice) else self._object(positions[at])

    def _object(self, at: int) -> Transaction:
        if at not in self._objects:
            span = slice(self._first_legs[at], self._first_legs[at + 1])
            legs = map(
                Leg,
                self.kinds[span],
                self.sources[span],
                self.targets[span],
                self.amounts[span],
                self.values[span],
                strict=False,
            )
            self._objects[at] = Transaction(self.tx_ids[at], list(legs), row_of(self.notes, at))
        return self._objects[at]

    def __eq__(self, other: object) -> bool:
        return list(self) == list(other) if isinstance(other, Sequence) else NotImplemented

    def __repr__(self) -> str:
        return repr(list(self))


_required_of_transactions: Final = attrgetter(
    "tx_ids", "leg_counts", "kinds", "sources", "targets", "amounts", "values"
)


def in_columns(transactions: Sequence[Transaction]) -> TransactionColumns:
    if type(transactions) is TransactionColumns:
        return transactions
    tx_ids, notes = [one.tx_id for one in transactions], to_columns([one.values for one in transactions])
    columns = with_legs(tx_ids, [one.legs for one in transactions], notes)
    columns._objects.update(enumerate(transactions))
    return columns


def with_legs(tx_ids: Sequence[TxId], legs_of_each: Sequence[Sequence[Leg]], notes: ValueColumns) -> TransactionColumns:
    legs = _join(legs_of_each)
    return TransactionColumns(
        tx_ids,
        list(map(len, legs_of_each)),
        [leg.kind for leg in legs],
        [leg.source for leg in legs],
        [leg.target for leg in legs],
        [leg.amount for leg in legs],
        [leg.values for leg in legs],
        notes,
    )


def spread(column: Sequence[Any], counts: Sequence[int]) -> Sequence[Any]:
    """Repeat the value of each transaction for its legs or rows. `counts` says how many it has."""
    return column if counts.count(1) == len(counts) else _join(map(repeat, column, counts, strict=True))  # type: ignore[arg-type]


@value_class
class SubmitTransactions:
    """Transactions that take effect in order. A refused one does not stop the others.

    The last two fields do not come from the client, but from the node that checked its permissions.
    """

    transactions: TransactionColumns = attrs.field(converter=in_columns)
    caller: str = ""  # the name of the authenticated client, or ""
    unforced: frozenset[AccountId] = frozenset()  # `force` does not skip the rules of these accounts

    @property
    def leg_count(self) -> int:
        return len(self.transactions.kinds)


@attrs.frozen
class Unreadable:
    """Bytes in a committed entry that are not a command. All nodes refuse them in the same way (K14)."""


Command = CreateAccount | SubmitTransfers | SubmitTransactions | Unreadable


@attrs.frozen
class AccountCreated:
    """The answer to `CreateAccount`. `success` is false if the account existed, and for `limit_exceeded`.

    `limit_exceeded`: `@opening` could not pay the opening balance without leaving the signed 64-bit range (K9). No
    account was opened.
    """

    success: bool
    index: LogIndex  # of the first answer
    limit_exceeded: bool = False
    repeated: bool = False  # the request id was recorded before, at `index`, and nothing moved now


@attrs.frozen
class RequestConflict:
    """The request id is recorded with other values in these fields (K3, K8)."""

    differs: tuple[str, ...]


@attrs.frozen
class RowDetail:
    """What the outcome byte of a row cannot say. `index` and `time_ns` are those of the first outcome."""

    index: LogIndex
    time_ns: TimeNs
    # The amount that explains a refusal, such as what the source could have paid (`state.transfers.WITH_AVAILABLE`).
    available: int | None = None
    differs: tuple[str, ...] = ()  # id conflict: the fields that differ, such as "amount"
    missing: tuple[AccountId, ...] = ()  # invalid account: those that did not exist
    repeated: bool = False  # the outcome was recorded before, and nothing moved now
    reason: Reason | None = None  # if it says more than the status
    exceeded: LimitUse | None = None  # for VELOCITY_EXCEEDED
    needed_currency: str = ""  # the currency that the row lacks, if it was refused outside the log (K67)


@value_class
class TransfersDone:
    """The answer to `SubmitTransfers`: `outcomes` has one byte for each row.

    That byte is a TransferStatus, ROW_ID_CONFLICT or ROW_MALFORMED. `details` has the rows that were retries,
    conflicts, or refused.
    """

    index: LogIndex
    time_ns: TimeNs
    outcomes: bytes
    details: Mapping[int, RowDetail]
    currencies: tuple[Currency, ...] = ()  # those that the batch named and the bank has


@value_class
class TransactionDone:
    """The outcome of one transaction. `index` and `time_ns` are those of the first outcome.

    `reason` is None for an id conflict. Then `differs` names the fields, and nothing was recorded.
    """

    reason: Reason | None
    index: LogIndex
    time_ns: TimeNs
    leg: int = 0  # the number of the refused leg, from 1 on; 0 if no single leg was refused
    available: int | None = None  # this and the next three fields are as in RowDetail
    missing: tuple[AccountId, ...] = ()
    differs: tuple[str, ...] = ()
    repeated: bool = False
    # The `effective_amount` of each leg, if the transaction took effect and the ledger chose an amount. It does so for
    # a leg with `up_to`, `to_ceiling` or `rest`.
    amounts: tuple[int, ...] = ()
    exceeded: LimitUse | None = None  # as in RowDetail
    beyond: tuple[int, ...] = ()  # what each leg captured in excess of its hold (K62); empty if all are 0
    needed_currency: str = ""  # as in RowDetail


@value_class
class TransactionsDone:
    """The answer to `SubmitTransactions`: one outcome for each transaction."""

    outcomes: Sequence[TransactionDone]
    currencies: tuple[Currency, ...] = ()  # those that the transactions named and the bank has


@attrs.frozen
class Malformed:
    """The command as a whole is invalid. Nothing changed."""


Outcome = AccountCreated | RequestConflict | TransfersDone | TransactionsDone | Malformed


@value_class
class TransferRecord:
    """A row of the history: a transfer, or another `kind` of leg. An account that it does not name is empty."""

    tx_id: TxId
    source: AccountId
    target: AccountId
    amount: int
    status: TransferStatus
    index: LogIndex
    time_ns: TimeNs
    available: int | None = None
    optional: Values = attrs.field(default=NO_VALUES, hash=False)
    reversed: int = 0  # how much of it later transfers have returned
    reversals: tuple[TxId, ...] = ()  # the ids of the transfers that returned it
    missing: tuple[AccountId, ...] = ()  # invalid account: those that did not exist
    reason: Reason = attrs.Factory(lambda own: RECORDED_REASONS[own.status], takes_self=True)
    # The currency of the row's amounts. An update or a check has the currency of its account. If the row was refused
    # because the bank does not know its currency code, the exponent is 2.
    currency: Currency = DEFAULT_CURRENCY

    @property
    def kind(self) -> LegKind:
        return LegKind(self.optional.get("kind", LegKind.TRANSFER))

    @property
    def reverses(self) -> str:
        """The id of the transfer that this one reverses, or "" if it is no reversal."""
        reverses: str = self.optional.get("reverses", "")
        return reverses


@attrs.frozen
class HoldRecord:
    """A hold, open or ended. `amount` is the sum of the four figures after it (M9)."""

    hold_id: TxId
    source: AccountId
    target: AccountId
    state: HoldState
    amount: int
    held: int
    captured: int
    released: int
    expired: int
    created_ns: TimeNs
    expires_ns: int  # 0: never
    currency: Currency = DEFAULT_CURRENCY
    caller: str = ""


@attrs.frozen
class Closing:
    """The entry at `index` has closed all days up to `last_day` (K45)."""

    last_day: str
    index: LogIndex
    time_ns: TimeNs


def expiry_ns(time_ns: int, values: Values) -> int:
    """Return when a hold with these values is due if it is placed at this time, or 0 for never (K40)."""
    if "never_expires" in values:
        return 0
    lifetime_ms: int = values.get("expires_in_ms", EXPIRES_IN_MS_DEFAULT)
    return min(time_ns + lifetime_ms * 1_000_000, TIME_NS_MAX)


def extended_expiry_ns(expires_ns: int, time_ns: int, values: Values) -> int:
    """Return the expiry of a hold after an extension with these values at this time. 0 means never (K61)."""
    if expires_ns == 0 or "never_expires" in values:
        return 0
    return max(expires_ns, expiry_ns(time_ns, values)) if "expires_in_ms" in values else expires_ns


def is_due(expires_ns: int, time_ns: int) -> bool:
    """Return whether a hold with this expiry, which is 0 for never, is due at this time (K40)."""
    return 0 < expires_ns <= time_ns


def has_ended(spend_until: int, time_ns: int) -> bool:
    """Return whether the money of an account with this setting can no longer be spent at this time (K54)."""
    return spend_until != NO_END and spend_until <= time_ns


def effective_amount(amount: int, values: Values) -> int:
    """Return the amount to show for a row that took effect.

    That is the money that it moved. A row that moved none shows what it released from a hold, or else what it reserved.
    """
    if amount:
        return amount
    # `held` is the hold's total after the row, so for an extension only `asked` says what was added.
    reserved_column = "asked" if values.get("kind") == LegKind.EXTEND else "held"
    figure: int = values.get("released") or values.get(reserved_column, 0)
    return figure


def exceeded_limit(values: Values) -> LimitUse | None:
    """Return the velocity limit that refused a row with these values, if one did."""
    return unpack_use(values["exceeded"]) if "exceeded" in values else None


def available(balance: int, held: int, floor: int) -> int:
    """Return how much an account can pay or reserve, as an amount of 64 bits (K31)."""
    return min(max(balance - held - floor, 0), BALANCE_MAX)


def shown_available(balance: int, held: int, floor: int, *, expired: bool) -> int | None:
    """Return what a read says that an account can pay or reserve. None: any amount, because it has no floor."""
    if expired:
        return 0
    return None if floor == NO_FLOOR else available(balance, held, floor)


@attrs.frozen
class AccountRecord:
    """An account. Its settings are always the present ones."""

    account: AccountId
    balance: int
    initial_balance: int
    created_index: LogIndex
    created_ns: TimeNs
    currency: Currency = DEFAULT_CURRENCY
    floor: int = 0
    ceiling: int = NO_CEILING
    state: AccountState = AccountState.OPEN
    labels: str = ""  # packed (`core.labels`)
    updated_index: LogIndex = LogIndex(0)  # of its last update; 0: never updated
    held: int = 0  # reserved by its outgoing holds
    incoming: int = 0  # reserved for it by incoming holds
    velocity: tuple[LimitUse, ...] = ()  # as of the time of the read (K41)
    spend_until: int = NO_END
    expired: bool = False  # `spend_until` has passed, as of the time of the read

    @property
    def available(self) -> int | None:
        return shown_available(self.balance, self.held, self.floor, expired=self.expired)

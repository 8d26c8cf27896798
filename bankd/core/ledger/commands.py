"""The commands that the ledger applies, and their outcomes, as plain values. `wire/` encodes and decodes them.

A batch of transfers has one column for each field, and no object for each transfer. Operations on whole rows are methods
of `SubmitTransfers` that include every column. So a new field is declared there, and these operations stay as they are.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import chain, compress, repeat
from operator import attrgetter
from typing import Any, Final, cast

import attrs

from bankd.types import AccountId, LogIndex, TimeNs, TransferStatus, TxId, frozen


@attrs.frozen
class CreateAccount:
    account: AccountId
    initial_balance: int
    request_id: TxId | None = None


TransferFields = tuple[TxId, AccountId, AccountId, int, str, str, str]  # one row of SubmitTransfers


@frozen
class SubmitTransfers:
    """A batch of transfers. They take effect in order, and a refused one does not stop the others.

    A client may send columns of unequal lengths. Then only `has_equal_columns` may be used.
    """

    tx_ids: Sequence[TxId]
    sources: Sequence[AccountId]
    targets: Sequence[AccountId]
    amounts: Sequence[int]
    memos: Sequence[str] = ()  # "" for a row without one; the column is empty if no row has one
    references: Sequence[str] = ()  # the same
    reverses: Sequence[str] = ()  # the same: the ids of the transfers that these rows reverse

    def __len__(self) -> int:
        return len(self.tx_ids)

    @property
    def columns(self) -> tuple[Sequence[Any], ...]:
        """Every column, in the order of the fields."""
        columns: tuple[Sequence[Any], ...] = _COLUMNS(self)
        return columns

    @property
    def has_equal_columns(self) -> bool:
        rows = len(self.tx_ids)
        # A loop over the columns takes twice the time.
        has_equal_texts = rows == len(self.memos or self.amounts) == len(self.references or self.amounts)
        return (
            has_equal_texts
            and rows == len(self.sources) == len(self.targets) == len(self.amounts)
            and rows == len(self.reverses or self.amounts)
        )

    def rows(self) -> Iterator[TransferFields]:
        columns = [column or repeat("", len(self)) for column in self.columns]
        return cast("Iterator[TransferFields]", zip(*columns, strict=True))

    def row(self, row: int) -> TransferFields:
        return cast("TransferFields", tuple([column[row] if column else "" for column in self.columns]))

    def slice(self, begin: int, end: int) -> "SubmitTransfers":
        return SubmitTransfers(*[column[begin:end] for column in self.columns])

    def select(self, mask: Sequence[bool]) -> "SubmitTransfers":
        """Return the rows for which the mask is true."""
        return SubmitTransfers(*[list(compress(column, mask)) for column in self.columns])


_COLUMNS: Final = attrgetter(*[field.name for field in attrs.fields(SubmitTransfers)])


def concatenate(batches: Sequence[SubmitTransfers]) -> SubmitTransfers:
    """Return one batch with the rows of all."""
    if len(batches) == 1:
        return batches[0]
    return SubmitTransfers(*[_join(parts, batches) for parts in zip(*map(_COLUMNS, batches), strict=True)])


def _join(parts: Sequence[Sequence[Any]], batches: Sequence[SubmitTransfers]) -> list[Any]:
    """Return one column from the parts that the batches have of it."""
    if any(parts) and not all(parts):  # an optional column, which some batches lack
        parts = [part or [""] * len(batch) for part, batch in zip(parts, batches, strict=True)]
    return list(chain.from_iterable(parts))


@attrs.frozen
class Unreadable:
    """Bytes in a committed entry that are not a command. All nodes refuse them in the same way (K14)."""


Command = CreateAccount | SubmitTransfers | Unreadable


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
    available: int | None = None  # insufficient funds: the source's balance; invalid reversal: what was left to reverse
    differs: tuple[str, ...] = ()  # id conflict: the fields that differ, such as "amount"
    missing: tuple[AccountId, ...] = ()  # invalid account: those that did not exist
    repeated: bool = False  # the outcome was recorded before, and nothing moved now


@frozen
class TransfersDone:
    """The answer to `SubmitTransfers`: one byte for each row, a TransferStatus, ROW_ID_CONFLICT or ROW_MALFORMED.

    `details` has the rows that were retries, conflicts, or refused.
    """

    index: LogIndex
    time_ns: TimeNs
    outcomes: bytes
    details: Mapping[int, RowDetail]


@attrs.frozen
class Malformed:
    """The command as a whole is invalid. Nothing changed."""


Outcome = AccountCreated | RequestConflict | TransfersDone | Malformed


@attrs.frozen
class TransferRecord:
    """A recorded transfer."""

    tx_id: TxId
    source: AccountId
    target: AccountId
    amount: int
    status: TransferStatus
    index: LogIndex
    time_ns: TimeNs
    available: int | None = None
    memo: str = ""
    reference: str = ""
    reverses: str = ""  # the id of the transfer that this one reverses
    reversed: int = 0  # how much of it later transfers have returned
    reversals: tuple[TxId, ...] = ()  # these transfers
    missing: tuple[AccountId, ...] = ()  # invalid account: those that did not exist


@attrs.frozen
class AccountRecord:
    """An account."""

    account: AccountId
    balance: int
    initial_balance: int
    created_index: LogIndex
    created_ns: TimeNs

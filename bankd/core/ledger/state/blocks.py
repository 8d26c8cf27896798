"""The blocks in which a snapshot stores the ledger's state. Each block has a limited number of rows, as columns.

frozen.py makes the blocks from the ledger at one log index, and restore.py rebuilds a ledger from them. They come in
this order:

    StateHead · AccountRows ... · RequestRows ... · EntryRows ... · TransferRows ... · HoldRows ...

HoldRows are sorted by hold id. All other rows are in the order in which the ledger decided them. Each block has
ROWS_MAX rows, except the last one of its kind. A kind without rows has no block. So equal states have equal blocks on
every node.

The first account row is account 1, the next one account 2, and so on. Account 0 is the system account `@opening`, which
has no row: its balance is in the head. Transfers name accounts by these numbers. No transfer can name `@opening`, so in
a transfer the number 0 means "no account" instead. Entries name their first transfer by its row.

If there are history files, the oldest requests and transfers are in those files, and not in the blocks.

If a bank uses no feature of a cluster version, the fields that this version added keep their defaults. So its blocks
are the same as under the earlier version.

Invariant: the columns of a block have equal lengths, except `available` and `unknown_pairs`, which have one value for
each row that needs it, and the optional columns.
"""

from array import array
from collections.abc import Mapping, Sequence
from enum import IntEnum, unique
from typing import Any, Final, NamedTuple

import attrs

from bankd.core.columns import NO_VALUES
from bankd.core.ledger.commands import Closing
from bankd.types import DEFAULT_CURRENCY, NO_CEILING, NO_END, AccountId, AccountState, Currency, LogIndex, TimeNs, TxId
from bankd.values.velocity_limits import Limit

# A block of this many rows has less than 1 MiB even with the longest ids and texts, and usually 25 KB. Making and
# encoding one takes 0.2 ms, which hardly delays a commit.
ROWS_MAX: Final = 512


class StateInvalid(ValueError):
    """These blocks, or the bytes that should contain them, are not a valid state of a ledger: they are damaged.

    `LedgerBuilder` and `wire/` raise it, and `storage/replica/restore.py` catches it. The same bytes fail again, so
    another copy of the snapshot is needed.
    """


class StateNewer(StateInvalid):
    """A newer release wrote the blocks. They are not damaged: start the newer release."""


@attrs.frozen
class StateHead:
    """Which state this is, and how many rows of each kind it has.

    `requests` and `transfers` also count the rows in history files, so the blocks that follow may have fewer rows.
    """

    applied_index: LogIndex
    last_time_ns: TimeNs
    digest: bytes
    opening_balance: int  # the balance of `@opening`, which pays all initial balances: 0 or less
    accounts: int  # not counting `@opening`
    requests: int  # recorded requests to open an account, history files included
    entries: int  # rows of EntryRows
    transfers: int  # all rows of the history, history files included
    currencies: tuple[Currency, ...] = (DEFAULT_CURRENCY,)  # by number; the default one first
    other_rows: int = 0  # how many of `transfers` are rows whose kind is not in PAYMENT_KINDS
    holds: int = 0  # open holds
    holds_placed: int = 0  # since the bank began
    closings: tuple[Closing, ...] = ()  # the closings of accounting periods, oldest first

    @property
    def rows(self) -> int:
        return self.accounts + self.requests + self.entries + self.transfers + self.holds


@attrs.frozen
class SettingsRows:
    """The currencies and the settings of the accounts of one block."""

    currencies: "array[int]"  # indexes into `StateHead.currencies`
    floors: list[int]
    ceilings: list[int]
    states: list[AccountState]
    labels: list[str]  # packed (`core.labels`)
    updated_indexes: "array[int]"  # the log index of the last update; 0: never updated
    spend_untils: list[int]  # the time from which the account can no longer pay, or NO_END

    @classmethod
    def defaults(cls, rows: int) -> "SettingsRows":
        """Return the default settings for this many accounts, as `CreateAccount` opens them."""
        zeros, states = [0] * rows, [AccountState.OPEN] * rows
        return cls(
            array("H", zeros), zeros, [NO_CEILING] * rows, states, [""] * rows, array("Q", zeros), [NO_END] * rows
        )


class Usage(NamedTuple):
    """A velocity limit of an account, and what it has counted in the period that ends at `resets_ns`."""

    limit: Limit
    amount: int  # the sum of the counted payments
    payments: int
    resets_ns: int
    first_hold: int  # Holds with a lower `number` were not counted here, so releasing them does not lower the usage.


@attrs.frozen
class AccountRows:
    ids: list[AccountId]
    balances: list[int]
    initial_balances: "array[int]"
    created_indexes: "array[int]"
    created_times: "array[int]"
    settings: SettingsRows | None = None  # None: all have the defaults
    # {row of this block: one Usage for each limit}, for the accounts that have velocity limits. The rows are ascending.
    # An account's limits are sorted by direction and then by period, as `velocity.pack_limits` sorts them.
    velocity: Mapping[int, tuple[Usage, ...]] = attrs.field(factory=dict)


@unique
class RequestAnswer(IntEnum):
    """The recorded answer to a request to open an account. Snapshots store these numbers, so they are never reused."""

    OPENED = 1
    EXISTED = 2
    LIMIT_EXCEEDED = 3


@attrs.frozen
class RequestRows:
    """Requests to open an account that have a request id."""

    ids: list[TxId]
    accounts: list[AccountId]
    initial_balances: "array[int]"
    indexes: "array[int]"  # log index of the first answer
    answers: bytes  # one RequestAnswer for each row


@attrs.frozen
class EntryRows:
    """Which transfers were recorded by which log entry.

    A row is a run of transfers with the same log index and timestamp. An entry that opens accounts between its
    transfers has several runs.
    """

    first_rows: "array[int]"  # row of the first transfer, counted from 0 over the whole state
    indexes: "array[int]"
    times: "array[int]"


@attrs.define  # not frozen, which would triple the cost: each log entry makes one
class TransferRows:
    """Rows of the history: those that one log entry adds, or a block of a frozen state."""

    ids: Sequence[TxId]  # empty in a row of the kind `expire`
    sources: "array[int]"  # account numbers; 0 if the named account did not exist, or if the row names none
    targets: "array[int]"
    amounts: "array[int]"
    statuses: bytes  # one Reason for each row
    # One amount for each row whose status is in `transfers.WITH_AVAILABLE`. The amount explains the refusal: it is the
    # source's available funds, what was left to reverse, the room below the target's ceiling, the value that a failed
    # check found, or what the hold still had.
    available: "array[int]"
    # The ids of source and target, for each refused row that has an account number 0. An id is "" if the row names no
    # such account.
    unknown_pairs: list[tuple[AccountId, AccountId]]
    # {column: {row of this block: value}}, with ascending rows. Rows without a value, and empty columns, are left out.
    optional: Mapping[str, Mapping[int, Any]] = NO_VALUES

    @property
    def reverses(self) -> Mapping[int, str]:
        """The ids of the transfers that rows of this block reverse, by row."""
        return self.optional.get("reverses", {})


class OpenHold(NamedTuple):
    """A hold that has not ended. The amount released so far is `amount - captured - held`."""

    hold_id: TxId
    caller: str  # the name of the client that placed the hold, or ""
    expires_ns: int  # 0: never
    number: int  # holds are numbered from 0 as they are placed
    source: int  # account numbers
    target: int
    amount: int
    held: int  # what is still reserved: 1 or more
    captured: int
    created_ns: int
    parts: int  # captures and releases so far
    counts_out: bool  # whether the source's velocity limits apply to the hold; False if `force` skipped them
    counts_in: bool  # the same for the target
    extensions: int = 0  # how often the hold was extended


@attrs.frozen
class HoldRows:
    holds: Sequence[OpenHold]


Block = StateHead | AccountRows | RequestRows | EntryRows | TransferRows | HoldRows

"""The record of one client call: its request, its times and its answer.

A history is the records of all clients of one run, in any order. Calls are recorded as they left the client: a
client that tries again after a time-out records each try, with the same tx id. A batch is one record for each
`SubmitTransfers` that was sent. A `SubmitTransactions` is one record for each of its transactions.

Rules
- All times of a history are nanoseconds of one clock. `call_ns` is taken before the request leaves, `return_ns` after
  the answer is there. The checkers assume that the call took effect in between.
- A write whose outcome is unknown has neither `return_ns` nor `result`, whichever error ended it, because it may still
  take effect after the error.
- `Refused` is an answer: the call certainly had no effect and never will have one. If that is not certain, record an
  unknown outcome. A refused read is treated like a read without an answer.
- `index` is the log index of the entry that carried a write, or of the state that a read was answered from. It is None
  if the answer does not say. The answer to a retry names the entry that *first* decided the id. Record that index in
  the result, as `decided`.
- A history leaves out the memos, references and labels of transactions, because no outcome depends on them. It needs
  value dates only if it closes periods. Each leg then has its own date, or else that of its transaction. If a call gets
  an id conflict only because its memo, reference, labels or value date differ, record an unknown outcome.
- `times` has the `time_ns` of each log entry that an answer to a write or to `OutcomeOf` names, by its index. That is
  the log's clock, which need not agree with the history's. Holds, velocity limits, closings and `spend_until`
  need it.

Which index an answer of the product carries, and where it is recorded:

| answer | `index` | in the result |
|---|---|---|
| `TransfersDone` (a batch) | its index | `decided`: the index in the detail of each retried row |
| `TransferResponse`, the client's `Transfer` | None | `decided[row]`: its index, be it a retry or not |
| `AccountCreated`, `CreateAccountResponse` | None | `Opened.decided`: its index |
| `TransactionDone`, the client's `Transaction` | None | `Transacted.decided`: its index |
| reads | the index of the state | `OutcomeFound.decided`: where the transfer was decided |

`json_lines.py` defines the JSON form of records, and examples/history.jsonl has examples.
"""

from collections.abc import Iterator, Mapping

import attrs

from bankd.simulator.reference.values import Leg
from bankd.types import AccountId, LegKind, LogIndex, ReadMode, Reason, TxId

# What was asked


@attrs.frozen
class Open:
    account: AccountId
    balance: int
    request_id: TxId | None = None


@attrs.frozen
class Move:
    """One transfer, or a batch of them: equally long columns, which take effect in order.

    The last two columns are empty if no row has a value.
    """

    tx_ids: tuple[TxId, ...]
    sources: tuple[AccountId, ...]
    targets: tuple[AccountId, ...]
    amounts: tuple[int, ...]
    currencies: tuple[str, ...] = ()
    reverses: tuple[str, ...] = ()


@attrs.frozen
class Transact:
    """One transaction. Its legs take effect in order, all or none. `force` applies to both accounts of a leg."""

    tx_id: TxId
    legs: tuple[Leg, ...]


@attrs.frozen
class Balance:
    account: AccountId
    mode: ReadMode


@attrs.frozen
class OutcomeOf:
    """A lookup of a transfer or a capture, which may be a leg. NOT_A_TRANSFER is recorded as `Refused`."""

    tx_id: TxId
    mode: ReadMode


Operation = Open | Move | Transact | Balance | OutcomeOf


def transactions_of(operation: Move | Transact) -> Iterator[Transact]:
    """Each row of a batch as a transaction, or the transaction itself."""
    if isinstance(operation, Transact):
        yield operation
        return
    blanks = ("",) * len(operation.tx_ids)
    currencies = operation.currencies or blanks
    reversed_ids = operation.reverses or blanks
    rows = zip(
        operation.tx_ids, operation.sources, operation.targets, operation.amounts, currencies, reversed_ids, strict=True
    )
    for tx_id, source, target, amount, currency, reverses in rows:
        yield Transact(tx_id, (Leg(LegKind.TRANSFER, source, target, amount, currency, reverses),))


def ids_of(transaction: Transact) -> list[str]:
    """Return the id of a transaction, followed by the ids of its legs if it has several (K23)."""
    tx_id, leg_count = transaction.tx_id, len(transaction.legs)
    if leg_count <= 1:
        return [tx_id]
    return [tx_id, *[f"{tx_id}#{number}" for number in range(1, leg_count + 1)]]


def legs_by_id(transaction: Transact) -> Iterator[tuple[str, Leg]]:
    """Pair each leg with its id: "tx#1", "tx#2" and so on, or the transaction's own id if it has one leg."""
    return zip(ids_of(transaction)[-len(transaction.legs) :], transaction.legs, strict=True)


# What was answered


@attrs.frozen
class Opened:
    """The response to opening an account.

    `decided` is the index at which this answer was first given, None if the answer does not say.
    """

    success: bool
    decided: LogIndex | None = None
    limit_exceeded: bool = False


@attrs.frozen
class Moved:
    """The answer to a `Move`.

    `statuses` has one byte for each row: a TransferStatus, ROW_ID_CONFLICT or ROW_MALFORMED. The other fields map row
    numbers to details. `decided` has the log index of each row that was decided at another index than the record's.
    `available` has the amount that a refusal reports, such as the balance above the floor. `differs` has the fields
    that an id conflict names ("from", "to", "amount"). `reasons` has each reason that is more specific than its status.
    """

    statuses: bytes
    decided: Mapping[int, LogIndex] = attrs.field(factory=dict)
    available: Mapping[int, int] = attrs.field(factory=dict)
    differs: Mapping[int, tuple[str, ...]] = attrs.field(factory=dict)
    reasons: Mapping[int, Reason] = attrs.field(factory=dict)


@attrs.frozen
class Transacted:
    """The recorded outcome of a transaction. `decided` is as in `Opened`.

    `leg` is the number of the refused leg, counted from 1, or 0 if the answer does not say. `amounts` is what each leg
    moved, reserved or released, if the transaction took effect and a leg has `up_to`, `to_ceiling` or `rest`.
    """

    reason: Reason
    decided: LogIndex | None = None
    leg: int = 0
    available: int | None = None
    amounts: tuple[int, ...] = ()


@attrs.frozen
class Conflict:
    """The id of a transaction or of an opening is recorded with other fields.

    `differs` is checked only for an opening ("account", "initial_balance").
    """

    differs: tuple[str, ...]


@attrs.frozen
class BalanceFound:
    """The answer to `Balance`. Open holds reserve `held` on this account, and promise it `incoming`."""

    balance: int
    held: int = 0
    incoming: int = 0


@attrs.frozen
class OutcomeFound:
    """The answer to `OutcomeOf`. `status` is a TransferStatus. `decided` and `available` are as in `Moved`."""

    source: AccountId
    target: AccountId
    amount: int
    status: int
    decided: LogIndex
    available: int | None = None
    reason: Reason | None = None  # if it says more than the status


@attrs.frozen
class NotFound:
    """No such account or transfer in the state that was asked."""


@attrs.frozen
class Refused:
    """The call certainly had no effect: refused before the log, or malformed."""

    reason: str


Result = Opened | Moved | Transacted | Conflict | BalanceFound | OutcomeFound | NotFound | Refused


@attrs.frozen
class Record:
    """One call. `client` is only a name: a client may have several calls in progress."""

    client: int
    operation: Operation
    call_ns: int
    return_ns: int | None = None
    result: Result | None = None
    index: LogIndex | None = None
    times: Mapping[LogIndex, int] = attrs.field(factory=dict, hash=False)

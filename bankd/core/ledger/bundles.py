"""Join several calls into one request, a bundle, and split its result into the result of each call.

A request costs a node many times as much as one row of a request, so the node merges the client calls that arrive
together (server/node/tasks/bundles.py).

- Transfers become the rows of one batch. The ledger decides rows one after the other, exactly as it decides calls.
- Transactions become the transactions of one request, which the ledger decides one after the other, too.
- Linearizable reads of balances share one dummy read, `SHARED_READ`, which begins after all of them have arrived. Once
  it is answered, the ledger is fresh enough for all of them, and the node takes their results from `Ledger.balances`.

Each call gets the result that it would get alone. If one call may have caused the refusal of the whole bundle, each
call is sent again alone.
"""

from collections.abc import Iterable, Sequence
from typing import Any, Final

from bankd.core.columns import BY_NAME
from bankd.core.ledger.commands import SubmitTransactions, SubmitTransfers, TransactionsDone, TransfersDone
from bankd.core.ledger.queries import GetBalance
from bankd.errors import Refusal
from bankd.types import OPENING_ACCOUNT, Currency

SHARED_READ: Final = GetBalance(OPENING_ACCOUNT)  # every bank has this account


def join_transfers(rows: Iterable[Sequence[Any]]) -> SubmitTransfers:
    """Return one batch that has these transfers, at least one. Each has a value, perhaps empty, for every column."""
    tx_ids, sources, targets, amounts, *others = zip(*rows, strict=True)
    optional = {name: column for name, column in zip(BY_NAME, others, strict=True) if any(column)}
    return SubmitTransfers(tx_ids, sources, targets, amounts, optional)


def split_outcome(done: TransfersDone, sizes: Iterable[int]) -> list[TransfersDone]:
    """Return the outcome of each call whose rows were joined. `sizes` has the number of rows of each call."""
    index, time_ns, outcomes, details = done.index, done.time_ns, done.outcomes, done.details
    parts: list[TransfersDone] = []
    begin = 0
    for size in sizes:
        end = begin + size
        call_details = {row - begin: details[row] for row in range(begin, end) if row in details} if details else {}
        parts.append(TransfersDone(index, time_ns, outcomes[begin:end], call_details, done.currencies))
        begin = end
    return parts


def split_transfers(batch: SubmitTransfers, done: TransfersDone) -> list[TransfersDone]:
    """Return the outcome of each call, which has sent one row. Usually all calls get the same object."""
    codes = batch.optional.get("currency", ())
    rows = len(done.outcomes)
    if not done.details and len(set(done.outcomes)) == 1 and len(set(codes)) <= 1:
        return [TransfersDone(done.index, done.time_ns, done.outcomes[:1], done.details, done.currencies)] * rows
    return [
        TransfersDone(
            part.index,
            part.time_ns,
            part.outcomes,
            part.details,
            _currencies_of_call(done.currencies, codes[row : row + 1]),
        )
        for row, part in enumerate(split_outcome(done, [1] * rows))
    ]


def split_transactions(command: SubmitTransactions, done: TransactionsDone) -> list[TransactionsDone]:
    """Return the outcome of each call, which has sent one transaction. Usually all calls get the same object."""
    sent = command.transactions
    codes = [values.get("currency", "") for values in sent.values] if done.currencies else []  # one for each leg
    if done.outcomes.count(done.outcomes[0]) == len(sent.tx_ids) and len(set(codes)) <= 1:
        return [TransactionsDone(done.outcomes[:1], done.currencies)] * len(sent.tx_ids)
    parts = []
    first_leg = 0
    for outcome, leg_count in zip(done.outcomes, sent.leg_counts, strict=True):
        currencies = _currencies_of_call(done.currencies, codes[first_leg : first_leg + leg_count])
        parts.append(TransactionsDone([outcome], currencies))
        first_leg += leg_count
    return parts


def _currencies_of_call(currencies: Sequence[Currency], codes: Sequence[str]) -> tuple[Currency, ...]:
    """Return those currencies of a bundle that one call has named, in the order of that call."""
    return tuple([currency for code in dict.fromkeys(codes) for currency in currencies if currency.code == code])


def split_refusal(refusal: Refusal, calls: int) -> list[Refusal | None]:
    """Return what the refusal of a bundle means for each of its calls.

    A retryable refusal or an unknown outcome applies to all calls. Any other refusal may be caused by a single call.
    Then the result is None for each call: the call has had no effect, and must be sent again alone.
    """
    return [refusal if refusal.retryable or refusal.reason == "OUTCOME_UNKNOWN" else None] * calls

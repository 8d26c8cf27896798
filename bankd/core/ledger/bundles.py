"""Join several calls into one request, a bundle, and split its result into the result of each call.

A request costs a node many times as much as one row of a request, so calls that arrive together share one.

- Transfers become the rows of one batch. The ledger decides rows one after the other, exactly as it decides calls.
- Linearizable balances share one linearizable read, `SHARED_READ`. It begins after all of them have arrived, so in the
  turn that answers it, `Ledger.balances` is fresh enough for all of them.

Each call gets the result that it would get alone. A call for which the bundle has no such result is sent alone.
"""

from collections.abc import Iterable, Sequence
from typing import Any, Final

from bankd.core.columns import BY_NAME
from bankd.core.ledger.commands import SubmitTransfers, TransfersDone
from bankd.core.ledger.queries import GetBalance
from bankd.errors import Refusal
from bankd.types import OPENING_ACCOUNT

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
        own = {row - begin: details[row] for row in range(begin, end) if row in details} if details else {}
        parts.append(TransfersDone(index, time_ns, outcomes[begin:end], own, done.currencies))
        begin = end
    return parts


def split_refusal(refusal: Refusal, calls: int) -> list[Refusal | None]:
    """Return what the refusal of a bundle means for each of its calls.

    A refusal that leads to a retry holds for all of them, and so does an unknown outcome. Any other may concern only
    one call. Then each gets None: it has had no effect, and must be sent alone.
    """
    return [refusal if refusal.retryable or refusal.reason == "OUTCOME_UNKNOWN" else None] * calls

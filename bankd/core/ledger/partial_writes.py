"""Take payments out of a write before it is logged, and put their outcomes back into its answer.

A *payment* here is one transfer or one transaction of a write, and its *position* counts from 0. A leader keeps a
payment out of the log if the payment changes nothing, and its outcome is final: it only lacks its currency
(missing_currency.py), or it repeats an old id (repeats.py).
"""

from collections.abc import Container, Mapping

import attrs

from bankd.core.ledger.commands import (
    Command,
    RowDetail,
    SubmitTransactions,
    SubmitTransfers,
    TransactionDone,
    TransactionsDone,
    TransfersDone,
)
from bankd.types import Currency

RowOutcome = tuple[int, RowDetail]  # of one transfer: its byte in `TransfersDone.outcomes`, and its detail


def other_payments(command: Command, taken: Container[int]) -> SubmitTransfers | SubmitTransactions | None:
    """Return a command without the payments at the positions in `taken`, or None if it has no others."""
    if isinstance(command, SubmitTransfers):
        return command.select([row not in taken for row in range(len(command))]) or None
    assert isinstance(command, SubmitTransactions), f"{command} has no payments"
    others = [one for position, one in enumerate(command.transactions) if position not in taken]
    return attrs.evolve(command, transactions=others) if others else None


def with_transfers(
    logged: TransfersDone, taken: Mapping[int, RowOutcome], currencies: tuple[Currency, ...]
) -> TransfersDone:
    """Return the outcome of a whole batch, given that of its logged rows, and those of the others by position."""
    logged_rows = [row for row in range(len(logged.outcomes) + len(taken)) if row not in taken]
    outcomes = bytearray(len(logged_rows) + len(taken))
    for row, outcome in zip(logged_rows, logged.outcomes, strict=True):
        outcomes[row] = outcome
    details = {logged_rows[row]: detail for row, detail in logged.details.items()}
    for row, (outcome, detail) in taken.items():
        outcomes[row], details[row] = outcome, detail
    return TransfersDone(logged.index, logged.time_ns, bytes(outcomes), details, currencies)


def with_transactions(
    logged: TransactionsDone, taken: Mapping[int, TransactionDone], currencies: tuple[Currency, ...]
) -> TransactionsDone:
    """Like `with_transfers`, for transactions. The positions in `taken` must ascend."""
    outcomes = list(logged.outcomes)
    for position, outcome in taken.items():
        outcomes.insert(position, outcome)
    return TransactionsDone(outcomes, currencies)

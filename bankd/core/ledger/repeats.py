"""Answer the payments of a write whose ids are in history files, so that a leader can keep them out of the log.

A payment with a recorded id is a *repeat*. It changes nothing, and gets the first outcome again or an id conflict (K3,
K8, K25). A recorded row never changes, so that answer is the same at every later position of the log. Here a request to
open an account counts as a write with one payment.

Two id conflicts are not final, and are left to the log:

- A transaction's own id is free, but the id of one of its legs is taken. A later write may still use the own id.
- The currency differs while the default currency has no code. The code may later be the one that the payment names.

See docs/reference/rules.md for codes such as K3.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import accumulate, pairwise
from typing import Any, Final

from bankd.core.ledger import apply_transactions, apply_transfers
from bankd.core.ledger.commands import (
    AccountCreated,
    Command,
    CreateAccount,
    Outcome,
    RequestConflict,
    SubmitTransactions,
    SubmitTransfers,
    TransactionDone,
    TransactionsDone,
    TransfersDone,
    row_ids,
)
from bankd.core.ledger.partial_ledger import State
from bankd.core.ledger.partial_writes import RowOutcome, other_payments, with_transactions, with_transfers
from bankd.core.ledger.spilled import RowsRead
from bankd.core.ledger.state.currencies import DEFAULT_NUMBER, Currencies
from bankd.core.ledger.state.read_back import ReadBack

Repeat = RowOutcome | TransactionDone | AccountCreated | RequestConflict  # the outcome of one repeat

_NO_PAYMENTS: Final = SubmitTransfers((), (), (), ())


def ids_by_payment(command: Command, in_doubt: Collection[str]) -> list[tuple[int, Sequence[str]]]:
    """Return the position of each payment that needs some of the ids `in_doubt`, and those ids."""
    needed: Iterable[Sequence[str]]
    if isinstance(command, SubmitTransfers):
        if "reverses" not in command.optional:  # A large batch with one false positive should cost little.
            return [(row, (tx_id,)) for row, tx_id in enumerate(command.tx_ids) if tx_id in in_doubt]
        needed = zip(command.tx_ids, command.optional["reverses"], strict=True)
    elif isinstance(command, SubmitTransactions):
        sent = command.transactions
        rows, legs = [pairwise(accumulate(counts, initial=0)) for counts in (sent.row_counts, sent.leg_counts)]
        originals = [values.get("reverses", "") for values in sent.values]
        needed = [sent.row_ids[slice(*row)] + originals[slice(*leg)] for row, leg in zip(rows, legs, strict=True)]
    else:
        needed = [[command.request_id]] if isinstance(command, CreateAccount) and command.request_id else []
    doubtful = [[id_ for id_ in ids if id_ in in_doubt] for ids in needed]
    return [(position, ids) for position, ids in enumerate(doubtful) if ids]


def find_repeats(state: State, command: Command, positions: Iterable[int], read: RowsRead) -> dict[int, Repeat]:
    """Return the final outcomes of the repeats among these payments, as far as `read` and the memory have them."""
    transfers = state.transfers
    # An entry or a read may be about to use the rows that the ledger has now.
    supplied, transfers.read_back = transfers.read_back, ReadBack(read.transfers, read.returned, read.requests)
    outcomes = {position: _final_outcome(state, command, position) for position in positions}
    transfers.read_back = supplied
    return {position: outcome for position, outcome in outcomes.items() if outcome is not None}


def _final_outcome(state: State, command: Command, position: int) -> Repeat | None:
    transfers = state.transfers
    if isinstance(command, CreateAccount):
        return state.openings.recorded_answer(command, transfers.read_back.requests)
    assert isinstance(command, SubmitTransfers | SubmitTransactions), f"{command} has no payments"
    sent = command if isinstance(command, SubmitTransfers) else command.transactions
    if (row := transfers.find_row(sent.tx_ids[position])) is None:
        return None
    default_code = state.accounts.currencies.by_number[DEFAULT_NUMBER].code
    outcome: Repeat
    if isinstance(sent, SubmitTransfers):
        outcome = apply_transfers.answer_repeat(transfers, sent.row(position), default_code)
        differs = outcome[1].differs
    else:
        # Its later legs may have left the memory after the lookup began. Without them, the answer could be wrong.
        legs = min(sent.leg_counts[position], transfers.record_at(row).optional.get("legs", 1))
        if None in map(transfers.find_row, row_ids(sent.tx_ids[position], legs)):
            return None
        outcome = apply_transactions.answer_repeat(transfers, sent[position], default_code)
        differs = outcome.differs
    return None if "currency" in differs and not default_code else outcome


def without_repeats(command: Command, repeats: Mapping[int, Repeat]) -> SubmitTransfers | SubmitTransactions:
    """Return what a leader logs for a write with these repeats.

    If nothing is left, that is an empty batch. Its entry gives the answer an index and a time, and proves that the node
    still leads, as for any other write.
    """
    return (None if isinstance(command, CreateAccount) else other_payments(command, repeats)) or _NO_PAYMENTS


def with_repeats(currencies: Currencies, command: Command, logged: Outcome, repeats: Mapping[int, Any]) -> Outcome:
    """Return the outcome of a whole command. `logged` is that of `without_repeats`."""
    if isinstance(command, SubmitTransfers):
        assert isinstance(logged, TransfersDone), f"valid transfers were answered with {logged}"
        return with_transfers(logged, repeats, currencies.named(command.optional.get("currency", ())))
    if isinstance(command, SubmitTransactions):
        named = currencies.named([values.get("currency", "") for values in command.transactions.values])
        others = logged if isinstance(logged, TransactionsDone) else TransactionsDone(())  # It was the empty batch.
        return with_transactions(others, repeats, named)
    opening: Outcome = repeats[0]
    return opening

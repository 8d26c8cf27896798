"""Work out what a write must get whose leader has kept some of its payments out of the log (K68).

`Answers` calls this module. Only a payment whose own id is recorded may be left out. The reference bank answers such a
payment without changing its state, so it can be asked at any later time.

See docs/reference/rules.md for K68.
"""

from collections.abc import Sequence

import attrs

from bankd.core.ledger.commands import (
    Command,
    CreateAccount,
    Outcome,
    RowDetail,
    SubmitTransactions,
    SubmitTransfers,
    TransactionsDone,
    TransfersDone,
)
from bankd.simulator.reference.bank import ReferenceBank
from bankd.types import Currency, Reason


def lacks_only_repeats(bank: ReferenceBank, sent: Command, logged: Command) -> bool:
    """Whether `logged` has the payments of `sent` in their order, except for some whose ids are recorded."""
    payments = _payments(sent)
    is_logged = _which_are_logged(sent, logged)
    left_out = [payment for payment, in_log in zip(payments, is_logged, strict=True) if not in_log]
    return sum(is_logged) == len(_payments(logged)) and all(_is_recorded(bank, payment) for payment in left_out)


def whole_outcome(bank: ReferenceBank, sent: Command, logged: Command, of_logged: Outcome) -> Outcome:
    """Return the outcome of `sent`, given that of `logged`."""
    if isinstance(sent, CreateAccount):
        return bank.decide(sent)
    assert isinstance(of_logged, TransfersDone | TransactionsDone), f"{logged} is invalid"
    outcomes, details, transactions = bytearray(), dict[int, RowDetail](), []
    currencies = set[Currency](of_logged.currencies)
    places = iter(range(len(_payments(logged))))
    for position, (payment, in_log) in enumerate(zip(_payments(sent), _which_are_logged(sent, logged), strict=True)):
        done, place = (of_logged, next(places)) if in_log else (bank.decide(payment), 0)
        assert isinstance(done, TransfersDone | TransactionsDone), f"{payment} is invalid"
        # The bank may have added a currency since the entry. But that of a successful payment existed before.
        if isinstance(done, TransactionsDone):
            transactions.append(done.outcomes[place])
            currencies.update(done.currencies if done.outcomes[place].reason is Reason.OK else ())
        else:
            outcomes.append(done.outcomes[place])
            details |= {position: done.details[place]} if place in done.details else {}
            currencies.update(done.currencies if done.outcomes[place] == Reason.OK.status else ())
    if isinstance(of_logged, TransfersDone) and isinstance(sent, SubmitTransfers):
        return TransfersDone(of_logged.index, of_logged.time_ns, bytes(outcomes), details, tuple(currencies))
    return TransactionsDone(transactions, tuple(currencies))


def _payments(command: Command) -> Sequence[Command]:
    """Return a command for each payment of this one."""
    if isinstance(command, SubmitTransactions):
        return [attrs.evolve(command, transactions=[transaction]) for transaction in command.transactions]
    if not isinstance(command, SubmitTransfers):
        return [command]
    rows = map(command.row, range(len(command)))
    return [
        SubmitTransfers([tx_id], [source], [target], [amount], {name: [value] for name, value in values.items()})
        for tx_id, source, target, amount, values in rows
    ]


def _which_are_logged(sent: Command, logged: Command) -> list[bool]:
    unmatched = list(_payments(logged))
    is_logged = []
    for payment in _payments(sent):
        is_logged.append(unmatched[:1] == [payment])
        del unmatched[: is_logged[-1]]
    return is_logged


def _is_recorded(bank: ReferenceBank, payment: Command) -> bool:
    if isinstance(payment, CreateAccount):
        return payment.request_id in bank.requests
    if isinstance(payment, SubmitTransactions):
        return payment.transactions.tx_ids[0] in bank.rows
    return isinstance(payment, SubmitTransfers) and payment.tx_ids[0] in bank.rows

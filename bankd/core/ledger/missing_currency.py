"""Find the payments of a write that only lack their currency, so that a leader can keep them out of the log (K67).

A leg that names no currency has the default one. If both of its accounts have another currency, the ledger refuses the
leg and records that. This uses up the id, so the corrected call would be an id conflict. A leader therefore refuses
such a payment itself, and logs only the other payments of the write. What an entry does stays the same, so this needs
no cluster version.

A refusal outside the log is safe here, because it is final although it is not recorded: an account is never deleted and
never changes its currency. So no copy of that request can move money, whichever node gets it, and however late.

The leader leaves a payment to the ledger if it does not know the accounts yet, or if the id may be recorded. A retry
must get the recorded outcome, or an id conflict. A dry run does the same, so that it predicts the real answer.

See docs/reference/rules.md for K67.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import count, repeat
from typing import NamedTuple

from bankd.core.ledger.commands import (
    WITH_TWO_ACCOUNTS,
    Command,
    Outcome,
    RowDetail,
    SubmitTransactions,
    SubmitTransfers,
    Transaction,
    TransactionColumns,
    TransactionDone,
    TransactionsDone,
    TransfersDone,
)
from bankd.core.ledger.partial_writes import RowOutcome, with_transactions, with_transfers
from bankd.core.ledger.state.accounts import Accounts
from bankd.core.ledger.state.currencies import DEFAULT_NUMBER
from bankd.core.ledger.state.transfers import NO_ACCOUNT, Transfers
from bankd.types import AccountId, Currency, LegKind, LogIndex, Reason, TimeNs, TxId

_NO_INDEX, _NO_TIME = LogIndex(0), TimeNs(0)  # of an outcome that is not recorded


class MissingCurrency(NamedTuple):
    """The currency that a payment must name, and the number of the first leg that lacks it, from 1 on."""

    code: str
    leg: int = 1
    named: tuple[Currency, ...] = ()  # the currencies that its other legs name, which an answer must describe


# By the position of the transfer or the transaction in its write, in ascending order.
MissingCurrencies = Mapping[int, MissingCurrency]


def find_missing_currencies(accounts: Accounts, transfers: Transfers, command: Command) -> MissingCurrencies:
    """Return the payments of a valid command that lack their currency, and whose ids are certainly new."""
    if len(accounts.currencies.by_number) == 1:
        return {}
    if isinstance(command, SubmitTransfers):
        ids, missing = command.tx_ids, _in_transfers(accounts, command)
    elif isinstance(command, SubmitTransactions):
        ids, missing = command.transactions.tx_ids, _in_transactions(accounts, command.transactions)
    else:
        return {}
    found = {position: currency for position, currency in missing if _is_new(transfers, ids[position])}
    if not found:
        return found
    # An id is not free if another payment of the same write is about to use it.
    logged_ids = {tx_id for position, tx_id in enumerate(ids) if position not in found}
    return {position: currency for position, currency in found.items() if ids[position] not in logged_ids}


def whole_outcome(command: Command, logged: Outcome | None, missing: MissingCurrencies) -> Outcome:
    """Return the outcome of a whole command. `logged` is that of its `other_payments`, or None if it has none."""
    if logged is None:
        is_transfers = isinstance(command, SubmitTransfers)
        logged = TransfersDone(_NO_INDEX, _NO_TIME, b"", {}) if is_transfers else TransactionsDone(())
    if isinstance(logged, TransfersDone):
        return _with_refused_transfers(logged, missing)
    return _with_refused_transactions(logged, missing) if isinstance(logged, TransactionsDone) else logged


def _with_refused_transfers(logged: TransfersDone, missing: MissingCurrencies) -> TransfersDone:
    reason = Reason.CURRENCY_MISMATCH
    refused: dict[int, RowOutcome] = {
        row: (reason.status, RowDetail(_NO_INDEX, _NO_TIME, reason=reason, needed_currency=lacking.code))
        for row, lacking in missing.items()
    }
    return with_transfers(logged, refused, logged.currencies)


def _with_refused_transactions(logged: TransactionsDone, missing: MissingCurrencies) -> TransactionsDone:
    refused = {}
    currencies = dict.fromkeys(logged.currencies)  # an ordered set
    for position, (code, leg, named) in missing.items():
        refused[position] = TransactionDone(Reason.CURRENCY_MISMATCH, _NO_INDEX, _NO_TIME, leg, needed_currency=code)
        currencies.update(dict.fromkeys(named))
    return with_transactions(logged, refused, tuple(currencies))


def _in_transfers(accounts: Accounts, batch: SubmitTransfers) -> Iterator[tuple[int, MissingCurrency]]:
    named = batch.optional.get("currency")
    for row in _suspects(accounts, batch.sources, named or repeat("")):
        code = _code_of(accounts, batch.sources[row])
        if code == _code_of(accounts, batch.targets[row]):
            yield row, MissingCurrency(code)


def _in_transactions(accounts: Accounts, sent: TransactionColumns) -> Iterator[tuple[int, MissingCurrency]]:
    named = [values.get("currency", "") for values in sent.values]
    # Most writes end here, before an object is built for each transaction.
    if LegKind.OPEN not in sent.kinds and not _suspects(accounts, sent.sources, named):
        return
    for position, transaction in enumerate(sent):
        if (missing := _in_legs(accounts, transaction)) is not None:
            yield position, missing


def _in_legs(accounts: Accounts, transaction: Transaction) -> MissingCurrency | None:
    """Return what the first leg without its currency lacks. An earlier leg may have opened one of its accounts."""
    opened: dict[AccountId, str] = {}
    for number, leg in enumerate(transaction.legs, 1):
        named = leg.values.get("currency", "")
        if leg.kind is LegKind.OPEN:
            # A code that the bank lacks may still become that of the default currency, so it proves nothing.
            is_other_currency = accounts.currencies.numbers.get(named, DEFAULT_NUMBER) != DEFAULT_NUMBER
            opened[leg.source] = named if is_other_currency else ""
        elif leg.kind in WITH_TWO_ACCOUNTS and not named:
            source, target = [opened.get(name) or _code_of(accounts, name) for name in (leg.source, leg.target)]
            if source and source == target:
                codes = [other.values.get("currency", "") for other in transaction.legs]
                return MissingCurrency(source, number, accounts.currencies.named(codes))
    return None


def _suspects(accounts: Accounts, sources: Sequence[AccountId], named: Iterable[str]) -> list[int]:
    """Return the rows that name no currency, although their source does not have the default one."""
    numbers, currencies = accounts.numbers, accounts.settings.currencies
    return [
        row
        for row, source, code in zip(count(), sources, named, strict=False)
        if not code and currencies[numbers.get(source, NO_ACCOUNT)] != DEFAULT_NUMBER
    ]


def _code_of(accounts: Accounts, account: AccountId) -> str:
    """Return the code of an account's currency, or "" if it has the default currency or does not exist."""
    number = accounts.settings.currencies[accounts.numbers.get(account, NO_ACCOUNT)]
    return "" if number == DEFAULT_NUMBER else accounts.currencies.by_number[number].code


def _is_new(transfers: Transfers, tx_id: TxId) -> bool:
    """Whether an id is certainly not recorded. This reads no history file."""
    if transfers.find_row(tx_id) is not None:
        return False
    return transfers.spilled is None or not transfers.spilled.ids.in_doubt([tx_id])

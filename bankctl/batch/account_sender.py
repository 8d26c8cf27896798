"""Open the accounts of a file, a chunk at a time, or ask what would happen.

| the row has | what is sent |
|---|---|
| the default currency and settings | `CreateAccount`, which every cluster knows |
| others, and no opening balance | a transaction that opens the account; a whole chunk goes in one request |
| settings and an opening balance | `CreateAccount`, because no leg has an opening balance, and then an update |

If the command ends between these two writes, the next run makes the update. It updates only an account that this very
row has opened, and that has had no update since. So no import changes the settings of an account that others manage.
"""

from collections.abc import Sequence
from contextlib import suppress
from typing import Final

import attrs

from bankctl.batch.account_file import NewAccount
from bankctl.batch.sender import CHUNK_S
from bankctl.batch.tally import CHUNK_ROWS, CONTINUES_AFTER, IN_DOUBT, NOT_SENT
from bankctl.command_context import LOOK_UP_S, CommandContext
from bankctl.errors import OutOfTime, exit_code
from bankctl.load_generator import for_each, run_tasks
from bankctl.lookups import Lookups
from bankd.client import Account, AccountRequest, BankClient, DryRunResult, Leg, Transaction, TransactionRequest, legs
from bankd.errors import AccountExists, AccountNotFound, BankError, OutcomeUnknown, Unavailable
from bankd.types import BALANCE_MAX, AccountId, AtLeast, LogIndex

Outcome = Account | Transaction | BankError

_NOT_SENT: Final = Unavailable(NOT_SENT)


@attrs.define
class Opening:
    """A row, and what has come of it so far. `update` is the outcome of its second write, if one is due."""

    row: NewAccount
    may_update: bool = True  # the account has had no update, or does not exist
    outcome: Outcome = _NOT_SENT
    update: Outcome | None = None

    def opened(self, outcome: Outcome) -> None:
        self.outcome = outcome
        if isinstance(outcome, Account) and self.row.has_two_writes and self.may_update:
            self.update = _NOT_SENT


def transaction_of(row: NewAccount) -> TransactionRequest:
    """Return the transaction that opens the account of a row that is not plain, or that gives it its settings."""
    if row.has_two_writes:
        return TransactionRequest([legs.update(row.account, **row.settings.changes)], row.request_id)
    opening = row.settings.opening
    return TransactionRequest([Leg(opening.kind, AccountId(row.account), values=opening.values)], row.request_id)


def send(context: CommandContext, openings: Sequence[Opening]) -> None:
    """Send the writes of a chunk, and note each outcome. Raises OutOfTime."""
    created = [one for one in openings if not one.row.is_leg]
    if created and not run_tasks(lambda: _create_side_by_side(context, created)):
        return
    if due := [one for one in openings if one.row.is_leg or one.update is not None]:
        requests, timeout_s = [transaction_of(one.row) for one in due], context.left_s() or CHUNK_S
        _note(due, [OutcomeUnknown(IN_DOUBT)] * len(due))
        _note(due, context.bank.submit_many(requests, batch_size=CHUNK_ROWS, timeout_s=timeout_s))


def _note(openings: Sequence[Opening], results: Sequence[object]) -> None:
    """Note the outcome of each row's transaction."""
    for one, result in zip(openings, results, strict=True):
        assert isinstance(result, Transaction | BankError), f"{result} is no answer to a transaction"
        outcome = result.error or result if isinstance(result, Transaction) else result
        if one.row.is_leg:
            one.outcome = outcome
        elif one.update is not None:
            one.update = outcome


async def _create_side_by_side(context: CommandContext, openings: Sequence[Opening]) -> bool:
    """Return whether all were answered. After a failure no further row begins: each would wait as long again."""
    has_failed = False

    async def create_one(opening: Opening) -> None:
        nonlocal has_failed
        if has_failed:
            return
        try:
            timeout_s = context.left_s() or LOOK_UP_S
            opening.outcome = OutcomeUnknown(IN_DOUBT)
            opening.opened(await _create(bank, opening.row, timeout_s))
        except OutOfTime:
            has_failed = True
        except BankError as error:
            opening.outcome = error
            has_failed |= exit_code(error) not in CONTINUES_AFTER

    async with context.make_client(BankClient) as bank:
        await for_each(openings, create_one)
    return not has_failed


async def _create(bank: BankClient, row: NewAccount, timeout_s: float) -> Account:
    """Open the account, unless this row opened one before under its former name: its money would exist twice.

    Raises BankError.
    """

    async def create(row: NewAccount) -> Account:
        return await bank.create_account(
            row.account, initial_balance=row.initial_balance, request_id=row.request_id, timeout_s=timeout_s
        )

    if row.former:
        with suppress(AccountNotFound, AccountExists):
            # The account exists, so the request opens nothing. Its answer shows whether it was this request that did.
            if (await bank.get_account(row.former, timeout_s=timeout_s)).initial_balance == row.initial_balance:
                return await create(attrs.evolve(row, account=row.former))
    return await create(row)


@attrs.define
class DrySender:
    """Asks what `send` would note, as of a log index. Each method raises BankError and OutOfTime."""

    _context: CommandContext
    index: int  # a later one, if the node could not go back to the first
    is_denied: bool = False
    _paid: int = 0  # the opening balances of earlier chunks

    def send(self, openings: Sequence[Opening]) -> None:
        created = [one for one in openings if not one.row.is_leg and not self._find_former(one)]
        due = [one for one in openings if one.row.is_leg or (one.row.has_two_writes and one.may_update)]
        # An account is in a file only once. So earlier chunks matter only by what they took from @opening (K9).
        earlier = [AccountRequest(self._context.bank.make_tx_id(), min(self._paid, BALANCE_MAX))] if self._paid else []
        requests = [*earlier, *[_request_of(one.row) for one in created]]
        results = self._decide([*requests, *[transaction_of(one.row) for one in due]]).results[len(earlier) :]
        for one, result in zip(created, results, strict=False):
            assert isinstance(result, Account | BankError), f"{result} is no answer to an opening"
            one.opened(result)
            self._paid += result.initial_balance if isinstance(result, Account) and not result.repeated else 0
        _note(due, results[len(created) :])

    def _find_former(self, opening: Opening) -> bool:
        """Note if the row has opened an account under its former name, and return whether it has."""
        row = opening.row
        if row.former and Lookups(self._context).accounts([row.former], at_least=self.index):
            [result] = self._decide([_request_of(attrs.evolve(row, account=row.former))]).results
            opening.outcome = result if isinstance(result, Account) else _NOT_SENT
        return opening.outcome is not _NOT_SENT

    def _decide(self, requests: Sequence[AccountRequest | TransactionRequest]) -> DryRunResult:
        read, timeout_s = AtLeast(LogIndex(self.index)), self._context.left_s() or CHUNK_S
        result = self._context.bank.dry_run(requests, read=read, at_index=self.index, timeout_s=timeout_s)
        self.index, self.is_denied = result.last_index, self.is_denied or result.denied
        return result


def _request_of(row: NewAccount) -> AccountRequest:
    return AccountRequest(row.account, row.initial_balance, row.request_id)

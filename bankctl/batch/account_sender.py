"""Send the rows of `bankctl account import` one chunk at a time (`send`), or predict their outcomes (`DrySender`).

| the row has | what is sent |
|---|---|
| the default currency and settings | `CreateAccount`, which every cluster version supports; many share a log entry |
| another currency or settings, and no opening balance | a transaction that opens the account; one request per chunk |
| settings and an opening balance | `CreateAccount`, because no leg has an opening balance, and then an update |

If the command ends between the two writes of the third case, the next run makes the update. It updates only an account
that this same row has opened, and that has had no update since. So no import changes the settings of an account that
others manage.

The second case in the table is `NewAccount.is_leg`, and the third is `NewAccount.has_two_writes`. Early builds of 0.2.0
parsed some account names differently. `NewAccount.in_0_2_0` then has the old name, which is checked first.
"""

from collections.abc import Sequence
from typing import Final

import attrs

from bankctl.batch.account_file import NewAccount
from bankctl.batch.older_versions import maybe_opened_by_0_2_0
from bankctl.batch.sender import CHUNK_S
from bankctl.batch.tally import CHUNK_ROWS, CONTINUES_AFTER, IN_DOUBT, NOT_SENT
from bankctl.errors import exit_code
from bankctl.ledger.lookups import Lookups
from bankctl.session.command_context import CommandContext
from bankd.client import Account, AccountRequest, DryRunResult, Leg, Transaction, TransactionRequest, legs
from bankd.errors import AccountExists, BankError, OutcomeUnknown, Unavailable
from bankd.types import BALANCE_MAX, AccountId, AtLeast, LogIndex

Outcome = Account | Transaction | BankError

CREATED_TOGETHER: Final = 250  # These requests are in flight at the same time, and share one timeout.

_NOT_SENT: Final = Unavailable(NOT_SENT)


@attrs.define
class Opening:
    """A row, and its outcome so far. `update` is the outcome of its second write, if it needs one."""

    row: NewAccount
    may_update: bool = True  # false if the account exists and has had an update, which the import must not overwrite
    outcome: Outcome = _NOT_SENT
    update: Outcome | None = None  # None while no update is due, and `_NOT_SENT` while one is due but not sent

    def opened(self, outcome: Outcome) -> None:
        """Store the outcome of `CreateAccount`. After a success, mark the update as pending if the row needs one."""
        self.outcome = outcome
        if isinstance(outcome, Account) and self.row.has_two_writes and self.may_update:
            self.update = _NOT_SENT


def transaction_of(row: NewAccount) -> TransactionRequest:
    """Return the transaction that opens a row's account (`is_leg`), or updates its settings (`has_two_writes`)."""
    if row.has_two_writes:
        return TransactionRequest([legs.update(row.account, **row.settings.changes)], row.request_id)
    template = row.settings.opening
    return TransactionRequest([Leg(template.kind, AccountId(row.account), values=template.values)], row.request_id)


def send(context: CommandContext, openings: Sequence[Opening]) -> None:
    """Send the writes of a chunk, and store each outcome in its `Opening`. Raises OutOfTime.

    First find the rows that 0.2.0 has already imported, then send the `CreateAccount` calls, and last the transactions.
    If a step gets no answer, the later steps are skipped.
    """
    is_answered = _find_opened_by_0_2_0(context, openings)
    if not is_answered:
        return
    to_create = [opening for opening in openings if not opening.row.is_leg and opening.outcome is _NOT_SENT]
    is_answered = _create(context, to_create, [opening.row for opening in to_create])
    if not is_answered:
        return
    if to_submit := [opening for opening in openings if opening.row.is_leg or opening.update is not None]:
        requests = [transaction_of(opening.row) for opening in to_submit]
        timeout_s = context.left_s() or CHUNK_S
        # Mark the rows as in doubt first, in case the call is interrupted.
        _store_outcomes(to_submit, [OutcomeUnknown(IN_DOUBT)] * len(to_submit))
        _store_outcomes(to_submit, context.bank.submit_many(requests, batch_size=CHUNK_ROWS, timeout_s=timeout_s))


def _store_outcomes(openings: Sequence[Opening], results: Sequence[object]) -> None:
    """Note the outcome of each row's transaction."""
    for opening, result in zip(openings, results, strict=True):
        assert isinstance(result, Transaction | BankError), f"{result} is no answer to a transaction"
        outcome = (result.error or result) if isinstance(result, Transaction) else result
        if opening.row.is_leg:
            opening.outcome = outcome
        elif opening.update is not None:
            opening.update = outcome


def _create(context: CommandContext, openings: Sequence[Opening], rows: Sequence[NewAccount]) -> bool:
    """Send `CreateAccount` for each of `rows`, and store its outcome in the opening at the same position.

    `rows` are the openings' own rows, or these rows under their old names. Return whether sending may go on. An error
    that concerns only one row does not stop it. After any other error, such as a timeout, no further rows are sent,
    because each would wait for another timeout.
    """
    for start in range(0, len(rows), CREATED_TOGETHER):
        timeout_s = context.left_s() or CHUNK_S
        group = openings[start : start + CREATED_TOGETHER]
        in_doubt = OutcomeUnknown(IN_DOUBT)
        for opening in group:
            opening.outcome = in_doubt
        requests = map(_request_of, rows[start : start + CREATED_TOGETHER])
        outcomes = context.bank.create_accounts(requests, timeout_s=timeout_s)
        for opening, outcome in zip(group, outcomes, strict=True):
            opening.opened(outcome)
        if any(isinstance(one, BankError) and exit_code(one) not in CONTINUES_AFTER for one in outcomes):
            return False
    return True


def _find_opened_by_0_2_0(context: CommandContext, openings: Sequence[Opening]) -> bool:
    """Find the rows that bankctl 0.2.0 imported under another name, so that no opening balance is paid twice.

    Return False if a request failed. The caller must then send nothing.
    """
    renamed = {one.row.in_0_2_0: one for one in openings if one.row.in_0_2_0}
    initial_balances = {name: one.row.initial_balance for name, one in renamed.items()}
    try:
        existing = maybe_opened_by_0_2_0(initial_balances, Lookups(context))
    except BankError as error:
        for opening in renamed.values():
            opening.outcome = error
        return False
    # Send each row under its old name. That account exists, so `CreateAccount` opens nothing. If this row once opened
    # the account, the call succeeds as a retry. Otherwise it fails with AccountExists, and the row must still be sent
    # under its current name.
    asked = [renamed[name] for name in existing]
    is_answered = _create(context, asked, [attrs.evolve(one.row, account=one.row.in_0_2_0) for one in asked])
    for opening in asked:
        if isinstance(opening.outcome, AccountExists):
            opening.outcome = _NOT_SENT
    return is_answered


@attrs.define
class DrySender:
    """Finds out by a dry run what `send` would do, as of a log index. Each method raises BankError and OutOfTime."""

    _context: CommandContext
    index: int  # the log index of the dry run; it advances if the node can no longer read at the older index
    is_denied: bool = False  # the caller lacks the permission to send some row
    _paid: int = 0  # the opening balances of earlier chunks

    def send(self, openings: Sequence[Opening]) -> None:
        to_create = [
            opening for opening in openings if not opening.row.is_leg and not self._was_opened_by_0_2_0(opening)
        ]
        to_submit = [
            opening for opening in openings if opening.row.is_leg or (opening.row.has_two_writes and opening.may_update)
        ]
        # Each chunk is a separate dry run, which does not see the earlier chunks. No account appears twice, so earlier
        # chunks matter only through the system account @opening. It pays all opening balances, and its own balance must
        # fit in 64 bits (K9 in docs/reference/rules.md). So the dry run first opens one dummy account with a fresh
        # name, whose balance is the sum of the earlier opening balances.
        earlier = [AccountRequest(self._context.bank.make_tx_id(), min(self._paid, BALANCE_MAX))] if self._paid else []
        requests = [*earlier, *[_request_of(opening.row) for opening in to_create]]
        transactions = [transaction_of(opening.row) for opening in to_submit]
        results = self._dry_run([*requests, *transactions]).results[len(earlier) :]
        for opening, result in zip(to_create, results, strict=False):
            assert isinstance(result, Account | BankError), f"{result} is no answer to an opening"
            opening.opened(result)
            if isinstance(result, Account) and not result.repeated:
                self._paid += result.initial_balance
        _store_outcomes(to_submit, results[len(to_create) :])

    def _was_opened_by_0_2_0(self, opening: Opening) -> bool:
        """Return whether 0.2.0 has imported the row under its old name. If so, that account becomes its outcome."""
        row = opening.row
        if row.in_0_2_0 and Lookups(self._context).accounts([row.in_0_2_0], at_least=self.index):
            [result] = self._dry_run([_request_of(attrs.evolve(row, account=row.in_0_2_0))]).results
            opening.outcome = result if isinstance(result, Account) else _NOT_SENT
        return opening.outcome is not _NOT_SENT

    def _dry_run(self, requests: Sequence[AccountRequest | TransactionRequest]) -> DryRunResult:
        read = AtLeast(LogIndex(self.index))
        timeout_s = self._context.left_s() or CHUNK_S
        result = self._context.bank.dry_run(requests, read=read, at_index=self.index, timeout_s=timeout_s)
        self.index = result.last_index
        self.is_denied = self.is_denied or result.denied
        return result


def _request_of(row: NewAccount) -> AccountRequest:
    return AccountRequest(row.account, row.initial_balance, row.request_id)

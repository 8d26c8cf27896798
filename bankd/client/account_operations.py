"""Define the methods for accounts, once for both clients (see operations.py)."""

from collections.abc import Mapping
from typing import Protocol

from bankd.client import legs
from bankd.client.core import calls
from bankd.client.core.arguments import money, whole
from bankd.client.operations import Client, countdown, id_or_new, mode_of, run
from bankd.client.results import NO_FIELDS, Account, AccountsPage, Balance
from bankd.client.transaction_operations import TransactionOperations
from bankd.client.transaction_results import Sums, Transaction
from bankd.core.ledger.commands import AccountCreated
from bankd.errors import AccountExists, AccountTaken, Code, InvalidArgument, Refusal
from bankd.types import (
    BALANCE_MAX,
    LINEARIZABLE,
    NO_CEILING,
    AccountState,
    AtLeast,
    Lease,
    Linearizable,
    LogIndex,
    ReadMode,
)


class AccountOperations(Client, Protocol):
    """The methods for accounts."""

    async def create_account(
        self,
        account: str,
        *,
        initial_balance: int = 0,
        request_id: str | None = None,
        timeout_s: float | None = None,
        currency: str = "",
        floor: int | None = None,
        ceiling: int | None = None,
        state: AccountState | str | None = None,
        labels: Mapping[str, str] | None = None,
    ) -> Account:
        """Open an account with `initial_balance` minor units, and return it as it was opened.

        The same `request_id` always gets the same answer, with `repeated` set from the second call on. Without a
        `request_id` the client makes one.

        `currency`, `floor`, `ceiling`, `state` and `labels` work as in `legs.open`. With any of them the call is a
        transaction of that one leg, whose id is the `request_id`, and the account begins with the balance 0.

        Raises:
          AccountExists: another request has opened the account.
          LimitExceeded: the sum of all opening balances would not fit in 64 bits (K9). The request id is used up.
          UnknownCurrency: the bank does not have the currency. The request id is used up.
          InvalidArgument: there is an `initial_balance` beside a currency or a setting.
          IdConflict: the request id was used with other arguments.
          OutcomeUnknown: no answer came, and the account may be open. Call again with the same request id.
        """
        leg = legs.open(account, currency=currency, floor=floor, ceiling=ceiling, state=state, labels=labels)
        if not leg.values:
            return await run(
                self, calls.create_account(account, initial_balance, id_or_new(self, request_id)), timeout_s
            )
        if money("initial_balance", initial_balance):
            message = (
                "an account with a currency or settings begins with the balance 0 (leave out initial_balance, and "
                "transfer the money from an account with floor=NO_FLOOR)"
            )
            raise InvalidArgument(Refusal(Code.INVALID_ARGUMENT, "INITIAL_BALANCE_NOT_ALLOWED", message))
        return _opened(await TransactionOperations.try_submit(self, [leg], tx_id=request_id, timeout_s=timeout_s))

    async def update_account(
        self,
        account: str,
        *,
        floor: int | None = None,
        ceiling: int | None = None,
        state: AccountState | str | None = None,
        labels: Mapping[str, str | None] | None = None,
        tx_id: str | None = None,
        timeout_s: float | None = None,
    ) -> Transaction:
        """Change the settings that are named, in a transaction of one `legs.update`.

        None leaves a setting as it is. `NO_FLOOR` and `NO_CEILING` remove a bound. Labels that are not named stay, and
        the value None or "" removes one. Other errors are those of `submit`.

        Raises:
          ValueError: no setting is named.
          InvalidAccount: the account does not exist.
          AccountNotEmpty: it was to be closed, and its balance is not 0.
          TooManyLabels: it would have more than 16 labels, or more than 512 bytes of them.
        """
        leg = legs.update(account, floor=floor, ceiling=ceiling, state=state, labels=labels)
        return await TransactionOperations.submit(self, [leg], tx_id=tx_id, timeout_s=timeout_s)

    async def close_account(
        self, account: str, *, sweep_to: str | None = None, tx_id: str | None = None, timeout_s: float | None = None
    ) -> Transaction:
        """Close an account, so that no money enters or leaves it. `update_account` can open it again.

        With `sweep_to`, the same transaction first moves the balance to that account, and `legs[0].amount` says how
        much that was. The sweep is a transfer like any other: it respects a floor above 0, and a freeze. Other errors
        are those of `submit`.

        Raises:
          AccountNotEmpty: the balance is not 0, even after the sweep. Nothing moved.
          InvalidAccount: one of the accounts does not exist.
          AccountNotFound: there is a `sweep_to`, and `account` does not exist. Nothing was sent.
        """
        left_s, steps = countdown(self, timeout_s), [legs.update(account, state=AccountState.CLOSED)]
        if sweep_to is not None:
            currency = (await run(self, calls.get_balance(account, LINEARIZABLE), left_s())).currency
            steps.insert(0, legs.transfer(account, sweep_to, BALANCE_MAX, currency=currency, up_to=True, sweep=True))
        return await TransactionOperations.submit(self, steps, tx_id=tx_id, timeout_s=left_s())

    async def get_account(
        self, account: str, *, read: ReadMode | None = None, at_least: int | None = None, timeout_s: float | None = None
    ) -> Account:
        """Return an account with its balance and its settings, and with when and how it was opened.

        `read` and `at_least` work as in `get_balance`.

        Raises:
          AccountNotFound: the account does not exist.
        """
        return await run(self, calls.get_account(account, mode_of(self, read, at_least)), timeout_s)

    async def get_balance(
        self, account: str, *, read: ReadMode | None = None, at_least: int | None = None, timeout_s: float | None = None
    ) -> Balance:
        """Return the balance of an account.

        `read` says how fresh the answer must be, and defaults to the client's read mode. `at_least` overrides it: any
        node may then answer once it has applied this log index, such as the `index` of an earlier result.

        Raises:
          AccountNotFound: the account does not exist.
        """
        return await run(self, calls.get_balance(account, mode_of(self, read, at_least)), timeout_s)

    async def list_accounts(
        self,
        *,
        after: str = "",
        limit: int = 100,
        system: bool = False,
        read: ReadMode | None = None,
        timeout_s: float | None = None,
        at_index: int | None = None,
        prefix: str = "",
        labels: Mapping[str, str] | None = None,
    ) -> AccountsPage:
        """Return a page of at most `limit` accounts (1 to 1,000) whose ids follow `after`, in byte order.

        With `system`, the page includes the accounts whose ids begin with "@".

        `prefix` selects the accounts whose ids begin with it, and `labels` those that have all of these labels now.
        With `labels`, a page may be short or empty although `more` is true.

        With `at_index`, it shows the accounts as they were right after that log index. To list all accounts as of one
        moment, pass the `index` of the first page as the `at_index` of all others, and each page's `next_after` as the
        next `after`. `iter_accounts` does this for you.

        Raises:
          BankError: the log has not reached `at_index` (reason "NOT_APPLIED"), or the node is too old to look back
            (reason "PROGRAM_TOO_OLD").
        """
        mode = mode_of(self, read, None)
        if at_index is not None:
            at_index = whole("at_index", at_index)
            if not 0 < at_index < 2**64:
                raise ValueError(f"at_index must be a log index, which is 1 or more, not {at_index}")
            mode = mode if isinstance(mode, Linearizable | Lease) else AtLeast(LogIndex(at_index))
        return await run(
            self, calls.list_accounts(after, limit, system, mode, at_index or 0, prefix, labels), timeout_s
        )

    async def sum_balances(
        self,
        *,
        prefix: str = "",
        labels: Mapping[str, str] | None = None,
        system: bool = False,
        read: ReadMode | None = None,
        at_least: int | None = None,
        timeout_s: float | None = None,
    ) -> Sums:
        """Return the sum of the balances for each currency, at one log index.

        `prefix`, `labels` and `system` select accounts as in `list_accounts`. `read` and `at_least` work as in
        `get_balance`.
        """
        return await run(self, calls.sum_balances(prefix, labels, system, mode_of(self, read, at_least)), timeout_s)


def _opened(done: Transaction) -> Account:
    """Return the account that a transaction of one `open` leg has opened, or raise as `CreateAccount` would."""
    [leg] = done.legs
    if isinstance(done.error, AccountTaken):
        refused = AccountCreated(False, LogIndex(done.index), False, done.repeated)
        raise AccountExists(calls.not_opened(leg.source, refused))
    if done.error is not None:
        raise done.error
    return Account(
        *(leg.source, 0, 0, done.index, done.time_ns, done.index, done.repeated, leg.currency, leg.exponent),
        floor=leg.settings.get("floor", 0),
        ceiling=leg.settings.get("ceiling", NO_CEILING),
        state=leg.settings.get("state", AccountState.OPEN),
        labels=leg.settings.get("account_labels", NO_FIELDS),
    )

"""Define the client methods that open, update, close and read accounts, and that add up balances.

`BankClient` uses these coroutines as its methods, and `SyncBankClient` wraps them in blocking methods. So `self` is
either client. A read builds its request with core/calls.py, and sends it with `run` (operations.py). Most writes are
sent as transactions.
"""

from collections.abc import AsyncIterator, Iterable, Mapping
from datetime import UTC, tzinfo
from typing import Literal, Protocol

import attrs

from bankd.base.system.signal_errors import SuppressOwn
from bankd.client import legs
from bankd.client.account_results import Account, AccountsPage, Balance
from bankd.client.core import calls
from bankd.client.core.arguments import NEVER, Never, read_mode
from bankd.client.core.openings import PACE, AccountRequest, openings
from bankd.client.operations import Client, countdown, id_or_new, mode_of, run
from bankd.client.result_parts import NO_FIELDS
from bankd.client.rules.rows import RunningSums
from bankd.client.sending.explanations import add_note
from bankd.client.sending.writes import send_many, send_opening
from bankd.client.toolkit.answers import initial_balance_not_allowed, warn_of_wildcard
from bankd.client.toolkit.argument_types import IntLike, TextLike, TimeLike
from bankd.client.toolkit.arguments import flag, moment, money, one_of, page_start, start_of_day, whole
from bankd.client.toolkit.periods import time_zone
from bankd.client.transaction_operations import TransactionOperations
from bankd.client.transaction_results import Sums, Transaction, TrialBalance
from bankd.client.turnover import Turnover, TurnoverOperations
from bankd.core.ledger.commands import AccountCreated, Leg, has_ended
from bankd.core.ledger.queries import LATE_OPENINGS_MAX, PAGE_RECORDS_MAX, Moment
from bankd.core.velocity import period_end_ns
from bankd.errors import (
    AccountExists,
    AccountNotEmpty,
    AccountTaken,
    BankError,
    IdConflict,
)
from bankd.types import (
    BALANCE_MAX,
    DEFAULT_CURRENCY,
    LINEARIZABLE,
    NO_CEILING,
    NO_END,
    AccountState,
    AtLeast,
    Linearizable,
    LogIndex,
    ReadMode,
)
from bankd.values.velocity_limits import Limit, LimitUse


class AccountOperations(Client, Protocol):
    """The methods for accounts."""

    async def create_account(
        self,
        account: TextLike,
        *,
        initial_balance: IntLike = 0,
        tx_id: TextLike | None = None,
        timeout_s: float | None = None,
        currency: str = "",
        floor: IntLike | None = None,
        ceiling: IntLike | None = None,
        state: AccountState | str | None = None,
        labels: Mapping[str, TextLike] | None = None,
        velocity: Iterable[Limit] | None = None,
        spend_until: TimeLike | Never | None = None,
    ) -> Account:
        """Open an account with `initial_balance` minor units, and return it as it was opened.

        `tx_id` is the idempotency key: the same key always gets the same response, usually with `repeated` set from
        the second call on. `repeated` can be false after a lost answer, so it must not decide whether to ship an order
        or grant a bonus. Without a `tx_id` the client makes one.

        `currency`, `floor`, `ceiling`, `state`, `labels`, `velocity` and `spend_until` work as in `legs.open`. If you
        give any of them, the account begins with the balance 0. The call is then recorded as a transaction of one
        `open` leg.

        Raises:
          AccountExists: another request has opened the account.
          LimitExceeded: the sum of all opening balances would not fit in 64 bits. The id is used up.
          UnknownCurrency: the bank does not have the currency. The id is used up.
          InvalidArgument: `initial_balance` is given together with a currency or a setting.
          IdConflict: the id was used with other arguments.
          OutcomeUnknown: no response came, and the account may be open. Call again with the same `tx_id`.
        """
        leg = legs.open(
            account, currency=currency, floor=floor, ceiling=ceiling, state=state, labels=labels, velocity=velocity,
            spend_until=spend_until,
        )  # fmt: skip
        if not leg.values:  # Without a currency or settings, a plain `CreateAccount` request is enough.
            request = AccountRequest(account, initial_balance, id_or_new(self, tx_id))
            return await send_opening(self, request, timeout_s)
        if money("initial_balance", initial_balance):
            raise initial_balance_not_allowed("floor=NO_FLOOR")
        done = await TransactionOperations.try_submit(self, [leg], tx_id=tx_id, timeout_s=timeout_s)
        return _opened(done, leg.values.get("spend_until"))

    async def create_accounts(
        self, requests: Iterable[AccountRequest], *, timeout_s: float | None = None
    ) -> list[Account | BankError]:
        """Open many accounts. Return for each, in order, what `create_account` would return or raise.

        An error is returned in place of its account, so test each result with `isinstance(result, BankError)`.

        Up to 256 requests run at a time, and each has `timeout_s` seconds. If a request ends without an outcome from
        the ledger, no further requests start. Their result is an `Unavailable` with the reason "NOT_SENT".

        For accounts with a currency or settings, pass `legs.open` to `submit_many`.

        Raises:
          InvalidArgument: a request is invalid. `metadata["row"]` is its number, counted from 0. Nothing was sent.
        """
        batches = list(openings(requests, self._driver.make_id))
        return await send_many(self, batches, timeout_s, PACE)

    async def update_account(
        self,
        account: TextLike,
        *,
        floor: IntLike | None = None,
        ceiling: IntLike | None = None,
        state: AccountState | str | None = None,
        labels: Mapping[str, TextLike | None] | None = None,
        velocity: Iterable[Limit] | None = None,
        tx_id: TextLike | None = None,
        timeout_s: float | None = None,
        spend_until: TimeLike | Never | None = None,
    ) -> Transaction:
        """Change the settings of an account. This is a transaction of one `legs.update`.

        None leaves a setting as it is. `NO_FLOOR` and `NO_CEILING` remove a bound, and `NEVER` removes `spend_until`.
        Labels that you do not name are kept, and the value None or "" removes a label. `velocity` replaces all limits,
        and `[]` removes them. Other errors are those of `submit`.

        Raises:
          ValueError: no setting is named.
          InvalidAccount: the account does not exist.
          AccountNotEmpty: the new state is "closed", but the balance is not 0 or the account has an open hold.
          TooManyLabels: the account would have more than 16 labels, or more than 512 bytes of them.
        """
        leg = legs.update(
            account,
            floor=floor,
            ceiling=ceiling,
            state=state,
            labels=labels,
            velocity=velocity,
            spend_until=spend_until,
        )
        return await TransactionOperations.submit(self, [leg], tx_id=tx_id, timeout_s=timeout_s)

    async def close_account(
        self,
        account: TextLike,
        *,
        sweep_to: TextLike | None = None,
        tx_id: TextLike | None = None,
        timeout_s: float | None = None,
        sweep_expired: bool = False,
    ) -> Transaction:
        """Close an account, so that no money enters or leaves it. `update_account` can open it again.

        With `sweep_to`, the same transaction first moves the balance to that account, and `legs[0].amount` says how
        much that was. The sweep is a transfer like any other: it respects a floor above 0, velocity limits and a
        freeze. Other errors are those of `submit`.

        With `sweep_expired`, the sweep also takes credit whose `spend_until` has passed. If the account has a
        `spend_until`, a first leg lifts it, and the last leg puts it back. The sweep is always `legs[-2]`.

        Raises:
          AccountExpired: the account's `spend_until` has passed, and there is a `sweep_to` but no `sweep_expired`.
          AccountNotEmpty: the balance is not 0, even after the sweep, or a hold from or to the account is open. Nothing
            moved. If holds are open, `metadata` has their sums as `held` and `incoming`.
          InvalidAccount: one of the accounts does not exist.
          AccountNotFound: there is a `sweep_to`, and `account` does not exist. Nothing was sent.
        """
        left_s = countdown(self, timeout_s)
        sweeps = []
        spend_until_ns = None
        if flag("sweep_expired", sweep_expired) and sweep_to is None:
            raise ValueError("sweep_expired needs sweep_to, the account that takes the ended credit")
        if sweep_to is not None:
            current = await run(self, calls.get_account(account, LINEARIZABLE), left_s())
            sweeps = [legs.transfer(account, sweep_to, BALANCE_MAX, currency=current.currency, up_to=True, sweep=True)]
            # Lift `spend_until` even if it has not passed yet, so that a later retry sends the same legs.
            spend_until_ns = current.spend_until_ns if sweep_expired else None
        closing_legs = _closing_legs(account, sweeps, spend_until_ns)
        done = await TransactionOperations.try_submit(self, closing_legs, tx_id=tx_id, timeout_s=left_s())
        if sweep_expired and isinstance(done.error, IdConflict):
            # `spend_until` may have changed since an earlier try, which would explain the conflict. Retry with the
            # recorded value to get the original outcome. The id is already used, so no money can move.
            recorded = await TransactionOperations.get_transaction(self, done.tx_id, timeout_s=left_s())
            if recorded is not None:
                closing_legs = _closing_legs(account, sweeps, recorded.legs[-1].settings.get("spend_until"))
                done = await TransactionOperations.try_submit(self, closing_legs, tx_id=done.tx_id, timeout_s=left_s())
        if isinstance(done.error, AccountNotEmpty):
            with SuppressOwn(BankError):  # the refusal is raised even if this read fails
                _add_holds(done, await run(self, calls.get_balance(account, LINEARIZABLE), left_s()))
        if done.error is not None:
            raise done.error
        return done

    async def get_account(
        self: Client,
        account: TextLike,
        *,
        read: ReadMode | None = None,
        at_least: IntLike | None = None,
        timeout_s: float | None = None,
    ) -> Account:
        """Return an account with its balance and its settings, and with when and how it was opened.

        `read` and `at_least` work as in `get_balance`.

        Raises:
          AccountNotFound: the account does not exist.
        """
        return await run(self, calls.get_account(account, mode_of(self, read, at_least)), timeout_s)

    async def get_balance(
        self,
        account: TextLike,
        *,
        read: ReadMode | None = None,
        at_least: IntLike | None = None,
        timeout_s: float | None = None,
    ) -> Balance:
        """Return the balance of an account, with what is `held`, `incoming` and `available`.

        `read` says how fresh the response must be, and defaults to the client's read mode. `at_least` overrides it: any
        node may then answer once it has applied this log index, such as the `index` of an earlier result. The response
        then reflects that write, unless a restore from a backup has lost it.

        Raises:
          AccountNotFound: the account does not exist.
        """
        # Fast path: a node in this process (`bankd.embedded`) can often return the balance and its log index without a
        # request.
        node = self._options.local_node
        if node is not None and node.inbox is not None and read is None and at_least is None and timeout_s is None:
            is_linearizable = self._options.read is LINEARIZABLE
            if is_linearizable and type(account) is str and (peeked := node.inbox.peek_balance(account)):
                found, index = peeked
                age_ms = 0
                return calls.balance_of(account, found, index, age_ms, LINEARIZABLE)
        return await run(self, calls.get_balance(account, mode_of(self, read, at_least)), timeout_s)

    async def list_accounts(
        self: Client,
        *,
        page_token: TextLike | None = "",
        limit: IntLike = 100,
        system: bool = False,
        read: ReadMode | None = None,
        timeout_s: float | None = None,
        at_index: IntLike | None = None,
        prefix: str = "",
        labels: Mapping[str, TextLike] | None = None,
        at: TimeLike | None = None,
        balances_only: bool = False,
        expires_before: TimeLike | None = None,
    ) -> AccountsPage:
        """Return a page of at most `limit` accounts (1 to 1,000), in byte order of their ids.

        For the next page, pass this page's `next_page_token` as `page_token`, and `prefix` and all other conditions
        again, because the token does not remember them. To begin after a certain account, pass its id as `page_token`.

        With `system`, the page includes the accounts whose ids begin with "@".

        `prefix` selects the accounts whose ids begin with it, and `labels` those that have all of these labels now.

        `expires_before` selects the accounts that are not closed, and whose `spend_until` is at or before that time.
        Accounts that have expired are included. A date means the start of that day in UTC, as for `spend_until`. Like
        `labels`, it goes by the present settings, even with `at` or `at_index`.

        With `at_index`, the page shows the accounts as they were right after that log index. To list all accounts as of
        one moment, pass the `index` of the first page as the `at_index` of all others. `iter_accounts` does this for
        you. Settings are always shown as they are now. `balances_only` leaves out settings and holds.

        With `at`, the page shows the accounts as they were right before that time, as in `trial_balance`, and always
        without settings and holds. Pass the same `at` for every page. If you give both `at` and `at_index`, the earlier
        moment is used.

        Raises:
          BankError: the log has not reached `at_index` (reason "NOT_APPLIED").
        """
        when, mode = _moment_of(self, at, at_index, read, at_least=None)
        after = page_start(page_token)
        call = calls.list_accounts(
            after, limit, system, mode, when, prefix, labels, balances_only=balances_only, expires_before=expires_before
        )
        page = await run(self, call, timeout_s)
        if not (page.accounts or page.more or after):
            warn_of_wildcard(prefix)
        return page

    async def iter_accounts(
        self,
        *,
        after: TextLike = "",
        system: bool = False,
        read: ReadMode | None = None,
        timeout_s: float | None = None,
        prefix: str = "",
        labels: Mapping[str, TextLike] | None = None,
        at: TimeLike | None = None,
        at_index: IntLike | None = None,
        expires_before: TimeLike | None = None,
    ) -> AsyncIterator[Account]:
        """Yield all accounts whose ids follow `after`, as they were when the first page was read.

        The arguments are those of `list_accounts`. Each page has `timeout_s` seconds. With `at` or `at_index`, the
        accounts are those of that moment, without settings and holds, as in `trial_balance`.
        """
        index = at_index
        while True:
            page = await AccountOperations.list_accounts(
                self,
                page_token=after,
                limit=PAGE_RECORDS_MAX,
                system=system,
                read=read,
                timeout_s=timeout_s,
                at_index=index,
                prefix=prefix,
                labels=labels,
                at=at,
                balances_only=at_index is not None,
                expires_before=expires_before,
            )
            for account in page.accounts:
                yield account
            if not page.more:
                return
            after, index = page.next_page_token, page.index

    async def sum_balances(
        self,
        *,
        prefix: str = "",
        labels: Mapping[str, TextLike] | None = None,
        system: bool = False,
        read: ReadMode | None = None,
        at_least: IntLike | None = None,
        timeout_s: float | None = None,
        at: TimeLike | None = None,
        at_index: IntLike | None = None,
        expires_before: TimeLike | None = None,
    ) -> Sums:
        """Return the sum of the balances for each currency, at one log index.

        `prefix`, `labels`, `expires_before` and `system` select accounts as in `list_accounts`. `read` and `at_least`
        work as in `get_balance`. With `system` and no other condition, each sum is 0.

        To show what a customer can spend, use a sum's `available`. Its `balance` includes credit that has expired.

        With `at` or `at_index`, the node adds up the balances of that moment, as in `trial_balance`.
        """
        when, mode = _moment_of(self, at, at_index, read, at_least)
        found = await run(self, calls.sum_balances(prefix, labels, system, mode, when, expires_before), timeout_s)
        if not found.sums:
            warn_of_wildcard(prefix)
        return found

    async def trial_balance(
        self,
        *,
        at: TimeLike | None = None,
        at_index: IntLike | None = None,
        prefix: str = "",
        labels: Mapping[str, TextLike] | None = None,
        read: ReadMode | None = None,
        timeout_s: float | None = None,
        by: Literal["time", "value-date"] = "time",
        timezone: tzinfo | str = UTC,
    ) -> TrialBalance:
        """Return the balances of all accounts at one moment, and their sum for each currency, which is 0.

        The moment is right before the time `at`, or right after the log index `at_index`, or else now. A time is a
        datetime with a time zone, nanoseconds since 1970 UTC, or a date, which means the start of that day in
        `timezone`. If the time is in the future, the result has the present balances, and is `provisional`. Accounts
        that were opened later are left out. `@opening`, which has paid the opening balances, is included.

        With `by="value-date"`, a transfer counts on its value date if it has one, as in `turnover`. Then `at` must be
        the start of a day in `timezone`, and `at_index` leaves out what was recorded later.

        `prefix` and `labels` select accounts as in `list_accounts`, by the labels that they have now. The sums are then
        those of the selected accounts. The result holds all accounts in memory. To avoid that, use `iter_accounts`.

        With `at`, the read is linearizable unless `read` is given. Each page of 1,000 accounts has `timeout_s` seconds.
        For the first page the node may read half of the history, so raise `timeout_s` if the bank has tens of millions
        of transfers.

        Raises:
          BankError: the log has not reached `at_index` (reason "NOT_APPLIED").
        """
        at = start_of_day(at, time_zone(timezone))  # type: ignore[assignment]
        counted_by = one_of("by", by, ("time", "value-date"))
        if counted_by == "value-date":
            if at is None:
                raise ValueError("a trial balance by value date needs at, the first day that does not count")
            # The closing balances of an empty period at `at` are the balances by value date.
            turnover = await TurnoverOperations.turnover(
                self,
                since=at,
                until=at,
                timezone=timezone,
                prefix=prefix,
                at_index=at_index,
                read=read,
                timeout_s=timeout_s,
            )
            accounts = await _accounts_with_closing_balances(self, turnover, prefix, labels, timeout_s)
            result = await _add_up(self, accounts, turnover.index, turnover.provisional, read, timeout_s)
            late_openings = _late_openings(accounts, turnover.since_ns) if labels else turnover.late_openings
            return attrs.evolve(result, by=by, late_openings=late_openings)
        pages = list[AccountsPage]()
        while not pages or pages[-1].more:
            after, index = (pages[-1].next_after, pages[0].index) if pages else ("", at_index)
            when, mode = _moment_of(self, at, index, read, at_least=None)
            call = calls.list_accounts(
                after, PAGE_RECORDS_MAX, system=True, mode=mode, at=when, prefix=prefix, labels=labels,
                balances_only=True,
            )  # fmt: skip
            pages.append(await run(self, call, timeout_s))
        accounts = [account for page in pages for account in page.accounts]
        if not accounts:
            warn_of_wildcard(prefix)
        return await _add_up(self, accounts, pages[0].index, pages[0].provisional, read, timeout_s)


async def _accounts_with_closing_balances(
    client: Client, turnover: Turnover, prefix: str, labels: object, timeout_s: float | None
) -> list[Account]:
    """Return the accounts of a turnover that have these labels, with their closing balances.

    The other fields come from the current list of accounts. They never change, so the node need not read the history.
    """
    balances = {line.account: line.closing_balance for line in turnover.accounts}
    accounts = list[Account]()
    after = ""
    mode = AtLeast(LogIndex(turnover.index))
    while True:
        call = calls.list_accounts(
            after, PAGE_RECORDS_MAX, system=True, mode=mode, prefix=prefix, labels=labels, balances_only=True
        )
        page = await run(client, call, timeout_s)
        accounts += [
            attrs.evolve(
                account, balance=balances[account.account], index=turnover.index, provisional=turnover.provisional
            )
            for account in page.accounts
            if account.account in balances
        ]
        if not page.more:
            return accounts
        after = page.next_after


def _late_openings(accounts: list[Account], at_ns: int) -> tuple[str, ...]:
    """Return the ids of the first accounts that were opened with a balance at or after `at_ns`.

    A turnover cannot filter by labels, so its own `late_openings` may name accounts that the caller did not select.
    """
    late_ids = [one.account for one in accounts if one.initial_balance and one.created_ns >= at_ns]
    return tuple(late_ids[:LATE_OPENINGS_MAX])


async def _add_up(
    client: Client,
    accounts: list[Account],
    index: int,
    provisional: bool,
    read: ReadMode | None,
    timeout_s: float | None,
) -> TrialBalance:
    """Return the trial balance of these accounts. The currencies are read only if an account has a currency code."""
    sums = RunningSums()
    sums.add(accounts)
    # If the caller chose a weaker read mode, the read of the currencies must not need a leader either.
    mode = LINEARIZABLE if read in (None, LINEARIZABLE) else AtLeast(LogIndex(index))
    currencies = await run(client, calls.list_currencies(mode), timeout_s) if sums.has_codes else None
    return TrialBalance(tuple(accounts), sums.sums(currencies or [DEFAULT_CURRENCY]), index, provisional)


def _moment_of(
    client: Client, at: TimeLike | None, at_index: IntLike | None, read: ReadMode | None, at_least: IntLike | None
) -> tuple[Moment, ReadMode]:
    """Return the point in the history that a list or a sum reads, and the read mode. In a `Moment`, 0 means no limit.

    With `at`, the default is a linearizable read, because a node that lags may lack transfers from before that time.
    """
    at_ns = 0 if at is None else max(moment("at", at), 1)  # 0 would mean that there is no time
    mode = read_mode(read, at_least, LINEARIZABLE) if at_ns else mode_of(client, read, at_least)
    if at_index is None:
        return Moment(time_ns=at_ns), mode
    at_index = whole("at_index", at_index)
    if not 0 < at_index < 2**64:
        raise ValueError(f"at_index must be a log index, which is 1 or more, not {at_index}")
    # A weaker read mode could reach a node that has not applied `at_index` yet, so `AtLeast` replaces it.
    if not isinstance(mode, Linearizable):
        mode = AtLeast(LogIndex(at_index))
    return Moment(at_index, at_ns), mode


def _closing_legs(account: TextLike, sweeps: list[Leg], end: TimeLike | None) -> list[Leg]:
    """Return the legs that sweep and close an account.

    If `end` is given, the legs remove the account's `spend_until` for the sweep, and then set it back to `end`.
    """
    if end is None:
        return [*sweeps, legs.update(account, state=AccountState.CLOSED)]
    close = legs.update(account, state=AccountState.CLOSED, spend_until=end)
    return [legs.update(account, spend_until=NEVER), *sweeps, close]


def _add_holds(done: Transaction, balance: Balance) -> None:
    """Add the account's open holds to the error. The ledger records only that the account was not empty."""
    if balance.held or balance.incoming:
        note = f"open holds reserve {balance.held} from it and {balance.incoming} for it, in minor units"
        facts = {"held": str(balance.held), "incoming": str(balance.incoming)}
        add_note(done, note, facts, advice="capture or release them first")


def _opened(done: Transaction, spend_until_ns: int | None) -> Account:
    """Return the account that a transaction of one `open` leg has opened, or raise as `CreateAccount` would."""
    [leg] = done.legs
    if isinstance(done.error, AccountTaken):
        refused = AccountCreated(success=False, index=LogIndex(done.index), repeated=done.repeated)
        raise AccountExists(calls.not_opened(leg.source, refused))
    if done.error is not None:
        raise done.error
    limits = leg.settings.get("velocity", ())
    return Account(
        leg.source,
        balance=0,
        initial_balance=0,
        created_index=done.index,
        created_ns=done.time_ns,
        index=done.index,
        repeated=done.repeated,
        currency=leg.currency,
        exponent=leg.exponent,
        floor=leg.settings.get("floor", 0),
        ceiling=leg.settings.get("ceiling", NO_CEILING),
        state=leg.settings.get("state", AccountState.OPEN),
        labels=leg.settings.get("account_labels", NO_FIELDS),
        velocity=tuple([LimitUse(limit, 0, 0, period_end_ns(limit, done.time_ns)) for limit in limits]),
        spend_until_ns=spend_until_ns,
        expired=has_ended(spend_until_ns or NO_END, done.time_ns),
    )

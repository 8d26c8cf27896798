"""Define the methods for accounts and transfers, once for both clients.

The methods are coroutines. `BankClient` uses them as they are. `SyncBankClient` wraps them in `blocking`, which runs
each in a single step, because its driver blocks on sockets and never waits for an event loop.

So `self` is either client, and a method may use only its `_driver` and `_options`. The classes here are protocols that
the clients satisfy.
"""

from collections.abc import Collection, Iterable
from math import inf
from time import time_ns
from typing import TYPE_CHECKING, Final, Protocol, TypedDict, Unpack, cast

import attrs

from bankd.client.core import calls
from bankd.client.core.arguments import moment, read_mode, seconds, whole
from bankd.client.core.pending import Call
from bankd.client.drivers.base import Driver, T
from bankd.client.options import BATCH_SIZE, ClientOptions
from bankd.client.results import (
    Account,
    AccountsPage,
    Balance,
    ChangesPage,
    Transfer,
    TransferRequest,
    TransfersPage,
)
from bankd.client.watch import OnError, Watch
from bankd.core.ledger.queries import ListTransfers
from bankd.errors import AccountNotFound
from bankd.types import LINEARIZABLE, AccountId, AtLeast, Lease, Linearizable, LogIndex, ReadMode, TransferStatus

if TYPE_CHECKING:
    from datetime import datetime

PAGE_TRANSFERS_MAX: Final = 1000
CALL_S_MIN: Final = 0.001  # the timeout of a further call when the time is up, so that it fails with the right error


class Conditions(TypedDict, total=False):
    """The keyword arguments that select and order the transfers of a history.

    A time is a datetime with a time zone, or nanoseconds since 1970 UTC.
    """

    since: "datetime | int | None"  # recorded at this time or later
    until: "datetime | int | None"  # recorded before this time
    until_index: int  # recorded up to this log index
    statuses: Collection[TransferStatus]  # only transfers with one of these; if empty, all
    text: str  # a part of the memo or of the reference, in upper or lower case
    newest_first: bool
    read: ReadMode | None
    at_least: int | None


class Client(Protocol):
    """The attributes of a client that its methods may use."""

    @property
    def _driver(self) -> Driver: ...

    @property
    def _options(self) -> ClientOptions: ...


class LocalOperations(Client, Protocol):
    """The methods that need no node, and so are the same in both clients."""

    def make_tx_id(self) -> str:
        """Return a new id (a UUIDv7), so that a program can store it before it sends the transfer."""
        return self._driver.make_id()


class BankOperations(Client, Protocol):
    """The methods for accounts and transfers."""

    async def create_account(
        self, account: str, *, initial_balance: int = 0, request_id: str | None = None, timeout_s: float | None = None
    ) -> Account:
        """Open an account with `initial_balance` minor units, and return it as it was opened.

        The same `request_id` always gets the same answer, with `repeated` set from the second call on. Without a
        `request_id` the client makes one.

        Raises:
          AccountExists: another request has opened the account.
          LimitExceeded: the sum of all opening balances would not fit in 64 bits (K9). The request id is used up.
          IdConflict: the request id was used with another account or balance.
          OutcomeUnknown: no answer came, and the account may be open. Call again with the same request id.
        """
        return await _run(self, calls.create_account(account, initial_balance, _id(self, request_id)), timeout_s)

    async def get_account(
        self, account: str, *, read: ReadMode | None = None, at_least: int | None = None, timeout_s: float | None = None
    ) -> Account:
        """Return an account with its balance, and with when and how it was opened.

        `read` and `at_least` work as in `get_balance`.

        Raises:
          AccountNotFound: the account does not exist.
        """
        return await _run(self, calls.get_account(account, _read_mode(self, read, at_least)), timeout_s)

    async def get_balance(
        self, account: str, *, read: ReadMode | None = None, at_least: int | None = None, timeout_s: float | None = None
    ) -> Balance:
        """Return the balance of an account.

        `read` says how fresh the answer must be, and defaults to the client's read mode. `at_least` overrides it: any
        node may then answer once it has applied this log index, such as the `index` of an earlier result.

        Raises:
          AccountNotFound: the account does not exist.
        """
        return await _run(self, calls.get_balance(account, _read_mode(self, read, at_least)), timeout_s)

    async def list_accounts(
        self,
        *,
        after: str = "",
        limit: int = 100,
        system: bool = False,
        read: ReadMode | None = None,
        timeout_s: float | None = None,
        at_index: int | None = None,
    ) -> AccountsPage:
        """Return a page of at most `limit` accounts (1 to 1,000) whose ids follow `after`, in byte order.

        With `system`, the page includes the accounts whose ids begin with "@".

        With `at_index`, it shows the accounts as they were right after that log index. To list all accounts as of one
        moment, pass the `index` of the first page as the `at_index` of all others, and each page's `next_after` as the
        next `after`. `iter_accounts` does this for you.

        Raises:
          BankError: the log has not reached `at_index` (reason "NOT_APPLIED"), or the node is too old to look back
            (reason "PROGRAM_TOO_OLD").
        """
        mode = _read_mode(self, read, None)
        if at_index is not None:
            at_index = whole("at_index", at_index)
            if not 0 < at_index < 2**64:
                raise ValueError(f"at_index must be a log index, which is 1 or more, not {at_index}")
            mode = mode if isinstance(mode, Linearizable | Lease) else AtLeast(LogIndex(at_index))
        return await _run(self, calls.list_accounts(after, limit, system, mode, at_index or 0), timeout_s)

    async def list_transfers(
        self,
        account: str | None = None,
        *,
        limit: int = 100,
        page_token: str = "",
        timeout_s: float | None = None,
        **conditions: Unpack[Conditions],
    ) -> TransfersPage:
        """Return a page of at most `limit` recorded transfers (1 to 1,000), of one account or of all.

        For the next page, pass this page's `next_page_token` and the same conditions. Later pages show nothing that was
        recorded after the first one was read. `iter_transfers` does this for you.

        The conditions are keyword arguments. A time is a datetime with a time zone, or nanoseconds since 1970 UTC.

        - `since` selects transfers recorded at this time or later, and `until` those recorded before this time.
        - `until_index` selects transfers recorded up to this log index.
        - `statuses` selects transfers with one of these statuses.
        - `text` selects transfers whose memo or reference contains this text, in upper or lower case.
        - `newest_first` reverses the order. By default the oldest transfer comes first.
        - `read` and `at_least` work as in `get_balance`. Without them the first page is linearizable, whatever the
          client's read mode is.

        After a node has started, its first query about an account may take some seconds for each million transfers.
        Give it a larger `timeout_s`.

        Raises:
          AccountNotFound: the account does not exist.
        """
        query, mode = _history_query(account, limit, conditions)
        return await _run(self, calls.list_transfers(query, page_token, mode), timeout_s)

    async def get_balance_at(
        self,
        account: str,
        *,
        time: "datetime | int | None" = None,
        index: int | None = None,
        read: ReadMode | None = None,
        timeout_s: float | None = None,
    ) -> Balance:
        """Return the balance that an account had right before `time`, or right after the log index `index`.

        Give exactly one of the two. If the time is in the future by this machine's clock, the result is the present
        balance, and is marked `provisional`.

        The read is linearizable unless `read` is given. It can take as long as `list_transfers`.

        Raises:
          AccountNotFound: the account did not exist then.
          BankError: the log has not reached `index` (reason "NOT_APPLIED").
        """
        if (time is None) is (index is None):
            raise TypeError("give either time or index")
        if index is not None and index < 1:
            raise ValueError(f"index must be 1 or more, not {index}")
        until_ns = None if time is None else moment("time", time)
        is_future = until_ns is not None and until_ns > time_ns()
        conditions = Conditions(until=until_ns, until_index=index or 0, newest_first=True)
        if read is not None:
            conditions["read"] = read
        page = await BankOperations.list_transfers(self, account, limit=1, timeout_s=timeout_s, **conditions)
        found = calls.past_balance(account, page, index, read_mode(read, None, LINEARIZABLE))
        return attrs.evolve(found, provisional=is_future)

    async def list_changes(
        self,
        account: str | None = None,
        *,
        after: str | int | None = None,
        limit: int = 100,
        wait_s: float = 0.0,
        read: ReadMode | None = None,
        timeout_s: float | None = None,
    ) -> ChangesPage:
        """Return a page of at most `limit` changes (1 to 1,000) in log order, of one account or of all.

        A change is an opened account or a decided transfer. The page begins after `after`, which is the `position` of a
        change or of a page, or a log index. 0 is before the first change. Without `after`, the page is empty and has
        the latest position.

        If there is no change yet, the node waits for one for `wait_s` seconds, but at most 30. This wait is added to
        `timeout_s`. `watch_pages` asks for page after page for you.

        Raises:
          AccountNotFound: the account does not exist.
        """
        call = calls.list_changes(account, after, limit, wait_s, _read_mode(self, read, None))
        return await _run(self, call, self._options.limit_s(timeout_s) + wait_s)

    async def transfer(
        self,
        source: str,
        target: str,
        amount: int,
        *,
        tx_id: str | None = None,
        timeout_s: float | None = None,
        memo: str = "",
        reference: str = "",
    ) -> Transfer:
        """Move `amount` minor units from the account `source` to `target`, and return the recorded transfer.

        A transfer takes effect at most once, however often its `tx_id` is sent. Without a `tx_id` the client makes one,
        and keeps it over its own retries. `memo` and `reference` are texts that are stored with the transfer.

        Raises:
          InsufficientFunds: the source has too little. The id is used up.
          InvalidAccount: one of the accounts does not exist. The id is used up.
          LimitExceeded: a balance would not fit in 64 bits. The id is used up.
          IdConflict: the id is recorded with other fields. That first outcome stands.
          OutcomeUnknown: no answer came, and the money may have moved. Send the transfer again with the same id, which
            is in the error's `tx_id`.
        """
        row = calls.transfer_row(source, target, amount, _id(self, tx_id), memo=memo, reference=reference)
        transfer = await self._driver.run_transfer(row, self._options.limit_s(timeout_s))
        if transfer.error is not None:
            raise transfer.error
        return transfer

    async def try_transfer(
        self,
        source: str,
        target: str,
        amount: int,
        *,
        tx_id: str | None = None,
        timeout_s: float | None = None,
        memo: str = "",
        reference: str = "",
    ) -> Transfer:
        """Move money as `transfer` does, but return a failure in `Transfer.error` instead of raising it.

        Raises:
          InvalidArgument: the transfer is invalid whatever the ledger holds, and its id stays unused.
        """
        row = calls.transfer_row(source, target, amount, _id(self, tx_id), memo=memo, reference=reference)
        return await self._driver.run_transfer(row, self._options.limit_s(timeout_s))

    async def reverse(
        self,
        original: str,
        amount: int | None = None,
        *,
        tx_id: str | None = None,
        timeout_s: float | None = None,
        memo: str = "",
        reference: str = "",
    ) -> Transfer:
        """Pay back the transfer with the id `original`, in whole or in part, and return the reversal.

        The reversal is a transfer of its own, with the id `tx_id`. It pays back `amount` minor units, or by default all
        that has not been paid back yet.

        Raises:
          InvalidReversal: less than `amount` is left after other reversals, the original moved no money or is a
            reversal itself, or it has 100 reversals already, which is the limit (K20).
          InsufficientFunds: the account that was paid has too little.
          AccountNotFound: no transfer has the id `original`.
          IdConflict: `tx_id` is recorded with other fields. That first outcome stands.
          OutcomeUnknown: no answer came, and the money may have moved. Call again with the same `tx_id`.
        """
        ends_s = self._driver.now() + self._options.limit_s(timeout_s)
        first = await _run(self, calls.get_transfer_status(original, LINEARIZABLE), timeout_s)
        if amount is None:
            left_s = max(ends_s - self._driver.now(), CALL_S_MIN)
            sent = None if tx_id is None else await BankOperations.get_transfer_status(self, tx_id, timeout_s=left_s)
            amount = first.amount - first.reversed if sent is None else sent.amount  # a retry must ask for the same
        row = calls.reversal_row(first, amount, _id(self, tx_id), memo=memo, reference=reference)
        done = await self._driver.run_transfer(row, max(ends_s - self._driver.now(), CALL_S_MIN))
        if done.error is not None:
            raise calls.reversal_error(first, done.error)
        return done

    async def get_transfer_status(
        self, tx_id: str, *, read: ReadMode | None = None, at_least: int | None = None, timeout_s: float | None = None
    ) -> Transfer | None:
        """Return the transfer that is recorded under `tx_id`, or None if none is committed so far.

        A refused transfer is returned, too, with its refusal in `error`.

        The read is linearizable unless `read` or `at_least` is given, whatever the client's read mode is. A node that
        lags behind would answer None for a payment that took effect, and a program that relied on that would pay twice.
        """
        try:
            return await _run(
                self, calls.get_transfer_status(tx_id, read_mode(read, at_least, LINEARIZABLE)), timeout_s
            )
        except AccountNotFound:
            return None

    async def transfer_many(
        self, transfers: Iterable[TransferRequest], *, batch_size: int = BATCH_SIZE, timeout_s: float | None = None
    ) -> list[Transfer]:
        """Make many transfers, and return one result for each, in order. A failure is in its `Transfer.error`.

        The transfers travel in requests of `batch_size`, several requests at a time. Each request has `timeout_s`
        seconds. The transfers of one request take effect in order, but a retried request may come after a later one.

        Raises:
          InvalidArgument: a transfer is invalid. `metadata["row"]` is its number, counted from 0. If `transfers` is a
            sequence, nothing was sent. An iterator is checked request by request, so earlier transfers may have been
            sent.
        """
        batches = calls.batches(transfers, batch_size, self._driver.make_ids)
        return await self._driver.run_batches(batches, self._options.limit_s(timeout_s))


def begin_watch(
    client: Client,
    driver: Driver,
    account: str | None,
    after: str | int | None,
    read: ReadMode | None,
    timeout_s: float | None,
    duration_s: float | None,
    on_error: OnError | None,
) -> Watch:
    """Make the `Watch` for a call of either client's `watch` or `watch_pages`."""
    ends_at = driver.now() + (inf if duration_s is None else seconds("duration_s", duration_s))
    mode, limit_s = _read_mode(client, read, None), client._options.limit_s(timeout_s)
    return Watch(driver, after, account, mode, limit_s, ends_at, on_error)


def _history_query(account: str | None, limit: int, conditions: Conditions) -> tuple[ListTransfers, ReadMode]:
    if unknown := conditions.keys() - Conditions.__annotations__.keys():
        raise TypeError(f"list_transfers has no argument {min(unknown)!r}")
    until = conditions.get("until")
    query = ListTransfers(
        account=cast("AccountId | None", account),
        since_ns=moment("since", conditions.get("since")),
        until_ns=0 if until is None else max(moment("until", until), 1),  # 0 would mean that there is no end
        until_index=conditions.get("until_index", 0),
        statuses=tuple(conditions.get("statuses", ())),
        text=conditions.get("text", ""),
        newest_first=conditions.get("newest_first", False),
        limit=limit,
    )
    return query, read_mode(conditions.get("read"), conditions.get("at_least"), LINEARIZABLE)


def _id(client: Client, given: str | None) -> str:
    return client._driver.make_id() if given is None else given


def _read_mode(client: Client, read: ReadMode | None, at_least: int | None) -> ReadMode:
    return read_mode(read, at_least, client._options.read)


async def _run(client: Client, call: Call[T], timeout_s: float | None) -> T:
    return await client._driver.run(call, client._options.limit_s(timeout_s))

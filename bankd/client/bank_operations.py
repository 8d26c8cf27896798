"""What programs call, written once for both clients.

The methods below are coroutines, and become methods of the clients: of `BankClient` as they are, and of `SyncBankClient` through
`blocking`, which runs each in a single step, since the coroutines of its driver wait for sockets themselves and never for an event loop.
So `self` is either client. Of it they may use `_driver` and `_options` alone: the classes here are protocols, which the clients fulfil.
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
CALL_S_MIN: Final = 0.001  # for a further call when the time is up: it fails with the right error


class Conditions(TypedDict, total=False):
    """Which transfers a history shows, and in which order. Times are datetimes with a time zone, or nanoseconds since 1970 UTC."""

    since: "datetime | int | None"  # recorded at this time or later
    until: "datetime | int | None"  # recorded before this time
    until_index: int  # recorded up to this log index
    statuses: Collection[TransferStatus]  # one of these; empty: any
    text: str  # a part of the memo or of the reference, in upper or lower case
    newest_first: bool
    read: ReadMode | None
    at_least: int | None


class Client(Protocol):
    """What the methods use of the client that they belong to."""

    @property
    def _driver(self) -> Driver: ...

    @property
    def _options(self) -> ClientOptions: ...


class LocalOperations(Client, Protocol):
    """What needs no node, and so is the same method in both clients."""

    def make_tx_id(self) -> str:
        """A new id (UUIDv7), for callers that must know it before they send."""
        return self._driver.make_id()


class BankOperations(Client, Protocol):
    """Accounts and transfers."""

    async def create_account(
        self, account: str, *, initial_balance: int = 0, request_id: str | None = None, timeout_s: float | None = None
    ) -> Account:
        """Open an account. Without a `request_id` the client makes one. The same one gets the same answer again, with `repeated`.

        Raises:
          AccountExists: another request opened it.
          LimitExceeded: the sum of all opening balances would leave 64 bits (K9); the request id is used up.
          IdConflict: the request id was used with another account or balance.
        """
        return await _run(self, calls.create_account(account, initial_balance, _id(self, request_id)), timeout_s)

    async def get_account(
        self, account: str, *, read: ReadMode | None = None, at_least: int | None = None, timeout_s: float | None = None
    ) -> Account:
        """One account with its opening data. Raises AccountNotFound."""
        return await _run(self, calls.get_account(account, _read_mode(self, read, at_least)), timeout_s)

    async def get_balance(
        self, account: str, *, read: ReadMode | None = None, at_least: int | None = None, timeout_s: float | None = None
    ) -> Balance:
        """One balance. `at_least` asks for an index already seen, and wins over `read`. Raises AccountNotFound."""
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
        """A page of at most `limit` accounts (1 to 1,000) that follow `after`; `system` includes those that begin with "@".

        With `at_index` it has them as they were right after that log index. So for a list of one moment, pass the `index`
        of the first page as the `at_index` of all others, and `next_after` as `after`. `iter_accounts` does this by itself.

        Raises:
          BankError: the log has not reached `at_index` (reason "NOT_APPLIED"), or the node cannot look back ("PROGRAM_TOO_OLD").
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
        """A page of at most `limit` recorded transfers (1 to 1,000), of one account or of all, the oldest first.

        For the next page pass the page's `next_page_token`, and the same conditions. It shows nothing that was recorded after the first page.
        `iter_transfers` does this by itself. The first page is linearizable unless `read` or `at_least` is given here, as `get_transfer_status`.

        The first question about an account after a start of the node may take some seconds for each million transfers: give it a larger `timeout_s`.

        Raises AccountNotFound.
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
        """What an account held right before a time, or right after a log index. Linearizable and slow as `list_transfers`.

        If the time has not come yet by this machine's clock, the result is the balance now, and is `provisional`.

        Raises:
          AccountNotFound: there was no such account yet.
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
        """A page of at most `limit` changes (1 to 1,000) in log order: opened accounts and decided transfers, of one account or of all.

        `after`: the position of a change or of a page, or a log index. 0 is before the first change. Without it the page is empty, and has
        the latest position. If there is no change yet, the node waits for one, for `wait_s` and at most 30 seconds; `timeout_s` does not include
        that. `watch_pages` asks for page after page.

        Raises AccountNotFound.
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
        """Move money, once, however often it is sent. `memo` and `reference` are texts that are kept with the transfer.

        Raises:
          InsufficientFunds, InvalidAccount, LimitExceeded: the ledger refused, and the id is used up.
          IdConflict: the id is recorded with other fields; that first outcome stands.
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
        """As `transfer`, but what would be raised is in `Transfer.error`. Only InvalidArgument is raised."""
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
        """Return the money of the transfer with the id `original`, or `amount` of it, to the account that paid.

        This is a transfer of its own, with the id `tx_id`. Without `amount` it returns all that is left.

        Raises:
          InvalidReversal: less is left, because other reversals were made, or the original moved no money, or it has
            100 reversals already, which is the limit (K20).
          InsufficientFunds: the account that was paid has too little.
          AccountNotFound: there is no such transfer.
          IdConflict: as `transfer`.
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
        """The recorded transfer; None means not committed as of now.

        Linearizable unless `read` or `at_least` is given here, whatever the client's own `read`: a node that lags behind would
        answer None for a payment that took effect, and a program that relies on it would pay twice.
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
        """Move money many times; one result per row, in order, its failure in `Transfer.error`.

        Rows travel in requests of `batch_size`, several at a time; `timeout_s` is for each request.
        Rows of one request take effect in order; a retried request may come after a later one.

        Raises:
          InvalidArgument: a row is invalid, its number from 0 in `metadata["row"]`. Nothing was sent if `transfers` is a
            sequence. The rows of an iterator are checked request by request, and earlier ones may have been sent.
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
    """What both clients do first in `watch_pages`."""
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

"""The async client, for trio and asyncio.

One connection carries the calls of all tasks that share the client. Transfers that arrive while others are in progress travel together,
as columns of one request. The core decides (core.py), the driver does the I/O (aio_driver.py), and the methods are written in
bank_operations.py and cluster_operations.py.
"""

from collections.abc import AsyncIterator, Sequence
from types import TracebackType
from typing import Self, Unpack

from bankd.client.bank_operations import PAGE_TRANSFERS_MAX, BankOperations, Conditions, LocalOperations, begin_watch
from bankd.client.cluster_operations import ClusterOperations
from bankd.client.core.calls import PAGE_ACCOUNTS_MAX
from bankd.client.drivers.aio_driver import AioDriver
from bankd.client.drivers.environment import SYSTEM, Environment
from bankd.client.options import (
    DEFAULT_ENDPOINT,
    IN_FLIGHT_MAX,
    TIMEOUT_S,
    ClientOptions,
    FilePath,
    parse_url,
)
from bankd.client.results import Account, Change, ChangesPage, Transfer
from bankd.client.retry import RetryPolicy
from bankd.client.watch import OnError
from bankd.types import LINEARIZABLE, ReadMode


class BankClient:
    """The client of one cluster for trio and asyncio: the calls of `SyncBankClient`, with `await`.

    Use it in an `async with` block; all tasks of one event loop may share it. `max_in_flight` calls wait for answers at the same time,
    further ones wait until one has ended. `environment` is for programs that make connections in their own way.

    Cancellation: a cancelled call is forgotten and its answer dropped; a write may still take effect,
    once. Give `tx_id` yourself to ask later.
    """

    def __init__(
        self,
        endpoints: str | Sequence[str] = DEFAULT_ENDPOINT,
        *,
        cluster: str | None = None,
        timeout_s: float = TIMEOUT_S,
        retry: RetryPolicy = RetryPolicy(),  # noqa: B008 - a frozen value
        read: ReadMode = LINEARIZABLE,
        max_in_flight: int = IN_FLIGHT_MAX,
        ca: FilePath | None = None,
        certificate: FilePath | None = None,
        key: FilePath | None = None,
        token: str = "",
        environment: Environment = SYSTEM,
    ) -> None:
        """Raises ValueError for an invalid endpoint, limit or certificate. Nothing is connected yet."""
        options = ClientOptions(endpoints, cluster, timeout_s, retry, read, max_in_flight, ca, certificate, key, token)
        self._driver = AioDriver(options, environment)
        self._options = options
        self.cluster = ClusterAdmin(self._driver, options)

    @classmethod
    def from_url(cls, url: str, **overrides: object) -> Self:
        """A client from "bank://h1:7401,h2:7401/main?timeout=2s"; keywords win over the URL. Raises ValueError."""
        return cls(**parse_url(url, **overrides))

    async def __aenter__(self) -> Self:
        await self.open()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self._driver.close()

    async def open(self) -> None:
        """What `async with` does first, for programs with a hook for their start, and one for their end that calls `aclose`.

        Any task of the event loop may open and close. A client that was closed can be opened again.
        """
        await self._driver.open()

    async def aclose(self) -> None:
        """End every waiting call and close the connections. Never hangs; a second time does nothing."""
        await self._driver.close()

    make_tx_id = LocalOperations.make_tx_id
    create_account = BankOperations.create_account
    get_account = BankOperations.get_account
    get_balance = BankOperations.get_balance
    list_accounts = BankOperations.list_accounts
    transfer = BankOperations.transfer
    try_transfer = BankOperations.try_transfer
    transfer_many = BankOperations.transfer_many
    get_transfer_status = BankOperations.get_transfer_status
    reverse = BankOperations.reverse
    list_transfers = BankOperations.list_transfers
    list_changes = BankOperations.list_changes
    get_balance_at = BankOperations.get_balance_at

    async def iter_accounts(
        self, *, after: str = "", system: bool = False, read: ReadMode | None = None, timeout_s: float | None = None
    ) -> AsyncIterator[Account]:
        """All accounts that follow `after`, as they were when the first page was read. `timeout_s` is for each page.

        Raises:
          BankError: the bank changed between two pages, and the node's program cannot look back (reason "PROGRAM_TOO_OLD").
        """
        index = None
        while True:
            page = await self.list_accounts(
                after=after, limit=PAGE_ACCOUNTS_MAX, system=system, read=read, timeout_s=timeout_s, at_index=index
            )
            for account in page.accounts:
                yield account
            if not page.more:
                return
            after, index = page.next_after, page.index

    async def iter_transfers(
        self, account: str | None = None, *, timeout_s: float | None = None, **conditions: Unpack[Conditions]
    ) -> AsyncIterator[Transfer]:
        """All recorded transfers for which the conditions of `list_transfers` hold, page by page. `timeout_s` is for each page."""
        token = ""
        while True:
            page = await self.list_transfers(
                account, limit=PAGE_TRANSFERS_MAX, page_token=token, timeout_s=timeout_s, **conditions
            )
            for transfer in page.transfers:
                yield transfer
            token = page.next_page_token
            if not token:
                return

    async def watch(
        self,
        account: str | None = None,
        *,
        after: str | int | None = None,
        read: ReadMode | None = None,
        timeout_s: float | None = None,
        duration_s: float | None = None,
        on_error: OnError | None = None,
    ) -> AsyncIterator[Change]:
        """Every opened account and decided transfer in log order, of one account or of all, as they come.

        `after`: the `position` of the last change that the program has handled, or a log index; 0 is before the first change. Without it the
        watch begins now. It has no gaps and no repeats, also over lost connections and new leaders, and has a connection of its own.

        It ends after `duration_s`, and never without it. If no node answers the first call within `timeout_s`, that is raised. For an account it
        may take as long as `list_transfers`. Later the watch waits until a node answers, and passes each error to `on_error`.

        A program that leaves the loop early should use `contextlib.aclosing`, so that the connection closes at once.

        Raises AccountNotFound.
        """
        async with self._driver.another() as driver:
            watch = begin_watch(self, driver, account, after, read, timeout_s, duration_s, on_error)
            while (page := await watch.next_page()) is not None:
                for change in page.changes:
                    yield change

    async def watch_pages(
        self,
        account: str | None = None,
        *,
        after: str | int | None = None,
        read: ReadMode | None = None,
        timeout_s: float | None = None,
        duration_s: float | None = None,
        on_error: OnError | None = None,
    ) -> AsyncIterator[ChangesPage]:
        """The changes of `watch`, page by page, for programs that handle many changes together or store where a quiet account was left.

        The `position` of a page is where the next one begins. The first page comes immediately. It may be empty, and so may later ones: one comes
        every 10 seconds, even if nothing has changed.
        """
        async with self._driver.another() as driver:
            watch = begin_watch(self, driver, account, after, read, timeout_s, duration_s, on_error)
            while (page := await watch.next_page()) is not None:
                yield page


class ClusterAdmin:
    """What operators ask. Calls with an `endpoint` go to exactly that node, over a connection of their own."""

    def __init__(self, driver: AioDriver, options: ClientOptions) -> None:
        self._driver = driver
        self._options = options

    node_status = ClusterOperations.node_status
    members = ClusterOperations.members
    digest = ClusterOperations.digest
    statuses = ClusterOperations.statuses
    transfer_leader = ClusterOperations.transfer_leader
    add_node = ClusterOperations.add_node
    promote = ClusterOperations.promote
    remove_node = ClusterOperations.remove_node
    replace_node = ClusterOperations.replace_node
    upgrade = ClusterOperations.upgrade
    snapshot = ClusterOperations.snapshot
    fetch_snapshot = ClusterOperations.fetch_snapshot

"""The blocking client: plain sockets, no event loop, no async library.

The methods are written in bank_operations.py and cluster_operations.py.
"""

from collections.abc import Callable, Iterator, Sequence
from types import TracebackType
from typing import Self, Unpack

from bankd.client.bank_operations import PAGE_TRANSFERS_MAX, BankOperations, Conditions, LocalOperations, begin_watch
from bankd.client.cluster_operations import ClusterOperations
from bankd.client.core.calls import PAGE_ACCOUNTS_MAX
from bankd.client.drivers.base import blocking, run_blocking
from bankd.client.drivers.sync_driver import SyncDriver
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
from bankd.status import SnapshotTaken
from bankd.types import LINEARIZABLE, ReadMode


class SyncBankClient:
    """A client of one cluster. Connects at the first call; use it in a `with` block.

    `endpoints`: host:port, several with commas or in a sequence; any node will do, the client finds
    the leader. `cluster`: refuse to speak to a cluster of another name. `timeout_s` covers all that a call waits for,
    from looking up a name to the last try, and can be given for each.

    `ca`: a PEM file with the CA of the cluster; then the client speaks TLS. `certificate` and `key`, or a `token`, say who the client is.

    Ids are str or UUID, amounts whole numbers of minor units. Every call raises a `BankError`: `InvalidArgument` (nothing was
    sent), `Unavailable` or `DeadlineExceeded` (certainly no effect), and for writes `OutcomeUnknown` (sent, and the answer never
    came: ask `get_transfer_status`, or send again with the same id). An argument of a wrong type is a TypeError.

    Threads may share a client; their calls wait for each other. So may processes that were forked (gunicorn --preload, celery,
    multiprocessing): each has its own connection.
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
    ) -> None:
        """Raises ValueError for an invalid endpoint, limit or certificate. Nothing is connected yet."""
        options = ClientOptions(endpoints, cluster, timeout_s, retry, read, max_in_flight, ca, certificate, key, token)
        self._driver = SyncDriver(options)
        self._options = options
        self.cluster = SyncClusterAdmin(self._driver, options)

    @classmethod
    def from_url(cls, url: str, **overrides: object) -> Self:
        """A client from "bank://h1:7401,h2:7401/main?timeout=2s"; keywords win over the URL. Raises ValueError."""
        return cls(**parse_url(url, **overrides))

    def __enter__(self) -> Self:
        self._driver.open()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        """Close the connections, once no other thread is in a call. A second time does nothing; `with` opens the client again."""
        self._driver.close()

    make_tx_id = LocalOperations.make_tx_id
    create_account = blocking(BankOperations.create_account)
    get_account = blocking(BankOperations.get_account)
    get_balance = blocking(BankOperations.get_balance)
    list_accounts = blocking(BankOperations.list_accounts)
    transfer = blocking(BankOperations.transfer)
    try_transfer = blocking(BankOperations.try_transfer)
    transfer_many = blocking(BankOperations.transfer_many)
    get_transfer_status = blocking(BankOperations.get_transfer_status)
    reverse = blocking(BankOperations.reverse)
    list_transfers = blocking(BankOperations.list_transfers)
    list_changes = blocking(BankOperations.list_changes)
    get_balance_at = blocking(BankOperations.get_balance_at)

    def iter_accounts(
        self, *, after: str = "", system: bool = False, read: ReadMode | None = None, timeout_s: float | None = None
    ) -> Iterator[Account]:
        """All accounts that follow `after`, as they were when the first page was read. `timeout_s` is for each page.

        Raises:
          BankError: the bank changed between two pages, and the node's program cannot look back (reason "PROGRAM_TOO_OLD").
        """
        index = None
        while True:
            page = self.list_accounts(
                after=after, limit=PAGE_ACCOUNTS_MAX, system=system, read=read, timeout_s=timeout_s, at_index=index
            )
            yield from page.accounts
            if not page.more:
                return
            after, index = page.next_after, page.index

    def iter_transfers(
        self, account: str | None = None, *, timeout_s: float | None = None, **conditions: Unpack[Conditions]
    ) -> Iterator[Transfer]:
        """All recorded transfers for which the conditions of `list_transfers` hold, page by page. `timeout_s` is for each page."""
        token = ""
        while True:
            page = self.list_transfers(
                account, limit=PAGE_TRANSFERS_MAX, page_token=token, timeout_s=timeout_s, **conditions
            )
            yield from page.transfers
            token = page.next_page_token
            if not token:
                return

    def watch(
        self,
        account: str | None = None,
        *,
        after: str | int | None = None,
        read: ReadMode | None = None,
        timeout_s: float | None = None,
        duration_s: float | None = None,
        on_error: OnError | None = None,
    ) -> Iterator[Change]:
        """Every opened account and decided transfer in log order, of one account or of all, as they come.

        `after`: the `position` of the last change that the program has handled, or a log index; 0 is before the first change. Without it the
        watch begins now. It has no gaps and no repeats, also over lost connections and new leaders, and has a connection of its own.

        It ends after `duration_s`, and never without it. If no node answers the first call within `timeout_s`, that is raised. For an account it
        may take as long as `list_transfers`. Later the watch waits until a node answers, and passes each error to `on_error`.

        Raises AccountNotFound.
        """
        with self._driver.another() as driver:
            watch = begin_watch(self, driver, account, after, read, timeout_s, duration_s, on_error)
            while (page := run_blocking(watch.next_page())) is not None:
                yield from page.changes

    def watch_pages(
        self,
        account: str | None = None,
        *,
        after: str | int | None = None,
        read: ReadMode | None = None,
        timeout_s: float | None = None,
        duration_s: float | None = None,
        on_error: OnError | None = None,
    ) -> Iterator[ChangesPage]:
        """The changes of `watch`, page by page, for programs that handle many changes together or store where a quiet account was left.

        The `position` of a page is where the next one begins. The first page comes immediately. It may be empty, and so may later ones: one comes
        every 10 seconds, even if nothing has changed.
        """
        with self._driver.another() as driver:
            watch = begin_watch(self, driver, account, after, read, timeout_s, duration_s, on_error)
            while (page := run_blocking(watch.next_page())) is not None:
                yield page


class SyncClusterAdmin:
    """What operators ask. Calls with an `endpoint` go to exactly that node, over a connection of their own."""

    def __init__(self, driver: SyncDriver, options: ClientOptions) -> None:
        self._driver = driver
        self._options = options

    node_status = blocking(ClusterOperations.node_status)
    members = blocking(ClusterOperations.members)
    digest = blocking(ClusterOperations.digest)
    statuses = blocking(ClusterOperations.statuses)
    transfer_leader = blocking(ClusterOperations.transfer_leader)
    add_node = blocking(ClusterOperations.add_node)
    promote = blocking(ClusterOperations.promote)
    remove_node = blocking(ClusterOperations.remove_node)
    replace_node = blocking(ClusterOperations.replace_node)
    upgrade = blocking(ClusterOperations.upgrade)
    snapshot = blocking(ClusterOperations.snapshot)
    _fetch_snapshot = blocking(ClusterOperations.fetch_snapshot)

    def fetch_snapshot(
        self,
        snapshot: SnapshotTaken,
        write: Callable[[bytes], object],
        *,
        endpoint: str,
        offset: int = 0,
        end: int | None = None,
        timeout_s: float | None = None,
    ) -> None:
        async def store(data: bytes) -> None:
            write(data)

        self._fetch_snapshot(snapshot, store, endpoint=endpoint, offset=offset, end=end, timeout_s=timeout_s)

    fetch_snapshot.__doc__ = ClusterOperations.fetch_snapshot.__doc__

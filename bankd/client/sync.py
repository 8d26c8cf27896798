"""Offer the blocking client, which uses plain sockets and needs no event loop or async library.

Most methods are defined in the modules `*_operations`.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from types import TracebackType
from typing import Self, Unpack

from bankd.client.account_operations import AccountOperations
from bankd.client.bank_operations import BankOperations, LocalOperations
from bankd.client.cluster_operations import ClusterOperations
from bankd.client.core.argument_types import IntLike, TextLike, TimeLike
from bankd.client.drivers.base import blocking, run_blocking
from bankd.client.drivers.sync_driver import SyncDriver
from bankd.client.dry_run_operations import DryRunOperations
from bankd.client.history_operations import Conditions, HistoryOperations, begin_watch
from bankd.client.hold_operations import HoldOperations
from bankd.client.hold_results import Hold
from bankd.client.options import (
    DEFAULT_ENDPOINT,
    IN_FLIGHT_MAX,
    TIMEOUT_S,
    ClientOptions,
    FilePath,
    LocalNode,
    parse_url,
)
from bankd.client.results import Account, Change, ChangesPage, Transfer
from bankd.client.retry import RetryPolicy
from bankd.client.statements import StatementOperations
from bankd.client.transaction_operations import TransactionOperations
from bankd.client.watch import OnError
from bankd.core.ledger.queries import PAGE_RECORDS_MAX
from bankd.status import SnapshotTaken
from bankd.types import LINEARIZABLE, LegKind, ReadMode


class SyncBankClient:
    """A blocking client of one cluster. It connects at the first call. Use it in a `with` block, or call `close`.

    Ids are str or UUID, and amounts are whole numbers of minor units. An argument of the wrong type raises TypeError.
    Besides the errors that a method names, every call can raise these kinds of `BankError`:

    - `InvalidArgument`: the request is invalid whatever the ledger holds, and had no effect.
    - `Unavailable`, `Overloaded` or `DeadlineExceeded`: the call certainly had no effect.
    - `NotAllowed`: the client is not authenticated, or may not make this call.
    - `OutcomeUnknown`, only for writes: the write was sent, but no answer came. Ask `get_transfer_status` or
      `get_transaction`, or send it again with the same id.

    Threads may share a client. Their calls run side by side, each on a connection of its own. A client opens at most 16
    of these, and further calls wait for their turn. Forked processes may share a client, too (gunicorn --preload,
    celery, multiprocessing), and each makes its own connections.

    Args:
      endpoints: one host:port, or several, separated by commas or in a sequence. Any node will do, because the client
        finds the leader.
      cluster: the name of the cluster. The client refuses a cluster with another name.
      timeout_s: the default time limit of a call in seconds, from looking up a name to the last try. Each method takes
        a `timeout_s` of its own.
      retry: how often a call is tried, and how long the client waits between the tries.
      read: the default read mode, which says how fresh an answer must be.
      max_in_flight: how many requests may wait for their answers on a connection. A value below 16 also limits the
        connections, so with 1 the calls of threads take turns.
      ca: a PEM file with the CA of the cluster. With it the client speaks TLS.
      certificate: a PEM file with the certificate that says who the client is.
      key: a PEM file with the private key of that certificate.
      token: a token that says who the client is. It is sent only over TLS, or to this machine.
      local_node: a node in this process. `bankd.embedded` passes it.
      id_prefix: what every id that the client makes begins with, at most 64 bytes. It is for a caller that may use only
        such ids. An id that you give is sent as it is.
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
        local_node: LocalNode | None = None,
        id_prefix: str = "",
    ) -> None:
        """Check the arguments, without connecting. Raises ValueError for one that is invalid."""
        options = ClientOptions(
            endpoints, cluster, timeout_s, retry, read, max_in_flight, ca, certificate, key, token, local_node,
            id_prefix=id_prefix,
        )  # fmt: skip
        self._driver = SyncDriver(options)
        self._options = options
        self.cluster = SyncClusterAdmin(self._driver, options)  # the calls for operators

    @classmethod
    def from_url(cls, url: str, **overrides: object) -> Self:
        """Make a client from a URL such as "bank://h1:7401,h2:7401/main?timeout=2s".

        The path is the name of the cluster. The query may set `timeout`, `max_in_flight`, `ca`, `certificate`, `key`
        and `id_prefix`. Keyword arguments are passed to the constructor, and win over the URL.

        Raises:
          ValueError: the URL or one of its settings is invalid.
        """
        return cls(**parse_url(url, **overrides))

    def __enter__(self) -> Self:
        self._driver.open()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        """Close the connections, once no other thread is in a call.

        Closing a closed client does nothing. A `with` block opens it again.
        """
        self._driver.close()

    make_tx_id = LocalOperations.make_tx_id
    make_tx_ids = LocalOperations.make_tx_ids
    create_account = blocking(AccountOperations.create_account)
    create_accounts = blocking(AccountOperations.create_accounts)
    update_account = blocking(AccountOperations.update_account)
    close_account = blocking(AccountOperations.close_account)
    get_account = blocking(AccountOperations.get_account)
    get_balance = blocking(AccountOperations.get_balance)
    list_accounts = blocking(AccountOperations.list_accounts)
    sum_balances = blocking(AccountOperations.sum_balances)
    trial_balance = blocking(AccountOperations.trial_balance)
    transfer = blocking(BankOperations.transfer)
    try_transfer = blocking(BankOperations.try_transfer)
    transfer_many = blocking(BankOperations.transfer_many)
    transfer_columns = blocking(BankOperations.transfer_columns)
    get_transfer_status = blocking(BankOperations.get_transfer_status)
    reverse = blocking(BankOperations.reverse)
    submit = blocking(TransactionOperations.submit)
    try_submit = blocking(TransactionOperations.try_submit)
    submit_many = blocking(TransactionOperations.submit_many)
    dry_run = blocking(DryRunOperations.dry_run)
    get_transaction = blocking(TransactionOperations.get_transaction)
    reverse_transaction = blocking(TransactionOperations.reverse_transaction)
    hold = blocking(HoldOperations.hold)
    capture = blocking(HoldOperations.capture)
    release = blocking(HoldOperations.release)
    get_hold = blocking(HoldOperations.get_hold)
    list_holds = blocking(HoldOperations.list_holds)
    add_currency = blocking(TransactionOperations.add_currency)
    list_currencies = blocking(TransactionOperations.list_currencies)
    close_period = blocking(TransactionOperations.close_period)
    list_closed_periods = blocking(TransactionOperations.list_closed_periods)
    list_transfers = blocking(HistoryOperations.list_transfers)
    list_changes = blocking(HistoryOperations.list_changes)
    get_balance_at = blocking(HistoryOperations.get_balance_at)
    statement = blocking(StatementOperations.statement)

    def iter_accounts(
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
    ) -> Iterator[Account]:
        """Yield all accounts whose ids follow `after`, as they were when the first page was read.

        The arguments are those of `list_accounts`. Each page has `timeout_s` seconds. With `at` or `at_index`, the
        accounts are those of that moment, without settings and holds, as in `trial_balance`.

        Raises:
          BankError: the bank changed between two pages, and the node is too old to look back (reason
            "PROGRAM_TOO_OLD").
        """
        index = at_index
        while True:
            page = self.list_accounts(
                after=after,
                limit=PAGE_RECORDS_MAX,
                system=system,
                read=read,
                timeout_s=timeout_s,
                at_index=index,
                prefix=prefix,
                labels=labels,
                at=at,
                balances_only=at_index is not None,
            )
            yield from page.accounts
            if not page.more:
                return
            after, index = page.next_after, page.index

    def iter_holds(
        self, account: TextLike | None = None, *, read: ReadMode | None = None, timeout_s: float | None = None
    ) -> Iterator[Hold]:
        """Yield all holds that have not ended, from or to one account or of all, in byte order of their ids.

        Each page is of its own moment, and has `timeout_s` seconds. A hold that stays open meanwhile comes exactly
        once. The errors are those of `list_holds`.
        """
        after = ""
        while True:
            page = self.list_holds(account, after=after, limit=PAGE_RECORDS_MAX, read=read, timeout_s=timeout_s)
            yield from page.holds
            after = page.next_after
            if not after:
                return

    def iter_transfers(
        self, account: TextLike | None = None, *, timeout_s: float | None = None, **conditions: Unpack[Conditions]
    ) -> Iterator[Transfer]:
        """Yield all recorded transfers that meet the conditions, of one account or of all.

        The conditions and errors are those of `list_transfers`. Each page has `timeout_s` seconds.
        """
        token = ""
        while True:
            page = self.list_transfers(
                account, limit=PAGE_RECORDS_MAX, page_token=token, timeout_s=timeout_s, **conditions
            )
            yield from page.transfers
            token = page.next_page_token
            if not token:
                return

    def watch(
        self,
        account: TextLike | None = None,
        *,
        after: str | int | None = None,
        read: ReadMode | None = None,
        timeout_s: float | None = None,
        duration_s: float | None = None,
        on_error: OnError | None = None,
        kinds: Collection[LegKind | str] = (),
    ) -> Iterator[Change]:
        """Yield every opened account and decided transfer as it happens, in log order, of one account or of all.

        The watch begins after `after`, which is the `position` of the last change that the program has handled, or a
        log index. 0 is before the first change. Without `after` it begins now. It ends after `duration_s` seconds, or
        never if that is None. With `kinds`, it yields rows of these kinds in place of transfers and captures.

        It has a connection of its own. It has no gaps and no repeats, even across lost connections and new leaders.

        A node must answer the first call within `timeout_s`. For one account, that call can take as long as
        `list_transfers`. After that the watch retries until a node answers, and passes each error to `on_error`.

        Raises:
          AccountNotFound: the account does not exist.
          BankError: no node answered the first call in time, or trying again cannot help.
        """
        with self._driver.another() as driver:
            watch = begin_watch(self, driver, account, after, read, timeout_s, duration_s, on_error, kinds)
            while (page := run_blocking(watch.next_page())) is not None:
                yield from page.changes

    def watch_pages(
        self,
        account: TextLike | None = None,
        *,
        after: str | int | None = None,
        read: ReadMode | None = None,
        timeout_s: float | None = None,
        duration_s: float | None = None,
        on_error: OnError | None = None,
        kinds: Collection[LegKind | str] = (),
    ) -> Iterator[ChangesPage]:
        """Yield the changes of `watch` page by page. The arguments and errors are the same.

        This is for programs that handle many changes together, or that store their position while an account is quiet.
        The `position` of a page is where the next one begins.

        The first page comes immediately, and another at least every 10 seconds, even if nothing has changed. So any
        page may be empty.
        """
        with self._driver.another() as driver:
            watch = begin_watch(self, driver, account, after, read, timeout_s, duration_s, on_error, kinds)
            while (page := run_blocking(watch.next_page())) is not None:
                yield page


class SyncClusterAdmin:
    """The methods for operators, which a client offers as its `cluster` attribute.

    A call with an `endpoint` goes only to that node, over a connection of its own.
    """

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

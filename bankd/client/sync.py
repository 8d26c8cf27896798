"""Offer the blocking client, which uses plain sockets and needs no event loop or async library.

Most methods are defined in the modules `*_operations`.
"""

from collections.abc import Callable, Sequence
from types import TracebackType
from typing import Self

from bankd.client import fast_path
from bankd.client.account_operations import AccountOperations
from bankd.client.backup import SyncBackup
from bankd.client.bank_operations import BankOperations, LocalOperations
from bankd.client.cluster_operations import ClusterOperations
from bankd.client.drivers.sync_driver import SyncDriver
from bankd.client.dry_run_operations import DryRunOperations
from bankd.client.history_operations import HistoryOperations
from bankd.client.hold_operations import HoldOperations
from bankd.client.payments.operations import PaymentOperations
from bankd.client.refunds.operations import RefundOperations
from bankd.client.refunds.preview import RefundPlanOperations
from bankd.client.retry import RetryPolicy
from bankd.client.spending.operations import SpendingOperations
from bankd.client.statement_operations import StatementOperations
from bankd.client.toolkit.blocking import blocking, blocking_iterator
from bankd.client.toolkit.options import (
    DEFAULT_ENDPOINT,
    IN_FLIGHT_MAX,
    TIMEOUT_S,
    ClientOptions,
    FilePath,
    LocalNode,
    parse_url,
)
from bankd.client.toolkit.tokens import hidden, hide_token_in
from bankd.client.transaction_operations import TransactionOperations
from bankd.client.turnover import TurnoverOperations
from bankd.status import SnapshotTaken
from bankd.types import LINEARIZABLE, ReadMode


class SyncBankClient:
    """A blocking client of one cluster. It connects at the first call. Use it in a `with` block, or call `close`.

    The id of a write, `tx_id`, is its idempotency key. Ids are str or UUID, and amounts are whole numbers of minor
    units. An argument of the wrong type raises TypeError. Besides the errors that a method names, every call can raise
    these kinds of `BankError`:

    - `InvalidArgument`: the request is invalid whatever the ledger holds, and had no effect.
    - `Unavailable`, `Overloaded` or `DeadlineExceeded`: the call certainly had no effect.
    - `NotAllowed`: the client is not authenticated, or may not make this call.
    - `OutcomeUnknown`, only for writes: the write was sent, but no response came. Send it again with the same id. A
      read that finds nothing proves nothing, because the write may still be on its way.

    Threads may share a client. Their calls run side by side, each on a connection of its own. A client opens at most 16
    of these, and further calls wait in a queue. Forked processes may share a client, too (gunicorn --preload,
    celery, multiprocessing), and each makes its own connections.

    The client fails over by itself. It leaves a node that has been silent for 2 seconds, even if each call times out or
    is cancelled earlier. With a timeout of 0.2 seconds or more, a program that keeps calling succeeds again within 5
    seconds of the election.

    The logger "bankd.client.outages" warns once when an outage begins (`bank_unavailable`), if your program has set up
    logging. It logs `bank_available` at the level INFO when a call succeeds again. If the cluster had no leader, a
    stale read does not count.

    A signal handler may pay with this client, and close it, even in the middle of a call. A handler's exception, such
    as an alarm's TimeoutError, ends the interrupted call and reaches your program. Treat an interrupted write as
    pending. If the handler raises a `BankError` while a write waits, the write ends with `OutcomeUnknown` instead, so
    that it does not look refused.

    A route of FastAPI can return a result as it is, also inside a dict or a list. The JSON then has amounts as strings.
    If you annotate the route, name the class of the result, or `Any`. Use the result's `to_dict()` for `-> dict`, for
    Django's `JsonResponse` and sessions, for a Flask view, and for the arguments and the result of a Celery task.
    Results can be pickled, as Django's cache does.

    Templates of Django and Jinja see the attributes of a result, so `{% if payment.amount < 0 %}` works. Their filters
    get numbers too, as in `sort(attribute="amount")`, so give them amounts of one currency. For all else, Jinja's
    filters get the values of `to_dict()`, such as a day as a string.

    Args:
      endpoints: one host:port, or several, separated by commas or in a sequence. One is enough, such as that of a load
        balancer, because every node forwards calls. The client looks for the leader on a second connection, and moves
        there only when the leader has responded. If a host name has several addresses, the client tries each until a
        node responds.
      cluster: the name of the cluster. The client refuses a cluster with another name.
      timeout_s: the default time limit of a call in seconds, from looking up a name to the last try. Each method takes
        a `timeout_s` of its own.
      retry: how often a call is tried, and how long the client waits between the tries.
      read: the default read mode, which says how fresh a response must be.
      max_in_flight: how many requests may wait for their responses on a connection. A value below 16 also limits the
        connections, so with 1 the calls of threads run one at a time.
      ca: a PEM file with the CA of the cluster. With it the client speaks TLS.
      certificate: a PEM file with the certificate that says who the client is.
      key: a PEM file with the private key of that certificate.
      token: a token that says who the client is. It is sent only over TLS, or to this machine. A new write with this
        token in an id or a string raises `InvalidArgument`, because the history would keep it forever. To replace the
        token while the program runs, pass a function that returns it. The client calls the function for each new
        connection, and once more when a node refuses the token. It must not be async, and must return quickly, because
        no timeout interrupts it. If it raises, the call raises `NotAllowed` with the reason `TOKEN_UNUSABLE`, or
        `OutcomeUnknown` if a write was already sent. The client hides the token in its variables, so an error tracker
        does not find it in the client's frames.
      local_node: a node in this process. `bankd.embedded` passes it.
      id_prefix: a prefix of at most 64 bytes for every id that the client makes. Set it if the caller's permissions
        allow only ids with this prefix. An id that you give is sent as it is.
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
        token: str | Callable[[], str] = "",
        local_node: LocalNode | None = None,
        id_prefix: str = "",
    ) -> None:
        """Check the arguments, without connecting. Raises ValueError for one that is invalid."""
        token = hidden(token)  # first of all, so that no traceback shows the plain token
        options = ClientOptions(
            endpoints, cluster, timeout_s, retry, read, max_in_flight, ca, certificate, key, token, local_node,
            id_prefix=id_prefix,
        )  # fmt: skip
        self._driver = SyncDriver(options)
        self._options = options
        self.cluster = SyncClusterAdmin(self._driver, options)  # the calls for operators
        self.backup = SyncBackup(options, driver=self._driver)

    @classmethod
    def from_url(cls, url: str, **overrides: object) -> Self:
        """Make a client from a URL such as "bank://h1:7401,h2:7401/main?timeout=2s".

        The path is the name of the cluster. The query may set `timeout`, `max_in_flight`, `ca`, `certificate`, `key`
        and `id_prefix`. Keyword arguments are passed to the constructor, and win over the URL.

        Raises:
          ValueError: the URL or one of its settings is invalid.
        """
        hide_token_in(overrides)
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

        A signal handler may call this. The call that it interrupts then ends, a write perhaps with `OutcomeUnknown`.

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
    transfer = fast_path.transfer
    try_transfer = blocking(BankOperations.try_transfer)
    transfer_many = blocking(BankOperations.transfer_many)
    transfer_columns = blocking(BankOperations.transfer_columns)
    get_transfer_status = blocking(BankOperations.get_transfer_status)
    reverse = blocking(RefundOperations.reverse)
    submit = fast_path.submit
    try_submit = blocking(TransactionOperations.try_submit)
    submit_many = blocking(TransactionOperations.submit_many)
    dry_run = blocking(DryRunOperations.dry_run)
    get_transaction = blocking(TransactionOperations.get_transaction)
    plan_refund = blocking(RefundPlanOperations.plan_refund)
    reverse_transaction = blocking(RefundOperations.reverse_transaction)
    hold = blocking(HoldOperations.hold)
    extend_hold = blocking(HoldOperations.extend_hold)
    capture = blocking(HoldOperations.capture)
    release = blocking(HoldOperations.release)
    get_hold = blocking(HoldOperations.get_hold)
    list_holds = blocking(HoldOperations.list_holds)
    spend = blocking(SpendingOperations.spend)
    try_spend = blocking(SpendingOperations.try_spend)
    waterfall = blocking(SpendingOperations.waterfall)
    try_waterfall = blocking(SpendingOperations.try_waterfall)
    reserve = blocking(SpendingOperations.reserve)
    settle = blocking(SpendingOperations.settle)
    add_currency = blocking(TransactionOperations.add_currency)
    list_currencies = blocking(TransactionOperations.list_currencies)
    close_period = blocking(TransactionOperations.close_period)
    list_closed_periods = blocking(TransactionOperations.list_closed_periods)
    list_transfers = blocking(HistoryOperations.list_transfers)
    list_payments = blocking(PaymentOperations.list_payments)
    get_payment = blocking(PaymentOperations.get_payment)
    plan_undo = blocking(PaymentOperations.plan_undo)
    undo = blocking(PaymentOperations.undo)
    list_changes = blocking(HistoryOperations.list_changes)
    get_balance_at = blocking(HistoryOperations.get_balance_at)
    statement = blocking(StatementOperations.statement)
    turnover = blocking(TurnoverOperations.turnover)
    iter_accounts = blocking_iterator(AccountOperations.iter_accounts)
    iter_holds = blocking_iterator(HoldOperations.iter_holds)
    iter_transfers = blocking_iterator(HistoryOperations.iter_transfers)
    iter_payments = blocking_iterator(PaymentOperations.iter_payments)
    watch = blocking_iterator(HistoryOperations.watch)
    watch_pages = blocking_iterator(HistoryOperations.watch_pages)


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
        # The operation is shared with the async client, so it awaits its callback.
        async def store(data: bytes) -> None:
            write(data)

        self._fetch_snapshot(snapshot, store, endpoint=endpoint, offset=offset, end=end, timeout_s=timeout_s)

    fetch_snapshot.__doc__ = ClusterOperations.fetch_snapshot.__doc__

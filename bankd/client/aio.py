"""Offer the async client, for trio and asyncio.

One connection carries the calls of all tasks that share the client. Transfers and transactions that arrive while others
are in progress travel together, in one request. The core makes the decisions (core/client.py), and the driver does the
I/O (drivers/aio_driver.py). Most methods are defined in the modules `*_operations`.
"""

from collections.abc import Callable, Sequence
from types import TracebackType
from typing import Self

from bankd.client.account_operations import AccountOperations
from bankd.client.backup import Backup
from bankd.client.bank_operations import BankOperations, LocalOperations
from bankd.client.cluster_operations import ClusterOperations
from bankd.client.drivers.aio_driver import AioDriver
from bankd.client.drivers.environment import SYSTEM, Environment
from bankd.client.dry_run_operations import DryRunOperations
from bankd.client.history_operations import HistoryOperations
from bankd.client.hold_operations import HoldOperations
from bankd.client.payments.operations import PaymentOperations
from bankd.client.refunds.operations import RefundOperations
from bankd.client.refunds.preview import RefundPlanOperations
from bankd.client.retry import RetryPolicy
from bankd.client.spending.operations import SpendingOperations
from bankd.client.statement_operations import StatementOperations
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
from bankd.types import LINEARIZABLE, ReadMode


class BankClient:
    """An async client of one cluster, for trio and asyncio.

    It has the arguments, methods and errors of `SyncBankClient`, and its calls are awaited. The additional argument
    `environment` is for programs that make connections in their own way.

    Use it in an `async with` block. All tasks of that event loop may share it. At most `max_in_flight` calls wait for
    their responses at the same time, and further calls wait in a queue.

    A cancelled call is forgotten, and its response is dropped. A cancelled write may still take effect, at most once.
    Give it a `tx_id` of your own, so that you can send it again with the same id.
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
        environment: Environment = SYSTEM,
        local_node: LocalNode | None = None,
        id_prefix: str = "",
    ) -> None:
        """Check the arguments, without connecting. Raises ValueError for one that is invalid."""
        token = hidden(token)
        options = ClientOptions(
            endpoints, cluster, timeout_s, retry, read, max_in_flight, ca, certificate, key, token, local_node,
            id_prefix=id_prefix,
        )  # fmt: skip
        self._environment = environment
        self._set_up(options)

    def _set_up(self, options: ClientOptions) -> None:
        """Create all that depends on the options. toolkit/caller_clients.py also calls this, on a copy of a client."""
        self._driver = AioDriver(options, self._environment)
        self._options = options
        self.cluster = ClusterAdmin(self._driver, options)
        self.backup = Backup(options, driver=self._driver)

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

    async def __aenter__(self) -> Self:
        await self.open()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self._driver.close()

    async def open(self) -> None:
        """Open the client, as `async with` does. It connects at the first call.

        Use this in a program's startup hook, and `aclose` in its shutdown hook. Any task of the event loop may open or
        close the client, and a closed client can be opened again.

        Raises:
          RuntimeError: the client is open already.
        """
        await self._driver.open()

    async def aclose(self) -> None:
        """Close the connections, and end every waiting call with an error.

        A write that was sent raises OutcomeUnknown, and any other call raises Unavailable. This method never hangs.
        Closing a closed client does nothing.
        """
        await self._driver.close()

    make_tx_id = LocalOperations.make_tx_id
    make_tx_ids = LocalOperations.make_tx_ids
    create_account = AccountOperations.create_account
    create_accounts = AccountOperations.create_accounts
    update_account = AccountOperations.update_account
    close_account = AccountOperations.close_account
    get_account = AccountOperations.get_account
    get_balance = AccountOperations.get_balance
    list_accounts = AccountOperations.list_accounts
    sum_balances = AccountOperations.sum_balances
    trial_balance = AccountOperations.trial_balance
    transfer = BankOperations.transfer
    try_transfer = BankOperations.try_transfer
    transfer_many = BankOperations.transfer_many
    transfer_columns = BankOperations.transfer_columns
    get_transfer_status = BankOperations.get_transfer_status
    reverse = RefundOperations.reverse
    submit = TransactionOperations.submit
    try_submit = TransactionOperations.try_submit
    submit_many = TransactionOperations.submit_many
    dry_run = DryRunOperations.dry_run
    get_transaction = TransactionOperations.get_transaction
    plan_refund = RefundPlanOperations.plan_refund
    reverse_transaction = RefundOperations.reverse_transaction
    hold = HoldOperations.hold
    extend_hold = HoldOperations.extend_hold
    capture = HoldOperations.capture
    release = HoldOperations.release
    get_hold = HoldOperations.get_hold
    list_holds = HoldOperations.list_holds
    spend = SpendingOperations.spend
    try_spend = SpendingOperations.try_spend
    waterfall = SpendingOperations.waterfall
    try_waterfall = SpendingOperations.try_waterfall
    reserve = SpendingOperations.reserve
    settle = SpendingOperations.settle
    add_currency = TransactionOperations.add_currency
    list_currencies = TransactionOperations.list_currencies
    close_period = TransactionOperations.close_period
    list_closed_periods = TransactionOperations.list_closed_periods
    list_transfers = HistoryOperations.list_transfers
    list_payments = PaymentOperations.list_payments
    get_payment = PaymentOperations.get_payment
    plan_undo = PaymentOperations.plan_undo
    undo = PaymentOperations.undo
    list_changes = HistoryOperations.list_changes
    get_balance_at = HistoryOperations.get_balance_at
    statement = StatementOperations.statement
    turnover = TurnoverOperations.turnover
    iter_accounts = AccountOperations.iter_accounts
    iter_holds = HoldOperations.iter_holds
    iter_transfers = HistoryOperations.iter_transfers
    iter_payments = PaymentOperations.iter_payments
    watch = HistoryOperations.watch
    watch_pages = HistoryOperations.watch_pages


class ClusterAdmin:
    """The methods for operators, which a client offers as its `cluster` attribute.

    A call with an `endpoint` goes only to that node, over a connection of its own.
    """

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

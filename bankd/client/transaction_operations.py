"""Define the client methods that submit and read transactions, add currencies and close accounting periods.

`BankClient` uses these coroutines as its methods, and `SyncBankClient` wraps them in blocking methods. So `self` is
either client.

`transaction_row` validates and encodes one transaction. `send_row` sends it, perhaps in one request with the
transactions of concurrent callers.
"""

from collections.abc import Iterable, Mapping
from datetime import date
from typing import Protocol

from bankd.client import legs as make_leg
from bankd.client.core import calls, transactions
from bankd.client.core.arguments import read_mode
from bankd.client.operations import Client, id_or_new, mode_of, run
from bankd.client.sending.writes import send_many, send_row
from bankd.client.toolkit.argument_types import IntLike, TextLike
from bankd.client.toolkit.arguments import require_id_beyond_hold
from bankd.client.toolkit.options import BATCH_SIZE
from bankd.client.transaction_results import ClosedPeriod, Transaction, TransactionRequest
from bankd.core.ledger.commands import Leg
from bankd.errors import TransferNotFound
from bankd.types import LINEARIZABLE, Currency, ReadMode


class TransactionOperations(Client, Protocol):
    """The methods for transactions, currencies and closed periods."""

    async def submit(
        self: Client,
        legs: Iterable[Leg],
        *,
        tx_id: TextLike | None = None,
        memo: TextLike = "",
        reference: TextLike = "",
        value_date: date | str | None = None,
        labels: Mapping[str, TextLike] | None = None,
        timeout_s: float | None = None,
    ) -> Transaction:
        """Make an atomic transaction of 1 to 1,000 legs, which `legs` makes, and return it as it was recorded.

        The legs run in order, and all take effect or none. A transaction takes effect at most once, however often its
        idempotency key, `tx_id`, is sent. Without a `tx_id` the client makes one, and keeps it over its own retries.

        Each leg gets the `labels`, and the `memo`, `reference` and `value_date` unless it has its own.

        Raises:
          TransferRefused: a leg was refused, so none took effect. The error's `leg` is its number, counted from 1. Its
            class and its `reason` say why, as for `transfer`. The id is used up, unless a leg only lacks its currency.
          IdConflict: the id is recorded with other fields. That first outcome stands.
          OutcomeUnknown: no response came, and the transaction may have taken effect. Send it again with the same id,
            which is in the error's `tx_id`.
        """
        row = transactions.transaction_row(legs, id_or_new(self, tx_id), memo, reference, value_date, labels)
        if tx_id is None:
            require_id_beyond_hold(transactions.goes_beyond_hold(row.transaction.legs), tx_id)
        transaction = await send_row(self, row, timeout_s)
        if transaction.error is not None:
            raise transaction.error
        return transaction

    async def try_submit(
        self: Client,
        legs: Iterable[Leg],
        *,
        tx_id: TextLike | None = None,
        memo: TextLike = "",
        reference: TextLike = "",
        value_date: date | str | None = None,
        labels: Mapping[str, TextLike] | None = None,
        timeout_s: float | None = None,
    ) -> Transaction:
        """Make a transaction as `submit` does, but return a failure in `Transaction.error` instead of raising it.

        The result is true only if it is `ok`. If its `error` is an `OutcomeUnknown`, it is false, but the money may
        have moved.

        Raises:
          InvalidArgument: the transaction is invalid whatever the ledger holds, and its id stays unused.
        """
        row = transactions.transaction_row(legs, id_or_new(self, tx_id), memo, reference, value_date, labels)
        if tx_id is None:
            require_id_beyond_hold(transactions.goes_beyond_hold(row.transaction.legs), tx_id)
        return await send_row(self, row, timeout_s)

    async def submit_many(
        self: Client,
        requests: Iterable[TransactionRequest],
        *,
        batch_size: IntLike = BATCH_SIZE,
        timeout_s: float | None = None,
    ) -> list[Transaction]:
        """Make many transactions, and return one result for each, in order. A failure is in its `Transaction.error`.

        They travel in requests of at most `batch_size` legs (1 to 1,024), several requests at a time. A transaction
        with more legs has a request of its own. Each request has `timeout_s` seconds. They keep their order as in
        `transfer_many`, and so the call stops sending when a request times out or reaches no leader.

        Raises:
          InvalidArgument: a transaction is invalid. `metadata["row"]` is its number, counted from 0. If `requests` is a
            sequence, nothing was sent. An iterator is checked as it goes, so earlier transactions may have been sent.
        """
        batches = transactions.batches(requests, batch_size, self._driver.make_ids)
        return await send_many(self, batches, timeout_s)

    async def get_transaction(
        self: Client,
        tx_id: TextLike,
        *,
        read: ReadMode | None = None,
        at_least: IntLike | None = None,
        timeout_s: float | None = None,
    ) -> Transaction | None:
        """Return the transaction that is recorded under `tx_id`, or None if none is committed so far.

        A refused one is returned, too. The id of a leg finds its whole transaction, and a transfer is a transaction
        with one leg. As in `get_transfer_status`, the read is linearizable unless `read` or `at_least` is given.

        None proves nothing about a write that got no response. Send that write again with the same id.

        A caller with read prefixes gets only the legs that name one of its accounts. Each has its number in `leg`.
        """
        try:
            return await run(self, calls.get_transaction(tx_id, read_mode(read, at_least, LINEARIZABLE)), timeout_s)
        except TransferNotFound:
            return None

    async def add_currency(
        self,
        code: str,
        *,
        exponent: IntLike,
        default: bool = False,
        tx_id: TextLike | None = None,
        timeout_s: float | None = None,
    ) -> Transaction:
        """Add a currency with `exponent` decimals, in a transaction of one `legs.currency`. Only admins can do this.

        Adding a currency exactly as the bank has it succeeds, and changes nothing. With `default`, the code becomes
        that of the default currency, whose exponent is 2. Other errors are those of `submit`.

        Raises:
          CurrencyExists: the bank has the code with other settings, or the default currency has another code.
        """
        leg = make_leg.currency(code, exponent=exponent, default=default)
        return await TransactionOperations.submit(self, [leg], tx_id=tx_id, timeout_s=timeout_s)

    async def list_currencies(
        self, *, read: ReadMode | None = None, at_least: IntLike | None = None, timeout_s: float | None = None
    ) -> tuple[Currency, ...]:
        """Return all currencies: the default one, whose code may be empty, and then the others as they were added.

        `read` and `at_least` work as in `get_balance`.
        """
        return await run(self, calls.list_currencies(mode_of(self, read, at_least)), timeout_s)

    async def close_period(
        self, day: date | str, *, tx_id: TextLike | None = None, timeout_s: float | None = None
    ) -> Transaction:
        """Close all days up to `day`, or to the end of a month such as "2026-11". The caller must be an admin.

        From then on no statement of these days changes: a leg with a value date on one of them raises `PeriodClosed`.
        This cannot be undone. If the day is closed already, the call succeeds and changes nothing. It is a transaction
        of one `legs.close_period`. Other errors are those of `submit`.

        Raises:
          PeriodNotOver: the day has not ended in every time zone. It can be closed from 12:00 UTC on the next day.
        """
        return await TransactionOperations.submit(self, [make_leg.close_period(day)], tx_id=tx_id, timeout_s=timeout_s)

    async def list_closed_periods(
        self, *, read: ReadMode | None = None, at_least: IntLike | None = None, timeout_s: float | None = None
    ) -> tuple[ClosedPeriod, ...]:
        """Return the closed periods, the oldest first. A value date must be after the `last_day` of the last one.

        `read` and `at_least` work as in `get_balance`.
        """
        return await run(self, calls.list_closed_periods(mode_of(self, read, at_least)), timeout_s)

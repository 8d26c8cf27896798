"""Define the client methods that make transfers, singly or in bulk, and that look a transfer up by its id.

`BankClient` uses these coroutines as its methods, and `SyncBankClient` wraps them in blocking methods. So `self` is
either client.

The request for plain transfers has no fields for a value date, labels, `up_to`, `force` or `to_ceiling`. A transfer
with one of these is sent as a transaction of one leg, which the ledger records in the same way. In both cases
`send_row` may batch the write with the writes of concurrent callers.
"""

from collections.abc import Iterable, Mapping
from datetime import date
from typing import TYPE_CHECKING, Protocol

from bankd.client import legs
from bankd.client.core import calls
from bankd.client.core.arguments import read_mode
from bankd.client.core.transactions import transaction_row
from bankd.client.operations import Client, id_or_new, run
from bankd.client.results import Transfer, TransferRequest
from bankd.client.sending.writes import send_many, send_row
from bankd.client.toolkit.argument_types import IntLike, TextLike
from bankd.client.toolkit.arguments import whole
from bankd.client.toolkit.options import BATCH_SIZE
from bankd.errors import TransferNotFound
from bankd.types import LINEARIZABLE, ReadMode

if TYPE_CHECKING:
    from bankd.client.core.columns.results import TransferResults


class LocalOperations(Client, Protocol):
    """The methods that need no node, and so are the same in both clients."""

    def make_tx_id(self) -> str:
        """Return a new id, which a program can store before it sends the transfer: `id_prefix`, then a UUIDv7."""
        return self._driver.make_id()

    def make_tx_ids(self, count: IntLike) -> list[str]:
        """Return `count` new ids like those of `make_tx_id`, as a column for `transfer_columns`."""
        if (count := whole("count", count)) < 0:
            raise ValueError(f"count must be 0 or more, not {count}")
        return self._driver.make_ids(count)


class BankOperations(Client, Protocol):
    """The methods for transfers."""

    async def transfer(
        self,
        source: TextLike,
        target: TextLike,
        amount: IntLike,
        *,
        tx_id: TextLike | None = None,
        timeout_s: float | None = None,
        memo: TextLike = "",
        reference: TextLike = "",
        currency: str = "",
        value_date: date | str | None = None,
        labels: Mapping[str, TextLike] | None = None,
        up_to: bool = False,
        force: bool = False,
        to_ceiling: bool = False,
    ) -> Transfer:
        """Move `amount` minor units from the account `source` to `target`, and return the recorded transfer.

        A transfer takes effect at most once, however often its idempotency key, `tx_id`, is sent. Without a `tx_id` the
        client makes one, and keeps it over its own retries. `memo` and `reference` are strings that are stored with the
        transfer.

        Both accounts must have the `currency`, or the default currency if it is empty. `up_to` and `force` work as in
        `legs.transfer`, and `value_date` and `labels` as in `submit`. `to_ceiling` moves at most what the target can
        take below its ceiling.

        Raises:
          InsufficientFunds: the source has too little money that is not reserved by holds. The id is used up.
          InvalidAccount: one of the accounts does not exist, is closed (`AccountClosed`), or has another currency
            (`CurrencyMismatch`). The id is used up, unless the call only lacks the `currency` of its accounts.
          LimitExceeded: the target would pass its ceiling (`CeilingExceeded`), a velocity limit refuses
            (`VelocityExceeded`), or a balance would not fit in 64 bits. The id is used up.
          TransferRefused: another rule refuses, as for a frozen account (`AccountFrozen`) or a value date in a closed
            period (`PeriodClosed`). The id is used up. This is also the parent of the three errors above.
          IdConflict: the id is recorded with other fields. That first outcome stands.
          OutcomeUnknown: no response came, and the money may have moved. Send the transfer again with the same id,
            which is in the error's `tx_id`.
        """
        tx_id = id_or_new(self, tx_id)
        # All three flags must be exactly False. Any other value, even 0, goes to `legs.transfer`, which validates it.
        if value_date is None and not labels and up_to is force is to_ceiling is False:
            row = calls.transfer_row(source, target, amount, tx_id, memo=memo, reference=reference, currency=currency)
            transfer = await send_row(self, row, timeout_s)
        else:
            leg = legs.transfer(
                source, target, amount, currency=currency, up_to=up_to, force=force, to_ceiling=to_ceiling
            )
            transaction = transaction_row([leg], tx_id, memo, reference, value_date, labels)
            [transfer] = (await send_row(self, transaction, timeout_s)).legs
        if transfer.error is not None:
            raise transfer.error
        return transfer

    async def try_transfer(
        self,
        source: TextLike,
        target: TextLike,
        amount: IntLike,
        *,
        tx_id: TextLike | None = None,
        timeout_s: float | None = None,
        memo: TextLike = "",
        reference: TextLike = "",
        currency: str = "",
        value_date: date | str | None = None,
        labels: Mapping[str, TextLike] | None = None,
        up_to: bool = False,
        force: bool = False,
        to_ceiling: bool = False,
    ) -> Transfer:
        """Move money as `transfer` does, but return a failure in `Transfer.error` instead of raising it.

        The result is true only if it is `ok`. If its `error` is an `OutcomeUnknown`, it is false, but the money may
        have moved.

        Raises:
          InvalidArgument: the transfer is invalid whatever the ledger holds, and its id stays unused.
        """
        tx_id = id_or_new(self, tx_id)
        if value_date is None and not labels and up_to is force is to_ceiling is False:
            row = calls.transfer_row(source, target, amount, tx_id, memo=memo, reference=reference, currency=currency)
            return await send_row(self, row, timeout_s)
        leg = legs.transfer(source, target, amount, currency=currency, up_to=up_to, force=force, to_ceiling=to_ceiling)
        transaction = transaction_row([leg], tx_id, memo, reference, value_date, labels)
        return (await send_row(self, transaction, timeout_s)).legs[0]

    async def get_transfer_status(
        self,
        tx_id: TextLike,
        *,
        read: ReadMode | None = None,
        at_least: IntLike | None = None,
        timeout_s: float | None = None,
    ) -> Transfer | None:
        """Return the transfer or capture that is recorded under `tx_id`, or None if none is committed so far.

        A refused transfer is returned, too, with its refusal in `error`.

        None proves nothing about a write that got no response, because the write may still be on its way. A program
        that then pays under a new id may pay twice. Send the write again with the same id.

        The read is linearizable unless `read` or `at_least` is given, whatever the client's read mode is. A node that
        lags behind would answer None even for a payment that was acknowledged. With the payment's `index` as
        `at_least`, the read finds it, unless a restore from a backup has lost it.

        Raises:
          NotATransfer: the id belongs to a transaction of several legs, or to a leg that moved no money. Examples are a
            hold, and a transfer with `up_to` that found nothing to move. Use `get_transaction` for these.
        """
        try:
            return await run(self, calls.get_transfer_status(tx_id, read_mode(read, at_least, LINEARIZABLE)), timeout_s)
        except TransferNotFound:
            return None

    async def transfer_many(
        self, transfers: Iterable[TransferRequest], *, batch_size: IntLike = BATCH_SIZE, timeout_s: float | None = None
    ) -> list[Transfer]:
        """Make many transfers, and return one result for each, in order. A failure is in its `Transfer.error`.

        The transfers travel in requests of `batch_size`, several requests at a time. Each request has `timeout_s`
        seconds. With value dates or labels, a request has at most 1,000 transfers.

        The transfers take effect in order, unless a node refuses one request and takes the next, or shuts down. Once a
        request times out or reaches no leader, no other is sent, or sent again. The transfers that were never sent fail
        with `Unavailable` and the reason "NOT_SENT", so an iterator is still read to its end. Repeat the call with the
        same ids.

        Raises:
          InvalidArgument: a transfer is invalid. `metadata["row"]` is its number, counted from 0. If `transfers` is a
            sequence, nothing was sent. An iterator is checked request by request, so earlier transfers may have been
            sent.
        """
        batches = calls.batches(transfers, batch_size, self._driver.make_ids)
        return await send_many(self, batches, timeout_s)

    async def transfer_columns(
        self,
        sources: object,
        targets: object,
        amounts: object,
        *,
        tx_ids: object = None,
        memos: object = None,
        references: object = None,
        reverses: object = None,
        currencies: object = None,
        value_dates: object = None,
        batch_size: IntLike = BATCH_SIZE,
        timeout_s: float | None = None,
    ) -> "TransferResults":
        """Make a transfer for each row of these columns, and return the outcomes as columns. A failure is not raised.

        A column is a list, a numpy array, or a column of pandas, Polars or Arrow. Rows are paired by position. A single
        value in place of a column counts for every row, except in `tx_ids`. Amounts are integers of minor units, and
        the other values are strings. In `memos`, `references`, `reverses`, `currencies` and `value_dates`, a value may
        be missing.

        A value date is a date, a string such as "2026-11-30", or a midnight without a time zone. With value dates, a
        request has at most 1,000 rows.

        Without `tx_ids` the client makes ids, which are in the result. A call that is cancelled or interrupted has no
        result, so only ids that you pass make it safe to repeat such a call.

        All rows are checked before the first is sent, and the async client lets no other task run meanwhile. The rows
        travel in requests of `batch_size`, which may be up to 8,192. Several requests run at a time, and each has
        `timeout_s` seconds. The rows keep their order as in `transfer_many`. If a request fails as a whole, no further
        requests start. The rows of failed and unsent requests are `undecided`.

        Raises:
          TypeError: a value is missing or has another type, such as a float or a Decimal as an amount, or a number as
            an account. The message names its column and its row. Nothing was sent.
          InvalidArgument: a value is invalid, or the columns differ in length or in their pandas indexes. `metadata`
            has the `column`, and the `row`, counted from 0. Nothing was sent.
        """
        from bankd.client.core.columns import batches, reading, results  # late, to keep the start of programs fast

        required = {"sources": sources, "targets": targets, "amounts": amounts}
        others = {"memos": memos, "references": references, "reverses": reverses, "currencies": currencies}
        columns = reading.read_columns({**required, "tx_ids": tx_ids, **others, "value_dates": value_dates})
        requests = batches.batches(columns, batch_size, self._driver.make_ids)
        answers = await send_many(self, requests, timeout_s, batches.PACE)
        return results.TransferResults([batch.transfers for batch in requests], answers)

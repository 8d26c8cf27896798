"""Define the client methods that send a refund: `reverse` and `reverse_transaction`.

`BankClient` uses these coroutines as its methods, and `SyncBankClient` wraps them in blocking methods. So `self` is
either client. requests.py reads the original payment, and works out the legs of the refund.
"""

from collections.abc import Mapping
from datetime import date
from functools import partial
from typing import Protocol

from bankd.client.core import calls
from bankd.client.core.transactions import transaction_row
from bankd.client.operations import Client, countdown, id_or_new, run
from bankd.client.payments.results import Payment
from bankd.client.refunds.requests import WriteFields, amount_to_reverse, id_to_refund, refund_request, reversing_leg
from bankd.client.results import Transfer
from bankd.client.rules.refunds import advice, reversals
from bankd.client.rules.refunds.selection import PayerLike, Refund
from bankd.client.rules.rows import header_of
from bankd.client.sending.writes import send_row
from bankd.client.toolkit.argument_types import IntLike, TextLike
from bankd.client.toolkit.arguments import money
from bankd.client.transaction_operations import TransactionOperations
from bankd.client.transaction_results import Transaction
from bankd.errors import IdConflict, NotATransfer
from bankd.types import LINEARIZABLE, LegKind


class RefundOperations(Client, Protocol):
    """The methods that pay a transfer or a transaction back."""

    async def reverse(
        self,
        original: Transfer | Transaction | Payment | TextLike,
        amount: IntLike | None = None,
        *,
        tx_id: TextLike | None = None,
        timeout_s: float | None = None,
        memo: TextLike = "",
        reference: TextLike = "",
        value_date: date | str | None = None,
        force: bool = False,
        labels: Mapping[str, TextLike] | None = None,
    ) -> Transfer:
        """Pay back the transfer `original`, which is a result or its id, in whole or in part, and return the reversal.

        The reversal is a transfer of its own, with the id `tx_id`. It pays back `amount` minor units, or by default all
        that has not been paid back yet. `original` may be a capture, or one leg of a transaction, such as "order-7#2".
        `value_date`, `labels` and `force` work as in `transfer`. The reversal inherits neither the original's value
        date nor its labels.

        If `original` is a transaction of several legs and there is no `amount`, this does what `reverse_transaction`
        does. It then returns the row with the id `tx_id`, which is of the kind "transaction" if several legs paid back.

        `original` may also be a line that `list_payments` has returned for an account or a prefix. Such a line stands
        for its whole payment if no other account paid more than it got, or if every leg that moved money touches the
        line's accounts. Any other line is only a part, such as one seller's line of an order from two sellers.

        Raises:
          InvalidArgument: `original` is such a part (reason "PART_OF_PAYMENT"), and nothing was sent. To refund the
            part, give `reverse_transaction` the line's `account` or `prefix`.
          InvalidReversal: less than `amount` is left after other reversals, the original moved no money or is a
            reversal itself, or it has 100 reversals already, which is the limit.
          InsufficientFunds: the account that was paid has too little.
          TransferNotFound: no transfer has the id `original`.
          NotATransfer: there is an `amount`, and `original` is a transaction or another kind of leg. To refund a part
            of a transaction, use `reverse_transaction`.
          IdConflict: `tx_id` is recorded with other fields. A call without an `amount` also raises this if `tx_id`
            belongs to a partial reversal and something is still left to pay back.
          OutcomeUnknown: no response came, and the money may have moved. Call again with the same `tx_id`.
        """
        left_s = countdown(self, timeout_s)
        amount = None if amount is None else money("amount", amount)
        original = await id_to_refund(self, original, Refund(amount), tx_id, left_s)
        try:
            transfer = await run(self, calls.get_transfer_status(original, LINEARIZABLE), left_s())
        except NotATransfer as error:
            if amount is not None:
                raise await _with_advice(self, error, amount, left_s()) from None
            transfer = None
        fields = WriteFields(tx_id=tx_id, memo=memo, reference=reference, value_date=value_date, labels=labels)
        if transfer is None:  # `original` is not a single transfer, so refund it as a transaction.
            refund = partial(RefundOperations.reverse_transaction, force=force, **fields)
            return header_of(await refund(self, original, timeout_s=left_s()))
        amount = await amount_to_reverse(self, transfer, amount, tx_id, left_s)
        done = await _send_reversal(self, transfer, amount, force, fields, left_s())
        if done.error is not None:
            raise reversals.with_reversal_limit(transfer, done, done.error)
        return done

    async def reverse_transaction(
        self: Client,
        original: Transfer | Transaction | Payment | TextLike,
        *,
        tx_id: TextLike | None = None,
        memo: TextLike = "",
        reference: TextLike = "",
        timeout_s: float | None = None,
        value_date: date | str | None = None,
        force: bool = False,
        amount: IntLike | None = None,
        labels: Mapping[str, TextLike] | None = None,
        pro_rata: bool = False,
        currency: str | None = None,
        account: TextLike | None = None,
        prefix: str | None = None,
        payer: PayerLike | None = None,
    ) -> Transaction:
        """Pay back the transaction `original`, in whole or in part, and return the reversal.

        By default, this pays back what is left of each transfer and capture, the last one first. To refund less, give
        an `amount`, and name the `payer` who gets it. `plan_refund` shows the result without moving money.

        `original` is a result or its id. An id alone means the whole payment. A line of `list_payments` that `is_part`
        needs `account` or `prefix`.

        The reversal is one transaction with the id `tx_id`. Legs of other kinds, such as `open` or `hold`, are not
        undone, and no hold reopens. `force` works as in `legs.transfer`, and `value_date` and `labels` as in `submit`.
        The reversal inherits neither the original's value date nor its labels. If the `payer` got more in the payment
        than it paid, the reversal gets the label `bankd.refund`, so that lines count it as a refund.

        A retry gets the recorded outcome, also after later refunds. If two partial refunds run at the same time, one
        may be refused although enough is left. Send that refund again with a new id.

        Args:
          amount: the minor units that the payer gets back. Without `pro_rata`, this works in two cases. If all legs
            have one target, the payer's last source gets its money first. If the legs are one waterfall, its last
            target pays back first.
          payer: an account, a list of at most 1,000 accounts, or a `Prefix`. They get exactly `amount` together, or
            nothing moves. A top-up or a bonus that they got in this transaction stays, and so does a refund of an
            earlier payment. Their own money that came back, such as a cashback, lowers the price. Without `payer`, all
            accounts that paid more than they got share `amount`, even a card that only topped the buyer up.
          pro_rata: every leg returns the same fraction of what is left of it, so other payers get their shares, too.
            Each leg and each account is within one minor unit of its exact share.
          currency: the currency of `amount`, with `pro_rata`. It is required if the payer paid in several. Without
            `payer`, it is required if the payment has several.
          account: pay back only the legs from or to this account. `amount` and `pro_rata` then apply to these legs. An
            account whose line stands for the whole payment selects all legs.
          prefix: the same for all accounts whose ids begin with this text.

        Raises:
          InvalidReversal: nothing is left, less than `amount` is left, or the original was refused. It is also raised
            if a leg has 100 reversals already, or without `payer`, if a leg is a reversal itself.
          TransferRefused: another rule refused a leg, such as the floor of an account that was paid. Nothing moved.
          TransferNotFound: no transaction has the id `original`.
          InvalidArgument: nothing was sent, and the `reason` says why. "NOT_A_TRANSACTION": `original` is the id of a
            single leg. "PART_OF_PAYMENT": it is a line that shows only a part. "SEVERAL_TARGETS": `amount` needs
            `pro_rata`. "SEVERAL_CURRENCIES" or "CURRENCY_NOT_PAID": `currency` is missing or wrong.
            "PART_NOT_SEPARABLE": the payment has several currencies, the part's refund would pay an account that is no
            payer, or a payee of the part passed money on outside it. "NOT_A_PAYER": `payer` paid nothing in the legs
            that are selected, and that the caller can see. "PRICE_UNCLEAR": `payer` got money that may or may not
            belong to the price, such as the proceeds of an exchange.
          ValueError: `payer` or `pro_rata` lacks `amount`, `currency` lacks `pro_rata`, `account` and `prefix` are both
            given, or an account or a prefix is empty.
          NotAllowed: the caller is a tenant that does not see all legs. It may give only `amount` and `payer`.
          IdConflict: `tx_id` is recorded with other fields, other legs or another amount. A call without an `amount`
            also raises this if `tx_id` belongs to a partial reversal and something is still left to pay back.
          OutcomeUnknown: no response came, and the money may have moved. Call again with the same `tx_id`.
        """
        left_s = countdown(self, timeout_s)
        refund = Refund.of(amount, pro_rata, currency, account, prefix, payer)
        fields = WriteFields(tx_id=tx_id, memo=memo, reference=reference, value_date=value_date, labels=labels)
        original = await id_to_refund(self, original, refund, tx_id, left_s)

        async def send() -> Transaction:
            request = await refund_request(self, original, refund, force, fields, left_s)
            sent = fields | {"labels": request.labels}
            return await TransactionOperations.try_submit(self, request.legs, timeout_s=left_s(), **sent)

        done = await send()
        # An earlier attempt with this id may have been committed just after `refund_request` looked for it. Building
        # the request again finds that attempt, and repeats its legs.
        if isinstance(done.error, IdConflict):
            done = await send()
        if done.error is not None:
            raise done.error
        return done


async def _send_reversal(
    client: Client, original: Transfer, amount: int, force: bool, fields: WriteFields, timeout_s: float
) -> Transfer:
    tx_id = id_or_new(client, fields["tx_id"])
    source = original.target
    target = original.source
    memo, reference, value_date, labels = fields["memo"], fields["reference"], fields["value_date"], fields["labels"]
    if value_date is None and not labels and force is False:  # A plain transfer can carry all other fields.
        row = calls.transfer_row(
            source, target, amount, tx_id, memo=memo, reference=reference, reverses=original.tx_id,
            currency=original.currency,
        )  # fmt: skip
        return await send_row(client, row, timeout_s)
    transaction = transaction_row([reversing_leg(original, amount, force)], tx_id, memo, reference, value_date, labels)
    return (await send_row(client, transaction, timeout_s)).legs[0]


async def _with_advice(client: Client, error: NotATransfer, amount: int, timeout_s: float) -> NotATransfer:
    """If `reverse` was given the id of a transaction, add advice on how to refund `amount` to the error."""
    if error.metadata.get("kind") != LegKind.TRANSACTION.value:
        return error
    original = await run(client, calls.get_transaction(error.metadata["client_tx_id"], LINEARIZABLE), timeout_s)
    return advice.several_legs(error, original, amount)

"""Define the client method `plan_refund`, which shows what a refund would pay without recording it.

The method builds the same request as the real refund (requests.py), sends it as a dry run, and adds up the legs for
each account. Both the async and the blocking client use this coroutine (client/operations.py).
"""

from collections.abc import Callable, Mapping
from datetime import date
from typing import Any, Protocol, cast

import attrs

from bankd.client.dry_run_operations import DryRunOperations
from bankd.client.operations import Client, countdown
from bankd.client.payments.results import Payment
from bankd.client.refund_plans import BalanceChange, RefundPlan
from bankd.client.refunds.requests import (
    Reversal,
    WriteFields,
    id_to_refund,
    new_reversal,
    refund_transaction,
    refund_transfer,
    reversing_leg,
)
from bankd.client.results import Transfer
from bankd.client.rules.refunds import refusals
from bankd.client.rules.refunds.arguments import LegsLike, PayerLike, Refund
from bankd.client.rules.totals import add_up, has_moved
from bankd.client.toolkit.argument_types import IntLike, TextLike
from bankd.client.toolkit.arguments import text
from bankd.client.toolkit.lookups import ClientLookups
from bankd.client.transaction_results import Transaction, TransactionRequest
from bankd.types import LINEARIZABLE


class RefundPlanOperations(Client, Protocol):
    """The preview of a refund."""

    async def plan_refund(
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
        account: TextLike | None = None,
        prefix: str | None = None,
        payer: PayerLike | None = None,
        legs: LegsLike | None = None,
    ) -> RefundPlan:
        """Return what `reverse_transaction` would pay with these arguments, or raise the error that it would raise.

        Nothing moves, and no id is used up. Nothing is reserved either, so another write can change the result.

        It needs the permissions of `dry_run`. A tenant's plan has only the legs that it can see, and ignores the
        limits of other accounts.
        """
        left_s = countdown(self, timeout_s)
        lookups, dry_runs = ClientLookups(self, left_s), _DryRuns(self, left_s)
        refund = Refund.of(amount, pro_rata, account, prefix, payer, legs)
        fields = WriteFields(tx_id=tx_id, memo=memo, reference=reference, value_date=value_date, labels=labels)
        original = await id_to_refund(lookups, original, refund, tx_id)

        async def send(reversal: Reversal) -> Transaction:
            notes = text("memo", memo), reference, value_date, reversal.labels
            return await dry_runs.send(TransactionRequest(reversal.legs, tx_id, *notes))

        return _plan_of(await refund_transaction(lookups, original, refund, force, fields, send), dry_runs.is_denied)


async def plan_reverse(
    client: Client,
    /,
    original: str,
    amount: int | None = None,
    *,
    tx_id: str | None = None,
    force: bool = False,
    timeout_s: float | None = None,
    **notes: Any,
) -> RefundPlan:
    """Preview `reverse` for one transfer or leg.

    The CLI and the HTTP API need this because they accept the id of a single leg, which `plan_refund` does not.
    """
    left_s = countdown(client, timeout_s)
    lookups, dry_runs = ClientLookups(client, left_s), _DryRuns(client, left_s)
    transfer = await lookups.transfer(original)

    async def send(amount: int) -> Transaction:
        return await dry_runs.send(TransactionRequest([reversing_leg(transfer, amount, force)], tx_id, **notes))

    outcome = await refund_transfer(lookups, transfer, amount, tx_id, send)
    if outcome.error is not None:
        raise refusals.with_reversal_limit(transfer, outcome.legs[0], outcome.error)
    return _plan_of(outcome, dry_runs.is_denied)


async def draft_refund(client: Client, payment: Transaction, refund: Refund) -> Reversal:
    """Return what `reverse_transaction` would send under a new id. The console previews it, and sends exactly that."""
    return await new_reversal(ClientLookups(client, countdown(client, None)), payment, refund, force=False, labels=None)


@attrs.define
class _DryRuns:
    """Takes the place of the write in a refund."""

    _client: Client
    _left_s: Callable[[], float]
    is_denied: bool = False  # The caller lacks the permission to send the last request.

    async def send(self, request: TransactionRequest) -> Transaction:
        """Return the result that the request would have."""
        outcome = await DryRunOperations.dry_run(self._client, [request], read=LINEARIZABLE, timeout_s=self._left_s())
        self.is_denied = outcome.denied
        return cast("Transaction", outcome.results[0])


def _plan_of(outcome: Transaction, is_denied: bool) -> RefundPlan:
    # A retry of a recorded refund would change no balance.
    return RefundPlan(() if outcome.repeated else changes_of(outcome), outcome.legs, outcome.repeated, is_denied)


def changes_of(outcome: Transaction) -> tuple[BalanceChange, ...]:
    """Return how a transaction changes each balance. Within a currency, the account that gets the most comes first."""
    return tuple(
        BalanceChange(name, sums.change(name), sums.currency, sums.exponent)
        for sums in add_up([*filter(has_moved, outcome.legs)])
        for name in sorted(sorted({*sums.got, *sums.paid}), key=sums.change, reverse=True)  # Ties go by id.
    )

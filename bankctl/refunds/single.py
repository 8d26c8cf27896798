"""Run `bankctl reverse ID`, which pays back one transfer, one leg, or a transaction.

The command first looks up the id, `original`. For a transaction it then calls the client's `reverse_transaction`, and
otherwise `reverse`. A `Refund` holds the flags that say how much to pay back, and to whom. wording.py rewords
the client's errors in terms of these flags.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from datetime import date
from functools import partial
from typing import Any, Final

import attrs

from bankctl.errors import CommandFailed, failure_of, message_of, usage
from bankctl.ledger.causes import LOOK_S
from bankctl.ledger.currencies import Currencies, read_amount
from bankctl.ledger.rows import money_of
from bankctl.parsing.slips import refuse_future_dates
from bankctl.payments import transactions
from bankctl.payments.sending import before_sending, id_conflict, was_sent
from bankctl.payments.transfers import find, not_recorded, send_once
from bankctl.refunds.wording import part_flags, plan_listing, rewording, unit_of
from bankctl.session.command_context import CommandContext
from bankd.base.text.money_text import parse_amount, parse_money
from bankd.base.text.shell import shell_command
from bankd.client import Prefix, RefundPlan, Transaction, Transfer
from bankd.client.rules.refunds.arguments import Refund
from bankd.client.rules.refunds.refusals import no_charge
from bankd.client.rules.refunds.retries import recorded_plan
from bankd.client.rules.totals import add_up, has_moved, is_charge
from bankd.client.toolkit.answers import is_repeated
from bankd.client.toolkit.blocking import blocking
from bankd.client.toolkit.causes import beside_balance
from bankd.client.toolkit.reads import plan_reverse
from bankd.errors import BankError, Exit, IdConflict, InsufficientFunds, TransferRefused
from bankd.types import LINEARIZABLE, Currency, HoldState, LegKind

HOLDS_NAMED_MAX: Final = 10  # each in a warning of its own
_FULL_REFUND: Final = Refund()  # No flag limits the amount or selects legs.


def reverse_payment(
    context: CommandContext,
    *,
    original: str,
    amount: str | None,
    payer: tuple[str, ...],
    payer_prefix: str | None,
    pro_rata: bool,
    account: str | None,
    leg: tuple[str, ...],
    prefix: str | None,
    tx_id: str | None,
    memo: str,
    reference: str,
    value_date: date | None,
    allow_future_dates: bool,
    label: Mapping[str, str],
    force: bool,
    dry_run: bool,
) -> Exit:
    """Look up `original`, check the flags against it, and send the refund. With --dry-run, only show its plan.

    `recorded` is what the lookup finds: a transaction, a single transfer, or None. An id that is not recorded takes the
    same path as a transfer.
    """
    payers = Prefix(payer_prefix) if payer_prefix else (payer or None)
    # The amounts are added below, because parsing them needs the currencies of the original.
    refund = Refund(amount=None, pro_rata=pro_rata, account=account, prefix=prefix, payer=payers, legs=leg or None)
    fields: dict[str, Any] = {
        "memo": memo,
        "reference": reference,
        "value_date": value_date,
        "labels": label,
        "force": force,
    }
    refuse_future_dates([value_date], allow_future_dates=allow_future_dates)
    with before_sending("transfer", tx_id):
        recorded = _find_original(context, original, refund)
        if isinstance(recorded, Transaction):
            _refuse_hold(original, recorded)
            if leg:
                refund = attrs.evolve(refund, legs=_read_legs(recorded, refund, leg))
        _check_flags(refund, has_amount=amount is not None)
        if amount is not None:
            unit = _currency_of_retry(context, recorded, refund, amount, tx_id)
            unit = unit or _currency_of_amount(context, original, recorded, refund)
            refund = attrs.evolve(refund, amount=read_amount("--amount", amount, parse_amount, unit, command="reverse"))
        _warn_of_holds(context, original, recorded)
    if not isinstance(recorded, Transaction):
        if dry_run:
            plan = partial(blocking(plan_reverse), context.bank, original, refund.amount, **fields)
            return _show_plan(context, lambda: plan(tx_id=tx_id, timeout_s=context.left_s()))
        return send_once(context, tx_id, partial(_send_transfer, context, original, refund.amount, fields))

    def call[T](method: Callable[..., T], sent_id: str | None) -> T:
        with rewording(recorded, refund):
            return method(original, tx_id=sent_id, timeout_s=context.left_s(), **fields, **refund.given())

    if dry_run:
        return _show_plan(context, partial(call, context.bank.plan_refund, tx_id))
    return transactions.send_transaction(context, tx_id, partial(call, context.bank.reverse_transaction))


def _show_plan(context: CommandContext, make_plan: Callable[[], RefundPlan]) -> Exit:
    try:
        plan = make_plan()
    except IdConflict as error:
        raise id_conflict(error, "transaction") from None
    except TransferRefused as error:
        code = error.metadata.get("currency")
        exponent = Currencies(context).named(code).exponent if code else None
        source = None
        # Today's account does not explain a refusal that was recorded earlier.
        if isinstance(error, InsufficientFunds) and "available" in error.metadata and not is_repeated(error):
            with suppress(BankError, CommandFailed):  # The refusal stands without this detail.
                source = context.bank.get_account(error.metadata["from"], timeout_s=context.at_most_s(LOOK_S))
        # A hold or a floor can make the funds of the source differ from its balance.
        message = message_of(error, exponent, funds_are=beside_balance(source))
        hint = "this was a dry run"
        if is_repeated(error):
            hint += "; this id is recorded as refused, so use a new id to try again"
        raise CommandFailed(attrs.evolve(failure_of(error), message=message, hint=hint)) from None
    context.printer.listing(plan_listing(plan))
    if plan.denied:
        context.printer.warn("this caller may not send this refund")
    return Exit.OK


def _find_original(context: CommandContext, original: str, refund: Refund) -> Transfer | Transaction | None:
    """Look up what is to be reversed. Flags such as --payer select among legs, so they need a whole transaction."""
    if refund == _FULL_REFUND:
        return find(context, original, LINEARIZABLE)
    if (recorded := context.bank.get_transaction(original, timeout_s=context.left_s())) is None:
        raise not_recorded(original, "nothing was sent")
    if recorded.tx_id != original:
        message = f"{original} is one leg, and --payer, --pro-rata, --account, --prefix and --leg need a whole payment"
        raise usage(message, f"name {recorded.tx_id}, or leave these flags out")
    return recorded


def _read_legs(recorded: Transaction, refund: Refund, given: Sequence[str]) -> tuple[str, ...] | dict[str, int]:
    """Return the values of --leg as a list of ids, or with their minor units."""
    # The id of each leg begins with that of the transaction, which may itself contain "=".
    with_amounts = [value.rpartition("=") for value in given if "=" in value.removeprefix(recorded.tx_id)]
    if not with_amounts:
        return tuple(given)
    if len(with_amounts) < len(given):
        raise usage("--leg has an amount for only some legs", "give an amount for each leg, or for none")
    charges = {leg.tx_id: leg for leg in recorded.legs if is_charge(leg) or leg.kind is LegKind.EMPTY}
    amounts: dict[str, int] = {}
    for leg_id, _, amount in with_amounts:
        if leg_id not in charges:
            with rewording(recorded, refund):
                raise no_charge(recorded, leg_id)
        if leg_id in amounts:
            raise usage(f"--leg names {leg_id} twice", "give one amount for each leg")
        unit = Currency(charges[leg_id].currency, charges[leg_id].exponent)
        amounts[leg_id] = read_amount(f"--leg {leg_id}", amount, parse_money, unit, command="reverse")
    if not any(amounts.values()):
        raise usage("each --leg has the amount 0, which moves nothing", "give an amount above 0 for at least one leg")
    return amounts


def _check_flags(refund: Refund, *, has_amount: bool) -> None:
    """Refuse flags that do not go together. The client would refuse them, too, but in the words of Python."""
    flags = part_flags(refund)
    if isinstance(refund.legs, Mapping):
        if others := ["--amount", *flags] if has_amount else flags:
            raise usage("--leg gives the amount of each leg", f"leave out {' and '.join(others)}")
    elif not has_amount and (refund.payer or refund.pro_rata):
        raise usage(f"{flags[0]} needs --amount", "give the amount that the payer gets back")


def _currency_of_retry(
    context: CommandContext, recorded: Transfer | Transaction | None, refund: Refund, amount: str, tx_id: str | None
) -> Currency | None:
    """Return the currency in which --amount repeats the refund that is recorded as `tx_id`, if any.

    In a payment with several currencies, the decimals of another one would make the retry a usage error or a conflict.
    """
    if not tx_id or not isinstance(recorded, Transaction) or len(add_up(recorded.legs)) < 2:
        return None
    if (sent := context.bank.get_transaction(tx_id, timeout_s=context.left_s())) is not None:
        for leg in sent.legs:
            with suppress(ValueError, IdConflict):
                recorded_plan(recorded, attrs.evolve(refund, amount=parse_amount(amount, leg.exponent)), sent)
                return Currency(leg.currency, leg.exponent)
    return None


def _currency_of_amount(
    context: CommandContext, original: str, recorded: Transfer | Transaction | None, refund: Refund
) -> Currency:
    """Return the currency of the recorded payment, or else the bank's only one."""
    if recorded:
        paid = recorded if isinstance(recorded, Transfer) else _paid_leg(original, recorded, refund)
        return Currency(paid.currency, paid.exponent)
    if (only := Currencies(context).only()) is None:
        raise not_recorded(original, "nothing was sent")
    return only


def _paid_leg(original: str, found: Transaction, refund: Refund) -> Transfer:
    """Return the leg whose currency --amount is in."""
    paid = unit_of(found, refund) or next(filter(has_moved, found.legs), None)
    if paid is None or original != found.tx_id:
        hint = f"see: {shell_command('bankctl status', found.tx_id)}"
        raise usage(f"{original} moved no money, and --amount is for a transfer", hint)
    return paid


def _refuse_hold(original: str, recorded: Transaction) -> None:
    if any(leg.tx_id == original and leg.kind is LegKind.HOLD for leg in recorded.legs):
        show = shell_command("bankctl hold show", original)
        hint = f"end it with bankctl hold release, or reverse one of its captures; see: {show}"
        raise usage(f"{original} is a hold, which moves no money", hint)


def _warn_of_holds(context: CommandContext, original: str, recorded: Transfer | Transaction | None) -> None:
    """Warn of the open holds that the transaction of `original` has placed, because a refund does not release them."""
    if isinstance(recorded, Transaction):
        may_have_holds = any(leg.kind is LegKind.HOLD for leg in recorded.legs)
    else:  # If the transfer is one of several legs, another one may be a hold.
        may_have_holds = recorded is not None and recorded.legs > 1
    payment = context.bank.get_payment(original, timeout_s=context.left_s()) if may_have_holds else None
    holds = [hold for hold in payment.holds.values() if hold.state is HoldState.OPEN] if payment else []
    for hold in holds[:HOLDS_NAMED_MAX]:
        release = shell_command(f"{context.options.program} hold release", hold.id)
        held = f"{money_of(hold, hold.held)} of {hold.source} for {hold.target}"
        context.printer.warn(f"the hold {hold.id} stays open, and reserves {held} (to release it: {release})")
    if others := len(holds[HOLDS_NAMED_MAX:]):
        context.printer.warn(f"{others} more holds stay open (bankctl hold list shows them)")


def _send_transfer(
    context: CommandContext, original: str, amount: int | None, fields: Mapping[str, Any], sent_id: str
) -> Transfer:
    """Reverse a transfer. If the ledger refuses, return the recorded refusal. Raise a refusal by the client itself."""
    try:
        return context.bank.reverse(original, amount, tx_id=sent_id, timeout_s=context.left_s(), **fields)
    except TransferRefused as error:
        refused = was_sent(error) and context.bank.get_transfer_status(sent_id, timeout_s=context.left_s())
        if not refused:
            raise
        return attrs.evolve(refused, error=error)

"""`period close` and `currency add`. Neither can be undone, so both can preview their effect with a dry run.

Each command defines a `preview` function, which describes the effect. `should_proceed` calls it only for --dry-run or
--confirm. The change itself is a transaction with one leg.
"""

from datetime import date, timedelta

import attrs

from bankctl.commands.payments.legs import TypedLeg, make_legs
from bankctl.commands.payments.sending import before_sending, id_conflict, refused_before
from bankctl.commands.payments.transactions import send_transaction, try_legs
from bankctl.errors import HINTS_BY_REASON, CommandFailed, Failure, failure_of
from bankctl.ledger.causes import cause
from bankctl.ledger.currencies import Currencies
from bankctl.session.command_context import CommandContext
from bankctl.session.forecast import Forecast, should_proceed
from bankd.client import Leg, Transaction, TransactionRequest, legs
from bankd.errors import Code, Exit, IdConflict
from bankd.types import DEFAULT_CURRENCY, LegKind


def close_period(
    context: CommandContext, *, day: date, tx_id: str | None, dry_run: bool, confirm: bool | None, yes: bool
) -> Exit:
    """Close the books up to and including `day`, so that the ledger refuses value dates on those days."""

    def preview() -> Forecast:
        require_acceptance(context, legs.close_period(day), tx_id)
        if closed_until and day <= closed_until:
            return Forecast(f"All days up to {closed_until} are closed already.", changes=False)
        days = f"the days from {closed_until + timedelta(days=1)}" if closed_until else "all days"
        return Forecast(
            f"This closes {days} up to {day}, and cannot be undone. "
            "A transfer with a value date on one of these days is then refused."
        )

    def send(sent_id: str) -> Transaction:
        return context.bank.close_period(day, tx_id=sent_id, timeout_s=context.left_s())

    closed = context.bank.list_closed_periods(timeout_s=context.left_s())
    closed_until = closed[-1].last_day if closed else None
    if not should_proceed(context, preview, dry_run=dry_run, confirm=confirm, yes=yes):
        return Exit.OK
    if closed_until and day <= closed_until:
        context.printer.warn(f"all days up to {closed_until} are closed already, so this changes nothing")
    return send_transaction(context, tx_id, send)


def add_currency(
    context: CommandContext,
    *,
    code: str,
    exponent: int | None,
    default: bool,
    dry_run: bool,
    confirm: bool | None,
    yes: bool,
) -> Exit:
    """Add a currency with `exponent` decimals, or with `default`, give `code` to the bank's default currency."""

    def preview() -> Forecast:
        [(leg, _)] = built_legs
        require_acceptance(context, leg, None)
        if any(currency.code == code for currency in Currencies(context).existing()):
            return Forecast(f"The bank has {code} already.", changes=False)
        if default:
            return Forecast(
                f"This names the default currency {code}, with {DEFAULT_CURRENCY.exponent} decimals, and cannot be "
                f"undone. All accounts that were opened without a currency then have {code}."
            )
        return Forecast(
            f"This adds the currency {code} with {exponent} decimals, and cannot be undone. Its decimals never change."
        )

    typed = TypedLeg(LegKind.CURRENCY, {"code": code, "exponent": exponent, "default": default})
    built_legs = make_legs(context, "currency add", [typed], None)
    if not should_proceed(context, preview, dry_run=dry_run, confirm=confirm, yes=yes):
        return Exit.OK
    resume_hint = "run the same command again: a currency is added at most once"
    return send_transaction(
        context, None, lambda sent_id: try_legs(context, built_legs, sent_id), resume_hint=resume_hint
    )


def require_acceptance(context: CommandContext, leg: Leg, tx_id: str | None) -> None:
    """Have a node decide the leg in a dry run. Raises CommandFailed or BankError if it would not take effect."""
    with before_sending("transaction", tx_id):
        dry_result = context.bank.dry_run([TransactionRequest([leg], tx_id)], timeout_s=context.left_s())
    if dry_result.denied:
        reason, message = "PERMISSION_DENIED", "this caller may not do this"
        hint = HINTS_BY_REASON[reason].text()
        raise CommandFailed(Failure(Exit.NOT_ALLOWED, Code.PERMISSION_DENIED, reason, message, hint))
    [result] = dry_result.results
    assert isinstance(result, Transaction), "the result of a TransactionRequest"
    if isinstance(result.error, IdConflict):
        raise id_conflict(result.error, "transaction")
    if result.error is not None:
        why = cause(result.legs[0]) or result.error
        failure = attrs.evolve(failure_of(result.error), exit=Exit.REFUSED)
        if result.repeated:
            raise refused_before(failure, f"transaction {result.tx_id} was refused", result.time_ns, f": {why}")
        raise CommandFailed(attrs.evolve(failure, message=f"this would be refused: {why}", hint="nothing was sent"))

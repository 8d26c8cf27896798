"""`reverse`, which has two forms.

`reverse TX_ID` refunds one payment. Without TX_ID, the command refunds a "selection": all payments that match filters
such as --label. Each form refuses the flags of the other.
"""

from collections.abc import Collection
from typing import Any, Final

from bankctl.errors import usage
from bankctl.parsing import read_flags, write_flags
from bankctl.parsing.command import Values, command
from bankctl.parsing.values import check_amount
from bankctl.session.command_context import CommandContext
from bankd.base.terminal.parameters import argument, option
from bankd.errors import Exit

SEE_HELP: Final = "see bankctl reverse --help"
SINGLE_PAYMENT_FLAGS: Final = ("--amount", "--payer", "--payer-prefix", "--pro-rata", "--account", "--leg", "--tx-id")
SELECTION_FLAGS: Final = (
    "--caller", "--since", "--until", "--timezone", "--holds", "--keep-dates", "--allow-several", "--yes",
)  # fmt: skip


def _check_form(given: Collection[str], values: Values) -> None:
    if values["original"] is None:
        _check_selection(given, values)
        return
    _refuse(SELECTION_FLAGS, given, "is for a selection, and TX_ID names one payment")
    for one, other in ("--payer", "--payer-prefix"), ("--account", "--prefix"):
        if one in given and other in given:
            raise usage(f"give {one} or {other}, but not both", SEE_HELP)
    part = next((flag for flag in ("--amount", "--leg") if flag in given), None)
    if part and "--tx-id" not in given and "--dry-run" not in given:
        hint = "choose an id for this refund, such as the number of its ticket, and keep it if you try again"
        raise usage(f"{part} needs --tx-id, because a command that is run again would pay again", hint)


def _check_selection(given: Collection[str], values: Values) -> None:
    if "--reference" not in given and "--label" not in given:
        if "--caller" not in given:
            raise usage("reverse needs TX_ID, or a selection by --reference, --label or --caller", SEE_HELP)
        if "--since" not in given:
            raise usage("--caller alone selects all that this caller has ever paid", "add --since")
    _refuse(SINGLE_PAYMENT_FLAGS, given, "needs TX_ID")
    if "--reference" in given and not values["reference"]:  # It would count as no filter, and so refund more payments.
        raise usage("--reference is empty: perhaps a shell variable is not set", SEE_HELP)


def _refuse(flags: Collection[str], given: Collection[str], why: str) -> None:
    for flag in flags:
        if flag in given:
            raise usage(f"{flag} {why}", SEE_HELP)


def _without(values: Values, flags: Collection[str]) -> dict[str, Any]:
    return {name: value for name, value in values.items() if f"--{name.replace('_', '-')}" not in flags}


@command(
    "reverse",
    examples=(
        "reverse order-7 --amount 12.50 --payer ann --tx-id refund-7",
        "reverse --label job=7 --since 2026-11-01",
    ),
    timeout_for=lambda values, timeout_s: None if values["original"] is None else timeout_s,
    check=_check_form,
)
@argument(
    "original",
    metavar="TX_ID",
    required=False,
    help="the id of a transfer or a capture, of a leg such as order-7#2, or of a whole transaction",
)
@option("--amount", metavar="AMOUNT", type=check_amount, help="return only this much (default: all that is left)")
@option(
    "--payer",
    metavar="ACCOUNT",
    collect=tuple,
    help="with --amount: the account that gets exactly the amount; may be repeated",
)
@option("--payer-prefix", metavar="TEXT", help="like --payer, for all accounts whose id begins with this, such as ann:")
@option("--pro-rata", is_flag=True, help="with --amount: each account that the payer paid returns its share")
@option("--account", metavar="ACCOUNT", help="return only this seller's or payer's part")
@option(
    "--leg",
    metavar="LEG[=AMOUNT]",
    collect=tuple,
    help=(
        "return exactly this amount of a leg; without amounts, these legs count as the whole payment; may be repeated"
    ),
)
@option(
    "--tx-id",
    metavar="ID",
    help="idempotency key: the id of the reversal; --amount and --leg need it (default: a new one)",
)
@option(
    "--prefix",
    metavar="TEXT",
    help=(
        "return only the part of the accounts whose id begins with this; without TX_ID, select their whole "
        "payments, which a tenant must do"
    ),
)
@write_flags.MEMO
@write_flags.REFERENCE.but(help="the reference of the reversal; without TX_ID, select the payments that have it")
@write_flags.VALUE_DATE
@write_flags.ALLOW_FUTURE_DATES
@write_flags.LABEL.but(help="a label of the reversal; without TX_ID, select by it; may be repeated")
@option(
    "--force",
    is_flag=True,
    help="pay back in spite of a floor, ceiling, freeze or velocity limit; needs a manager's permissions",
)
@option(
    "--dry-run",
    is_flag=True,
    help="say what each account would get or pay, or what a selection would reverse, and send nothing",
)
@option("--caller", metavar="NAME", help="select the payments that this caller made")
@read_flags.SINCE
@read_flags.UNTIL
@read_flags.TIMEZONE
@option(
    "--holds", is_flag=True, help="also release the open holds of the selection, and refund the captures of its holds"
)
@option(
    "--keep-dates",
    is_flag=True,
    help="for a selection: date each reversal on the day of its payment, unless that day is closed",
)
@option("--allow-several", is_flag=True, help="reverse a selection that comes from several callers or batches")
@write_flags.YES
def reverse(context: CommandContext, *, original: str | None, reference: str, **values: Any) -> Exit:
    """Refund a payment, a part of it, or many payments.

    Moves money from the account that was paid to the one that paid. The original transfer stays as it is, and `bankctl
    status` shows what was returned of it. All reversals of a transfer together never return more than it moved. Without
    --amount, the command sends and records nothing if nothing is left to return. --amount and --leg need --tx-id, so
    that a command that is run again pays once. A reversal cannot be reversed, so try it with --dry-run first.

    For a whole transaction, one new transaction returns what is left of each of its transfers and captures, last first.
    Its other legs are not undone: its holds stay open, and no hold opens again. With --amount, name the --payer, who
    gets exactly that much. The seller's fees follow. If the payer paid several accounts, choose one with --account or
    --prefix, or all with --pro-rata. A part of any other payment, such as one with a top-up or an exchange, needs
    --leg.

    Without TX_ID, it reverses all payments that match --reference, --label and --caller, between --since and --until.
    It shows their count and total, and asks for confirmation. It takes whole transactions, at most 100,000 legs, and is
    safe to run again. A payment with another reference in a leg, or with a capture of another hold, is left out, and
    listed with the command that refunds its matching legs. The exit code is 1 if some were refused or left out in this
    way, and 3 if none matches. Open holds, and captures that match only through their holds, are left out with a
    warning, unless you give --holds. This form has no time limit unless you give --timeout.
    """
    if original is None:
        from bankctl.refunds.selection import reverse_selected

        return reverse_selected(context, reference=reference or None, **_without(values, SINGLE_PAYMENT_FLAGS))
    from bankctl.refunds.single import reverse_payment

    return reverse_payment(context, original=original, reference=reference, **_without(values, SELECTION_FLAGS))

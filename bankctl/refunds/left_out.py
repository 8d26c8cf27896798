"""List the payments that an undo leaves out, each with the command that refunds its matching legs.

Where the legs allow two readings, the user must choose: the output has a command for each, or one with a gap to fill.
"""

from collections.abc import Iterator, Sequence
from datetime import date
from typing import Final

from bankctl.printing.columns import Row, currency_values
from bankd.base.text.shell import shell_command, shell_word
from bankd.base.text.units import format_money
from bankd.client import Payment, Transfer, UndoPlan
from bankd.client.rules.refunds.shares import left_of
from bankd.client.rules.totals import is_refundable
from bankd.core.labels import OUTBOX_LABELS
from bankd.types import LegKind

LEFT_OUT: Final = "left out"  # the outcome of a matching leg whose payment also has legs that do not match

type Choice = tuple[str, str]  # when to run a command, or "" if it needs no words, and the command


def shared_flags(
    memo: str, value_date: date | None, *, keep_dates: bool, allow_future_dates: bool, force: bool
) -> list[str]:
    """Return the flags that make the refund of a mixed payment like the other reversals. The user fills in DAY."""
    flags = [f"--memo={shell_word(memo)}"] if memo else []
    if value_date or keep_dates:
        flags.append(f"--value-date {value_date or 'DAY'}")
    if allow_future_dates:
        flags.append("--allow-future-dates")
    return [*flags, "--force"] if force else flags


def rows_left_out(
    plan: UndoPlan, payment: Payment, reference: str, program: str, flags: Sequence[str]
) -> Iterator[Row]:
    """Yield a row for each matching leg of a mixed payment. Its cause has the command that undoes the leg."""
    legs = {leg.tx_id: leg for leg in payment.transaction.legs}
    if matching := [legs[leg_id] for leg_id in plan.matching_legs.get(payment.tx_id, ())]:
        # As in the undo's own reversals, the reference and the labels let a search find the refund with its payment.
        labels = [f"--label={shell_word(f'{k}={v}')}" for k, v in payment.labels.items() if k not in OUTBOX_LABELS]
        flags = [*([f"--reference={shell_word(reference)}"] if reference else []), *labels, *flags]
        when, command = _refund_of_legs(payment, matching, program, flags)
        choices = [(when, command)]
        # The transaction's reference may be that of the order, or of some of its legs.
        if reference and payment.transaction.reference == reference:
            whole = _refund_command(program, payment.tx_id, [], flags)
            choices = [
                (f"if {reference} means the whole payment, run", whole),
                (f"if it means only these legs, {when or 'run'}", command),
            ]
        yield from _rows([(leg, left_of(leg)) for leg in matching], choices)
    for hold_id in plan.matching_holds.get(payment.tx_id, ()):
        release = shell_command(f"{program} hold release", hold_id)
        yield from _rows([(legs[hold_id], payment.holds[hold_id].held)], [("", release)])


def _refund_of_legs(payment: Payment, matching: Sequence[Transfer], program: str, flags: Sequence[str]) -> Choice:
    """Return the command for the matching legs.

    A platform that passes a buyer's money on has the same legs as a wallet that is topped up and pays. The buyer must
    get the refund, and the wallet keeps it. So the user gives the amount of each leg that has funded the matching ones.
    """
    ids, sources = {leg.tx_id for leg in matching}, {leg.source for leg in matching}
    others = [leg for leg in payment.transaction.legs if leg.tx_id not in ids and is_refundable(leg)]
    if not (funding := [leg for leg in others if leg.target in sources]):
        return "", _refund_command(program, payment.tx_id, [leg.tx_id for leg in matching], flags)
    legs = [f"{leg.tx_id}={format_money(left_of(leg), leg.exponent)}" for leg in matching]
    legs += [f"{leg.tx_id}=AMOUNT" for leg in funding]
    paid = " and ".join(f"{leg.source} paid {leg.target} in {leg.tx_id}" for leg in funding)
    when = f"replace AMOUNT with what goes back of the money that {paid}, or with 0, and run"
    return when, _refund_command(program, payment.tx_id, legs, flags)


def _refund_command(program: str, tx_id: str, legs: Sequence[str], other_flags: Sequence[str]) -> str:
    looks_like_flag = tx_id.startswith("-")  # Such an id must follow `=` or `--`.
    leg_flag = "--leg=" if looks_like_flag else "--leg "
    flags = " ".join([*(leg_flag + shell_word(leg) for leg in legs), *other_flags, "--tx-id NEW_ID"])
    if looks_like_flag:
        return shell_command(f"{program} reverse {flags}", tx_id)
    return f"{shell_command(f'{program} reverse', tx_id)} {flags}"


def _rows(parts: Sequence[tuple[Transfer, int]], choices: Sequence[Choice]) -> Iterator[Row]:
    """Yield the rows of legs that are undone together. As text, they say who would pay, and end with the commands."""
    cause = "; ".join(f"{when or 'to undo only the matching legs, run'}: {command}" for when, command in choices)
    commands = "".join((f"\n  {when}:" if when else "") + f"\n    {command}" for when, command in choices)
    for place, (leg, amount) in enumerate(parts, 1):
        money = format_money(amount, leg.exponent, leg.currency)
        effect = f"held of {leg.source}" if leg.kind is LegKind.HOLD else f"from {leg.target} back to {leg.source}"
        yield {
            **leg_cells(leg, amount),
            "outcome": LEFT_OUT,
            "reason": None,
            "cause": f"only some legs of its payment match; {cause}",
            "tx_id": None,
            "line": f"  {leg.tx_id}  {money} {effect}" + (commands if place == len(parts) else ""),
        }


def leg_cells(leg: Transfer, amount: int) -> Row:
    cells: Row = {"reverses": leg.tx_id, "from": leg.target, "to": leg.source, "amount": amount}
    return {**cells, **currency_values(leg.currency, leg.exponent)}

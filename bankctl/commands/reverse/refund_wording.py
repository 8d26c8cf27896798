"""Format the plan of a refund, and reword the client's advice for a refused refund with flags and major units.

`bankctl reverse` uses this module. If a refund is ambiguous or impossible, the client's `Adviser` suggests one that
would work, as a Python call. `FlagAdviser` overrides the wording, so that the same advice reads "add --pro-rata".
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Final

import attrs

from bankctl.commands.payments.sending import was_sent
from bankctl.errors import CommandFailed, failure_of, usage
from bankctl.printing.columns import CURRENCY, EXACT_TEXT, MONEY, YES_NO, Column, Row, currency_values
from bankctl.printing.output import Listing, Record
from bankd.base.text.shell import shell_word
from bankd.base.text.units import format_money
from bankd.client import BalanceChange, Prefix, RefundPlan, Transfer
from bankd.client.rules.refunds.advice import Adviser, select_or_advise
from bankd.client.rules.refunds.selection import Refund
from bankd.client.rules.rows import hidden_waterfall_note
from bankd.client.rules.totals import has_moved
from bankd.errors import InvalidArgument, InvalidReversal, NotAllowed

HEAD: Final = (Column("dry_run", YES_NO), Column("repeated", YES_NO), Column("denied", YES_NO))
CHANGES: Final = (Column("account", EXACT_TEXT), Column("amount", MONEY), *CURRENCY)


class FlagAdviser(Adviser):
    """Words advice as edits to the command line, so that the user keeps the other flags, especially --tx-id.

    From the base class, `original` is the transaction to refund, and `given` is the refund that the user asked for.
    """

    preview = "--dry-run"
    reminder = ""  # An edited command line keeps the other arguments anyway.

    def call(self, refund: Refund) -> str:
        """Say which flags to add to the command in order to request `refund`."""
        before = self._flags(self.given)
        return f"add {' '.join(flag for flag in self._flags(refund) if flag not in before)}"

    def call_for_leg(self, leg: Transfer, amount: int, labels: Mapping[str, str]) -> str:
        """Say how to change the command so that it refunds `amount` of one leg."""
        # The names of the given flags other than --amount, without their values.
        unwanted = [flag.replace("=", " ").split()[0] for flag in self._flags(attrs.evolve(self.given, amount=None))]
        steps = [f"name {shell_word(leg.tx_id)} in place of {shell_word(self.original.tx_id)}"]
        if self.given.amount is None:
            steps.append(f"add --amount {format_money(amount, leg.exponent)}")
        steps += [f"add --label {key}={value}" for key, value in labels.items()]
        if unwanted:
            steps.append(f"leave out {' '.join(dict.fromkeys(unwanted))}")
        return ", and ".join(steps)

    def name_payer(self, refund: Refund) -> str:
        return "name it with --payer"

    def money(self, amount: int, unit: Transfer) -> str:
        return format_money(amount, unit.exponent, unit.currency)

    def _flags(self, refund: Refund) -> list[str]:
        """Return the flags that request `refund`, each with its value, as in ["--amount 12.50", "--pro-rata"]."""
        amount = refund.amount and format_money(refund.amount, self.unit(refund).exponent)
        values = [("amount", amount), ("account", refund.account), ("prefix", refund.prefix)]
        if refund.currency is not None:
            values.append(("currency", refund.currency or "default"))
        if isinstance(refund.payer, Prefix):
            values.append(("payer-prefix", refund.payer.prefix))
        else:
            values += [("payer", payer) for payer in refund.payer or ()]
        flags = [_flag_with_value(name, value) for name, value in values if value]
        return [*flags, "--pro-rata"] if refund.pro_rata else flags

    def missing_amount(self) -> CommandFailed:
        """Return the usage error for --payer, --payer-prefix or --pro-rata without --amount."""
        payer = "--payer-prefix" if isinstance(self.given.payer, Prefix) else "--payer"
        return usage(f"{payer if self.given.payer else '--pro-rata'} needs --amount", self.advice(self.given))

    @contextmanager
    def rewording(self) -> Iterator[None]:
        """Reword the errors of a refund, or of its dry run, in terms of bankctl's flags."""
        refund, tx_id = self.given, self.original.tx_id
        try:
            yield
        except InvalidReversal as error:
            # Reword only the client's own refusal of an amount that is more than what is left.
            if was_sent(error) or not error.left:
                raise
            whose = " and ".join(filter(None, [refund.party.name, "this payer" if refund.payer else ""]))
            message = f"only {self.money(error.left, self.unit(refund))} of transaction {tx_id} is left to reverse"
            message += f" for {whose}" if whose else ""
            raise CommandFailed(attrs.evolve(failure_of(error), message=message, hint="nothing was sent")) from None
        except (InvalidArgument, NotAllowed) as error:
            if error.reason == "SEVERAL_TARGETS":
                message = f"transaction {tx_id} paid several accounts, and --amount does not say which one pays back"
                note = hidden_waterfall_note(filter(has_moved, self.original.legs))
                raise usage(message + note, self.advice(refund)) from None
            if error.reason != "NOT_A_TRANSACTION":
                # If the error came from selecting the legs, this raises it again, with advice that names flags.
                select_or_advise(self)
            raise


def _flag_with_value(name: str, value: str) -> str:
    separator = "=" if value[0] == "-" else " "  # After a space, such a value would be taken for a flag.
    return f"--{name}{separator}{shell_word(value)}"


def plan_listing(plan: RefundPlan) -> Listing:
    """Return the output of `reverse --dry-run`: what each account would get or pay."""
    width = max((len(change.account) for change in plan.changes), default=0)
    rows: list[Row] = [
        {
            "account": change.account,
            "amount": change.amount,
            **currency_values(change.currency, change.exponent),
            "line": f"{change.account:{width}}  {_words(change)}",
        }
        for change in plan.changes
    ]
    text = (
        "dry run: this refund was made already, so nothing would move" if plan.repeated else "dry run: nothing was sent"
    )
    head = Record(HEAD, {"dry_run": True, "repeated": plan.repeated, "denied": plan.denied}, text)
    return Listing("changes", CHANGES, rows, lambda row: str(row["line"]), head, is_wide=True)


def _words(change: BalanceChange) -> str:
    if not change.amount:
        return "would pass on all that it gets"
    amount = format_money(abs(change.amount), change.exponent, change.currency)
    return f"would get {amount}" if change.amount > 0 else f"would pay {amount}"

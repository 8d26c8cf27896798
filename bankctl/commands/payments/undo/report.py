"""Say what `reverse` will do with a selection, and what it has done."""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from bankctl.commands.payments.undo.plan import Outcome, Undo
from bankctl.printing.columns import (
    CURRENCY,
    EXACT_TEXT,
    INT,
    MONEY,
    TEXT,
    WORD,
    YES_NO,
    Column,
    Row,
    currency_values,
    to_the_millisecond,
)
from bankctl.printing.output import Listing, Record
from bankd.base.text.units import format_money

COUNTS: Final = {outcome: Column(outcome.value.replace(" ", "_"), INT) for outcome in Outcome}
HEAD: Final = (Column("dry_run", YES_NO), *COUNTS.values())
# A row for each leg of a reversal. All legs of one reversal have the same outcome.
LEGS: Final = (
    Column("reverses", EXACT_TEXT),
    Column("from", EXACT_TEXT),
    Column("to", EXACT_TEXT),
    Column("amount", MONEY),
    Column("outcome", WORD),
    Column("reason", WORD, aside=True),
    Column("cause", TEXT, aside=True),
    Column("tx_id", EXACT_TEXT, "TX ID", aside=True),
    *CURRENCY,
)


def payments_text(count: int) -> str:
    return "1 payment" if count == 1 else f"{count:,} payments"


def summary(undos: Sequence[Undo]) -> Iterator[str]:
    """Yield the period of the originals, and the count and total for each outcome."""
    if not undos:
        yield "no payment matches"
        return
    times = [undo.original.time_ns for undo in undos]
    yield f"{payments_text(len(undos))} from {to_the_millisecond(min(times))} to {to_the_millisecond(max(times))}"
    for outcome in Outcome:
        if some := [undo for undo in undos if undo.outcome is outcome]:
            yield f"{outcome}: {payments_text(len(some))}, total {_total(some)}"


def listing(undos: Sequence[Undo], *, dry_run: bool) -> Listing:
    """Return the result. As text it has a line only for each refused reversal."""
    counts = Counter(undo.outcome for undo in undos)
    row = {"dry_run": dry_run, **{column.key: counts[outcome] for outcome, column in COUNTS.items()}}
    lines = ["dry run: nothing was sent", *summary(undos)] if dry_run else summary(undos)
    rows = (leg for undo in undos for leg in _rows(undo))
    head = Record(HEAD, row, "\n".join(lines))
    return Listing("reversals", LEGS, rows, lambda leg: str(leg["line"]), head, is_wide=True)


def _total(undos: Iterable[Undo]) -> str:
    totals = Counter[tuple[str, int]]()
    for undo in undos:
        for paid in undo.payments:
            totals[paid.currency, paid.exponent] += undo.amount_of(paid)
    return " and ".join(format_money(total, exponent, code) for (code, exponent), total in sorted(totals.items()))


def _rows(undo: Undo) -> Iterator[Row]:
    for place, paid in enumerate(undo.payments):
        yield {
            "reverses": paid.tx_id,
            "from": paid.target,
            "to": paid.source,
            "amount": undo.amount_of(paid),
            "outcome": undo.outcome.value,
            "reason": undo.reason or None,
            "cause": undo.cause or None,
            "tx_id": undo.recorded_id or None,
            **currency_values(paid.currency, paid.exponent),
            "line": _refusal(undo) if undo.outcome is Outcome.REFUSED and place == 0 else "",
        }


def _refusal(undo: Undo) -> str:
    why = f"{undo.reason}: {undo.cause}" if undo.cause else undo.reason
    return f"  {undo.original.tx_id}  {_total([undo])}  {why}"

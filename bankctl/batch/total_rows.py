"""Find the totals and subtotals among the rows of a file, by their names and amounts. This module does no I/O.

A spreadsheet saves a total like any other row, so it would open an account with money, or pay one. But a real account
may have such a name, too. So the result is a `Doubt`, and `doubtful_rows` decides.

| the name | is a total if its amount is the sum | with another amount |
|---|---|---|
| a word such as `Subtotal` | of two or more rows right above or below it, or of all rows | gets a warning |
| a label such as `North Total` | of all rows up to the previous or the next total | is an ordinary row |

These sums leave out the other totals. A label needs more evidence, because `Total Fitness` has the same form. So a
label that is the only total in its file gets a warning, too.
"""

import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Sequence
from itertools import accumulate
from typing import Final, NamedTuple

from bankctl.batch.account_file import NewAccount
from bankctl.batch.layout import IS_TOTAL, TOTAL
from bankctl.batch.payment import Payment
from bankctl.batch.source.doubts import Cause, Doubt

ROWS_MIN: Final = 2  # that a total adds up. Two real accounts often have the same amount.

_WORD: Final = re.compile(
    rf"(?:{TOTAL.pattern}|(?:sub|grand|sous)[-_ ]?totals?|total (?:général|general|geral|result)|totale complessivo"
    r"|(?:gesamt|teil)?ergebnis|(?:gesamt|zwischen|teil|end)summe|gesamtbetrag|insgesamt|eindtotaal"
    r"|totalt|(?:del|total)?summa|i alt|yhteensä|razem|ogółem|celkem|összesen|(?:ara |genel )?toplam"
    r"|итого?|всего|[合小总総總][计計]|[합소총]계):?",
    re.IGNORECASE,
)
_LABEL: Final = re.compile(rf"{_WORD.pattern} .+|.+ {_WORD.pattern}", re.IGNORECASE)


class _Row(NamedTuple):
    line: int
    name: str
    amount: int


def totals_among_accounts(
    accounts: Sequence[NewAccount], existing: Callable[[Collection[str]], Collection[str]]
) -> list[Doubt]:
    """Return the doubts of the rows that would open an account with money. `existing` says which names exist."""
    rows = [_Row(row.line, row.account, row.initial_balance) for row in accounts if row.initial_balance]
    totals, others = _find_totals(rows)
    # For the sum of all other rows at the end of the file, it is enough that the name begins like a total.
    if rows and TOTAL.match(rows[-1].name) and rows[-1].amount * 2 == sum(row.amount for row in rows):
        totals.add(rows[-1])
    suspects = {row.name for row in totals | others} - {row.account for row in accounts if row.is_exported}
    new = suspects.difference(existing(suspects)) if suspects else set()
    return [*_doubts("account", totals, others, new)]


def totals_among_payments(payments: Sequence[Payment]) -> list[Doubt]:
    """Return the doubts of the payments. Only rows with the same payer add up.

    A label raises no doubt. It is either a real payee, or an account that does not exist, and so cannot be paid.
    """
    suspects = set(filter(_WORD.fullmatch, {row.target for row in payments}))
    payers = {row.source for row in payments if row.target in suspects and not row.is_recorded}
    by_payer: dict[str, list[_Row]] = defaultdict(list)
    for row in payments:
        if row.source in payers:
            by_payer[row.source].append(_Row(row.line, row.target, row.amount))
    return [doubt for rows in by_payer.values() for doubt in _doubts("to", *_find_totals(rows), suspects)]


def _doubts(column: str, totals: set[_Row], others: set[_Row], suspects: Collection[str]) -> Iterator[Doubt]:
    for row in sorted(totals | others):
        if row.name not in suspects:
            continue
        if row in totals:
            yield Doubt(row.line, Cause.SUM, f"{column}: {row.name!r} {IS_TOTAL}")
        else:
            sentence = f"line {row.line}: {row.name!r} may be a total, to judge by its name"
            yield Doubt(row.line, Cause.TOTAL_NAME, sentence)


def _find_totals(rows: Sequence[_Row]) -> tuple[set[_Row], set[_Row]]:
    """Return the totals, and the other rows that are named by a word for a total. All amounts must be above 0."""
    named = {row for row in rows if _WORD.fullmatch(row.name)}
    labelled = {*_labelled_totals(rows, named), *_labelled_totals(rows[::-1], named)}
    if not named:
        return (labelled, set()) if len(labelled) > 1 else (set(), labelled)
    amounts = [row.amount for row in rows if row not in named and row not in labelled]
    # A run of rows adds up to the difference of two running sums, so each total needs only two lookups.
    running = list(accumulate(amounts, initial=0))
    count_by_sum = {total: count for count, total in enumerate(running)}
    totals = set(labelled)
    above = 0  # how many of `amounts` precede the row
    for row in rows:
        if row in named:
            ends = (count_by_sum.get(running[above] + sign * row.amount, above) for sign in (-1, 1))
            is_sum_of_all = row.amount == running[-1] and len(amounts) >= ROWS_MIN
            if is_sum_of_all or any(abs(end - above) >= ROWS_MIN for end in ends):
                totals.add(row)
        elif row not in labelled:
            above += 1
    return totals, named - totals


def _labelled_totals(rows: Sequence[_Row], named: set[_Row]) -> Iterator[_Row]:
    """Yield each row with a label that adds up all rows since the previous total, if these are two or more."""
    count = subtotal = 0
    for row in rows:
        has_sum = row.amount == subtotal and _LABEL.fullmatch(row.name) is not None
        if has_sum and count >= ROWS_MIN:
            yield row
        # The total of a single row is not reported, but must not hide that of the next group.
        count, subtotal = (0, 0) if has_sum or row in named else (count + 1, subtotal + row.amount)

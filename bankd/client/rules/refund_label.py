"""Record that a refund went to its payer, where the rows alone do not show that.

A price that returns to a wallet with a larger top-up has the same rows as a fee that returns to a shop. Lines count
neither as refunded, unless the refund has this label. It names no account, because both sides of a leg can read it.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from bankd.client.core.arguments import packed_labels
from bankd.client.results import Transfer
from bankd.client.rules.refunds import Part
from bankd.client.rules.reversals import Plan, sums_of_plan
from bankd.client.rules.rows import has_all_legs
from bankd.client.rules.totals import Sum, add_up, is_charge
from bankd.client.toolkit.argument_types import TextLike
from bankd.client.transaction_results import Transaction
from bankd.core.labels import labels_fit, pack_labels, update_labels

LABEL: Final = "bankd.refund"  # Recorded rows have the key and the value, so they must never change.
TO_PAYER: Final = "payer"


def added_to(labels: Mapping[str, TextLike] | None) -> Mapping[str, TextLike] | None:
    """Return the caller's labels with this one, if there is room."""
    has_room = labels_fit(update_labels(packed_labels(labels), pack_labels({LABEL: TO_PAYER})))
    return {LABEL: TO_PAYER, **(labels or {})} if has_room else labels


def is_wanted(part: Part, plan: Plan, recorded: Transaction | None) -> bool:
    """Whether a refund gets the label. `recorded` is its first try, whose choice a retry must repeat."""
    if recorded is not None:
        return recorded.labels.get(LABEL) == TO_PAYER
    if part.named_payers is None:
        return False
    if not has_all_legs(part.original):  # A tenant cannot see whether a hidden leg is a top-up.
        return True
    kept_money = _with_change(add_up([*filter(is_charge, part.original.legs)]), 1)
    return bool(part.named_payers & kept_money & _with_change(sums_of_plan(plan), -1))


def legs_in_doubt(legs: Sequence[Transfer]) -> list[Transfer]:
    """Return the legs of a transaction that count as refunded only if their refunds have the label."""
    charges = [*filter(is_charge, legs)]
    got_back = _with_change(add_up(charges, lambda leg: leg.reversed), -1)
    in_doubt = got_back & _with_change(add_up(charges), 1)
    return [leg for leg in charges if leg.reversed and leg.source in in_doubt]


def buyers_in(refund: Sequence[Transfer]) -> set[str]:
    """Return the accounts that the rows of one refund have paid back as payers."""
    if refund[0].labels.get(LABEL) != TO_PAYER:
        return set()
    return _with_change(add_up([row for row in refund if row.reverses]), 1)


def _with_change(sums: Iterable[Sum], sign: int) -> set[str]:
    return {name for one in sums for name in (*one.paid, *one.got) if one.change(name) * sign > 0}

"""The rules for a valid request, which need no state. A node must refuse an invalid request before it is logged.

This is the reference bank's own version of the ledger's validation. Each `_test_...` generator yields pairs of a rule's
id in docs/reference/rules.md and a condition that must be true. `broken_rule` stops at the first false condition, so a
later condition may rely on the earlier ones. A leg's `values` has only the optional fields that are set.
"""

import re
import unicodedata
from collections.abc import Callable, Iterator, Mapping
from datetime import date
from functools import lru_cache
from typing import Any, Final

from bankd.core.labels import unpack_labels
from bankd.core.ledger.commands import Leg, Transaction
from bankd.core.velocity import unpack_limits
from bankd.simulator.reference.limits import DAY_NS
from bankd.simulator.reference.rules import labels_fit
from bankd.simulator.reference.values import INT64_MAX, INT64_MIN
from bankd.types import LegKind
from bankd.values.velocity_limits import Limit

Tests = Iterator[tuple[str, object]]  # the id of a rule, and something that is true if the rule is kept

TEXTS: Final = {"memo", "reference", "value_date"}  # Every leg and every transaction may have these.
SETTINGS: Final = {"floor", "ceiling", "state", "account_labels", "velocity", "spend_until"}
CHECKS: Final = {"balance_min", "balance_max", "available_min", "available_max"}
FIELDS: Final = {
    LegKind.TRANSFER: {"currency", "reverses", "up_to", "sweep", "force", "continues", "to_ceiling", "at_most"},
    LegKind.HOLD: {"currency", "up_to", "force", "expires_in_ms", "never_expires", "continues", "at_most"},
    LegKind.CAPTURE: {"currency", "hold", "rest", "keep_open", "force", "beyond_hold"},
    LegKind.EXTEND: {"currency", "hold", "expires_in_ms", "never_expires"},
    LegKind.RELEASE: {"currency", "hold", "rest"},
    LegKind.OPEN: {"currency", "exist_ok", *SETTINGS},
    LegKind.UPDATE: SETTINGS,
    LegKind.CHECK: CHECKS,
    LegKind.CURRENCY: {"currency", "exponent", "is_default"},
    LegKind.CLOSE_PERIOD: {"last_day"},
}


def broken_rule(transaction: Transaction) -> str | None:
    """Return the id of a rule that makes this transaction invalid, or None if it is valid."""
    return next((rule for rule, is_kept in _test_transaction(transaction) if not is_kept), None)


def _test_transaction(transaction: Transaction) -> Tests:
    tx_id, legs = transaction.tx_id, transaction.legs
    yield "K5", is_id(tx_id)
    # An id has at most 128 bytes, and the id of a leg adds up to five: "#1000".
    yield "K23", len(legs) == 1 or (2 <= len(legs) <= 1_000 and _is_text(tx_id, 123))
    yield from _test_values(transaction.values, {"labels"})
    for before, leg in zip((None, *legs), legs, strict=False):
        yield "K23", leg.kind in FIELDS
        yield from _test_values(leg.values, FIELDS[leg.kind])
        if leg.kind in (LegKind.CURRENCY, LegKind.CLOSE_PERIOD):
            yield "K5", not leg.source
        else:
            yield "K5", is_customer(leg.source)
        is_payment = leg.kind in (LegKind.TRANSFER, LegKind.HOLD, LegKind.EXTEND, LegKind.CAPTURE, LegKind.RELEASE)
        yield from _test_payment(leg) if is_payment else _test_other_leg(leg)
        if "continues" in leg.values:
            yield from _test_chain_link(before, leg)


def _test_chain_link(before: Leg | None, leg: Leg) -> Tests:
    """Test a leg with `continues` against the previous leg of its chain."""
    fields_set = leg.values.keys()
    yield "K52", fields_set.isdisjoint({"force", "reverses"})
    if before is not None and "to_ceiling" in before.values:
        # A waterfall: one source fills several targets. Its legs must agree on `up_to` and `sweep`.
        yield "K56", before.source == leg.source and _asks_for(before) == _asks_for(leg)
        yield "K56", (fields_set ^ before.values.keys()).isdisjoint({"up_to", "sweep"})
        yield "K56", "to_ceiling" in fields_set or "up_to" not in fields_set
    else:
        # An ordinary chain: several sources pay one target. All legs but the last have `up_to`.
        yield "K52", before is not None and "up_to" in before.values and "to_ceiling" not in fields_set
        yield "K52", before is not None and before.target == leg.target and _asks_for(before) == _asks_for(leg)


def _asks_for(leg: Leg) -> tuple[object, ...]:
    """Return what all legs of a chain must have in common."""
    return leg.kind, leg.amount, leg.values.get("currency")


def _test_values(values: Mapping[str, Any], allowed: set[str]) -> Tests:
    for name, value in values.items():
        rule, is_valid = VALUES.get(name, ("K23", bool))  # Any other field is a flag, which is present only if true.
        yield rule, (name in allowed or name in TEXTS) and is_valid(value)


def _test_payment(leg: Leg) -> Tests:
    fields_set = leg.values.keys()
    yield "K5", is_customer(leg.target)
    yield "K2", leg.source != leg.target
    if leg.kind is LegKind.EXTEND:
        yield "K61", "hold" in fields_set and 0 <= leg.amount <= INT64_MAX
        yield "K61", leg.amount or not fields_set.isdisjoint({"expires_in_ms", "never_expires"})
    elif "rest" in fields_set:  # The leg takes all that is left of its hold, so it names no amount.
        yield "K39", leg.amount == 0
    else:
        yield "K1", 1 <= leg.amount <= INT64_MAX
    # `not fields_set >= {a, b}` says that the two fields exclude each other.
    yield "K62", not fields_set >= {"rest", "beyond_hold"}
    if "up_to" in fields_set:
        yield "K29", fields_set.isdisjoint({"force", "reverses"})
    else:
        yield "K29", "sweep" not in fields_set
    yield "K56", fields_set.isdisjoint({"force", "reverses"}) or fields_set.isdisjoint({"to_ceiling", "at_most"})
    if leg.kind in (LegKind.CAPTURE, LegKind.RELEASE):
        yield "K39", "hold" in fields_set and not fields_set >= {"rest", "keep_open"}
    yield "K40", not fields_set >= {"expires_in_ms", "never_expires"}


def _test_other_leg(leg: Leg) -> Tests:
    values = leg.values
    yield "K23", not leg.target and not leg.amount
    yield "K28", values.get("floor", INT64_MIN) <= values.get("ceiling", INT64_MAX)
    match leg.kind:
        case LegKind.OPEN:
            yield "K32", all(unpack_labels(values.get("account_labels", "")).values())  # Only an update removes labels.
        case LegKind.UPDATE | LegKind.CHECK:
            yield "K31", not FIELDS[leg.kind].isdisjoint(values)
        case LegKind.CURRENCY:
            yield "K27", values.keys() >= {"currency", "exponent"}
            # The default currency always has two decimal places.
            yield "K27", values["exponent"] == 2 or "is_default" not in values
        case LegKind.CLOSE_PERIOD:
            yield "K45", "last_day" in values


def _are_limits(packed: str) -> bool:
    try:
        limits = unpack_limits(packed)
    except ValueError:
        return False
    is_each_once = len({(limit.direction, limit.period) for limit in limits}) == len(limits)
    return len(limits) <= 4 and is_each_once and all(map(_is_limit, limits))


def _is_limit(limit: Limit) -> bool:
    figures = [figure for figure in (limit.amount, limit.count) if figure is not None]
    if limit.direction not in ("out", "in") or limit.period not in ("day", "week", "month") or not figures:
        return False
    return 0 <= min(figures) <= max(figures) <= INT64_MAX and -12 * 60 <= limit.utc_offset_minutes <= 14 * 60


def _are_labels(packed: str) -> bool:
    labels = unpack_labels(packed)
    return labels_fit(labels) and all(key and "=" not in key and _is_text(key + labels[key], 512) for key in labels)


def is_customer(account: str) -> bool:
    return is_id(account) and not account.startswith("@")


@lru_cache(maxsize=1_024)
def is_id(text: str) -> bool:
    return text != "" and _is_text(text, 128)


def _is_text(text: str, bytes_max: int) -> bool:
    """A text has no control characters, and no surrogates, which UTF-8 cannot encode."""
    return {"Cc", "Cs"}.isdisjoint(map(unicodedata.category, text)) and len(text.encode()) <= bytes_max


def _is_day(text: str) -> bool:
    try:
        return date.fromisoformat(text).isoformat() == text
    except ValueError:
        return False


# The rule for the value of each field that is no flag.
VALUES: Final[Mapping[str, tuple[str, Callable[[Any], object]]]] = {
    "memo": ("K19", lambda memo: _is_text(memo, 256)),
    "reference": ("K19", lambda reference: _is_text(reference, 128)),
    "reverses": ("K20", is_id),
    "currency": ("K27", re.compile("[A-Z][A-Z0-9]{1,11}").fullmatch),
    "exponent": ("K27", lambda exponent: 0 <= exponent <= 9),
    **dict.fromkeys(("floor", "ceiling", *CHECKS), ("K9", lambda figure: INT64_MIN <= figure <= INT64_MAX)),
    "state": ("K30", lambda state: state in ("open", "no-debits", "no-credits", "frozen", "closed")),
    "labels": ("K32", lambda packed: _are_labels(packed) and all(unpack_labels(packed).values())),
    "account_labels": ("K32", _are_labels),
    "value_date": ("K33", _is_day),
    "hold": ("K39", is_id),
    "expires_in_ms": ("K40", lambda lifetime_ms: 1 <= lifetime_ms <= 3_660 * 86_400_000),  # about ten years
    "velocity": ("K43", _are_limits),
    "last_day": ("K45", lambda day: _is_day(day) and day >= "1970-01-01"),
    "spend_until": ("K54", lambda time_ns: 365 * DAY_NS <= time_ns <= INT64_MAX),  # from 1971 on
    "at_most": ("K58", lambda cap: 0 <= cap <= INT64_MAX),
}

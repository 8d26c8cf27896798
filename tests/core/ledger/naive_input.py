"""What the naive bank takes as well formed, by rules of its own.

A leg is a dict with its `kind` and the fields of proto/ledger.proto that are set. A leg with one account has it in
`source`. Labels are dicts, and velocity limits are sets.
"""

import re
import unicodedata
from datetime import date
from typing import NamedTuple

INT64_MIN, INT64_MAX = -(2**63), 2**63 - 1

TEXTS = {"memo", "reference", "value_date"}
SETTINGS = {"floor", "ceiling", "state", "account_labels", "velocity"}
TESTS = {"balance_min", "balance_max", "available_min", "available_max"}
FIELDS = {
    "transfer": {"source", "target", "amount", "currency", "reverses", "up_to", "sweep", "force"},
    "open": {"source", "currency", "exist_ok", *SETTINGS},
    "update": {"source", *SETTINGS},
    "check": {"source", *TESTS},
    "currency": {"currency", "exponent", "is_default"},
    "hold": {"source", "target", "amount", "currency", "up_to", "force", "expires_in_ms", "never_expires"},
    "capture": {"source", "target", "amount", "currency", "hold", "rest", "keep_open", "force"},
    "release": {"source", "target", "amount", "currency", "hold", "rest"},
    "close_period": {"last_day"},
}


class Limit(NamedTuple):
    direction: str
    period: str
    amount: int | None = None
    count: int | None = None
    utc_offset_minutes: int = 0


def good_text(text: str, bytes_max: int) -> bool:
    try:
        size = len(text.encode("utf-8"))
    except UnicodeEncodeError:
        return False
    return size <= bytes_max and not any(unicodedata.category(letter) == "Cc" for letter in text)


def good_id(text: str) -> bool:
    return text != "" and good_text(text, 128)


def good_customer(text: str) -> bool:
    return good_id(text) and text[0] != "@"


def good_date(text: str) -> bool:
    try:
        return date.fromisoformat(text).isoformat() == text
    except ValueError:
        return False


def few_labels(labels: dict[str, str]) -> bool:
    return len(labels) <= 16 and good_text("".join([*labels, *labels.values()]), 512)


def good_labels(labels: dict[str, str]) -> bool:
    return few_labels(labels) and all(key != "" and "=" not in key for key in labels)


def good_number(number: int) -> bool:
    return INT64_MIN <= number <= INT64_MAX


def good_limit(limit: Limit) -> bool:
    named = [number for number in (limit.amount, limit.count) if number is not None]
    if limit.direction not in ("out", "in") or limit.period not in ("day", "week", "month"):
        return False
    return bool(named) and 0 <= min(named) <= max(named) <= INT64_MAX and -720 <= limit.utc_offset_minutes <= 840


def good_limits(limits: frozenset[Limit]) -> bool:
    different = {(limit.direction, limit.period) for limit in limits}
    return len(different) == len(limits) <= 4 and all(map(good_limit, limits))


GOOD = {
    "source": good_customer,
    "target": good_customer,
    "amount": lambda amount: 1 <= amount <= INT64_MAX,
    "memo": lambda memo: good_text(memo, 256),
    "reference": lambda reference: good_text(reference, 128),
    "reverses": good_id,
    "value_date": good_date,
    "last_day": lambda day: good_date(day) and day >= "1970-01-01",
    "currency": lambda code: re.fullmatch("[A-Z][A-Z0-9]{1,11}", code),
    "exponent": lambda exponent: 0 <= exponent <= 9,
    "state": lambda state: state in ("open", "no-debits", "no-credits", "frozen", "closed"),
    "labels": lambda labels: good_labels(labels) and all(labels.values()),
    "account_labels": good_labels,
    "velocity": good_limits,
    "hold": good_id,
    "expires_in_ms": lambda lifetime: 1 <= lifetime <= 3660 * 86_400_000,
    **dict.fromkeys(("floor", "ceiling", *TESTS), good_number),
    **dict.fromkeys(("up_to", "sweep", "force", "exist_ok", "is_default", "rest", "keep_open", "never_expires"), bool),
}


def good_fields(fields: dict, allowed: set[str]) -> bool:
    return all(name in allowed and GOOD[name](value) for name, value in fields.items())


def good_payment(leg: dict) -> bool:
    """The leg is a transfer, a hold, a capture or a release."""
    if not {"source", "target"} <= leg.keys() or leg["source"] == leg["target"] or ("amount" in leg) == ("rest" in leg):
        return False
    if leg["kind"] in ("capture", "release"):
        return "hold" in leg and not ("rest" in leg and "keep_open" in leg)
    if "expires_in_ms" in leg and "never_expires" in leg:
        return False
    return not ("force" in leg or "reverses" in leg) if "up_to" in leg else "sweep" not in leg


def good_leg(leg: dict) -> bool:
    fields = dict(leg)
    kind = fields.pop("kind")
    if kind not in FIELDS or not good_fields(fields, FIELDS[kind] | TEXTS):
        return False
    if "target" in FIELDS[kind]:
        return good_payment(leg)
    if kind == "close_period":
        return "last_day" in leg
    if kind == "currency":
        return "currency" in leg and "exponent" in leg and ("is_default" not in leg or leg["exponent"] == 2)
    if kind == "open" and not all(leg.get("account_labels", {}).values()):
        return False
    if (kind == "update" and SETTINGS.isdisjoint(leg)) or (kind == "check" and TESTS.isdisjoint(leg)):
        return False
    return "source" in leg and leg.get("floor", INT64_MIN) <= leg.get("ceiling", INT64_MAX)


def good_transaction(tx_id: str, legs: list[dict], shared: dict) -> bool:
    if not good_id(tx_id) or not 1 <= len(legs) <= 1000 or (len(legs) > 1 and not good_text(tx_id, 123)):
        return False
    return good_fields(shared, {*TEXTS, "labels"}) and all(map(good_leg, legs))

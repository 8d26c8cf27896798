"""The rules that a request alone can break, as the judges' bank reads them in docs/guarantees.md.

A node must refuse such a request before the log.
"""

import re
import unicodedata
from collections.abc import Iterator, Mapping, Sequence
from functools import lru_cache
from typing import Any, Final

from bankd.core.labels import unpack_labels
from bankd.core.ledger.commands import Leg, Transaction
from bankd.core.velocity import Limit, unpack_limits
from bankd.types import BALANCE_MAX, LegKind

STATES: Final = ("open", "no-debits", "no-credits", "frozen", "closed")
CODE: Final = re.compile(r"[A-Z][A-Z0-9]{1,11}")
DAY: Final = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}")


def broken_rule(transaction: Transaction) -> str | None:
    """Return the id of a rule that makes this transaction invalid, or None if it is valid."""
    return next((rule for rule, holds in _rules(transaction) if not holds), None)


def _rules(transaction: Transaction) -> Iterator[tuple[str, bool]]:
    tx_id, legs = transaction.tx_id, transaction.legs
    yield "K5", is_id(tx_id)
    yield "K23", len(legs) == 1 or (2 <= len(legs) <= 1_000 and len(tx_id.encode()) <= 123)
    yield from _of_values(transaction.values)
    for leg in legs:
        yield "K5", leg.kind in (LegKind.CURRENCY, LegKind.CLOSE_PERIOD) or is_customer(leg.source)
        yield from _of_values(leg.values, may_remove=leg.kind is LegKind.UPDATE)
        if leg.kind in (LegKind.TRANSFER, LegKind.HOLD, LegKind.CAPTURE, LegKind.RELEASE):
            yield from _of_two_accounts(leg)
        if leg.kind in (LegKind.CAPTURE, LegKind.RELEASE):
            yield "K39", is_id(leg.values.get("hold", "")) and not {"rest", "keep_open"} <= leg.values.keys()
        if leg.kind is LegKind.CURRENCY:
            exponents = [2] if leg.values.get("is_default") else range(10)
            yield "K27", "currency" in leg.values and leg.values.get("exponent") in exponents
        if leg.kind is LegKind.CLOSE_PERIOD:
            yield "K45", _is_day(last_day := leg.values.get("last_day", "")) and last_day >= "1970-01-01"


def _of_two_accounts(leg: Leg) -> Iterator[tuple[str, bool]]:
    yield ("K39", leg.amount == 0) if leg.values.get("rest") else ("K1", 1 <= leg.amount <= BALANCE_MAX)
    yield "K2", leg.source != leg.target
    yield "K5", is_customer(leg.target)
    if leg.values.get("up_to"):
        yield "K29", not leg.values.get("force") and "reverses" not in leg.values
    else:
        yield "K29", not leg.values.get("sweep")


def _of_values(values: Mapping[str, Any], *, may_remove: bool = False) -> Iterator[tuple[str, bool]]:
    if not values:
        return
    yield "K19", _is_text(values.get("memo", ""), 256) and _is_text(values.get("reference", ""), 128)
    yield "K20", "reverses" not in values or is_id(values["reverses"])
    yield "K27", "currency" not in values or CODE.fullmatch(values["currency"]) is not None
    yield "K28", "floor" not in values or values["floor"] <= values.get("ceiling", BALANCE_MAX)
    yield "K30", values.get("state", "open") in STATES
    for name in ("labels", "account_labels"):
        labels = unpack_labels(values.get(name, ""))
        yield "K32", labels_fit(labels) and (may_remove or all(labels.values()))
        yield "K32", all(key and "=" not in key and _is_text(key + value, 512) for key, value in labels.items())
    yield "K33", "value_date" not in values or _is_day(values["value_date"])
    if "expires_in_ms" in values:
        yield "K40", 1 <= values["expires_in_ms"] <= 3_660 * 86_400_000 and not values.get("never_expires")
    yield "K43", "velocity" not in values or _are_limits(unpack_limits(values["velocity"]))


def _are_limits(limits: Sequence[Limit]) -> bool:
    is_each_once = len({(limit.direction, limit.period) for limit in limits}) == len(limits)
    return len(limits) <= 4 and is_each_once and all(map(_is_limit, limits))


def _is_limit(limit: Limit) -> bool:
    figures = [figure for figure in (limit.amount, limit.count) if figure is not None]
    return min(figures, default=-1) >= 0 and -720 <= limit.utc_offset_minutes <= 840


def labels_fit(labels: Mapping[str, str]) -> bool:
    return len(labels) <= 16 and sum(len((key + value).encode()) for key, value in labels.items()) <= 512


def is_customer(account: str) -> bool:
    return is_id(account) and not account.startswith("@")


@lru_cache(maxsize=1_024)
def is_id(text: str) -> bool:
    return text != "" and _is_text(text, 128)


def _is_text(text: str, bytes_max: int) -> bool:
    return len(text.encode()) <= bytes_max and all(unicodedata.category(character) != "Cc" for character in text)


def _is_day(text: str) -> bool:
    year, month, day = map(int, text.split("-")) if DAY.fullmatch(text) else (0, 0, 0)
    is_leap = year % 4 == 0 and (year % 100 != 0 or year % 400 == 0)
    days = (31, 29 if is_leap else 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31)
    return year >= 1 and 1 <= month <= 12 and 1 <= day <= days[month - 1]

"""Transactions with every field."""

from bankd.core.velocity import pack_limits
from bankd.types import EXPIRES_IN_MS_MAX, NO_FLOOR
from bankd.values.velocity_limits import Limit
from tests.core.ledger.legs import capture, check, currency, hold, open_, pay, release, transaction, update

EVERY_FIELD = transaction(
    "t",
    currency("JPY", 0),
    currency("EUR", 2, is_default=True),
    open_(
        "ext",
        currency="JPY",
        floor=NO_FLOOR,
        ceiling=0,
        state="frozen",
        account_labels={"b": "é", "a": "1"},
        exist_ok=True,
    ),
    update("ann", floor=0, account_labels={"tier": ""}, memo="own", reference="own", value_date="0001-01-01"),
    check("ann", balance_min=-1, balance_max=0, available_min=0, available_max=2),
    pay("ann", "shop", 5, currency="EUR", up_to=True, sweep=True),
    pay("ann", "shop", 5, reverses="x", force=True),
    memo="m",
    reference="r",
    value_date="2026-11-30",
    labels={"order": "7"},
)
LIMITS = [
    Limit("out", "day", 0),
    Limit("out", "week", 1, 2, -720),
    Limit("in", "day", count=0),
    Limit("in", "month", 7),
]
OF_HOLDS = transaction(
    "h",
    hold("ann", "shop", 5, currency="EUR", up_to=True, expires_in_ms=EXPIRES_IN_MS_MAX, memo="own"),
    hold("ann", "shop", 5, force=True, never_expires=True),
    capture("h#1", "ann", "shop", 2, currency="EUR", keep_open=True, force=True),
    capture("h#1", "ann", "shop"),
    release("h#2", "ann", "shop", 1, currency="EUR"),
    release("h#2", "ann", "shop"),
    open_("bob", velocity=pack_limits(LIMITS)),
    update("bob", velocity=pack_limits([])),
)

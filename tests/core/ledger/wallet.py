"""A customer with several accounts to spend from."""

from bankd.core.velocity import pack_limits
from bankd.types import SPEND_UNTIL_MIN
from bankd.values.velocity_limits import Limit
from tests.core.ledger.bank import create
from tests.core.ledger.legs import currency, open_, update
from tests.core.ledger.timed_bank import TimedBank, moment

END = moment("2026-11-26T12:00")
ACCOUNTS = ("promo", "paid", "ended", "frozen", "both", "limited", "gone", "empty", "credit", "shop", "capped")


def wallet():
    """`promo` has 10 until END, and `paid` 100. `ended`, `frozen`, `both` and `limited` have 50 each."""
    bank = TimedBank()
    bank.apply(create("promo", 10), create("paid", 100), *[create(name, 50) for name in ACCOUNTS[2:6]])
    legs = [
        update("promo", spend_until=END),
        update("ended", spend_until=SPEND_UNTIL_MIN),
        update("frozen", state="frozen"),
        update("both", state="frozen", spend_until=SPEND_UNTIL_MIN),
        update("limited", velocity=pack_limits([Limit("out", "day", 5)])),
        open_("gone", state="closed"),
        open_("empty"),
        open_("credit", floor=-20),
        open_("shop"),
        open_("capped", ceiling=15),
        currency("JPY", 0),
        open_("yen", currency="JPY", state="closed"),
    ]
    assert bank.run(*legs) == "OK"
    return bank

"""A little marketplace for `bankd demo --web`: customers top up and buy, shops are paid out, and some payments fail.

A new demo imports the orders of three months (past.py). An existing bank cannot import history, so it records those
orders now, with value dates in the past.
"""

from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, date, datetime, timedelta
from random import Random
from typing import Final

from bankd.cli.demo.expected_balances import SAMPLE_ACCOUNTS
from bankd.client import NO_FLOOR, Limit, SyncBankClient, legs
from bankd.errors import TransferRefused

CHART: Final = """\
[accounts]
"Assets:Card processor" = ["ext:cards"]
"Assets:Bank" = ["ext:bank"]
"Liabilities:Customers" = ["wallet:*", "gift:*", "alice", "bob", "carol", "dave"]
"Liabilities:Shops" = ["shop:*"]
"Liabilities:Sales tax" = ["tax"]
"Income:Fees" = ["fees"]
"Expenses:Promotions" = ["promotions"]
"""
CUSTOMERS: Final = ("ann", "ben", "chloe", "diego", "emma", "farid", "greta", "hiro")
# What each shop sells, with prices in cents.
GOODS: Final = {
    "shop:bakery": (("Sourdough and rye", 9_40), ("Birthday cake", 38_00), ("Croissants for the office", 21_60)),
    "shop:books": (("Two paperbacks", 24_90), ("Atlas of the oceans", 59_00), ("Cookbook", 32_50)),
    "shop:cycles": (("Helmet", 74_00), ("Spring service", 89_00), ("Lights and a bell", 27_80)),
    "shop:flowers": (("Tulips", 14_50), ("Wedding bouquet", 96_00), ("Olive tree", 45_00)),
}
PAST_DAYS: Final = 92
ORDERS_A_DAY: Final = 2
SHOPPING_HOURS_S: Final = range(8 * 3600, 20 * 3600)  # the seconds of a day in which customers order
FIRST_ORDER: Final = 1001  # the number of the first order
TOP_UP: Final = 150_00


def order_times() -> list[datetime]:
    """Return the times of the past orders, up to yesterday."""
    midnight = datetime.now(UTC).replace(hour=0, minute=0, second=0, microsecond=0)
    return [
        midnight + timedelta(days=-days_ago, seconds=second)
        for days_ago in range(PAST_DAYS, 0, -1)
        for second in sorted(Random(days_ago).sample(SHOPPING_HOURS_S, ORDERS_A_DAY))
    ]


class Marketplace:
    """Generates the orders. Transaction ids derive from the order number, so a restarted demo repeats no payment."""

    def __init__(self, bank: SyncBankClient) -> None:
        self._bank = bank
        self._number = FIRST_ORDER  # of the next order

    def open(self) -> None:
        """Record the past orders unless the bank has them, and continue numbering after the last order."""
        if self._bank.get_transaction("marketplace") is not None:  # `_open_accounts` has run.
            # Every order pays a fee, so the newest fee has the last order number. Continue 10 numbers later, because
            # an interrupted `step` may have used a later number, such as for a top-up, without placing its order.
            rows = self._bank.iter_transfers("fees", newest_first=True, text="INV-")
            self._number = next((int(row.labels["order"]) + 10 for row in rows if "order" in row.labels), FIRST_ORDER)
        else:
            self.record_past(set_clock=lambda time: None)  # The clock of an existing bank cannot be set back.
        if self._bank.get_transaction("top-up-ann") is None:  # the first of the showcase payments
            self._add_showcase_payments()

    def open_samples(self) -> None:
        """Open the demo's sample accounts with deposits. Opening balances would be debts that no asset covers."""
        existing = {account.account for account in self._bank.iter_accounts()}
        for name, balance in SAMPLE_ACCOUNTS.items():
            if name not in existing:
                deposits = [legs.transfer("ext:bank", name, balance)] if balance else []
                self._bank.submit([legs.open(name), *deposits], tx_id=f"welcome-{name}", memo="New customer")

    def record_past(self, set_clock: Callable[[datetime], None]) -> None:
        """Open the accounts and place the past orders. `set_clock` is called with the time of each order before it."""
        self._open_accounts()
        for time in order_times():
            set_clock(time)
            self.step(time.date())

    def step(self, day: date | None = None) -> None:
        """Place one order. Some orders also bring a top-up, a bonus, a payout, a settlement or a refund.

        `day` is the value date of a past order, or None for an order that is placed now.
        """
        number = self._number
        self._number = self._number + 1
        random = Random(number)
        bank = self._bank
        wallet = f"wallet:{random.choice(CUSTOMERS)}"
        shop = random.choice([*GOODS])
        memo, price = random.choice(GOODS[shop])
        fee, tax = price * 6 // 100, price * 8 // 100
        with suppress(TransferRefused):
            if bank.get_balance(wallet).balance < 100_00 and random.random() < 0.85:
                bank.transfer("ext:cards", wallet, TOP_UP, tx_id=f"top-up-{number}", memo="Top-up", value_date=day)
            if number % 9 == 0:
                bank.transfer("promotions", wallet, 5_00, tx_id=f"bonus-{number}", memo="Bonus", value_date=day)
            if number % 7 == 0 and (earned := bank.get_balance(shop).balance * 3 // 4):
                bank.transfer(shop, "ext:bank", earned, tx_id=f"payout-{number}", memo="Payout", value_date=day)
            if number % 5 == 0 and (due := -bank.get_balance("ext:cards").balance * 4 // 5) > 0:
                bank.transfer("ext:bank", "ext:cards", due, tx_id=f"settle-{number}", memo="Settlement", value_date=day)
            shares = {shop: price - fee - tax, "fees": fee, "tax": tax}
            bank.submit(
                [legs.transfer(wallet, target, share) for target, share in shares.items()],
                tx_id=f"order-{number}",
                memo=memo,
                reference=f"INV-{number}",
                labels={"order": str(number), "channel": random.choice(("app", "web"))},
                value_date=day,
            )
            if number % 13 == 0:
                bank.reverse_transaction(f"order-{number}", tx_id=f"refund-{number}", memo="Refund", value_date=day)

    def _open_accounts(self) -> None:
        opened = [legs.currency("EUR", exponent=2, default=True), legs.open("fees"), legs.open("tax")]
        opened += [legs.open(name, floor=NO_FLOOR) for name in ("ext:cards", "ext:bank", "promotions")]
        opened += [legs.open(shop, labels={"kind": "shop"}) for shop in GOODS]
        opened += [legs.open(f"wallet:{name}", labels={"kind": "customer"}) for name in CUSTOMERS]
        self._bank.submit(opened, tx_id="marketplace", memo="The marketplace opens")

    def _add_showcase_payments(self) -> None:
        """Give wallet:ann holds and a limit, freeze wallet:hiro, and let Ben pay with a gift card."""
        bank = self._bank
        ann = "wallet:ann"
        shop = "shop:cycles"
        bank.transfer("ext:cards", ann, 300_00, tx_id="top-up-ann", memo="Top-up")
        limits = [Limit("out", "day", amount=250_00), Limit("out", "month", amount=2000_00, count=60)]
        bank.update_account(ann, velocity=limits, labels={"tier": "plus"}, tx_id="limits-ann")
        rental = bank.hold(ann, shop, 80_00, tx_id="rental-1", memo="Deposit for a cargo bike")
        bank.capture(rental, 46_00, tx_id="rental-1-return", memo="Cargo bike, two days")
        bank.hold(ann, shop, 120_00, tx_id="rental-2", memo="Deposit for a tandem")
        bank.try_transfer(ann, "shop:flowers", 96_00, tx_id="gift-1", memo="Wedding bouquet")
        bank.submit([legs.update("wallet:hiro", state="frozen")], tx_id="freeze-hiro", memo="Card reported stolen")
        bank.try_transfer("wallet:hiro", "shop:books", 59_00, tx_id="gift-2", memo="Atlas of the oceans")
        card = legs.open("gift:ben", spend_until=datetime.now(UTC).date() + timedelta(days=90))
        bank.submit([card, legs.transfer("promotions", "gift:ben", 25_00)], tx_id="card-ben", memo="Gift card")
        bank.try_spend(["gift:ben", "wallet:ben"], "shop:books", 32_50, tx_id="gift-3", memo="Cookbook")

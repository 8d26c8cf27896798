"""Logs with every kind of row that an export must carry."""

from bankd.client.legs import AtMost, waterfall
from bankd.core.labels import pack_labels
from bankd.core.ledger.commands import SubmitTransactions, Transaction
from bankd.types import BALANCE_MAX, NO_END, NO_FLOOR, SPEND_UNTIL_MIN
from tests.books.export.banks import Books
from tests.core.ledger.bank import batch, create
from tests.core.ledger.legs import chain, hold, open_, transaction, update
from tests.storage.replica import hotel, shop
from tests.storage.replica.shop import leg, pay, submit

TRANSACTIONS = [
    transaction("open", open_("ended", floor=-9, spend_until=SPEND_UNTIL_MIN), open_("later", spend_until=NO_END - 1)),
    transaction("paid", *chain(["ended", "ann", "later"], "shop", 30)),
    transaction("held", *chain(["ended", "ann", "later"], "shop", 30, hold)),
    transaction("much", *chain(["ann", "ended"], "shop", 99)),
    transaction("spread", *waterfall("ann", [AtMost("ended", 0), "later"], 3)),
    transaction("left over", *waterfall("ann", [AtMost("later", 1)], 3)),
    transaction("clear", update("later", spend_until=NO_END)),
]


def spending(*, spilled):
    late = batch(*[(f"late{number}", "ended", "shop", 1) for number in range(8)])
    return Books([[create("ann", 100), create("shop")], [SubmitTransactions(TRANSACTIONS)], [late]], spilled=spilled)


UUID = "0193a7c2-5e4f-7abc-8def-0123456789a"
ODD = [
    [create("007", 5), create(f"{UUID}0"), create("Zürich ☃", BALANCE_MAX - 1000)],
    [batch((f"{UUID}1", "007", f"{UUID}0", 1), (f"{UUID}2".upper(), "007", "nobody", 1), ("=1+1", "no", "007", 1))],
    [batch((f"{UUID}3", "007", "Zürich ☃", 9)), create("late", 7), batch(("a#1", "late", "007", 7))],
    [
        submit(
            Transaction("a#b", [pay("007", "late", 1, labels=pack_labels({"a=b": "ü,", "c": "d"}))] * 2),
            Transaction("one#1", [pay("007", "late", 1, value_date="0001-01-01", reverses="a#1")]),
            Transaction("back", [pay(f"{UUID}0", "007", 1, value_date="9999-12-31", reverses=f"{UUID}1")]),
            Transaction("unknown", [pay("007", "late", 1, currency="XXX")]),
            Transaction("check", [leg("check", "nobody", balance_min=-5)]),
            Transaction("free", [leg("update", "late", floor=NO_FLOOR, velocity="none")]),
            Transaction("close", [leg("close_period", last_day="2026-09-30")]),
        )
    ],
    [create(f"m{number}", number) for number in range(20)],
]
LOGS = {"shop": shop.ENTRIES, "hotel": hotel.ENTRIES, "odd": ODD}

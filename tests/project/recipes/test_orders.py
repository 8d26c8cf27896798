"""The recipe "Your own database": each order and its payment agree."""

import sqlite3
import subprocess
import sys
from contextlib import closing

import pytest
from hypothesis import strategies as st

from bankd import open_bank
from bankd.errors import OutcomeUnknown
from tests.markers import for_all
from tests.project.recipes import killed_orders
from tests.project.recipes.page import LOST, code_to_copy, copied, deliveries, event, several

TITLE = "Your own database"
SHOP = code_to_copy(TITLE)


def orders_in(db):
    return dict(db.execute("SELECT id, state FROM orders"))


@pytest.mark.slow
@for_all(deliveries(several(event("order", st.integers(1, 70_00)), event("finish"))), st.sets(st.integers(0, 11)))
def test_orders_are_paid_once_while_the_money_lasts(delivered, taken_ids):
    amounts, decided = {}, {}

    def sales():
        return sum(amounts[order] for order, state in decided.items() if state == "paid")

    def decide(order):
        state = "paid" if sales() + amounts[order] <= 100_00 else "refused"
        decided.setdefault(order, "conflict" if int(order) in taken_ids else state)

    with copied(TITLE) as shop:
        shop.bank.create_account("other")
        for order in taken_ids:
            shop.bank.transfer("cards", "other", 1, tx_id=f"order:{order}")
        for event_id, (kind, *fields), lost in delivered:
            if kind == "order":
                order = str(event_id)
                [amounts[order]] = fields
                if lost != 0:
                    decide(order)
                answer = shop.attempt(lost, shop.place_order, order, "ann", amounts[order])
                assert answer == (decided[order] if lost is None else LOST)
            else:
                still_open = [order for order, state in orders_in(shop.db).items() if state == "open"]
                for order in still_open[1:] if lost == 0 else still_open:
                    decide(order)
                assert shop.attempt(lost, shop.finish_orders) is None
            assert shop.balances("ann", "sales") == [100_00 - sales(), sales()]
        assert orders_in(shop.db) == decided


def test_neither_a_conflict_nor_an_error_stops_the_later_orders(caplog):
    with copied(TITLE) as shop:
        shop.bank.transfer("cards", "ann", 1, tx_id="order:2")
        for order in "123":
            shop.attempt(0, shop.place_order, order, "ann", 10_00)
        shop.attempt(0, shop.finish_orders)
        assert orders_in(shop.db) == {"1": "open", "2": "conflict", "3": "paid"}
        assert "order 1 stays open" in caplog.text


@pytest.mark.faults
@pytest.mark.processes
def test_order_and_payment_agree_after_a_kill_at_each_line(tmp_path, monkeypatch):
    subprocess.run([sys.executable, killed_orders.__file__], input=SHOP.encode(), cwd=tmp_path, check=True, timeout=120)
    left_by_kills = set()
    for folder in tmp_path.iterdir():
        monkeypatch.chdir(folder)
        with open_bank("bank") as bank, closing(sqlite3.connect("shop.db")) as db:
            state = orders_in(db).get("7")
            left_by_kills.add((state, bank.get_balance("sales").balance))
            exec(SHOP, names := {"bank": bank})
            with closing(names["db"]):
                expected = ({"7": "paid"}, 30_00) if state else ({}, 0)
                assert (orders_in(db), bank.get_balance("sales").balance) == expected
                assert names["place_order"]("7", "ann", 30_00) == "paid"
                assert bank.get_balance("sales").balance == 30_00
    assert left_by_kills == {(None, 0), ("open", 0), ("open", 30_00), ("paid", 30_00)}


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["lose_request", "lose_answer"])
def test_order_stays_open_while_its_outcome_is_unknown(fault, faulty_bank):
    with copied(TITLE, faulty_bank) as shop:
        getattr(faulty_bank.faults, fault)()
        with pytest.raises(OutcomeUnknown):
            shop.place_order("7", "ann", 30_00)
        assert orders_in(shop.db) == {"7": "open"}
        shop.finish_orders()
        assert (orders_in(shop.db), shop.balances("sales")) == ({"7": "paid"}, [30_00])


def test_order_that_cannot_be_paid_does_not_stay_open():
    with copied(TITLE) as shop:
        for order in ("9", "ann", 0), ("10", "unknown", 1), ("x" * 200, "ann", 1), ("11", "", -1):
            assert shop.place_order(*order) == "refused"
        with pytest.raises(sqlite3.IntegrityError):
            shop.place_order("12", "ann", 1.5)
        assert set(orders_in(shop.db).values()) == {"refused"}
        assert shop.balances("sales") == [0]

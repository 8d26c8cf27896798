"""A repair misses nothing in silence: each random history is compared with its twin, which has no restore.

The handlers are as touchy as the guarantee allows. Each hashes all of its input, stores the hash as its delivery, and
draws its follow-ups from it. So any other input shows in the order's rows or payments.
"""

import hashlib
import math
import re
from collections import Counter
from contextlib import suppress
from random import Random

import pytest

from bankd import NO_FLOOR, errors, legs
from bankd.sql import calls
from bankd.testing.session import Session
from tests.sql.apps import on, once
from tests.sql.repair.support import history
from tests.sql.steps import killed_at

ORDERS = "ABCDEFG"
ID_STYLES = ("{}:{}".format, "{1}-of-{0}".format, lambda *parts: hashlib.sha256(repr(parts).encode()).hexdigest()[:20])


class Shop:
    """Each payment has its order as its reference, and its depth below the order's own entries as a label."""

    def __init__(self, app):
        self.app, self.empty = app, app.dump()
        app.on("done", "step", self.handle)
        app.outbox.on_lost("step")(self.data_of)
        app.outbox.on_lost(None)(lambda tx: None)

    @staticmethod
    def data_of(tx):
        return int(tx.labels["depth"])

    def add(self, session, order, payment, tx_id, depth=0, then="step", **options):
        labels = {"depth": str(depth)}
        options |= {"tx_id": tx_id, "stable_id": True}
        self.app.add(session, payment, then=then, data=depth, reference=order, labels=labels, **options)

    def handle(self, session, tx, depth):
        order, [leg, *_] = tx.reference, tx.legs
        if tx.index > self.last_ordered_index:
            self.app.note(session, f"{order} {tx.tx_id}")
            return
        rows = sorted(
            row for (row,) in self.app.execute(session, "SELECT note FROM notes WHERE note LIKE :value", f"{order} %")
        )
        random = Random(repr([tx.tx_id, [(leg.amount, leg.reversed) for leg in tx.legs], depth, rows]))
        self.app.note(session, f"{order} {tx.tx_id} {random.random()}")
        if leg.kind == "hold":
            capture = [legs.capture(leg.tx_id, 20, source=leg.source, target=leg.target)]
            payment = random.choice([capture, calls.settle(tx.tx_id, 10), calls.settle(tx.tx_id, 0)])
            self.add(session, order, payment, self.id_of(tx.tx_id, "end"), depth + 1)
        for name in random.sample(["fee", "tax"], random.randrange(3 - min(depth, 2))):
            earlier = random.choice(rows).split()[1] if rows else None
            payment = random.choice(
                [
                    [legs.transfer("shop", "artist", random.randrange(5, 30)) for _ in range(random.randint(1, 2))],
                    [legs.transfer("shop", "artist", 7)],
                    [legs.hold("shop", "artist", 30)],
                    *([calls.reverse_transaction(earlier)] if leg.reverses and earlier else []),
                ]
            )
            self.add(session, order, payment, self.id_of(tx.tx_id, name), depth + 1, random.choice(["step", None]))

    def request(self, order, payment, tx_id, key):
        with self.app.transaction() as session:
            self.add(session, order, payment, tx_id, key=key)

    def trade(self, random, has_keys):
        """Sell, amend and refund orders, and return a backup. Some follow-ups stay pending."""
        app, placed, self.requests = self.app, set(), []
        backup_at, worker_odds = random.randrange(10), random.choice([0, 0.3, 0.9])
        for step in range(14):
            order = random.choice(ORDERS)
            tx_id, payment = f"amend-{step}", [legs.transfer("buyer", "shop", 5)]
            if order not in placed:
                tx_id, payment = f"order-{order}", [random.choice([legs.transfer, legs.hold])("buyer", "shop", 100)]
                placed.add(order)
            elif random.random() < 0.5:
                refunded = [row for row in history(self.bank) if row.reference == order and row.source == "buyer"]
                row = random.choice(refunded)
                if row.ok and row.kind in ("transfer", "capture"):
                    amount = random.choice([1, row.amount])
                    tx_id, payment = f"refund-{step}", [legs.transfer("shop", "buyer", amount, reverses=row.tx_id)]
            self.requests.append((order, payment, tx_id, order if has_keys else None))
            self.request(*self.requests[-1])
            if step == backup_at:
                backup = app.dump()
            with suppress(errors.TransferRefused):
                app.outbox.send(tx_id)
            if random.random() < worker_odds:
                app.outbox.flush()
        return backup

    def answer(self, question, random):
        """Do what a question says. An operator may give an order up, if the question offers that."""
        outbox, tx_id = self.app.outbox, question.tx_id
        offered = re.findall(r"call (adopt|dismiss)\('[^']*'(, then)?", question.detail)
        if "the bank lacks it" in question.detail:
            return  # `send_new` answers it.
        assert offered, question
        match random.choice(offered):
            case "dismiss", _:
                outbox.dismiss(tx_id)
            case "adopt", "":
                outbox.adopt(tx_id)
            case _:
                outbox.adopt(tx_id, then="step", data=self.data_of(self.bank.get_transaction(tx_id)))

    def repair(self, random):
        """Return the result that is ok. The runs before it ask questions, or are killed."""
        for _ in range(100):
            result = None
            with killed_at(random.randrange(600) if random.random() < 0.4 else -1):
                result = self.app.outbox.repair(send_new=True)
            if result is not None and result.ok:
                return result
            if result is not None:
                self.answer(result.questions[0], random)
        raise AssertionError(f"the questions do not end:\n{result}")

    def live(self, seed, *, is_restored):
        """Return the payments and deliveries of each order, and the orders that the repair has listed."""
        app, random, listed = self.app, Random(seed), set()
        app.restore(self.empty)
        self.id_of, self.last_ordered_index = random.choice(ID_STYLES), math.inf
        # Without a key, the worker may run an order's handlers in any order, and the guarantee does not cover that.
        is_worker_first = random.random() < 0.4
        has_keys = is_worker_first or random.random() < 0.3
        with Session(is_faulty=False) as session:
            app.use(session)
            self.bank = session.bank()
            self.bank.submit([legs.open(account, floor=NO_FLOOR) for account in ("buyer", "shop", "artist")])
            backup = self.trade(random, has_keys)
            if not has_keys:  # The entries that are not sent yet have no fixed order, so their handlers read no rows.
                self.last_ordered_index = history(self.bank)[-1].index
            if is_restored:
                app.restore(backup)
                for request in random.sample(self.requests, random.choice([0, 0, 3])):  # Clients retry.
                    self.request(*request)
                if is_worker_first:
                    app.outbox.flush()
                result = self.repair(random)
                checks = [step.tx_id for step in result.steps if step.action == "check"]
                assert (f"check by hand: {len(checks)} order" in str(result).splitlines()[-1]) == bool(checks)
                listed = {self.bank.get_transaction(tx_id).reference for tx_id in checks}
            assert app.outbox.flush()
            ends = {order: {row for row in app.notes() if row[0] == order} for order in ORDERS}
            for row in history(self.bank):
                if row.ok and row.reference:
                    ends[row.reference].add((row.tx_id, row.kind, row.source, row.target, row.amount))
        return ends, listed


def compare(app, seeds):
    shop, count = Shop(app), Counter()
    for seed in seeds:
        (twin, _), (ends, listed) = shop.live(seed, is_restored=False), shop.live(seed, is_restored=True)
        different = {order for order in ORDERS if ends[order] != twin[order]}
        assert different <= listed, f"seed {seed}"
        count.update(orders=sum(map(bool, twin.values())), different=len(different), listed=len(listed))
    assert 0 < count["different"] <= count["listed"] < count["orders"]
    return count


@once
def test_each_order_that_ends_differently_is_listed(app):
    compare(app, range(3))


@pytest.mark.seeds
@pytest.mark.nightly
@once
def test_each_order_that_ends_differently_is_listed_in_many_histories(app):
    compare(app, range(3, 25))


@pytest.mark.nightly
@pytest.mark.seeds
@on("async-asyncpg", "django-psycopg")
def test_each_order_that_ends_differently_is_listed_on_postgresql(app):
    compare(app, range(40, 43))

"""Lines, their refunds and undos against the oracle, on random histories of a marketplace."""

from contextlib import suppress
from datetime import timedelta
from random import Random

import pytest

from bankd.client import NO_FLOOR, TransactionRequest, legs
from bankd.errors import InvalidArgument, InvalidReversal
from bankd.types import LegKind
from tests.client.payments import oracle

CUSTOMERS, SELLERS = ["ann:main", "ann:bonus", "ben:main"], ["shop:pots", "shop:rugs"]
ACCOUNTS = [*CUSTOMERS, *SELLERS, "fees"]
SCOPES = [
    *[({"account": name}, {name}) for name in ACCOUNTS],
    *[({"prefix": one}, {name for name in ACCOUNTS if name.startswith(one)}) for one in ("ann:", "ben:", "shop:")],
]
JOB = {"job": "7"}

pytestmark = pytest.mark.parametrize("seed", [0, 1, *[pytest.param(n, marks=pytest.mark.seeds) for n in range(2, 12)]])


class Market:
    """Writes requests of several transactions, each with several customers and sellers. Each order has its texts."""

    def __init__(self, bank, seed):
        self.bank, self.random, self.holds, self.charges, self.count = bank, Random(seed), [], [], 0
        bank.submit([legs.open(name, floor=NO_FLOOR) for name in ACCOUNTS])

    def write(self, requests, labels=(None, JOB)):
        for _ in range(requests):
            for done in self.bank.submit_many([self._transaction(self.random.choice(labels)) for _ in range(3)]):
                self.holds += [leg for leg in done.legs if leg.ok and leg.kind == "hold"]
                self.charges += [leg for leg in oracle.moved(done.legs) if not leg.reverses]
            if self.random.random() < 0.25:
                self.bank.clock.advance(timedelta(days=8))

    def history(self):
        return [*self.bank.iter_transfers(kinds=list(LegKind), newest_first=False)]

    def _transaction(self, labels):
        self.count += 1
        random, tx_id = self.random, f"t{self.count}"
        if self.charges and random.random() < 0.2:
            leg = random.choice(self.charges)
            back = legs.transfer(leg.target, leg.source, random.choice([1, leg.amount]), reverses=leg.tx_id)
            return TransactionRequest([back], tx_id)
        if self.holds and random.random() < 0.4:
            hold = random.choice(self.holds)
            target = random.choice([hold.target, hold.target, hold.target, "fees"])
            capture = legs.capture(hold.tx_id, 5, source=hold.source, target=target, final=False, beyond_hold=True)
            return TransactionRequest([capture, *[legs.transfer(hold.target, "fees", 1)] * random.randint(0, 1)], tx_id)
        steps = []
        for number in range(random.randint(1, 3)):
            kind, seller = random.choice([legs.transfer, legs.transfer, legs.hold]), random.choice(SELLERS)
            order = f"{tx_id}-{number}"
            steps.append(kind(random.choice(CUSTOMERS), seller, random.randint(20, 40), reference=order, memo=order))
            if kind is legs.transfer and random.random() < 0.3:
                steps.append(legs.transfer(seller, "fees", 2))
        return TransactionRequest(steps, tx_id, labels=labels)


@pytest.fixture
def market(bank, seed):
    market = Market(bank, seed)
    market.write(8 if seed < 2 else 16)
    return market


def test_line_comes_from_the_legs_of_its_accounts(bank, market):
    history = market.history()
    for scope, accounts in SCOPES:
        for line in bank.iter_payments(**scope):
            whole = line.transaction.legs
            own = oracle.touching(whole, accounts)
            assert {leg["tx_id"] for leg in line.to_dict()["legs"]} <= {leg.tx_id for leg in own}
            if line.moved:
                assert (line.state, line.refunded) == oracle.state_and_refunded(whole, accounts, history)
                net = sum(oracle.changes(oracle.moved(whole))[account] for account in accounts)
                assert line.amount == (net if "account" in scope else oracle.total(oracle.moved(whole)))
            if all(leg.memo for leg in own):
                assert line.memo in {leg.memo for leg in own}


@pytest.mark.slow
def test_prefix_of_one_account_shows_what_that_account_shows(bank, market):
    def shown(**scope):
        return [(one.state, one.refunded, one.memo, one.reference, one.labels) for one in bank.iter_payments(**scope)]

    for name in ACCOUNTS:
        assert shown(prefix=name) == shown(account=name)


def test_refund_of_a_line_pays_back_all_of_a_whole_and_nothing_of_a_part(bank, market):
    history, wholes, parts = market.history(), [], []
    for scope, accounts in SCOPES:
        for line in bank.iter_payments(**scope, where=lambda line: oracle.moved(line.transaction.legs)):
            (wholes if oracle.is_whole(line.transaction.legs, accounts) else parts).append(line)
    assert wholes
    assert parts
    for line in parts:
        refund = market.random.choice([bank.reverse, bank.reverse_transaction])
        with pytest.raises(InvalidArgument, match="only a part"):
            refund(line, amount=market.random.choice([None, 1]))
    assert market.history() == history
    wholes = [line for line in wholes if line.moved and line.state != "refund"]
    for line in wholes:
        with suppress(InvalidReversal):  # Another line of the same payment came first.
            bank.reverse(line)
    charges = [leg for line in wholes for leg in oracle.moved(line.transaction.legs)]
    assert oracle.unrefunded(charges, market.history()) == []


@pytest.mark.slow
def test_capture_belongs_to_the_order_of_its_hold_also_after_the_expiry(bank, market):
    bank.clock.advance(timedelta(days=8))
    market.write(2)
    history = market.history()
    captures = [(row, oracle.hold_of(row, history)) for row in oracle.moved(history) if row.kind == "capture"]
    assert any(row.named_hold and hold for row, hold in captures)
    for row, hold in captures:
        assert bank.get_payment(row.tx_id, row.source).memo == (hold.memo if hold else "")
    for hold in {hold.tx_id: hold for _, hold in captures if hold}.values():
        expected = sorted(oracle.transaction_of(row) for row, other in captures if other == hold)
        scope = market.random.choice([{}, {"account": hold.source}, {"prefix": hold.source}])
        found = bank.iter_payments(**scope, reference=hold.reference)
        assert (
            sorted(one.tx_id for one in found if any(leg.kind == "capture" for leg in one.legs) and one.moved)
            == expected
        )


@pytest.mark.slow
def test_undo_reports_what_it_moved_in_the_opposite_of_the_ledgers_order(bank, market):
    plan = bank.plan_undo(labels=JOB, holds=True)
    order = [*dict.fromkeys(map(oracle.transaction_of, reversed(planned := market.history())))]
    places = [order.index(one.payment.transaction.tx_id) for one in plan.reversals]
    assert places == sorted(places)
    market.write(2, labels=[None])
    for leg, _ in [part for one in plan.reversals for part in one.parts if part[0].kind == "hold"][:1]:
        bank.try_submit([legs.capture(leg.tx_id, 1, source=leg.source, target=leg.target, final=False)])
    before = market.history()
    done = bank.undo(plan)
    rows = [row for row in market.history()[len(before) :] if row.ok and row.kind in ("transfer", "release")]
    reported = [(leg.tx_id, amount) for one in done.reversed for leg, amount in one.parts]
    assert reported == [(row.reverses or row.hold, row.amount or row.released) for row in rows]
    for one in done.reversed:
        if paid := [row for row in oracle.moved(rows) if oracle.transaction_of(row) == one.tx_id]:
            assert one.totals == {"": oracle.total(paid)}
    released = {row.hold for row in rows if row.hold}
    missed = [row for row in oracle.moved(before[len(planned) :]) if row.hold in released]
    assert bool(done.left_out) >= bool(oracle.unrefunded(missed, before))
    assert bool(done.left_out) <= bool(missed)

    again = bank.undo(plan := bank.plan_undo(labels=JOB, holds=True))
    assert (plan.left_out, again.left_out, again.refused) == ((), (), ())
    history = market.history()
    assert oracle.unrefunded(oracle.charges_of_job(history), history) == []

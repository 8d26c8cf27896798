"""A few seeds of each family of rules against the reference bank, and the edges that random calls seldom meet.

`test_reference_transactions.py` runs more seeds, and compares all reads.
"""

from random import Random

import pytest

from bankd.core.velocity import pack_limits
from bankd.simulator.reference.bank import ReferenceBank
from bankd.types import BALANCE_MAX, Reason
from bankd.values.velocity_limits import Limit
from tests.core.ledger.aimed_calls import AimedWithCards, AimedWithPeriods, AimedWithSpending, AimedWithWaterfalls
from tests.core.ledger.both_banks import Pair, make_small
from tests.core.ledger.history_files import SpilledLedger
from tests.core.ledger.legs import (
    capture,
    check,
    currency,
    extend,
    hold,
    pay,
    release,
    submit,
    update,
)
from tests.core.ledger.timed_bank import MS, town

HELD = ("t#1", "ann", "shop")
LIMITS = pack_limits([Limit("in", "day", 10, 1), Limit("out", "day", 10, 1)])
FROZEN_SHOP = update("shop", state="frozen")


def fill(source, target, amount, **values):
    return pay(source, target, amount, to_ceiling=True, **values)


@pytest.mark.parametrize(
    ("legs", "reason", "available"),
    [
        ([hold("ann", "shop", 5), update("shop", state="no-credits"), capture(*HELD)], "ACCOUNT_FROZEN", None),
        ([hold("ann", "shop", 5), capture("t#1", "ext", "shop")], "HOLD_NOT_OPEN", None),
        ([hold("ann", "shop", 5), capture("t#1", "ann", "fees")], "HOLD_NOT_OPEN", None),
        (
            [hold("ext", "shop", BALANCE_MAX), release("t#1", "ext", "shop", 5), extend("t#1", "ext", "shop", 1)],
            "LIMIT_EXCEEDED",
            None,
        ),
        ([hold("credit", "shop", 5), update("credit", state="closed")], "ACCOUNT_NOT_EMPTY", None),
        ([pay("ann", "shop", 5, at_most=4)], "INSUFFICIENT_FUNDS", 4),
        ([update("fees", state="closed"), fill("fees", "shop", 5)], "INSUFFICIENT_FUNDS", 0),
        ([update("shop", state="closed"), fill("ann", "shop", 5), check("ann", balance_min=100)], "OK", None),
        ([FROZEN_SHOP, fill("fees", "shop", 5, up_to=True)], "OK", None),
        ([FROZEN_SHOP, fill("fees", "shop", 5)], "ACCOUNT_FROZEN", None),
        ([FROZEN_SHOP, fill("shop", "fees", 5, up_to=True)], "ACCOUNT_FROZEN", None),
        ([fill("ann", "capped", 101), pay("ann", "shop", 101, continues=True)], "INSUFFICIENT_FUNDS", 100),
        ([fill("ext", "ann", BALANCE_MAX)], "LIMIT_EXCEEDED", None),
        ([pay("ann", "shop", 5), pay("shop", "ann", 6, reverses="t#1")], "INVALID_REVERSAL", 5),
        ([pay("ann", "shop", 500, up_to=True), pay("shop", "ann", 101, reverses="t#1")], "INVALID_REVERSAL", 100),
        (
            [pay("ann", "shop", 5), pay("shop", "ann", 5, reverses="t#1"), pay("ann", "shop", 1, reverses="t#2")],
            "INVALID_REVERSAL",
            0,
        ),
        ([currency("EUR", 2, is_default=True), currency("JPY", 0), currency("JPY", 0)], "OK", None),
    ],
)
def test_a_leg_meets_what_earlier_legs_of_its_transaction_have_done(legs, reason, available):
    done = submit(town(), "t", *legs)
    assert (done.reason.name, done.available) == (reason, available)


def test_a_refused_waterfall_records_what_no_target_could_take():
    bank = town()
    submit(bank, "t", fill("ann", "shop", 50, at_most=5), pay("ann", "capped", 50, continues=True))
    assert bank.status("t#2").optional["left_over"] == 15


def test_a_leg_that_was_undone_records_nothing_of_what_it_did():
    bank = town()
    legs = hold("ann", "shop", 5), release(*HELD, 1), capture(*HELD, 9, beyond_hold=True), check("ann", balance_max=0)
    submit(bank, "t", *legs)
    assert {"held", "released", "beyond"}.isdisjoint(bank.status("t#2").optional | bank.status("t#3").optional)


@pytest.mark.parametrize(
    ("legs", "unforced", "used"),
    [
        ([hold("ann", "shop", 5), extend(*HELD, 2)], (), (7, 1)),
        ([hold("ann", "shop", 5), release(*HELD, 2)], (), (3, 1)),
        ([hold("ann", "shop", 5), release(*HELD)], (), (0, 0)),
        ([hold("ann", "shop", 5), capture(*HELD, 2, keep_open=True), release(*HELD)], (), (2, 1)),
        ([hold("ann", "shop", 5, force=True), pay("ann", "shop", 7), release(*HELD)], (), (7, 1)),
        ([hold("ann", "shop", 5), capture(*HELD, 20, beyond_hold=True, force=True)], (), (20, 1)),
        ([pay("ann", "shop", 50, up_to=True)], (), (10, 1)),
        ([pay("ann", "shop", 5, force=True)], ("ann", "shop"), (5, 1)),
        ([pay("shop", "ann", 5), pay("ann", "shop", 5, reverses="t#1", force=True)], ("ann", "shop"), (0, 0)),
    ],
)
def test_limits_of_both_accounts_count_the_same_amount_and_payments(legs, unforced, used):
    bank = town()
    bank.run(update("ann", velocity=LIMITS), update("shop", velocity=LIMITS, floor=-5))
    assert submit(bank, "t", *legs, unforced=unforced).reason is Reason.OK
    (_, out), (incoming, _) = (
        sorted(bank.account(name).velocity, key=lambda use: use.limit.direction) for name in ("ann", "shop")
    )
    assert (out.amount, out.count) == (incoming.amount, incoming.count) == used


@pytest.mark.parametrize(
    ("first", "then", "lifetime_ms"),
    [
        ({"expires_in_ms": 5}, {"expires_in_ms": 4}, 5),
        ({"expires_in_ms": 5}, {"expires_in_ms": 6}, 6),
        ({"expires_in_ms": 5}, {"never_expires": True}, None),
        ({"never_expires": True}, {"expires_in_ms": 6}, None),
    ],
)
def test_an_extension_reports_what_it_added_and_never_shortens_a_hold(first, then, lifetime_ms):
    bank = town()
    assert submit(bank, "t", hold("ann", "shop", 5, up_to=True, **first), extend(*HELD, 2, **then)).amounts == (5, 2)
    assert bank.ledger.next_expiry_ns == (lifetime_ms and bank.time_ns + lifetime_ms * MS)


def test_a_full_table_of_currencies_still_lets_the_default_one_get_its_code(monkeypatch):
    monkeypatch.setattr("bankd.core.ledger.rules.CURRENCIES_MAX", 1)
    bank = town()
    assert (bank.run(currency("JPY", 0)), bank.run(currency("EUR", 2, is_default=True))) == (
        "TOO_MANY_CURRENCIES",
        "OK",
    )


@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize("kind", [AimedWithCards, AimedWithPeriods, AimedWithSpending, AimedWithWaterfalls])
def test_outcomes_accounts_and_holds_are_those_of_the_reference_bank(monkeypatch, kind, seed):
    make_small(monkeypatch)
    bank = ReferenceBank()
    pair = Pair(Random(seed), SpilledLedger(), bank, kind(seed, bank, edges=0.3 * seed))
    for _ in range(4):
        for _ in range(10):
            pair.apply(pair.draw.command)
        pair.check_state()
        pair.check_holds()
    for hold_id in bank.hold_rows:
        pair.check_hold(hold_id)

"""The figures of a refusal are true (K65): a program can act on them."""

from datetime import date
from functools import partial

import pytest
from hypothesis import strategies as st

from bankd.client import NO_FLOOR, AtMost, Limit, TransactionRequest, legs
from bankd.errors import InsufficientFunds
from bankd.testing import open_memory_bank
from bankd.types import Reason
from tests.markers import for_all

SMALL = st.integers(0, 9)
CAPS = st.none() | SMALL
DEBTS = ("debt:0", "debt:1", "debt:2")
FROZEN, EXPIRED = {"state": "frozen"}, {"spend_until": date(2020, 1, 1)}


@pytest.fixture
def bank():
    with open_memory_bank() as bank:
        set_up(bank, 90, owed=[8, 92, 0])
        yield bank


def set_up(bank, balance, held=0, floor=0, owed=(0, 0, 0), incoming=0):
    steps = [legs.open("ext", floor=NO_FLOOR), legs.open("shop"), legs.open("promo"), legs.open("ann", floor=floor)]
    steps += [legs.open(debt, floor=NO_FLOOR, ceiling=0) for debt in DEBTS]
    for name, amount in [("ann", balance), ("promo", 7), *zip(DEBTS, [-one for one in owed], strict=True)]:
        if amount:
            steps.append(legs.transfer(*(("ext", name) if amount > 0 else (name, "ext")), abs(amount), force=True))
    holds = [("ann", "ext", held), ("ext", DEBTS[0], incoming)]
    bank.submit(steps + [legs.hold(*hold, force=True) for hold in holds if hold[2]])


def capped(name, cap):
    return name if cap is None else AtMost(name, cap)


@st.composite
def payments_of_ann(draw):
    """Draw the legs of a payment of any kind with one source. It succeeds if Ann has enough."""
    amount = draw(st.integers(1, 40))
    debts = draw(st.lists(st.builds(capped, st.sampled_from(DEBTS), CAPS), min_size=1, max_size=4))
    waterfall = legs.waterfall("ann", [*debts, "shop"], amount)
    beyond = [legs.capture("none", amount, source="ann", target="shop", beyond_hold=True)]
    lone = [[make("ann", "shop", amount)] for make in (legs.transfer, legs.hold)]
    return draw(st.sampled_from([waterfall[:-1], waterfall, waterfall[:1], *lone, beyond]))


def told(done):
    return done.reason, str(done.error), done.error and dict(done.error.metadata), [leg.amount for leg in done.legs]


def dry_run(bank, payment, tx_id):
    return bank.dry_run([TransactionRequest(payment, tx_id)]).results[0]


def check_shortfall(bank, payment):
    foretold = dry_run(bank, payment, "first")
    done = bank.try_submit(payment, tx_id="first")
    assert told(foretold) == told(done)
    if not done.ok:
        if done.error.shortfall != 1:
            bank.transfer("ext", "ann", done.error.shortfall - 1)
        assert bank.try_submit(payment, tx_id="second").error.shortfall == 1
        bank.transfer("ext", "ann", 1)
        assert bank.try_submit(payment, tx_id="third").ok
    assert told(dry_run(bank, payment, "first")) == told(bank.try_submit(payment, tx_id="first"))


@pytest.mark.slow
@for_all(
    payments_of_ann(), st.integers(-5, 15), SMALL, st.integers(-5, 5), st.tuples(*[st.integers(-2, 20)] * 3), SMALL
)
def test_shortfall_is_just_enough_for_one_source(payment, balance, held, floor, owed, incoming):
    with open_memory_bank() as bank:
        set_up(bank, balance, held, floor, owed, incoming)
        check_shortfall(bank, payment)


@pytest.mark.slow
@for_all(st.sampled_from([legs.spend, legs.reserve]), CAPS, st.integers(1, 30), st.integers(-9, 9), SMALL)
def test_shortfall_is_just_enough_in_the_last_of_several_sources(make, cap, amount, balance, held):
    with open_memory_bank() as bank:
        set_up(bank, balance, held)
        check_shortfall(bank, make([capped("promo", cap), "ann"], "shop", amount))


@pytest.mark.slow
@pytest.mark.parametrize(("cap", "settings"), [(9, {"state": "open"}), (None, EXPIRED)])
def test_shortfall_is_for_an_earlier_source_if_the_last_could_not_give_it(bank, cap, settings):
    bank.transfer("ann", "ext", 120, force=True)
    bank.update_account("promo", **settings)
    check_shortfall(bank, legs.spend(["ann", capped("promo", cap)], "shop", 20))


def test_overdraft_of_an_earlier_source_counts_only_if_the_last_could_not_give_the_rest(bank):
    bank.transfer("ann", "ext", 120, force=True)
    for limit, shortfall in (20, 13), (19, 43):
        bank.update_account("promo", velocity=[Limit("out", "day", limit)])
        assert bank.try_spend(["ann", "promo"], "shop", 20).error.shortfall == shortfall


@pytest.mark.parametrize("taken", [1, 120])
@pytest.mark.parametrize("make", [legs.extend, partial(legs.capture, beyond_hold=True)])
def test_shortfall_is_just_enough_to_add_to_an_open_hold(bank, make, taken):
    bank.hold("ann", "shop", 50, tx_id="h")
    bank.transfer("ann", "ext", taken, force=True)
    check_shortfall(bank, [make("h", 100, source="ann", target="shop")])


@pytest.mark.slow
@for_all(CAPS, SMALL)
def test_limit_is_named_only_if_the_sources_would_give_more_without_it(cap, limit):
    with open_memory_bank() as bank:
        set_up(bank, 1)
        free = bank.try_spend([capped("promo", cap), "ann"], "shop", 30).error
        bank.update_account("promo", velocity=[Limit("out", "day", limit)])
        error = bank.try_spend([capped("promo", cap), "ann"], "shop", 30).error
        assert (error.exceeded is not None) == ("velocity" in str(error)) == (error.available < free.available)


@pytest.mark.slow
@for_all(payments_of_ann(), st.tuples(*[st.integers(1, 9)] * 3), SMALL, st.none() | st.integers(1, 3))
def test_refusal_by_a_limit_says_what_was_used_before_and_what_the_payment_needs(payment, owed, left, count):
    with open_memory_bank() as bank:
        set_up(bank, 100, owed=owed)
        bank.update_account("ann", velocity=[Limit("out", "day", 3 + left, count)])
        bank.transfer("ann", "shop", 3)
        if error := bank.try_submit(payment, tx_id="first").error:
            assert (error.exceeded,) == bank.get_account("ann").velocity
            bank.update_account("ann", velocity=[])
            bank.submit(payment, tx_id="second")
            assert bank.get_balance("ann").available == 97 - int(error.metadata["needed"])


def test_to_ceiling_needs_what_was_owed_also_in_a_retry_after_the_debt_has_changed(bank):
    for _ in range(2):
        with pytest.raises(InsufficientFunds, match="ann had 90, 92 needed") as caught:
            bank.transfer("ann", "debt:1", 5000, to_ceiling=True, tx_id="t")
        assert (caught.value.needed, caught.value.shortfall) == (92, 2)
        bank.transfer("ext", "debt:1", 30)


def test_shortfall_that_is_not_known_is_not_given(bank):
    payment = [legs.transfer("ann", "debt:1", 5000, to_ceiling=True)]
    [in_batch] = bank.submit_many([TransactionRequest(payment, "t")])
    after_another_leg = bank.try_submit([legs.transfer("debt:1", "shop", 5), *payment])
    bank.hold("ext", "debt:1", 1)
    for done in in_batch, after_another_leg, bank.get_transaction("t"), bank.try_submit(payment, tx_id="t"):
        assert (done.error.shortfall, done.error.metadata["needed_is_max"]) == (0, "true")
        assert "ann had 90, up to 5000 needed" in str(done.error)


def test_waterfall_that_needs_its_whole_amount_has_a_shortfall_without_any_read(bank):
    [done] = bank.submit_many([TransactionRequest(legs.waterfall("ann", [*DEBTS, "shop"], 150), "t")])
    assert done.error.shortfall == bank.get_transaction("t").error.shortfall == 60


def test_source_below_its_floor_lacks_that_much_more(bank):
    bank.transfer("ann", "ext", 120, force=True)
    for _ in range(2):
        with pytest.raises(InsufficientFunds, match="ann was 30 below its floor, so it needed 40 more"):
            bank.transfer("ann", "shop", 10, tx_id="t")
        bank.transfer("ext", "ann", 30)


def test_cap_is_not_blamed_on_a_limit(bank):
    bank.update_account("ann", velocity=[Limit("out", "day", 50)])
    assert bank.try_spend([AtMost("ann", 6), "promo"], "shop", 60).error.exceeded is None


@pytest.mark.parametrize(
    ("limit", "of_call", "of_row"),
    [
        (Limit("out", "day", 50), "limit of 50 a day, 60 needed", "8 of its outgoing limit of 50 a day, up to 60"),
        (Limit("out", "day", 70, 1), "1 outgoing payments a day, and each leg counts", "1 of its limit of 1"),
    ],
)
def test_waterfall_does_not_call_its_own_first_leg_used(bank, limit, of_call, of_row):
    bank.update_account("ann", velocity=[limit])
    said = str(bank.try_waterfall("ann", DEBTS, 60, tx_id="t").error)
    assert said.startswith("leg 2 of 3: ann had used 0 of its")
    assert of_call in said
    assert f"after the earlier legs, ann had used {of_row}" in str(bank.get_transaction("t").error)


def test_up_to_does_not_say_that_all_the_rest_of_its_amount_was_too_much(bank):
    error = bank.try_transfer("ann", "debt:0", 5000, up_to=True).error
    assert (error.room, error.left_over) == (8, None)


@pytest.mark.parametrize(
    ("settings", "payment", "reason", "available"),
    [
        (FROZEN, legs.spend([AtMost("ann", 0), "promo"], "shop", 5), Reason.OK, None),
        (FROZEN, legs.spend([AtMost("ann", 1), "promo"], "shop", 5), Reason.ACCOUNT_FROZEN, None),
        (FROZEN, legs.spend(["promo", AtMost("ann", 0)], "shop", 9), Reason.INSUFFICIENT_FUNDS, 7),
        (FROZEN, legs.spend(["promo", AtMost("ann", 1)], "shop", 9), Reason.INSUFFICIENT_FUNDS, 8),
        (EXPIRED, legs.spend([AtMost("ann", 3), "promo"], "shop", 5), Reason.OK, None),
        (EXPIRED, legs.spend([AtMost("ann", 9)], "shop", 5), Reason.INSUFFICIENT_FUNDS, 0),
        (EXPIRED, legs.spend(["ann"], "shop", 5), Reason.ACCOUNT_EXPIRED, None),
        (EXPIRED, legs.waterfall("ann", [AtMost("shop", 5)], 5), Reason.INSUFFICIENT_FUNDS, 0),
        ({}, legs.waterfall("ann", [AtMost("shop", 3)], 5), Reason.CEILING_EXCEEDED, 3),
        ({}, legs.waterfall("ann", [AtMost("debt:0", 20)], 10), Reason.CEILING_EXCEEDED, 8),
        ({}, legs.spend([AtMost("ann", 3)], "shop", 5), Reason.INSUFFICIENT_FUNDS, 3),
    ],
)
def test_caps_decide_as_k58_says(bank, settings, payment, reason, available):
    if settings:
        bank.update_account("ann", **settings)
    done = bank.try_submit(payment)
    assert (done.reason, done.legs[done.leg - 1].available) == (reason, available)

"""An undo by reference, of payments whose legs have different references."""

from collections import Counter
from datetime import timedelta
from random import Random

import pytest

from bankd.client import NO_FLOOR, legs
from bankd.client.payments.row_cache import RowCache

WHOLE, UNTOUCHED = "paid back whole", "neither paid back nor listed"
# The reference of a transaction, those of its legs, and what an undo of "rock" does. A list has the listed legs.
CARTS = {
    "one event": ("", ["rock", "rock"], WHOLE),
    "a fee without a reference": ("", ["rock", ""], WHOLE),
    "the legs inherit the reference": ("rock", ["", ""], WHOLE),
    "only the transaction has the reference": ("rock", ["ticket-1", "ticket-2"], WHOLE),
    "two events": ("", ["rock", "jazz", "rock"], [1, 3]),
    "two events and a fee": ("", ["jazz", "", "rock"], [3]),
    "one leg replaces the reference of its transaction": ("rock", ["", "jazz"], [1]),
    "one leg inherits another reference": ("jazz", ["", "rock"], [2]),
    "the transaction has another reference, but no leg inherits it": ("cart-7", ["rock", "rock"], WHOLE),
    "other events": ("", ["jazz", "folk"], UNTOUCHED),
}


@pytest.fixture
def shop(bank):
    bank.submit([legs.open("ann", floor=NO_FLOOR), legs.open("arena")])
    return bank


def ids(payments):
    return [payment.tx_id for payment in payments]


def tickets(make_leg, references):
    """The legs have the amounts 1, 2, 4 and so on, so a balance says which of them stand."""
    return [make_leg("ann", "arena", 2**place, reference=reference) for place, reference in enumerate(references)]


def capture(bank, *hold_ids, **options):
    return bank.submit([legs.capture(bank.get_hold(hold_id)) for hold_id in hold_ids], **options)


def earned(bank):
    return bank.get_balance("arena").balance


@pytest.mark.parametrize("is_captured", [False, True], ids=["transfers", "captures of holds"])
@pytest.mark.parametrize(("of_cart", "of_legs", "expected"), CARTS.values(), ids=CARTS)
def test_cart_is_paid_back_whole_unless_a_leg_has_another_reference(shop, of_cart, of_legs, expected, is_captured):
    if is_captured:
        seats = shop.submit(tickets(legs.hold, of_legs), reference=of_cart)
        capture(shop, *ids(seats.legs), tx_id="cart")
    else:
        shop.submit(tickets(legs.transfer, of_legs), tx_id="cart", reference=of_cart)
    before = earned(shop)
    plan = shop.plan_undo(reference="rock", holds=is_captured)
    done = shop.undo(plan)
    listed = {} if expected in (WHOLE, UNTOUCHED) else {"cart": tuple(f"cart#{number}" for number in expected)}
    assert (plan.matching_legs, plan.matching_holds, ids(plan.left_out)) == (listed, {}, [*listed])
    assert (ids(done.left_out), done.ok, earned(shop)) == ([*listed], not listed, 0 if expected == WHOLE else before)


def test_cart_is_listed_until_nothing_is_left_of_its_matching_legs(shop):
    shop.submit(tickets(legs.transfer, ["jazz", "rock", "rock"]), tx_id="cart")
    shop.reverse("cart#2")
    shop.reverse("cart#3", 1, value_date="2001-01-01")
    assert shop.plan_undo(reference="rock").to_dict()["matching_legs"] == {"cart": ["cart#3"]}
    shop.reverse("cart#3", reference="rock")
    plan = shop.plan_undo(reference="rock")
    assert (plan.left_out, plan.refunds, plan.matching_legs, shop.undo(plan).ok) == ((), (), {}, True)
    assert ([(one.outcome, one.totals) for one in plan.reversals], earned(shop)) == ([("already reversed", {"": 6})], 1)


def test_refund_for_another_reference_names_no_month(shop):
    shop.submit(tickets(legs.transfer, ["jazz", "rock"]), tx_id="cart")
    shop.reverse("cart#1", value_date="2001-01-01")
    shop.reverse("cart#2")
    assert shop.plan_undo(reference="rock", keep_dates=True).other_months == ()


def test_selection_without_a_reference_takes_back_the_whole_cart(shop):
    shop.submit(tickets(legs.transfer, ["rock", "jazz"]), labels={"job": "7"})
    assert not shop.undo(shop.plan_undo(reference="rock", labels={"job": "7"})).ok
    assert (shop.undo(shop.plan_undo(labels={"job": "7"})).ok, earned(shop)) == (True, 0)


def test_reference_of_a_leg_that_moves_no_money_neither_stops_nor_selects_a_refund(shop):
    shop.submit([legs.open("guest", reference="sign-up"), legs.transfer("ann", "arena", 1, reference="rock")])
    shop.submit([legs.open("fan", reference="rock"), legs.transfer("ann", "arena", 2, reference="jazz")])
    assert (shop.undo(shop.plan_undo(reference="rock")).ok, earned(shop)) == (True, 2)


def test_rebooking_lists_its_new_charge_and_is_not_undone_for_the_event_that_it_refunded(shop):
    shop.transfer("ann", "arena", 5, tx_id="old", reference="jazz")
    back = legs.transfer("arena", "ann", 5, reverses="old", reference="jazz")
    shop.submit([back, legs.transfer("ann", "arena", 9, reference="rock")], tx_id="new")
    assert shop.plan_undo(reference="rock").matching_legs == {"new": ("new#2",)}
    plan = shop.plan_undo(reference="jazz")
    assert (plan.payments, plan.refused, plan.left_out) == ((), (), ())
    shop.reverse_transaction("new", legs=["new#2"], tx_id="refund")
    assert earned(shop) == 0


@pytest.mark.parametrize("holds", [False, True])
def test_holds_of_a_cart_stay_open_and_the_matching_one_is_listed_until_it_ends(shop, holds):
    shop.submit(tickets(legs.hold, ["rock", "jazz"]), tx_id="seats")
    plan = shop.plan_undo(reference="rock", holds=holds)
    assert (plan.matching_legs, plan.matching_holds, ids(plan.left_out)) == ({}, {"seats": ("seats#1",)}, ["seats"])
    assert (shop.undo(plan).ok, shop.get_balance("ann").held) == (False, 3)
    shop.release("seats#1")
    plan = shop.plan_undo(reference="rock", holds=holds)
    assert (plan.left_out, shop.undo(plan).ok, shop.get_balance("ann").held) == ((), True, 2)


@pytest.mark.parametrize(("of_cart", "of_legs"), [("", ["rock", "jazz", ""]), ("rock", ["", "jazz", "folk"])])
def test_of_the_separate_captures_of_a_cart_only_the_matching_one_is_refunded(shop, of_cart, of_legs):
    for hold in shop.submit(tickets(legs.hold, of_legs), reference=of_cart).legs:
        shop.capture(hold.tx_id)
    plan = shop.plan_undo(reference="rock", holds=True)
    assert (plan.left_out, shop.undo(plan).ok, earned(shop)) == ((), True, 6)


def test_settlement_has_its_own_reference_and_each_capture_that_of_its_hold(shop):
    for event in "rock", "jazz":
        shop.hold("ann", "arena", 5, tx_id=event, reference=event)
    capture(shop, "rock", "jazz", tx_id="day", reference="day-31")
    assert shop.plan_undo(reference="rock", holds=True).matching_legs == {"day": ("day#1",)}
    assert ids(shop.plan_undo(reference="day-31").payments) == ["day"]


def test_settlement_with_a_reference_of_its_own_is_undone_by_that_of_its_reservation(shop):
    shop.submit([legs.open("voucher", floor=0)])
    shop.transfer("ann", "voucher", 3)
    shop.reserve(["voucher", "ann"], "arena", 9, tx_id="seats", reference="rock")
    shop.settle("seats", 2, reference="invoice-1")
    assert (shop.undo(shop.plan_undo(reference="rock", holds=True)).ok, earned(shop)) == (True, 0)


@pytest.mark.parametrize(
    ("seats", "payer", "reference", "is_whole"),
    [(["rock"], "ann", "", True), (["rock"], "ben", "", False), (["rock"], "ann", "jazz", False),
     (["rock", "jazz"], "ann", "", False)],
    ids=["its excess", "of another payer", "for another event", "perhaps the excess of another hold"],
)  # fmt: skip
def test_transfer_beside_a_capture_belongs_to_its_hold_only_as_its_excess(shop, seats, payer, reference, is_whole):
    shop.submit([legs.open("ben", floor=NO_FLOOR)])
    hold = shop.get_hold(shop.submit(tickets(legs.hold, seats)).legs[0].tx_id)
    steps = [legs.capture(hold), legs.transfer(payer, "arena", 8, reference=reference)]
    shop.submit(steps, tx_id="bill", reference="invoice-1")
    plan = shop.plan_undo(reference="rock", holds=True)
    assert (ids(plan.payments), plan.matching_legs) == ((["bill"], {}) if is_whole else ([], {"bill": ("bill#1",)}))


def test_settlement_after_the_period_is_named_only_until_its_matching_capture_is_refunded(shop):
    for event in "rock", "jazz":
        shop.hold("ann", "arena", 5, tx_id=event, reference=event)
    shop.clock.advance(timedelta(seconds=1))
    until = capture(shop, "rock", "jazz", tx_id="day").time_ns
    assert ids(shop.plan_undo(reference="rock", holds=True, until=until).left_out) == ["rock"]
    shop.reverse("day#1")
    assert shop.plan_undo(reference="rock", holds=True, until=until).left_out == ()


@pytest.mark.parametrize(("of_legs", "listed"), [(["rock", "jazz", "rock"], ("cart#1",)), (["rock", "", "jazz"], None)])
def test_cart_with_a_hidden_leg_is_listed_by_the_visible_ones_or_else_refused(shop, monkeypatch, of_legs, listed):
    shop.submit(tickets(legs.transfer, of_legs), tx_id="cart")
    keep = RowCache._keep
    monkeypatch.setattr(RowCache, "_keep", lambda cache, rows: keep(cache, [row for row in rows if row.leg != 3]))
    plan = shop.plan_undo(reference="rock")
    assert (plan.matching_legs.get("cart"), len(plan.refused), plan.payments) == (listed, 0 if listed else 1, ())


@pytest.mark.parametrize("seed", [0, *[pytest.param(seed, marks=pytest.mark.seeds) for seed in range(1, 20)]])
def test_undo_and_the_listed_legs_return_all_money_of_the_event_and_none_of_another(shop, seed):
    random, event_of = Random(seed), {}  # by the id of each transfer and capture
    unsettled = []  # the id and the event of each open hold
    for _ in range(12):
        of_legs = random.choices(["rock", "jazz", ""], k=random.randint(1, 3))
        of_cart = random.choice(["", "rock", "jazz"]) if "" in of_legs else ""
        events = [reference or of_cart for reference in of_legs]
        is_held = random.random() < 0.5
        cart = shop.submit(tickets(legs.hold if is_held else legs.transfer, of_legs), reference=of_cart)
        if is_held:
            unsettled += zip(ids(cart.legs), events, strict=True)
        else:
            event_of.update(zip(ids(cart.legs), events, strict=True))
    random.shuffle(unsettled)
    while len(unsettled) > 3:
        settled = dict(unsettled.pop() for _ in range(random.randint(1, 2)))
        event_of.update(zip(ids(capture(shop, *settled).legs), settled.values(), strict=True))

    plan = shop.plan_undo(reference="rock", holds=True)
    assert shop.undo(plan).refused == ()
    for tx_id, leg_ids in plan.matching_legs.items():
        shop.reverse_transaction(tx_id, legs=leg_ids, tx_id=f"refund-{tx_id}")
    for hold_ids in plan.matching_holds.values():
        for hold_id in hold_ids:
            shop.release(hold_id)

    standing = Counter()
    for row in shop.iter_transfers(kinds=["transfer", "capture"]):
        standing[row.reverses or row.tx_id] += -row.amount if row.reverses else row.amount
        assert event_of[row.reverses] != "jazz" if row.reverses else row.tx_id in event_of
    assert not any(standing[leg_id] for leg_id, event in event_of.items() if event == "rock")
    assert all(bool(shop.get_hold(hold_id).held) == (event == "jazz") for hold_id, event in unsettled if event)
    again = shop.plan_undo(reference="rock", holds=True)
    assert (again.payments, again.matching_legs, again.matching_holds, again.refunds) == ((), {}, {}, ())
    # A cart for only this event is still named if its hold without a reference was captured separately.
    assert all({leg.reference for leg in payment.legs} == {"rock", ""} for payment in again.left_out)


def test_an_undo_by_the_reference_of_an_order_is_not_only_about_the_fee_that_inherits_it(shop):
    shop.create_account("fees")
    cart = [legs.transfer("ann", "arena", 90_00, reference="rock"), legs.transfer("arena", "fees", 2_00)]
    shop.submit(cart, reference="order-7")
    assert shop.undo(shop.plan_undo(reference="order-7"))
    assert shop.get_balance("ann").balance == 0


def test_the_prices_after_a_top_up_are_no_fees(shop):
    shop.submit([legs.open("wallet"), legs.open("club")])
    top_up = legs.transfer("ann", "wallet", 130, reference="psp-1")
    prices = [legs.transfer("wallet", "arena", 90), legs.transfer("wallet", "club", 40, reference="jazz")]
    shop.submit([top_up, *prices], tx_id="cart", reference="rock")
    assert shop.plan_undo(reference="rock").matching_legs == {"cart": ("cart#2",)}


@pytest.mark.parametrize(
    ("of_second_hold", "of_night", "refunded"),
    [({"job": "8"}, {}, 0), ({}, {}, 0), ({"job": "7"}, {}, 305), ({"job": "8"}, {"job": "7"}, 305)],
)
def test_undo_of_one_job_leaves_out_the_transaction_that_also_captured_another_hold(
    shop, of_second_hold, of_night, refunded
):
    holds = [shop.hold("ann", "arena", 5, labels={"job": "7"}), shop.hold("ann", "arena", 300, labels=of_second_hold)]
    shop.submit([*map(legs.capture, holds)], tx_id="night", labels=of_night)
    before = shop.get_balance("arena").balance
    plan = shop.plan_undo(labels={"job": "7"}, holds=True)
    assert (shop.undo(plan).ok, before - shop.get_balance("arena").balance) == (bool(refunded), refunded)
    assert dict(plan.matching_legs) == ({} if refunded else {"night": ("night#1",)})
    if not refunded:
        shop.reverse_transaction("night", legs=plan.matching_legs["night"])
        again = shop.plan_undo(labels={"job": "7"}, holds=True)
        assert (shop.undo(again).ok, again.left_out, before - shop.get_balance("arena").balance) == (True, (), 5)


@pytest.mark.parametrize("is_one_order", [False, True])
def test_captured_hold_without_a_reference_belongs_only_to_the_order_that_placed_it(shop, is_one_order):
    price, other = legs.hold("ann", "arena", 5, reference="rock"), legs.hold("ann", "arena", 300)
    orders = [[price, other]] if is_one_order else [[price], [other]]
    holds = [shop.get_hold(leg.tx_id) for order in orders for leg in shop.submit(order).legs]
    shop.submit([*map(legs.capture, holds)], tx_id="night")
    plan = shop.plan_undo(reference="rock", holds=True)
    assert (plan.totals, dict(plan.matching_legs)) == (
        ({"": 305}, {}) if is_one_order else ({}, {"night": ("night#1",)})
    )


@pytest.mark.parametrize(("payer", "total"), [("bob", 0), ("ann", 510), ("arena", 500)])
def test_settlement_that_also_charges_another_customer_is_left_out(shop, payer, total):
    shop.submit([legs.open("bob", floor=NO_FLOOR), legs.open("band"), legs.transfer("ann", "arena", 500)])
    hold = shop.hold("ann", "arena", 10, labels={"job": "7"})
    shop.submit([legs.capture(hold), legs.transfer(payer, "band", 500)], tx_id="night")
    plan = shop.plan_undo(labels={"job": "7"}, holds=True)
    assert (plan.totals.get("", 0), dict(plan.matching_legs)) == (total, {} if total else {"night": ("night#1",)})


def test_capture_that_repeats_the_reference_of_its_hold_does_not_select_the_other_captures(shop):
    first, second = shop.hold("ann", "arena", 10, reference="rock"), shop.hold("ann", "arena", 500)
    shop.submit([legs.capture(first, reference="rock"), legs.capture(second)], tx_id="night")
    plan = shop.plan_undo(reference="rock")
    assert (plan.totals, dict(plan.matching_legs)) == ({}, {"night": ("night#1",)})


@pytest.mark.parametrize("texts", [{"reference": "job"}, {"labels": {"job": "deposits"}}])
@pytest.mark.parametrize("is_joint", [False, True])
def test_undo_of_one_run_leaves_the_captured_holds_of_earlier_runs(shop, texts, is_joint):
    good, bad = (shop.hold("ann", "arena", amount, **texts) for amount in (80, 5))
    captures = [legs.capture(good), legs.capture(bad)]
    for number, together in enumerate([captures] if is_joint else [captures[:1], captures[1:]]):
        shop.submit(together, tx_id=f"night-{number}")
    plan = shop.plan_undo(**texts, since=bad.created_ns, holds=True)
    assert ([payment.tx_id for payment in plan.left_out], plan.totals) == (["night-0"], {} if is_joint else {"": 5})
    assert dict(plan.matching_legs) == ({"night-0": ("night-0#2",)} if is_joint else {})
    assert shop.plan_undo(**texts, since=good.created_ns, holds=True).totals == {"": 85}


def test_conditions_that_two_holds_meet_only_together_undo_nothing(shop):
    first = shop.hold("ann", "arena", 10, reference="rock", labels={"job": "6"})
    shop.submit([legs.capture(first), legs.capture(shop.hold("ann", "arena", 500, labels={"job": "7"}))])
    assert shop.plan_undo(reference="rock", labels={"job": "7"}, holds=True).payments == ()


@pytest.mark.parametrize(
    ("reference", "others"), [("", [("platform", "tax"), ("arena", "platform")]), ("rock", [("promo", "arena")])]
)
def test_single_order_with_fees_or_a_voucher_is_undone_whole(shop, reference, others):
    shop.submit([legs.open(name, floor=NO_FLOOR) for name in ("platform", "tax", "promo")])
    capture = legs.capture(shop.hold("ann", "arena", 10, reference="rock"), reference=reference)
    shop.submit([capture, *[legs.transfer(source, target, 1) for source, target in others]], tx_id="order")
    plan = shop.plan_undo(reference="rock", holds=True)
    assert ([payment.tx_id for payment in plan.payments], plan.left_out) == (["order"], ())


def test_renewal_in_the_period_does_not_select_the_capture_of_the_earlier_hold(shop):
    old = shop.hold("ann", "arena", 80, reference="job")
    renewal = shop.submit([legs.capture(old), legs.hold("ann", "arena", 5, reference="job")], tx_id="renewal")
    plan = shop.plan_undo(reference="job", since=renewal.time_ns, holds=True)
    assert (plan.payments, dict(plan.matching_holds)) == ((), {"renewal": ("renewal#2",)})

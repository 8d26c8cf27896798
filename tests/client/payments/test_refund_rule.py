"""The rule of refunds against plain arithmetic, on random orders of every shape."""

import random
from collections import Counter

import attrs
import pytest

from bankd import NO_FLOOR, Prefix, errors, legs
from bankd.client.toolkit.lookups import ClientLookups
from bankd.client.transaction_operations import TransactionOperations
from bankd.testing import open_memory_bank
from tests.client.payments.refund_model import (
    ODD,
    SHAPES,
    changes_of,
    check_refund,
    draw_call,
    drift_of,
    place_order,
    returned_by,
)
from tests.markers import marked

SEEDS = pytest.mark.parametrize("seeds", [range(1), *marked(pytest.mark.seeds, [range(1, 40)])], ids=["few", "many"])
WITH_FEES = ["order", "split", "cart", "shared", "voucher", "clearing", "lines"]
REFUSALS = (errors.InvalidArgument, errors.InvalidReversal, errors.NotAllowed)


@pytest.fixture
def bank():
    with open_memory_bank(seed=1) as bank:
        bank.add_currency("CHF", exponent=2)
        yield bank


def orders(bank, seeds, shape):
    for seed in seeds:
        dice = random.Random(f"{shape} {seed}")
        yield dice, place_order(bank, dice, f"{seed}/", shape)


def outcome_of(method, order, tx_id, call):
    try:
        return returned_by(method(order.id, tx_id=tx_id, **call))
    except REFUSALS as error:
        return error.reason


def play(bank, dice, order):
    """Make random calls, judge those that pay, and repeat them. Return what was returned of each leg."""
    returned, paid = Counter(), {}
    for number in range(6):
        call, tx_id = draw_call(dice, order), f"{order.id}:refund-{number}"
        planned = outcome_of(bank.plan_refund, order, tx_id, call)
        outcome = outcome_of(bank.reverse_transaction, order, tx_id, call)
        assert outcome == planned, call
        if isinstance(outcome, str):
            assert bank.get_transaction(tx_id) is None
        else:
            check_refund(order, call, returned, outcome)
            returned.update(outcome)
            paid[tx_id] = call, outcome
    for tx_id, (call, outcome) in paid.items():
        for method in bank.plan_refund, bank.reverse_transaction:
            again = method(order.id, tx_id=tx_id, **call)
            assert (again.repeated, returned_by(again)) == (True, outcome), call
        if "amount" in call:
            with pytest.raises(errors.IdConflict):
                bank.reverse_transaction(order.id, tx_id=tx_id, **call | {"amount": call["amount"] + 1})
    return returned


@SEEDS
@pytest.mark.parametrize("shape", SHAPES)
def test_what_is_not_refused_pays_the_payer_and_the_rest_can_always_follow(bank, shape, seeds):
    for dice, order in orders(bank, seeds, shape):
        returned = play(bank, dice, order)
        if rest := {
            move.id: move.amount - returned[move.id] for move in order.moves if move.amount > returned[move.id]
        }:
            whole = {"legs": [*rest]} if shape == "swap" else {}  # Its refund cannot be reversed.
            assert returned_by(bank.reverse_transaction(order.id, **whole)) == rest


@SEEDS
@pytest.mark.parametrize("shape", [shape for shape in ODD if shape != "swap"])
def test_an_amount_of_any_other_shape_is_refused_with_its_legs(bank, shape, seeds):
    for dice, order in orders(bank, seeds, shape):
        call = {"amount": 1, "payer": order.payers[0], "pro_rata": dice.random() < 0.5}
        with pytest.raises(errors.InvalidArgument, match=r"legs=\{LEG: AMOUNT") as raised:
            bank.reverse_transaction(order.id, **call)
        assert raised.value.reason == "LEGS_NEEDED"
        assert all(
            f"{move.id} ({move.source} to {move.target}) {move.amount}" in str(raised.value) for move in order.moves
        )


@SEEDS
@pytest.mark.parametrize("shape", SHAPES)
def test_a_seller_who_sees_only_its_own_legs_pays_the_payer_too(bank, shape, seeds, monkeypatch):
    async def as_tenant(lookups, tx_id):
        whole = await read(lookups, tx_id)
        seen = [leg for leg in whole.legs if order.sellers[0] in (leg.source, leg.target)]
        return attrs.evolve(whole, legs=tuple(seen or whole.legs))

    read = ClientLookups.transaction
    for dice, order in orders(bank, seeds, shape):
        returned = Counter()
        with monkeypatch.context() as patch:
            patch.setattr(ClientLookups, "transaction", as_tenant)
            for _ in range(6):
                call = draw_call(dice, order, with_legs=False)
                if not isinstance(outcome := outcome_of(bank.reverse_transaction, order, None, call), str):
                    check_refund(order, call, returned, outcome)
                    returned.update(outcome)


def draw_part(dice, order, returned, most):
    """Return a call that a plain order must accept, with the fewest arguments, or None if nothing is left."""
    call = {"payer": dice.choice(order.payers)}
    if order.shape == "cart" and dice.random() < 0.5:
        call["account"] = dice.choice(order.sellers)
    elif order.shape in ("cart", "split", "clearing", "lines"):
        call["pro_rata"] = True
    prices = [move for move in order.moves if move.source in call["payer"]]
    left = sum(move.amount - returned[move.id] for move in prices if call.get("account", move.target) == move.target)
    return call | {"amount": min(left, dice.choice([1, 1, 3, dice.randint(1, most)]))} if left else None


@SEEDS
@pytest.mark.parametrize("shape", WITH_FEES)
def test_fees_are_within_a_cent_after_each_refund_that_ran_alone(bank, shape, seeds):
    for dice, order in orders(bank, seeds, shape):
        returned = Counter()
        for _ in range(15):
            if call := draw_part(dice, order, returned, order.moves[0].amount // 4):
                outcome = returned_by(bank.reverse_transaction(order.id, **call))
                check_refund(order, call, returned, outcome)
                returned.update(outcome)
                assert drift_of(order, returned) < 1
                assert shape != "clearing" or changes_of(order, returned)[order.sellers[0]] >= 0


def at_the_same_time(bank, monkeypatch, order_id, calls):
    """Let all calls read the order before any of them sends its legs. Return the refunds that were paid."""

    def start_the_next(*arguments, **options):
        if waiting:
            refund(waiting.pop())
        return submit(*arguments, **options)

    def refund(call):
        try:
            paid.append((call, returned_by(bank.reverse_transaction(order_id, **call))))
        except errors.InvalidReversal as error:
            if "client_tx_id" not in error.metadata:  # Only the ledger may refuse, if another took the last cent.
                raise

    waiting, paid, submit = [*calls], [], TransactionOperations.try_submit
    with monkeypatch.context() as patch:
        patch.setattr(TransactionOperations, "try_submit", start_the_next)
        refund(waiting.pop())
    return paid


@SEEDS
@pytest.mark.parametrize("shape", WITH_FEES)
def test_refunds_at_the_same_time_drift_a_cent_each_and_the_next_catches_up(bank, shape, seeds, monkeypatch):
    for dice, order in orders(bank, seeds, shape):
        returned, price = Counter(), min(move.amount for move in order.moves if move.source in order.buyers)
        if price < 1000:  # Too little would be left to catch up with.
            continue
        call = draw_part(dice, order, returned, 1) | {"amount": dice.randint(1, price // 20)}
        count = dice.randint(2, 8)
        for _, outcome in at_the_same_time(bank, monkeypatch, order.id, [call] * count):
            check_refund(order, call, returned, outcome)
            returned.update(outcome)
        assert drift_of(order, returned) < count
        returned.update(returned_by(bank.reverse_transaction(order.id, **call | {"amount": price // 2})))
        assert drift_of(order, returned) < 1 or min(move.amount for move in order.moves) < 20 * count


@SEEDS
@pytest.mark.parametrize("shape", WITH_FEES)
def test_refunds_that_keep_overlapping_are_never_uneven(bank, shape, seeds, monkeypatch):
    for dice, order in orders(bank, seeds, shape):
        returned, count = Counter(), 0
        for _ in range(6):
            call = draw_part(dice, order, returned, order.moves[0].amount // 50 + 1)
            calls = [call] * dice.randint(1, 8) if call else []
            for _, outcome in at_the_same_time(bank, monkeypatch, order.id, calls) if calls else []:
                check_refund(order, call, returned, outcome)
                returned.update(outcome)
                count += 1
            assert drift_of(order, returned) <= 6 * min(count, 8)


@pytest.mark.parametrize("workers", [2, 8])
def test_workers_that_keep_overlapping_do_not_overshoot_further_and_lone_refunds_catch_up(bank, monkeypatch, workers):
    def drift(tickets):
        return abs(bank.get_balance("tax").balance - 72.5 * (200 - tickets))

    pay(bank, "school 500000 theatre, theatre 14500 tax")
    call = {"amount": 25_00, "payer": "school"}
    for tickets in range(workers, 41, workers):
        assert len(at_the_same_time(bank, monkeypatch, "o", [call] * workers)) == workers
        assert drift(tickets) <= 5 * workers
    for tickets in range(41, 50):
        before = drift(tickets - 1)
        bank.reverse_transaction("o", **call)
        assert drift(tickets) < max(1, before - 3)
    assert drift(49) < 1


@pytest.mark.parametrize(
    ("order", "amount", "left"),
    [("ann 10000 shop, shop 300 fees", 60_00, 40_00), ("ann 1998 shop, shop 59 fees", 999, 999)],
    ids=["too little is left", "both round the fee up"],
)
def test_the_loser_of_a_race_learns_what_is_left_of_the_price(bank, monkeypatch, order, amount, left):
    def other_comes_first(*arguments, **options):
        monkeypatch.undo()
        bank.reverse_transaction("o", amount=amount, payer="ann")
        return TransactionOperations.try_submit(*arguments, **options)

    pay(bank, order)
    monkeypatch.setattr(TransactionOperations, "try_submit", other_comes_first)
    for method in bank.reverse_transaction, bank.reverse_transaction, bank.plan_refund:
        with pytest.raises(errors.InvalidReversal) as raised:
            method("o", amount=amount, payer="ann", tx_id="late")
        assert raised.value.left == left
    bank.reverse_transaction("o", amount=left, payer="ann")
    assert [bank.get_balance(name).balance for name in ("ann", "shop", "fees")] == [0, 0, 0]


@SEEDS
@pytest.mark.parametrize("shape", ["spend", "settlement", "waterfall"])
def test_the_last_source_gets_its_money_first_and_the_last_target_pays_first(bank, shape, seeds):
    for dice, order in orders(bank, seeds, shape):
        side = "target" if shape == "waterfall" else "source"
        owed = Counter()
        for move in order.moves:
            owed[getattr(move, side)] += move.amount
        while most := owed.total():
            amount = min(most, dice.randint(1, order.moves[0].amount * 2))
            refund = bank.reverse_transaction(order.id, amount=amount, payer=order.payers[0])
            changes = changes_of(order, returned_by(refund))
            for account in sorted(owed, reverse=True):
                assert abs(changes[account]) == min(amount, owed[account])
                amount -= abs(changes[account])
                owed[account] -= abs(changes[account])


def pay(bank, text):
    """Pay the order "o" from a text such as "ann 10 shop, shop 1 fees"."""
    moves = [(source, target, int(amount)) for source, amount, target in map(str.split, text.split(","))]
    bank.submit([legs.open(name, floor=NO_FLOOR) for name in sorted({name for move in moves for name in move[:2]})])
    bank.submit([legs.transfer(*move) for move in moves], tx_id="o")


GROUP = "ann 50 clearing, bob 50 clearing, clearing 50 s1, clearing 50 s2"
TICKETS = "ann 4000 shop, shop 262 tax, ann 4000 shop, shop 262 tax, bob 2500 shop, shop 399 tax"


@pytest.mark.parametrize(
    ("order", "call", "reason"),
    [
        ("ann 90 platform, platform 81 s1, promo 10 s1", {"account": "s1"}, "LEGS_NEEDED"),
        ("cards 60 ann, ann 60 shop, promo 20 shop", {"account": "shop"}, "LEGS_NEEDED"),
        ("ann 90 platform, platform 81 s1, ann 5 s1", {"account": "s1"}, "LEGS_NEEDED"),
        ("ann 90 platform, platform 81 s:1, ann 30 s:2", {"prefix": "s:"}, "LEGS_NEEDED"),
        (GROUP, {"account": "ann"}, "LEGS_NEEDED"),
        (GROUP, {"amount": 50, "payer": "ann"}, "LEGS_NEEDED"),
        (GROUP, {"amount": 49, "payer": "ann"}, "LEGS_NEEDED"),
        (TICKETS, {"amount": 2500, "payer": "bob"}, "LEGS_NEEDED"),
        (TICKETS, {"amount": 2500, "payer": ["ann", "bob"]}, "SHARES_UNCLEAR"),
        ("ann 90 shop, bob 10 shop", {"amount": 5, "payer": "shop"}, "NOT_A_PAYER"),
    ],
)
def test_a_part_that_would_leave_money_out_or_guess_its_fees_is_refused(bank, order, call, reason):
    pay(bank, order)
    with pytest.raises(errors.InvalidArgument) as raised:
        bank.reverse_transaction("o", **call)
    assert raised.value.reason == reason


@pytest.mark.parametrize(
    ("order", "call", "amounts"),
    [
        ("ann 60 shop, bob 40 shop, shop 10 fees", {"account": "ann"}, [6, 60]),
        ("ann 90 platform, platform 81 s1, ann 5 s1", {"account": "s1", "amount": 5, "payer": "ann"}, [5]),
        (f"{GROUP}, ann 7 inn", {"account": "clearing"}, [50, 50, 50, 50]),
        (TICKETS, {"amount": 10500, "payer": ["ann", "bob"]}, [399, 262, 262, 2500, 4000, 4000]),
    ],
)
def test_a_part_with_one_meaning_is_paid(bank, order, call, amounts):
    pay(bank, order)
    assert [leg.amount for leg in bank.reverse_transaction("o", **call).legs] == amounts


def test_the_refund_of_one_payer_is_no_retry_for_the_other(bank):
    pay(bank, "ann 60 shop, bob 40 shop")
    bank.reverse_transaction("o", account="ann", tx_id="of-ann")
    bank.reverse_transaction("o", account="bob", tx_id="of-bob")
    for call in {"account": "bob"}, {"amount": 60, "payer": Prefix("nobody")}:
        with pytest.raises(errors.IdConflict):
            bank.reverse_transaction("o", tx_id="of-ann", **call)


def test_refunds_at_the_same_time_leave_an_order_of_many_sellers_even(bank, monkeypatch):
    pay(bank, ", ".join(f"ann 1000 s{number}, s{number} 145 tax" for number in range(25)))
    call = {"amount": 25 * 10, "payer": "ann", "pro_rata": True}
    assert len(at_the_same_time(bank, monkeypatch, "o", [call] * 3)) == 3
    bank.reverse_transaction("o", **call)
    assert bank.get_balance("tax").balance == 25 * (145 - 6)  # 4 % of 145 is 5.8

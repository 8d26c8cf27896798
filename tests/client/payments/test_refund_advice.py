"""A refused refund advises one call, which does what the error says, or it advises none and says why."""

import random
import re
from collections import Counter
from functools import partial

import pytest

from bankd import NO_FLOOR, Prefix, errors, legs
from bankd.testing import open_memory_bank
from tests.client.payments.random_payments import code_of
from tests.markers import marked
from tests.sql.repair.support import tenant_of_cluster

ACCOUNTS = ["ann", "bob", "card", "gift", "clearing", "s:1", "s:2", "fees", "desk", "PTS:desk", "PTS:ann", "PTS:s"]
TENANT = ["s:1", "clearing", "ann"]
SHARES = [("ann", "s:1", 10_00), ("gift", "s:1", 90_00)]
TOP_UP = [("gift", "ann", 20_00), ("ann", "s:1", 6_00)]
CARD_FEE = [("fees", "gift", 50), *TOP_UP]
VOUCHER = [("card", "ann", 80_00), ("ann", "s:1", 80_00), ("gift", "s:1", 20_00), ("s:1", "fees", 3_00)]
SECOND_SELLER = ("ann", "s:2", 4_00)
ANN = {"payer": "ann", "amount": 5_00}


def open_accounts(bank):
    bank.add_currency("PTS", exponent=0)
    bank.submit([legs.open(name, currency=code_of(name), floor=NO_FLOOR) for name in ACCOUNTS])


@pytest.fixture
def bank():
    with open_memory_bank(seed=1) as bank:
        open_accounts(bank)
        yield bank


def pay(bank, moves, tx_id="order"):
    return bank.submit([legs.transfer(*move, currency=code_of(move[0])) for move in moves], tx_id=tx_id)


def changes(bank, call):
    """Return what a call has done to the balances."""
    before = {account.account: account.balance for account in bank.iter_accounts()}
    call()
    return {one.account: change for one in bank.iter_accounts() if (change := one.balance - before[one.account])}


def advised_call(error):
    """Return the only call that an error advises, or None."""
    calls = re.findall(r"call (reverse\w*\((?:[^()]|\([^()]*\))*\))", str(error))
    assert len(calls) == (0 if "no call is advised" in str(error) else 1), error
    if not calls:
        assert re.search(r"advised: \w.*plan_refund.*docs/guide/transactions\.md", str(error)), error
    return calls[0] if calls else None


def effect_in(error):
    effects = re.findall(r"([\w:]+) would (get|pay) (\d+) minor units", str(error))
    return {name: int(amount) if verb == "get" else -int(amount) for name, verb, amount in effects}


def follow(caller, call, **more):
    extra = "".join(f", {name}={value!r}" for name, value in more.items())
    return eval(f"caller.{call[:-1]}{extra})", {"caller": caller, "Prefix": Prefix})


STORIES = {  # the legs, the refused arguments, and the effect of the advised call, or why there is none
    "a card pays through a wallet, beside a voucher": (VOUCHER, {"payer": "card", "amount": 40_00}, "also pay gift"),
    "the same without the voucher": (
        [("card", "ann", 80_00), ("ann", "s:1", 80_00), ("s:1", "fees", 4_00)],
        {"payer": "card", "amount": 40_00},
        {"card": 40_00, "s:1": -38_00, "fees": -2_00},
    ),
    "two buyers pay through a clearing account": (
        [("ann", "clearing", 60_00), ("bob", "clearing", 40_00), ("clearing", "s:1", 100_00)],
        ANN,
        "also pay bob",
    ),
    "a shared bill, of which the shop passes tax on": (
        [*SHARES, ("s:1", "fees", 7_00)],
        ANN,
        {"ann": 5_00, "s:1": -5_00},
    ),
    "the shop has kept just the amount": ([*SHARES, ("s:1", "fees", 95_00)], ANN, {"ann": 5_00, "s:1": -5_00}),
    "the shop has kept a cent less": ([*SHARES, ("s:1", "fees", 95_01)], ANN, "also pay gift"),
    "a shared bill, on which each pays a fee": (
        [*SHARES, ("ann", "fees", 10_00), ("gift", "fees", 10_00)],
        ANN,
        {"ann": 5_00, "s:1": -2_50, "fees": -2_50},
    ),
    "a shared bill, of which either seller could refund": (
        [*SHARES, ("ann", "s:2", 10_00), ("s:1", "fees", 4_00)],
        ANN,
        "also pay gift",
    ),
    "a top-up is no other payer": (TOP_UP, ANN, {"ann": 5_00, "s:1": -5_00}),
    "the fee of a card": (CARD_FEE, ANN | {"pro_rata": True}, {"ann": 5_00, "s:1": -5_00}),
    "the same without pro_rata": (CARD_FEE, ANN, {"ann": 5_00, "s:1": -5_00}),
    "the fee of a card, and two sellers": (
        [*CARD_FEE, SECOND_SELLER],
        ANN | {"pro_rata": True},
        {"ann": 5_00, "s:1": -3_00, "s:2": -2_00},
    ),
    "two buyers with top-ups, whose seller would refund both": (
        [move for who in ("ann", "bob") for move in (("gift", who, 20_00), (who, "s:1", 30_00), (who, "fees", 3_00))],
        {"payer": "ann", "amount": 11_00},
        {"ann": 11_00, "s:1": -10_00, "fees": -1_00},
    ),
    "the top-up of another buyer": (
        [("ann", "s:1", 30_00), ("gift", "bob", 50_00), ("bob", "s:1", 30_00)],
        {"payer": "ann", "amount": 30_00},
        {"ann": 30_00, "s:1": -30_00},
    ),
    "the account of an exchange seems to keep the money": (
        [("ann", "desk", 10_00), ("PTS:desk", "PTS:ann", 80), ("PTS:ann", "PTS:s", 80)],
        ANN,
        "also pay PTS:desk",
    ),
    "a top-up beside points": ([*TOP_UP, ("PTS:ann", "PTS:s", 7)], ANN | {"pro_rata": True}, "belongs to the price"),
    "a payer without an amount": (TOP_UP, {"payer": Prefix("an")}, {"ann": 6_00, "s:1": -6_00}),
    "the same beside the fee of a card": (CARD_FEE, {"payer": "ann"}, {"ann": 6_00, "s:1": -6_00}),
    "a mistyped payer without an amount": (SHARES, {"payer": "anne"}, "anne paid nothing"),
    "a top-up within a family": (
        TOP_UP,
        {"payer": ["ann", "gift"], "amount": 3_00},
        {"gift": 10_00, "ann": -7_00, "s:1": -3_00},
    ),
    "the caller has asked for pro_rata": (
        SHARES,
        {"payer": "ann", "pro_rata": True},
        {"ann": 10_00, "gift": 90_00, "s:1": -100_00},
    ),
    "a sole source is the payer": (
        [("ann", "s:1", 6_00), SECOND_SELLER],
        {"amount": 5_00},
        {"ann": 5_00, "s:1": -3_00, "s:2": -2_00},
    ),
    "a card or a wallet may be the payer": (TOP_UP, {"amount": 5_00}, "name it as payer"),
    "one seller beside a top-up": ([*TOP_UP, SECOND_SELLER], {"account": "s:2"}, "should bear this refund"),
}


@pytest.mark.parametrize(("moves", "arguments", "expected"), STORIES.values(), ids=STORIES)
def test_advised_call_pays_what_the_error_says(bank, moves, arguments, expected):
    pay(bank, moves)
    with pytest.raises((errors.InvalidArgument, ValueError)) as refused:
        bank.reverse_transaction("order", **arguments)
    call = advised_call(refused.value)
    if isinstance(expected, str):
        assert (call, expected in str(refused.value)) == (None, True), refused.value
    else:
        assert changes(bank, lambda: follow(bank, call)) == effect_in(refused.value) == expected


def test_no_call_is_advised_while_a_clearing_account_holds_an_earlier_refund(bank):
    pay(bank, [("ann", "clearing", 100_00), ("clearing", "s:1", 100_00)])
    bank.reverse("order#2", 40_00)
    with pytest.raises(errors.InvalidArgument, match="advised: only you know whether an earlier refund should stay"):
        bank.reverse_transaction("order", amount=40_00, payer="ann")  # Pro rata, the seller would pay another 24.00.
    bank.reverse("order#1", 40_00)
    with pytest.raises(errors.InvalidArgument) as refused:
        bank.reverse_transaction("order", **ANN)
    assert changes(bank, partial(follow, bank, advised_call(refused.value))) == {"ann": 5_00, "s:1": -5_00}


def test_no_call_is_advised_if_an_earlier_refund_has_only_made_good_what_a_clearing_account_added(bank):
    pay(bank, [("ann", "clearing", 80_00), ("clearing", "s:1", 100_00)])
    bank.reverse("order#2", 20_00)
    with pytest.raises(errors.InvalidArgument, match="an earlier refund should stay with clearing"):
        bank.reverse_transaction("order", amount=20_00, payer="ann")


def test_guides_way_through_refunds_a_part_of_an_exchange_after_a_top_up(bank):
    pay(bank, [("card", "ann", 100_00), ("ann", "desk", 100_00), ("PTS:desk", "PTS:s", 95)])
    with pytest.raises(errors.InvalidArgument, match="no call is advised"):
        bank.reverse_transaction("order", amount=20_00, payer="ann", pro_rata=True)
    back = [legs.transfer("PTS:s", "PTS:desk", 19, currency="PTS", reverses="order#3")]
    back.append(legs.transfer("desk", "ann", 20_00, reverses="order#2"))
    assert changes(bank, partial(bank.submit, back)) == {"ann": 20_00, "desk": -20_00, "PTS:desk": 19, "PTS:s": -19}


def test_refund_of_one_payer_with_a_larger_top_up_shows_in_her_line(bank):
    pay(bank, [("s:2", "ann", 20_00), *SHARES, ("s:1", "fees", 7_00)])
    with pytest.raises(errors.InvalidArgument) as refused:
        bank.reverse_transaction("order", **ANN)
    follow(bank, advised_call(refused.value))
    assert bank.get_payment("order", "ann").refunded == 5_00


def test_effect_follows_the_sources_of_a_settled_reservation(bank):
    for name in "w:free", "w:paid":
        bank.create_account(name, initial_balance=10)
    busy = bank.hold("w:free", "fees", 5)
    bank.reserve(["w:free", "w:paid", "bob"], "s:1", 16, tx_id="job")
    bank.release(busy)
    bank.settle("job", 19, beyond_hold=True, tx_id="cost")  # The last leg takes 3 more from w:free.
    [line] = [line for line in bank.list_payments(prefix="w:") if line.transaction.tx_id == "cost"]
    with pytest.raises(errors.InvalidArgument) as refused:
        bank.reverse_transaction(line, amount=2, payer=Prefix("w:"))
    call = advised_call(refused.value)
    assert changes(bank, lambda: follow(bank, call)) == effect_in(refused.value) == {"w:paid": 2, "s:1": -2}


# Random orders


def random_order(dice):
    """Return the moves of a purchase by Ann, who may pay through an exchange or a clearing account."""

    def perhaps(chance, *moves):
        return [*moves] * (dice.random() < chance)

    def some(most):
        return dice.randint(1, most)

    price = dice.randint(100, 9000)
    moves = perhaps(0.4, ("card", "ann", dice.choice([price, price, some(2 * price)])))
    if dice.random() < 0.15:
        return [
            *moves,
            ("ann", "desk", price),
            ("PTS:desk", "PTS:ann", 80),
            ("PTS:ann", "PTS:s", dice.choice([80, 70])),
        ]
    payee = dice.choice(["s:1", "s:1", "clearing"])
    paid = [("ann", payee, price), *perhaps(0.4, ("gift", payee, some(price))), *perhaps(0.3, ("bob", payee, price))]
    moves += paid
    if payee == "clearing":
        moves.append(("clearing", "s:1", sum(amount for *_, amount in paid) - dice.choice([0, 0, some(99)])))
    moves += perhaps(0.3, ("ann", "s:2", some(price))) + perhaps(0.2, ("ann", "fees", some(99)))
    moves += perhaps(0.5, ("s:1", "fees", some(price // 2))) + perhaps(0.25, ("s:1", "ann", some(price // 3)))
    return moves + perhaps(0.1, ("PTS:desk", "PTS:ann", 5))


def refund_some_legs(bank, dice, order):
    """Reverse parts of random legs, and return what each account has then kept of the order."""
    kept = Counter()
    for leg in order.legs:
        back = dice.choice([leg.amount, dice.randint(1, leg.amount)]) if dice.random() < 0.12 else 0
        if back:
            bank.reverse(leg, back)
        kept[leg.source] -= leg.amount - back
        kept[leg.target] += leg.amount - back
    return kept


def random_arguments(dice, moves):
    sources = [source for source, *_ in moves if source in ("ann", "bob", "card")]
    arguments = {"payer": dice.choice([*sources, *sources, ["ann", "card"], Prefix("an"), None])}
    arguments["amount"] = dice.choice([None, 1, *[dice.randint(1, dice.choice(moves)[2]) for _ in range(3)]])
    return arguments | dice.choice([{}, {}, {}, {}, {"pro_rata": True}, {"account": "s:1"}])


def follow_random_advice(bank, caller, seeds, may_debit):
    """Follow the advice that `caller` gets, and count what came of it. `bank` sees and does everything."""
    seen = Counter()
    for seed in seeds:
        dice = random.Random(seed)
        order = pay(bank, moves := random_order(dice), f"order-{seed}")
        kept, arguments = refund_some_legs(bank, dice, order), random_arguments(dice, moves)
        try:
            caller.plan_refund(order.tx_id, tx_id=f"t-{seed}", **arguments)
            continue
        except (errors.BankError, ValueError) as refused:
            error = refused
        if not re.search("no call is advised|call reverse", str(error)):
            assert getattr(error, "reason", "") not in ("SEVERAL_TARGETS", "PRICE_UNCLEAR", "PART_NOT_SEPARABLE", "")
            continue
        if (call := advised_call(error)) is None:
            seen["none"] += 1
            continue
        assert len(caller.get_transaction(order.tx_id).legs) == len(moves), "a hidden leg may have passed money on"
        try:
            done = changes(bank, partial(follow, caller, call, tx_id=f"t-{seed}"))
        except errors.NotAllowed:  # A tenant cannot pay back from the accounts of others, and nothing has moved.
            assert not {target for _, target, _ in moves} <= {*may_debit}, error
            continue
        assert done == effect_in(error), error
        named = arguments["payer"] or "ann"  # Only Ann can be the sole source.
        payers = ["ann"] if isinstance(named, Prefix) else [named] if isinstance(named, str) else named
        amount = arguments["amount"] or int(re.search(r"(?:amount=|', )(\d+)", call)[1])
        assert sum(done.get(name, 0) for name in payers) == amount, error
        assert all(-change <= kept[name] for name, change in done.items() if change < 0), error
        if not arguments.get("pro_rata"):
            assert {name for name, change in done.items() if change > 0} <= {*payers}, error
        assert "desk" not in done or "pro_rata" in call, "the account of the exchange has paid for the refund"
        seen[call.partition("(")[0]] += 1
    return seen


@pytest.mark.parametrize("seeds", [range(200), *marked(pytest.mark.seeds, [range(200, 4000)])])
def test_random_advice_does_what_it_says(bank, seeds):
    seen = follow_random_advice(bank, bank, seeds, ACCOUNTS)
    assert min(seen[kind] for kind in ("none", "reverse", "reverse_transaction")) > len(seeds) / 40, seen


@pytest.mark.parametrize("seeds", [range(150), *marked(pytest.mark.seeds, [range(150, 3000)])])
def test_random_advice_for_the_line_of_one_account_does_what_it_says(bank, seeds):
    followed = 0
    for seed in seeds:
        dice = random.Random(seed)
        order = pay(bank, moves := random_order(dice), f"order-{seed}")
        kept, line = refund_some_legs(bank, dice, order), bank.get_payment(order.tx_id, dice.choice(moves)[1])
        if not line.is_part:
            continue
        with pytest.raises(errors.InvalidArgument, match="only a part") as refused:
            bank.reverse_transaction(line)
        if call := advised_call(refused.value):
            done = changes(bank, partial(follow, bank, call))
            assert done == effect_in(refused.value)
            assert all(-change <= kept[name] for name, change in done.items() if change < 0), refused.value
            followed += 1
    assert followed > len(seeds) / 20


def test_line_is_not_advised_if_its_refund_would_take_a_cashback_from_a_buyer_who_has_paid_another_seller(bank):
    pay(bank, [("ann", "s:1", 10_00), ("s:1", "ann", 1_00), ("bob", "s:1", 5_00), ("ann", "s:2", 5_00)])
    bank.reverse("order#1")
    with pytest.raises(errors.InvalidArgument, match="no call is advised: ann would pay back"):
        bank.reverse_transaction(bank.get_payment("order", "s:1"))


@pytest.mark.slow
@pytest.mark.processes
@pytest.mark.parametrize("seeds", [range(80), *marked(pytest.mark.seeds, [range(80, 1000)])])
def test_random_advice_for_a_tenant_does_what_it_says(tmp_path, seeds):
    with tenant_of_cluster(tmp_path, TENANT) as (_, admin, tenant):
        open_accounts(admin)
        seen = follow_random_advice(admin, tenant, seeds, TENANT)
    assert min(seen["none"], seen["reverse"] + seen["reverse_transaction"]) > len(seeds) / 40, seen

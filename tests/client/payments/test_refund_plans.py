"""`plan_refund` says what the refund does, and the advice of a refused refund is safe to follow."""

import random
import re

import pytest

from bankd import NO_FLOOR, Prefix, errors, legs
from bankd.testing import open_memory_bank
from tests.client.payments.random_payments import ACCOUNTS, code_of, random_payment
from tests.markers import marked

SHARES = [("ann", "s:1", 10_00), ("gift", "s:1", 90_00)]
TOP_UP = [("gift", "ann", 20_00), ("ann", "s:1", 6_00)]
CARD_FEE = [("fees", "gift", 50), *TOP_UP]
SECOND_SELLER = ("ann", "s:2", 4_00)
ANN = {"payer": "ann", "amount": 5_00}


@pytest.fixture
def bank():
    with open_memory_bank(seed=1) as bank:
        bank.add_currency("PTS", exponent=0)
        bank.submit([legs.open(name, currency=code_of(name), floor=NO_FLOOR) for name in ACCOUNTS])
        yield bank


def pay(bank, moves, tx_id="order"):
    bank.submit([legs.transfer(*move, currency=code_of(move[0]), force=True) for move in moves], tx_id=tx_id)


def changes(bank, call, *arguments, **options):
    """Return what a call has done to the balances, or its error."""
    before = {account.account: account.balance for account in bank.iter_accounts()}
    try:
        call(*arguments, **options)
    except (errors.BankError, ValueError) as error:
        return error
    return {one.account: change for one in bank.iter_accounts() if (change := one.balance - before[one.account])}


def advised_calls(error):
    return re.findall(r"call (reverse\w*\((?:[^()]|\([^()]*\))*\))", str(error))


def followed(bank, call):
    return changes(bank, eval, f"bank.{call}", {"bank": bank, "Prefix": Prefix})


def random_arguments(dice, moves):
    choices = {
        "amount": [None, 1, 1, dice.randint(1, dice.choice(moves)[2])],
        "payer": [None, "ann", "ann", ["ann", "gift"], Prefix("s:")],
        "pro_rata": [False, True],
        "account": [None, None, None, dice.choice(ACCOUNTS[:5])],
    }
    return {name: dice.choice(values) for name, values in choices.items()}


@pytest.mark.parametrize("seeds", [range(6), *marked([pytest.mark.seeds, pytest.mark.nightly], [range(6, 150)])])
def test_plan_and_refund_agree(bank, seeds):
    outcomes = set()
    for seed in seeds:
        dice, order = random.Random(seed), f"order-{seed}"
        pay(bank, moves := random_payment(dice), order)
        bank.update_account("s:1", state="open" if seed % 2 else "frozen")
        calls = [{**random_arguments(dice, moves), "tx_id": f"{seed}-{dice.randrange(8)}"} for _ in range(6)]
        for call in (*calls, *calls[:2]):
            index = bank.list_accounts(limit=1).index
            try:
                planned = {one.account: one.amount for one in bank.plan_refund(order, **call).changes if one.amount}
            except (errors.BankError, ValueError) as error:
                planned = error
            assert bank.list_accounts(limit=1).index == index
            done = changes(bank, bank.reverse_transaction, order, **call)
            assert planned == done if isinstance(done, dict) else repr(planned) == repr(done)
            outcomes.add(type(done))
    assert outcomes >= {dict, errors.InvalidArgument, errors.AccountFrozen}


def test_plan_has_each_account_once_and_nothing_for_a_refund_that_was_made(bank):
    pay(bank, [("PTS:pool", "PTS:ann", 6), ("ann", "gift", 6_00), ("gift", "s:1", 6_00)])
    assert [tuple(dict(change).values()) for change in bank.plan_refund("order", tx_id="r").changes] == [
        *[("ann", "600", "", 2), ("gift", "0", "", 2), ("s:1", "-600", "", 2)],
        *[("PTS:pool", "6", "PTS", 0), ("PTS:ann", "-6", "PTS", 0)],
    ]
    refund, again = bank.reverse_transaction("order", tx_id="r"), bank.plan_refund("order", tx_id="r")
    assert (again.changes, again.repeated, again.legs) == ((), True, refund.legs)


def test_amount_needs_pro_rata_if_an_account_stands_for_legs_to_several_targets(bank):
    pay(bank, [("ann", "gift", 5_00), ("s:2", "gift", 2_00), ("gift", "fees", 1_00)])
    error = changes(bank, bank.reverse_transaction, "order", amount=50, payer=["ann", "gift"], account="ann")
    assert "pro_rata" in str(error)


def test_capture_beside_a_transfer_from_another_source_is_refunded_from_the_last_leg(bank):
    bank.submit([legs.hold("ann", "s:1", 5_00), legs.hold("s:2", "s:1", 5_00)], tx_id="held")
    capture = legs.capture("held#2", source="s:2", target="s:1")
    bank.submit([capture, legs.transfer("gift", "s:1", 3_00)], tx_id="order")
    assert changes(bank, bank.reverse_transaction, "order", amount=4_00) == {"gift": 3_00, "s:2": 1_00, "s:1": -4_00}


STORIES = {  # the legs, the refused arguments, a part of the error, and the result of each call that it advises
    "a shared bill, of which the shop passes tax on": (
        [*SHARES, ("s:1", "fees", 7_00)],
        ANN,
        "that also refunds 4500 minor units to gift",
        [{"ann": 5_00, "s:1": -5_00}, {"ann": 5_00, "gift": 45_00, "s:1": -46_50, "fees": -3_50}],
    ),
    "a shared bill, on which each pays a fee": (
        [*SHARES, ("ann", "fees", 10_00), ("gift", "fees", 10_00)],
        ANN,
        "that also refunds 2500 minor units to gift",
        [{"ann": 5_00, "s:1": -2_50, "fees": -2_50}, {"ann": 5_00, "gift": 25_00, "s:1": -25_00, "fees": -5_00}],
    ),
    "a shared bill, of which either seller could refund": (
        [*SHARES, ("ann", "s:2", 10_00), ("s:1", "fees", 4_00)],
        ANN,
        "up to 1000 minor units of order#1 and up to 1000 minor units of order#3",
        [{"ann": 5_00, "gift": 22_50, "s:1": -24_00, "s:2": -2_50, "fees": -1_00}],
    ),
    "a top-up is no other payer": (
        TOP_UP,
        ANN,
        "pro_rata=True, payer=('ann',)); keep your tx_id",
        [{"ann": 5_00, "s:1": -5_00}],
    ),
    "the fee of a card": (CARD_FEE, ANN | {"pro_rata": True}, "account='s:1'", [{"ann": 5_00, "s:1": -5_00}]),
    "the same without pro_rata": (CARD_FEE, ANN, "account='s:1'", [{"ann": 5_00, "s:1": -5_00}]),
    "the fee of a card, and two sellers": (
        [*CARD_FEE, SECOND_SELLER],
        ANN | {"pro_rata": True},
        "the account may also be s:1)",
        [{"ann": 5_00, "s:1": -3_00, "s:2": -2_00}],
    ),
    "two buyers with top-ups, whose seller would refund both": (
        [
            move
            for buyer in ("ann", "s:2")
            for move in (("gift", buyer, 20_00), (buyer, "s:1", 30_00), (buyer, "fees", 3_00))
        ],
        {"payer": "ann", "amount": 11_00},
        "pays nothing)",
        [{"ann": 11_00, "s:1": -10_00, "fees": -1_00}],
    ),
    "the top-up of another buyer": (
        [("ann", "s:1", 30_00), ("gift", "s:2", 50_00), ("s:2", "s:1", 30_00)],
        {"payer": "ann", "amount": 30_00},
        "that takes 2000 minor units from s:2",
        [{"ann": 30_00, "s:1": -30_00}, {"ann": 30_00, "gift": 50_00, "s:1": -60_00, "s:2": -20_00}],
    ),
    "no account helps an exchange": ([*TOP_UP, ("PTS:ann", "PTS:pool", 7)], ANN | {"pro_rata": True}, "docs/guide", []),
    "a payer without an amount": (TOP_UP, {"payer": Prefix("an")}, "works is 600 minor", [{"ann": 6_00, "s:1": -6_00}]),
    "the same beside the fee of a card": (CARD_FEE, {"payer": "ann"}, "is 600 minor", [{"ann": 6_00, "s:1": -6_00}]),
    "a mistyped payer without an amount": (SHARES, {"payer": "anne"}, "no amount would work: anne paid nothing", []),
    "a top-up within a family": (
        TOP_UP,
        {"payer": ["ann", "gift"], "amount": 3_00},
        "that takes 700 minor units from ann",
        [{"gift": 10_00, "ann": -7_00, "s:1": -3_00}],
    ),
    "pro_rata without an amount": (SHARES, {"pro_rata": True}, "10000 minor units, which all payers share", []),
    "one seller beside a top-up": (
        [*TOP_UP, SECOND_SELLER, ("s:2", "fees", 40)],
        {"account": "s:2"},
        "if ann is the buyer, and is to keep the refund, the largest amount that works is 400",
        [{"ann": 4_00, "s:2": -3_60, "fees": -40}],
    ),
}


@pytest.mark.parametrize(("moves", "arguments", "words", "results"), STORIES.values(), ids=STORIES)
def test_each_advised_call_pays_what_the_error_says(bank, moves, arguments, words, results):
    pay(bank, moves)
    error = changes(bank, bank.reverse_transaction, "order", **arguments)
    assert words in str(error)
    for number, (call, result) in enumerate(zip(advised_calls(error), results, strict=True)):
        pay(bank, moves, f"copy{number}")
        assert followed(bank, call.replace("order", f"copy{number}")) == result


def test_refund_of_one_payer_with_a_larger_top_up_shows_in_her_line(bank):
    pay(bank, [("s:2", "ann", 20_00), *SHARES, ("s:1", "fees", 7_00)])
    followed(bank, advised_calls(changes(bank, bank.reverse_transaction, "order", **ANN))[0])
    assert bank.get_payment("order", "ann").refunded == 5_00


@pytest.mark.parametrize("top_up", [[], TOP_UP[:1]])
def test_advice_without_a_payer_names_the_other_payers_and_the_preview(bank, top_up):
    pay(bank, [*top_up, *SHARES, ("s:1", "fees", 7_00)])
    for refund in bank.reverse, bank.reverse_transaction:
        with pytest.raises(
            errors.BankError, match=r"payer ann, that also refunds 9000 minor units to gift.* plan_refund first"
        ):
            refund("order", amount=10_00)


@pytest.mark.parametrize("seeds", [range(25), *marked(pytest.mark.seeds, [range(25, 600)])])
def test_random_advice_gives_the_payer_her_amount_and_others_only_what_it_names(bank, seeds):
    count = 0
    for seed in seeds:
        dice, order = random.Random(seed), f"order-{seed}"
        pay(bank, moves := random_payment(dice), order)
        arguments = random_arguments(dice, moves) | {"payer": "ann"}
        error = changes(bank, bank.reverse_transaction, order, **arguments)
        for number, call in enumerate(advised_calls(error)):
            amount = arguments["amount"] or int(re.search(r"works is (\d+)", str(error))[1])
            named = re.findall(r"(\d+) minor units(?: of PTS)? to ([\w:]+)", str(error).split(call)[1].split(";")[0])
            pay(bank, moves, copy := f"copy-{seed}-{number}")
            gains = {name: gain for name, gain in followed(bank, call.replace(order, copy)).items() if gain > 0}
            assert gains == {"ann": amount, **{name: int(gain) for gain, name in named}}, error
            count += 1
    assert count > len(seeds) / 5

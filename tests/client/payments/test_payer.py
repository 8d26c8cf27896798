"""`payer` of `reverse_transaction`, judged by what each account has afterwards."""

import random
from collections import Counter
from fractions import Fraction

import pytest

from bankd import errors
from bankd.client import NO_FLOOR, Prefix, legs
from bankd.testing import open_memory_bank
from tests.client.payments.random_payments import code_of
from tests.markers import marked

BUYER = ["ann:wallet", "ann:credit"]
OTHERS = ["bonus:ann", "voucher", "cards", "gifts", "promo", "clearing", "s1", "s2", "fees", "tax", "courier"]
ACCOUNTS = [*BUYER, *OTHERS, "PTS:pool", "PTS:ann"]
ANN = "ann:wallet"


@pytest.fixture
def bank():
    with open_memory_bank(seed=1) as bank:
        bank.add_currency("PTS", exponent=0)
        floors = {name: 0 if name == "clearing" else NO_FLOOR for name in ACCOUNTS}
        bank.submit([legs.open(name, currency=code_of(name), floor=floor) for name, floor in floors.items()])
        yield bank


def pay(bank, moves, tx_id="order"):
    bank.submit([legs.transfer(*move, currency=code_of(move[0])) for move in moves], tx_id=tx_id)


def balances(bank):
    return Counter({account.account: account.balance for account in bank.iter_accounts()})


def changes(bank, before):
    return {name: balance - before[name] for name, balance in balances(bank).items() if balance != before[name]}


def net(moves):
    sums = Counter()
    for source, target, amount in moves:
        sums.update({source: -amount, target: amount})
    return sums


# Stories

TOP_UP, PRICE = ("cards", ANN, 100), (ANN, "s1", 60)
SUBSIDY = [(ANN, "s1", 250), ("promo", "s1", 50)]
CLEARED_TOP_UP = [("cards", "clearing", 100), ("clearing", ANN, 100), PRICE]
COMMISSION = [(ANN, "fees", 60), ("fees", "s1", 54)]
VOUCHER_AT_PLATFORM = [(ANN, "fees", 82), ("voucher", "fees", 20), ("fees", "s1", 90), ("fees", ANN, 2)]
SHARE = {"amount": 30, "pro_rata": True}


@pytest.mark.parametrize(
    ("moves", "arguments", "expected"),
    [
        ([TOP_UP, PRICE], SHARE, {ANN: 30, "s1": -30}),
        ([PRICE, ("gifts", ANN, 5)], SHARE, {ANN: 30, "s1": -30}),
        ([PRICE, ("gifts", "bonus:ann", 10)], SHARE, {ANN: 30, "s1": -30, "gifts": 5, "bonus:ann": -5}),
        ([PRICE, ("s1", ANN, 10), ("s1", "fees", 5)], SHARE, {ANN: 30, "s1": -27, "fees": -3}),
        ([PRICE, ("PTS:pool", "PTS:ann", 8)], SHARE, {ANN: 30, "s1": -30, "PTS:pool": 4, "PTS:ann": -4}),
        ([PRICE, ("promo", ANN, 7), ("promo", "s1", 10)], SHARE, {ANN: 30, "s1": -35, "promo": 5}),
        (SUBSIDY, {"amount": 50, "pro_rata": True}, {ANN: 50, "s1": -60, "promo": 10}),
        ([*SUBSIDY, ("s1", ANN, 10)], {"amount": 120, "pro_rata": True}, {ANN: 120, "s1": -145, "promo": 25}),
        (
            VOUCHER_AT_PLATFORM,
            {"amount": 50, "pro_rata": True, "payer": [ANN, "voucher"]},
            {ANN: 40, "voucher": 10, "s1": -45, "fees": -5},
        ),
        (SUBSIDY, {"amount": 40}, {ANN: 40, "s1": -40}),
        ([("ann:credit", "s1", 9), *SUBSIDY], {"amount": 255}, {ANN: 250, "ann:credit": 5, "s1": -255}),
        ([TOP_UP, PRICE], {"amount": 30, "account": "s1"}, {ANN: 30, "s1": -30}),
        ([("cards", ANN, 10), PRICE], {"amount": 30, "account": "s1"}, {ANN: 30, "s1": -30}),
        ([TOP_UP, PRICE, ("s1", "fees", 6)], SHARE | {"account": ANN}, {ANN: 30, "s1": -27, "fees": -3}),
        (
            [TOP_UP, PRICE, (ANN, "s2", 40), ("s2", "fees", 4)],
            SHARE | {"prefix": "s2"},
            {ANN: 30, "s2": -27, "fees": -3},
        ),
        (CLEARED_TOP_UP, SHARE | {"account": "s1"}, {ANN: 30, "s1": -30}),
    ],
)
def test_story_ends_with_the_figures_that_the_buyer_expects(bank, moves, arguments, expected):
    pay(bank, moves)
    before = balances(bank)
    bank.reverse_transaction("order", **{"payer": Prefix("ann:")} | arguments)
    assert changes(bank, before) == expected


@pytest.mark.parametrize(
    ("moves", "arguments", "reason", "text"),
    [
        ([TOP_UP, PRICE], {"amount": 30}, "SEVERAL_TARGETS", "pro_rata=True"),
        ([PRICE, ("s1", "fees", 6)], {"amount": 30}, "SEVERAL_TARGETS", "pro_rata=True"),
        ([TOP_UP, PRICE], SHARE | {"payer": "s1"}, "NOT_A_PAYER", "s1 paid nothing in transaction order"),
        ([TOP_UP, PRICE], SHARE | {"payer": Prefix("bob:")}, "NOT_A_PAYER", "begin with 'bob:' paid nothing"),
        ([TOP_UP, PRICE], SHARE | {"account": "cards"}, "NOT_A_PAYER", "in the part of cards"),
        ([("ann:credit", ANN, 60)], {"amount": 30, "payer": BUYER}, "NOT_A_PAYER", "paid nothing"),
        (CLEARED_TOP_UP, SHARE, "PRICE_UNCLEAR", "from clearing in leg 2, and leg 1 may have paid for it"),
        ([("s1", ANN, 5), PRICE], SHARE, "PRICE_UNCLEAR", "leg 2 may have paid for it"),
        ([PRICE, (ANN, "fees", 1), ("fees", ANN, 20)], SHARE, "PRICE_UNCLEAR", "leg 2 may have paid for it"),
        ([TOP_UP, ("cards", "fees", 2), PRICE, ("s1", "fees", 6)], SHARE, "PRICE_UNCLEAR", "leg 2 may belong to it"),
        ([*COMMISSION, ("cards", "fees", 52), ("fees", ANN, 50)], SHARE, "PRICE_UNCLEAR", "from fees in leg 4"),
        (VOUCHER_AT_PLATFORM, SHARE, "PRICE_UNCLEAR", "from fees in leg 4"),
        ([*VOUCHER_AT_PLATFORM[:3], ("cards", "fees", 19), ("fees", ANN, 18)], SHARE, "PRICE_UNCLEAR", "in leg 5"),
        ([*COMMISSION, ("gifts", "fees", 5), ("fees", ANN, 5)], SHARE, "PRICE_UNCLEAR", "from fees in leg 4"),
        ([TOP_UP, ("cards", "fees", 2), PRICE], SHARE, "PRICE_UNCLEAR", "leg 2 may belong to it"),
        ([("PTS:ann", "PTS:pool", 9), TOP_UP, PRICE], SHARE, "PRICE_UNCLEAR", "may have been exchanged"),
        (
            [(ANN, "clearing", 60), ("gifts", "clearing", 10), ("clearing", "s1", 60), ("clearing", ANN, 10)],
            *(SHARE, "PRICE_UNCLEAR", "got money from clearing in leg 4"),
        ),
        ([PRICE, ("PTS:ann", "PTS:pool", 9)], SHARE | {"payer": [ANN, "PTS:ann"]}, "SEVERAL_CURRENCIES", "'' or 'PTS'"),
        ([PRICE, ("PTS:pool", "PTS:ann", 9)], SHARE | {"currency": "PTS"}, "CURRENCY_NOT_PAID", "the payer of"),
        (SUBSIDY, {"amount": 251}, "INVALID_REVERSAL", "250 of transaction order is left to reverse for this payer"),
        ([PRICE, ("s1", ANN, 60)], SHARE, "INVALID_REVERSAL", "would get nothing back: nothing was sent"),
    ],
)
def test_refund_that_needs_a_guess_is_refused_with_its_cause(bank, moves, arguments, reason, text):
    pay(bank, moves)
    with pytest.raises(errors.BankError, match=text) as refused:
        bank.reverse_transaction("order", tx_id="refund", **{"payer": ANN} | arguments)
    assert (refused.value.reason, bank.get_transaction("refund")) == (reason, None)


@pytest.mark.parametrize(
    ("payer", "amount", "error", "text"),
    [
        (ANN, None, ValueError, "payer needs an amount"),
        ("", 1, ValueError, "payer is empty"),
        ([], 1, ValueError, "1 to 1000 accounts, not 0"),
        ([ANN] * 1001, 1, ValueError, "1 to 1000 accounts, not 1001"),
        ([ANN, None], 1, TypeError, "payer must be str"),
        (b"ann", 1, TypeError, "payer must be str"),
        (Prefix("a" * 129), 1, errors.InvalidArgument, "128 bytes"),
    ],
)
def test_invalid_payer_is_refused_before_any_read(bank, payer, amount, error, text):
    with pytest.raises(error, match=text):
        bank.reverse_transaction("unknown", amount=amount, payer=payer)


def test_payer_that_paid_in_two_currencies_gets_the_amount_in_the_one_that_is_named(bank):
    pay(bank, [PRICE, ("PTS:ann", "PTS:pool", 8)])
    refund = bank.reverse_transaction("order", amount=2, payer=[ANN, "PTS:ann"], pro_rata=True, currency="PTS")
    assert [(leg.target, leg.amount) for leg in refund.legs] == [("PTS:ann", 2), (ANN, 15)]


def test_id_of_a_refund_to_one_payer_is_a_conflict_for_another(bank):
    pay(bank, SUBSIDY)
    bank.reverse_transaction("order", amount=40, payer=ANN, tx_id="refund")
    with pytest.raises(errors.IdConflict):
        bank.reverse_transaction("order", amount=40, payer="promo", tx_id="refund")


def test_rebooking_is_refunded_to_its_payer_and_no_error_says_that_nothing_is_left(bank):
    bank.transfer(ANN, "s1", 90, tx_id="old")
    bank.submit([legs.transfer("s1", ANN, 90, reverses="old"), legs.transfer(ANN, "s1", 120)], tx_id="new")
    with pytest.raises(errors.InvalidArgument, match=r"amount=100, pro_rata=True, payer=\('.*ann"):
        bank.reverse_transaction("new", amount=100)
    with pytest.raises(errors.InvalidReversal, match=r"includes a refund, .*transactions.md\): nothing was sent$"):
        bank.reverse_transaction("new", amount=100, pro_rata=True)
    bank.reverse_transaction("new", amount=120, pro_rata=True, payer=ANN)
    assert bank.get_balance(ANN).balance == 0
    with pytest.raises(errors.InvalidReversal, match="apart from the legs that are no part of the price"):
        bank.reverse_transaction("new", amount=1, pro_rata=True, payer=ANN)


# Random orders


def random_order(dice):
    """Return the moves of a purchase, and those that only brought the buyer money."""

    def perhaps(*move):
        return [move] * (dice.random() < 0.25)

    prices = {seller: dice.randint(400, 9000) for seller in ["s1", "s2"][: dice.randint(1, 2)]}
    first = dice.choice(["s1", "s1", "clearing"])
    purchase = [
        move for source in ("voucher", "promo", "ann:credit") for move in perhaps(source, first, dice.randint(1, 90))
    ]
    covered = net(purchase)[first]
    if first == "clearing":
        purchase += [(ANN, first, sum(prices.values()) - covered), *[(first, *sale) for sale in prices.items()]]
    else:
        purchase += [(ANN, seller, price - covered * (seller == "s1")) for seller, price in prices.items()]
    purchase += [(seller, "fees", price // 7) for seller, price in prices.items() if dice.random() < 0.7]
    purchase += perhaps(ANN, "tax", dice.randint(1, 300)) + perhaps(
        "s1", "courier", prices["s1"] + dice.randint(1, 500)
    )
    purchase += perhaps("s1", ANN, dice.randint(1, 15)) + perhaps("promo", "bonus:ann", dice.randint(1, 500))
    paid = -net(purchase)[ANN]
    income = perhaps("cards", ANN, dice.choice([paid // 2, paid, paid * 2]))
    return purchase, income + perhaps("gifts", dice.choice(BUYER), dice.randint(1, 500))


def has_twin(purchase):
    """A cashback that equals a voucher has the legs of a bonus that the shop has passed on."""
    cashbacks = [amount for source, target, amount in purchase if (source, target) == ("s1", ANN)]
    return any((source, "s1", amount) in purchase for source in ("voucher", "promo") for amount in cashbacks)


@pytest.mark.nightly
@pytest.mark.parametrize("seeds", [range(15), *marked(pytest.mark.seeds, [range(15, 800)])])
def test_buyer_gets_exactly_the_amount_and_the_others_their_share(bank, seeds):
    for seed in seeds:
        dice, order, sent = random.Random(seed), f"order-{seed}", []
        purchase, income = random_order(dice)
        pay(bank, income + purchase if dice.random() < 0.7 else purchase + income, order)
        if has_twin(purchase):
            with pytest.raises(errors.InvalidArgument, match="is unclear"):
                bank.reverse_transaction(order, amount=1, payer=BUYER, pro_rata=True)
            continue
        kept = net(purchase)  # what each account still has of the purchase
        for number in range(3):
            left, before = -sum(kept[name] for name in BUYER), balances(bank)
            call = {"payer": dice.choice([BUYER, Prefix("ann:")]), "pro_rata": True, "tx_id": f"refund-{seed}-{number}"}
            with pytest.raises(errors.InvalidReversal) as too_much:
                bank.reverse_transaction(order, amount=left + 1, **call)
            assert too_much.value.left == left
            if not left:
                break
            call["amount"] = dice.choice([1, left, dice.randint(1, left), dice.randint(1, left)])
            sent.append((call, bank.reverse_transaction(order, **call)))
            got = Counter(changes(bank, before))
            assert sum(got[name] for name in BUYER) == call["amount"]
            assert got["cards"] == got["gifts"] == got["clearing"] == 0
            assert all(abs(got[name] + kept[name] * Fraction(call["amount"], left)) < 1 for name in ACCOUNTS)
            kept.update(got)
        for call, refund in sent:
            assert bank.reverse_transaction(order, **call) == refund


@pytest.mark.nightly
@pytest.mark.parametrize("seeds", [range(15), *marked(pytest.mark.seeds, [range(15, 1200)])])
def test_any_legs_give_the_payer_the_amount_or_nothing_moves(bank, seeds):
    names, refunds = [*BUYER, "s1", "s2", "fees", "cards"], 0
    for seed in seeds:
        dice, order = random.Random(seed), f"order-{seed}"
        moves = [(*dice.sample(names, 2), dice.choice([1, 7, 100, 1999])) for _ in range(dice.randint(1, 6))]
        pay(bank, moves, order)
        for number in range(3):
            payer, amount, before = dice.sample(names, dice.randint(1, 2)), dice.choice([1, 5, 90]), balances(bank)
            call = {"payer": payer, "amount": amount, "pro_rata": dice.random() < 0.7, "tx_id": f"r-{seed}-{number}"}
            call |= dice.choice([{}, {}, {"account": dice.choice(names)}])
            try:
                refund = bank.reverse_transaction(order, **call)
            except (errors.InvalidArgument, errors.InvalidReversal):
                assert (changes(bank, before), bank.get_transaction(call["tx_id"])) == ({}, None)
                continue
            assert bank.reverse_transaction(order, **call) == refund
            got, refunds = Counter(changes(bank, before)), refunds + 1
            assert sum(got[name] for name in payer) == amount
            if not call["pro_rata"]:
                assert all(leg.target in payer for leg in refund.legs)
            elif not number:  # An account that only passed money on is left with nothing.
                assert not any(got[name] for name in names if not net(moves)[name] and name not in payer)
    assert refunds > len(seeds) // 4

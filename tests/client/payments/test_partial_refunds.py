"""`pro_rata`, `account` and `prefix` of `reverse_transaction`, against a model that knows only fractions and sums."""

import random
from collections import Counter
from fractions import Fraction

import pytest

from bankd import errors
from bankd.client import NO_FLOOR, legs
from bankd.client.transaction_operations import TransactionOperations
from bankd.testing import open_memory_bank
from tests.client.payments.random_payments import ACCOUNTS, CART, code_of, random_payment
from tests.markers import marked

POINTS = [("ann", "s:1", 100_00), ("PTS:pool", "PTS:ann", 50)]


@pytest.fixture
def bank():
    with open_memory_bank(seed=1) as bank:
        bank.add_currency("PTS", exponent=0)
        bank.submit([legs.open(name, currency=code_of(name), floor=NO_FLOOR) for name in ACCOUNTS])
        yield bank


def pay(bank, moves, tx_id="order"):
    bank.submit([legs.transfer(*move, currency=code_of(move[0])) for move in moves], tx_id=tx_id)


def balances(bank):
    return Counter({account.account: account.balance for account in bank.iter_accounts() if account.account[0] != "$"})


def amounts(refund):
    return [leg.amount for leg in refund.legs]


# The model


def net(moves):
    changes = Counter()
    for source, target, amount in moves:
        changes.update({source: -amount, target: amount})
    return changes


def payers(moves):
    return {account for account, change in net(moves).items() if change < 0}


def selected(moves, prefix):
    """Return the numbers of the legs that a refund for these accounts takes, or None if it must be refused."""
    own = [n for n, move in enumerate(moves) if move[0].startswith(prefix) or move[1].startswith(prefix)]
    if len(own) == len(moves) or (payers(moves) and all(name.startswith(prefix) for name in payers(moves))):
        return list(range(len(moves)))
    payees = {moves[n][1] for n in own} - payers([moves[n] for n in own])
    passes_on = any(move[0] in payees for n, move in enumerate(moves) if n not in own)
    has_one_currency = len({code_of(move[0]) for move in moves}) == 1
    is_safe = has_one_currency and not passes_on and payers([moves[n] for n in own]) <= payers(moves)
    return own if is_safe or not own else None


def check_shares(rests, paying, amount, before, after):
    """`rests` has what was left of the selected legs. The balances show a refund of `amount` pro rata."""
    fraction = Fraction(amount, -sum(net(rests)[name] for name in paying))
    assert sum(after[name] - before[name] for name in paying) == amount
    assert all(abs(before[name] - after[name] - net(rests)[name] * fraction) < 1 for name in ACCOUNTS)
    return fraction


@pytest.mark.parametrize("seeds", [range(3), *marked(pytest.mark.seeds, [range(3, 80)])])
def test_random_refunds_give_the_payers_their_amount_and_everyone_its_share(bank, seeds):
    for seed in seeds:
        dice, order, sent = random.Random(seed), f"order-{seed}", []
        moves = random_payment(dice)
        pay(bank, moves, order)
        left = [move[2] for move in moves]
        for number in range(8):
            whose = dice.choice([{}, {}, {"account": dice.choice(ACCOUNTS[:5])}, {"prefix": "s:"}])
            call = {"pro_rata": True, "currency": "", "tx_id": f"refund-{seed}-{number}", **whose}
            if (own := selected(moves, "".join(whose.values()))) is None:
                with pytest.raises(errors.InvalidArgument, match="cannot be refunded alone"):
                    bank.reverse_transaction(order, amount=1, **call)
                continue
            rests = [(*moves[n][:2], left[n]) for n in own]
            paying = {name for name in payers([moves[n] for n in own]) if not code_of(name)}
            most = max(-sum(net(rests)[name] for name in paying), 0)
            with pytest.raises(errors.InvalidReversal) as too_much:
                bank.reverse_transaction(order, amount=most + 1, **call)
            assert too_much.value.left == most
            if not most:
                continue
            call["amount"], before = dice.choice([1, most, dice.randint(1, most)]), balances(bank)
            refund = bank.reverse_transaction(order, **call)
            fraction = check_shares(rests, paying, call["amount"], before, balances(bank))
            back = {int(leg.reverses.partition("#")[2]) - 1: leg.amount for leg in refund.legs}
            assert list(back) == [n for n in reversed(own) if n in back]
            assert all(abs(back.get(n, 0) - left[n] * fraction) < 1 for n in own)
            left = [rest - back.get(n, 0) for n, rest in enumerate(left)]
            sent.append((call, refund))
        for call, refund in sent:
            again = bank.reverse_transaction(order, **call)
            assert (again, again.repeated) == (refund, True)


@pytest.mark.parametrize("seeds", [range(8), *marked(pytest.mark.seeds, [range(8, 200)])])
def test_the_arguments_in_the_metadata_of_an_error_refund_what_was_asked(bank, seeds):
    advised = set()
    for seed in seeds:
        dice, order = random.Random(seed), f"order-{seed}"
        moves = random_payment(dice)
        pay(bank, moves, order)
        owner, amount = dice.choice(["", "", "s:1", "s:2", "fees"]), dice.choice([None, 1, 1000])
        if (line := bank.get_payment(order, owner or None)) is None:
            continue
        before, own = balances(bank), selected(moves, owner)
        try:
            bank.reverse_transaction(line, amount=amount)
            continue
        except errors.InvalidReversal:
            continue
        except errors.InvalidArgument as error:
            reason, message, named = error.reason, str(error), dict(error.metadata)
        assert reason == ("PART_OF_PAYMENT" if line.is_part else "SEVERAL_TARGETS")
        named.pop("reverses", None)
        rests = [moves[n] for n in own or ()]
        paying = {name for name in payers(rests) if not code_of(name)}
        if -sum(net(rests)[name] for name in paying) < (amount or 1):
            if any(code_of(move[0]) for move in rests):  # The amount may be one of points.
                continue
            assert "docs/guide/transactions.md" in message
            assert ("reverse_transaction" in message, named) == (False, {})
            continue
        assert named.pop("amount", None) == (amount and str(amount))
        if amount is not None and any(move[1] in paying for move in moves):
            continue  # test_payer.py judges what becomes of a payer's income.
        is_pro_rata = named.pop("pro_rata", "") == "true"
        bank.reverse_transaction(order, amount=amount, payer=amount and sorted(paying), pro_rata=is_pro_rata, **named)
        after = balances(bank)
        advised.add(reason)
        if amount is None:
            assert all(before[name] - after[name] == net(rests)[name] for name in ACCOUNTS)
        elif is_pro_rata:
            check_shares(rests, paying, amount, before, after)
        else:
            assert sum(after[name] - before[name] for name in paying) == amount
            assert {name for name in ACCOUNTS if before[name] != after[name]} <= net(rests).keys()
    assert len(advised) == 2


# Cases


def test_clearing_account_never_lacks_a_cent_between_its_legs(bank):
    bank.create_account("clearing")
    for number, prices in enumerate([(1, 1, 1), (3, 5, 7), (10, 21, 10)]):
        sales = zip(["ann", "gift", "ann"], ["s:1", "s:2", "fees"], prices, strict=True)
        moves = [
            move for buyer, seller, price in sales for move in [(buyer, "clearing", price), ("clearing", seller, price)]
        ]
        pay(bank, moves, f"order-{number}")
        for amount in 1, sum(prices) // 2, sum(prices) - sum(prices) // 2 - 1:
            bank.reverse_transaction(f"order-{number}", amount=amount, pro_rata=True)
    assert not any(balances(bank).values())


def test_refunds_that_race_give_a_buyer_with_a_cashback_no_more_than_she_paid(bank, monkeypatch):
    def others_come_first(*arguments, **options):
        if waiting:
            refund(waiting.pop())
        return submit(*arguments, **options)

    def refund(amount):
        try:
            bank.reverse_transaction("order", amount=amount, pro_rata=True)
        except errors.InvalidReversal:
            refused.append(amount)

    pay(bank, [("ann", "s:1", 100), ("s:1", "ann", 10)])
    waiting, refused, submit = [30, 30], [], TransactionOperations.try_submit
    monkeypatch.setattr(TransactionOperations, "try_submit", others_come_first)
    refund(31)
    assert (refused, balances(bank)["ann"]) == ([31], -30)


@pytest.mark.parametrize(
    ("other", "differs"),
    [
        ({"account": "s:2", "amount": 5_00, "pro_rata": True}, "reverses"),
        ({"account": "s:2"}, "reverses"),
        ({"account": "s:1", "amount": 5_01, "pro_rata": True}, "amount"),
        ({"account": "s:1"}, "amount"),
        ({}, "amount"),
    ],
)
def test_another_refund_under_a_used_id_is_a_conflict(bank, other, differs):
    pay(bank, CART)
    assert amounts(bank.reverse_transaction("order", account="s:1", amount=5_00, pro_rata=True, tx_id="r")) == [
        50,
        5_00,
    ]
    with pytest.raises(errors.IdConflict) as raised:
        bank.reverse_transaction("order", tx_id="r", **other)
    assert raised.value.differs == (differs,)


def test_retry_for_a_seller_gets_its_outcome_while_the_other_seller_is_still_paid(bank):
    pay(bank, CART)
    for is_retry in False, True:
        refund = bank.reverse_transaction("order", account="s:1", tx_id="r")
        assert (amounts(refund), refund.repeated) == ([2_00, 20_00], is_retry)
    assert +balances(bank) == {"s:2": 270_00, "fees": 30_00}


def test_spent_points_refuse_the_whole_refund_and_its_retry(bank):
    pay(bank, POINTS)
    bank.update_account("PTS:ann", floor=0)
    bank.transfer("PTS:ann", "PTS:pool", 50, currency="PTS")
    bank.add_currency("EUR", exponent=2, default=True)
    for currency in "EUR", "":
        with pytest.raises(errors.InsufficientFunds, match="PTS:ann had 0, 20 needed"):
            bank.reverse_transaction("order", amount=40_00, pro_rata=True, currency=currency, tx_id="r")
    assert balances(bank)["ann"] == -100_00


@pytest.mark.parametrize("arguments", [{}, {"amount": 1, "pro_rata": True}])
def test_part_is_refused_if_only_the_commission_is_left(bank, arguments):
    pay(bank, CART)
    bank.reverse("order#1")
    with pytest.raises(
        errors.InvalidReversal, match="the payers of the part of s:1 in transaction order would get nothing"
    ):
        bank.reverse_transaction("order", account="s:1", **arguments)


@pytest.mark.parametrize(
    ("moves", "arguments", "error", "text"),
    [
        (CART, {"pro_rata": True}, ValueError, "pro_rata needs an amount"),
        (CART, {"amount": 1, "pro_rata": "no"}, TypeError, "True or False"),
        (CART, {"amount": 1, "currency": ""}, ValueError, "with pro_rata"),
        (CART, {"account": ""}, ValueError, "account is empty"),
        (CART, {"prefix": ""}, ValueError, "prefix is empty"),
        (CART, {"prefix": "s" * 129}, errors.InvalidArgument, "128 bytes"),
        (CART, {"account": "s:1", "prefix": "s:"}, ValueError, "not both"),
        (CART, {"account": "s:"}, errors.InvalidReversal, "the part of s: in transaction order moved no money"),
        (CART, {"prefix": "s:*"}, errors.InvalidReversal, "moved no money .* a prefix takes no "),
        (CART, {"account": "fees"}, errors.InvalidArgument, "would go to s:1, which is not a payer"),
        (CART, {"account": "s:1", "amount": 1}, errors.InvalidArgument, "name it as payer, beside account='s:1'"),
        ([*CART, ("fees", "gift", 1)], {"account": "s:1"}, errors.InvalidArgument, "fees passed money on to gift"),
        (CART, {"amount": 1, "pro_rata": True, "currency": "PTS"}, errors.InvalidArgument, "paid nothing in 'PTS'"),
        (POINTS, {"amount": 1, "pro_rata": True}, errors.InvalidArgument, "give the amount's currency: '' or 'PTS'"),
        (POINTS[::-1], {"amount": 40}, errors.InvalidArgument, "name it as payer"),
        (POINTS[::-1], {"amount": 40_00}, errors.InvalidArgument, "name it as payer"),
        ([("gift", "ann", 5), *CART], {"account": "gift"}, errors.InvalidArgument, "ann passed money on to s:2"),
        (POINTS, {"account": "ann"}, errors.InvalidArgument, "the payment has several currencies"),
    ],
)
def test_unclear_refund_sends_nothing(bank, moves, arguments, error, text):
    pay(bank, moves)
    with pytest.raises(error, match=text):
        bank.reverse_transaction("order", tx_id="r", **arguments)
    assert bank.get_transaction("r") is None


def test_advice_asks_who_gets_the_amount(bank):
    pay(bank, [("gift", "ann", 50_00), ("ann", "s:1", 20_00)])
    with pytest.raises(errors.InvalidArgument, match="no call is advised: only you know which account gets the"):
        bank.reverse_transaction("order", amount=10_00)
    with pytest.raises(errors.InvalidArgument, match=r"pro_rata=True, payer=\('ann',\)\)"):
        bank.reverse_transaction("order", amount=10_00, payer="ann")

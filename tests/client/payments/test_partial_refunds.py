"""`pro_rata`, `account` and `prefix` of `reverse_transaction`. test_refund_rule.py has the random orders."""

from collections import Counter

import pytest

from bankd import errors
from bankd.client import NO_FLOOR, Prefix, legs
from bankd.client.transaction_operations import TransactionOperations
from bankd.errors import InvalidArgument
from bankd.testing import open_memory_bank
from tests.client.payments.random_payments import ACCOUNTS, CART, code_of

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


def test_clearing_account_never_lacks_a_cent_between_its_legs(bank):
    bank.create_account("clearing")
    for number, prices in enumerate([(1, 1, 1), (3, 5, 7), (10, 21, 10)]):
        sales = zip(["ann", "gift", "ann"], ["s:1", "s:2", "fees"], prices, strict=True)
        moves = [
            move for buyer, seller, price in sales for move in [(buyer, "clearing", price), ("clearing", seller, price)]
        ]
        pay(bank, moves, f"order-{number}")
        for amount in 1, sum(prices) // 2, sum(prices) - sum(prices) // 2 - 1:
            bank.reverse_transaction(f"order-{number}", amount=amount, payer=["ann", "gift"], pro_rata=True)
    assert not any(balances(bank).values())


def test_tax_of_forty_tickets_stays_within_a_cent_of_its_share(bank):
    pay(bank, [("ann", "s:1", 40 * 29_99), ("s:1", "fees", 191_53)])
    returned = 0
    for tickets in range(1, 41):
        returned += amounts(bank.reverse_transaction("order", amount=29_99, payer="ann"))[0]
        assert abs(returned - 191_53 * tickets / 40) <= 0.5


def test_refunds_that_race_give_a_buyer_with_a_cashback_no_more_than_she_paid(bank, monkeypatch):
    def others_come_first(*arguments, **options):
        if waiting:
            refund(waiting.pop())
        return submit(*arguments, **options)

    def refund(price):
        try:
            bank.reverse_transaction("order", legs={"order#1": price, "order#2": price // 10})
        except errors.InvalidReversal:
            refused.append(price)

    pay(bank, [("ann", "s:1", 100), ("s:1", "ann", 10)])
    waiting, refused, submit = [30, 30], [], TransactionOperations.try_submit
    monkeypatch.setattr(TransactionOperations, "try_submit", others_come_first)
    refund(50)
    assert (refused, balances(bank)["ann"]) == ([50], -36)


@pytest.mark.parametrize(
    ("other", "differs"),
    [
        ({"account": "s:2", "amount": 5_00, "payer": "ann"}, "reverses"),
        ({"account": "s:2"}, "reverses"),
        ({"account": "s:1", "amount": 5_01, "payer": "ann"}, "amount"),
        ({"account": "s:1"}, "amount"),
        ({}, "amount"),
        ({"legs": ["order#3", "order#4"], "amount": 5_00, "payer": "ann"}, "reverses"),
        ({"legs": ["order#1"], "amount": 5_00}, "reverses"),
        ({"legs": {"order#1": 5_00, "order#2": 51}}, "amount"),
    ],
)
def test_another_refund_under_a_used_id_is_a_conflict(bank, other, differs):
    pay(bank, CART)
    refund = bank.reverse_transaction("order", account="s:1", amount=5_00, payer="ann", tx_id="r")
    assert amounts(refund) == [50, 5_00]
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
    for _ in range(2):
        with pytest.raises(errors.InsufficientFunds, match="PTS:ann had 0, 20 needed"):
            bank.reverse_transaction("order", legs={"order#1": 40_00, "order#2": 20}, tx_id="r")
    assert balances(bank)["ann"] == -100_00


@pytest.mark.parametrize(
    ("arguments", "text"),
    [({}, "the price in the part of s:1"), ({"amount": 1, "payer": "ann"}, "0 of the part of s:1")],
)
def test_part_is_refused_if_only_the_commission_is_left(bank, arguments, text):
    pay(bank, CART)
    bank.reverse("order#1")
    with pytest.raises(errors.InvalidReversal, match=text):
        bank.reverse_transaction("order", account="s:1", **arguments)


@pytest.mark.parametrize(
    ("moves", "arguments", "error", "text"),
    [
        (CART, {"pro_rata": True}, ValueError, "pro_rata needs an amount"),
        (CART, {"amount": 1, "pro_rata": "no"}, TypeError, "True or False"),
        (CART, {"amount": 1, "pro_rata": True, "currency": ""}, TypeError, "currency"),
        (CART, {"account": ""}, ValueError, "account is empty"),
        (CART, {"prefix": ""}, ValueError, "prefix is empty"),
        (CART, {"prefix": "s" * 129}, errors.InvalidArgument, "128 bytes"),
        (CART, {"account": "s:1", "prefix": "s:"}, ValueError, "not both"),
        (CART, {"account": "s:"}, errors.InvalidReversal, "the part of s: in transaction order moved no money"),
        (CART, {"prefix": "s:*"}, errors.InvalidReversal, "moved no money .* a prefix takes no "),
        (CART, {"account": "fees"}, errors.InvalidArgument, "fees got money that s:2 passed on"),
        (CART, {"account": "s:1", "amount": 1}, errors.InvalidArgument, "an amount needs its payer"),
        ([*CART, ("fees", "gift", 1)], {"account": "s:1"}, errors.InvalidArgument, "s:2 and fees both got money"),
        (POINTS, {"amount": 1, "pro_rata": True}, errors.InvalidArgument, "it has several currencies"),
        (POINTS[::-1], {"amount": 40}, errors.InvalidArgument, "it has several currencies"),
        ([("gift", "ann", 5), *CART], {"account": "gift"}, errors.InvalidArgument, "ann and s:2 both got money"),
        (POINTS, {"account": "ann"}, errors.InvalidArgument, "it has several currencies"),
    ],
)
def test_unclear_refund_sends_nothing(bank, moves, arguments, error, text):
    pay(bank, moves)
    with pytest.raises(error, match=text):
        bank.reverse_transaction("order", tx_id="r", **arguments)
    assert bank.get_transaction("r") is None


def test_prefix_that_also_selects_a_neighbour_refunds_nothing(bank):
    buyers, sellers = ["credit:ann:paid", "credit:anna:paid"], ["seller:1", "seller:1:tips", "seller:12"]
    bank.submit([legs.open(name, floor=NO_FLOOR) for name in buyers + sellers])
    bank.submit([legs.transfer(buyers[0], seller, 20) for seller in sellers], tx_id="cart")
    bank.submit([legs.transfer(buyer, "seller:1", 30) for buyer in buyers], tx_id="bill")
    for original, part in (
        ("cart", {"prefix": "seller:1"}),
        ("cart", {"prefix": "seller:1", "legs": ["cart#3"]}),
        ("bill", {"amount": 10, "payer": Prefix("credit:ann")}),
    ):
        with pytest.raises(InvalidArgument, match="ends inside the name"):
            bank.reverse_transaction(original, **part)
    bank.reverse_transaction("cart", prefix="seller:12")
    bank.reverse_transaction("cart", prefix="seller:1", legs=["cart#1", "cart#2"])
    bank.reverse_transaction("bill", amount=10, payer=Prefix("credit:ann:"))
    assert [bank.get_balance(name).balance for name in buyers + sellers] == [-20, -30, 50, 0, 0]

"""Spending from several accounts, on the bank of the pytest plugin. Its clock is months behind that of the client."""

import json
import pickle
from datetime import UTC, date, datetime, timedelta, timezone
from itertools import product

import pytest

from bankd import errors
from bankd.client import NEVER, NO_FLOOR, Prefix, TransactionRequest, legs
from bankd.sql import calls
from bankd.testing import open_memory_bank
from tests.client.spending.helpers import grant

ANN = Prefix("ann:")
FEBRUARY, MARCH = datetime(2026, 2, 1, tzinfo=UTC), datetime(2026, 3, 1, tzinfo=UTC)


@pytest.fixture
def bank():
    """Ann has 10 until February, 20 until March, and 100 that do not end. It is January."""
    with open_memory_bank() as bank:
        bank.submit([legs.open("ext", floor=-(10**9)), legs.open("shop")])
        grant(bank, "ann:paid", 100)
        grant(bank, "ann:spring", 20, spend_until=MARCH)
        grant(bank, "ann:winter", 10, spend_until=FEBRUARY)
        yield bank


def given(done):
    return [(leg.source, leg.held or leg.amount) for leg in done.legs]


def sweep(bank, account):
    left = bank.get_balance(account).balance
    bank.submit([legs.transfer(account, "ext", left, force=True), legs.check(account, balance_min=0)])


# spend_until


def test_account_has_nothing_available_from_its_end_on_until_that_is_moved_or_removed(bank):
    for moment, expired, available in [(FEBRUARY - timedelta(seconds=1), False, 10), (FEBRUARY, True, 0)]:
        bank.clock.set(moment)
        account, balance = bank.get_account("ann:winter"), bank.get_balance("ann:winter")
        assert (account.spend_until, account.expired, account.available) == (FEBRUARY, expired, available)
        assert (balance.balance, balance.expired, balance.available) == (10, expired, available)
    shown = {"spend_until": "2026-02-01T00:00:00.000000000Z", "expired": True, "available": "0"}
    assert account.to_dict().items() >= shown.items()
    assert balance.to_dict().items() >= {"expired": True, "available": "0"}.items()
    with pytest.raises(errors.AccountExpired, match="ann:winter could no longer be spent") as raised:
        bank.transfer("ann:winter", "shop", 4)
    assert isinstance(raised.value, errors.InsufficientFunds)
    assert (raised.value.available, raised.value.shortfall) == (0, 4)
    for end, found, written in [(MARCH, MARCH, "2026-03-01T00:00:00.000000000Z"), (NEVER, None, "none")]:
        [row] = bank.update_account("ann:winter", spend_until=end).legs
        assert (row.settings, row.to_dict()["spend_until"]) == ({"spend_until": end}, written)
        assert row == pickle.loads(pickle.dumps(row)) == bank.get_transaction(row.tx_id).legs[0]
        account = bank.get_account("ann:winter")
        assert (account.spend_until, account.available) == (found, 10)


@pytest.mark.parametrize(
    ("end", "found"),
    [
        (date(2026, 2, 1), FEBRUARY),
        (datetime(2026, 2, 1, 2, tzinfo=timezone(timedelta(hours=2))), FEBRUARY),
        (int(FEBRUARY.timestamp()) * 10**9, FEBRUARY),
        (date(2025, 1, 1), datetime(2025, 1, 1, tzinfo=UTC)),
        (date.max, None),
        (NEVER, None),
    ],
)
def test_opened_account_has_its_end(bank, end, found):
    opened, read = bank.create_account("new", spend_until=end), bank.get_account("new")
    assert (opened.spend_until, opened.expired) == (read.spend_until, read.expired)
    assert opened.spend_until == found


@pytest.mark.parametrize(
    ("end", "error", "words"),
    [
        (FEBRUARY.replace(tzinfo=None), ValueError, "no time zone"),
        (int(FEBRUARY.timestamp()), ValueError, "seconds"),
        (1.5, TypeError, "a date or a datetime"),
        (timedelta(days=30), TypeError, "a date or a datetime"),
        (0, errors.InvalidArgument, "spend_until"),
    ],
)
def test_end_that_is_no_moment_is_refused(bank, end, error, words):
    with pytest.raises(error, match=words):
        bank.update_account("ann:paid", spend_until=end)


# Chains


@pytest.mark.parametrize("chain", [legs.spend, legs.reserve])
@pytest.mark.parametrize("amount", [5, 25, 130, 131])
def test_answer_to_a_chain_equals_its_dry_run_and_what_is_read_later(bank, chain, amount):
    steps = [*chain(["ann:winter", "ann:spring", "ann:paid"], "shop", amount), legs.transfer("ext", "shop", 1)]
    [dry] = bank.dry_run([TransactionRequest(steps, "t")]).results
    done, read = bank.try_submit(steps, tx_id="t"), bank.get_transaction("t")
    assert (done, str(done.error), given(done)) == (read, str(read.error), given(read))
    assert (given(dry), str(dry.error)) == (given(done), str(done.error))
    assert [(leg.up_to, leg.continues, leg.asked) for leg in read.legs[:3]] == [
        (True, False, amount), (True, True, amount), (False, True, amount),
    ]  # fmt: skip
    assert json.loads(json.dumps(done.to_dict()))["legs"][1]["continues"] is True


def test_list_is_spent_in_its_own_order_and_a_single_source_is_an_ordinary_leg(bank):
    assert given(bank.spend(("ann:spring", "ann:winter"), "shop", 25)) == [("ann:spring", 20), ("ann:winter", 5)]
    assert legs.spend(["a"], "b", 5) == [legs.transfer("a", "b", 5)]
    by_hand = [legs.hold("a", "c", 5, up_to=True), legs.hold("b", "c", 5, continues=True)]
    assert legs.reserve(iter("ab"), "c", 5) == by_hand
    assert legs.spend(["a", "b"], "c", 5)[1] == legs.transfer("b", "c", 5, continues=True)


@pytest.mark.parametrize("call", ["spend", "reserve"])
def test_error_says_how_much_was_missing_in_all(bank, call):
    with pytest.raises(errors.InsufficientFunds, match="had 130 in all, 150 needed, 20 missing") as raised:
        getattr(bank, call)(ANN, "shop", 150)
    assert (raised.value.available, raised.value.needed, raised.value.shortfall) == (130, 150, 20)


@pytest.mark.parametrize(
    ("sources", "amount", "error", "words"),
    [
        ([], 1, errors.InvalidArgument, "list of sources is empty"),
        (Prefix("bob:"), 1, errors.InvalidArgument, "no account begins with 'bob:'"),
        (Prefix("ann:*"), 1, errors.InvalidArgument, "nothing was sent .* a prefix takes no "),
        (Prefix("@"), 1, errors.InvalidArgument, "no account"),
        (ANN, 0, errors.InvalidArgument, "amount must be 1 or more"),
        (ANN, 1.5, TypeError, "amount must be an int"),
        ("ann:", 1, TypeError, "sources must be a list"),
        ({"ann:paid", "ann:winter"}, 1, TypeError, "sources must be a list"),
    ],
)
def test_invalid_call_leaves_its_id_unused(bank, sources, amount, error, words):
    with pytest.raises(error, match=words):
        bank.try_spend(sources, "shop", amount, tx_id="t")
    assert bank.get_transaction("t") is None


@pytest.mark.parametrize("method", ["spend", "try_spend", "reserve"])
def test_dict_of_sources_is_refused_because_its_amounts_would_be_ignored(bank, method):
    for call in (getattr(bank, method), getattr(legs, method.removeprefix("try_"))):
        with pytest.raises(TypeError, match="not dict: write a cap as AtMost"):
            call({"ann:paid": 1, "ann:winter": 5}, "shop", 6)
    assert bank.get_balance("ann:paid").available == 100


def test_empty_prefix_is_refused():
    with pytest.raises(ValueError, match="every account of the bank"):
        Prefix("")


# Prefix


def test_prefix_spends_what_ends_first_by_the_time_of_the_bank_and_then_by_id(bank):
    grant(bank, "ann:also", 1, spend_until=MARCH)
    bank.submit([legs.open(one) for one in ("ann:empty", "ann:shop", "anna:x")])
    bank.create_account("ann:closed", state="closed")
    order = [("ann:winter", 10), ("ann:also", 1), ("ann:spring", 1), ("ann:empty", 0), ("ann:paid", 0)]
    assert given(bank.spend(ANN, "ann:shop", 12)) == order
    bank.clock.set(MARCH)
    assert given(bank.spend(ANN, "ann:shop", 12)) == [("ann:empty", 0), ("ann:paid", 12)]


@pytest.mark.parametrize(("default", "named"), [("", ""), ("EUR", ""), ("EUR", "EUR")])
def test_prefix_leaves_out_other_currencies(bank, default, named):
    if default:
        bank.add_currency(default, exponent=2, default=True)
    bank.add_currency("CHF", exponent=2)
    bank.submit([legs.open(one, currency="CHF", floor=-50) for one in ("ann:francs", "shop:francs")])
    assert given(bank.spend(ANN, "shop", 1, currency=named)) == [("ann:winter", 1), ("ann:spring", 0), ("ann:paid", 0)]
    assert given(bank.spend(ANN, "shop:francs", 1, currency="CHF")) == [("ann:francs", 1)]
    bank.create_account("eve:francs", currency="CHF", floor=-50)
    with pytest.raises(errors.CurrencyMismatch):
        bank.spend(Prefix("eve:"), "shop", 1, currency=named)


def test_customer_whose_credit_has_all_ended_has_insufficient_funds_under_a_used_id(bank):
    grant(bank, "eve:winter", 10, spend_until=FEBRUARY)
    bank.create_account("eve:closed", state="closed")
    bank.clock.set(FEBRUARY)
    with pytest.raises(errors.InsufficientFunds):
        bank.spend(Prefix("eve:"), "shop", 1, tx_id="t")
    assert bank.get_transaction("t").reason.name == "ACCOUNT_EXPIRED"


@pytest.mark.slow
def test_prefix_finds_money_behind_a_page_of_empty_accounts(bank):
    empty = [f"ann:{number:04}" for number in range(1000)]
    bank.submit(map(legs.open, empty))
    paid = given(bank.spend(ANN, "shop", 130))
    assert paid == [("ann:winter", 10), ("ann:spring", 20), *[(one, 0) for one in empty[:97]], ("ann:paid", 100)]


@pytest.mark.slow
def test_payment_has_more_than_100_sources_only_if_100_leave_little_margin(bank):
    accounts = [f"bob:{number:03}" for number in range(150)]
    bank.submit([*map(legs.open, accounts), *[legs.transfer("ext", one, 10) for one in accounts]])
    assert bank.try_spend(Prefix("bob:"), "shop", 1501).error.shortfall == 1
    assert len(bank.spend(Prefix("bob:"), "shop", 1).legs) == 100
    assert given(bank.spend(Prefix("bob:"), "shop", 9)) == [(accounts[0], 9), *[(one, 0) for one in accounts[1:]]]


def test_reservation_is_settled_after_its_credit_has_ended(bank):
    job = bank.reserve(ANN, "shop", 25, expires_in=NEVER)
    bank.clock.set(MARCH)
    assert given(bank.settle(job, 12)) == [("ann:winter", 10), ("ann:spring", 2)]


def test_refund_skips_sources_that_gave_nothing_and_stays_ended(bank):
    bank.spend(ANN, "shop", 15, tx_id="t")
    bank.clock.set(MARCH)
    refund = bank.reverse_transaction("t", amount=7, payer=ANN)
    assert [(leg.target, leg.amount) for leg in refund.legs] == [("ann:spring", 5), ("ann:winter", 2)]
    assert bank.try_spend(ANN, "shop", 101).error.shortfall == 1


# Retries


def new_grant(bank):
    grant(bank, "ann:new", 500, spend_until=FEBRUARY - timedelta(days=1))


def expiry(bank):
    bank.clock.set(FEBRUARY)


def end_of_all(bank):
    bank.update_account("ann:paid", spend_until=MARCH)
    bank.clock.set(MARCH)


@pytest.mark.parametrize("change", [new_grant, expiry, end_of_all])
@pytest.mark.parametrize("amount", [15, 130], ids=["some", "every source"])
@pytest.mark.parametrize("call", ["spend", "reserve"])
def test_retry_moves_nothing_more(bank, change, amount, call):
    options = {"tx_id": "t", "memo": "job", "labels": {"a": "b"}} | ({"expires_in": NEVER} if call == "reserve" else {})
    first = getattr(bank, call)(ANN, "shop", amount, **options)
    change(bank)
    again = getattr(bank, call)(ANN, "shop", amount, **options)
    assert (again, given(again), again.repeated) == (first, given(first), True)
    shop = bank.get_balance("shop")
    assert shop.balance + shop.incoming == amount


@pytest.mark.slow
def test_retry_after_a_sweep_and_the_closing_of_every_source_moves_nothing_more(bank):
    first = bank.spend(ANN, "shop", 5, tx_id="t")
    bank.clock.set(MARCH)
    for account in ("ann:winter", "ann:spring", "ann:paid"):
        sweep(bank, account)
        assert bank.spend(ANN, "shop", 5, tx_id="t") == first
        bank.close_account(account)
    assert bank.spend(ANN, "shop", 5, tx_id="t") == first
    assert bank.get_balance("shop").balance == 5


def test_refused_payment_stays_refused_after_a_new_grant(bank):
    first = bank.try_spend(ANN, "shop", 200, tx_id="t")
    new_grant(bank)
    again = bank.try_spend(ANN, "shop", 200, tx_id="t")
    assert (again, again.repeated, again.error.shortfall) == (first, True, 70)


@pytest.mark.parametrize(
    ("other", "differs"),
    [
        ({"amount": 16}, "amount"),
        ({"target": "ext"}, "to"),
        ({"memo": "other"}, "memo"),
        ({"labels": {"a": "b"}}, "labels"),
        ({"target": "ann:paid"}, None),
        ({"sources": Prefix("eve:")}, None),
        ({"sources": ["ann:new", "ann:paid"]}, None),
        ({"tx_id": "t#1"}, None),
    ],
)
def test_another_payment_under_a_used_id_is_a_conflict(bank, other, differs):
    payment = {"sources": ANN, "target": "shop", "amount": 15, "tx_id": "t"}
    bank.spend(**payment)
    new_grant(bank)
    grant(bank, "eve:paid", 100)
    with pytest.raises(errors.IdConflict) as raised:
        bank.spend(**payment | other)
    assert differs is None or differs in raised.value.differs
    assert bank.get_balance("ann:new").balance == 500


def test_reservation_under_the_id_of_a_payment_is_a_conflict(bank):
    bank.spend(ANN, "shop", 15, tx_id="t")
    with pytest.raises(errors.IdConflict):
        bank.reserve(ANN, "shop", 15, tx_id="t")


@pytest.mark.slow
def test_lost_answer_names_the_id_that_the_client_made(faulty_bank):
    faulty_bank.create_account("ann:a", initial_balance=10)
    faulty_bank.create_account("shop")
    faulty_bank.faults.lose_answer()
    with pytest.raises(errors.OutcomeUnknown) as raised:
        faulty_bank.spend(ANN, "shop", 10)
    faulty_bank.create_account("ann:b", initial_balance=10)
    assert faulty_bank.spend(ANN, "shop", 10, tx_id=raised.value.tx_id).repeated


# Ended credit


def test_sum_has_what_is_available_beside_the_balance(bank):
    grant(bank, "ann:plain", 7)
    grant(bank, "ann:overdraft", 1, floor=-5)
    bank.hold("ann:paid", "shop", 30, expires_in=NEVER)
    for moment, available in [(FEBRUARY - timedelta(seconds=1), 113), (FEBRUARY, 103), (MARCH, 83)]:
        bank.clock.set(moment)
        [total] = bank.sum_balances(prefix="ann:").sums
        assert (total.balance, total.available, total.to_dict()["available"]) == (138, available, str(available))
        assert available == sum(account.available for account in bank.iter_accounts(prefix="ann:"))
    assert bank.sum_balances(prefix="ann:winter").sums[0].available == 0
    assert bank.sum_balances(prefix="ann:", at=FEBRUARY).sums[0].available is None
    bank.update_account("ann:plain", floor=NO_FLOOR)
    assert bank.sum_balances(prefix="ann:").sums[0].available is None


def test_account_with_ended_credit_is_closed_only_on_request_and_keeps_its_end(bank):
    bank.clock.set(FEBRUARY)
    with pytest.raises(errors.AccountExpired):
        bank.close_account("ann:winter", sweep_to="shop")
    with pytest.raises(ValueError, match="needs sweep_to"):
        bank.close_account("ann:winter", sweep_expired=True)
    for repeated in (False, True):
        done = bank.close_account("ann:winter", sweep_to="shop", sweep_expired=True, tx_id="end")
        assert (done.legs[1].amount, done.repeated) == (10, repeated)
    closed = bank.get_account("ann:winter")
    assert (closed.state, closed.balance, closed.spend_until) == ("closed", 0, FEBRUARY)


@pytest.mark.parametrize("account", ["ann:winter", "ann:paid"])
def test_retry_of_a_close_gets_its_answer_after_the_end_has_changed(bank, account):
    def close(sweep_to="shop"):
        return bank.close_account(account, sweep_to=sweep_to, sweep_expired=True, tx_id="end")

    first = close()
    for end in (MARCH, NEVER):
        bank.update_account(account, state="open", spend_until=end)
        assert (close(), bank.get_account(account).state) == (first, "open")
    with pytest.raises(errors.IdConflict):
        close("ann:other")


@pytest.mark.slow
def test_overdrawn_account_takes_nothing_from_what_the_others_have_available(bank):
    grant(bank, "bob:a", 5)
    bank.create_account("bob:b")
    bank.transfer("bob:b", "shop", 3, force=True)
    [total] = bank.sum_balances(prefix="bob:").sums
    assert (total.balance, total.available) == (2, 5)


def test_prefix_that_selects_only_the_target_has_no_sources(bank):
    bank.create_account("eve:paid")
    with pytest.raises(errors.InvalidArgument, match="no account other than the target"):
        bank.spend(Prefix("eve:"), "eve:paid", 1)


@pytest.mark.parametrize("prefix", ["user:1", "ann", "zoe\u0308", "名"])
def test_prefix_without_a_separator_spends_nothing(bank, prefix):
    grant(bank, f"{prefix}2:paid", 100)
    for call in bank.spend, bank.try_spend, bank.reserve, calls.spend, calls.reserve:
        with pytest.raises(ValueError, match="end it with a separator"):
            call(Prefix(prefix), "shop", 30)
    assert bank.get_balance(f"{prefix}2:paid").available == 100


def test_charge_beyond_a_hold_needs_an_id(bank):
    bank.reserve(["ann:paid"], "shop", 10, tx_id="job")
    for call in bank.capture, bank.settle:
        with pytest.raises(ValueError, match="pass a tx_id"):
            call("job", 15, beyond_hold=True)
    for call, kind in product([bank.submit, bank.try_submit], [list, iter]):
        with pytest.raises(ValueError, match="pass a tx_id"):
            call(kind([legs.capture(bank.get_hold("job"), 15, beyond_hold=True)]))
    request = TransactionRequest([legs.capture(bank.get_hold("job"), 15, beyond_hold=True)])
    with pytest.raises(ValueError, match="pass a tx_id"):
        bank.submit_many([request])
    assert bank.dry_run([request]).ok
    assert bank.get_balance("shop").balance == 0

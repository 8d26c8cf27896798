"""`list_payments`, `iter_payments` and `get_payment`."""

import pickle
from datetime import timedelta
from random import Random

import pytest

from bankd.client import NO_FLOOR, SyncBankClient, TransferRequest, legs
from bankd.client.payments import reader
from bankd.client.payments.cursor import Cursor, Stage, _checksum
from bankd.client.payments.selection import Selection
from bankd.errors import AccountNotFound, InvalidArgument
from bankd.wire.methods import Method
from tests.client.fake_server import FakeServer
from tests.client.payments.histories import random_history
from tests.client.payments.shop import JOB, TOTALS, run_job


@pytest.fixture
def shop(age, bank):
    run_job(bank)
    return bank


def ids(payments):
    return [payment.tx_id for payment in payments]


def test_account_has_one_line_for_each_payment(shop):
    assert [(one.tx_id, one.memo, one.state, one.amount, one.balance) for one in shop.iter_payments("ann")] == [
        ("other", "", "paid", -7, -218_07),
        ("room", "night", "paid", -40_00, -218_00),
        ("bill", "Spring sale", "paid", -53_00, -178_00),
        ("open", "Spring sale", "held", -26_00, -125_00),
        ("order", "Spring sale", "paid", -100_00, -125_00),
        ("split", "Spring sale", "paid", -20_00, -25_00),
        ("lone", "Spring sale", "paid", -5_00, -5_00),
    ]


def test_card_shows_what_it_passed_on_with_the_texts_of_the_hold(shop):
    [bill] = shop.iter_payments("card")
    assert (bill.amount, bill.passed_on, bill.reference, bill.labels) == (0, 53_00, "run-7", {"job": "7"})
    assert bill.transaction == shop.get_transaction("bill")
    assert pickle.loads(pickle.dumps(bill)) == bill


def test_capture_that_only_names_a_hold_has_none_of_its_texts(shop):
    shop.submit([legs.capture("open", 1, source="ann", target="fees", beyond_hold=True)], tx_id="stray")
    shop.try_submit([legs.capture("open", 1, source="ann", target="fees")], tx_id="refused")
    assert [shop.get_payment(id_).memo for id_ in ("stray", "refused")] == ["", ""]
    assert ids(shop.iter_payments("ann", text="spring")) == [*TOTALS]


def test_settlement_of_several_purchases_shows_each_payer_only_its_own_merchant(shop):
    holds = [shop.hold(payer, "card", 1, memo=memo) for payer, memo in (("ann", "Pharmacy"), ("fees", "Cafe"))]
    shop.submit([*map(legs.capture, holds), legs.transfer("card", "shop", 2)], tx_id="day")
    assert [shop.get_payment("day", name).memo for name in ("ann", "fees", "shop")] == ["Pharmacy", "Cafe", ""]
    assert shop.get_payment("bill", "shop").memo == "Spring sale"


def test_state_follows_refunds_and_the_end_of_a_hold(shop):
    shop.reverse("order#1", amount=10_00, tx_id="back")
    shop.reverse_transaction("room")
    shop.clock.advance(timedelta(days=8))
    found = map(shop.get_payment, ["order#2", "back", "nights", "stay", "open", "more"])
    assert [(one.state, one.amount, one.refunded, one.moved) for one in found] == [
        ("partly refunded", 100_00, 10_00, True),
        ("refund", 10_00, 0, True),
        ("refunded", 40_00, 40_00, False),
        ("captured", 45_00, 0, False),
        ("expired", 26_00, 0, False),
        ("committed", 6_00, 0, False),
    ]
    assert shop.get_payment("order", "shop").amount == 97_00
    assert shop.get_payment("order", "card") is shop.get_payment("order", "") is shop.get_payment("nothing") is None


def test_exchange_has_a_total_in_each_currency(shop):
    shop.add_currency("JPY", exponent=0)
    shop.submit([legs.open(name, currency="JPY", floor=NO_FLOOR) for name in ("desk", "yen")])
    shop.submit([legs.transfer("ann", "shop", 1_00), legs.transfer("desk", "yen", 160, currency="JPY")], tx_id="fx")
    assert shop.get_payment("fx").totals == {"": 1_00, "JPY": 160}
    assert [(one.amount, one.currency, one.exponent) for one in shop.iter_payments("yen")] == [(160, "JPY", 0)]
    shop.submit([legs.open("ann:yen", currency="JPY")])
    shop.submit([legs.transfer("ann", "shop", 1_00), legs.transfer("desk", "ann:yen", 160, currency="JPY")])
    assert shop.list_payments(prefix="ann", limit=1).payments[0].net_amounts == {"": -1_00, "JPY": 160}


@pytest.mark.parametrize("conditions", [{}, {"reference": "run-7"}])
def test_hold_that_is_captured_between_two_pages_stays_in_the_list(shop, conditions):
    first = shop.list_payments(limit=1, **conditions)
    shop.capture("open", tx_id="late")
    rest = shop.list_payments(page_token=first.next_page_token, **conditions)
    assert [id_ for id_ in ids(first.payments + rest.payments) if id_ != "other"] == [*TOTALS]


def test_search_of_an_account_by_reference_reads_no_rows_outside_its_period(shop):
    order = shop.get_payment("order")
    page = shop.list_payments("ann", reference="run-7", since=order.time_ns, until=order.time_ns + 1)
    assert (ids(page.payments), page.reached_ns) == (["order"], order.time_ns)


def test_price_and_deposit_have_a_line_each(shop):
    price, deposit = legs.transfer("ann", "shop", 100_00), legs.hold("ann", "shop", 300_00, memo="Deposit")
    shop.submit([price, deposit], tx_id="rental", memo="Car")
    lines = shop.list_payments("ann", limit=2).payments
    assert [(line.tx_id, line.state, line.amount, line.memo) for line in lines] == [
        ("rental#2", "held", -300_00, "Deposit"),
        ("rental", "paid", -100_00, "Car"),
    ]
    assert [shop.get_payment(tx_id).state for tx_id in ("rental", "rental#1", "rental#2")] == ["paid", "paid", "held"]


def test_refund_has_the_texts_of_its_own_order_and_not_of_others_in_the_batch(shop):
    shop.reverse("split#2", tx_id="back")
    shop.reverse("room#1", tx_id="night-back", memo="Noise")
    lines = shop.list_payments("ann", limit=2).payments
    assert [(line.memo, line.reference, line.labels) for line in lines] == [
        ("Noise", "N-1", {"job": "7"}),
        ("part", "INV-fees", {"job": "7"}),
    ]
    assert ids(shop.iter_payments(reference="INV-fees")) == ["back", "split"]
    assert ids(shop.iter_payments(reference="INV-shop")) == ["split"]


def test_open_hold_of_another_customer_does_not_keep_a_line_held(shop):
    shop.submit([legs.hold("fees", "card", 1), legs.hold("ann", "card", 2)], tx_id="both")
    shop.release("both#1")
    [line] = shop.list_payments(prefix="fees", limit=1)
    assert (line.state, line.net_amounts) == ("released", {"": -1})


def test_line_names_the_party_with_the_largest_amount(shop):
    shop.reverse_transaction("order", tx_id="back")
    assert [shop.get_payment("back", name).counterparty for name in ("ann", "shop", None)] == ["shop", "ann", "ann"]
    assert shop.get_payment("order").counterparty == "shop"


def test_json_of_a_line_leaves_out_what_is_empty(shop):
    shop.submit([legs.transfer("shop", "ann", 1_00, reverses="order#1")])
    shop.transfer("ann", "card", 1, tx_id="dated", value_date="2026-01-31")
    [line] = shop.list_payments("shop", amount=97_00)
    full, bare = line.to_dict(), shop.get_payment("dated").to_dict()
    assert {name: full[name] for name in full.keys() - bare.keys()} == {
        **JOB,
        "refunded": "100",
        "account": "shop",
        "passed_on": "300",
        "balance": "11200",
        "net_amounts": {"": "9700"},
    }
    assert {name: bare[name] for name in bare.keys() - full.keys()} == {"value_date": "2026-01-31"}


def test_period_includes_its_start_and_excludes_its_end_also_for_what_a_match_leads_to(shop):
    times = {tx_id: shop.get_payment(tx_id).time_ns for tx_id in ("bill", "room")}
    assert ids(shop.iter_payments(text="spring", since=times["bill"], until=times["room"])) == ["bill"]


def test_conditions_on_states_amounts_and_legs(shop):
    shop.try_submit([legs.open("ann")], tx_id="reopen")
    shop.submit([legs.open("gym"), legs.release("open", source="ann", target="shop")], reference="no-payment")
    shop.submit([legs.transfer("ann", "gym", 1), legs.transfer("shop", "fees", 2)], tx_id="two", reference="two")
    shop.clock.advance(timedelta(days=8))
    for conditions, expected in [
        ({"amount": [-5_00, 3_00]}, ["order", "lone"]),
        ({"state": "captured"}, ["room", "bill"]),
        ({"state": ["refused", "released"]}, ["reopen", "open"]),
        ({"state": "refused", "reference": "no-payment"}, []),
        ({"reference": "no-payment"}, []),
        ({"reference": "two", "prefix": "ann", "leg_amount": 1}, ["two"]),
        ({"reference": "two", "prefix": "ann", "leg_amount": 2}, []),
        ({"where": lambda payment: payment.amount == 7}, ["other"]),
    ]:
        assert ids(shop.iter_payments(**conditions)) == expected, conditions


def test_plain_payments_take_the_shortcuts(shop, monkeypatch):
    monkeypatch.setattr(reader, "make_lines", None)
    assert [shop.get_payment("order", "fees").amount, shop.get_payment("other").amount] == [3_00, 7]
    shop.capture("open", tx_id="bought")
    assert shop.get_payment("bought").amount == 26_00
    monkeypatch.setattr(reader, "LinkedTransaction", None)
    assert shop.get_payment("other").amount == 7


@pytest.mark.slow
def test_each_condition_on_texts_must_be_met_and_any_row_may_meet_it(shop):
    for conditions, expected in [
        ({"reference": "N-1", "labels": {"job": "7"}, "text": "night SALE"}, ["room"]),
        ({"reference": "N-1", "labels": {"job": "8"}}, []),
        ({"reference": "N-1", "text": "part"}, []),
        ({"reference": "N-1", "caller": "nobody"}, []),
        ({"labels": {"job": "7", "other": "1"}}, []),
    ]:
        assert ids(shop.iter_payments(**conditions)) == ids(shop.iter_payments("ann", **conditions)) == expected


@pytest.mark.slow
def test_later_page_has_no_payment_that_was_recorded_after_the_first(shop):
    for conditions in {}, {"reference": "run-7"}, {"newest_first": False}, {"state": "held"}:
        shop.hold("ann", "shop", 1)
        before, first = ids(shop.iter_payments(**conditions)), shop.list_payments(limit=1, **conditions)
        shop.hold("ann", "shop", 1, **JOB)
        shop.reverse("lone", 1)
        rest = shop.list_payments(page_token=first.next_page_token, **conditions)
        assert sorted(ids([*first, *rest])) == sorted(before)


def test_saved_page_token_keeps_its_meaning():
    selection = Selection.of("ann", {"state": "paid", "reference": "R"})
    assert Cursor.decode("p_0_9_0_0_3_0_1.a_74_caa87141", selection) == Cursor(
        Stage.SCAN, 9, rows_done=3, token="1.a", last_id="t"
    )


def test_page_token_whose_reserved_number_is_not_0_is_refused():
    selection, body = Selection.of(None, {}), "p_1_0_0_0_0_1__"
    with pytest.raises(InvalidArgument, match="page token"):
        Cursor.decode(f"{body}_{_checksum(body, selection)}", selection)


def test_list_of_held_payments_refuses_an_invalid_condition_even_without_holds(bank):
    with pytest.raises(InvalidArgument, match="has no sign"):
        bank.list_payments(state="held", leg_amount=-1)


@pytest.mark.nightly
@pytest.mark.slow
def test_longest_transaction_and_many_holds_are_read_whole(shop):
    shop.submit([legs.hold("ann", "shop", 1)] * 1000, tx_id="wide")
    assert [(one.amount, len(one.holds)) for one in shop.list_payments("ann", limit=2).payments] == [
        (-1000, 1000),
        (-7, 0),
    ]


def test_bad_arguments_are_refused(shop):
    token = shop.list_payments("ann", limit=1).next_page_token
    for error, arguments in [
        (AccountNotFound, {"account": "eve", "reference": "none"}),
        (InvalidArgument, {"account": ""}),
        (InvalidArgument, {"limit": 0}),
        (InvalidArgument, {"account": "ann", "text": "x" * 999}),
        (InvalidArgument, {"account": "shop", "page_token": token}),
        (InvalidArgument, {"account": "ann", "page_token": token[:-1]}),
        (ValueError, {"state": "payed"}),
        (ValueError, {"state": ["paid", "held,refund"]}),
        (TypeError, {"search_s": "1"}),
        (TypeError, {"amount": 1.5}),
        (TypeError, {"amount": ""}),
        (TypeError, {"memo": "x"}),
    ]:
        with pytest.raises(error):
            shop.list_payments(**arguments)


@pytest.mark.slow
def test_page_takes_two_calls():
    with FakeServer() as server, SyncBankClient(server.address) as bank:
        random_history(bank, Random(1))
        bank.transfer_many([TransferRequest("a:1", "a:2", 1)] * 50)
        server.requests.clear()
        bank.list_payments("a:1", limit=20)
    assert [method for method, _ in server.requests] == [Method.LIST_TRANSFERS, Method.GET_ROWS]

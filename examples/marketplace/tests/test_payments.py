"""What buyers and sellers can do. `bank` is the application's bank, for a look at it and for its clock."""

from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

import pytest


def amounts(answer):
    return [payment["amount"] for payment in answer.raise_for_status().json()["payments"]]


def refusal(answer):
    return answer.status_code, answer.json()["reason"]


@pytest.mark.parametrize(
    ("currency", "price", "paid", "seller_has"),
    [
        ("EUR", "120.00", ["120.00", "5.00", "20.00"], "95.00"),
        ("JPY", "999", ["999", "42", "166"], "791"),
        ("KWD", "1.250", ["1.250", "0.052", "0.208"], "0.990"),
        ("EUR", "0.01", ["0.01"], "0.01"),
    ],
)
def test_a_price_is_split_into_the_sellers_part_the_fee_and_the_tax(shop, currency, price, paid, seller_has):
    shop.post("/top-ups", user="ann", currency=currency, amount=price)
    assert amounts(shop.buy(price, currency=currency)) == paid
    assert shop.balances(currency)[1] == seller_has


def test_a_key_pays_once_and_only_for_its_own_request(shop):
    assert shop.buy("120.00", "shoes").json() == shop.buy("120.00", "shoes").json()
    assert shop.buy("12.00", "shoes").status_code == 409
    assert shop.balances() == ["80.00", "95.00"]


def test_a_refusal_is_final_for_its_key(shop):
    assert refusal(shop.buy("240.00", "sofa")) == (402, "INSUFFICIENT_FUNDS")
    shop.post("/top-ups", user="ann", currency="EUR", amount="40.00")
    assert refusal(shop.buy("240.00", "sofa")) == (402, "INSUFFICIENT_FUNDS")
    assert shop.post("/orders/sofa/refunds").status_code == 404
    assert shop.buy("240.00", "sofa-again").status_code == 201


def test_concurrent_orders_cannot_spend_the_same_money(shop):
    with ThreadPoolExecutor(5) as pool:
        answers = list(pool.map(lambda key: shop.buy("60.00", key), "abcde"))
    assert sorted(answer.status_code for answer in answers) == [201, 201, 201, 402, 402]


def test_invalid_requests_move_nothing(shop):
    shop.buy("120.00", "shoes")
    invalid = [shop.buy(price) for price in (1.5, "0", "-1.00", "1.005", "1e2", "1,00")]
    invalid += [shop.buy("1.5", currency="JPY"), shop.buy("1", currency="USD"), shop.buy("1", "shoes#1")]
    invalid += [shop.post("/orders", buyer="ann", seller="ann", currency="EUR", price="1")]
    invalid += [shop.post("/orders/shoes/refunds", amout="1.00"), shop.post("/orders/shoes/refunds", amount="0")]
    invalid += [shop.http.post("/orders/shoes/refunds", json={})]  # It has no key.
    headers = {"Idempotency-Key": "odd", "Content-Type": "application/json"}
    invalid += [shop.http.post("/users", content=odd, headers=headers) for odd in ('{"name": NaN}', r'{"\ud800": 1}')]
    assert [answer.status_code for answer in invalid] == [422] * len(invalid)
    assert shop.post("/users", name="ann").status_code == 409
    assert shop.http.get("/users/eve/EUR").status_code == 404
    assert shop.balances() == ["80.00", "95.00"]


def test_refunds_return_what_was_paid_and_no_more(shop, bank):
    shop.buy("100.00", "shoes")
    assert amounts(shop.post("/orders/shoes/refunds", amount="33.33")) == ["5.56", "1.39", "33.33"]
    assert refusal(shop.post("/orders/shoes/refunds", amount="66.68")) == (402, "INVALID_REVERSAL")
    assert amounts(shop.post("/orders/shoes/refunds", amount="66.67")) == ["11.11", "2.78", "66.67"]
    assert refusal(shop.post("/orders/shoes/refunds")) == (402, "INVALID_REVERSAL")
    assert shop.balances() == ["200.00", "0.00"]
    assert bank.get_balance("fees:EUR").balance == bank.get_balance("tax:EUR").balance == 0


def test_a_capture_pays_a_part_of_an_authorisation_and_frees_the_rest(shop):
    shop.authorise("150.00", "stay")
    assert refusal(shop.buy("60.00")) == (402, "INSUFFICIENT_FUNDS")
    assert refusal(shop.post("/authorisations/stay/capture", amount="150.01")) == (402, "HOLD_EXCEEDED")
    assert amounts(shop.post("/authorisations/stay/capture", "night", amount="120")) == ["120.00", "5.00", "20.00"]
    assert shop.get("/users/ann/EUR")["available"] == "80.00"
    shop.post("/orders/night/refunds")
    assert shop.balances() == ["200.00", "0.00"]


def test_an_authorisation_ends_when_it_is_cancelled_or_after_a_week(shop, bank):
    shop.authorise("50.00", "car")
    shop.authorise("150.00", "stay")
    assert shop.authorise("0.01", "more").status_code == 402
    assert shop.post("/authorisations/more/capture").status_code == 404
    shop.post("/authorisations/car/cancel")
    assert shop.get("/users/ann/EUR")["held"] == "150.00"
    bank.clock.advance(timedelta(days=7, seconds=1))
    assert [shop.get(f"/authorisations/{key}")["state"] for key in ("car", "stay")] == ["released", "expired"]
    assert refusal(shop.post("/authorisations/stay/capture")) == (402, "HOLD_NOT_OPEN")
    assert shop.get("/users/ann/EUR")["available"] == "200.00"


def test_an_overdraft_pays_for_purchases_but_not_for_withdrawals(shop):
    shop.post("/users/ann/EUR/overdraft", limit="40.00")
    assert refusal(shop.post("/withdrawals", user="ann", currency="EUR", amount="200.01")) == (402, "CHECK_FAILED")
    assert refusal(shop.buy("240.01")) == (402, "INSUFFICIENT_FUNDS")
    shop.buy("240.00")
    assert amounts(shop.post("/withdrawals", user="bob", currency="EUR", amount="190.00")) == ["190.00"]
    assert shop.balances() == ["-40.00", "0.00"]


def test_a_freeze_stops_payments_and_its_late_retry_does_not(shop):
    shop.post("/users/ann/freeze", "case-7", frozen=True)
    assert refusal(shop.buy("1.00")) == (402, "ACCOUNT_FROZEN")
    assert shop.get("/users/ann/JPY")["frozen"]
    shop.post("/users/ann/freeze", frozen=False)
    shop.post("/users/ann/freeze", "case-7", frozen=True)
    assert shop.buy("1.00").status_code == 201


@pytest.mark.bank(start=datetime(2030, 1, 15, tzinfo=UTC))
def test_a_statement_has_one_month_of_a_time_zone(shop, bank):
    def statement(month):
        made = shop.get(f"/users/ann/EUR/statements/{month}")
        lines = [(line["memo"], line["amount"]) for line in made["lines"]]
        return made["opening_balance"], lines, made["closing_balance"]

    bank.clock.set(datetime(2030, 1, 31, 20, tzinfo=UTC))  # In Tokyo it is February.
    shop.buy("120.00")
    assert statement("2030-01") == ("0.00", [("top-up", "200.00"), ("sale", "-120.00")], "80.00")
    assert statement("2030-02?timezone=Asia/Tokyo") == ("200.00", [("sale", "-120.00")], "80.00")
    for zone in ("Tokyo", "Asia"):
        assert shop.http.get(f"/users/ann/EUR/statements/2030-01?timezone={zone}").status_code == 422


def test_the_activity_has_one_line_for_each_order(shop):
    shop.buy("120.00", "shoes")
    shop.authorise("70.00", "stay")
    shop.post("/authorisations/stay/capture", "night", amount="60.00")
    shop.authorise("10.00", "bike")
    assert [(line["id"], line["state"], line["amount"]) for line in shop.get("/users/bob/EUR/activity")["lines"]] == [
        ("authorisation:bike", "held", "10.00"),
        ("order:night", "paid", "47.50"),
        ("order:shoes", "paid", "95.00"),
    ]

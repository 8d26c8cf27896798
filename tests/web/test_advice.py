"""Advice over HTTP names routes and JSON fields, and works if it is followed."""

import re

import pytest

from bankd.web import create_app
from tests import ROOT
from tests.web.checked_api import api_of
from tests.web.everyone import WRITERS

pytestmark = pytest.mark.slow

PYTHON = re.compile(r"\w=|\w\(|plan_refund|tx_id|None|NO_FLOOR")
PAYMENTS = {
    "order": [("ann", "shop", 24_00), ("ann", "vat", 6_00)],
    "picnic": [("ann", "shop", 10_00), ("ben", "shop", 90_00), ("shop", "vat", 7_00)],
    "lunch": [("vat", "ben", 50), ("ben", "ann", 20_00), ("ann", "shop", 6_00)],
}


@pytest.fixture
def api():
    for api in api_of(create_app(":memory:", **WRITERS, timeout_s=60)):
        accounts = [{"kind": "open", "account": name, "floor": "none"} for name in ("ann", "ben", "shop", "vat")]
        yen = [{"kind": "open", "account": name, "currency": "JPY"} for name in ("kai", "yui")]
        api.post(
            "transactions", "open", {"legs": [{"kind": "currency", "code": "JPY", "exponent": 0}, *accounts, *yen]}
        )
        for key, moves in PAYMENTS.items():
            legs = [dict(zip(("source", "target", "amount"), move, strict=True)) for move in moves]
            assert api.post("transactions", key, {"legs": legs})[0] == 201
        yield api


@pytest.mark.parametrize("route", ["reversals", "refund-plans"])
@pytest.mark.parametrize(
    ("body", "reason", "advice", "added"),
    [
        ({"original": "order", "payer": "ann"}, "SEVERAL_TARGETS", "add pro_rata", {"pro_rata": True}),
        (
            {"original": "order", "payer": {"prefix": "ann"}},
            "SEVERAL_TARGETS",
            "seller as account",
            {"account": "shop"},
        ),
        ({"original": "picnic"}, "PAYER_NEEDED", "as payer", {"payer": "ann"}),
        ({"original": "picnic", "payer": "ann", "pro_rata": True}, "OTHER_PAYERS", "out pro_rata", {"pro_rata": False}),
        ({"original": "lunch", "payer": "ann"}, "LEGS_NEEDED", "lunch#3 (ann to shop) 600", {"legs": ["lunch#3"]}),
    ],
)
def test_refused_refund_works_with_the_advised_field_and_the_same_key(api, route, body, reason, advice, added):
    before, body = int(api.get("accounts/ann")["balance"]), body | {"amount": 5_00}
    status, problem = api.post(route, "refund", body)
    assert (status, problem["reason"], PYTHON.findall(problem["detail"])) == (422, reason, []), problem
    for words in advice, '"legs": {"LEG": "AMOUNT", ...}', '"legs": ["LEG", ...]':
        assert words in problem["detail"]
    assert api.post("reversals", "refund", body | added)[0] == 201
    assert int(api.get("accounts/ann")["balance"]) - before == 5_00


@pytest.mark.parametrize(
    ("route", "body", "words"),
    [
        ("reversals", {"original": "picnic", "amount": 1}, "name the account that gets the amount as payer"),
        ("reversals", {"original": "order#1", "amount": 1, "payer": "ann"}, "a hold is released"),
        ("transfers", {"source": "kai", "target": "yui", "amount": 1}, 'set currency to "JPY", and send it again'),
        (
            "transfers",
            {"source": "ann", "target": "ben", "amount": 1, "currency": "JPY"},
            "leave out currency, and use a new id",
        ),
        ("accounts", {"account": "eve", "currency": "JPY", "initial_balance": 1}, '"floor": "none"'),
        (
            "accounts",
            {"account": "eve", "velocity": [{"direction": "out", "period": "day"}]},
            "an empty list as velocity",
        ),
        ("transactions", {"legs": [{"kind": "update", "account": "ann"}]}, 'send "none"'),
        ("captures", {"hold": "held", "final": False}, "a capture that is not final"),
    ],
)
def test_advice_names_json_fields(api, route, body, words):
    api.post("holds", "held", {"source": "ann", "target": "shop", "amount": 1})
    detail = api.post(route, "key", body)[1]["detail"]
    assert (words in detail, PYTHON.findall(detail)) == (True, []), detail


def test_a_refused_set_up_works_with_a_new_key(api):
    body = {"account": "cards", "currency": "USD"}
    assert "add it first, and use a new id" in api.post("accounts", "set-up", body)[1]["detail"]
    api.post("transactions", "usd", {"legs": [{"kind": "currency", "code": "USD", "exponent": 2}]})
    assert [api.post("accounts", key, body)[0] for key in ("set-up", "set-up-2")] == [402, 201]


def test_a_transfer_that_lacks_its_currency_works_with_the_same_key(api):
    body = {"source": "kai", "target": "yui", "amount": 1, "force": True}
    status, problem = api.post("transfers", "lacks", body)[:2]
    assert (status, problem["reason"], "transaction" in problem) == (402, "CURRENCY_MISMATCH", False)
    assert api.post("transfers", "lacks", {**body, "currency": problem["metadata"]["needed_currency"]})[0] == 201


def test_a_figure_from_between_two_legs_says_so(api):
    legs = [
        {"source": "ann", "target": "ben", "amount": 1},
        {"kind": "check", "account": "ben", "balance_min": 0},
    ]
    # Ben has paid 90.00 and 20.00, and got 0.50.
    assert (
        "after the earlier legs, the check of ben found -10949"
        in api.post("transactions", "t", {"legs": legs})[1]["detail"]
    )


def test_advice_for_a_query_does_not_name_none(api):
    status, problem = api.call("GET", "changes", params={"after": ""})
    assert (status, "without it the page begins now" in problem["detail"]) == (422, True), problem


@pytest.mark.parametrize("text", ["docs: final=False needs review", "with floor=NO_FLOOR", "row 0: x"])
def test_error_quotes_the_callers_text_as_it_was_sent(api, text):
    assert text in api.call("GET", "accounts", params={"id": text})[1]["detail"]


def test_a_plan_with_the_field_that_the_manual_names_for_the_key_agrees_with_the_reversal(api):
    manual = " ".join((ROOT / "docs/guide/http.md").read_text().split())
    [field] = re.findall(r"add the reversal's key to the body as `(\w+)`", manual)
    body = {"original": "order#1", "amount": 2_00}
    assert api.post("reversals", "refund", body)[0] == 201
    status, plan = api.post("refund-plans", None, body | {field: "refund"})
    assert (status, plan["repeated"], plan["changes"]) == (200, True, [])
    other = body | {"amount": 2_10}
    assert api.post("refund-plans", None, other | {field: "refund"})[0] == 409
    assert api.post("reversals", "refund", other)[0] == 409


@pytest.mark.parametrize("key", ["order", "100%"])
def test_a_plan_ignores_a_header_that_is_not_the_key_of_the_reversal(api, key):
    status, plan = api.post("refund-plans", key, {"original": "order#1", "amount": 2_00})
    assert (status, [change["amount"] for change in plan["changes"]]) == (200, ["200", "-200"])

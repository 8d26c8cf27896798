"""The field `legs` of /v1/reversals and /v1/refund-plans."""

import jsonschema_rs
import pytest

from bankd.types import LEGS_MAX
from bankd.web import create_app
from bankd.web.api.openapi import document
from tests.web.checked_api import api_of
from tests.web.everyone import WRITERS

pytestmark = pytest.mark.slow

TICKETS = [("ann", "shop", 50_00), ("shop", "vat", 3_50), ("ann", "shop", 20_00), ("shop", "vat", 3_80)]
LARGE = 2**53 + 1  # JavaScript would round it.


@pytest.fixture
def api():
    for api in api_of(create_app(":memory:", **WRITERS, timeout_s=60)):
        accounts = [{"kind": "open", "account": name, "floor": "none"} for name in ("ann", "shop", "vat")]
        api.post("transactions", "open", {"legs": accounts})
        pay(api, "order-7", TICKETS)
        yield api


def pay(api, key, moves):
    legs = [dict(zip(("source", "target", "amount"), move, strict=True)) for move in moves]
    assert api.post("transactions", key, {"legs": legs})[0] == 201


def amounts(rows):
    return {row["reverses"]: int(row["amount"]) for row in rows}


def refund_once_as_planned(api, key, body):
    status, plan = api.post("refund-plans", None, body)
    assert status == 200, plan
    (status, first), (_, again) = (api.post("reversals", key, body) for _ in range(2))
    assert (status, first.get("repeated"), again["repeated"]) == (201, None, True)
    assert amounts(plan["legs"]) == amounts(first["parts"]) == amounts(again["parts"])
    return amounts(first["parts"])


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"legs": {"order-7#1": 500, "order-7#2": "35"}}, {"order-7#1": 500, "order-7#2": 35}),
        ({"legs": {"order-7#1": "500", "order-7#2": 0}, "pro_rata": False}, {"order-7#1": 500}),
        ({"legs": ["order-7#3", "order-7#4"]}, {"order-7#3": 20_00, "order-7#4": 3_80}),
        ({"legs": ["order-7#3", "order-7#4"], "amount": "500", "payer": "ann"}, {"order-7#3": 500, "order-7#4": 95}),
    ],
)
def test_legs_are_paid_once_as_planned(api, fields, expected):
    assert refund_once_as_planned(api, "r", {"original": "order-7", **fields}) == expected
    assert api.post("reversals", "r", {"original": "order-7", "legs": {"order-7#1": 501}})[0] == 409


def test_most_legs_and_a_large_amount_are_paid_exactly(api):
    pay(api, "long", [("ann", "shop", LARGE + 1)] + [("ann", "shop", 2)] * (LEGS_MAX - 1))
    ones = {f"long#{number + 1}": 1 for number in range(LEGS_MAX)}
    body = {"original": "long", "legs": ones | {"long#1": str(LARGE)}}
    assert amounts(api.post("reversals", "object", body)[1]["parts"]) == ones | {"long#1": LARGE}
    assert amounts(api.post("reversals", "array", body | {"legs": [*ones]})[1]["parts"]) == ones


@pytest.mark.parametrize("route", ["reversals", "refund-plans"])
def test_wrong_legs_are_refused_with_the_cause_and_leave_the_key_free(api, route):
    too_many = [f"order-7#{number}" for number in range(LEGS_MAX + 1)]
    for fields, status, words in [
        ({"legs": []}, 422, "at least 1 item"),
        ({"legs": {}}, 422, "legs must name 1 to 1000 legs"),
        ({"legs": None}, 422, "legs must be a valid list"),
        ({"legs": "order-7#1"}, 422, "legs must be a valid list"),
        ({"legs": ["order-7#1", 2]}, 422, "leg 2 must be a valid string"),
        ({"legs": too_many}, 422, "legs must have at most 1000 items"),
        ({"legs": dict.fromkeys(too_many, 1)}, 422, "the limit is 1,000"),
        *[
            ({"legs": {"order-7#1": amount}}, 422, "legs: order-7#1 must be a whole number of minor units")
            for amount in (5.5, "5.00", True, None)
        ],
        *[({"legs": {"order-7#1": amount}}, 422, "amount") for amount in (0, -1, str(2**63))],
        ({"legs": ["order-7#5"]}, 422, "order-7 has no leg 'order-7#5'"),
        ({"legs": {"order-7#1": 1}, "amount": 1, "payer": "ann"}, 422, "leave out amount and payer"),
        ({"legs": {"order-7#1": 1}, "original": "order-7#1"}, 422, "one leg"),
        ({"legs": {"order-7#1": 50_01}}, 402, "5000 of leg order-7#1 is left"),
        ({"amount": 1, "pro_rata": True, "currency": ""}, 422, "currency is not known here"),
    ]:
        answered, problem = api.post(route, "r", {"original": "order-7", **fields})
        assert (answered, words in problem["detail"]) == (status, True), problem
    assert api.post("reversals", "r", {"original": "order-7"})[0] == 201


@pytest.mark.parametrize("name", ["NewReversal", "NewRefundPlan"])
def test_document_describes_both_forms_and_its_examples_work(api, name):
    components = document()["components"]
    schema = components["schemas"][name]
    validator = jsonschema_rs.validator_for({**schema, "components": components})
    examples = schema["properties"]["legs"]["examples"]
    assert [type(legs) for legs in examples] == [dict, list]
    for number, legs in enumerate(examples):
        validator.validate(body := {"original": "order-7", "legs": legs})
        assert refund_once_as_planned(api, f"r{number}", body).keys() == {*legs}
    for wrong in {"legs": {}}, {"legs": []}, {"legs": {"order-7#1": "5.00"}}, {"currency": "EUR"}:
        assert not validator.is_valid({"original": "order-7", **wrong})

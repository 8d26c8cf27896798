"""The routes, on a bank in memory. Every answer is checked against the OpenAPI document."""

import json
import re
from concurrent.futures import ThreadPoolExecutor, as_completed
from urllib.parse import quote

import anyio
import pytest
from fastapi import FastAPI
from fastapi.testclient import TestClient

from bankd.client import BankClient
from bankd.core.columns import STORED
from bankd.embedded import open_bank
from bankd.types import REVERSALS_MAX
from bankd.web import create_app, places
from bankd.web.api import operations
from bankd.web.api.openapi import EXAMPLES, document
from bankd.web.app import build_app
from bankd.web.console.session import Sessions
from bankd.web.roles import Person
from tests.web.checked_api import CHART, JSON, OPERATIONS, PAYMENT, api_of, without_moments
from tests.web.conftest import TOKENS
from tests.web.everyone import READERS, WRITERS


@pytest.fixture
def empty():
    """A new bank as `bankd web --allow-writes` serves it, which records no caller."""
    yield from api_of(build_app(":memory:", Person(may_write=True), Sessions(None), (), CHART, True, timeout_s=60))


def with_accounts(api):
    assert api.post("accounts", "a", {"account": "ann", "initial_balance": 1000})[0] == 201
    assert api.post("accounts", "b", {"account": "shop"})[0] == 201
    return api


@pytest.fixture
def api(empty):
    return with_accounts(empty)


@pytest.fixture(scope="module")
def unchanged():
    """A bank for requests that must record nothing."""
    for api in api_of(create_app(":memory:", **WRITERS, timeout_s=60)):
        yield with_accounts(api)
        assert len(api.get("changes", after=0)["changes"]) == 2


@pytest.mark.slow
def test_the_examples_of_the_document_are_real(empty):
    assert EXAMPLES.keys() == {*OPERATIONS, "refusal"}
    for name, example in EXAMPLES.items():
        one = OPERATIONS.get(name, OPERATIONS["create_transfer"])
        path = one.path.removeprefix("/v1/").format(id=example.get("id"))
        _, answer = empty.call(
            one.method, path, example.get("key"), params=example.get("query"), json=example.get("body")
        )
        assert without_moments(answer) == without_moments(example["answer"])


@pytest.mark.slow
def test_the_document_has_every_column_of_a_row():
    assert STORED.keys() - document()["components"]["schemas"]["Transfer"]["properties"].keys() == {"undone"}


@pytest.mark.slow
def test_every_write_is_repeated_with_its_first_status(empty):
    for name, example in EXAMPLES.items():
        if "key" in example:
            one = OPERATIONS.get(name, OPERATIONS["create_transfer"])
            path = one.path.removeprefix("/v1/").format(id=example.get("id"))
            first, again = [empty.call(one.method, path, example["key"], json=example["body"]) for _ in range(2)]
            assert (first[0], first[1].get("repeated")) == (402 if name == "refusal" else one.status, None)
            assert (again[0], again[1].get("repeated")) == (first[0], True)
    assert empty.get("accounts/shop")["balance"] == "9100"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("path", "body", "status", "reason", "is_recorded"),
    [
        ("transfers", {**PAYMENT, "amount": 1001}, 402, "INSUFFICIENT_FUNDS", True),
        ("transfers", {**PAYMENT, "target": "nobody"}, 402, "INVALID_ACCOUNT", True),
        ("holds", {**PAYMENT, "amount": 1001}, 402, "INSUFFICIENT_FUNDS", True),
        ("transactions", {"legs": [PAYMENT, {**PAYMENT, "amount": 901}]}, 402, "INSUFFICIENT_FUNDS", True),
        ("accounts", {"account": "bob", "currency": "XXX"}, 402, "UNKNOWN_CURRENCY", True),
        ("accounts", {"account": "ann"}, 409, "ACCOUNT_EXISTS", True),
        ("accounts", {"account": "ann", "floor": "none"}, 409, "ACCOUNT_EXISTS", True),
        ("captures", {"hold": "nothing"}, 404, "HOLD_NOT_FOUND", False),
        ("reversals", {"original": "nothing"}, 404, "TRANSFER_NOT_FOUND", False),
    ],
)
def test_a_refusal_has_its_status_also_when_it_is_repeated(api, path, body, status, reason, is_recorded):
    for repeated in (None, is_recorded or None):
        got, answer = api.post(path, "k", body)
        assert (got, answer["reason"], answer["retryable"], answer.get("repeated")) == (status, reason, False, repeated)
        assert answer.get("transaction") == (api.get("transactions/k") if status == 402 else None)
    assert api.get("accounts/ann")["balance"] == "1000"


@pytest.mark.slow
def test_a_reversal_beyond_their_limit_is_marked_when_it_is_repeated(api):
    api.post("transfers", "t", {**PAYMENT, "amount": 500})
    back = {"source": "shop", "target": "ann", "amount": 1, "reverses": "t"}
    assert api.post("transactions", "r", {"legs": [back] * REVERSALS_MAX})[0] == 201
    for repeated in (None, True):
        status, answer = api.post("reversals", "k", {"original": "t", "amount": 1})
        assert (status, answer["metadata"]["limit"], answer.get("repeated")) == (402, str(REVERSALS_MAX), repeated)


@pytest.mark.slow
def test_a_key_with_other_fields_is_a_conflict(api):
    api.post("transfers", "k", PAYMENT)
    status, answer = api.post("transfers", "k", {**PAYMENT, "amount": "101"})
    assert (status, answer["reason"], answer["metadata"]["differs"]) == (409, "ID_CONFLICT", "amount")


def test_a_refusal_that_is_not_sent_has_no_row_of_another_write(api):
    api.post("transfers", "k", {**PAYMENT, "amount": 1001})
    status, answer = api.post("reversals", "k", {"original": "k"})
    assert (status, "transaction" in answer) == (402, False)


@pytest.mark.slow
@pytest.mark.parametrize(
    "amount", ["12.00", '"12.00"', "1e3", '"1e3"', "true", "null", '""', '" 12"', '"١٢"', '"12\\n"', "NaN"]
)
@pytest.mark.parametrize(
    ("path", "fields"),
    [("transfers", '"source": "ann", "target": "shop"'), ("captures", '"hold": "h"'), ("reversals", '"original": "t"')],
)
def test_an_amount_is_a_whole_number_or_its_digits(unchanged, path, fields, amount):
    status, answer = unchanged.call("POST", path, "k", headers=JSON, content=f'{{{fields}, "amount": {amount}}}')
    assert status == 422
    assert answer["detail"].startswith("amount must be a whole number of minor units")


def test_an_amount_keeps_all_its_64_bits(api):
    api.post("accounts", "c", {"account": "world", "floor": "none"})
    for key, amount in (("1", 2**62 + 1), ("2", str(2**61 + 1))):
        assert api.post("transfers", key, {**PAYMENT, "source": "world", "amount": amount})[1]["amount"] == str(amount)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("path", "body", "detail"),
    [
        ("transfers", {**PAYMENT, "ammount": 1}, "ammount is not known here"),
        ("transfers", {"from": "ann", "target": "shop", "amount": 1}, "source is missing; from is not known here"),
        ("transfers", {**PAYMENT, "memo": None}, "memo must be a valid string"),
        ("transfers", {**PAYMENT, "force": "no"}, "force must be a valid boolean"),
        ("transfers", {**PAYMENT, "amount": -1}, "amount"),
        ("transfers", {**PAYMENT, "amount": 2**64}, "amount"),
        ("transfers", {**PAYMENT, "source": "\ud800"}, ""),
        ("transfers", {**PAYMENT, "\ud800": 1}, ""),
        ("transfers", [PAYMENT], "the body must be an object"),
        ("transfers?up_to=true", PAYMENT, "up_to is not known in the query"),
        ("transfers?id=k", PAYMENT, "id is not known here"),
        ("transfers", '{"source": "ann", "target": "shop", "amount": 1, "amount": 2}', "'amount' more than once"),
        ("transfers", "", "not valid JSON"),
        pytest.param("transfers", "[" * 100_000, "not valid JSON", id="deep"),
        ("holds", {**PAYMENT, "expires_in_ms": 1, "never_expires": True}, "not both"),
        ("holds", {**PAYMENT, "expires_in_ms": 10**19}, "expires_in_ms must be 1 to"),
        ("transactions", {"legs": [PAYMENT, {**PAYMENT, "amount": 1.0}]}, "leg 2: amount must be"),
        ("transactions", {"legs": [PAYMENT, {"kind": "check", "account": "ann"}]}, "leg 2: a check must name"),
        ("transactions", {"legs": [{"kind": "expire"}]}, "leg 1 has an unknown kind"),
        ("transactions", {"legs": [PAYMENT] * 1001}, "at most 1000"),
        ("transactions", {"legs": [PAYMENT, {**PAYMENT, "continues": True}]}, "up_to"),
        ("spends", {"target": "shop", "amount": 1}, "give either sources or prefix"),
        ("spends", {"sources": ["ann"], "prefix": "a", "target": "shop", "amount": 1}, "give either sources or prefix"),
        ("spends", {"sources": "ann", "target": "shop", "amount": 1}, "sources must be a valid list"),
        ("spends", {"sources": [], "target": "shop", "amount": 1}, "at least 1"),
        ("spends", {"prefix": "", "target": "shop", "amount": 1}, "prefix is empty"),
        ("spends", {"prefix": "an*", "target": "shop", "amount": 1}, "a prefix takes no *"),
        ("reservations", {"prefix": "x:", "target": "shop", "amount": 1}, "no account begins with 'x:'"),
        ("reservations", {"prefix": "an", "target": "shop", "amount": 1}, "end it with a separator"),
        (
            "spends",
            {"sources": ["ann", {"account": "b"}], "target": "shop", "amount": 1},
            "source 2: at_most is missing",
        ),
        ("waterfalls", {"source": "ann", "targets": [7], "amount": 1}, "target 1 must be a valid string"),
        ("waterfalls", {"source": "ann", "targets": [{"account": "b", "at_most": -1}], "amount": 1}, "at_most"),
        ("waterfalls", {"source": "ann", "targets": [{"account": "b", "at_most": 2**64}], "amount": 1}, "at_most"),
        ("holds", {**PAYMENT, "to_ceiling": True}, "to_ceiling is not known here"),
        ("settlements", {"reservation": "job"}, "amount is missing"),
        ("accounts", {"account": "c", "spend_until": 1800000000}, "spend_until must be a day such as"),
        ("accounts", {"account": "c", "spend_until": "2027-02-01T09:00:00"}, "spend_until must be a day such as"),
        ("accounts", {"account": "c", "spend_until": None}, 'or "none"'),
        ("accounts", {"account": "c", "spend_until": "2027-02-30"}, "spend_until day"),
        ("accounts", {"account": "c", "spend_until": "1970-01-01"}, "spend_until must be from 1971"),
        ("accounts", {"account": "c", "spend_until": "0001-01-01T00:00:00Z"}, "spend_until must be from 1971"),
    ],
)
def test_an_invalid_body_is_refused_with_its_cause(unchanged, path, body, detail):
    content = body if isinstance(body, str) else json.dumps(body)
    status, answer = unchanged.call("POST", path, "k", headers=JSON, content=content)
    assert status == 422
    assert detail in answer["detail"]


@pytest.mark.parametrize(
    ("path", "detail"),
    [
        ("transfers?acount=ann", "acount is not known here"),
        ("transfers?account=ann&account=shop", "2 times"),
        ("transfers?account=", ""),
        ("transfers?account=%FF", "UTF-8"),
        ("transfers?since=2026-11-30T09:00:00", "such as 2026"),
        ("transfers?since=2026-13-01", "since"),
        ("transfers?statuses=OK", "COMMITTED_OK"),
        ("transfers?limit=1001", "1 to 1000"),
        ("turnover?month=2026-11&limit=1001", "1 to 1000"),
        ("transfers?reference=", "reference is empty"),
        ("transfers?caller=", "caller is empty"),
        ("transactions?id=", "id is empty"),
        ("accounts?labels=tier", "KEY=VALUE"),
        ("accounts?id=ann&limit=1", "limit is not known here"),
        ("accounts/ann?id=shop", "id is not known here"),
        ("accounts/ann%0A", "line break"),
        ("accounts/%FF", "UTF-8"),
        ("statement?account=ann", "needs one period"),
        ("statement?account=ann&month=2026-11&timezone=Mars", "not a time zone"),
        ("changes?wait_s=31", "wait_s"),
    ],
)
def test_an_invalid_query_is_refused_with_its_cause(unchanged, path, detail):
    status, answer = unchanged.call("GET", path)
    assert status == 422
    assert detail in answer["detail"]


@pytest.mark.parametrize("key", [None, "", "100%", "%FF", "é".encode(), "a%00", "k" * 129])
def test_a_write_needs_a_valid_key(unchanged, key):
    assert unchanged.post("transfers", key, PAYMENT)[0] == 422


@pytest.mark.parametrize(
    "kind", [None, "text/plain", "application/x-www-form-urlencoded", "text/plain; application/json"]
)
def test_a_write_needs_the_json_content_type(unchanged, kind):
    assert (
        unchanged.call("POST", "transfers", "k", headers={"content-type": kind}, content=json.dumps(PAYMENT))[0] == 415
    )


@pytest.mark.parametrize(
    ("method", "path", "status"),
    [
        ("GET", "/v1/nothing", 404),
        ("DELETE", "/v1/accounts/ann", 405),
        ("POST", "/v1/holds/h", 405),
        ("GET", "/v1", 404),
    ],
)
def test_a_wrong_route_is_a_problem_too(unchanged, method, path, status):
    answer = unchanged.http.request(method, path)
    assert (answer.status_code, answer.json()["status"], "allow" in answer.headers) == (status, status, status == 405)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["..", "x/../ann", "é 100%+?&"])
def test_any_id_works_in_the_key_and_in_the_query(api, name):
    key = quote(name)
    assert api.post("transactions", "t", {"legs": [{"kind": "open", "account": name}]})[0] == 201
    assert api.post("holds", key, {**PAYMENT, "target": name})[1]["id"] == name
    assert api.call("PATCH", "accounts", "u", params={"id": name}, json={"ceiling": 500})[0] == 200
    assert api.get("accounts", id=name)["ceiling"] == "500"
    assert api.get("holds", id=name)["to"] == api.get("transactions", id=name)["tx_id"] == name
    if name != "..":
        assert api.get(f"accounts/{quote(name, safe='')}")["account"] == name


@pytest.mark.slow
def test_a_transaction_takes_every_kind_of_leg(api):
    of_hold = {"hold": "t#4", "source": "ann", "target": "shop"}
    limit = {"direction": "out", "period": "day", "amount": "150", "count": 5, "utc_offset_minutes": -60}
    given = [
        {"kind": "currency", "code": "JPY", "exponent": 0},
        {"kind": "open", "account": "yen", "currency": "JPY", "floor": "none", "state": "frozen", "exist_ok": True},
        {"kind": "update", "account": "ann", "velocity": [limit], "ceiling": "none", "labels": {"a": "b", "c": None}},
        {"kind": "hold", **PAYMENT, "never_expires": True},
        {"kind": "capture", **of_hold, "amount": 30, "final": False},
        {"kind": "release", **of_hold},
        {"kind": "transfer", **PAYMENT, "amount": 10, "up_to": True, "sweep": True, "value_date": "2026-01-05"},
        {"kind": "check", "account": "shop", "balance_min": 40, "balance_max": 40},
        {"kind": "close_period", "day": "2020-01"},
    ]
    status, answer = api.post("transactions", "t", {"legs": given, "labels": {"order": "7"}, "reference": "r"})
    assert status == 201, answer
    assert [leg.get("kind", "transfer") for leg in answer["legs"]] == [leg["kind"] for leg in given]
    assert api.get("accounts/ann")["velocity"][0]["limit"]["amount"] == "150"
    assert api.post("transfers", "u", {**PAYMENT, "amount": 200})[1]["transaction"]["legs"][0]["exceeded"]
    assert len(api.get("transfers", kinds=["transaction", "hold"])["transfers"]) == 2
    assert [one["code"] for one in api.get("currencies")["currencies"]] == ["", "JPY"]
    _, back = api.post("reversals", "v", {"original": "t", "labels": {"loan": "7"}})
    assert (back["kind"], back["labels"]) == ("transaction", {"loan": "7"})


def grant(api, account, amount, **settings):
    steps = [{"kind": "open", "account": account, **settings}, {"source": "ann", "target": account, "amount": amount}]
    assert api.post("transactions", f"grant {account}", {"legs": steps})[0] == 201


def given_by(answer, field="amount"):
    return [(leg["from"], leg[field]) for leg in answer["legs"]]


@pytest.mark.slow
def test_spend_until_is_set_shown_and_cleared(api):
    _, opened = api.post("accounts", "c", {"account": "gift", "spend_until": "2100-02-01T09:00:00.000000001+01:00"})
    assert (opened["spend_until"], "expired" in opened) == ("2100-02-01T08:00:00.000000001Z", False)
    api.post("transfers", "fill", {**PAYMENT, "target": "gift"})
    api.call("PATCH", "accounts/gift", "end", json={"spend_until": "2020-01-01"})
    for ended in (api.get("accounts/gift"), *api.get("accounts", prefix="gift")["accounts"]):
        assert (ended["balance"], ended["available"], ended["expired"]) == ("100", "0", True)
    status, refused = api.post("transfers", "late", {**PAYMENT, "source": "gift"})
    assert (status, refused["reason"], refused["transaction"]["reason"]) == (402, *["ACCOUNT_EXPIRED"] * 2)
    _, cleared = api.call("PATCH", "accounts/gift", "clear", json={"spend_until": "none"})
    assert cleared["legs"][0]["spend_until"] == "none"
    assert not {"spend_until", "expired"} & api.get("accounts/gift").keys()


@pytest.mark.slow
@pytest.mark.parametrize(("path", "field"), [("spends", "amount"), ("reservations", "held")])
def test_a_retry_by_prefix_gets_its_first_outcome_after_a_new_grant(api, path, field):
    grant(api, "c:paid", 300)
    grant(api, "c:welcome", 100, spend_until="2100-01-01")
    body = {"prefix": "c:", "target": "shop", "amount": 250}
    status, first = api.post(path, "job", body)
    assert (status, given_by(first, field)) == (201, [("c:welcome", "100"), ("c:paid", "150")])
    status, short = api.post(path, "short", body)
    assert (status, short["metadata"]["available"], short["metadata"]["shortfall"]) == (402, "150", "100")
    assert short["transaction"] == api.get("transactions/short")

    grant(api, "c:bonus", 500, spend_until="2099-01-01")
    status, again = api.post(path, "job", body)
    assert (status, again["repeated"], given_by(again, field)) == (201, True, given_by(first, field))
    status, again = api.post(path, "short", body)
    assert (status, again["repeated"], again["metadata"]) == (402, True, short["metadata"])
    status, other = api.post(path, "job", {**body, "amount": 251})
    assert (status, other["reason"]) == (409, "ID_CONFLICT")
    bonus = api.get("accounts/c:bonus")
    assert (bonus["held"], bonus["available"]) == ("0", bonus["balance"])
    assert bonus["balance"] == "500"


@pytest.mark.slow
@pytest.mark.parametrize("path", ["spends", "reservations"])
@pytest.mark.parametrize(("end", "shortfall"), [("2100-01-01", "150"), ("2020-01-01", "250")])
def test_a_single_source_says_how_much_was_missing(api, path, end, shortfall):
    grant(api, "c:gift", 100, spend_until=end)
    status, short = api.post(path, "job", {"prefix": "c:", "target": "shop", "amount": 250})
    assert (status, short["metadata"]["shortfall"]) == (402, shortfall)


@pytest.mark.slow
def test_a_reservation_is_settled_after_its_credit_has_ended_and_refunded_in_part(api):
    grant(api, "gift", 100)
    api.post("reservations", "job", {"sources": ["gift", "ann"], "target": "shop", "amount": 400})
    api.call("PATCH", "accounts/gift", "end", json={"spend_until": "2020-01-01"})
    assert api.post("settlements", "done", {"reservation": "job", "amount": 401})[1]["reason"] == "MORE_THAN_RESERVED"
    _, done = api.post("settlements", "done", {"reservation": "job", "amount": 150})
    assert given_by(done) == [("gift", "100"), ("ann", "50")]
    assert api.post("settlements", "twice", {"reservation": "job", "amount": 0})[1]["reason"] == "HOLD_NOT_OPEN"
    assert api.post("reversals", "back", {"original": "done", "amount": 70})[1]["reason"] == "PAYER_NEEDED"
    of_payer = {"original": "done", "payer": ["gift", "ann"]}
    for repeated in (None, True):
        status, refund = api.post("reversals", "back", {**of_payer, "amount": 70})
        assert (status, refund.get("repeated")) == (201, repeated)
    assert [api.get(f"accounts/{name}")["balance"] for name in ("gift", "ann", "shop")] == ["20", "900", "80"]
    status, refused = api.post("reversals", "more", {**of_payer, "amount": 81})
    assert (status, refused["metadata"]["available"]) == (402, "80")


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "field"), [("transfer", "amount"), ("hold", "held")])
def test_legs_make_a_chain(api, kind, field):
    grant(api, "gift", 30)
    steps = [{**PAYMENT, "kind": kind, "source": "gift", "up_to": True}, {**PAYMENT, "kind": kind, "continues": True}]
    _, done = api.post("transactions", "k", {"legs": steps})
    assert (given_by(done, field), done["legs"][1]["continues"]) == ([("gift", "30"), ("ann", "70")], True)


@pytest.mark.slow
def test_the_history_is_selected_to_the_nanosecond_and_paged(api):
    times = [api.post("transfers", key, {**PAYMENT, "amount": 400})[1].get("time") for key in "123"]

    def ids(**query):
        return [row["tx_id"] for row in api.get("transfers", **query)["transfers"]]

    assert (ids(since=times[1]), ids(until=times[1])) == (["2", "3"], ["1"])
    assert ids(statuses="COMMITTED_OK", newest_first="true") == ["2", "1"]
    assert ids(limit=2, page_token=api.get("transfers", limit=2)["next_page_token"]) == ["3"]


@pytest.mark.slow
def test_the_history_is_searched_by_prefix_labels_and_amount(api):
    for amount in (1, 2, 3):
        api.post("transfers", str(amount), {**PAYMENT, "amount": amount, "labels": {"odd": f"={amount % 2}"}})
    for query, ids in (
        ({"prefix": "sh", "amount_min": 2}, ["2", "3"]),
        ({"labels": "odd==1", "amount_max": 2}, ["1"]),
        ({"prefix": "x"}, []),
    ):
        assert [row["tx_id"] for row in api.get("transfers", **query)["transfers"]] == ids


def test_a_statement_has_a_limit(api, monkeypatch):
    monkeypatch.setattr(operations, "STATEMENT_LINES_MAX", 1)
    for key, reason in (("1", None), ("2", "STATEMENT_TOO_LONG")):
        api.post("transfers", key, PAYMENT)
        for by in ("time", "value-date"):
            assert api.call("GET", f"statement?account=ann&since=2020-01-01&by={by}")[1].get("reason") == reason


def test_a_trial_balance_has_a_limit(unchanged, monkeypatch):
    for limit, reason in ((3, None), (2, "TOO_MANY_ACCOUNTS")):  # The third is @opening.
        monkeypatch.setattr(operations, "TRIAL_BALANCE_ACCOUNTS_MAX", limit)
        assert unchanged.call("GET", "trial-balance")[1].get("reason") == reason
    assert [one["account"] for one in unchanged.get("trial-balance", prefix="a")["accounts"]] == ["ann"]


def test_only_a_few_reports_are_made_at_once(unchanged, monkeypatch):
    read, may_go_on = BankClient.trial_balance, unchanged.http.portal.call(anyio.Event)

    async def read_late(*arguments, **named):
        with anyio.move_on_after(30):
            await may_go_on.wait()
        return await read(*arguments, **named)

    monkeypatch.setattr(BankClient, "trial_balance", read_late)
    monkeypatch.setattr(places.REPORTS, "count", 2)
    with ThreadPoolExecutor() as threads:
        answers = as_completed([threads.submit(unchanged.call, "GET", "trial-balance") for _ in range(2)])
        first = next(answers).result()[0]
        unchanged.http.portal.call(may_go_on.set)
        assert (first, next(answers).result()[0]) == (429, 200)
    assert unchanged.call("GET", "trial-balance")[0] == 200


@pytest.mark.parametrize("body", [{}, {"labels": {}}])
def test_an_update_must_name_a_setting(unchanged, body):
    status, answer = unchanged.call("PATCH", "accounts/ann", "k", json=body)
    assert (status, answer["detail"]) == (
        422,
        'an update must name floor, ceiling, state, labels, velocity or spend_until (to remove a bound, send "none")',
    )


def test_a_long_poll_ends_with_the_next_change_and_their_number_is_limited(api, monkeypatch):
    monkeypatch.setattr(places.LONG_POLLS, "count", 2)
    query = {"after": api.get("changes")["position"], "wait_s": 30}
    with ThreadPoolExecutor() as threads:
        polls = [threads.submit(api.http.get, "/v1/changes", params=query) for _ in range(2)]
        refused = next(as_completed(polls)).result()
        assert (refused.status_code, refused.headers["retry-after"], refused.json()["retryable"]) == (429, "1", True)
        api.post("transfers", "k", PAYMENT)
    [page] = [poll.result().json() for poll in polls if poll.result() is not refused]
    assert [change["transfer"]["tx_id"] for change in page["changes"]] == ["k"]


@pytest.mark.slow
def test_each_caller_has_the_rights_of_its_token(secured_url):
    admin, acme = TOKENS["admin"], TOKENS["acme"]
    for api in api_of(create_app(secured_url)):
        for account in ("acme:api", "other:api"):
            assert api.post("accounts", account, {"account": account, "initial_balance": 9}, token=admin)[0] == 201
        payment = {"source": "acme:api", "target": "other:api", "amount": 1}
        tokens = (None, "made-up", TOKENS["reader"], acme)
        assert [api.post("transfers", "acme-api", payment, token=token)[0] for token in tokens] == [401, 401, 403, 201]
        assert api.get("transactions/acme-api", admin)["caller"] == "acme"
        assert api.call("GET", "accounts/other:api", token=acme)[0] == 403
        for path in ("accounts", "trial-balance"):
            assert "other:api" not in json.dumps(api.get(path, acme))
        assert (
            api.http.get("/v1/accounts", headers={"cookie": f"token={admin}"}).headers["www-authenticate"] == "Bearer"
        )


@pytest.mark.slow
def test_a_tenant_spends_only_from_its_own_accounts(secured_url):
    admin, acme = TOKENS["admin"], TOKENS["acme"]
    for api in api_of(create_app(secured_url)):
        for account in ("acme:c:1", "acme:c:2", "other:c:1"):
            assert api.post("accounts", account, {"account": account, "initial_balance": 9}, token=admin)[0] == 201
        body = {"target": "other:c:1", "amount": 12}
        _, paid = api.post("spends", "acme-c1", {**body, "prefix": "acme:c:"}, token=acme)
        assert given_by(paid) == [("acme:c:1", "9"), ("acme:c:2", "3")]
        body["target"] = "acme:c:1"
        assert api.post("spends", "acme-c2", {**body, "sources": ["acme:c:2", "other:c:1"]}, token=acme)[0] == 403
        real, made_up = [
            api.post("spends", "acme-c3", {**body, "prefix": one}, token=acme) for one in ("other", "zzzzz")
        ]
        assert json.dumps(real).replace("other", "zzzzz") == json.dumps(made_up)
        assert api.call("PATCH", "accounts/acme:c:1", "acme-c4", token=acme, json={"spend_until": "none"})[0] == 403


@pytest.mark.slow
def test_a_mounted_application_opens_its_folder_at_the_first_request(tmp_path):
    outer, app = FastAPI(), create_app(tmp_path / "bank", **READERS, timeout_s=60)
    outer.mount("/my/bank", app)
    with TestClient(outer, "http://localhost") as http:
        assert http.get("/my/bank/v1/openapi.json").json()["servers"] == [{"url": "/my/bank"}]
        assert "http://localhost/my/bank/v1/transfers" in http.get("/my/bank/v1/docs").text
        assert http.get("/my/bank/v1/accounts/ann").status_code == 503  # It only reads, so it makes no bank.
        assert not (tmp_path / "bank").exists()
        with open_bank(tmp_path / "bank", shared=True, timeout_s=60) as bank:
            bank.create_account("ann", initial_balance=5)
        assert http.get("/my/bank/v1/accounts/ann").json()["balance"] == "5"
        answer = http.post("/my/bank/v1/transfers", json=PAYMENT, headers={"idempotency-key": "k"})
        assert (answer.status_code, answer.json()["reason"]) == (403, "WRITES_NOT_ALLOWED")
        http.portal.call(app.state.clients.aclose)
    open_bank(tmp_path / "bank").close()


@pytest.mark.slow
def test_the_page_shows_every_route_and_links_only_to_this_server(unchanged):
    page = unchanged.http.get("/v1/docs").text
    assert all(f'<section id="{name}">' in page for name in OPERATIONS)
    for link in set(re.findall(r'(?:href|src)="([^"]*)"', page)) - {"data:,"}:
        assert f'id="{link[1:]}"' in page if link[0] == "#" else unchanged.http.get(f"/v1/{link}").is_success


@pytest.mark.slow
def test_balance_has_available_held_and_state_unless_they_are_unlimited_or_unknown(api):
    def figures(fields):
        return [fields.get(name) for name in ("available", "held", "state")]

    _, opened = api.post("accounts", "plain", {"account": "plain", "initial_balance": 7})
    for account in (opened, api.get("accounts/plain"), *api.get("accounts", prefix="plain")["accounts"]):
        assert figures(account) == ["7", "0", "open"]
    assert figures(api.get("sums", prefix="plain")["sums"][0]) == ["7", "0", None]
    _, unlimited = api.post("accounts", "unlimited", {"account": "unlimited", "floor": "none"})
    assert figures(unlimited) == [None, "0", "open"]
    [past] = api.get("accounts", prefix="plain", at=unlimited["created_at"])["accounts"]
    assert figures(past) == [None, None, None]


@pytest.mark.slow
def test_accounts_and_sums_have_the_credit_that_expires_before_a_time_on_every_page(api):
    for name, end in {"a": "2100-02-01", "b": "2100-02-01T00:00:00.000000001Z", "c": "2020-01-01"}.items():
        assert api.post("accounts", f"open-{name}", {"account": name, "spend_until": end})[0] == 201
    first = api.get("accounts", expires_before="2100-02-01", limit=1)
    rest = api.get("accounts", next=first["next"], limit=9)
    assert [one["account"] for one in first["accounts"] + rest["accounts"]] == ["a", "c"]
    assert int(api.get("sums", expires_before="2100-02-01T00:00:00Z")["sums"][0]["accounts"]) == 2
    for wrong in ("", "none", "1970-01-01", "4105123200"):
        status, answer = api.call("GET", "accounts", params={"expires_before": wrong})
        assert (status, "expires_before must be" in answer["detail"]) == (422, True)

"""What the answers of the API say, how lists are paged, and the reads for a service's books."""

import json
import tracemalloc
from urllib.parse import quote

import pytest

from bankd.books import Chart
from bankd.client import BankClient
from bankd.errors import Code, Refusal, Unavailable
from bankd.web import create_app
from bankd.web.api.openapi import document
from tests.web.checked_api import CHART, JSON, OPERATIONS, PAYMENT, api_of
from tests.web.conftest import TOKENS
from tests.web.everyone import READERS, WRITERS


@pytest.fixture(scope="module")
def api():
    """The tests share this bank, so each has keys of its own."""
    for api in api_of(create_app(":memory:", **WRITERS, chart=CHART, timeout_s=60)):
        for name in ("ann", "shop", "gift:1", "gift:2", "gift:é&+"):
            api.post("accounts", quote(name), {"account": name, "initial_balance": 10_000})
        for key in "123":
            api.post("transfers", f"t{key}", PAYMENT)
            api.post("holds", f"h{key}", PAYMENT)
        yield api


def moved(rows):
    return [(row["source"], row["target"], row["amount"]) for row in rows]


@pytest.mark.slow
def test_a_refund_says_what_it_paid_back(api):
    api.post("transactions", "order", {"legs": [PAYMENT, {**PAYMENT, "source": "gift:1", "amount": 50}]})
    for _ in range(2):
        _, part = api.post("reversals", "part", {"original": "order#1", "amount": 30})
        assert (part["total"], moved(part["parts"])) == ("30", moved([part]))
        _, rest = api.post("reversals", "rest", {"original": "order"})
        assert (rest["ok"], rest["legs"], rest["total"]) == (True, 2, "120")
        assert moved(rest["parts"]) == [("shop", "gift:1", "50"), ("shop", "ann", "70")]
    leg = api.get("transfers/order%231")
    assert leg == api.http.get("/v1/transfers", params={"id": "order#1"}).json()
    assert (leg["reversed"], leg["reversals"]) == ("100", ["part", "rest#2"])
    assert "/v1/transactions" in api.call("GET", "transfers/order")[1]["detail"]
    assert api.call("GET", "transfers/nothing")[0] == 404


@pytest.mark.slow
def test_a_line_says_that_it_is_a_part_and_its_account_refunds_only_that(api):
    api.post("transactions", "cart", {"legs": [PAYMENT, {**PAYMENT, "target": "gift:2", "amount": 300}]})
    for account, is_part in {"ann": False, "shop": True}.items():
        assert api.http.get("/v1/payments/cart", params={"account": account}).json()["is_part"] is is_part
    _, share = api.post("reversals", "share", {"original": "cart", "amount": 40, "pro_rata": True})
    assert (share["total"], moved(share["parts"])) == ("40", [("gift:2", "ann", "30"), ("shop", "ann", "10")])
    _, seller = api.post("reversals", "seller", {"original": "cart", "account": "shop"})
    assert moved(seller["parts"]) == [("shop", "ann", "90")]
    assert api.post("reversals", "leg", {"original": "cart#2", "amount": 1, "pro_rata": False})[0] == 201
    for unclear in {"account": ""}, {"pro_rata": True}, {"currency": "JPY"}, {"original": "cart#2", "prefix": "gift:"}:
        assert api.post("reversals", "unclear", {"original": "cart", **unclear})[0] == 422
    assert api.post("reversals", "unclear", {"original": "t1", "account": "gift:2"})[1]["reason"] == "INVALID_REVERSAL"


@pytest.mark.slow
def test_a_refund_gives_the_amount_to_its_payer_and_leaves_a_top_up(api):
    api.post("transactions", "topped-up", {"legs": [{**PAYMENT, "source": "gift:2", "target": "ann"}, PAYMENT]})
    body = {"original": "topped-up", "amount": 10, "legs": ["topped-up#2"]}
    without_legs = {"original": "topped-up", "amount": 10, "payer": "ann", "pro_rata": True}
    assert api.post("reversals", "bad", without_legs)[1]["reason"] == "LEGS_NEEDED"
    for number, payer in enumerate(["ann", ["ann", "bob"], {"prefix": "ann"}]):
        _, refund = api.post("reversals", f"payer-{number}", {**body, "payer": payer})
        assert moved(refund["parts"]) == [("shop", "ann", "10")]
    for payer in "", [], [""], 7, None, {}, {"prefix": ""}, {"prefix": "an", "account": "ann"}, ["a"] * 1001, "shop":
        assert api.post("reversals", "bad", {**body, "payer": payer})[0] == 422, payer
    assert api.post("reversals", "bad", {"original": "topped-up", "payer": "ann"})[0] == 422
    for payer in "gift:2", "shop":
        _, problem = api.post("reversals", "bad", {"original": "t1", "amount": 1, "payer": payer})
        assert problem["reason"] == "NOT_A_PAYER"


@pytest.mark.slow
def test_a_refund_in_two_currencies_has_no_total(api):
    opened = [{"kind": "open", "account": name, "currency": "JPY", "floor": "none"} for name in ("y1", "y2")]
    in_yen = {"source": "y1", "target": "y2", "amount": 7, "currency": "JPY"}
    api.post(
        "transactions", "fx", {"legs": [{"kind": "currency", "code": "JPY", "exponent": 0}, *opened, in_yen, PAYMENT]}
    )
    _, refund = api.post("reversals", "fx-back", {"original": "fx"})
    assert ([part["amount"] for part in refund["parts"]], "total" in refund) == (["100", "7"], False)


@pytest.mark.slow
def test_a_waterfall_pays_debts_in_order_and_is_refunded_from_its_end(api):
    def amounts(path, key, body):
        return [leg["amount"] for leg in api.post(path, key, body)[1]["legs"]]

    for debt in ("fees", "principal"):
        opening = {"kind": "open", "account": debt, "floor": "none", "ceiling": 0}
        api.post("transactions", debt, {"legs": [opening, {**PAYMENT, "source": debt}]})
    body = {"source": "ann", "targets": ["fees", "principal"], "amount": 250}
    status, refused = api.post("waterfalls", "w1", body)
    assert (status, refused["reason"], refused["metadata"]["left_over"]) == (402, "CEILING_EXCEEDED", "50")
    capped = {**body, "targets": [{"account": "fees", "at_most": "60"}, "principal", "shop"]}
    assert amounts("waterfalls", "w2", capped) == ["60", "100", "90"]
    assert api.post("waterfalls", "w2", {**body, "targets": ["fees", "principal", "shop"]})[0] == 409
    _, refund = api.post("reversals", "w3", {"original": "w2", "amount": 120})
    assert moved(refund["parts"]) == [("shop", "ann", "90"), ("principal", "ann", "30")]
    legs = [{**PAYMENT, "target": "fees", "to_ceiling": True, "at_most": 5}, {**PAYMENT, "continues": True}]
    assert amounts("transactions", "w4", {"legs": legs}) == ["5", "95"]
    assert api.post("transfers", "w5", {**PAYMENT, "target": "fees", "to_ceiling": True})[1]["amount"] == "35"
    assert amounts("waterfalls", "w6", {**body, "up_to": True}) == ["0", "30"]


@pytest.mark.slow
@pytest.mark.parametrize(("path", "field"), [("spends", "amount"), ("reservations", "held")])
def test_a_source_gives_no_more_than_its_cap(api, path, field):
    sources = [{"account": "gift:1", "at_most": 20}, {"account": "gift:2", "at_most": 0}, "ann"]
    _, done = api.post(path, path, {"sources": sources, "target": "shop", "amount": 100})
    assert [(leg.get(field, "0"), leg.get("at_most")) for leg in done["legs"]] == [
        ("20", "20"),
        ("0", "0"),
        ("80", None),
    ]


def test_a_hold_grows_and_captures_say_what_was_beyond_it(api):
    api.post("holds", "stay", PAYMENT)
    api.post("transactions", "more", {"legs": [{"kind": "extend", "hold": "stay", **PAYMENT, "never_expires": True}]})
    assert api.post("extensions", "empty", {"hold": "stay"})[0] == 422
    tip, late = [api.post("captures", key, {"hold": "stay", "amount": 205, "beyond_hold": True})[1] for key in "ab"]
    assert (tip["beyond"], tip["hold"], late["beyond"], late["named_hold"]) == ("5", "stay", "205", "stay")
    assert [row["kind"] for row in api.get("holds/stay")["rows"]] == ["hold", "extend", "capture"]


def test_a_settlement_may_charge_more_than_was_reserved(api):
    api.post("holds", "job", PAYMENT)
    _, done = api.post("settlements", "done", {"reservation": "job", "amount": 105, "beyond_hold": True})
    legs = [(leg["kind"], leg["hold"], leg["amount"]) for leg in done["legs"]]
    assert legs == [("extend", "job", "0"), ("capture", "job", "105")]


def test_a_capture_says_what_it_released_and_succeeds_if_that_cannot_be_read(api, monkeypatch):
    async def fail(*_):
        raise Unavailable(Refusal(Code.UNAVAILABLE, "NO_LEADER", "there is no leader"))

    api.post("holds", "ride", PAYMENT)
    assert api.post("captures", "tip", {"hold": "ride", "amount": 10, "final": False})[1]["released"] == "0"
    assert api.post("captures", "fare", {"hold": "ride", "amount": 60})[1]["released"] == "30"
    monkeypatch.setattr(BankClient, "get_transaction", fail)
    status, again = api.post("captures", "fare", {"hold": "ride", "amount": 60})
    assert (status, "released" in again) == (201, False)


def test_a_refused_row_is_not_ok_and_labels_stay_as_they_were_sent(api):
    labels = {"status": "COMMITTED_OK", "to": "x"}
    _, refused = api.post("transfers", "much", {**PAYMENT, "amount": 10**9, "labels": labels})
    for row in (refused["transaction"], *refused["transaction"]["legs"], api.get("transfers/much")):
        assert (row["ok"], row["labels"]) == (False, labels)


@pytest.mark.parametrize("repeats_query", [False, True])
@pytest.mark.parametrize(
    ("path", "field", "query"),
    [
        ("accounts", "accounts", {"prefix": "gift:", "after": "a"}),
        ("transfers", "transfers", {"account": "shop", "kinds": ["hold", "transfer"], "newest_first": "true"}),
        ("holds", "holds", {"account": "ann"}),
        ("turnover", "accounts", {"since": "2020-01-01T01:00:00+01:00", "by": "time"}),
        ("changes", "changes", {"after": 0, "account": "ann"}),
    ],
)
def test_next_leads_through_every_list(api, path, field, query, repeats_query):
    pages = [api.get(path, **query, limit=1)]
    while pages[-1]["next"] is not None:
        pages.append(api.get(path, **(query if repeats_query else {}), next=pages[-1]["next"], limit=3))
    assert len(pages) > 1
    assert [row for page in pages for row in page[field]] == api.get(path, **query)[field]


def test_every_list_has_a_next():
    assert all(one.is_list for name, one in OPERATIONS.items() if name.startswith("list_"))


def test_the_pages_of_accounts_are_of_one_moment(api):
    first, before = api.get("accounts", prefix="gift:", limit=1), api.get("accounts/gift:2")["balance"]
    api.post("transfers", "between", {**PAYMENT, "target": "gift:2"})
    assert [one["balance"] for one in api.get("accounts", next=first["next"])["accounts"]] == [before]


def test_a_next_that_does_not_fit_is_refused(api):
    token = api.get("accounts", limit=1)["next"]
    for query in (f"holds?next={token}", *(f"accounts?next={one}" for one in (token[:-4], "null", "é"))):
        assert "next is not from a page" in api.call("GET", query)[1]["detail"]
    assert "prefix differs" in api.call("GET", f"accounts?next={token}&prefix=g")[1]["detail"]


def test_a_dry_run_tries_transactions_in_order_and_records_nothing(api):
    position = api.get("changes")["position"]
    most = {"legs": [{**PAYMENT, "amount": 6000}]}
    status, run = api.post("dry-runs", None, {"transactions": [most, most, {"tx_id": "t1", "legs": [PAYMENT]}]})
    first, second, recorded = run["results"]
    assert (status, run["ok"], first["ok"], second["reason"]) == (200, False, True, "INSUFFICIENT_FUNDS")
    assert (recorded["ok"], recorded["repeated"]) == (True, True)
    [conflict] = api.post("dry-runs", None, {"transactions": [{"tx_id": "t1", **most}]})[1]["results"]
    assert (conflict["ok"], conflict["error"]["reason"]) == (False, "ID_CONFLICT")
    assert api.get("changes", after=position)["changes"] == []
    for wrong in ({**PAYMENT, "amount": 1.5}, {**PAYMENT, "amount": -1}, {"kind": "check", "account": "ann"}):
        _, refused = api.post("dry-runs", None, {"transactions": [most, {"legs": [wrong]}]})
        assert refused["detail"].startswith("transaction 2: ")


def test_a_server_that_only_reads_makes_dry_runs_and_says_that_it_has_no_chart():
    for api in api_of(create_app(":memory:", **READERS, timeout_s=60)):
        _, run = api.post("dry-runs", None, {"transactions": [{"legs": [{"kind": "open", "account": "a"}]}]})
        assert (run["results"][0]["ok"], run["denied"]) == (True, True)  # as for a reader's token
        assert "--chart" in api.call("GET", "balance-sheet?month=2020-01")[1]["detail"]


@pytest.mark.slow
def test_the_books_of_a_closed_period(api):
    api.post("transfers", "old", {**PAYMENT, "value_date": "2020-01-05"})
    _, closing = api.post("transactions", "close", {"legs": [{"kind": "close_period", "day": "2020-01"}]})
    [period] = api.get("closed-periods")["closed_periods"]
    assert (period["last_day"], period["index"]) == ("2020-01-31", closing["index"])
    for path, name in (("income-statement", "Net income"), ("balance-sheet", "Equity:Earnings")):
        report = api.get(path, month="2020-01", compare="true", at_index=period["index"])
        assert [(line["amount"], line["previous"]) for line in report["lines"] if line["name"] == name] == [
            ("100", "0")
        ]
        assert api.call("GET", path)[0] == 422
    assert api.get("sums", prefix="ann")["sums"][0]["held"] == api.get("accounts/ann")["held"]
    assert {one["balance"] for one in api.get("sums", system="true", at_index=period["index"])["sums"]} == {"0"}


@pytest.mark.slow
def test_a_tenant_learns_nothing_of_others_from_reports_sums_or_dry_runs(secured_url):
    chart = Chart({"Income:Acme": ["acme:*"], "Income:Initech": ["initech:*"]})
    admin, acme = TOKENS["admin"], TOKENS["acme"]
    for api in api_of(create_app(secured_url, chart=chart)):
        for account in ("acme:b1", "acme:b2", "initech:b"):
            api.post("accounts", account, {"account": account, "initial_balance": 777}, token=admin)
        for token in (admin, acme):
            report = json.dumps(api.get("income-statement", token, since="2020-01-01"))
            assert ("Acme" in report, "Initech" in report) == (True, token == admin)
        assert api.call("GET", "sums?prefix=initech:", token=acme)[0] == 403
        of_admin = api.get("accounts", admin, limit=1)["next"]
        assert "initech" not in json.dumps(api.get("accounts", acme, next=of_admin, limit=1000))
        body = {"transactions": [{"legs": [{"source": "initech:b", "target": "acme:b1", "amount": 1}]}]}
        assert api.post("dry-runs", None, body, token=acme)[0] == 403
        _, run = api.post("dry-runs", None, body, token=TOKENS["reader"])
        assert (run["ok"], run["denied"], run["results"][0]["ok"]) == (False, True, True)


@pytest.mark.slow
def test_a_refund_plan_needs_the_permissions_of_a_dry_run_and_shows_a_tenant_only_its_legs(secured_url):
    def plan(token, **body):
        status, answer = api.post("refund-plans", None, {"original": "lunch", **body}, token=token)
        return status, {change["account"]: change["amount"] for change in answer.get("changes", ())}, answer

    admin, acme, moves = TOKENS["admin"], TOKENS["acme"], [("secret", "pupil", 20), ("pupil", "acme:canteen", 6)]
    for api in api_of(create_app(secured_url)):
        for account in "secret", "pupil", "acme:canteen":
            api.post("accounts", account, {"account": account, "initial_balance": 777}, token=admin)
        steps = [dict(zip(("source", "target", "amount"), move, strict=True)) for move in moves]
        api.post("transactions", "lunch", {"legs": steps}, token=admin)
        status, changes, answer = plan(TOKENS["reader"])
        assert (status, changes, answer["denied"]) == (
            200,
            {"secret": "20", "pupil": "-14", "acme:canteen": "-6"},
            True,
        )
        assert plan(admin, original="lunch#2", amount=7)[0] == 402
        assert plan(acme, original="lunch#1")[0] == 404
        assert plan(acme, amount=6, payer="pupil", tx_id="not-acme")[0] == 403
        refused, part = plan(acme), plan(acme, amount=6, payer="pupil")
        assert (refused[0], "does not see all legs" in json.dumps(refused)) == (403, True)
        assert (part[1], "secret" in json.dumps([refused, part])) == ({"pupil": "6", "acme:canteen": "-6"}, False)
        assert (
            api.post("reversals", "acme-r", {"original": "lunch", "amount": 6, "payer": "pupil"}, token=acme)[0] == 201
        )
        assert api.get("payments/lunch", admin)["refunded"] == "6"


def fields(count):
    return dict.fromkeys(map(str, range(count)), 0)


@pytest.mark.parametrize(
    ("path", "body", "detail"),
    [
        ("accounts", {"account": "a", "velocity": [0] * 20_000}, "velocity must have at most 4 items"),
        ("accounts", {"account": "a", "labels": fields(10_000)}, "the limit is 1,000"),
        ("reversals", {"original": "t1", "legs": fields(10_000)}, "the limit is 1,000"),
        ("transactions", {"legs": [fields(20)] * 1000}, "leg 1: source is missing"),
        ("dry-runs", {"transactions": [{"legs": [0] * 1000}] * 20}, "at most 1000 legs in all"),
    ],
)
def test_a_body_with_many_faults_takes_little_memory(api, path, body, detail):
    content = json.dumps(body)
    assert detail in api.call("POST", path, "k", headers=JSON, content=content)[1]["detail"]
    tracemalloc.start()
    try:
        api.call("POST", path, "k", headers=JSON, content=content)
        assert tracemalloc.get_traced_memory()[1] < 30 * len(content)
    finally:
        tracemalloc.stop()


def test_every_list_of_a_body_has_a_limit():
    of_bodies = [
        one for one in document()["components"]["schemas"].values() if one.get("additionalProperties") is False
    ]
    lists = [field for one in of_bodies for field in one["properties"].values() if field.get("type") == "array"]
    assert lists
    assert all("maxItems" in field for field in lists)

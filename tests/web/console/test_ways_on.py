"""Signing out, the reader's time zone, and the pages after a mistake."""

from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import httpx2
import pytest

from bankd import open_bank
from bankd.books import Chart
from bankd.web.console import session
from tests.web.conftest import TOKENS
from tests.web.console.browsing import HOME, console, lines, sign_in, text_of
from tests.web.everyone import READERS
from tests.web.server import serving

BROWSER = {"accept": "text/html,*/*"}
of_one_bank = pytest.mark.parametrize("kind_of_bank", ["young"], indirect=True, scope="session")


@pytest.fixture(scope="module")
def web(tmp_path_factory):
    folder = tmp_path_factory.mktemp("bank")
    with open_bank(folder) as bank:
        bank.create_account("ann", initial_balance=50_00)
        bank.create_account("shop")
        bank.transfer("ann", "shop", 21_60, tx_id="order")
    with console(folder, chart=Chart({"Liabilities": ["*"]}), **READERS) as web:
        web.headers.update(BROWSER)
        yield web


@pytest.mark.tools
@of_one_bank
def test_sign_out_ends_a_copy_of_the_cookie_and_no_other_sign_in(secured_url):
    key = {"session_key": "k" * 32}
    with console(secured_url, "reader", **key) as own, console(secured_url, "reader", **key) as colleague:
        first = own.cookies["bankd_session"]
        sign_in(own, TOKENS["reader"])
        second = own.cookies["bankd_session"]
        assert colleague.get("/", headers={"cookie": f"bankd_session={second}"}).status_code == 200
        own.post("/sign-out", headers={"origin": HOME})
        for copy in (first, second, f"{second.strip('"')}==", f"!{second.strip('"')}"):  # Base64 has many spellings.
            assert colleague.get("/", headers={"cookie": f"bankd_session={copy}"}).status_code == 401
        assert colleague.get("/").status_code == 200


@pytest.mark.tools
@pytest.mark.processes
@of_one_bank
def test_sign_out_holds_in_all_workers(secured_url, tmp_path):
    with serving(tmp_path, secured_url, "--workers", 3) as server:

        def call(method, path, **options):  # Each call has a connection of its own, so any worker may get it.
            return httpx2.request(method, f"{server.url}{path}", timeout=60, trust_env=False, **options)

        signed_in = call("POST", "/sign-in", data={"token": TOKENS["reader"]}, headers={"origin": server.url})
        headers = {"cookie": signed_in.headers["set-cookie"].partition(";")[0], "origin": server.url}
        assert "Sign out" in call("GET", "/holds", headers=headers).text
        call("POST", "/sign-out", headers=headers)
        assert not any("Sign out" in call("GET", "/holds", headers=headers).text for _ in range(20))


def test_workers_share_ended_sign_ins_until_their_cookies_have_expired(tmp_path, monkeypatch):
    one, other = (session.Sessions("k" * 32, tmp_path / "cleaned-away")._ended for _ in range(2))
    one.add("a")
    one.add("b")
    assert ["a" in other, "b" in other, "c" in other] == [True, True, False]
    monkeypatch.setattr(session, "SESSION_S", -60)
    other.add("c")
    assert ["a" in one, "c" in one] == [False, True]


@pytest.mark.tools
@of_one_bank
def test_sign_in_for_a_download_leads_to_its_page(secured_url):
    with console(secured_url) as web:
        assert "Sign in to the console" in web.get("/sign-in", headers=BROWSER).text
        answer = sign_in(web, TOKENS["reader"], then="./statement.csv?id=a.csv")
        assert answer.headers["location"] == "./statement?id=a.csv"


@pytest.mark.parametrize("zone", ["Pacific/Kiritimati", "Pacific/Pago_Pago"])  # One is always a day off from UTC.
def test_times_and_days_are_those_of_the_readers_zone(web, zone):
    paid_at = datetime.fromisoformat(web.get("/v1/transfers/order").json()["time"])
    local = paid_at.astimezone(ZoneInfo(zone))
    chosen = web.post("/time-zone", data={"zone": zone, "then": "./transaction?id=order"}, headers={"origin": HOME})
    try:
        assert f"Recorded {local.day} {local:%b %Y, %H:%M:%S %Z}" in text_of(chosen)
        for back, found in ((-1, []), (0, ["order"]), (1, [])):
            day = local.date() - timedelta(days=back)
            assert [tx_id for tx_id, _ in lines(web.get(f"/payments?from={day}&to={day}"))] == found
            for typed in (day, f"{day.day} {day:%b %Y}"):
                assert [tx_id for tx_id, _ in lines(web.get(f"/search?q=21.60 {typed}"))] == found
        assert f"<option selected>{zone}" in web.get("/time-zone").text
    finally:
        web.cookies.clear()
    assert f"{paid_at.astimezone(UTC):%H:%M:%S} UTC" in text_of(web.get("/transaction?id=order"))


def test_zone_that_does_not_exist_means_utc(web):
    assert "times in UTC" in text_of(web.get("/payments", headers={"cookie": "bankd_time_zone=../../etc/passwd"}))


@pytest.mark.parametrize(
    ("address", "field"),
    [
        ("/payments?amount=21.6o", 'name="amount" value="21.6o"'),
        ("/account?id=ann&from=2026-02-01&to=2026-01-01", 'name="from" value="2026-02-01"'),
        ("/accounts?label=vip", 'name="label" value="vip"'),
        ("/holds?account=ann&prefix=a", 'name="prefix" value="a"'),
        ("/statement?id=ann&from=2020-01-01", 'name="from" value="2020-01-01"'),
        ("/statement.csv?id=ann&timezone=europe/zurich", 'name="timezone" value="europe/zurich"'),
        ("/statement?id=ann&at_index=0", 'name="id" value="ann"'),
        ("/turnover?customer=c*", 'name="customer" value="c*"'),
        ("/turnover?timezone=Mars", 'name="timezone" value="Mars"'),
        ("/balance-sheet?currency=XYZ", 'name="currency" value="XYZ"'),
    ],
)
def test_error_leaves_the_form_that_can_fix_it(web, address, field):
    answer = web.get(address)
    assert (answer.is_client_error, 'id="failure"' in answer.text, field in answer.text) == (True, True, True)
    assert f'<form class="filters" action=".{address.partition("?")[0].removesuffix(".csv")}' in answer.text


@pytest.mark.parametrize("path", ["/acounts", "/accounts/ann/x"])
def test_mistyped_address_is_a_page_for_a_browser_and_a_problem_for_a_program(web, path):
    answer = web.get(path)
    assert (answer.status_code, answer.url.path.count("/")) == (404, 1)
    assert "the console has no such page" in text_of(answer)
    assert web.get(path, headers={"accept": "*/*"}).json()["reason"] == "ROUTE_NOT_FOUND"

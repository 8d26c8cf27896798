"""What the pages of the console say, without a browser."""

import csv
import html
import re
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from types import SimpleNamespace
from urllib.parse import parse_qs, urlsplit

import anyio
import attrs
import pytest
from fastapi import FastAPI
from starlette.testclient import TestClient

from bankd import SyncBankClient
from bankd.books import Chart
from bankd.client import BankClient, PaymentsPage, Transfer, TransfersPage
from bankd.client.payments.search import Search
from bankd.client.toolkit.statement_cursor import StatementCursor
from bankd.local import free_ports
from bankd.types import TransferStatus
from bankd.web import create_app, places
from bankd.web.console import books, finding, notation, page, session
from bankd.web.console.notation import moment_in_zone
from bankd.web.console.pictures import balance_chart
from tests.web.conftest import TOKENS
from tests.web.console.browsing import HOME, console, follow, lines, links, read, sign_in, text_of
from tests.web.console.conftest import CHART, EVIL, HTML
from tests.web.everyone import READERS

pytestmark = [pytest.mark.slow, pytest.mark.processes]

OK = TransferStatus.COMMITTED_OK
ALWAYS = {"from": "2020-01-01", "to": "2200-12-31"}


@pytest.fixture(scope="module")
def web(bank_url):
    with console(bank_url, "reader", chart=CHART) as web:
        yield web


@pytest.fixture(scope="module")
def tenant(bank_url):
    with console(bank_url, "acme", chart=CHART) as web:
        yield web


def crawl(web):
    """Follow the links from the overview, and take a few addresses of each page and set of parameters."""
    waiting, seen, answers = ["/"], {}, {}
    for address in waiting:
        parts = urlsplit(address)
        alike = seen.setdefault((parts.path, *sorted(parse_qs(parts.query))), set())
        if address not in alike and (not alike or ("onerror" in address and len(alike) < 3)):
            alike.add(address)
            answers[address] = web.get(address)
            waiting += [found for found, _ in links(answers[address])]
    return answers


def test_every_link_leads_to_a_page_on_which_html_stays_text(web):
    answers = crawl(web)
    assert {address: one.status_code for address, one in answers.items() if one.status_code not in (200, 404)} == {}
    assert len({urlsplit(address).path for address in answers}) >= 17
    pages = [one.text for one in answers.values() if "text/html" in one.headers["content-type"]]
    assert not any("<img src=x" in one for one in pages)
    assert sum("&lt;img src=x" in one for one in pages) > 10


def test_every_listed_account_has_a_page(web):
    listed = [address for address, _ in links(web.get("/accounts")) if address.startswith("/account?")]
    assert {web.get(address).status_code for address in listed[:3]} == {200}


def test_tenant_sees_only_its_own(tenant):
    pages = [text_of(answer) for answer in crawl(tenant).values()]
    assert [one for one in pages if re.search("wallet:|shop:|yen:|Tulips", one)] == []
    assert "This covers the accounts that begin with acme:" in read(tenant, "/payments")
    assert "acme:till" in read(tenant, "/search", q="10.00")
    assert "Nothing was found" in read(tenant, "/search", q="wallet:ann")
    assert "You may not see this" in read(tenant, "/account", 403, id="wallet:ann")
    assert "Not found" in read(tenant, "/transaction", 404, id="gift-1")
    assert "names none of your accounts" in read(tenant, "/transaction", id="mixed")


@pytest.mark.parametrize(
    ("text", "found"),
    [
        (" wallet:a ", "Accounts that begin with this Filter Account State Held Balance wallet:ann"),
        ("gift-1", "The transaction with this id Payment (times in UTC) State Total Wedding bouquet gift-1"),
        ("INV-1002", "Payments with this reference"),
        ("order=1002", "Payments with this label"),
        ("tier = plus", "Accounts with this label Filter Account State Held Balance wallet:ann"),
        ("77,77", "Paid 77.77 EUR"),
        ("−77.77 eur", "Paid 77.77 EUR"),
        ("7,777 JPY", "Paid 7,777 JPY"),
        ("77.77 JPY", "could not read this"),
        ("12345.67", "Nothing was found"),
        (HTML, "Payments with these words"),
        ("x" * 200, "Nothing was found"),
        ("tier=", "could not read this"),
        ("a\0", "could not read this"),
        ("", "What are you looking for?"),
    ],
)
def test_search_reads_a_text_in_every_way_that_fits(web, text, found):
    assert found in read(web, "/search", q=text)


def test_amount_is_not_found_in_a_currency_with_other_decimals(web):
    assert "JPY" not in read(web, "/search", q="77.77")


def test_search_that_has_not_reached_the_end_says_so_and_goes_on(web, monkeypatch):
    begin = Search.begin

    async def empty_page(*_):
        return PaymentsPage((), "p_further", 1, stopped_early=True)

    async def with_an_empty_first_page(bank, account, conditions, left_s, page_token, **options):
        if not page_token:
            return SimpleNamespace(next_page=empty_page)
        return await begin(bank, account, conditions, left_s, **options)

    monkeypatch.setattr(Search, "begin", with_an_empty_first_page)
    monkeypatch.setattr(finding, "SEARCH_S", 0)
    first = web.get("/search?q=INV-1002")
    assert "The search has not reached the end" in text_of(first)
    assert "Nothing was found" not in text_of(first)
    assert "Paid 24.90 EUR" in text_of(follow(web, first, "Keep searching"))


def test_list_of_refusals_has_the_leg_with_the_cause(web):
    shown = read(web, "/payments", show="refused")
    assert "Check of fees Refused Check failed 0.01 EUR" in shown
    assert "Other leg refused" not in shown


def test_total_state_and_refund_of_a_tenant_come_from_the_legs_that_it_sees(web, tenant):
    assert lines(web.get("/search?q=43.33")) == [("shared", "Partly refunded 2.22 EUR refunded 43.33 EUR")]
    assert lines(tenant.get("/search?q=41.11")) == [("shared", "Paid 41.11 EUR")]
    assert lines(tenant.get("/search?q=43.33")) == []
    shown = read(tenant, "/transaction", id="shared")
    form = read(tenant, "/refund", id="shared")
    assert ("An amount" in form, "All that is left" in form) == (True, False)
    assert "fee" not in shown + form


def test_tenant_sees_only_its_classes_of_the_chart(bank_url, tenant):
    chart = Chart(
        {"Assets:Acme": ["acme:t*"], "Income:Acme": ["acme:*"], "Assets:Globex": ["*"], "Income:Globex": ["fees"]}
    )
    with console(bank_url, "acme", chart=chart) as own:
        for path in ("/balance-sheet", "/income-statement", "/balance-sheet.csv", "/income-statement.csv"):
            assert set(re.findall("Acme|Globex", own.get(path).text)) == {"Acme"}
    assert "Customers" not in read(tenant, "/balance-sheet")  # This chart has no class for the tenant.
    assert "acme:till" in read(tenant, "/turnover", **{"class": "Unmapped"})


@pytest.mark.parametrize(
    ("address", "record"),
    [
        ("/totals", "JPY,2,7777,-7777,0,0"),
        ("/turnover?currency=JPY&page=yen:in", "entries\r\nyen:in,0,7777,0,-7777,JPY,1"),
        ("/balance-sheet?currency=JPY", "Liabilities and equity,total,0,0,JPY"),
        ("/statement?id=yen:out", "closing balance,,,7777,JPY"),
    ],
)
def test_report_can_be_downloaded(web, address, record):
    assert record in follow(web, web.get(address), "Download CSV").text


def test_downloaded_report_has_the_figures_of_its_page(web):
    shown = web.get("/income-statement", params=ALWAYS | {"currency": "EUR"})
    _, *records = csv.reader(follow(web, shown, "Download CSV").text.splitlines())
    figures = [text.replace("−", "-") for address, text in links(shown) if re.match(r"/turnover\?.*at_index=", address)]
    assert [figure for record in records for figure in record[2:-1]] == figures != []


def test_turnover_that_is_too_long_to_download_names_the_limit(web, monkeypatch):
    monkeypatch.setattr(books, "LINES_MAX", 3)
    assert "at most 3 accounts" in read(web, "/turnover.csv", 422)


def test_account_has_its_figures_limits_holds_and_changes(web):
    assert "Balance 67.77 EUR Held 5.00 EUR Available 62.77 EUR" in read(web, "/account", id=EVIL)
    shown = read(web, "/account", id="wallet:ann")
    assert "Outgoing per month 166.00 of 2,000.00 EUR used 2 of 60 payments used" in shown
    assert "rental-2 wallet:ann → shop:cycles" in shown
    assert "Changed by admin label tier=plus, limit 250.00 EUR out per day" in shown
    assert "Opened by admin label kind=customer" in read(web, "/settings", id="wallet:ann")
    assert {text.split()[0] for _, text in lines(web.get("/account?id=wallet:ann&show=refused"))} == {"Refused"}
    assert "Balance 0.00 EUR" in read(web, "/account", id="..")


@pytest.mark.parametrize("span", ["", "month", "year"])
def test_chart_ends_at_the_balance(web, span):
    assert "went from 0.00 EUR to 67.77 EUR" in web.get("/account", params={"id": EVIL, "span": span}).text


@pytest.mark.parametrize("balances", [(0, 0), (5, 5), (-7, 1), (99, 101), (-(2**63), 2**63 - 1), (-900, -20)])
def test_chart_has_room_for_all_balances(balances):
    top, _, bottom = balance_chart([("", balance) for balance in balances]).ticks
    assert bottom <= min(balances) <= max(balances) <= top > bottom


@pytest.mark.parametrize(
    ("tx_id", "words"),
    [
        ("gift-1", "because wallet:ann had used 166.00 EUR of its limit of 250.00 EUR out per day, 96.00 EUR needed"),
        ("gift-2", "to shop:books was refused because wallet:hiro allowed no debits."),
        (
            "acme-2",
            f"Leg 2 of 2, the transfer of 99.00 EUR from {EVIL} to fees, was refused because "
            f"after the earlier legs, {EVIL} had 61.77",
        ),
        ("late", "because hold rental-1 was captured by rental-1-return on"),
        ("rental-1", "Capture of 46.00 EUR, which released 34.00 EUR rental-1-return"),
        ("rental-1-return", "Capture of the hold rental-1"),
        ("rental-2", "120.00 EUR is still held It expires on"),
        ("order-1001", "21.42 EUR refunded by refund-1001#3"),
        ("refund-1001#3", "Refund of order-1001#1"),
        ("acme-1", f"Where the money went {EVIL} 10.00 EUR acme:till 10.00 EUR"),
        ("wide", "wallet:greta 0.04 EUR Further accounts 0.04 EUR"),
        ("wide", "32 legs in all Show more"),
        ("marketplace", "New currency, EUR with 2 decimals"),
        ("yen", "Sent by admin"),
        ("ended", "because the credit of credit:old had ended on 1 Jan 2020, 00:00:00 UTC."),
        ("short", "Transaction short 13.00 EUR Refused"),
        ("short", "credit:paid up to 13.00 EUR acme:till 13.00 EUR"),
        ("short", "to acme:till was refused because the sources could give 10.00 EUR in all, so 3.00 EUR was missing."),
        ("reserved", "What was reserved credit:old 0.00 EUR credit:new 5.00 EUR credit:paid 2.00 EUR fees 7.00 EUR"),
        ("reserved", "Hold, up to 7.00 EUR Nothing held"),
        ("instalment", "25.00 EUR to several accounts. Each takes what fits below its ceiling"),
        ("instalment", "loan:fees Transfer, up to 25.00 EUR, capped at 4.00 EUR Paid 4.00 EUR"),
        ("overpaid", "to several accounts was refused because the targets could take 34.00 EUR in all, so 16.00 EUR"),
        ("overpaid", "ext:cards 50.00 EUR loan:fees up to 4.00 EUR loan:principal up to 50.00 EUR"),
        ("bounced", "of 9.00 EUR from credit:paid to several accounts was refused because credit:paid had 3.00 EUR"),
        ("bounced", "capped at 0.00 EUR"),
        ("collected", "13.00 EUR Paid"),
        ("collected", "Up to 99.00 EUR to several accounts"),
        ("write-off", "up to 500.00 EUR, as far as it fits below the target's ceiling Paid 22.00 EUR"),
        ("promoted", "capped at 6.00 EUR Paid 6.00 EUR"),
        ("gift-3", "32.50 EUR from several accounts. Each gives"),
        ("gift-3", "wallet:ben → shop:books Transfer, towards the rest of 32.50 EUR Paid 7.50 EUR"),
    ],
)
def test_transaction_says_what_happened(web, tx_id, words):
    assert words in read(web, "/transaction", id=tx_id)


def test_account_and_list_say_when_credit_ends(web):
    ended = read(web, "/account", id="credit:old")
    assert "credit:old Credit ended" in ended
    assert "Balance 5.00 EUR Held 0.00 EUR Available 0.00 EUR The credit ended on 1 Jan 2020, 00:00:00 UTC" in ended
    assert "credit ends on 1 Jan 2100, 00:00:00 UTC" in read(web, "/settings", id="credit:new")
    assert "credit never ends" in read(web, "/settings", id="credit:paid")
    listed = read(web, "/accounts", prefix="credit:")
    assert "credit:new The credit ends on 1 Jan 2100, 00:00:00 UTC Open" in listed
    assert "credit:old The credit ended on 1 Jan 2020, 00:00:00 UTC Credit ended 5.00 EUR credit:paid Open" in listed


def test_tenant_gets_no_figures_of_the_sources_of_others(tenant):
    shown = read(tenant, "/transaction", id="short")
    assert "credit:paid had too little" in shown
    assert not re.search(r"10\.00|\b3\.00|several accounts", shown)


def test_statement_is_a_file_that_a_spreadsheet_does_not_run(web):
    answer = web.get("/statement.csv", params={"id": EVIL, **ALWAYS})
    assert re.fullmatch(r'attachment; filename="[\w.-]+"', answer.headers["content-disposition"])
    records = csv.DictReader(answer.content.decode("utf-8-sig").splitlines())
    assert [(line["amount"], line["balance"], line["memo"]) for line in records][2:] == [
        ("77.77", "77.77", HTML),
        ("-10.00", "67.77", "'=1+1"),
        ("", "67.77", ""),
    ]


def test_statements_beyond_a_few_wait_for_their_turn(bank_url, monkeypatch):
    make, steps = StatementCursor.seek, []

    async def make_slowly(*arguments, **named):
        steps.append("begin")
        await anyio.sleep(0.2)
        made = await make(*arguments, **named)
        steps.append("end")
        return made

    monkeypatch.setattr(StatementCursor, "seek", make_slowly)
    monkeypatch.setattr(places.STATEMENTS, "count", 2)
    with console(bank_url, "reader") as web, ThreadPoolExecutor() as threads:
        answers = threads.map(web.get, ["/statement?id=fees", "/statement.csv?id=fees"])
        assert [answer.status_code for answer in answers] == [200, 200]
    assert steps == ["begin", "end"] * 2


@pytest.mark.parametrize("report", ["/balance-sheet", "/income-statement"])
def test_each_figure_of_a_report_is_the_total_of_the_accounts_that_it_leads_to(web, report):
    answer = web.get(report, params=ALWAYS | {"currency": "EUR"})
    assert "The chart has no class for .., acme:" in text_of(answer)
    figures = [
        (address, text)
        for address, text in links(answer)
        if re.match(r"/turnover\?.*at_index=", address) and text != "0.00"
    ]
    assert len(figures) >= 5
    for address, figure in figures:
        total = re.search(r"Total of \d+ accounts? in EUR \S+ \S+ \S+ \S+ −?(\S+)", read(web, address))
        assert total[1] == figure.lstrip("−"), address


def test_account_of_the_turnover_leads_to_its_rows(web):
    turnover = web.get("/turnover", params={"currency": "JPY", **ALWAYS})
    assert "wallet:" not in text_of(turnover)
    assert "Received 7,777 JPY Closing balance 7,777 JPY" in text_of(follow(web, turnover, "yen:out"))


def test_totals_lead_to_their_accounts(web):
    totals = web.get("/totals")
    assert "JPY 2 7,777 −7,777 0 0" in text_of(totals)
    assert text_of(follow(web, totals, "−7,777")).endswith("Balance yen:in Open −7,777 JPY")


@pytest.mark.parametrize(
    ("address", "status", "words"),
    [
        ("/account", 422, "has no id"),
        ("/account?id=nobody", 404, "nobody"),
        ("/account?id=fees&page=%ff", 422, "token"),
        ("/transaction?id=wide&page=-1", 422, "whole number"),
        ("/payments?amount=much", 422, "is not an amount"),
        ("/payments?show=lost", 422, "one of: paid, partly refunded"),
        ("/account?id=fees&from=Tuesday", 422, "must be a day"),
        ("/payments?from=2026-02-01&to=2026-01-01", 422, "ends before it begins"),
        (f"/payments?words={'x+' * 129}", 422, "at most 256"),
        ("/payments?page=0~x~0~", 422, "token"),
        ("/payments?label=x", 422, "name=value"),
        ("/turnover?from=9999-12-31", 422, "must be a day"),
        ("/turnover?from=2026-02-01&to=2026-01-01", 422, "ends before it begins"),
        ("/turnover?timezone=Mars", 422, "Mars"),
        ("/balance-sheet?currency=XXX", 422, "no currency"),
        (f"/search?q={'x' * 1001}", 422, "at most 1,000"),
    ],
)
def test_wrong_address_gets_a_page_that_says_why(web, address, status, words):
    assert words in read(web, address, status)


def test_slow_page_says_that_it_is_working_before_it_has_read_anything(web, monkeypatch):
    monkeypatch.setattr(page, "WORKING_AFTER_S", 0)
    turnover, sent = BankClient.turnover, []

    async def only_after_the_note(self, *arguments, **options):
        with anyio.fail_after(60):
            while not any(b"Working on it" in message.get("body", b"") for message in sent):  # noqa: ASYNC110
                await anyio.sleep(0.01)
        return await turnover(self, *arguments, **options)

    async def watched(scope, receive, send):
        await web.app(scope, receive, lambda message: sent.append(message) or send(message))

    monkeypatch.setattr(BankClient, "turnover", only_after_the_note)
    with TestClient(watched, HOME, cookies=web.cookies) as slow:
        assert re.search("Working on it.*Total Assets", read(slow, "/balance-sheet", currency="EUR"))


def test_bank_without_tokens_needs_no_signing_in_and_reports_need_a_chart():
    with console(":memory:", **READERS) as web:
        assert "No payments yet" in read(web, "/")
        assert "Balance sheet" not in web.get("/").text
        assert "--chart" in read(web, "/balance-sheet", 404)
        assert web.post("/account?id=x").status_code == 405


def test_chart_of_a_month_has_the_balance_of_each_day(web, monkeypatch):
    now = datetime(2026, 11, 17, 12, tzinfo=UTC)
    monkeypatch.setattr(notation, "today", now.date)
    now_ns, day_ns = int(now.timestamp()) * 10**9, 86_400 * 10**9
    rows = [Transfer("t", "fees", "tax", 1, OK, 1, now_ns - back * day_ns, balance=back * 100) for back in (2, 5)]
    get_account, list_transfers = BankClient.get_account, BankClient.list_transfers

    async def opened_a_week_ago(self, name):
        return attrs.evolve(await get_account(self, name), created_ns=now_ns - 7 * day_ns)

    async def with_a_past(self, name, until=None, **options):
        if until is None:
            return await list_transfers(self, name, **options)
        earlier = [row for row in rows if row.time < until][:1]
        return TransfersPage(tuple(earlier), "", 1, 0, earlier[0].balance if earlier else 900)

    monkeypatch.setattr(BankClient, "get_account", opened_a_week_ago)
    monkeypatch.setattr(BankClient, "list_transfers", with_a_past)
    points = re.findall(r"<title>\d+ \w+ \d+: (\d)", web.get("/account?id=fees&span=month").text)
    assert "".join(points) == "0" * 23 + "99555222"


def test_bank_that_is_down_gets_a_page_to_try_again():
    with console(f"bank://127.0.0.1:{free_ports(1)[0]}?timeout=200ms", **READERS) as web:
        answer = web.get("/turnover")
    assert answer.status_code in (503, 504)
    assert re.search("The bank cannot answer now .* Try again", text_of(answer))


def test_signing_in_leads_back_to_the_page_and_keeps_the_token_secret(bank_url):
    with console(bank_url) as web:
        form = web.get("/account?id=fees")
        assert form.status_code == 401
        then = html.unescape(re.search(r'name="then" value="(.*?)"', form.text)[1])
        assert "does not accept this token" in sign_in(web, TOKENS["reader"][:-1]).text
        answer = sign_in(web, f" {TOKENS['reader']}\n", then=then)
        assert answer.headers["location"] == "./account?id=fees"
        cookie, *flags = answer.headers["set-cookie"].split("; ")
        assert sorted(flags) == ["HttpOnly", "Path=/", "SameSite=lax"]
        assert TOKENS["reader"] not in cookie
        assert "Activity" in read(web, "/account", id="fees")
        assert web.get("/v1/accounts").status_code == 401
        web.post("/sign-out", headers={"origin": HOME})
        assert "Sign in" in read(web, "/", 401)


@pytest.mark.parametrize("origin", ["http://localhost:81", "http://example.com", "null", ""])
def test_form_of_another_site_is_refused(web, origin):
    for path in ("/sign-in", "/sign-out"):
        answer = sign_in(web, TOKENS["admin"], origin, path)
        assert (answer.status_code, answer.headers.get("set-cookie")) == (403, None)


@pytest.mark.parametrize("then", ["//example.com", "https://example.com", ".//example.com", "./\r\nx: y"])
def test_signing_in_leads_to_no_other_site(web, then):
    assert sign_in(web, TOKENS["reader"], then=then).headers["location"] == "./"


def test_session_needs_the_same_key_and_ends(bank_url, monkeypatch):
    with console(bank_url, "reader", session_key="k" * 32) as first:
        cookies = first.cookies
        for key, status in (("k" * 32, 200), (None, 401)):
            with console(bank_url, session_key=key) as other:
                other.cookies = cookies
                assert other.get("/holds").status_code == status
        monkeypatch.setattr(session, "SESSION_S", -1)
        assert first.get("/holds").status_code == 401
    with pytest.raises(ValueError, match="32 or more"):
        create_app(bank_url, session_key="secret")


def test_mounted_console_keeps_its_cookie_below_its_path_and_under_tls(bank_url):
    outer, inner = FastAPI(), create_app(bank_url)
    outer.mount("/bank", inner)
    with TestClient(outer, "https://localhost") as web:
        cookie = sign_in(web, TOKENS["reader"], "https://localhost", "/bank/sign-in").headers["set-cookie"]
        assert {"Path=/bank", "Secure"} <= set(cookie.split("; "))
        assert "Latest payments" in read(web, "/bank")
        assert web.get("/bank/static/console.css").status_code == 200
        web.portal.call(inner.state.clients.aclose)


def test_a_report_names_its_moment_by_the_time_and_a_refund_its_largest_payer(bank_url):
    with SyncBankClient.from_url(bank_url, token=TOKENS["admin"]) as bank, console(bank_url, "admin") as web:
        paid = bank.get_transaction("yen")
        assert f"as of {moment_in_zone(paid.time_ns)}" in read(web, "/turnover", at_index=paid.index)
        assert re.search(r"as of [^:]+:\d\d:\d\d UTC", read(web, "/statement", id="fees"))
        assert re.search(r"shop:\w+ and 2 more →", read(web, "/search", q="Refund"))


def test_tenant_finds_its_payments_by_a_name_and_an_amount(tenant):
    for text in ("acme 41.11", "till 41.11"):
        assert "Paid +41.11" in read(tenant, "/search", q=text)
    assert "2.22 EUR" not in read(tenant, "/search", q="fees 2.22")

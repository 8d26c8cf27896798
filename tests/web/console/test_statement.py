"""The pages and the download of a statement add up to the library's statement, and each part costs only itself."""

import csv
import html
import random
import re
from contextlib import suppress
from datetime import UTC, date, datetime, timedelta
from urllib.parse import parse_qsl, urlsplit

import anyio
import httpx
import pytest
from fastapi import FastAPI

from bankd import NO_FLOOR, SyncBankClient, legs, open_bank
from bankd.base.text.units import format_money
from bankd.client import BankClient, TransferRequest
from bankd.client.toolkit import statement_cursor
from bankd.client.toolkit.statement_cursor import StatementCursor
from bankd.embedded import make_node
from bankd.embedded.sync import SyncEmbeddedBank
from bankd.errors import AccountNotFound, BankError, Code, Refusal, Unavailable
from bankd.server.auth.callers import hash_token
from bankd.web import create_app
from bankd.web.console import downloads, statement
from bankd.web.console.downloads import DownloadFailed
from tests.ages import aged
from tests.waiting import wait_until
from tests.web.conftest import TOKENS, secured_node
from tests.web.console.browsing import console, follow, links, read
from tests.web.console.conftest import EVIL
from tests.web.everyone import READERS
from tests.web.server import serving

pytestmark = pytest.mark.slow

NOVEMBER = [date(2036, 11, number) for number in range(1, 11)]
FAR_DAYS = [date(1999, 1, 1), date(9000, 1, 1), date.max]
ZONES = ["UTC", "America/New_York", "Pacific/Kiritimati", "Pacific/Pago_Pago"]  # New York's 2 November has 25 hours.
ALWAYS = {"from": "2020-01-01", "to": "9999-12-31"}


def shrink(patch, lines, first_rows, page_rows, summed_rows):
    """Make a short history cross every limit."""
    patch.setattr(statement, "LINES", lines)
    patch.setattr(statement, "FILE_LINES", lines)
    patch.setattr(statement_cursor, "FIRST_ROWS", first_rows)
    patch.setattr(statement_cursor, "PAGE_RECORDS_MAX", page_rows)
    patch.setattr(statement_cursor, "SUMMED_ROWS_MAX", summed_rows)


def minor_units(markup):
    """Read an amount of a currency whose decimals are all shown."""
    text = html.unescape(re.sub(r"<[^>]*>", "", markup)).replace("\N{MINUS SIGN}", "-")
    return int(re.sub(r"[^\d-]", "", text))


def figures_of(page):
    assert page.status_code == 200, page.text
    return [minor_units(figure) for figure in re.findall(r"<dd>(.*?)</dd>", page.text, re.DOTALL)]


def lines_of(page):
    """Return the id, the day, the amount and the balance of each line."""
    rows = [re.findall(r"<td[^>]*>(.*?)</td>", row, re.DOTALL) for row in page.text.split("<tr>")[2:]]
    return [
        (dict(parse_qsl(urlsplit(html.unescape(link[1])).query))["id"] if link else "", day, *map(minor_units, money))
        for lead, day, *money in rows
        for link in [re.search(r'href="(\./transaction[^"]*)"', lead)]
    ]


def expected_figures(whole):
    paid = -sum(line.amount for line in whole.lines if line.amount < 0)
    received = sum(line.amount for line in whole.lines if line.amount > 0)
    return [whole.opening_balance, paid, received, whole.closing_balance]


def expected_lines(whole):
    return [
        (
            line.transfer.tx_id.partition("#")[0] if line.transfer else "",
            f"{line.day:%-d %b %Y}",
            line.amount,
            line.balance,
        )
        for line in whole.lines
    ]


def check_pages(web, query, whole, between_clicks=lambda: None):
    """Click through the statement and download it. Return the `page` of each link."""
    page = web.get("/statement", params=query)
    joined, positions = lines_of(page), []
    assert figures_of(page) == expected_figures(whole)
    assert ("lack the opening balance" in page.text) == bool(whole.late_openings)
    assert "These are later lines" not in page.text
    while more := [address for address, text in links(page) if text == "Show more"]:
        assert len(lines_of(page)) == statement.LINES
        assert f"{sum(bool(line.amount) for line in whole.lines)} entries in all" in page.text
        between_clicks()
        positions.append(dict(parse_qsl(urlsplit(more[0]).query))["page"])
        page = web.get(more[0])
        assert figures_of(page) == expected_figures(whole)
        assert lines_of(page)
        assert "These are later lines" in page.text
        joined += lines_of(page)
        assert len(joined) <= len(whole.lines)
    assert joined == expected_lines(whole)
    between_clicks()
    opening, *records, closing = csv.DictReader(follow(web, page, "Download CSV").text.splitlines())
    money = [(line.amount, line.balance) for line in whole.lines]
    assert [(one["amount"], one["balance"]) for one in records] == [
        (format_money(amount, whole.exponent), format_money(balance, whole.exponent)) for amount, balance in money
    ]
    assert [one["memo"].removeprefix("'") for one in records] == [line.memo for line in whole.lines]
    ends = [format_money(balance, whole.exponent) for balance in (whole.opening_balance, whole.closing_balance)]
    assert [opening["balance"], closing["balance"]] == ends
    return positions


def pay(bank, draw, currency):
    """Make one log entry or a few that name ann."""
    days = draw.choice([[None], [None, *NOVEMBER], NOVEMBER, [None, *NOVEMBER, *FAR_DAYS]])

    def payment():
        return *draw.sample(["ann", draw.choice(["ann:2", "cards"])], 2), draw.randint(1, 400)

    def dated():
        return {"value_date": draw.choice(days), "currency": currency}

    with suppress(BankError):
        match draw.randrange(6):
            case 0:
                hold = bank.hold(*payment(), memo="Held", currency=currency)
                bank.capture(hold, 1, value_date=draw.choice(days))
            case 1:
                bank.reverse(bank.transfer(*payment(), **dated()).tx_id, 1)
            case 2:  # The first leg pays 0.
                empty = legs.transfer("empty", "ann", 5, up_to=True, **dated())
                bank.submit([empty, legs.transfer(*payment(), **dated())])
            case _:
                bank.transfer_many([TransferRequest(*payment(), **dated()) for _ in range(draw.randint(1, 6))])


def write_history(folder, draw):
    """Fill ten days of November 2036. Return ann's currency."""
    now_ns = int(datetime(2036, 11, draw.randint(1, 4), tzinfo=UTC).timestamp()) * 10**9
    currency = draw.choice(["EUR", "JPY"])
    with SyncEmbeddedBank(make_node(folder, clock_ns=lambda: now_ns)) as bank:
        bank.add_currency("EUR", exponent=2, default=True)
        bank.add_currency("JPY", exponent=0)
        bank.create_account("cards", floor=NO_FLOOR, currency=currency)
        bank.submit([legs.open("empty", currency=currency), legs.open("ann:2", floor=NO_FLOOR, currency=currency)])
        bank.create_account("ann", **{"initial_balance": 500} if currency == "EUR" else {"currency": currency})
        for step in range(20):
            now_ns += draw.choice([0, 1, 7, 24]) * 3600 * 10**9
            pay(bank, draw, currency)
            if step == 15 and draw.random() < 0.3:
                with suppress(BankError):
                    bank.close_period(NOVEMBER[3])
    return currency


SEEDS = [0, *(pytest.param(seed, marks=pytest.mark.nightly) for seed in range(1, 16))]


@pytest.mark.parametrize("seed", SEEDS)
def test_the_pages_and_the_download_add_up_to_the_whole_statement(seed, tmp_path, monkeypatch):
    draw = random.Random(seed)
    with aged("old" if seed % 2 else "young", file_rows=16):
        currency = write_history(tmp_path, draw)
        with open_bank(tmp_path, shared=True) as bank, console(tmp_path, **READERS) as web:
            for by in "value-date", "time", "value-date", "value-date":
                shrink(monkeypatch, *map(draw.choice, [(5, 9), (1, 4), (4, 1000), (1, 1, 12, 1000)]))
                first, last = sorted(draw.choices(NOVEMBER, k=2))
                first, last = draw.choice([first, date(2020, 1, 1)]), draw.choice([last, last, date.max])
                zone = draw.choice(ZONES)
                query = {"id": "ann", "from": first, "to": last, "timezone": zone, "by": by}
                until = None if last == date.max else last + timedelta(days=1)
                try:
                    whole = bank.statement("ann", since=first, until=until, timezone=zone, by=by)
                except AccountNotFound as error:
                    assert str(error) in read(web, "/statement", 404, **query)  # noqa: PT017
                    assert str(error) in read(web, "/statement.csv", 404, **query)  # noqa: PT017
                    continue

                def pay_again():
                    bank.try_transfer("cards", "ann", 3, value_date=draw.choice([None, *NOVEMBER]), currency=currency)

                check_pages(web, query, whole, pay_again)
                check_edited_pages(web, query | {"at_index": whole.index}, whole, draw)


def check_edited_pages(web, query, whole, draw):
    """Whatever an address says, its page is refused, or has a run of the statement's lines and its figures."""
    for _ in range(4 if whole.lines else 0):
        day = min(draw.choice(whole.lines).day, draw.choice([date.max, *NOVEMBER]))
        time_ns = draw.choice([0, 5, 10**19 - 1, *(draw.choice(whole.lines).time_ns + more for more in (-1, 0, 1))])
        skip = draw.randrange(4)
        page = web.get("/statement", params=query | {"page": f"{skip}_{day}_{time_ns}"})
        if day < query["from"]:
            assert page.status_code == 422
            continue
        start = skip + sum((line.day, line.time_ns) < (day, time_ns) for line in whole.lines)
        assert figures_of(page) == expected_figures(whole)
        assert lines_of(page) == expected_lines(whole)[start : start + statement.LINES]


@pytest.mark.nightly
@pytest.mark.processes
@pytest.mark.parametrize("by", ["time", "value-date"])
def test_a_tenant_gets_the_statement_of_its_own_accounts_only(bank_url, monkeypatch, by):
    shrink(monkeypatch, lines=2, first_rows=1, page_rows=2, summed_rows=1)
    with SyncBankClient.from_url(bank_url, token=TOKENS["acme"]) as bank, console(bank_url, "acme") as web:
        for account in EVIL, "acme:till":
            check_pages(web, {"id": account, "by": by, **ALWAYS}, bank.statement(account, since="2020-01-01", by=by))
        for path in "/statement", "/statement.csv":
            read(web, path, 403, id="fees", by=by)


@pytest.mark.parametrize("name", ["late", "*" * 128])
def test_an_account_that_was_opened_later_has_a_statement_of_its_backdated_payments(folder, monkeypatch, name):
    shrink(monkeypatch, lines=1, first_rows=1, page_rows=1, summed_rows=1)
    with open_bank(folder, shared=True) as bank, console(folder, **READERS) as web:
        bank.create_account(name, initial_balance=100)
        for day in "2020-10-03", "2020-10-02", "2020-09-30", "2020-10-02":
            bank.transfer(name, "cards", 7, value_date=day)
        check_pages(web, {"id": name, "from": "2020-10-01"}, bank.statement(name, "2020-10", by="value-date"))
        for path in "/statement", "/statement.csv":
            for query in {"from": "2020-08-01"}, {"from": "2020-10-01", "by": "time"}:
                assert "after this period" in read(web, path, 404, id=name, **query)


def test_a_batch_whose_later_rows_are_dated_away_repeats_no_line(folder, monkeypatch):
    shrink(monkeypatch, lines=9, first_rows=2, page_rows=2, summed_rows=20)
    with open_bank(folder, shared=True) as bank, console(folder, **READERS) as web:
        bank.create_account("mixed")
        days = [None, None, None, "2019-01-01", None, None]
        bank.transfer_many([TransferRequest("cards", "mixed", 1, value_date=day) for day in days])
        check_pages(web, {"id": "mixed", **ALWAYS}, bank.statement("mixed", since="2020-01-01", by="value-date"))


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    """A bank in which four accounts have 600 payments of November 2020."""
    folder = tmp_path_factory.mktemp("busy")
    now_ns = int(datetime(2020, 11, 1, tzinfo=UTC).timestamp()) * 10**9
    with SyncEmbeddedBank(make_node(folder, clock_ns=lambda: now_ns)) as bank:
        bank.submit([legs.open("cards", floor=NO_FLOOR), *map(legs.open, ["plain", "dated", "imported", "settled"])])
        days = [date(2020, 11, 1 + number // 2) for number in range(60)]
        for day in days:
            dates = {"plain": None, "dated": day}
            bank.transfer_many([TransferRequest("cards", to, 1, value_date=dates[to]) for to in [*dates] * 10])
            if day.day <= 3:
                bank.transfer_many([TransferRequest("cards", "settled", 1, value_date=days[-1]) for _ in range(100)])
            now_ns += 12 * 3600 * 10**9
        for day in days:
            bank.transfer_many([TransferRequest("cards", "imported", 1, value_date=day) for _ in range(10)])
    with open_bank(folder, shared=True):
        yield folder


@pytest.fixture
def rows_read(monkeypatch):
    """The number of rows on each page of the history that the console reads."""
    counts, read_page = [], StatementCursor._read

    async def counting(*arguments, **named):
        page = await read_page(*arguments, **named)
        counts.append(len(page.transfers))
        return page

    monkeypatch.setattr(StatementCursor, "_read", counting)
    shrink(monkeypatch, lines=10, first_rows=12, page_rows=12, summed_rows=20)
    return counts


@pytest.mark.parametrize(
    ("account", "by"), [("plain", "time"), *((name, "value-date") for name in ("plain", "dated", "imported"))]
)
def test_a_page_reads_a_small_part_of_a_long_statement(folder, rows_read, account, by):
    with console(folder, **READERS) as web:
        for position, balance in ("", 9), ("0_2020-11-15_0", 290), ("0_2020-11-29_0", 570):
            rows_read.clear()
            page = web.get("/statement", params={"id": account, "by": by, "from": "2020-11-01", "page": position})
            after = follow(web, page, "Show more")
            assert [lines_of(page)[-1][-1], lines_of(after)[-1][-1]] == [balance, balance + 10]
            assert figures_of(after) == [0, 0, 600, 600]
            assert sum(rows_read) < 200  # for both pages


def test_a_page_does_not_read_the_payments_that_are_dated_away_from_its_days(folder, rows_read):
    with console(folder, **READERS) as web:
        page = web.get("/statement", params={"id": "settled", "from": "2020-11-01"})
    assert (lines_of(page)[-1][-1], figures_of(page)) == (9, [0, 0, 600, 600])
    assert sum(rows_read) < 200


def test_the_pages_of_a_short_statement_need_no_turnover_of_the_bank(folder, rows_read, monkeypatch):
    monkeypatch.setattr(BankClient, "turnover", None)
    with console(folder, **READERS) as web:
        page = web.get("/statement", params={"id": "plain", "from": "2020-11-02", "to": "2020-11-02"})
        assert figures_of(follow(web, page, "Show more")) == [20, 0, 20, 40]


@pytest.mark.parametrize(
    "page", ["x", "-1", "100000", "0_2020-11-31_0", "0_2020-12-01_0", "0_2020-11-02", "0_2020-11-02_160430001"]
)
def test_an_address_with_an_invalid_page_is_refused(folder, page):
    with console(folder, **READERS) as web:
        assert "nanoseconds" not in read(web, "/statement", 422, id="plain", page=page, **{"from": "2020-11-01"})


async def download(folder, on_body, method="GET"):
    """Request the file from a mounted console. The reader leaves when `on_body` returns True."""
    host, inner = FastAPI(), create_app(folder, **READERS)
    host.mount("/bank", inner)
    has_left = anyio.Event()

    async def receive():
        await has_left.wait()
        return {"type": "http.disconnect"}

    async def send(message):
        if message["type"] == "http.response.body" and on_body(message):
            has_left.set()

    scope = {"type": "http", "method": method, "path": "/bank/statement.csv", "headers": [(b"host", b"localhost")]}
    try:
        await host(scope | {"query_string": b"id=plain&from=2020-11-01"}, receive, send)
    finally:
        await inner.state.clients.aclose()


async def test_a_download_reads_only_what_it_is_about_to_send_and_ends_when_its_reader_leaves(folder, rows_read):
    sent = []

    def on_body(message):
        sent.extend(message["body"].splitlines())
        assert sum(rows_read) <= len(sent) + 12
        return len(sent) > 100

    await download(folder, on_body)
    assert 100 < sum(rows_read) < 150


async def test_a_head_request_reads_no_lines(folder, rows_read):
    await download(folder, lambda _: False, "HEAD")
    assert sum(rows_read) == 0


@pytest.mark.parametrize(
    "error", [Unavailable(Refusal(Code.UNAVAILABLE, "UNAVAILABLE", "no node")), ValueError("no node")]
)
async def test_a_download_that_fails_says_so_and_never_ends_its_response(folder, rows_read, monkeypatch, error):
    messages = []

    async def fail(*_, **__):
        raise error

    def on_body(message):
        messages.append(message)
        if len(messages) == 3:
            monkeypatch.setattr(StatementCursor, "_read", fail)

    with pytest.raises(DownloadFailed, match="no node"):
        await download(folder, on_body)
    assert all(message["more_body"] for message in messages)
    text = b"".join(message["body"] for message in messages).decode()
    assert "closing balance" not in text
    assert text.splitlines()[-1].startswith('ERROR,"this file is incomplete')


async def test_a_download_ends_if_its_reader_stalls(monkeypatch):
    async def records():
        yield [["line"]]

    async def send(message):
        if message.get("body") == b"line\r\n":
            await anyio.sleep_forever()

    monkeypatch.setattr(downloads, "STALL_S_MAX", 0.01)
    with pytest.raises(DownloadFailed, match="took next to nothing"):
        await downloads.StreamedCsv(["name"], [], records()).stream(send, with_body=True)


@pytest.mark.nightly
@pytest.mark.processes
def test_the_server_drops_a_download_whose_token_is_revoked(tmp_path):
    with secured_node(tmp_path) as url, SyncBankClient.from_url(url, token=TOKENS["admin"]) as bank:
        bank.submit([legs.open("cards", floor=NO_FLOOR), legs.open("shop")])
        # The file is larger than the buffers of the sockets, so the server has to wait for its reader.
        bank.transfer_many(TransferRequest("cards", "shop", 1, memo="x" * 200) for _ in range(80_000))
        with serving(tmp_path, url) as server, httpx.Client(base_url=server.url, timeout=60, trust_env=False) as web:
            web.post("/sign-in", data={"token": TOKENS["reader"]}, headers={"origin": server.url})
            assert figures_of(web.get("/statement", params={"id": "shop", **ALWAYS})) == [0, 0, 80_000, 80_000]
            with web.stream("GET", "/statement.csv", params={"id": "shop", **ALWAYS}) as answer:
                tokens = tmp_path / "tokens.toml"
                tokens.write_text(tokens.read_text().replace(hash_token(TOKENS["reader"]), hash_token("another")))
                wait_until("the token is refused", lambda: web.get("/").status_code == 401)
                received = []
                with pytest.raises(httpx.RemoteProtocolError, match="incomplete"):
                    received.extend(answer.iter_lines())
    assert received[-1].startswith('ERROR,"this file is incomplete')

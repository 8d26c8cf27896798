"""Statements, reports and their downloads answer the questions of finance."""

import csv
import re
import warnings

import pytest

from bankd import NO_FLOOR, books, legs, open_bank
from bankd.client.payments.row_cache import RowCache
from bankd.web.console import statement
from tests.bankctl.harness import bankctl
from tests.web.console.browsing import console, follow, links, read, text_of
from tests.web.everyone import READERS

pytestmark = pytest.mark.slow

CHART = books.Chart({"Assets:Cash": ["cards:*"], "Liabilities:Wallets": ["wallet:*"], "Income:Sales": ["shop"]})
ALWAYS = {"from": "2020-01-01", "to": "2200-12-31"}


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return tmp_path_factory.mktemp("books")


@pytest.fixture(scope="module")
def bank(folder):
    with open_bank(folder, shared=True) as bank:
        bank.add_currency("EUR", exponent=2, default=True)
        for code in ("USD", "JPY"):
            bank.add_currency(code, exponent=2)
            bank.create_account(f"cards:{code}", currency=code, floor=NO_FLOOR)
        bank.create_account("wallet:eva", initial_balance=100_00)
        bank.submit([legs.open("shop"), legs.open("stray:EUR"), legs.open("stray:JPY", currency="JPY")])
        bank.hold("wallet:eva", "shop", 25_00, tx_id="card", memo="Bakery Korn", reference="B-1")
        bank.capture("card", 23_10)
        yield bank


@pytest.fixture(scope="module")
def web(bank, folder):
    with console(folder, **READERS, chart=CHART) as web:
        yield web


def records_of(text):
    return [*csv.DictReader(text.removeprefix("\N{BYTE ORDER MARK}").splitlines())]


def test_every_statement_shows_the_texts_of_a_captured_hold(web, folder):
    page = web.get("/statement", params={"id": "wallet:eva", **ALWAYS})
    assert "Bakery Korn capture to shop · B-1" in text_of(page)
    printed = bankctl("statement", "wallet:eva", "--since", "2020-01-01", "--data", str(folder), "-o", "csv")
    for line in (
        records_of(follow(web, page, "Download CSV").text)[2],
        records_of(printed.out)[2],
        web.get("/v1/statement?account=wallet:eva&since=2020-01-01").json()["lines"][1],
    ):
        assert (line["memo"], line["reference"]) == ("Bakery Korn", "B-1")


@pytest.mark.parametrize("by", ["time", "value-date"])
def test_a_page_of_a_statement_reads_only_the_holds_of_its_lines(web, bank, monkeypatch, by):
    bank.create_account(f"wallet:{by}", initial_balance=100)
    for number in range(6):
        bank.capture(bank.hold(f"wallet:{by}", "shop", 1, tx_id=f"{by}-{number}", memo=f"Cake {number}"))
    asked, read_rows = [], RowCache.read_rows

    async def recording(cache, ids):
        asked.extend(ids := [*ids])
        await read_rows(cache, ids)

    monkeypatch.setattr(RowCache, "read_rows", recording)
    monkeypatch.setattr(statement, "LINES", 2)
    page = read(web, "/statement", id=f"wallet:{by}", by=by, page=2, **ALWAYS)
    assert re.findall(r"Cake \d", page) == ["Cake 1", "Cake 2"]
    assert sorted(asked) == [f"{by}-1", f"{by}-2"]


CONVERTED = ["(5)", "50%", "$5", "2026-11-05T10:00:00", "5 €", "CHF 5", "5-", "5 ", "5 pm", "Thu 11/5/2026", " true"]
CONVERTED += ["4000:1", "Nov 5, 2026 10:00 AM", "R$ 5", "5 kr", "1 E5", "12:", "(10:30)", "11/30/2026  10:00"]
KEPT = ["1042", "Rent 5", "INV-8", "t1", "7#2", "May", "50% off", "01a29594-2207-7dcf-953c-15a64d9fbe88"]
KEPT += ["maria:1", "R-1042", "RM-44", "R1", "sat-1", "Monthly 11/2026", "2026-000123", "EUR-1", "5 EUR"]


def test_a_download_marks_each_text_that_a_spreadsheet_would_convert(web, bank):
    bank.create_account("wallet:texts", initial_balance=100)
    for text in CONVERTED + KEPT:
        bank.transfer("wallet:texts", "shop", 1, memo=text, reference=text)
    lines = records_of(web.get("/statement.csv", params={"id": "wallet:texts", **ALWAYS}).text)[2:-1]
    expected = [f"'{text}" for text in CONVERTED] + KEPT
    assert [line["memo"] for line in lines] == [line["reference"] for line in lines] == expected


@pytest.mark.parametrize("path", ["/turnover", "/balance-sheet", "/income-statement"])
def test_downloads_in_two_currencies_have_two_names(web, path):
    for code in ("EUR", "USD"):
        download = follow(web, web.get(path, params={"currency": code}), "Download CSV")
        assert f"_{code}_" in download.headers["content-disposition"]


def menu_of(page):
    return {text.rpartition(">")[2]: address for address, text in links(page) if text.startswith("<svg")}


def test_the_menu_keeps_the_period_and_the_currency_among_the_books(web):
    chosen = "from=2190-03-01&to=2190-03-31&timezone=Asia%2FTokyo&by=time&currency=USD"
    page = web.get(f"/turnover?{chosen}&prefix=cards&at_index=5")
    for name in ("Totals", "Balance sheet", "Income statement", "Trial balance"):
        assert menu_of(page)[name].partition("?")[2] == chosen
        page = web.get(menu_of(page)[name])
        assert text_of(page).count(name)
    assert menu_of(page)["Payments"] == "/payments"
    assert menu_of(web.get("/payments?from=2190-03-01"))["Trial balance"] == "/turnover"


@pytest.mark.parametrize("address", ["/turnover?from=2190-03-01&to=2190-02-01", "/balance-sheet?currency=XXX"])
def test_the_menu_of_an_error_does_not_keep_its_cause(web, address):
    page = web.get(address)
    assert page.status_code == 422
    assert menu_of(page)["Income statement"] == "/income-statement"


def test_a_page_past_the_end_of_a_statement_leads_back_to_its_lines(web):
    page = web.get("/statement", params={"id": "wallet:eva", "page": 100, **ALWAYS})
    assert "did not change" not in text_of(page)
    assert "Bakery Korn" in text_of(follow(web, page, "Go to its first page"))
    assert "did not change" in read(web, "/statement", id="wallet:eva", page=100, to="2200-12-31")


@pytest.mark.parametrize(("code", "named"), [("USD", []), ("EUR", ["stray:EUR"]), ("JPY", ["stray:JPY"])])
def test_a_report_warns_only_of_the_unmapped_accounts_in_its_currency(web, bank, folder, tmp_path, code, named):
    chart = tmp_path / "chart.toml"
    chart.write_text("[accounts]\n" + "".join(f"'{name}' = {[*ids]}\n" for name, ids in CHART.classes.items()))
    flags = ("--month", "2200-01", "--chart", str(chart), "--data", str(folder))
    with warnings.catch_warnings(record=True, action="always") as caught:
        report = books.income_statement(bank, CHART, "2200-01", currency=code)
    assert report.to_dict().get("unmatched_accounts", []) == named
    for said in (
        " ".join(str(warning.message) for warning in caught),
        read(web, "/balance-sheet", currency=code),
        bankctl("report", "balance-sheet", "--currency", code, *flags).err,
    ):
        assert re.findall(r"no class for (.*?) \(", said) == named
    assert "no class for stray:EUR, stray:JPY" in bankctl("report", "balance-sheet", *flags).err


def test_unmapped_accounts_are_counted_if_those_of_another_currency_hide_their_names():
    with open_bank(":memory:") as bank:
        bank.add_currency("USD", exponent=2)
        bank.submit([*map(legs.open, "abcdefghij"), legs.open("z", currency="USD")])
        with pytest.warns(books.UnmappedWarning, match=r"no class for 1 account \("):
            books.balance_sheet(bank, CHART, "2200-01", currency="USD")

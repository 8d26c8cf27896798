"""Statements, reports and their downloads answer the questions of finance."""

import csv

import pytest

from bankd import NO_FLOOR, books, legs, open_bank
from tests.bankctl.harness import bankctl
from tests.web.console.browsing import console, follow, text_of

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
    with console(folder, anonymous="read", chart=CHART) as web:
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

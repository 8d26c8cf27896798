"""A bank whose accounts are all in a named currency with nine decimals, and whose customers have several accounts."""

import re

import pytest

from bankd import NO_FLOOR, books, legs, open_bank
from bankd.web.console import finding, notation
from tests.web.console.browsing import console, follow, lines, read, text_of
from tests.web.everyone import READERS

pytestmark = pytest.mark.slow

CHART = books.Chart({"Assets:Cash": ["cards"], "Liabilities:Credit": ["wallet:*"], "Income:Sales": ["shop", "fees"]})
ONE = 10**9


def fill(bank):
    bank.add_currency("USD", exponent=9)
    bank.add_currency("JPY", exponent=0)
    names = ["wallet:ann:paid", "wallet:ann:promo", "wallet:joanna", "shop", "fees"]
    bank.submit(
        [legs.open("cards", currency="USD", floor=NO_FLOOR), *(legs.open(one, currency="USD") for one in names)]
    )
    bank.transfer("cards", "wallet:ann:paid", 500 * ONE, currency="USD", tx_id="top-up")
    bank.transfer("cards", "wallet:joanna", 7 * ONE, currency="USD", tx_id="other")
    parts = {"fees": 9 * ONE, "shop": 120 * ONE + ONE // 8}
    bank.submit([legs.transfer("wallet:ann:paid", *part, currency="USD") for part in parts.items()], tx_id="order")


@pytest.fixture(scope="module")
def web(tmp_path_factory):
    folder = tmp_path_factory.mktemp("named")
    with open_bank(folder) as bank:
        fill(bank)
    with console(folder, **READERS, chart=CHART) as web:
        yield web


@pytest.mark.parametrize("report", ["balance-sheet", "income-statement"])
def test_reports_take_the_currency_in_use(web, report):
    assert "129.125 " in read(web, f"/{report}")
    assert "<option selected>USD" in web.get(f"/{report}").text
    assert "129.125000000" in web.get(f"/{report}.csv").text
    assert web.get(f"/v1/{report}?since=2020-01-01&until=2200-01-01").json()["currency"] == "USD"
    assert "129.125" not in read(web, f"/{report}", currency="default")


def test_the_overview_leaves_out_the_unused_default_currency(web):
    assert re.findall(r"Balances above 0 (\S+ \S+)", read(web, "/")) == ["507.00 USD"]


def test_reports_ask_if_several_named_currencies_are_in_use(tmp_path):
    with open_bank(tmp_path) as bank:
        fill(bank)
        assert books.balance_sheet(bank, CHART, until="2200-01-01").currency.code == "USD"
        assert books.balance_sheet(bank, CHART, until="2200-01-01", currency="").currency.is_default
        bank.create_account("wallet:yen", currency="JPY")
        with pytest.raises(ValueError, match="several currencies"):
            books.balance_sheet(bank, CHART, until="2200-01-01")
    with console(tmp_path, **READERS, chart=CHART) as web:
        assert "129.125" in text_of(follow(web, web.get("/balance-sheet"), "USD"))
        assert "several currencies" in read(web, "/balance-sheet.csv", 422)
        assert web.get("/v1/balance-sheet?until=2200-01-01").status_code == 422


@pytest.mark.parametrize(
    "path", ["/accounts", "/payments", "/turnover", "/statement?id=wallet:ann:paid", "/transaction?id=order"]
)
def test_a_column_has_the_decimals_that_its_longest_amount_needs(web, path):
    cells = re.findall(r'<td class="num key.*?</td>', web.get(path).text, re.DOTALL)
    assert {len(found) for cell in cells if "USD" in cell for found in re.findall(r"\d\.(\d+)", cell)} == {3}


def test_the_legs_below_a_line_have_the_same_decimals(web):
    assert re.findall(r'<span class="num">(\S+)', web.get("/payments").text) == ["9.000", "120.125"]


def test_only_zeros_of_unusual_currencies_are_dropped():
    assert [notation.number(*one) for one in [(ONE, 9), (1, 9), (1000, 3), (5, 0)]] == [
        "1.00",
        "0.000000001",
        "1.000",
        "5",
    ]


def test_a_line_names_the_account_that_got_the_most(web):
    assert "→ shop and 1 more" in read(web, "/payments")
    assert "to shop and 1 more" in read(web, "/account", id="wallet:ann:paid")


@pytest.mark.parametrize("text", ["ann", "Ann"])
def test_a_name_finds_the_accounts_of_a_customer(web, text):
    for found in (read(web, "/search", q=text), read(web, "/accounts", name=text)):
        assert re.findall(r"(wallet:\S+) Open", found) == ["wallet:ann:paid", "wallet:ann:promo"]


def test_a_name_is_found_where_the_scan_runs_out_of_time(web, monkeypatch):
    monkeypatch.setattr(finding, "SEARCH_S", 0)
    monkeypatch.setattr(finding, "SCAN_BATCH_ROWS", 1)
    assert "wallet:ann:promo" in read(web, "/search", q="ann")


def test_a_prefix_has_its_totals_accounts_and_payments(web):
    page = follow(web, web.get("/account?id=wallet:ann:paid"), "<bdi>wallet:ann:</bdi>…")
    assert "Balance 370.875 USD Held 0.00 USD Available 370.875 USD Accounts in USD 2" in text_of(page)
    assert "wallet:ann:promo" in text_of(page)
    assert [tx_id for tx_id, _ in lines(page)] == ["order", "top-up"]
    assert "No account begins with this" in read(web, "/prefix", id="nobody")


def test_the_turnover_leaves_out_the_unused_default_currency(web):
    assert "Entries Closing Total of 6 accounts in USD" in read(web, "/turnover")
    assert "@opening" not in read(web, "/turnover")


def test_one_currency_adds_no_zeros_to_another(tmp_path):
    with open_bank(tmp_path) as bank:
        fill(bank)
        bank.add_currency("ETH", exponent=9)
        bank.submit([legs.open(name, currency="ETH", floor=NO_FLOOR) for name in ("wallet:joanna:eth", "mint")])
        bank.transfer("mint", "wallet:joanna:eth", 1, currency="ETH")
    with console(tmp_path, **READERS) as web:
        assert set(re.findall(r"7\.0+ USD", read(web, "/prefix", id="wallet:joanna"))) == {"7.00 USD"}

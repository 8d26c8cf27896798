"""Beancount finds in a journal the income of its period, the equity of the balance sheet, and the main currency."""

from datetime import date
from decimal import Decimal
from io import BytesIO, StringIO, TextIOWrapper

import pytest
from beancount import loader

from bankctl.cli import run
from bankctl.printing.output import Host
from bankd.books import Chart, journal
from bankd.client import NO_FLOOR, legs
from bankd.errors import Exit
from tests.books.export.banks import Books
from tests.books.journals import totals_of_beancount
from tests.core.ledger.bank import create

CLASSES = {"Assets:Bank": ["ext*"], "Income:Fees": ["fees*"], "Expenses:Rent": ["rent"]}


@pytest.mark.parametrize(
    ("kept_in", "equity"),
    [
        ("Equity:Kept", {"Equity:Earnings": -50, "Equity:Kept": -3}),
        ("Equity:Earnings", {"Equity:Earnings": -53}),
        ("Equity:Earnings:2019", {"Equity:Earnings": -50, "Equity:Earnings:2019": -3}),
    ],
)
def test_earlier_earnings_are_brought_forward_as_equity(bank, kept_in, equity):
    bank.submit(
        [legs.open("ext", floor=NO_FLOOR), legs.open("rent", floor=NO_FLOOR), *map(legs.open, ["fees", "kept"])]
    )
    earlier = [
        legs.transfer("ext", "fees", 70_00),
        legs.transfer("rent", "ext", 20_00),
        legs.transfer("ext", "kept", 3_00),
    ]
    bank.submit(earlier, value_date="2020-10-31")
    bank.transfer("ext", "fees", 5_00, value_date="2020-11-01")
    bank.transfer("ext", "fees", 4_00, value_date="2021-12-01")  # in the second part that is read
    text = journal(bank, Chart({**CLASSES, kept_in: ["kept"]}), since=date(2020, 11, 1), until=date(2022, 1, 1))
    assert totals_of_beancount(text) == {"NO-CODE": {"Assets:Bank": Decimal(62), "Income:Fees": Decimal(-9), **equity}}


@pytest.mark.parametrize(("paid_in", "operating"), [(["CHF", "EUR"], ["EUR"]), (["CHF"], ["CHF"]), ([], [])])
def test_operating_currency_is_the_default_one_if_that_has_an_entry(bank, paid_in, operating):
    bank.add_currency("EUR", exponent=2, default=True)
    bank.add_currency("CHF", exponent=2)
    for code in ("CHF", "EUR"):
        bank.submit([legs.open(f"ext:{code}", currency=code, floor=NO_FLOOR), legs.open(f"fees:{code}", currency=code)])
    for code in paid_in:
        bank.transfer(f"ext:{code}", f"fees:{code}", 1, currency=code, value_date="2020-11-02")
    _, errors, options = loader.load_string(journal(bank, Chart(CLASSES), "2020-11"))
    assert (errors, options["operating_currency"]) == ([], operating)


@pytest.mark.parametrize("encoding", ["ascii", "cp1252"])
def test_journal_is_utf8_whatever_the_terminal_is(tmp_path, encoding):
    chart = tmp_path / "chart.toml"
    chart.write_text('[accounts]\n"Income:Gebühren:売上" = ["fees"]\n', encoding="utf-8")
    stdout = TextIOWrapper(BytesIO(), encoding=encoding, errors="backslashreplace")
    with Books([[create("fees", 5)]]).nodes() as [server]:
        words = ["report", "journal", "--month", "2026-11", "--chart", str(chart), "--endpoints", server.address]
        assert run(words, Host(BytesIO(), stdout, StringIO(), {})) is Exit.OK
    assert 'class: "Income:Gebühren:売上"'.encode() in stdout.buffer.getvalue()

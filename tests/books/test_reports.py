"""Reports agree with DuckDB on the export, beancount accepts the journal, and the page shows what is printed."""

import csv
import inspect
import re
import subprocess
import sys
from collections import Counter
from datetime import date
from decimal import Decimal
from pathlib import Path

import pytest
from beancount import loader

from bankd.books import Chart, ChartInvalid, UnmappedWarning, balance_sheet, income_statement, journal
from bankd.books.beancount import account_names, journal_text
from bankd.books.reports import make_balance_sheet
from bankd.client import NO_FLOOR, legs
from bankd.errors import Exit
from bankd.types import DEFAULT_CURRENCY
from tests.bankctl.harness import bankctl
from tests.books.export.random_books import RandomBooks, day, questions, served
from tests.books.journals import totals_of_beancount

AWKWARD = 'Assets:bank "Zürich" \\ 7%'
CLASSES = {
    AWKWARD: ["ext", "yen:a"],
    "Assets": ["big:a"],
    "Liabilities:Wallets": ["w:*"],
    "Liabilities:Wallets:ones": ["w:1*"],
    "Liabilities:Wallets:Ones": ["w:13"],
    "Income:売上": ["w:2*", "yen:b"],
    "Expenses:ßpesen": ["w:3*"],
}
CHANGES = f"""
    WITH paid AS (
        SELECT *, coalesce(CASE WHEN $dated THEN value_date END, timezone($zone, time)::DATE) AS day
        FROM history WHERE ok AND amount > 0 AND log_index <= $index AND coalesce(currency, '') = $currency
    ), sides AS (
        SELECT target AS account, amount::HUGEINT AS change, day FROM paid
        UNION ALL SELECT source, -amount::HUGEINT, day FROM paid
    )
    SELECT CASE WHEN account IN ('ext', 'yen:a') THEN '{AWKWARD}' WHEN account = 'big:a' THEN 'Assets'
        WHEN account = 'w:13' THEN 'Liabilities:Wallets:Ones' WHEN account LIKE 'w:1%' THEN 'Liabilities:Wallets:ones'
        WHEN account LIKE 'w:2%' OR account = 'yen:b' THEN 'Income:売上' WHEN account LIKE 'w:3%' THEN 'Expenses:ßpesen'
        WHEN account LIKE 'w:%' THEN 'Liabilities:Wallets' WHEN account = '@opening' THEN 'Equity:Opening'
        ELSE 'Unmapped' END, sum(change)
    FROM sides WHERE day >= $since AND day < $until GROUP BY ALL"""


def changes(sql, period, index, currency, since, until):
    """What each class received, less what it paid."""
    given = {"dated": period["by"] == "value-date", "zone": str(period["timezone"]), "index": index}
    return Counter(
        dict(sql.execute(CHANGES, given | {"currency": currency, "since": since, "until": until}).fetchall())
    )


def below(amounts, *sections):
    return sum(amount for name, amount in amounts.items() if f"{name}:".startswith(tuple(f"{s}:" for s in sections)))


@pytest.mark.tools
@pytest.mark.filterwarnings("ignore::bankd.books.UnmappedWarning")
@pytest.mark.filterwarnings("ignore:.*opening balance")  # Random books date payments before their accounts.
@pytest.mark.parametrize(("seed", "file_rows", "main"), [(1, 0, ""), (2, 16, ""), (1, 0, "EUR")])
def test_reports_and_beancount_agree_with_duckdb(seed, file_rows, main, tmp_path):
    books, chart = RandomBooks(seed, file_rows=file_rows, rows_of_entry=3, code=main), Chart(CLASSES)
    with served(books, tmp_path / "export") as (bank, sql):
        for number, (period, at_index) in enumerate(questions(books, 6)):
            since, until, code = period["since"], period["until"], (main, main, "JPY")[(number + seed) % 3]
            asked = {**period, "at_index": at_index}
            sheet = balance_sheet(bank, chart, currency=code, compare=True, **asked)
            income = income_statement(bank, chart, currency=code, compare=True, **asked)
            index = sheet.turnover.index
            for previous, (first, end) in enumerate([(since, until), (since - (until - since), since)]):
                balances = changes(sql, period, index, code, date.min, end)
                moved = changes(sql, period, index, code, first, end)
                expected = {
                    "Assets": -below(balances, "Assets"),
                    AWKWARD: -balances[AWKWARD],
                    "Liabilities:Wallets": below(balances, "Liabilities"),
                    "Liabilities:Wallets:ones": balances["Liabilities:Wallets:ones"],
                    "Equity:Earnings": below(balances, "Income", "Expenses"),
                    "Equity": below(balances, "Income", "Expenses", "Equity"),
                    "Unmapped": balances["Unmapped"],
                    "Liabilities and equity": -below(balances, "Assets"),
                }
                assert {name: sheet.total(name, previous=previous) for name in expected} == expected
                expected = {
                    "Income": moved["Income:売上"],
                    "Expenses": -moved["Expenses:ßpesen"],
                    "Net income": below(moved, "Income", "Expenses"),
                    "Unmapped": moved["Unmapped"],
                }
                assert {name: income.total(name, previous=previous) for name in expected} == expected
            if since < until:
                found = totals_of_beancount(journal(bank, chart, **asked))
                for code, exponent in [(main, 2), ("JPY", 0)]:
                    balances = changes(sql, period, index, code, date.min, until)
                    before = changes(sql, period, index, code, date.min, since)
                    for name in ("Income:売上", "Expenses:ßpesen"):
                        balances[name] -= before[name]
                        balances["Equity:Earnings"] += before[name]
                    turned = {name: Decimal(-amount).scaleb(-exponent) for name, amount in balances.items() if amount}
                    assert found.get(code or "NO-CODE", {}) == turned


@pytest.mark.tools
def test_bean_check_accepts_a_journal_of_two_years_and_notices_one_wrong_cent(tmp_path):
    chart, file = tmp_path / "chart.toml", tmp_path / "books.beancount"
    chart.write_text("[accounts]\n" + "".join(f"'{name}' = {patterns}\n" for name, patterns in CLASSES.items()))
    with RandomBooks(3, file_rows=16, rows_of_entry=3).nodes() as [server]:
        period = ("--since", "2025-11-10", "--until", "2027-11-10", "--endpoints", server.address)
        ran = bankctl("report", "journal", "--chart", str(chart), *period)
    assert (ran.exit, "no class for big:b " in ran.err) == (Exit.OK, True), ran.err
    assert {"2026-11-11", "2027-11-10"} == set(re.findall(r"^(\S+) balance", ran.out, re.MULTILINE))
    file.write_text(ran.out)
    checked = subprocess.run([Path(sys.executable).with_name("bean-check"), file], capture_output=True, text=True)
    assert (checked.returncode, checked.stdout + checked.stderr) == (0, "")
    wrong = re.sub(r"(\S+)(?= ~ 0 NO-CODE)", lambda found: str(Decimal(found[1]) + Decimal("0.01")), ran.out, count=1)
    assert "Balance failed" in loader.load_string(wrong)[1][0].message


def test_names_that_beancount_would_refuse_or_confuse_are_adapted():
    classes = ["Assets", "Assets:Other", "Income:a b", "Income:A-b", "Income:€", "Equity:Unmapped"]
    assert [*account_names(classes).values()] == [
        "Assets:Other", "Assets:Other-2", "Income:A-b", "Income:A-b-2", "Income:X", "Equity:Unmapped",
        "Equity:Unmapped-2",
    ]  # fmt: skip


CHART = Chart({"Assets:Bank": ["ext"], "Income:Fees": ["fees"], "Liabilities:Wallets": ["w:*"]})
SETUP = [legs.open("ext", floor=NO_FLOOR), legs.open("fees"), legs.open("w:ann")]


@pytest.mark.parametrize(
    ("period", "headings", "before"),
    [
        ({"month": "2026-03"}, ("2026-03", "2026-02"), 2),
        (
            {"since": date(2026, 4, 1), "until": date(2026, 7, 1)},
            ("2026-04-01 to 2026-06-30", "2026-01-01 to 2026-03-31"),
            7,
        ),
        (
            {"since": date(2026, 3, 2), "until": date(2026, 3, 4)},
            ("2026-03-02 to 2026-03-03", "2026-02-28 to 2026-03-01"),
            6,
        ),
    ],
)
def test_period_before_has_as_many_months_or_days(bank, period, headings, before):
    bank.submit(SETUP)
    for amount, dated in [(8, "2025-12-31"), (1, "2026-01-01"), (2, "2026-02-28"), (4, "2026-03-01")]:
        bank.transfer("ext", "fees", amount, value_date=dated)
    report = income_statement(bank, CHART, compare=True, **period)
    assert (report.headings, report.total("Income", previous=True)) == (headings, before)


def test_accounts_without_a_class_are_named_in_a_warning(bank):
    bank.submit([*SETUP, *map(legs.open, "abcde"), legs.transfer("ext", "a", 5)])
    with pytest.warns(UnmappedWarning, match="no class for a, b, c and 2 more"):
        sheet = balance_sheet(bank, CHART, until=date(2200, 1, 1))
    assert [sheet.total(name) for name in ("Assets", "Unmapped", "Liabilities and equity")] == [5, 5, 5]


REPORTS = pytest.mark.parametrize("report", [balance_sheet, income_statement, journal])


@REPORTS
def test_warning_names_the_line_that_asks_for_the_report(bank, report):
    bank.submit([*SETUP, legs.open("a"), legs.transfer("ext", "a", 5)], value_date="2020-11-05")
    with pytest.warns(UnmappedWarning) as caught:
        _, line = report(bank, CHART, "2020-11"), inspect.currentframe().f_lineno
    assert [(one.filename, one.lineno) for one in caught] == [(__file__, line)]


@REPORTS
async def test_warning_names_that_line_also_if_the_report_is_awaited_elsewhere(async_bank, report):
    await async_bank.submit([*SETUP, legs.open("a"), legs.transfer("ext", "a", 5)], value_date="2020-11-05")
    pending, line = report(async_bank, CHART, "2020-11"), inspect.currentframe().f_lineno
    with pytest.warns(UnmappedWarning) as caught:
        await pending
    assert [(one.filename, one.lineno) for one in caught] == [(__file__, line)]


@REPORTS
def test_chart_may_be_the_path_of_its_file(bank, report, tmp_path):
    bank.submit([*SETUP, legs.transfer("ext", "fees", 5)], value_date="2020-11-05")
    file = tmp_path / "chart.toml"
    file.write_text("[accounts]\n" + "".join(f"'{name}' = {list(ids)}\n" for name, ids in CHART.classes.items()))
    assert report(bank, file, "2020-11") == report(bank, str(file), "2020-11") == report(bank, CHART, "2020-11")
    with pytest.raises(ChartInvalid, match="cannot be read"):
        report(bank, tmp_path / "missing.toml", "2020-11")
    with pytest.raises(TypeError, match="chart must be a Chart, or the path of its file, not dict"):
        report(bank, CHART.classes, "2020-11")


def test_accounts_of_a_tenant_are_balanced_by_a_line_for_all_others(bank):
    bank.submit([*SETUP, legs.transfer("ext", "w:ann", 500)], value_date="2026-11-05")
    seen = bank.turnover("2026-11", prefix="w:", groups=CHART.groups, daily=True)
    sheet = make_balance_sheet(CHART, seen, DEFAULT_CURRENCY, compare=False)
    assert [sheet.total(name) for name in ("Liabilities", "Equity:Outside", "Liabilities and equity")] == [500, -500, 0]
    totals = {"Liabilities:Wallets": Decimal(-5), "Equity:Outside": Decimal(5)}
    assert totals_of_beancount(journal_text(CHART, [seen])) == {"NO-CODE": totals}


@pytest.mark.parametrize(
    ("call", "error", "said"),
    [
        (lambda bank: balance_sheet(bank, CHART), ValueError, "needs a month"),
        (lambda bank: balance_sheet(bank, CHART, "2026-11", currency="JPY"), ValueError, "no currency 'JPY'"),
        (lambda bank: balance_sheet(bank, CHART, until=day(0), compare=True), ValueError, "compare needs"),
        (lambda bank: income_statement(bank, CHART, since=day(0), compare=True), ValueError, "compare needs"),
        (lambda bank: journal(bank, CHART, since=day(0)), ValueError, "needs a period with an end"),
        (lambda bank: journal(bank, CHART, since=day(0), until=day(0)), ValueError, "at least one day"),
        (lambda bank: balance_sheet(bank, CHART, "2026-11", curency="JPY"), TypeError, "curency"),
        (lambda bank: balance_sheet(bank, CHART, "2026-11").total("Income"), KeyError, "no class 'Income'"),
        (lambda bank: balance_sheet(bank, CHART, "2026-11").total("Assets", previous=True), ValueError, "compare=True"),
    ],
)
def test_question_without_an_answer_is_refused(bank, call, error, said):
    with pytest.raises(error, match=said):
        call(bank)


async def test_async_client_gets_the_same_reports(async_bank):
    await async_bank.submit([*SETUP, legs.transfer("ext", "fees", 5)], value_date="2026-11-05")
    assert (await income_statement(async_bank, CHART, "2026-11")).total("Income:Fees") == 5
    assert (await balance_sheet(async_bank, CHART, "2026-11")).to_dict()["headings"] == ["2026-11-30"]
    assert "Income:Fees" in await journal(async_bank, CHART, "2026-11")


@pytest.mark.parametrize("command", ["report turnover --month 2026-11", "account list", "history --text rent -o json"])
def test_prefix_that_is_written_like_a_pattern_of_a_chart_is_explained(command):
    with RandomBooks(1, file_rows=0, rows_of_entry=3).nodes() as [server]:
        ran = bankctl(*command.split(), "--prefix", "w:*", "--endpoints", server.address)
    assert ran.err.count("takes no *") == 1


@pytest.mark.slow
def test_bankctl_prints_each_currency_on_its_own_as_csv_and_json(tmp_path):
    chart = tmp_path / "chart.toml"
    chart.write_text('[accounts]\n"Income:=Fees" = ["w:*", "yen:b"]\n"Assets:Rest" = ["*"]\n')
    with RandomBooks(1, file_rows=0, rows_of_entry=3).nodes() as [server]:
        command = ("report", "income", "--month", "2026-11", "--chart", str(chart), "--endpoints", server.address)
        rows, found = list(csv.DictReader(bankctl(*command, "-o", "csv").lines)), bankctl(*command, "-o", "json").json
        only_yen, unknown = bankctl(*command, "--currency", "JPY"), bankctl(*command, "--currency", "CHF")
    fees = [(row["title"], row["currency"], Decimal(row["amount"])) for row in rows if row["kind"] == "class"]
    cents, yen = [int(line["amount"]) for line in found["lines"] if line["kind"] == "class"]
    assert fees == [("'=Fees", "", Decimal(cents).scaleb(-2)), ("'=Fees", "JPY", yen)]
    assert (found["timezone"], found["by"], int(found["index"]) > 60) == ("UTC", "value-date", True)
    assert re.findall("^Income statement.*", only_yen.out, re.MULTILINE) == ["Income statement in JPY"]
    assert (unknown.exit, "no currency 'CHF'" in unknown.err) == (Exit.USAGE, True)

"""The warnings about opening balances that count too late, or with the sign of a debt."""

import re
from datetime import date
from itertools import product

import pytest

from bankd import NO_FLOOR, SyncBankClient, legs
from bankd.books import Chart, balance_sheet, income_statement, journal
from bankd.core.ledger.commands import CreateAccount, Transaction
from bankd.errors import AccountNotFound, Exit
from tests.ages import AGES
from tests.bankctl.harness import bankctl
from tests.books.export.banks import DAY_NS, NOVEMBER_NS, Books
from tests.storage.replica.shop import leg, pay, submit
from tests.web.conftest import TOKENS, secured_node
from tests.web.console.browsing import console, read

CLASSES = {"Assets:Bank": ["acme:giro*"], "Liabilities": ["acme:m*", "m*"], "Equity": ["equity"], "Income": ["*"]}
CHART = Chart(CLASSES)
LATE = "lack the opening balance of acme:m1:"
NEGATIVE = "may have made the asset acme:giro negative"

# Each member is opened on the 15th of a month, and pays 30 or gets it on the 3rd of other months.
MONTHS = [11, 12]
PAYMENTS = [[], [(10, 30)], [(11, 30)], [(12, 30)], [(10, -30)], [(10, 30), (10, -30)], [(10, 5000)]]
MEMBERS = {f"m{number:02}": member for number, member in enumerate(product(MONTHS, [0, 100], PAYMENTS))}


@pytest.fixture(scope="module", params=AGES)
def members(request):
    books = Books(spilled=request.param == "old")

    def record(day, *commands):
        books.ledger.apply(books.ledger.applied_index + 1, NOVEMBER_NS + day * DAY_NS, commands)

    record(0, submit(Transaction("setup", [leg("open", "dues", floor=NO_FLOOR)])))
    for month, day in (11, 14), (12, 44):
        record(
            day, *(CreateAccount(name, initial) for name, (opened, initial, _) in MEMBERS.items() if opened == month)
        )
    for name, (_, _, payments) in MEMBERS.items():
        for number, (month, amount) in enumerate(sorted(payments, key=lambda payment: payment[1])):
            move = pay(name, "dues", amount) if amount > 0 else pay("dues", name, -amount)
            record(70, submit(Transaction(f"{name}-{number}", [move], {"value_date": f"2026-{month}-03"})))
    books.add()
    with books.nodes() as [server], SyncBankClient(server.address) as bank:
        yield bank


def is_late(name, month):
    """Whether a payment counts by the end of a month, and an opening balance does not. That of 5000 is refused."""
    opened, initial, payments = MEMBERS[name]
    return initial > 0 and opened > month and any(dated <= month and amount < 5000 for dated, amount in payments)


@pytest.mark.parametrize("month", [9, 10, 11, 12])
def test_exactly_the_accounts_with_a_counted_payment_and_an_uncounted_opening_balance_are_named(members, month):
    late = tuple(name for name in MEMBERS if is_late(name, month))
    assert len(late) == {9: 0, 10: 6, 11: 4, 12: 0}[month]
    since, until = date(2026, month, 1), date(2026 + month // 12, month % 12 + 1, 1)
    assert members.turnover(since=since, until=until).late_openings == late
    assert members.trial_balance(at=until, by="value-date").late_openings == late
    assert members.turnover(since=since, until=until, by="time").late_openings == ()
    assert members.turnover(since=since, until=until, prefix="m1").late_openings == tuple(
        n for n in late if n[1] == "1"
    )
    for name in MEMBERS:
        try:
            assert members.get_balance_at(name, at=until, by="value-date").late_openings == (name,) * (name in late)
        except AccountNotFound:
            assert name not in late
        try:
            statement = members.statement(name, since=since, until=until, by="value-date")
        except AccountNotFound:  # There is no statement if the earlier payments add up to 0.
            assert name not in late or len(MEMBERS[name][2]) == 2
        else:
            assert statement.late_openings == (name,) * (name in late)


def start_wrongly(bank):
    """The member and the account at the bank are opened with 100.00 each, and dues of 30.00 are dated back."""
    for account in "acme:m1", "acme:giro":
        bank.create_account(account, initial_balance=100_00)
    bank.submit([legs.open("acme:dues"), legs.open("acme:giro2", floor=NO_FLOOR), legs.open("equity", floor=NO_FLOOR)])
    bank.transfer("acme:m1", "acme:dues", 30_00, value_date="2020-11-03")
    bank.transfer("acme:giro2", "equity", 900_00, value_date="2020-10-31")  # So the class is no negative asset.


@pytest.mark.parametrize("report", [balance_sheet, income_statement, journal])
def test_a_report_warns_in_python(bank, report):
    start_wrongly(bank)
    with pytest.warns(UserWarning, match=LATE) as caught:
        report(bank, CHART, "2020-11")
    assert [one.filename for one in caught] == [__file__]
    report(bank, CHART, "2020-10")  # A warning would fail the test.
    report(bank, CHART, "2020-11", by="time")


def test_the_repair_in_the_manual_gives_the_right_figures_and_ends_the_warning_of_an_asset(bank):
    start_wrongly(bank)
    with pytest.warns(UserWarning, match=NEGATIVE):
        assert balance_sheet(bank, CHART, until="2200-01-01").negative_assets == ("acme:giro",)
    bank.update_account("acme:giro", floor=NO_FLOOR)
    bank.submit([legs.transfer("acme:giro", "equity", 100_00), legs.transfer("equity", "acme:m1", 100_00)],
                value_date="2020-10-31")  # fmt: skip
    bank.submit([legs.transfer(account, "equity", 100_00) for account in ("acme:giro", "acme:m1")])
    with pytest.warns(UserWarning, match="lack the opening balance"):
        then = balance_sheet(bank, CHART, "2020-11")
    for sheet in then, balance_sheet(bank, CHART, until="2200-01-01"):
        assert (sheet.total("Assets"), sheet.total("Liabilities")) == (1000_00, 70_00)


def test_an_overdraft_is_no_mistake_and_other_currencies_and_labels_get_no_warning(bank):
    bank.submit([legs.open("acme:giro3"), legs.open("loan", floor=NO_FLOOR), legs.transfer("loan", "acme:giro3", 5)])
    assert balance_sheet(bank, CHART, until="2200-01-01").negative_assets == ()
    start_wrongly(bank)
    bank.add_currency("JPY", exponent=0)
    for until in "2020-12-01", "2200-01-01":
        sheet = balance_sheet(bank, CHART, until=until, currency="JPY")
        assert (sheet.late_openings, sheet.negative_assets) == ((), ())
    bank.update_account("acme:m1", labels={"kind": "member"})
    bank.update_account("acme:dues", labels={"kind": "income"})
    for kind, late in ("member", ("acme:m1",)), ("income", ()):
        assert bank.trial_balance(at=date(2020, 12, 1), by="value-date", labels={"kind": kind}).late_openings == late


def test_only_the_first_ten_accounts_are_named(bank):
    bank.create_account("dues")
    for number in reversed(range(12)):
        bank.create_account(f"m{number:02}", initial_balance=5)
        bank.transfer(f"m{number:02}", "dues", 1, value_date="2020-11-03")
    with pytest.warns(UserWarning, match="of m00, m01, m02 and others:"):
        assert balance_sheet(bank, CHART, "2020-11").late_openings == tuple(f"m{number:02}" for number in range(10))


@pytest.mark.slow
def test_every_door_warns_and_a_tenant_learns_only_of_its_own_accounts(age, tmp_path):
    chart = tmp_path / "chart.toml"
    chart.write_text("[accounts]\n" + "".join(f"'{name}' = {ids}\n" for name, ids in CLASSES.items()))
    with secured_node(tmp_path) as url:
        with SyncBankClient.from_url(url, token=TOKENS["admin"]) as bank:
            bank.create_account("m-other", initial_balance=5)
            start_wrongly(bank)
            bank.transfer("m-other", "equity", 1, value_date="2020-11-03")
            assert bank.turnover("2020-11").late_openings == ("acme:m1", "m-other")
        check_commands(url, chart)
        with console(url, "acme", chart=CHART) as web:
            check_pages_and_routes(web)


def check_commands(url, chart):
    def warnings(command):
        ran = bankctl(*command.split(), environ={"BANKCTL_ENDPOINTS": url, "BANKCTL_TOKEN": TOKENS["acme"]})
        assert ran.exit == Exit.OK, ran.err
        return re.findall(f"{LATE}|{NEGATIVE}", ran.err)

    for command in (
        *(f"report {name} --month 2020-11 --chart {chart}" for name in ("balance-sheet", "income", "journal")),
        "report turnover --month 2020-11",
        "statement acme:m1 --month 2020-11 --by value-date",
        "balance acme:m1 --at 2020-12-01 --by value-date",
        "account list --at 2020-12-01 --by value-date",
        "account list --at 2020-12-01 --by value-date --sum -o json",
    ):
        assert warnings(command) == [LATE], command
    assert warnings(f"report balance-sheet --until 2200-01-01 --chart {chart}") == [NEGATIVE]
    assert warnings(f"report income --since 2020-01-01 --chart {chart}") == []


def check_pages_and_routes(web):
    november = {"from": "2020-11-01", "to": "2020-11-30"}
    for page in "/balance-sheet", "/income-statement", "/turnover":
        assert LATE in read(web, page, **november)
        assert LATE not in read(web, page)
    assert LATE in read(web, "/statement", id="acme:m1", **november)
    assert NEGATIVE in read(web, "/balance-sheet")
    web.headers["authorization"] = f"Bearer {TOKENS['acme']}"
    for route in (
        *(f"{name}?month=2020-11" for name in ("balance-sheet", "income-statement", "turnover")),
        "statement?account=acme:m1&month=2020-11&by=value-date",
        "trial-balance?at=2020-12-01&by=value-date",
    ):
        assert web.get(f"/v1/{route}").json()["late_openings"] == ["acme:m1"], route
    sheet = web.get("/v1/balance-sheet?until=2200-01-01").json()
    assert (sheet["negative_assets"], "late_openings" in sheet) == (["acme:giro"], False)

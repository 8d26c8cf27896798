"""A far end such as 9999-12-31 means "no end" in the clients, bankctl, a request, the JSON API and the console."""

from datetime import UTC, date, datetime

import pytest
from starlette.testclient import TestClient

from bankd.books import Chart, balance_sheet, income_statement, journal
from bankd.client import NO_FLOOR, legs
from bankd.errors import Exit
from bankd.pb.ledger_pb2 import GetTurnoverRequest
from bankd.types import TIME_NS_MAX
from bankd.web import create_app
from bankd.wire.methods import Method
from bankd.wire.requests import decode_request
from tests.bankctl.harness import ask
from tests.books.export.banks import Books
from tests.core.ledger.bank import batch, create
from tests.web.everyone import WRITERS

pytestmark = pytest.mark.slow

CHART = Chart({"Assets:Bank": ["ext"], "Income:Fees": ["fees"]})
SINCE = date(2020, 1, 1)
PAYMENT = [legs.open("ext", floor=NO_FLOOR), legs.open("fees"), legs.transfer("ext", "fees", 7_00)]


@pytest.mark.parametrize("by", ["time", "value-date"])
@pytest.mark.parametrize(
    ("until", "zone"), [(date.max, "America/Los_Angeles"), (datetime.max.replace(tzinfo=UTC), "Asia/Tokyo")]
)
def test_blocking_client_and_reports(bank, by, until, zone):
    bank.submit(PAYMENT)
    asked = {"since": SINCE, "timezone": zone, "by": by}
    assert bank.turnover(until=until, **asked) == bank.turnover(**asked)
    assert bank.statement("fees", until=until, **asked) == bank.statement("fees", **asked)
    assert income_statement(bank, CHART, until=until, **asked) == income_statement(bank, CHART, **asked)
    sheet = balance_sheet(bank, CHART, until=until, timezone=zone, by=by)
    assert (sheet.headings, sheet.total("Assets")) == (("now",), 7_00)
    balances = bank.trial_balance(at=until, timezone=zone, by=by, prefix="fees").accounts
    assert [one.balance for one in balances] == [7_00]


async def test_async_client(async_bank):
    await async_bank.submit(PAYMENT)
    assert await async_bank.turnover(since=SINCE, until=date.max) == await async_bank.turnover(since=SINCE)
    assert (await async_bank.statement("fees", since=SINCE, until=date.max, by="value-date")).closing_balance == 7_00
    assert len((await async_bank.list_transfers("fees", until=date.max)).transfers) == 1


def test_what_needs_an_end_says_so(bank):
    with pytest.raises(ValueError, match="a journal needs a period with an end"):
        journal(bank, CHART, since=SINCE, until=date.max)
    with pytest.raises(ValueError, match="compare needs a period with an end"):
        income_statement(bank, CHART, since=SINCE, until=date.max, compare=True)


def test_bankctl(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "chart.toml").write_text('[accounts]\n"Assets:Bank" = ["ext"]\n"Income:Fees" = ["fees"]\n')
    with Books([[create("ext", 900), create("fees")], [batch(("a", "ext", "fees", 700))]]).nodes() as nodes:
        for command in ("report turnover", "report income --chart chart.toml", "statement fees --by value-date"):
            without_end = ask(nodes, command, "--since 1970-01-01")
            assert without_end.exit is Exit.OK
            assert ask(nodes, command, "--since 1970-01-01 --until 9999-12-31") == without_end
        sheet = ask(nodes, "report balance-sheet --chart chart.toml --until 9999-12-31 --timezone America/Lima -o json")
        assert {line["name"]: line.get("amount") for line in sheet.json["lines"]}["Equity:Earnings"] == "700"
        assert "7.00" in ask(nodes, "account list --prefix fees --at 9999-12-31 --by value-date").out
        assert "with no end" in ask(nodes, "report balance-sheet --chart chart.toml --until 9999-12-31 -o csv").err
        for command in ("balance fees", "account list", "account list --sum", "account list --by value-date"):
            ran = ask(nodes, command, "--at 9999-12-31")
            assert ("with no end" in ran.out + ran.err, "2554-" in ran.out + ran.err) == (True, False)
        refused = ask(nodes, "report journal --chart chart.toml --since 2020-01-01 --until 9999-12-31")
        assert (refused.exit, "needs a period with an end" in refused.err) == (Exit.USAGE, True)


@pytest.mark.parametrize("time_ns", [0, 2**63 - 1, TIME_NS_MAX])
def test_request_with_any_time_since_none_can_name_that_day(time_ns):
    def decoded(**fields):
        return decode_request(Method.GET_TURNOVER, GetTurnoverRequest(by_value_date=True, **fields).SerializeToString())

    assert decoded(until={"time_ns": time_ns, "date": "9999-12-31"}) == decoded()
    assert decoded(until={"time_ns": time_ns, "date": "9999-13-31"}).reason == "PERIOD_INVALID"


@pytest.fixture(scope="module")
def web():
    with TestClient(create_app(":memory:", **WRITERS, chart=CHART, timeout_s=60), "http://localhost") as web:
        for key, (path, body) in enumerate(
            [
                ("accounts", {"account": "ext", "initial_balance": 9_00}),
                ("accounts", {"account": "fees"}),
                ("transfers", {"source": "ext", "target": "fees", "amount": 7_00}),
            ]
        ):
            web.post(f"/v1/{path}", json=body, headers={"idempotency-key": str(key)}).raise_for_status()
        yield web


@pytest.mark.parametrize("until", ["9999-12-31", "9999-12-31T23:59:59.999999999Z"])
@pytest.mark.parametrize("path", ["turnover?", "statement?account=fees&by=value-date&", "transfers?"])
def test_json_api(web, path, until):
    without_end = web.get(f"/v1/{path}since={SINCE}").raise_for_status()
    assert web.get(f"/v1/{path}since={SINCE}&until={until}").json() == without_end.json()


@pytest.mark.parametrize("page", ["turnover?", "statement?id=fees&", "balance-sheet?", "income-statement?"])
def test_console(web, page, monkeypatch):
    monkeypatch.setattr("bankd.web.console.page.WORKING_AFTER_S", 600)
    text = web.get(f"/{page}from={SINCE}&to=9999-12-31").raise_for_status().text
    assert "1 Jan 2020 onwards" in text
    assert "7.00" in text


def test_statement_file_of_the_console_has_no_last_day(web):
    lines = web.get(f"/statement.csv?id=fees&from={SINCE}&to=9999-12-31").text.splitlines()
    assert lines[-1].startswith(",,closing balance,,,7.00")

"""`history`, `statement`, and balances at other times."""

import re

import pytest

from bankd import NO_FLOOR, open_bank
from bankd.client.drivers.sync_driver import SyncDriver
from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.errors import Exit
from tests.bankctl.commands.paid_bank import ns
from tests.bankctl.commands.paid_bank import paid as paid
from tests.bankctl.commands.paid_bank import server as server
from tests.bankctl.harness import bankctl

pytestmark = pytest.mark.slow


@pytest.mark.usefixtures("paid")
def test_a_statement_shows_all_that_changed_the_balance_in_a_month(ask):
    ran = ask("statement acct1 --month 2025-11 -o csv")
    assert [line.split(",")[2:7] for line in ran.lines] == [
        ["entry", "other_account", "amount", "balance", "tx_id"],
        ["opening balance", "", "", "11.50", ""],
        ["transfer", "acct2", "-2.00", "9.50", "t2"],
        ["reversal", "acct2", "0.50", "10.00", "t4"],
        ["closing balance", "", "", "10.00", ""],
    ]
    assert ran.lines[0].startswith("account,time,")
    assert {line.split(",")[0] for line in ran.lines[1:]} == {"acct1"}
    assert ran.lines[1].startswith("acct1,2025-11-01T00:00:00.000000000Z,")
    assert ask("balance acct1 --at 2025-12-01 -o json").json["balance"] == "1000"


@pytest.mark.usefixtures("paid")
def test_months_are_those_of_the_time_zone_that_is_given(ask):
    in_zurich = ask("statement acct1 --month 2025-11 --timezone Europe/Zurich -o json").json
    assert [line.get("tx_id") for line in in_zurich["lines"]] == [None, "t1", "t2", None]
    assert in_zurich["since"] == "2025-10-31T23:00:00.000000000Z"
    head = ask("statement acct1 --month 2025-11 --timezone Europe/Zurich -o text").lines[0]
    assert head.endswith("2025-11-01T00:00:00.000+01:00 to 2025-12-01T00:00:00.000+01:00 (Europe/Zurich)")
    first = in_zurich["lines"][1]
    assert (first["time"][:16], first["local_time"][:16]) == ("2025-10-31T23:30", "2025-11-01T00:30")
    assert in_zurich["timezone"] == "Europe/Zurich"
    assert "local_time" not in ask("statement acct1 --month 2025-11 -o json").out


@pytest.mark.parametrize("output", ["text", "table", "csv", "jsonl"])
@pytest.mark.parametrize("by", ["time", "value-date"])
def test_a_statement_shows_each_time_with_the_offset_that_its_zone_had_then(ask, server, output, by):
    for hour in (0, 1):  # In between, the clocks of Zurich go back.
        server.bank.clock_ns = ns(2025, 10, 26, hour, 30)
        ask("transfer acct1 acct2 1.00")
    ran = ask(f"statement acct1 --month 2025-10 --timezone Europe/Zurich --by {by} -o {output}")
    assert re.findall(r"2025-10-26T(02:30):[0-9.]+(\+0.:00)", ran.out) == [("02:30", "+02:00"), ("02:30", "+01:00")]
    assert (bool(re.search(r"[0-9]Z", ran.out)), ran.err) == (output == "jsonl", "")


@pytest.mark.usefixtures("paid")
def test_the_first_statement_begins_with_the_opening_of_the_account(ask):
    lines = ask("statement acct1 --month 2025-10 -o json").json["lines"]
    assert [(line["entry"], line["balance"]) for line in lines] == [
        ("opening balance", "0"), ("account opened", "1250"), ("transfer", "1150"), ("closing balance", "1150"),
    ]  # fmt: skip
    ran = ask("statement acct1 --month 2025-09")
    assert ran.exit is Exit.NOT_FOUND
    assert "was opened on 2025-10-05T00:00:01.000Z, after this period" in ran.err
    assert "add --by value-date" in ran.err


@pytest.mark.usefixtures("paid")
@pytest.mark.parametrize(
    ("words", "found"),
    [
        ("acct1", ["t1", "t2", "t3", "t4", "t5"]),
        ("acct1 --since 2025-11-01", ["t2", "t3", "t4", "t5"]),
        ("--since 2025-11-01 --until 2025-11-30T23:59", ["t2", "t3"]),
        ("--newest-first --limit 2", ["t5", "t4"]),
        ("--status insufficient-funds", ["t3"]),
        ("acct2 --text INV", ["t2"]),
        ("acct2 --text rent --status committed", ["t1"]),
        ("--prefix acct --amount-min 2.00 --amount-max 4", ["t2", "t5"]),
        ("acct2 --amount-min 0 --amount-max 0.50", ["t4"]),
        ("--prefix other", []),
    ],
)
def test_a_history_is_searched_by_account_time_outcome_and_text(ask, words, found):
    assert [one["tx_id"] for one in ask(f"history {words} -o json").json["transfers"]] == found


def test_the_amounts_of_a_search_are_those_of_one_currency(ask, server):
    server.bank.version = CLUSTER_VERSION_NEWEST
    ask("currency add JPY --exponent 0")
    for account in ("yen1", "yen2"):
        ask(f"account create {account} --currency JPY --floor none")
    ask("transfer acct1 acct2 5.00 --tx-id default --label job=7")
    ask("transfer yen1 yen2 500 --tx-id yen --label job=7")

    def found(words):
        return [one["tx_id"] for one in ask(f"history {words} -o json").json["transfers"]]

    assert found("--label job=7") == ["default", "yen"]
    assert found("--amount-min 500 --currency JPY") == found("yen1 --amount-min 500") == ["yen"]
    assert found("--amount-min 5.00 --currency default") == ["default"]
    bankctl("submit", "--tx-id=split", *["--leg=transfer yen1 yen2 1"] * 2, "--endpoints", server.address)
    assert found("--kind transaction") == ["split"]
    assert found("--kind transaction --currency default") == []
    assert found("acct1 --amount-min 500") == []
    ran = ask("history --amount-min 500")
    assert (ran.exit, "add --currency" in ran.err) == (Exit.USAGE, True)


@pytest.mark.usefixtures("paid")
def test_a_history_for_people_has_the_balance_after_each_transfer(ask):
    line = ask("history acct1 --limit 1").lines[0]
    assert line.split("\t")[:7] == ["2025-10-31T23:30:03.000Z", "t1", "acct1", "acct2", "1.00", "committed", "11.50"]


@pytest.mark.parametrize(
    ("line", "said"),
    [
        ("statement acct1", "add --month 2026-11, or --since and perhaps --until"),
        ("statement acct1 --month 2025-11 --since 2025-11-15", "--month and --since name two periods"),
        ("statement acct1 --month 2025-13", "'2025-13' is not a month: write it as 2026-11"),
        ("history --amount-min 5 --amount-max 4", "--amount-min 5 is above --amount-max 4"),
        ("history --amount-min=-5", "an amount has no sign"),
        ("history --since yesterday", "'yesterday' is not a time: write it as 2026-11-01"),
        ("history --timezone Mars/Base", "'Mars/Base' is not a time zone that this machine knows"),
        ("balance acct1 --at 2025-11-01 --at-index 3", "name two balances"),
        ("statement acct1 --month 2025-11 --until 2025-11-15", "--month and --until name two periods"),
        ("statement acct1 --since 2025-11-15 --until 2025-11-01", "--until is before --since"),
        ("history --since 2025-11-15 --until 2025-11-01", "--until is before --since"),
    ],
)
def test_a_period_that_is_not_understood_is_named(ask, line, said):
    ran = ask(line)
    assert ran.exit is Exit.USAGE
    assert said in ran.err


@pytest.mark.usefixtures("paid")
def test_a_balance_in_the_past_says_to_which_moment_it_belongs(ask):
    ran = ask("balance acct1 --at-index 4")
    assert ran.out.startswith("acct1  9.50   after index 4, read at index 7  ")
    ran = ask("balance acct1 --at 2025-11-01T02:00+01:00")
    assert ran.out.startswith("acct1  11.50   before 2025-11-01T01:00:00.000Z, read at index 7  ")
    assert ask("balance acct1 --at-index 4 -o json").json["after_index"] == "4"
    assert ask("balance acct1 --at 2025-11-01 -o json").json["before"] == "2025-11-01T00:00:00.000000000Z"


@pytest.mark.usefixtures("paid")
def test_times_before_and_after_all_transfers_mean_what_they_say(ask):
    """0 means "no end" between client and node, and 64 bits end in 2554."""
    for first in ("0001-01-01", "1969-12-31", "1970-01-01"):
        assert ask(f"balance acct1 --at {first}").exit is Exit.NOT_FOUND
        assert ask(f"history --until {first} -o json").json["transfers"] == []
        assert len(ask(f"history --since {first} -o json").json["transfers"]) == 5
    for zone in ("UTC", "America/New_York"):
        assert ask(f"balance acct1 --at 9999-12-31T23:59 --timezone {zone} -o json").json["balance"] == "600"
        lines = ask(f"statement acct1 --since 1970-01-01 --until 9999-12-31 --timezone {zone} -o json").json["lines"]
        assert (lines[0]["balance"], lines[-1]["balance"]) == ("0", "600")


@pytest.mark.usefixtures("paid")
@pytest.mark.parametrize("line", ["history acct1", "statement acct1 --month 2025-11", "balance acct1 --at-index 4"])
def test_a_history_may_take_longer_than_other_calls_unless_a_time_limit_is_given(ask, monkeypatch, line):
    """The node makes an index first, which takes some seconds for each million transfers."""
    limits = []
    run = SyncDriver.run

    def noting(self, call, timeout_s):
        limits.append(timeout_s)
        return run(self, call, timeout_s)

    monkeypatch.setattr(SyncDriver, "run", noting)
    assert ask(line).exit is Exit.OK
    assert 50.0 < limits[-1] <= 60.0
    assert ask(f"{line} --timeout 9s").exit is Exit.OK
    assert 0 < limits[-1] <= 9.0


@pytest.mark.usefixtures("paid")
@pytest.mark.parametrize("command", ["history acct1", "statement acct1 --month 2025-11"])
def test_in_a_narrow_terminal_ids_and_texts_stand_below_their_line(server, command):
    def lines(columns):
        environ = {"BANKCTL_ENDPOINTS": server.address, "NO_COLOR": "1", "COLUMNS": str(columns)}
        return bankctl(*command.split(), environ=environ, terminal=True).lines

    wide, narrow = lines(200), lines(90)
    assert any("REFERENCE" in line for line in wide)
    assert max(map(len, narrow[1:])) <= 90
    [below] = [line for line in narrow if "inv-7" in line]
    assert below.startswith("  tx id: t2  reference: inv-7")
    assert " 9.50" in narrow[narrow.index(below) - 1]


@pytest.mark.parametrize(("memo", "shown"), [('a"  reference: 7', '"a""  reference: 7"'), ("-", "-")])
def test_a_memo_below_its_line_passes_for_no_other_text(server, memo, shown):
    environ = {"BANKCTL_ENDPOINTS": server.address, "NO_COLOR": "1"}
    bankctl("transfer", "acct1", "acct2", "1.00", "--tx-id", "t", f"--memo={memo}", environ=environ)
    below = bankctl("history", environ=environ, terminal=True).lines[-1]
    assert below.startswith(f"  tx id: t  memo: {shown}  index: ")


def test_an_amount_needs_no_currency_if_only_one_has_accounts(tmp_path):
    with open_bank(tmp_path / "bank") as bank:
        bank.add_currency("USD", exponent=6)
        for account in ("ann", "shop"):
            bank.create_account(account, currency="USD", floor=NO_FLOOR)
        bank.transfer("ann", "shop", 1_500000, currency="USD", tx_id="large")
        bank.transfer("ann", "shop", 500000, currency="USD", tx_id="small")
    found = bankctl("--data", str(tmp_path / "bank"), "history", "--amount-min", "1", "-o", "json").out
    assert ("large" in found, "small" in found) == (True, False)


def test_past_balance_names_the_flag_for_payments_that_were_dated_back(ask):
    ask("account create young")
    assert "add --by value-date" in ask("balance young --at 2020-01-01").err
    assert "add --by value-date" not in ask("balance nobody --at 2020-01-01").err


def test_export_warns_if_its_older_lines_lack_the_code_of_their_currency(ask, server, tmp_path):
    server.bank.version = CLUSTER_VERSION_NEWEST
    export = f"export {tmp_path / 'all.csv'} --wide"
    assert "warning" not in ask(export).err + ask(export).err
    ask("currency add EUR --default")
    assert "lack the code EUR" in ask(export).err
    assert "warning" not in ask(f"{export} --force").err + ask(export).err

"""`batch --dry-run`: what the batch itself then says, and nothing moves."""

import attrs
import pytest

from bankd.client import NO_FLOOR, SyncBankClient, legs
from bankd.errors import Exit
from bankd.types import LINEARIZABLE, AtLeast, Bounded, Stale
from tests.bankctl.commands.club import pay_row
from tests.bankctl.harness import bankctl, read_modes

SEND = "batch - --format csv --batch-id nov --expect-total any"
FILE = b"""from,to,amount,tx_id,memo
acct1,acct2,2.00,old,
acct1,acct2,3.00,taken,
acct2,acct1,1.00,back,
acct1,acct2,10.00,,
acct2,acct1,11.00,,from row 4
acct2,acct1,99.00,,
acct1,nobody,1.00,,
acct1,acct2,1.50,refused,
"""


@pytest.fixture(autouse=True)
def paid(ask):
    ask("transfer acct1 acct2 2.00 --tx-id old")
    ask("transfer acct1 acct2 1.00 --tx-id taken")
    ask("reverse taken --tx-id back")
    ask("transfer acct1 acct2 99.00 --tx-id refused")


def dry_and_real(ask, server, file, paid_row):
    """Only a file that was begun is sent although some of its rows will be refused."""
    pay_row(server, ask(f"{SEND} --dry-run -o json", stdin=file), paid_row)
    return [ask(f"{SEND} -o json {flag}", stdin=file) for flag in ("--dry-run", "")]


def test_each_row_says_what_would_happen_and_why(ask):
    ran = ask("batch - --format csv --dry-run", stdin=FILE)
    assert ran.exit is Exit.ID_CONFLICT
    assert [line.rpartition("  id ")[0] for line in ran.lines] == [
        "",
        "1  acct1 -> acct2  2.00  already paid on 2023-11-14, nothing would move",
        "2  acct1 -> acct2  3.00  would be an id conflict (recorded with another amount); refunded since "
        "(nothing is owed if it was paid again already or the refund is to stay; "
        "to pay it again, send it alone with a new tx_id under a new --batch-id)",
        "3  acct2 -> acct1  1.00  would be an id conflict (recorded with another reverses)",
        "4  acct1 -> acct2  10.00  would be committed",
        "5  acct2 -> acct1  11.00  would be committed",
        "6  acct2 -> acct1  99.00  would be refused: insufficient funds (acct2 had 1.00 available)",
        "7  acct1 -> nobody  1.00  would be refused: invalid account (nobody did not exist)",
        "8  acct1 -> acct2  1.50  would be an id conflict (recorded with another amount)",
    ]
    assert ran.lines[0] == "dry run as of index 6: nothing is sent"
    conflicts = "1 would be an id conflict but refunded since, 2 would be an id conflict"
    assert f"8 rows: 1 already paid, {conflicts}, 2 would be committed" in ran.err
    assert ask("balance acct1 -o json").json["balance"] == "1050"


def test_the_batch_then_has_the_same_outcomes(ask, server):
    dry, real = dry_and_real(ask, server, FILE + b"acct1,acct2,0.01,,\n", -1)
    assert dry.exit is real.exit
    assert dry.json["dry_run"] is True
    keys = ("tx_id", "status", "error", "repeated", "missing", "memo")
    outcomes = [[{key: row.get(key) for key in keys} for row in ran.json["rows"]] for ran in (dry, real)]
    assert outcomes[0] == outcomes[1]


def test_reversals_count_what_was_returned_before_and_in_the_same_file(ask, server):
    ask("transfer acct1 acct2 9.00 --tx-id rent")
    ask("reverse rent --amount 2.00 --tx-id part")
    rows = [("4.00", "rent"), ("4.00", "rent"), ("3.00", "rent"), ("1.00", "taken"), ("1.00", "part"), ("1.00", "lost")]
    file = "from,to,amount,reverses\n" + "".join(f"acct2,acct1,{amount},{original}\n" for amount, original in rows)
    dry, real = dry_and_real(ask, server, f"{file}acct1,acct2,0.01,\n".encode(), -1)
    assert [row["status"] for row in real.json["rows"][:-1]].count("COMMITTED_OK") == 2
    assert [(row["status"], row.get("reverses")) for row in dry.json["rows"]] == [
        (row["status"], row.get("reverses")) for row in real.json["rows"]
    ]
    ran = ask("batch - --format csv --dry-run", stdin=b"from,to,amount,reverses\nacct2,acct1,8,rent\n")
    assert "would be refused: invalid reversal (nothing of rent could be reversed)" in ran.out


def test_what_is_recorded_after_its_index_does_not_count(ask, server, monkeypatch):
    """The answer is that of one moment, also while others pay."""

    def pay_after(self, *arguments, **options):
        page = list_accounts(self, *arguments, **options)
        with SyncBankClient(server.address) as other:
            other.transfer("acct1", "acct2", 900, tx_id="new")
        return page

    list_accounts = SyncBankClient.list_accounts
    monkeypatch.setattr(SyncBankClient, "list_accounts", pay_after)
    ran = ask("batch - --format csv --dry-run", stdin=b"from,to,amount,tx_id\nacct1,acct2,10.00,new\n")
    assert ran.lines == [
        "dry run as of index 6: nothing is sent",
        "1  acct1 -> acct2  10.00  would be committed  id new",
    ]
    assert ask("balance acct1 -o json").json["balance"] == "150"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("word", "mode", "age"),
    [
        ("linearizable", LINEARIZABLE, ""),
        ("at-least:2", AtLeast(2), ""),
        ("stale", Stale(), " (stale, 0 ms old)"),
        ("bounded:5s", Bounded(5000), " (bounded, 0 ms old)"),
    ],
)
def test_one_read_in_the_given_mode_chooses_the_index_and_no_other_needs_a_quorum(ask, server, word, mode, age):
    usual = ask("batch - --format csv --dry-run", stdin=FILE)
    server.requests.clear()
    ran = ask(f"batch - --format csv --dry-run --read {word}", stdin=FILE)
    assert ran.lines == [f"dry run as of index 6{age}: nothing is sent", *usual.lines[1:]]
    first, *others = read_modes(server)
    assert (first, set(others)) == (mode, {AtLeast(6)})
    head = ask(f"batch - --format csv --dry-run --read {word} -o json", stdin=FILE).json
    assert (head["read"], "age_ms" in head) == (word.partition(":")[0], bool(age))


def test_a_real_batch_refuses_a_read_mode(ask, server):
    server.requests.clear()
    ran = ask("batch - --format csv --read stale", stdin=FILE)
    assert (ran.exit, server.requests) == (Exit.USAGE, [])
    assert "--read works only with --dry-run" in ran.err


@pytest.mark.parametrize(
    ("flag", "word", "mode"),
    [
        ("--dry-run", "stale", Stale()),
        ("", "stale", LINEARIZABLE),
        ("", "no mode", LINEARIZABLE),
        ("", "", LINEARIZABLE),
    ],
)
def test_only_a_dry_run_takes_its_read_mode_from_the_environment(server, flag, word, mode):
    """A real batch that looked up its ids on a node that lags behind could pay twice."""
    server.requests.clear()
    environ = {"BANKCTL_ENDPOINTS": server.address, "BANKCTL_READ": word}
    ran = bankctl(*f"{SEND} {flag}".split(), environ=environ, stdin=b"from,to,amount\nacct1,acct2,1\n")
    assert (ran.exit, "BANKCTL_READ" in ran.err) == (Exit.OK, False)
    assert set(read_modes(server)) - {AtLeast(6)} == {mode}


def test_transactions_currencies_and_settings_count(ask, server):
    with SyncBankClient(server.address) as bank:
        yen = [legs.open("ext", currency="JPY", floor=NO_FLOOR), legs.open("ann", currency="JPY", ceiling=2000)]
        bank.submit([legs.currency("JPY", exponent=0), *yen])
    file = b"from,to,amount,transaction\next,ann,1500,\nacct1,acct2,1.00,fx\next,ann,600,fx\next,ann,500,\n"
    ran = ask("batch - --format csv --dry-run", stdin=file)
    assert [line.partition("  id ")[0] for line in ran.lines[1:]] == [
        "1  ext -> ann  1500 JPY  would be committed",
        "2  acct1 -> acct2  1.00  would be refused with its transaction (row 3: ceiling exceeded)",
        "3  ext -> ann  600 JPY  would be refused: ceiling exceeded (ann had room for 500 JPY below its ceiling)",
        "4  ext -> ann  500 JPY  would be committed",
    ]
    assert "4 rows in 3 transactions: 2 would be committed, 1 would be refused: ceiling exceeded" in ran.err
    dry, real = dry_and_real(ask, server, file + b"acct1,acct2,0.01,\n", -1)
    keys = ("tx_id", "status", "error", "cause_row")
    outcomes = [[[row.get(key) for key in keys] for row in ran.json["rows"]] for ran in (dry, real)]
    assert (dry.exit, outcomes[0]) == (real.exit, outcomes[1])


def test_a_denial_and_a_later_index_are_warnings_that_keep_the_exit_code(ask, monkeypatch):
    def dry_run(*arguments, **options):
        return attrs.evolve(real(*arguments, **options), denied=True, last_index=9)

    real = SyncBankClient.dry_run
    monkeypatch.setattr(SyncBankClient, "dry_run", dry_run)
    ran = ask("batch - --format csv --dry-run -q", stdin=b"from,to,amount\nacct1,acct2,1\n")
    assert ran.exit is Exit.OK
    assert "warning: PERMISSION_DENIED: this caller may not send this file" in ran.err
    assert "some rows were decided as of index 9" in ran.err

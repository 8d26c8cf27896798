"""With `--read stale`, a command that only reads needs no leader."""

import re
from pathlib import Path

import pytest

from bankctl.session.command_context import Explainer
from bankd.client import legs
from bankd.errors import Exit
from bankd.types import LINEARIZABLE
from tests.bankctl.commands.sent_files import unnamed_bank as unnamed_bank
from tests.bankctl.harness import read_modes
from tests.project.manual.examples import ROOT

pytestmark = pytest.mark.slow

DATED = "--at 2023-12-01 --by value-date"
REPORT = "--chart chart.toml --month 2023-11"
# Each command with the arguments that make it ask further questions.
COMMANDS = {
    "account show": ["ann", "nobody"],
    "account list": [
        "",
        "-o csv",
        "--sum",
        "--at 2023-12-01",
        "--at-index 4 --sum",
        DATED,
        f"{DATED} --sum",
        "--expires-before 2030-01-01",
    ],
    "currency list": [""],
    "period list": [""],
    "balance": ["ann", "ann --available", "ann --at-index 4", f"ann {DATED}", "nobody"],
    "history": ["ann --amount-min 1", "--amount-max 20.00", "--currency EUR", "--currency XXX", "--text rent -o csv"],
    "statement": ["ann --month 2023-11", "ann --month 2023-11 --by value-date"],
    "watch": ["--after 0 --limit 1", "ann --after 0 --limit 1 -o csv"],
    "export": ["out.csv", "out.jsonl --account ann", "out.d --format parquet"],
    "hold list": ["", "ann -o csv"],
    "hold show": ["held", "paid", "nothing"],
    "status": ["paid", "held", "refused", "split", "nothing", "batch-id:nov"],
    "batch": ["pay.csv --dry-run", "pay.csv --dry-run --batch-id nov --label a=b"],
    "report balance-sheet": [REPORT, f"{REPORT} --currency EUR --compare"],
    "report income": [REPORT],
    "report journal": [REPORT],
    "report turnover": ["--month 2023-11"],
}


def test_table_has_every_command_with_the_flag():
    commands = (ROOT / "docs/reference/bankctl.md").read_text().partition("\n## Commands\n")[2]
    sections = re.split(r"^### ", commands, flags=re.MULTILINE)
    listed = re.compile(r"^\| `--read |\[`--read`\]", re.MULTILINE)  # in a row of its own, or as a shared flag
    assert {one.partition("\n")[0] for one in sections if listed.search(one)} == COMMANDS.keys()


@pytest.mark.parametrize("line", [f"{command} {words}" for command in COMMANDS for words in COMMANDS[command]])
def test_command_ends_as_it_does_with_a_leader(server, unnamed_bank, ask, line, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("chart.toml").write_text('[accounts]\n"Income:Sales" = ["ben"]\n"Liabilities:Customers" = ["*"]\n')
    Path("pay.csv").write_text("tx_id,from,to,amount\npaid,club,ann,20.00\nnew,club,ben,1.00\n")
    bank = unnamed_bank
    bank.submit([legs.currency("EUR", exponent=2, default=True), legs.currency("JPY", exponent=0)])
    bank.transfer("club", "ann", 20_00, tx_id="paid")
    bank.hold("ann", "ben", 1_00, tx_id="held")
    bank.submit([legs.transfer("club", name, 1_00) for name in ("ann", "ben")], tx_id="split")
    assert not bank.try_transfer("cem", "ann", 1, tx_id="refused").ok
    expected = ask(line.replace("out.", "first."))
    assert "USAGE" not in expected.err
    server.bank.leader_id = ""
    server.requests.clear()
    ran = ask(f"{line} --read stale")
    assert (ran.exit, LINEARIZABLE in read_modes(server)) == (expected.exit, False), ran.err


def test_payment_still_asks_the_leader_before_it_calls_a_currency_unknown(server, ask):
    assert ask("transfer acct1 acct2 1 --currency JPY").exit is Exit.REFUSED
    assert LINEARIZABLE in read_modes(server)


@pytest.mark.parametrize("tx_id", ["nothing", "batch-id:nov"])
@pytest.mark.parametrize("read", ["linearizable", "at-least:1", "stale"])
def test_only_a_linearizable_read_says_that_a_transfer_has_not_happened(ask, tx_id, read):
    ran, is_sure = ask(f"status {tx_id} --read {read}"), read == "linearizable"
    assert (ran.exit, "not happened" in ran.err, "may be behind" in ran.err) == (Exit.NOT_FOUND, is_sure, not is_sure)


def test_slow_command_does_not_say_that_it_waits_for_a_leader(server, ask, monkeypatch, tmp_path):
    stop = Explainer.stop

    def explain_and_stop(explainer):
        explainer._explain_wait()
        stop(explainer)

    monkeypatch.setattr(Explainer, "stop", explain_and_stop)
    server.bank.leader_id = ""
    ran = ask(f"export {tmp_path / 'out.csv'} --read stale")
    assert (ran.exit, ran.err) == (Exit.OK, "")

"""`reverse` with a selection."""

import re
import shlex

import pytest

from bankctl.commands.reverse import undo
from bankd.client import SyncBankClient, legs
from bankd.client.payments import undo as library
from bankd.client.payments.row_cache import RowCache
from bankd.client.transaction_operations import TransactionOperations
from bankd.errors import Exit
from tests.bankctl.harness import Keyboard, bankctl

UNDO = "reverse --label job=7 --yes"


@pytest.fixture
def ask(server):
    """The job has paid 1.00 to acct2, and then 2.00 to acct2 with a fee of 0.50. Another payment has followed."""
    server.bank.open_account("fees", 0)

    def ask(line, **process):
        return bankctl(*shlex.split(line), environ={"BANKCTL_ENDPOINTS": server.address}, **process)

    ask("transfer acct1 acct2 1 --tx-id 'one#x' --label job=7")
    ask("submit --tx-id two --label job=7 --leg 'transfer acct1 acct2 2 --reference r' --leg 'transfer acct1 fees 0.5'")
    ask("transfer acct1 acct2 99 --label job=7")
    ask("transfer acct1 acct2 4 --label job=8")
    return ask


def balances(ask):
    """Those of acct2 and fees."""
    return [int(ask(f"balance {name} -o json").json["balance"]) for name in ("acct2", "fees")]


def test_it_shows_count_and_total_and_sends_only_after_a_yes(ask):
    assert ask(f"{UNDO} --dry-run").lines[-1] == "to reverse: 2 payments, total 3.50"
    assert "--yes" in ask("reverse --label job=7").err
    declined = ask("reverse --label job=7", stdin=Keyboard(b"no\n"), terminal=True)
    assert (declined.exit, balances(ask)) == (Exit.USAGE, [700, 50])
    assert "to reverse: 2 payments, total 3.50" in declined.err
    assert ask("reverse --label job=7", stdin=Keyboard(b"yes\n"), terminal=True).exit is Exit.OK
    assert balances(ask) == [400, 0]


def test_the_bar_follows_the_dry_run(ask):
    assert re.findall(r"dry run \[[#.]+\] (\S+)", ask(f"{UNDO} --dry-run", terminal=True).err) == ["0/2", "2/2"]


def test_a_second_run_sends_nothing_although_the_reversals_have_the_label(ask, server):
    ask(UNDO)
    assert len(ask("history --label job=7 --status committed").lines) == 6
    index, again = server.bank.ledger.applied_index, ask(f"{UNDO} --force --memo other")
    assert (again.exit, again.err, again.lines[1:]) == (Exit.OK, "", ["already reversed: 2 payments, total 3.50"])
    assert server.bank.ledger.applied_index == index


def test_one_leg_selects_what_is_left_of_its_whole_transaction(ask):
    ask("reverse 'two#1' --amount 0.30")
    rows = ask("reverse --reference r --yes --id-prefix my- -o json").json["reversals"]
    assert [(row["reverses"], row["amount"]) for row in rows] == [("two#2", "50"), ("two#1", "170")]
    assert (rows[0]["tx_id"], balances(ask)) == ("my-undo-3fc4ccfe745870e2c0d99f71-1", [500, 0])


def test_it_warns_that_a_joint_settlement_is_paid_back_to_all_its_payers(ask, server):
    with SyncBankClient(server.address) as bank:
        holds = [bank.hold(payer, "fees", 10, reference=payer) for payer in ("acct1", "acct2")]
        bank.submit([*map(legs.capture, holds)], tx_id="day")
    ran = ask("reverse --reference acct1 --holds --dry-run")
    assert ran.lines[-1] == "to reverse: 1 payment, total 0.20"
    assert "holds of several accounts" in ran.err


def test_money_that_the_job_passed_on_comes_back_first(ask):
    ask("transfer fees acct2 0.50 --label job=7")
    assert (ask(UNDO).exit, balances(ask)) == (Exit.OK, [400, 0])


def test_force_is_not_advised_for_hidden_legs(ask, monkeypatch):
    keep = RowCache._keep
    monkeypatch.setattr(
        RowCache, "_keep", lambda cache, rows: keep(cache, [row for row in rows if row.target != "fees"])
    )
    ran = ask(UNDO)
    assert (ran.exit, "an amount and its payer" in ran.out, "--force" in ran.err) == (Exit.REFUSED, True, False)


def test_a_refused_one_is_listed_and_can_be_forced_later(ask):
    ask("transfer fees acct1 0.10")
    ran = ask(UNDO)
    assert (ran.exit, balances(ask)) == (Exit.REFUSED, [600, 40])
    assert ran.lines[2:] == ["refused: 1 payment, total 2.50", "  two  2.50  INSUFFICIENT_FUNDS: fees had 0.40"]
    assert "--force" in ran.err
    assert ask("history fees --status insufficient-funds").lines == []
    assert (ask(f"{UNDO} --force").exit, balances(ask)) == (Exit.OK, [400, -10])


@pytest.mark.parametrize("meanwhile", ["account update fees --state frozen", "reverse 'two#2' --amount 0.10"])
def test_a_refusal_that_was_recorded_gets_the_next_id(ask, monkeypatch, meanwhile):
    monkeypatch.setattr(undo, "ask_user", lambda *_: ask(meanwhile))
    assert ask("reverse --label job=7").exit is Exit.REFUSED
    ask("account update fees --state open")
    assert ask(f"{UNDO} -o json").json["reversals"][0]["tx_id"].endswith("-2")
    assert balances(ask) == [400, 0]


def test_a_capture_after_the_plan_shows_in_the_total_and_in_the_exit_code(ask, monkeypatch):
    ask("submit --tx-id order --label job=9 --leg 'hold acct1 acct2 1'")
    monkeypatch.setattr(undo, "ask_user", lambda context, *_: context.bank.capture("order", 40, final=False))
    first = ask("reverse --label job=9 --holds")
    assert (first.exit, first.lines[-1]) == (Exit.REFUSED, "reversed: 1 payment, total 0.60, of which 0.60 only held")
    assert "captured in part" in first.err
    assert (ask("reverse --label job=9 --holds --yes").exit, balances(ask)) == (Exit.OK, [700, 50])


def test_of_two_runs_at_once_only_one_pays(ask, monkeypatch):
    monkeypatch.setattr(undo, "ask_user", lambda *_: ask(UNDO))
    assert ask("reverse --label job=7").lines[1:] == ["already reversed: 2 payments, total 3.50"]
    assert balances(ask) == [400, 0]


def test_a_run_that_is_interrupted_before_an_answer_is_finished_by_the_next(ask, monkeypatch):
    submit_many = TransactionOperations.submit_many

    async def interrupted(*arguments, **options):
        await submit_many(*arguments, **options)
        raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(library, "LEGS_MAX", 2)
        patch.setattr(TransactionOperations, "submit_many", interrupted)
        assert undo.RUN_AGAIN in ask(UNDO).err
    assert ask(UNDO).lines[1:] == ["reversed: 1 payment, total 1.00", "already reversed: 1 payment, total 2.50"]


def test_it_says_what_it_cannot_undo(ask):
    ask("reverse two --label job=9")
    ask("submit --label job=9 --leg 'open eve' --leg 'transfer acct1 eve 1'")
    assert ask("reverse --label job=9 --yes --keep-dates").err.splitlines() == [
        "warning: refunds of 2 payments match, too, but a refund cannot be reversed",
        "warning: legs that moved no money are not undone: open",
    ]
    assert ask("reverse --label job=10").exit is Exit.NOT_FOUND


def test_a_slip_reverses_nothing(ask, monkeypatch):
    monkeypatch.setattr(library, "LEGS_SELECTED_MAX", 2)
    for words, said in {
        "--since 2020-01-01 --yes": "needs TX_ID, or a selection",
        "--caller shop --yes": "add --since",
        "--reference '' --yes": "--reference is empty",
        "'' --label job=8": "TX_ID is empty",
        "--label job=8 --amount 1 --yes": "--amount needs TX_ID",
        "--label job=7 --yes": "more than 2 legs",
    }.items():
        ran = ask(f"reverse {words}")
        assert (ran.exit, said in ran.err) == (Exit.USAGE, True), ran
    assert ask("reverse --label job= --yes").exit is Exit.NOT_FOUND
    assert balances(ask) == [700, 50]

"""`reverse` with a selection."""

import csv
import re
import shlex

import pytest

from bankctl.refunds import selection as undo
from bankd.client import SyncBankClient, legs
from bankd.client.payments import undo as library
from bankd.client.payments.row_cache import RowCache
from bankd.client.transaction_operations import TransactionOperations
from bankd.errors import Exit
from tests.bankctl.harness import Keyboard, bankctl
from tests.base.terminal.terminals import bars

UNDO = "reverse --label job=7 --yes"
TICKETS = ["0.90 --reference rock", "0.40 --reference jazz", "0.20 --reference rock"]
REFUND_OF_ROCK = "bankctl reverse cart --leg 'cart#1' --leg 'cart#3' --reference=rock --tx-id NEW_ID"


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
    drawn = re.findall(r"dry run \[.+\] (\S+)", "\n".join(bars(ask(f"{UNDO} --dry-run", terminal=True).err)))
    assert [*dict.fromkeys(drawn)] == ["0/2", "2/2"]  # A slow run draws the same state again.


def test_a_second_run_sends_nothing_although_the_reversals_have_the_label(ask, server):
    ask(UNDO)
    assert len(ask("history --label job=7 --status committed").lines) == 6
    index, again = server.bank.ledger.applied_index, ask(f"{UNDO} --force --memo other")
    assert (again.exit, again.err, again.lines[1:]) == (Exit.OK, "", ["already reversed: 2 payments, total 3.50"])
    assert server.bank.ledger.applied_index == index


def test_one_leg_selects_what_is_left_of_its_whole_transaction(ask):
    ask("reverse 'two#1' --amount 0.30 --tx-id part")
    rows = ask("reverse --reference r --yes --id-prefix my- -o json").json["reversals"]
    assert [(row["reverses"], row["amount"]) for row in rows] == [("two#2", "50"), ("two#1", "170")]
    assert (rows[0]["tx_id"], balances(ask)) == ("my-undo-3fc4ccfe745870e2c0d99f71-1", [500, 0])


def test_of_a_joint_settlement_only_the_matching_capture_is_offered(ask, server):
    with SyncBankClient(server.address) as bank:
        holds = [bank.hold(payer, "fees", 10, labels={"card": payer}) for payer in ("acct1", "acct2")]
        bank.submit([*map(legs.capture, holds)], tx_id="day")
    ran = ask("reverse --label card=acct1 --holds --yes")
    assert (ran.exit, ran.lines[-1].strip()) == (
        Exit.REFUSED,
        "bankctl reverse day --leg 'day#1' --label=card=acct1 --tx-id NEW_ID",
    )
    assert ask(ran.lines[-1].strip().removeprefix("bankctl")).exit is Exit.OK
    assert ask("reverse --label card=acct1 --holds --yes").exit is Exit.OK


@pytest.fixture
def cart(ask):
    """The cart has two tickets for the rock concert, one for the jazz concert, and a fee without a reference."""
    tickets = [f"--leg 'transfer acct1 acct2 {ticket}'" for ticket in TICKETS]
    ask(f"submit --tx-id cart {' '.join(tickets)} --leg 'transfer acct1 fees 0.05'")


def test_the_command_for_a_cart_runs_even_if_its_id_looks_like_a_flag(ask):
    tickets = [f"--leg 'transfer acct1 acct2 {ticket}'" for ticket in TICKETS]
    ask(f"submit --tx-id=-q7 {' '.join(tickets)}")
    suggested = ask("reverse --reference rock --yes").lines[-1]
    assert ask(suggested.strip().removeprefix("bankctl")).exit is Exit.OK


def test_a_cart_with_another_reference_is_left_out_with_its_command_and_the_exit_code_says_so(ask, cart):
    ask("transfer acct1 acct2 0.01 --reference rock")
    ask("reverse 'cart#1' --amount 0.10 --tx-id earlier")
    for flag in "--dry-run", "--yes":
        ran = ask(f"reverse --reference rock {flag}")
        assert (ran.exit, "1 payment left out, because only some legs match: cart" in ran.err) == (1, True)
        assert ran.lines[-4:] == [
            "left out: 1 payment in which only some legs match",
            "  cart#1  0.80 from acct2 back to acct1",
            "  cart#3  0.20 from acct2 back to acct1",
            f"    {REFUND_OF_ROCK}",
        ]
        assert "matching hold" not in ran.err
        assert "captured in part" not in ran.err
    assert balances(ask) == [700 + 140, 55]


@pytest.mark.parametrize("cart_id", ["cart", "Ann's cart #7", "-7"])
def test_the_printed_command_refunds_only_the_matching_legs_and_the_next_run_succeeds(ask, cart_id):
    tickets = [f"--leg 'transfer acct1 acct2 {ticket}'" for ticket in TICKETS]
    ask(f"submit --tx-id={shlex.quote(cart_id)} {' '.join(tickets)} --leg 'transfer acct1 fees 0.05'")
    command = ask("reverse --reference rock --yes").lines[-1].strip().removeprefix("bankctl")
    for _ in range(2):
        assert (ask(command.replace("NEW_ID", "refund")).exit, balances(ask)) == (Exit.OK, [700 + 40, 55])
    again = ask("reverse --reference rock --yes")
    assert (again.exit, again.err, again.lines[1:]) == (Exit.OK, "", ["already reversed: 1 payment, total 1.10"])


def commands_in(ran):
    return [line.strip().removeprefix("bankctl") for line in ran.lines if line.startswith("    bankctl")]


def test_the_printed_refund_keeps_the_reference_and_the_labels(ask):
    tickets = [f"--leg 'transfer acct1 acct2 {ticket}'" for ticket in TICKETS]
    ask(f"submit --tx-id cart --label 'shop=web 1' {' '.join(tickets)}")
    [command] = commands_in(ask("reverse --reference rock --yes"))
    ask(command.replace("NEW_ID", "refund"))
    found = ask("history --reference rock --label 'shop=web 1' -o csv")
    assert sorted(row["reverses"] for row in csv.DictReader(found.lines)) == ["", "", "cart#1", "cart#3"]


@pytest.mark.parametrize(("amount", "expected"), [("0.90", [700 + 45, 50 + 5]), ("0", [700 + 45, 50 + 95])])
def test_the_user_says_what_goes_back_of_money_that_was_passed_on(ask, amount, expected):
    payouts = "--leg 'transfer fees acct2 0.81 --reference rock' --leg 'transfer fees acct2 0.45 --reference jazz'"
    ask(f"submit --tx-id cart --leg 'transfer acct1 fees 1.40' {payouts}")
    ran = ask("reverse --reference rock --yes")
    [command] = [command.replace("NEW_ID", "refund") for command in commands_in(ran)]
    assert ("that acct1 paid fees in cart#1" in ran.out, ask(command).exit) == (True, Exit.USAGE)
    assert (ask(command.replace("AMOUNT", amount)).exit, balances(ask)) == (Exit.OK, expected)


@pytest.mark.parametrize(("reading", "expected"), [(0, [700, 50]), (1, [700 + 150, 50])])
def test_reference_of_a_whole_cart_gets_a_command_for_each_reading(ask, reading, expected):
    tickets = [f"--leg 'transfer acct1 acct2 {ticket}'" for ticket in TICKETS]
    ask(f"submit --tx-id cart --reference order-7 {' '.join(tickets)} --leg 'transfer acct1 fees 0.05'")
    ran = ask("reverse --reference order-7 --yes")
    assert "if order-7 means the whole payment" in ran.out
    assert (ask(commands_in(ran)[reading].replace("NEW_ID", "refund")).exit, balances(ask)) == (Exit.OK, expected)


def test_json_and_csv_have_a_row_for_each_matching_leg_that_is_left_out(ask, cart):
    ran = ask("reverse --reference rock -o json")
    rows = ran.json["reversals"]
    assert (ran.exit, ran.json["left_out"], ran.json["reversed"]) == (Exit.REFUSED, "1", "0")
    expected = [("cart#1", "left out", True), ("cart#3", "left out", True)]
    as_csv = ask("reverse --reference rock -o csv")
    for listed in rows, csv.DictReader(as_csv.lines):
        assert [(row["reverses"], row["outcome"], row["cause"].endswith(REFUND_OF_ROCK)) for row in listed] == expected
    assert ([row["amount"] for row in rows], "no payment matches" in as_csv.err) == (["90", "20"], False)
    named = ask("reverse --reference rock --cluster ''")
    assert named.lines[-1].strip() == REFUND_OF_ROCK.replace("bankctl", "bankctl --cluster=''")


def test_a_narrow_table_keeps_the_printed_command_on_one_line(ask, cart):
    ran = ask("reverse --reference rock --dry-run -o table --color never", terminal=True)
    assert [line.endswith(REFUND_OF_ROCK) for line in ran.lines].count(True) == 2, ran.out


def test_the_command_for_a_matching_hold_releases_only_that_hold(ask):
    holds = [f"--leg 'hold acct1 acct2 {ticket}'" for ticket in TICKETS[:2]]
    ask(f"submit --tx-id seats {' '.join(holds)}")
    ran = ask("reverse --reference rock --holds --yes")
    assert (ran.exit, ran.lines[-2]) == (Exit.REFUSED, "  seats#1  0.90 held of acct1")
    assert ask(ran.lines[-1].strip().removeprefix("bankctl")).exit is Exit.OK
    again = ask("reverse --reference rock --holds --yes")
    assert (again.exit, again.err, ask("balance acct1 -o json").json["held"]) == (Exit.OK, "", "40")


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
    assert ran.lines[2:] == [
        "refused: 1 payment, total 2.50",
        "  two  2.50  INSUFFICIENT_FUNDS: fees had 0.40 available",
    ]
    assert "--force" in ran.err
    assert ask("history fees --status insufficient-funds").lines == []
    assert (ask(f"{UNDO} --force").exit, balances(ask)) == (Exit.OK, [400, -10])


@pytest.mark.parametrize(
    "meanwhile", ["account update fees --state frozen", "reverse 'two#2' --amount 0.10 --tx-id part"]
)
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


def test_the_command_for_a_mixed_payment_keeps_the_flags_of_the_undo(ask, server):
    with SyncBankClient(server.address) as bank:
        bank.submit([legs.transfer("acct1", "fees", 5, reference=event) for event in ("rock", "jazz")], tx_id="cart")
    ran = ask("reverse --reference rock --memo 'no show' --value-date 2026-11-02 --force --dry-run")
    assert ran.lines[-1].endswith(
        "--leg 'cart#1' --reference=rock --memo='no show' --value-date 2026-11-02 --force --tx-id NEW_ID"
    )


def test_summary_names_a_hold_that_shares_its_transaction_with_a_payment(ask):
    ask("submit --label job=9 --leg 'hold acct1 acct2 2.00' --leg 'transfer acct1 fees 0.10'")
    assert "total 0.10, and holds of 2.00" in ask("reverse --label job=9 --holds --dry-run").out

"""The advice of a refusal leads to the goal and pays nothing twice, and a figure from between two legs says so."""

import shlex
from datetime import date

import pytest

from bankd.client import legs
from bankd.errors import Exit
from tests.bankctl.commands.club import after_record
from tests.bankctl.commands.sent_files import bank as bank
from tests.bankctl.commands.sent_files import received
from tests.bankctl.commands.sent_files import send as send
from tests.bankctl.commands.sent_files import unnamed_bank as unnamed_bank
from tests.bankctl.harness import bankctl

ANN = "ann,ben,10.00\n"
HEAD = "from,to,amount\n"


@pytest.fixture
def ask(server):
    return lambda line: bankctl(*shlex.split(line), environ={"BANKCTL_ENDPOINTS": server.address})


def stated(batch_id, total):
    return f"--batch-id {batch_id} --expect-total '{total} EUR'"


def test_a_file_of_refused_rows_is_paid_once_by_following_the_note(server, bank, send):
    file = f"{HEAD}{ANN}ann,cem,20.00\n"
    advice = "unless they were paid since, send the unpaid rows alone under a new --batch-id, and never the whole file)"
    bank.transfer("club", "ann", 30_00)
    after_record(server, lambda: bank.transfer("ann", "club", 30_00))
    assert advice in send(file, stated("first", 30)).err
    bank.transfer("club", "ann", 100_00)
    bank.transfer("ann", "cem", 20_00)  # Cem is paid in another way.
    assert advice in send(file, stated("first", 30)).err
    for _ in range(2):
        assert send(HEAD + ANN, stated("again", 10)).exit is Exit.OK
    assert received(bank) == {"ann": 70_00, "ben": 10_00, "cem": 20_00}


def test_a_refused_row_is_paid_once_without_the_rest_of_its_file(server, bank, send):
    after_record(server, lambda: bank.close_period(date(2001, 12, 31)))
    head, paid = "from,to,amount,value_date\n", "club,ann,10.00,2002-01-01\n"
    ran = send(f"{head}{paid}club,ben,20.00,2001-01-01\n", stated("first", 30))
    assert "send the unpaid rows alone under a new --batch-id, and never the whole file" in ran.err
    assert "new id" not in ran.out + ran.err  # The client's advice for a single payment would mislead here.
    for _ in range(2):
        assert send(f"{head}club,ben,20.00,2002-01-01\n", stated("again", 20)).exit is Exit.OK
    assert received(bank) == {"ann": 10_00, "ben": 20_00}


def test_an_import_with_an_unknown_currency_uses_up_no_id(bank, send, ask):
    file = "account,currency\ncards,USD\n"
    assert send(file, command="account import").exit is Exit.USAGE
    ask("currency add USD --exponent 2 --yes")
    assert send(file, command="account import").exit is Exit.OK


def test_a_recorded_unknown_currency_asks_for_a_new_id(bank, ask):
    line = "account create cards --currency USD --tx-id set-up"
    assert "set-up is recorded as refused, so use a new id" in ask(line).err
    ask("currency add USD --exponent 2 --yes")
    assert (ask(line).exit, ask(f"{line}-2").exit) == (Exit.REFUSED, Exit.OK)


def test_a_dry_run_says_if_its_id_is_recorded_as_refused(bank, ask):
    bank.transfer("club", "ann", 5_00, tx_id="pay")
    bank.transfer("ann", "ben", 5_00)
    for line in "period close 2400-01-01 --tx-id p", "reverse pay --tx-id r":
        assert "new id" not in ask(f"{line} --dry-run").err
        assert ask(f"{line} --yes" if "period" in line else line).exit is Exit.REFUSED
        assert "use a new id to try again" in ask(f"{line} --dry-run").err


def test_an_undo_says_to_run_it_again_and_pays_back_once(bank, ask):
    bank.transfer("club", "ann", 5_00, labels={"job": "7"})
    bank.close_period(date(2001, 12, 31))
    ran = ask("reverse --label job=7 --yes --value-date 2001-01-01")
    assert (ran.exit, "run the undo again" in ran.err, "new id" in ran.out + ran.err) == (Exit.REFUSED, True, False)
    for _ in range(2):
        assert (ask("reverse --label job=7 --yes").exit, received(bank)) == (Exit.OK, {})


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("reverse order", "after the earlier legs, ann had 50.00 EUR"),
        ("reverse order --dry-run", "after the earlier legs, ann has 50.00 EUR, 100.00 EUR needed"),
        ("reverse --label job=7 --dry-run", "after the earlier legs, ann had 50.00 EUR"),
        ("reverse order#1 --dry-run", ": ann has 42.00 EUR, 100.00 EUR needed"),
        ("submit --leg 'transfer club cem 8' --leg 'transfer ann cem 60'", "): ann had 42.00 EUR"),
    ],
)
def test_a_figure_says_whether_earlier_legs_have_changed_it(bank, ask, line, words):
    """Ann got 100.00, and has 42.00 after a fee of 8.00 and a payment of 50.00. A refund first returns the fee."""
    order = [legs.transfer("club", "ann", 100_00), legs.transfer("ann", "ben", 8_00)]
    bank.submit(order, tx_id="order", labels={"job": "7"})
    bank.transfer("ann", "cem", 50_00)
    ran = ask(line)
    assert (ran.exit, words in ran.out + ran.err) == (Exit.REFUSED, True), ran


def test_a_dry_run_of_a_refund_says_that_a_hold_reduces_the_funds(bank, ask):
    bank.transfer("club", "ann", 5_00, tx_id="pay")
    bank.hold("ann", "ben", 2_00)
    assert "ann has 3.00 EUR available, 5.00 EUR needed" in ask("reverse pay --dry-run").err


def test_a_leg_of_a_file_says_that_its_figure_is_from_between_two_rows(server, bank, send):
    file = "transaction,from,to,amount\n1,club,ann,8.00\n1,ann,ben,9.00\n"
    words = "(after the earlier legs, ann had 8.00 EUR available)"
    assert words in send(file, stated("pay", 17)).err
    bank.transfer("club", "ann", 1_00)
    after_record(server, lambda: bank.transfer("ann", "club", 1_00))
    assert words in send(file, stated("pay", 17)).out


def test_an_id_conflict_renames_the_fields_but_not_an_id_that_looks_like_them(bank, ask):
    line = "transfer club ann 1 --tx-id 'fields: labels' --label"
    ask(f"{line} a=1")
    assert "id fields: labels is recorded with other fields: --label (" in ask(f"{line} a=2").err


@pytest.mark.parametrize("total", ["1,250", "€.47"])
def test_an_unclear_expected_total_is_not_sent_to_a_flag_of_the_file(bank, send, total):
    ran = send(HEAD + ANN, f"--batch-id pay --expect-total {total}")
    assert (ran.exit, f"--expect-total: {total} " in ran.err, "--decimal-mark" in ran.err) == (Exit.USAGE, True, False)

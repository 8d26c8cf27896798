"""Rows such as Subtotal in lists of accounts and in files of payments, and the accounts that only have such a name."""

import pytest

from bankd.errors import Exit
from tests.bankctl.commands.payrolls import bank as bank
from tests.bankctl.commands.payrolls import paid, warnings_of

IF_ACCOUNT = "delete this row; if it is an account, import it first, in a file of its own"


@pytest.fixture
def open_all(ask, bank):
    def open_all(rows):
        return ask("account import - --format csv", stdin=f"account,initial_balance;{rows}".replace(";", "\n").encode())

    return open_all


@pytest.fixture
def pay(ask, bank):
    def pay(rows, flags=""):
        return ask(f"batch - --format csv --from firm {flags}", stdin=f"to,amount;{rows}".replace(";", "\n").encode())

    bank.create_account("Subtotal")
    return pay


def refused_lines(ran):
    return [int(line.split(":")[1]) for line in ran.err.splitlines() if "is the total of the other rows" in line]


@pytest.mark.parametrize(
    ("rows", "lines"),
    [
        ("bob,5;eve,6;Total,11", [4]),
        ("bob,5;eve,6;Total in May,11", [4]),
        ("bob,5;eve,6;Grand Total,11", [4]),
        ("bob,5;eve,6;Subtotal,11;fay,1;gus,2;Total,14", [4, 7]),
        ("bob,5;Sub-total,5;eve,6;fay,0;gus,2;Subtotal:,8;Grand Total,13;hal,0", [3, 7, 8]),
        ("bob,5;eve,6;North Total,11;fay,1;gus,2;South Total,3;Grand Total,14", [4, 7, 8]),
        ("Total Fitness,5;eve,6;Total,11", [4]),
        ("bob,5;North Total,5;eve,1;gus,2;South Total,3;Gesamtergebnis,8", [3, 6, 7]),
        ("bob,5;Subtotal,5;eve,1;gus,2;Sub-total,3;Total all,8", [3, 6, 7]),
        ("bob,5;North Total,5;eve,1;gus,2;South Total,3;fay,4;East Total,4;Company Total,12", [3, 6, 8, 9]),
        ("Suma,5;eve,6;Total,11", [4]),
        ("bob,5;eve,6;North Total,11;fay,1;gus,2;South Total,3", [4, 7]),
        *[
            (f"bob,5;eve,6;{word},11;fay,1;gus,2;{word}:,3", [4, 7])
            for word in ("Gesamtergebnis", "Zwischensumme", "Sous-total", "Total général", "ИТОГО", "合計")
        ],
    ],
)
def test_total_opens_no_account(open_all, bank, rows, lines):
    ran = open_all(rows)
    assert (ran.exit, refused_lines(ran), IF_ACCOUNT in ran.err) == (Exit.USAGE, lines, True)
    assert "eve" not in [account.account for account in bank.iter_accounts()]


@pytest.mark.parametrize(
    "rows",
    [
        "bob,5;eve,6;total-fitness,11;fay,1",
        "bob,5;eve,6;fees:total,11",
        "bob,5;eve,5;fay,5;Total Fitness,10;gus,5",
        "bob,5;Total Fitness,5;eve,5",
        "bob,0;Total,0",
        "city-gym,500;total-fitness,500;fees,0",
    ],
)
def test_account_with_a_similar_name_or_without_money_opens_silently(open_all, rows):
    ran = open_all(rows)
    assert (ran.exit, warnings_of(ran)) == (Exit.OK, [])


def test_total_with_another_amount_opens_with_a_warning(open_all):
    ran = open_all("bob,10.50;eve,20.00;TOTAL,45.50")
    said = "line 4: 'TOTAL' may be a total, to judge by its name"
    assert (ran.exit, warnings_of(ran)) == (Exit.OK, [f"{said} (its row counts anyway; check that it is an account)"])


@pytest.mark.parametrize(
    "rows", ["bob,5;Total,5;eve,5", "bob,5;eve,5;Total Fitness,10;gus,1", "bob,2;eve,3;suma,5;gus,1"]
)
def test_real_account_may_have_the_amount_of_its_neighbours(open_all, rows):
    ran = open_all(rows)
    assert (ran.exit, "may be a total" in ran.err) == (Exit.OK, True)


@pytest.mark.parametrize(
    ("rows", "name"),
    [
        ("Total,11;bob,5;eve,6", "Total"),
        ("bob,5;Total,11;eve,6", "Total"),
        ("bob,5;eve,6;Total,11;fay,0", "Total"),
        ("bob,5;eve,6;Ergebnis,11", "Ergebnis"),
        ("bob,5;eve,6;Suma,11;gus,7;Total Fitness,7", "Suma"),
        ("bob,5;North Total,5;eve,9;gus,2;South Total,11", "South Total"),
    ],
)
def test_real_account_with_the_sum_of_others_opens_as_in_0_11_0_but_with_a_warning(open_all, bank, rows, name):
    ran = open_all(rows)
    assert (ran.exit, f"{name!r} may be a total" in ran.err) == (Exit.OK, True)
    assert bank.get_balance(name).balance == 11_00


def test_account_called_total_opens_as_the_error_advises(open_all, bank):
    assert [open_all(rows).exit for rows in ("eve,5;Total,5", "Total,5", "eve,5;Total,5")] == [Exit.USAGE, 0, 0]
    assert [bank.get_balance(name).balance for name in ("eve", "Total")] == [5_00, 5_00]


@pytest.mark.parametrize("rows", ["ann,5;ben,5;Subtotal,10;ann,0.01", "ann,5.01;ben,5;Subtotal,5;Subtotal,1"])
def test_existing_payee_with_such_a_name_is_paid_with_a_warning(pay, bank, rows):
    assert "warning: line 4: 'Subtotal' may be a total" in pay(rows, "--dry-run").err
    ran = pay(rows)
    assert (ran.exit, paid(bank), "may be a total" in ran.err) == (Exit.OK, [5_01, 5_00], True)
    assert "may be a total" not in pay(rows).err


def test_matching_total_confirms_the_name_of_a_payee(pay):
    ran = pay("ann,5;ben,6;Subtotal,11;ann,1", "--expect-total 23.00")
    assert (ran.exit, warnings_of(ran)) == (Exit.OK, [])


def test_payee_whose_name_only_begins_with_total_is_paid_silently(pay, bank):
    bank.create_account("Total Fitness")
    ran = pay("ann,5;ben,5;Total Fitness,10;ann,1")
    assert (ran.exit, warnings_of(ran)) == (Exit.OK, [])


def test_existing_account_is_not_refused_if_all_rows_share_a_line(ask, open_all):
    rows = b'[{"account": "eve", "initial_balance": 500}, {"account": "Total", "initial_balance": 500}]'
    assert ask("account import - --format jsonl", stdin=rows).exit is Exit.USAGE
    open_all("Total,5")
    assert ask("account import - --format jsonl", stdin=rows).exit is Exit.OK

"""Months in which one row could turn a column round or pass for the total, each beside its twin.

Twins have the same figures, and differ only in the running balance or in the ledger. Amounts are whole euros, and money
to the account is above 0.
"""

import pytest

from bankd.core.ledger.commands import Transaction
from bankd.errors import Exit
from bankd.types import NO_FLOOR
from tests.bankctl.harness import bankctl
from tests.books.export.banks import Books
from tests.storage.replica.shop import leg, pay, submit

pytestmark = pytest.mark.slow

FEES = ("--fee-column", "fee", "--fee-reference", "fees")
UNDECIDED = "neither a running balance nor the ledger decides that"


@pytest.fixture
def compare(tmp_path):
    def compare(text, booked, *flags, signs=("--signs", "opposite")):
        """Return the run, and the difference of each open reference."""
        accounts = [leg("open", name, floor=NO_FLOOR) for name in ("giro", "club")]
        books = Books([[submit(Transaction("setup", accounts))]])
        for reference, euros in booked.items():
            sides = ("giro", "club") if euros > 0 else ("club", "giro")
            values = {"reference": reference} if reference else {}
            books.add([submit(Transaction(f"t-{reference}", [pay(*sides, abs(euros) * 100)], values))])
        file = tmp_path / "file.csv"
        file.write_text(text)
        with books.nodes() as [server]:
            words = ("--account", "giro", "--month", "2026-11", "--only-open", "-o", "json", *signs, *flags)
            ran = bankctl("reconcile", str(file), *words, environ={"BANKCTL_ENDPOINTS": server.address})
        assert ran.exit in (Exit.OK, Exit.UNHEALTHY), ran.err
        return ran, {item.get("reference"): int(item["difference"]) / 100 for item in ran.json["items"]}

    return compare


def in_column(column, figures, balances=None):
    """Return a file with these figures in one column, and last a payment `x` of 7 in the other column."""
    rows = [(name, figure, "") for name, figure in zip("abc", figures, strict=False)] + [("x", "", 7)]
    cells = [(*row, balance) for row, balance in zip(rows, balances or [""] * len(rows), strict=True)]
    other = "credit" if column == "debit" else "debit"
    return f"reference,{column},{other},rest\n" + "".join(",".join(map(str, row)) + "\n" for row in cells)


COLUMNS = {
    "two credits with a minus, and a correction": ("credit", [-30, -200, 4], {"a": 30, "b": 200, "c": -4, "x": -7}),
    "two refunds, and a small sale": ("credit", [-30, -200, 4], {"a": -30, "b": -200, "c": 4, "x": -7}),
    "two credits with a minus": ("credit", [-30, -200], {"a": 30, "b": 200, "x": -7}),
    "two refunds, and no sale": ("credit", [-30, -200], {"a": -30, "b": -200, "x": -7}),
    "the rent comes back beside two debits": ("debit", [-30, -20, 900], {"a": -30, "b": -20, "c": 900, "x": 7}),
    "the rent is paid, and two debits come back": ("debit", [-30, -20, 900], {"a": 30, "b": 20, "c": -900, "x": 7}),
    "the only debit has a minus": ("debit", [-20], {"a": -20, "x": 7}),
    "the only debit is a correction": ("debit", [-20], {"a": 20, "x": 7}),
}
EVERY_COLUMN = pytest.mark.parametrize(("column", "figures", "moved"), COLUMNS.values(), ids=COLUMNS)


@EVERY_COLUMN
@pytest.mark.parametrize("signs", [("--signs", "opposite"), ()])
def test_a_flag_decides_the_sign_of_a_column(compare, column, figures, moved, signs):
    ran, differences = compare(in_column(column, figures), moved, "--minus", meaning(column, moved), signs=signs)
    assert (differences, ran.json["signs"], "minus" in ran.err) == ({}, "opposite", False)


def meaning(column, moved):
    """The row `a` always has a minus."""
    return f"{column}={'ordinary' if (moved['a'] > 0) == (column == 'credit') else 'correction'}"


@EVERY_COLUMN
def test_the_ledger_changes_no_sign_but_the_flag_that_would_match_is_named(compare, column, figures, moved):
    as_read = compare(in_column(column, figures), {})[1]
    ran, differences = compare(in_column(column, figures), moved)
    assert differences == {name: euros - moved[name] for name, euros in as_read.items() if euros != moved[name]}
    assert (f"would match with --minus {meaning(column, moved)} " in ran.err) == bool(differences)


def test_the_only_debit_that_was_booked_as_income_is_open(compare):
    for flags in [], ["--minus", "debit=ordinary"]:
        ran, differences = compare(in_column("debit", [-800]), {"a": 800, "x": 7}, *flags)
        assert (ran.exit, differences, "would match" in ran.err) == (Exit.UNHEALTHY, {"a": -1600}, not flags)


def test_a_flag_for_a_missing_column_is_not_ignored_in_silence(compare):
    assert "has no effect" in compare("reference,amount\na,-5\n", {"a": -5}, "--minus", "debit=ordinary")[0].err


@pytest.mark.parametrize(("column", "figures", "moved"), [story for story in COLUMNS.values() if len(story[1]) > 1])
@pytest.mark.parametrize("order", ["oldest first", "newest first", "what is owed"])
def test_the_running_balance_decides_and_shows_what_was_booked_the_wrong_way_round(
    compare, column, figures, moved, order
):
    amounts = [*moved.values()]
    sign = -1 if order == "what is owed" else 1
    balances = [1000 + sign * sum(amounts[: row + 1]) for row in range(len(amounts))]
    head, *lines = in_column(column, figures, balances).splitlines()
    text = "\n".join([head, *(lines[::-1] if order == "newest first" else lines)])
    wrong = {reference: -euros for reference, euros in moved.items() if reference != "x"}
    ran, differences = compare(text, {**wrong, "x": moved["x"]})
    assert differences == {reference: 2 * moved[reference] for reference in wrong}
    assert "as the running balance shows" in ran.err


def test_a_running_balance_decides_nothing_unless_other_rows_show_its_direction(compare):
    owed_on_a_card = "reference,debit,credit,balance\na,50,,1050\nb,-200,,850\n"
    ran, differences = compare(owed_on_a_card, {})
    assert (differences, "confirm: --minus debit=correction" in ran.err) == ({"a": -50, "b": 200}, True)
    assert compare(owed_on_a_card, {"a": -50, "b": 200})[1] == {}
    refunds = "reference,debit,credit,balance\na,,-30,970\nb,,-200,770\nc,,4,774\n"
    assert "if that is wrong: --minus credit=correction" in compare(refunds, {})[0].err
    assert compare(refunds, {}, "--minus", "credit=correction")[1] == {"a": -30, "b": -200, "c": 4}


@EVERY_COLUMN
def test_a_sign_that_nothing_decides_is_said_to_be_a_guess(compare, column, figures, moved):
    assert f"confirm: --minus {column}=" in compare(in_column(column, figures), {"x": moved["x"]})[0].err


def test_one_correction_does_not_turn_unbooked_credits_round(compare):
    assert compare(in_column("credit", [-30, -200, 4]), {"x": -7})[1] == {"a": 30, "b": 200, "c": -4}


@pytest.mark.parametrize("figures", [[30, 200], [30, 200, -4], [-30, -200]])
def test_ordinary_debits_that_were_all_booked_the_wrong_way_round_stay_open(compare, figures):
    differences = compare(in_column("debit", figures), {"a": 30, "b": 200, "x": 7})[1]
    assert (differences["a"], differences["b"]) == (-60, -400)


PAYOUTS = "reference,amount,fee,balance\na,-90,2,{}\nb,-50,2,{}\nc,-40,2,{}\nd,90,-2,{}\n"
PAID = {"a": -90, "b": -50, "c": -40, "d": 90}


@pytest.mark.parametrize("fees", [-4, 4], ids=["one payout of three comes back", "three refunds, and one sale"])
def test_the_booked_fees_decide_which_sign_is_charged(compare, fees):
    assert compare(PAYOUTS.format("", "", "", ""), {**PAID, "fees": fees}, *FEES)[1] == {}


@pytest.mark.parametrize(("balances", "fees"), [((908, 856, 814, 906), -4), ((912, 864, 826, 914), 4)])
def test_the_running_balance_decides_about_fees_before_they_are_booked(compare, balances, fees):
    assert compare(PAYOUTS.format(*balances), PAID, *FEES)[1] == {"fees": fees}


@pytest.mark.parametrize("balances", [("", "", "", ""), (910, 860, 820, 910)], ids=["none", "without fees"])
def test_fees_whose_sign_nothing_decides_are_said_to_be_a_guess(compare, balances):
    assert UNDECIDED in compare(PAYOUTS.format(*balances), PAID, *FEES)[0].err


def test_a_running_balance_that_includes_fees_decides_about_credits(compare):
    text = "reference,debit,credit,fee,balance\na,,-30,1,969\nb,,-200,1,768\nc,,4,1,771\nx,7,,,764\n"
    assert compare(text, {"fees": -3, "x": -7}, *FEES)[1] == {"a": -30, "b": -200, "c": 4}


def test_one_large_returned_fee_does_not_turn_two_small_ones_round(compare):
    text = "reference,amount,fee\na,-90,1\nb,-50,1\nc,900,-5\n"
    assert compare(text, {"a": -90, "b": -50, "c": 900, "fees": 3}, *FEES)[1] == {}


@pytest.mark.parametrize("side", [1, -1], ids=["sales", "payouts"])
def test_ordinary_fees_that_were_booked_the_wrong_way_round_stay_open(compare, side):
    text = f"reference,amount,fee\na,{90 * side},2\nb,{50 * side},2\n"
    assert compare(text, {"a": 90 * side, "b": 50 * side, "fees": 4}, *FEES)[1] == {"fees": -8}


def test_the_directions_of_the_fees_decide_without_a_warning(compare):
    text = "reference,amount,fee,fee_direction\na,-90,2,DR\nb,-50,2,DR\nc,-40,2,DR\nd,90,-2,CR\n"
    ran, differences = compare(text, PAID, *FEES)
    assert (differences, "fee" in ran.err) == ({"fees": -4}, False)


DUES = "date,reference,text,amount\n2026-11-03,a,Dues,310\n2026-11-03,b,Dues,310\n"
DAYS = ["2026-11-28", "28.11.2026", "28.11.", "11/28/26", "11/28", "20261128", "28 Nov 2026", "28-Nov-26", "46354"]


@pytest.mark.parametrize("day", [*DAYS, '"Nov 28, 2026"', "2026-11-28T10:00:00Z", "1795860000", "2026年11月28日"])
@pytest.mark.parametrize(("reference", "text"), [("", "Dues for two months"), ("", ""), ("Total Fitness", "Dues")])
def test_a_dated_last_payment_that_equals_all_others_is_open(compare, day, reference, text):
    ran, differences = compare(f"{DUES}{day},{reference},{text},620\n", {"a": 310, "b": 310})
    assert (ran.exit, differences) == (Exit.UNHEALTHY, {reference or None: 620})


@pytest.mark.parametrize("row", [",,,620.00", ",,2 payments,620", "2026-11-30,,Total,620", ",Total November,,620"])
def test_a_last_row_without_a_date_or_with_the_word_total_is_the_total(compare, row):
    assert compare(f"{DUES}{row}\n", {"a": 310, "b": 310})[1] == {}


@pytest.mark.parametrize(
    "row",
    [
        *("2026-11-30,Total November,,620", "2026-11-30,,Total EUR,620", "2026-11-30,,Summe Umsätze,620"),
        *("01.11.2026 - 30.11.2026,,,620", "01.11.2026-30.11.2026,,,620", "2026-11-01 to 2026-11-30,,Dues,620"),
    ],
)
def test_a_dated_row_that_only_names_a_total_or_a_period_is_the_total(compare, row):
    assert compare(f"{DUES}{row}\n", {"a": 310, "b": 310})[1] == {}


@pytest.mark.parametrize("row", ["2026-11-28,,01.11.2026 - 31.12.2026,620", "28.11.2026 - 14:30,,,620"])
def test_a_dated_payment_may_name_a_period_or_a_time(compare, row):
    assert compare(f"{DUES}{row}\n", {"a": 310, "b": 310})[1] == {None: 620}


@pytest.mark.parametrize("reference", ["", "NOTPROVIDED"])
def test_a_booked_fee_without_a_reference_says_why_it_stays_open(compare, reference):
    ran, _ = compare(f"reference,amount\na,310\nb,20\n{reference},-6\n", {"a": 310, "": -6})
    assert [(item["status"], item.get("note")) for item in ran.json["items"]] == [
        ("only-in-file", None),
        ("only-in-file", "no reference"),
        ("only-in-ledger", "no reference"),
    ]
    assert "stay open even if they are booked: line 4 " in ran.err


@pytest.mark.parametrize(
    "text",
    ["Monthly total", "DAILY TOTALS:", "November 2026 total (EUR)", "End of month total", "Sept total (2 items)"],
)
def test_a_dated_total_of_a_period_is_left_out_if_it_is_the_sum_and_has_no_reference(compare, text):
    for reference, euros, left in ("", 620, {}), ("", 600, {None: 600}), ("c", 620, {"c": 620}):
        assert compare(f"{DUES}2026-11-30,{reference},{text},{euros}\n", {"a": 310, "b": 310})[1] == left


@pytest.mark.parametrize(
    "text",
    [
        "Card payment Total",
        "Monthly Total Fitness",
        "Holiday Total",
        "Card 28 Nov TOTAL 4412",
        "28NOV26 TOTAL 4412",
        "Monthly payments to Total",
    ],
)
def test_a_payment_to_a_firm_called_total_stays_a_payment(compare, text):
    assert compare(f"{DUES}2026-11-30,,{text},620\n", {"a": 310, "b": 310})[1] == {None: 620}

"""Workbooks that people have edited, or that a spreadsheet has made from CSV."""

from datetime import date

import pytest

from bankd.errors import Exit
from tests.bankctl.commands.payrolls import HEADER, RECONCILE, paid, warnings_of
from tests.bankctl.commands.payrolls import bank as bank
from tests.bankctl.workbooks import SHEET, formatted, parts_of, workbook, zipped

# Columns after the last heading


def test_column_after_the_last_heading_is_ignored_by_its_number(ask, bank):
    book = workbook([HEADER, ["firm", "ann", 20.5], *[[]] * 60, ["firm", "ben", 19, "checked"]])
    assert (ask("batch -", stdin=book).exit, paid(bank)) == (Exit.USAGE, [0, 0])
    ran = ask("batch - --ignore 4", stdin=book)
    assert (ran.exit, warnings_of(ran), paid(bank)) == (Exit.OK, [], [20_50, 19_00])
    as_csv = b"from,to,amount\nfirm,ann,20.50\nfirm,ben,19.00\n"
    assert "2 already paid" in ask("batch - --format csv", stdin=as_csv).err


def test_number_ignores_only_its_own_column(ask, bank):
    ran = ask("batch - --ignore 5", stdin=workbook([HEADER, ["firm", "ann", 20.5, "a", "b"]]))
    assert ("column 4 has no name" in ran.err, paid(bank)) == (True, [0, 0])
    ran = ask("batch - --ignore 4", stdin=workbook([HEADER, ["firm", "ann", 20.5]]))
    assert (warnings_of(ran), paid(bank)) == (["--ignore 4 has no effect: the file has no such column"], [20_50, 0])


def test_heading_may_be_a_number(ask, bank):
    ran = ask("batch - --ignore 2025", stdin=workbook([[*HEADER, 2025], ["firm", "ann", 20.5, 19]]))
    assert (warnings_of(ran), paid(bank)) == ([], [20_50, 0])


@pytest.mark.parametrize(
    ("file", "flags"),
    [
        (workbook([["reference", "amount"], ["a", 80.5, "checked"]]), "--ignore 3"),
        (b"reference,amount,\na,80.50,checked\n", "--ignore 3 --format csv"),
        (workbook([["reference"], ["a", 80.5]]), "--column 2=amount"),
    ],
    ids=["ignored", "ignored in CSV", "read"],
)
def test_comparison_takes_the_number_of_a_column_after_the_last_heading(ask, bank, file, flags):
    ran = ask(f"{RECONCILE} {flags}", stdin=file)
    assert (ran.exit, warnings_of(ran), "\t80.50" in ran.out) == (Exit.UNHEALTHY, [], True), ran


# Hidden columns


def with_columns(rows, columns):
    parts = parts_of(rows)
    return zipped({**parts, SHEET: parts[SHEET].replace("<sheetData>", f"<cols>{columns}</cols><sheetData>")})


@pytest.mark.parametrize("how", ['hidden="1"', 'hidden="true"', 'width="0"'])
def test_hidden_column_counts_with_a_warning(ask, bank, how):
    rows = [[*HEADER, "value_date", "memo"], ["firm", "ann", 20.5, "2026-11-30"], ["firm", "ben", 19, "2026-11-30"]]
    book = with_columns(rows, f'<col min="1" max="2" hidden="0" width="9"/><col min="4" max="16384" {how}/>')
    assert warnings_of(ask("batch - --dry-run --ignore value_date", stdin=book)) == []
    ran = ask("batch -", stdin=book)
    assert (ran.exit, paid(bank), "value date 2026-11-30" in ran.out) == (Exit.OK, [20_50, 19_00], True)
    assert [warning for warning in warnings_of(ran) if "hidden" in warning] == [
        "value_date: column D is hidden, but is read "
        "(show it, and check its values; if it does not count, add --ignore value_date)"
    ]


@pytest.mark.parametrize(
    ("command", "rows", "column", "advice"),
    [
        ("batch - --from firm", [["to", "amount"], ["ann", 2.5]], "amount", ""),
        ("batch - --from firm", [["to", "tx_id", "amount"], ["ann", "a", 2.5]], "tx_id", ""),
        (RECONCILE, [["reference", "amount"], ["a", 2.5]], "amount", ""),
        (
            "account import -",
            [["account", "initial_balance"], ["eve", 2.5]],
            "initial_balance",
            "; if it does not count, add --ignore initial_balance",
        ),
    ],
)
def test_ignore_is_advised_only_for_a_column_that_can_be_ignored(ask, bank, command, rows, column, advice):
    ran = ask(command, stdin=with_columns(rows, '<col min="2" max="2" hidden="1"/>'))
    assert warnings_of(ran) == [f"{column}: column B is hidden, but is read (show it, and check its values{advice})"]


# Struck cells in columns that are not read

NAME = ("Ben Baum", "General", "struck")
STRUCK_NAME = formatted([[*HEADER, "name"], ["firm", "ann", (20, "0.00"), "Ann Abel"], ["firm", "ben", 1900, NAME]])
IS_STRUCK = "is struck through, in a column that is not read"


@pytest.mark.parametrize("flags", ["", "--expect-total 1920.00"])
def test_row_with_a_struck_name_is_paid_with_a_warning(ask, bank, flags):
    warning = f"cell D3 {IS_STRUCK} (its row counts anyway; check that it is not cancelled)"
    assert warnings_of(ask(f"batch - --ignore name --dry-run {flags}", stdin=STRUCK_NAME)) == [warning]
    ran = ask(f"batch - --ignore name {flags}", stdin=STRUCK_NAME)
    assert (ran.exit, paid(bank), warnings_of(ran)) == (Exit.OK, [20_00, 1900_00], [warning])
    assert IS_STRUCK not in ask(f"batch - --ignore name {flags}", stdin=STRUCK_NAME).err


def test_import_and_comparison_warn_of_a_struck_name(ask, bank):
    rows = [["account", "name"], ["eve", NAME], ["fay", NAME], ["ann", NAME]]
    ran = ask("account import - --ignore name", stdin=formatted(rows))
    assert "2 opened, 1 exists already" in ran.err
    assert warnings_of(ran) == [
        f"cell {cell} {IS_STRUCK} (its row counts anyway; check that it is not cancelled)" for cell in ("B2", "B3")
    ]
    ran = ask(RECONCILE, stdin=formatted([["reference", "amount", "name"], ["a", 80.5, NAME]]))
    assert warnings_of(ran) == [f"cell C2 {IS_STRUCK} (its row is compared anyway; delete a row that is cancelled)"]


# Dates of which a spreadsheet has converted only some


def cell_of(day):
    return ((day - date(1899, 12, 30)).days, "mm/dd/yy") if isinstance(day, date) else day


def dated(*days):
    return formatted([[*HEADER, "value_date"], *(["firm", "ann", (20, "0.00"), cell_of(day)] for day in days)])


def days_of(bank):
    return sorted(str(transfer.value_date) for transfer in bank.iter_transfers("ann") if transfer.source == "firm")


MARCH_12 = date(2026, 3, 12)


@pytest.mark.parametrize("text", ["25/12/2026", "12/25/2026", "25-12-26", "25.12.2026", "25/12/2026 00:00"])
def test_dates_that_may_be_swapped_get_a_warning(ask, bank, text):
    order = "month-first" if text.startswith("12") else "day-first"
    ran = ask(f"batch - --date-order {order} --expect-total 60.00", stdin=dated(MARCH_12, date(2026, 4, 4), text))
    assert (ran.exit, paid(bank)) == (Exit.OK, [60_00, 0])
    assert [warning for warning in warnings_of(ran) if "swapped" in warning] == [
        f"value_date: cell D2 is the date 12 March 2026, but D4 is the text {text}, so a spreadsheet may have swapped "
        "day and month (it counts as that date; if that is wrong, use the CSV file that the sheet was made from)"
    ]


@pytest.mark.parametrize(
    ("days", "booked"),
    [
        ((MARCH_12, "2026-12-25"), ["2026-03-12", "2026-12-25"]),
        ((MARCH_12, date(2026, 12, 25)), ["2026-03-12", "2026-12-25"]),
        ((MARCH_12, "25 Dec 2026"), ["2026-03-12", "2026-12-25"]),
        ((MARCH_12, "03.12.2026"), ["2026-03-12", "2026-12-03"]),
        ((MARCH_12, date(2026, 3, 13), "25/12/2026"), ["2026-03-12", "2026-03-13", "2026-12-25"]),
        ((date(2026, 12, 12), "25/12/2026"), ["2026-12-12", "2026-12-25"]),
    ],
)
def test_other_mixes_of_dates_and_texts_get_no_warning(ask, bank, days, booked):
    ran = ask("batch -", stdin=dated(*days))
    assert (ran.exit, days_of(bank), "swapped" in ran.err) == (Exit.OK, booked, False)


def test_end_of_credit_that_may_be_swapped_gets_a_warning(ask, bank):
    book = formatted([["account", "spend_until"], ["eve", cell_of(date(2030, 3, 12))], ["fay", "25.12.2030"]])
    ran = ask("account import -", stdin=book)
    assert (ran.exit, "spend_until: cell B2 is the date 12 March 2030, but" in ran.err) == (Exit.OK, True)

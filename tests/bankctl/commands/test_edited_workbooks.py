"""Workbooks that people have edited, or that a spreadsheet has made from CSV."""

import pytest

from bankd.errors import Exit
from tests.bankctl.commands.payrolls import HEADER, RECONCILE, paid, warnings_of
from tests.bankctl.commands.payrolls import bank as bank
from tests.bankctl.workbooks import SHEET, parts_of, workbook, zipped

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

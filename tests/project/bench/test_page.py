"""Figures get into a page where it has a place for them, and nothing else of the page changes."""

import re

import pytest

from bench.harness.page import END, publish, start, with_figures
from bench.harness.table import markdown, number
from tests import ROOT

PAGE = """\
# Speed

<!-- figures of: make bench -->
old
<!-- end of figures -->

Text with a \\1.

<!-- figures of: make bench-peers -->
<!-- end of figures -->
"""


def test_figures_replace_the_old_ones_of_the_same_command():
    page = with_figures(PAGE, "make bench", "new \\g<0>")
    assert page == PAGE.replace("old\n", "\nnew \\g<0>\n\n")
    assert with_figures(page, "make bench", "old") == with_figures(PAGE, "make bench", "old")


MEASURED = "\n\n".join([
    markdown(["", "other"], [["one", "0"]]),
    markdown(["", "median", "ratio"], [["baseline", "5", ""], ["one", "10", "2 x"], ["new", "15", "3 x"]]),
    "Measured today.",
])  # fmt: skip


def place(*lines):
    return "\n".join([start("make bench"), *lines, "", END])


def test_table_of_a_page_keeps_its_columns_and_gets_the_rows_that_have_values_there():
    page = place("|  | ratio |", "|---|---|", "| one | 9 x |", "| gone | 9 x |", "", "Measured long ago.")
    renewed = place("|  | ratio |", "|---|---|", "| one | 2 x |", "| new | 3 x |", "", "Measured today.")
    assert with_figures(page, "make bench", MEASURED) == renewed


@pytest.mark.parametrize(
    ("command", "second", "error"),
    [
        ("make coffee", PAGE, "figures of: make coffee"),
        ("make bench", place("|  | etcd |", "|---|---|", "| one | 1 |"), "not measured: .* etcd"),
    ],
)
def test_no_page_changes_if_a_place_or_a_column_is_missing(tmp_path, command, second, error):
    pages = {tmp_path / "first": PAGE, tmp_path / "second": second}
    for page, text in pages.items():
        page.write_text(text)
    with pytest.raises(ValueError, match=error):
        publish(list(pages), command, MEASURED)
    assert {page: page.read_text() for page in pages} == pages


def test_the_readme_has_the_same_figures_as_the_manual():
    readme = (ROOT / "README.md").read_text()
    performance = (ROOT / "docs/reference/performance.md").read_text()
    figures = readme[readme.index(start("python -m bench.readme")) :].partition(END)[0]
    assert figures in performance


def test_every_command_of_make_performance_has_a_place_in_the_pages_that_it_is_given():
    makefile = (ROOT / "Makefile").read_text()
    names = re.search(r"^FIGURES := --page (.*)", makefile, re.MULTILINE)[1].split()
    pages = "".join((ROOT / name).read_text() for name in names)
    commands = re.findall(r"\$\(PY\) (-m bench\S*(?: --tls)?) .*\$\(FIGURES\)", makefile)
    assert len(commands) >= 14
    for command in commands:
        assert start("make bench-peers" if command == "-m bench.compare.peers" else f"python {command}") in pages


@pytest.mark.parametrize(
    ("value", "shown"),
    [(0.123, "0.12"), (1.5, "1.50"), (12.34, "12.3"), (123.4, "123"), (12345.6, "12,346"), (0, "0.00")],
)
def test_numbers_have_the_digits_that_count(value, shown):
    assert number(value) == shown


def test_columns_of_a_table_are_aligned():
    assert markdown(["", "b"], [["long", "1"], ["x", "200"]]).splitlines() == [
        "|      | b   |", "| ---- | --- |", "| long | 1   |", "| x    | 200 |",
    ]  # fmt: skip

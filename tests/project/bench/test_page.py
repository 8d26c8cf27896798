"""Figures get into a page where it has a place for them, and nothing else of the page changes."""

import re

import pytest

from bankd import __version__
from bench import readme
from bench.compare import embedded, embedded_calls
from bench.compare.peers import comparison
from bench.compare.peers.system import Measured
from bench.harness import cpu, page
from bench.harness.table import markdown, number
from tests import ROOT

PAGE = """\
# Speed

<!-- figures of: one -->
old
<!-- end of figures -->

Text with a \\1.

<!-- figures of: another -->
<!-- end of figures -->
"""


def test_figures_replace_the_old_ones_of_the_same_command():
    renewed = page.with_figures(PAGE, "one", f"{markdown(['', 'rate'], [['long', '1']])}\n\nnew \\g<0>")
    assert renewed == PAGE.replace("old\n", "\n|  | rate |\n|---|---|\n| long | 1 |\n\nnew \\g<0>\n\n")
    assert page.with_figures(renewed, "one", "old") == page.with_figures(PAGE, "one", "old")


@pytest.fixture
def path(tmp_path):
    (tmp_path / "page").write_text(PAGE)
    return tmp_path / "page"


def let_others_use(monkeypatch, seconds):
    """The CPUs have had 100 s since the benchmark began."""
    monkeypatch.setattr(page, "USAGE_BEFORE", page.Usage(available_s=1000, others_s=700, stolen_s=0))
    monkeypatch.setattr(page.Usage, "read", lambda: page.Usage(available_s=1100, others_s=700 + seconds, stolen_s=0))


def test_published_figures_are_stamped_with_the_release_and_the_share_of_other_programs(path, monkeypatch):
    let_others_use(monkeypatch, 9)
    assert page.publish([path], "one", "new", rounds=2) == 0
    figures, stamp = page.figures_in(path.read_text(), "one").split("\n\n")
    assert figures == "new"
    assert stamp.startswith(f"Release {__version__}, measured on ")
    assert stamp.endswith("Other programs took 9% of the CPU time.")


@pytest.mark.parametrize(
    ("command", "rounds", "others_s", "reason"),
    [
        ("one", 1, 0, "at least 2 rounds"),
        ("one", 2, 11, "other programs took 11%"),
        ("unknown", 2, 0, "0 pages have the comment"),
    ],
)
def test_refused_figures_are_printed_and_change_no_page(path, monkeypatch, capsys, command, rounds, others_s, reason):
    let_others_use(monkeypatch, others_s)
    assert page.publish([path], command, "new", rounds) == 1
    assert path.read_text() == PAGE
    printed = capsys.readouterr()
    assert printed.out.startswith("new\n")
    assert reason in printed.err


def test_a_run_without_a_page_is_never_refused(monkeypatch):
    let_others_use(monkeypatch, 90)
    assert page.publish([], "one", "new", rounds=1) == 0


def stat(parent, own_s, ended_children_s=0, flags=0):
    """The fields of /proc/PID/stat from the state on."""
    ticks = [seconds * cpu.TICKS_PER_SECOND for seconds in (own_s, own_s, ended_children_s, ended_children_s)]
    return ["S", parent, 0, 0, 0, 0, flags, 0, 0, 0, 0, *[str(both // 2) for both in ticks]]


def test_other_programs_are_neither_the_benchmark_nor_its_servers_nor_the_kernel(monkeypatch):
    init, make, benchmark, server, backend, other, kernel = range(1, 8)
    stats = {
        init: stat(0, 1),
        make: stat(init, 2, ended_children_s=500),  # The step before has ended.
        benchmark: stat(make, 4),
        server: stat(benchmark, 8),
        backend: stat(server, 16),
        other: stat(init, 32),
        kernel: stat(0, 64, flags=cpu.PF_KTHREAD),
    }
    monkeypatch.setattr(cpu, "_stats", lambda: stats)
    monkeypatch.setattr(cpu.os, "getpid", lambda: benchmark)
    before_s = cpu.other_programs_cpu_s()
    stats |= {benchmark: stat(make, 40, ended_children_s=9), backend: stat(server, 160), other: stat(init, 35)}
    stats[kernel] = stat(0, 640, flags=cpu.PF_KTHREAD)
    assert cpu.other_programs_cpu_s() - before_s == 3
    del stats[other]
    stats[init] = stat(0, 1, ended_children_s=35)
    assert cpu.other_programs_cpu_s() - before_s == 3


def manual():
    return "".join((ROOT / name).read_text() for name in make_variable("PAGES"))


def make_variable(name):
    return re.search(rf"^{name} := (.*)", (ROOT / "Makefile").read_text(), re.MULTILINE)[1].split()


def test_make_performance_measures_every_table_but_that_of_the_long_history():
    commands = re.findall(r"<!-- figures of: python -m bench\.(.*) -->", manual())
    assert sorted(commands) == sorted([*make_variable("STEPS"), "scale.long_history --generated"])


def test_the_readme_has_the_figures_of_the_manual():
    text = (ROOT / "README.md").read_text()
    assert readme.with_figures(text, manual()) == text, "run `make performance STEPS=`"


def test_the_readme_gets_its_rows_their_stamp_and_the_start_from_new_tables():
    measured = comparison.Comparison([comparison.OURS, "PostgreSQL"])
    for ours, theirs in [(1000.0, 1000.0), (2000.0, 500.0), (6000.0, 2000.0)]:
        measured.begin_round()
        for row in comparison.ROWS:
            measured.add(row, comparison.OURS, Measured(ours))
            measured.add(row, "PostgreSQL", Measured(theirs))
    pages = page.with_figures(manual(), comparison.COMMAND, f"{measured.speed_table()}\n\n- clients\n\nA stamp.")
    pages = page.with_figures(
        pages, embedded.COMMAND, markdown(["", "bank"], [[embedded_calls.NEW_PROCESS, "612,345"]])
    )
    text = readme.with_figures((ROOT / "README.md").read_text(), pages)
    assert "real checkouts (/s) | 2,000 | 1,000 | 3.00 (1.00 .. 4.00) |\n\nA stamp.\n" in text
    assert "A new process needs [0.61 s]" in text


def test_the_readme_has_one_table_of_speed():
    """Tables from two runs give two figures for the same work."""
    text = (ROOT / "README.md").read_text()
    assert re.findall(r"<!-- figures of: (.*) -->", text) == [readme.COMMAND]
    assert len(page.tables_of(page.figures_in(text, readme.COMMAND))) == 1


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

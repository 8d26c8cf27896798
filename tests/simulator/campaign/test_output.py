"""`bankd sim` as a real program with a planted bug: its exit code and its files do not depend on who reads stdout,
and the page quotes it.

After a change that is meant to change the output: SIMULATOR_PAGE_REWRITE=1 pytest
tests/simulator/campaign/test_output.py, and read the diff, because docs/internals/testing.md walks through the report
in words.
"""

import os
import re
import subprocess
import sys

import pytest

from bankd.simulator.world.plans.text import loads
from tests import ROOT

PAGE = ROOT / "docs/internals/testing.md"
FIRST_FAULT = "   8.000000"
IMPORTANT = re.compile(
    r"partition n|c12\.1 move|writes #\d+: (\d|nothing)|is leader|n1->n2 append|n2->n1 append-r|broke"
)


def ran(directory, *words, stdout=subprocess.PIPE):
    """Run `bankd sim` with the bug."""
    command = [sys.executable, "-m", "tests.simulator.campaign.with_bug", "conflict-kept", "sim", *words]
    environment = os.environ | {"PYTHONPATH": str(ROOT)}
    return subprocess.run(command, cwd=directory, env=environment, stdout=stdout, stderr=subprocess.PIPE, text=True)


@pytest.mark.nightly
@pytest.mark.tools
def test_violation_is_8_and_its_files_are_saved_when_the_reader_of_stdout_has_left(tmp_path):
    reading, writing = os.pipe()
    os.close(reading)
    for words in (["--seed", "47", "--transcript", "saved.txt"], ["--from", "47", "--count", "1"]):
        end = ran(tmp_path, *words, "--seconds", "5", stdout=writing)
        assert end.returncode == 8, end.stderr
    os.close(writing)
    assert loads((tmp_path / "saved.txt").read_text()).seed == 47
    assert (tmp_path / "sim-failures.txt").read_text().startswith("bankd sim --seed 47 --seconds 5  # S4: ")


def quoted(beginning):
    [found] = re.findall(rf"^```text\n({re.escape(beginning)}.*?)^```", PAGE.read_text(), re.DOTALL | re.MULTILINE)
    return found


def check(quoted, printed):
    """Compare, or write what is printed into the page."""
    if os.environ.get("SIMULATOR_PAGE_REWRITE"):
        PAGE.write_text(PAGE.read_text().replace(quoted, printed))
    else:
        assert quoted == printed


@pytest.mark.tools
def test_campaign_lists_the_seed_that_fails_and_its_command(tmp_path):
    printed = ran(tmp_path, "--from", "43", "--count", "6", "--nodes", "3", "--seconds", "5", "--jobs", "2").stdout
    assert re.search(r"^FAULT +DRAWN$", printed, re.MULTILINE)
    assert re.findall(r"^ +(\d+) +(\w+) +[\d.]+s ", printed, re.MULTILINE) == [("47", "S4")]
    assert printed.endswith("  bankd sim --seed 47 --nodes 3 --seconds 5\n")


@pytest.mark.tools
def test_page_quotes_the_report_of_its_plan(tmp_path):
    (tmp_path / "kept.txt").write_text(quoted("# S4: "))
    end = ran(tmp_path, "--plan", "kept.txt")
    assert end.returncode == 8
    lines = end.stdout.splitlines(keepends=True)
    first = next(place for place, line in enumerate(lines) if line.startswith(FIRST_FAULT))
    head = next(line for line in lines if line.startswith("   time (s)"))
    check(quoted("   time (s)"), "".join([head, *filter(IMPORTANT.search, lines[first:])]))

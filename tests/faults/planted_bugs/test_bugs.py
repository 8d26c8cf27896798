"""A planted bug fits the shipped text, stays in its process, and is found by its plan."""

import importlib
import sys

import pytest

from tests import ROOT
from tests.faults.planted_bugs.bugs import BUGS, EDGE_BUGS, PLANS, WITHOUT_PLANS, read
from tests.faults.planted_bugs.hunt import SEEDS_MAX, hunted, read_table, searched
from tests.faults.planted_bugs.kept import replay
from tests.faults.planted_bugs.seeds import run_whole

TABLE = read_table()
KEPT = [bug for bug in BUGS.values() if bug.plan_file.exists()]
# Whole programs have no plans, so only `make planted` searches for their bugs.
WHOLE_SEEDS = sorted({found.seed for _, level, found in TABLE.values() if level == 2})
# A bug that ends with one of these no longer fits the code around it.
MISFITS = ("AttributeError", "ImportError", "NameError", "TypeError")
VICTIM = "sum-off-by-one: sums are wrong\n@@ planted_victim.py\n-    return a + b\n+    return a + b + 1\n"


@pytest.mark.slow
@pytest.mark.parametrize("bug", [*BUGS.values(), *EDGE_BUGS.values()], ids=lambda bug: bug.name)
def test_a_bug_fits_the_shipped_text(bug):
    for change in bug.changes:
        source = (ROOT / change.file).read_text()
        changed = bug.changed(change.module, source)
        assert changed != source
        compile(changed, change.file, "exec")


def test_the_table_has_every_bug():
    listed = {name: (breaks, level) for name, (breaks, level, _) in TABLE.items()}
    assert listed == {bug.name: (bug.breaks, bug.level) for bug in BUGS.values()}, "`make planted` writes the table"
    assert max(finding.seed for _, _, finding in TABLE.values()) <= SEEDS_MAX


def test_a_bug_is_in_its_process_alone(tmp_path, monkeypatch):
    """It ignores the bytecode of the shipped text, and leaves none."""
    (tmp_path / "planted_victim.py").write_text("def total(a, b):\n    return a + b\n")
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "meta_path", list(sys.meta_path))
    (bug,) = read(VICTIM)

    def total():
        sys.modules.pop("planted_victim", None)
        return importlib.import_module("planted_victim").total(1, 2)

    assert total() == 3
    del sys.modules["planted_victim"]
    bug.install()
    assert total() == 4
    with pytest.raises(AssertionError, match="were imported before it"):
        bug.install()
    sys.meta_path.pop(0)
    assert total() == 3
    del sys.modules["planted_victim"]


def test_a_quarter_of_the_bugs_have_a_plan_and_each_plan_has_its_bug():
    assert sorted(PLANS.rglob("*.txt")) == sorted(bug.plan_file for bug in KEPT)
    assert 4 * len(KEPT) >= sum(bug.level not in WITHOUT_PLANS for bug in BUGS.values()), (
        "--keep saves the plan of one more bug"
    )


@pytest.mark.gate(cases=5)
@pytest.mark.seeds
@pytest.mark.parametrize("bug", KEPT, ids=lambda bug: bug.name)
def test_a_planted_bug_is_found_again(bug):
    """By its plan. If a change of the program has made that stale, this searches as far as `make planted` does."""
    _, _, recorded = TABLE[bug.name]
    finding = hunted(bug, "--replay") or searched(bug, SEEDS_MAX, recorded.seed)
    assert finding is not None, f"{bug.name} is not found any more"
    assert not finding.sentence.startswith(MISFITS), f"change the diff: {finding}"


@pytest.mark.gate(cases=5)
@pytest.mark.tools
@pytest.mark.parametrize("bug", EDGE_BUGS.values(), ids=lambda bug: bug.name)
def test_a_bug_at_the_edges_fails_the_quick_test_that_it_names(bug):
    finding = hunted(bug)
    assert finding is not None, f"{bug.test} passes with {bug.name}"
    assert not finding.sentence.startswith(MISFITS), f"change the diff: {finding}"


@pytest.mark.seeds
@pytest.mark.parametrize("bug", KEPT, ids=lambda bug: bug.name)
def test_the_same_plan_is_clean_without_a_bug(bug):
    finding = replay(bug)
    assert finding is None, f"the shipped program is broken: {finding}"


@pytest.mark.seeds
@pytest.mark.parametrize("seed", WHOLE_SEEDS)
def test_the_seed_of_a_bug_in_whole_programs_is_clean_without_it(seed):
    finding = run_whole(seed)
    assert finding is None, f"the shipped program is broken: {finding}"


@pytest.mark.seeds
@pytest.mark.nightly
@pytest.mark.parametrize("bug", [bug for bug in BUGS.values() if bug.level == "lasting"], ids=lambda bug: bug.name)
def test_a_bug_that_lets_a_slow_part_stop_the_bank_is_found_again(bug):
    finding = searched(bug, 30, TABLE[bug.name][2].seed)
    assert finding is not None, f"{bug.name} is not found any more"
    assert finding.invariant == "V2", finding

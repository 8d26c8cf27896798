"""Choose the tests of a run: the quick ones, the gate's sample of the long ones, or those that the caller names."""

import re
from collections import defaultdict
from hashlib import sha256

import pytest

from tests.markers import LONG, QUICK, long_marks

_LONG_FILE = re.compile(
    rf"^pytestmark = \[?\s*(pytest\.mark\.\w+,\s*)*pytest\.mark\.({'|'.join(LONG)})\b", re.MULTILINE
)


def pytest_addoption(parser):
    parser.addoption("--gate", action="store_true", help="run the sample of the long tests that CI runs for a change")


def pytest_configure(config):
    for mark, purpose in LONG.items():
        config.addinivalue_line("markers", f"{mark}: {purpose}")
    config.addinivalue_line("markers", "nightly: a long test that the gate leaves to the full run")
    config.addinivalue_line("markers", "gate(cases): how many cases of a long test the gate runs; None means all")
    names_tests = config.args_source is pytest.Config.ArgsSource.ARGS or config.option.keyword
    if not (names_tests or config.option.markexpr or config.option.gate or config.getoption("lf", False)):
        config.option.markexpr = QUICK


def pytest_ignore_collect(collection_path, config):
    """The quick tests do not import a file that is long as a whole. It may need packages that `make test` lacks."""
    if config.option.markexpr == QUICK and collection_path.match("test_*.py"):
        return True if _LONG_FILE.search(collection_path.read_text(encoding="utf-8")) else None
    return None


@pytest.hookimpl(wrapper=True)  # It comes before -k, and before xdist adds the names of groups to the ids.
def pytest_collection_modifyitems(config, items):
    if config.option.gate:
        chosen = gate_sample(items)
        config.hook.pytest_deselected(items=[test for test in items if test not in chosen])
        items[:] = [test for test in items if test in chosen]
    return (yield)


def gate_sample(tests):
    """Return one case of each long test function for each of its kinds, and all cases that are only `slow`.

    A hash of its name chooses the case. The first case would always be the same adapter, or the seed 0.
    """
    groups = defaultdict(list)
    for test in tests:
        if (kinds := long_marks(test)) and not test.get_closest_marker("nightly"):
            groups[test.nodeid.partition("[")[0], kinds].append(test)
    chosen = set()
    for (_, kinds), cases in groups.items():
        usual_count = None if kinds == {"slow"} else 1
        mark = cases[0].get_closest_marker("gate")
        cases.sort(key=lambda test: sha256(test.nodeid.encode()).digest())
        chosen.update(cases[: (*mark.args, *mark.kwargs.values())[0] if mark else usual_count])
    return chosen


def pytest_terminal_summary(terminalreporter, config):
    if config.option.markexpr == QUICK:
        terminalreporter.line("These were the quick tests. For the rest, run `make test-long`, or name a path.")

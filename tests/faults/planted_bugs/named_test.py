"""Run the quick test that a planted bug names. That is how a bug outside of the simulated worlds is found."""

import io
from contextlib import redirect_stdout
from tempfile import TemporaryDirectory

import pytest

from tests.faults.planted_bugs.hunt import Finding


class _Failures(list):
    """A plugin of pytest that runs only quick tests, and collects their failures."""

    @pytest.hookimpl(tryfirst=True)
    def pytest_configure(self, config):
        from tests.markers import QUICK  # it imports hypothesis, which pytest wants to import first

        config.option.markexpr = QUICK

    def pytest_runtest_makereport(self, item, call):
        if call.excinfo and not call.excinfo.errisinstance(pytest.skip.Exception):
            sentence = f"{call.excinfo.typename}: {call.excinfo.value}".partition("\n")[0]
            self.append(Finding(0, "a failure", item.nodeid, sentence))


def run(test):
    """Return the first failure of the test, or None. Raises RuntimeError if there is no such quick test."""
    failures = _Failures()
    # In pytest's usual folder, two runs that end together race to delete the same old files.
    with TemporaryDirectory() as folder, redirect_stdout(io.StringIO()) as output:
        options = ["--exitfirst", "--tb=line", "-p", "no:cacheprovider", f"--basetemp={folder}"]
        code = pytest.main([*options, test], [failures])
    if code not in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED) or bool(code) != bool(failures):
        raise RuntimeError(f"{test} did not run as a quick test:\n{output.getvalue()}")
    return failures[0] if failures else None

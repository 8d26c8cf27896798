"""The same commit gives the same result, however its tests are started (conftest.py)."""

import signal
import subprocess
import sys

import pytest
from hypothesis import settings
from hypothesis.internal.conjecture.providers import HypothesisProvider

from tests import ROOT


def test_examples_are_fixed_and_do_not_depend_on_the_modules_that_are_imported():
    assert settings().derandomize
    assert len(HypothesisProvider(None)._local_constants) == 0


@pytest.mark.tools
def test_ctrl_c_reaches_the_tests_of_a_run_in_the_background():
    program = "import signal, tests.conftest; signal.raise_signal(signal.SIGINT)"
    before = signal.signal(signal.SIGINT, signal.SIG_IGN)
    try:
        ran = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    finally:
        signal.signal(signal.SIGINT, before)
    assert ran.stderr.endswith("KeyboardInterrupt\n")


def test_no_test_reads_a_log_that_may_still_be_written():
    reading = [path for path in ROOT.glob("tests/**/test_*.py") if ".log_path" + ".read_" in path.read_text()]
    assert reading == [], "use wait_for_line or whole_log of tests/waiting.py"

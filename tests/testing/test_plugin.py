"""What a user of the plugin sees: the examples of docs/guide/testing.md, and the reports of pytest."""

import os
import re
import shlex
import subprocess
import sys

import pytest

from tests import ROOT

pytestmark = [pytest.mark.tools, pytest.mark.processes]

PAGE = (ROOT / "docs/guide/testing.md").read_text()
EXAMPLES = "\n\n".join(re.findall(r"^```python\n(.*?)^```", PAGE, re.DOTALL | re.MULTILINE))


def run_pytest(folder, *arguments, **variables):
    command = [sys.executable, "-m", "pytest", "-p", "bankd.testing.plugin", "-Werror", "--strict-markers", *arguments]
    environment = {name: value for name, value in os.environ.items() if name != "BANKD_SEED"} | variables
    return subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, timeout=300).stdout


def errors_in(report):
    return re.findall(r"^E +(.*)$", report, re.MULTILINE)


@pytest.mark.nightly
def test_page_catches_the_double_payment_and_the_printed_command_repeats_the_failure(tmp_path):
    (tmp_path / "test_pay.py").write_text(EXAMPLES)
    report = run_pytest(tmp_path, "-k", "once", BANKD_SEED="7")
    assert "2 failed" in report
    shown = re.search(r"^```text\n(.*?)^```", PAGE, re.DOTALL | re.MULTILINE)[1]
    assert {line.strip() for line in shown.splitlines()} <= set(errors_in(report))

    last = errors_in(report)[-1]
    assert f"`{last}`" in PAGE
    variable, _, test = shlex.split(last.removeprefix("to repeat this run: "))
    again = run_pytest(tmp_path, test, **dict([variable.split("=")]))
    faults = [line for line in errors_in(again) if line.startswith("call ")]
    assert len(faults) > 2
    assert errors_in(report)[-1 - len(faults) :] == [*faults, last]


@pytest.mark.nightly
def test_all_examples_pass_with_the_id_that_the_page_proposes(tmp_path):
    right, wrong = re.search(r"With `(.*?)` in the place of `(.*?)`", PAGE).groups()
    (tmp_path / "test_pay.py").write_text(EXAMPLES.replace(wrong, right))
    assert re.search(r"=+ 6 passed in", run_pytest(tmp_path, BANKD_SEED="7"))


def test_plugin_loads_in_a_pytest_that_has_no_stash():
    """pytest 6 has none, and it loads the plugin also for a project that uses no fixture."""
    program = "import pytest; del pytest.StashKey; import bankd.testing.plugin"
    subprocess.run([sys.executable, "-c", program], check=True, timeout=300)


def test_pytest_does_not_rewrite_the_asserts_of_the_package(tmp_path):
    """pytest marks an installed package that has a plugin before it loads the plugin. Here `early` does that."""
    (tmp_path / "early.py").write_text("import pytest\npytest.register_assert_rewrite('bankd')")
    test = "def test_loader():\n    import bankd.money\n    assert '@pytest_ar' not in vars(bankd.money)"
    (tmp_path / "test_loader.py").write_text(test)
    assert "1 passed" in run_pytest(tmp_path, PYTEST_ADDOPTS="-p early")


MISTAKES = """
import datetime, pytest

def test_fault_is_never_met(faulty_bank):
    faulty_bank.faults.lose_answer()

def test_fault_is_forgotten(faulty_bank):
    faulty_bank.faults.lose_answer()
    faulty_bank.faults.clear()

@pytest.mark.bank(begin=1)
def test_unknown_argument(bank): ...

@pytest.mark.bank(start=datetime.datetime(2030, 1, 1))
def test_no_zone(bank): ...

def test_faults_come_too_late(bank, request):
    request.getfixturevalue("faulty_bank")

@pytest.mark.parametrize("run", [1, 2])
def test_without_a_seed(faulty_bank, run):
    faulty_bank.faults.overload()
    faulty_bank.create_account("ann", timeout_s=0.1)
"""


def test_mistakes_are_explained_and_each_run_has_a_new_seed(tmp_path):
    (tmp_path / "test_mistakes.py").write_text(MISTAKES)
    report = run_pytest(tmp_path)
    assert "3 failed, 2 passed, 3 errors" in report
    for words in ("no call met the fault lose_answer", "not 'begin'", "start has no time zone", "faulty bank first"):
        assert words in report
    assert len(set(re.findall(r"BANKD_SEED=(\d+)", report))) == 2

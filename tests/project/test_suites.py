"""Which tests each command runs, and what a quick test may need (suites.py, requirements.py)."""

import re
import subprocess
import sys
import tomllib
from importlib.metadata import packages_distributions

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests import ROOT
from tests.requirements import needs, needs_postgres, needs_root

SUITE = """
import pytest
from tests.markers import marked

def test_quick(): ...

@pytest.mark.parametrize("case", [0, *marked(pytest.mark.seeds, range(1, 50)), *marked(pytest.mark.tools, "ab")])
def test_kinds(case): ...

@pytest.mark.slow
@pytest.mark.parametrize("case", range(3))
def test_slow(case): ...

@pytest.mark.gate(4)
@pytest.mark.seeds
@pytest.mark.parametrize("case", range(9))
def test_several(case): ...

@pytest.mark.nightly
@pytest.mark.faults
def test_nightly(): ...
"""


@pytest.fixture
def run(tmp_path, monkeypatch):
    def run(*words):
        command = [sys.executable, "-m", "pytest", "-p", "tests.conftest", "-rA", *words]
        return subprocess.run(command, cwd=tmp_path, capture_output=True, text=True).stdout

    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    return run


@pytest.mark.tools
@pytest.mark.parametrize(("words", "count"), [([], 1), (["test_two.py"], 2), (["-k", "long"], 1), (["-m", "seeds"], 1)])
def test_long_tests_run_only_if_the_command_line_selects_them(words, count, tmp_path, run):
    (tmp_path / "test_two.py").write_text(
        "import pytest\ndef test_quick(): ...\n@pytest.mark.seeds\ndef test_long(): ..."
    )
    printed = run(*words)
    assert f" {count} passed" in printed
    assert ("make test-long" in printed) == (not words)


@pytest.mark.tools
def test_gate_takes_the_same_sample_of_each_long_test_every_time(tmp_path, run, monkeypatch):
    (tmp_path / "test_suite.py").write_text(SUITE)
    samples = []
    for seed in "1", "2":
        monkeypatch.setenv("PYTHONHASHSEED", seed)
        samples.append(re.findall(r"^PASSED \S+::test_(\w+)(\S*)", run("--gate"), re.MULTILINE))
    assert samples[0] == samples[1]
    assert [name for name, _ in samples[0]] == ["kinds"] * 2 + ["slow"] * 3 + ["several"] * 4


@pytest.mark.tools
def test_missing_large_package_skips_a_long_test_except_under_ci(tmp_path, run, monkeypatch):
    (tmp_path / "conftest.py").write_text("import sys\nsys.modules['polars'] = None")
    (tmp_path / "test_file.py").write_text("import polars, pytest\npytestmark = pytest.mark.slow")
    (tmp_path / "test_two.py").write_text(
        "import pytest\ndef test_quick(): import polars\n@pytest.mark.slow\ndef test_long(): import polars"
    )
    monkeypatch.setenv("CI", "")
    assert " 1 failed, 1 deselected" in run()
    assert re.search(r"run `make setup`.* 1 failed, 2 skipped", run("."), re.DOTALL)
    monkeypatch.setenv("CI", "true")
    assert re.search(r" 2 failed, .*1 error", run(".", "--continue-on-collection-errors"))


@pytest.mark.parametrize("ask", [lambda: needs("sh"), needs_root, needs_postgres], ids=["sh", "root", "postgres"])
def test_quick_test_that_asks_for_more_than_python_fails_on_every_machine(ask):
    with pytest.raises(pytest.fail.Exception, match="a quick test must not need"):
        ask()


@pytest.mark.slow
def test_each_package_that_tests_import_is_declared():
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text())
    groups = [settings["project"]["dependencies"], *settings["dependency-groups"].values()]
    declared = {
        canonicalize_name(Requirement(line).name) for lines in groups for line in lines if isinstance(line, str)
    }
    sources = "".join(path.read_text() for path in ROOT.glob("tests/**/*.py"))
    imported = set(re.findall(r"^ *(?:from|import) (\w+)", sources, re.MULTILINE)) - {"bankd", "bankctl", "tests"}
    providers = {name: packages for name, packages in packages_distributions().items() if name in imported}
    assert "pytest" in providers
    assert [name for name, packages in providers.items() if declared.isdisjoint(map(canonicalize_name, packages))] == []


@pytest.mark.tools
def test_top_of_a_quick_file_may_not_ask_for_a_tool(tmp_path, run):
    (tmp_path / "test_file.py").write_text("from tests.requirements import needs\nneeds('sh')\ndef test_quick(): ...")
    assert re.search("a quick test must not need sh.* 1 error", run(), re.DOTALL)

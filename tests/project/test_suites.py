"""Which tests each command runs, and what the marks of a test allow (suites.py, requirements.py)."""

import re
import subprocess
import sys
import tomllib
from importlib.metadata import packages_distributions

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests import ROOT
from tests.requirements import LARGE_PACKAGES, POSTGRES_DRIVERS, needs, needs_postgres, needs_root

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
NEEDS = """
import subprocess
from pytest import fixture, mark, param
from tests.requirements import check_marks, needs

# The first case sets up the shared fixture.
each_kind = mark.parametrize("kind", [param("tools", marks=mark.tools), param("slow", marks=mark.slow), "quick"])

@fixture(scope="session")
def server(): needs("git")

@each_kind
def test_fixture(kind, server): ...

@each_kind
def test_fixture_by_name(kind, request): request.getfixturevalue("server")

@each_kind
def test_program(kind): subprocess.check_call(["git", "--version"])

@each_kind
def test_script(kind): subprocess.check_call("git --version", shell=True)

@each_kind
def test_driver(kind): import asyncpg

@each_kind
def test_basic_program(kind): subprocess.check_call(["sh", "-c", "cat /dev/null"])

@mark.tools
@mark.parametrize("part", ["gate", param("full", marks=mark.nightly)])
def test_compiler(part): check_marks("go")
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


@pytest.mark.parametrize("kind", ["quick", pytest.param("slow", marks=pytest.mark.slow)])
@pytest.mark.parametrize("ask", [lambda: needs("sh"), needs_root, needs_postgres], ids=["sh", "root", "postgres"])
def test_asking_for_more_than_python_fails_on_every_machine(ask, kind):
    with pytest.raises(pytest.fail.Exception, match="mark it `tools`"):
        ask()


@pytest.mark.tools
def test_only_the_tests_whose_marks_allow_their_needs_pass(tmp_path, run):
    (tmp_path / "test_needs.py").write_text(NEEDS)
    (tmp_path / "test_same_name.py").write_text(
        "import pytest\n@pytest.fixture\ndef server(): ...\ndef test_other_fixture(server): ..."
    )
    printed = run(".")
    failed = set(re.findall(r"^(?:FAILED|ERROR) \S+::test_(\S+)", printed, re.MULTILINE))
    ways = ("fixture", "fixture_by_name", "program", "script", "driver")
    assert failed == {"compiler[gate]", *(f"{way}[{kind}]" for way in ways for kind in ("quick", "slow"))}
    assert "test_driver[slow] needs asyncpg: mark it `tools`" in printed


@pytest.mark.tools
def test_quick_run_cannot_import_a_large_package_that_is_installed(tmp_path, run):
    (tmp_path / "test_file.py").write_text("def test_quick(): import jedi.api")
    assert "test_quick needs jedi: mark it `slow`" in run()


@pytest.mark.parametrize(("group", "hidden"), [("test", LARGE_PACKAGES), ("dev", POSTGRES_DRIVERS)])
def test_each_package_that_make_test_lacks_is_hidden(group, hidden):
    lines = tomllib.loads((ROOT / "pyproject.toml").read_text())["dependency-groups"][group]
    names = {Requirement(line).name for line in lines if isinstance(line, str)}
    names -= {"coverage", "types-protobuf"}  # The first also measures quick runs, and the second has no module.
    modules = {"psycopg2-binary": "psycopg2", "websocket-client": "websocket"}
    assert {modules.get(name, name.replace("-", "_")) for name in names} == hidden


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
    assert re.search("test_file.py needs sh.* 1 error", run(), re.DOTALL)

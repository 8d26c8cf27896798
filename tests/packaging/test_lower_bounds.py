"""Each extra keeps its promises with the oldest versions that pyproject.toml allows.

The tests of the extra run again in an environment that has exactly these versions. A new extra needs a line in TRIALS.
"""

import re
import tomllib

import pytest

from tests.packaging.test_install import ROOT, install, run, uv
from tests.packaging.test_install import wheel as wheel
from tests.temporal.processes import needs_temporal

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())
EXTRAS = PROJECT["project"]["optional-dependencies"]
TOOLS = (
    "duckdb",
    "httpx",
    "hypothesis",
    "jsonschema-rs",
    "pandas",
    "pytest",
    "pytest-trio",
    "pytest-xdist",
    "xlsxwriter",
)
# The arguments for pytest.
TRIALS = {
    "otel": ("tests/tracing", *(f"tests/{part}/test_tracing.py" for part in ("in_process", "gateway", "processes"))),
    "parquet": ("tests/export", *(f"tests/bankctl/commands/test_batch_{of}.py" for of in ("parquet", "from_duckdb"))),
    "temporal": ("tests/temporal/test_workflows.py", "-k", "not test_example"),
    "tls": ("tests/provision/test_certificates.py",),
    "web": (*(f"tests/web/test_{of}.py" for of in ("guards", "api", "command")), "-m", "not long"),
    "xlsx": ("tests/bankctl/commands/test_batch_workbooks.py",),
}


@pytest.fixture(scope="module")
def python(tmp_path_factory, wheel):
    """It has the oldest versions of the dependencies and of all extras, and the newest tools for tests."""
    directory = tmp_path_factory.mktemp("oldest")
    requirements = ("--requirements", ROOT / "pyproject.toml", "--all-extras")
    python = install(directory, "--resolution", "lowest-direct", *requirements, wheel) / "python"
    (directory / "oldest.txt").write_text(re.sub(r".* @ .*", "", uv(directory, "pip", "freeze", "--python", python)))
    uv(directory, "pip", "install", "--python", python, "--constraints", "oldest.txt", *TOOLS)
    return python


def test_every_extra_has_a_trial():
    assert TRIALS.keys() == EXTRAS.keys()


@pytest.mark.long
@pytest.mark.processes
@pytest.mark.xdist_group("oldest")
@pytest.mark.parametrize("extra", EXTRAS)
def test_an_extra_works_with_its_oldest_versions(python, extra):
    if extra == "temporal":
        needs_temporal()
    installed = uv(ROOT, "pip", "freeze", "--python", python)
    for requirement in EXTRAS[extra]:
        name, bound = re.match(r"([\w-]+)>=([\d.]+)", requirement).groups()
        assert re.search(rf"(?im)^{name}=={re.escape(bound)}(\.0)*$", installed), f"{requirement}:\n{installed}"
    printed = run(ROOT, python, "-m", "pytest", "-q", "-p", "no:cacheprovider", *TRIALS[extra])
    assert "skipped" not in printed, printed

"""Each extra keeps its promises with the oldest versions that pyproject.toml allows.

The tests of the extra run again in an environment that has exactly these versions. A new extra needs a line in TRIALS.
"""

import re
import tomllib

import pytest

from tests import ROOT
from tests.markers import QUICK_OR_SLOW
from tests.project.packaging.installing import install, run, uv
from tests.project.packaging.installing import wheel as wheel
from tests.requirements import needs
from tests.temporal.processes import needs_temporal

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())
EXTRAS = PROJECT["project"]["optional-dependencies"]
TOOLS = (
    "aiosqlite<0.22",  # The oldest SQLAlchemy cannot stop the threads of newer ones.
    "asyncpg",
    "duckdb",
    "grpcio-status",
    "httpx",
    "hypothesis",
    "jsonschema-rs",
    "pandas",
    "psycopg[binary]",
    "psycopg2-binary",
    "pytest",
    "pytest-timeout",
    "pytest-trio",
    "pytest-xdist",
    "xlsxwriter",
)


def named(file, *beginnings):
    """The tests of a file whose names begin so. A name that is gone fails the import of this module."""
    source = (ROOT / file).read_text()
    return [f"{file}::{re.search(rf'def (test_{words}[a-z0-9_]*)', source)[1]}" for words in beginnings]


SQL_TESTS = (*(f"tests/sql/test_{of}.py" for of in ("outbox", "mirror", "adapters")), "-m", "not seeds")
# The tests of each use that an extra makes of its libraries. Those that only vary our own logic are left out.
TRIALS = {
    "django": (*SQL_TESTS, "-k", "django-sqlite"),
    "otel": (
        *("tests/wire/tracing", "tests/faults/in_process/test_tracing.py", "tests/server/gateway/test_tracing.py"),
        *named("tests/faults/processes/test_tracing.py", "payment_gives_the_trace_of_the_page"),
    ),
    "parquet": (
        *named(
            "tests/books/export/test_tables.py", "export_has_every_value", "bank_without_rows", "queries_of_the_page"
        ),
        *named(
            "tests/books/export/test_folder.py",
            "cluster_continues",
            "files_of_an_older",
            "full_disk",
            "folder_that_was",
        ),
        *(f"tests/bankctl/commands/test_batch_{of}.py" for of in ("parquet", "from_duckdb")),
    ),
    "s3": named("tests/shipper/test_stores.py", "only_one_of", "both_stores", "a_wrong_url"),
    "sqlalchemy": (
        *("tests/sql/test_sessions.py", *SQL_TESTS),
        *("-k", "blocking-sqlite or async-sqlite or (test_sessions and not django)"),
    ),
    "temporal": ("tests/temporal/test_workflows.py", "-k", "not test_example and not capture and not test_signal"),
    "tls": ("tests/cli/provision/test_certificates.py",),
    "web": (
        *(f"tests/web/test_{of}.py" for of in ("guards", "api", "command")),
        "-m",
        QUICK_OR_SLOW,
    ),
    "webhooks": ("tests/webhooks/test_delivery.py",),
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


@pytest.mark.nightly
@pytest.mark.tools
@pytest.mark.processes
@pytest.mark.xdist_group("oldest")
@pytest.mark.parametrize("extra", EXTRAS)
def test_an_extra_works_with_its_oldest_versions(python, extra):
    if extra == "temporal":
        needs_temporal()
    if extra == "s3":
        needs("minio")
    installed = uv(ROOT, "pip", "freeze", "--python", python)
    for requirement in EXTRAS[extra]:
        name, bound = re.match(r"([\w-]+)(?:\[\w+\])?>=([\d.]+)", requirement).groups()
        assert re.search(rf"(?im)^{name}=={re.escape(bound)}(\.0)*$", installed), f"{requirement}:\n{installed}"
    printed = run(ROOT, python, "-m", "pytest", "-q", "-p", "no:cacheprovider", *TRIALS[extra])
    assert "skipped" not in printed, printed

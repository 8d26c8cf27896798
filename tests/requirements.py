"""Programs other than Python, packages and rights that a long test needs.

On a desk a missing one skips the test and says what to install. Under CI (CI set and not empty) it
fails it: a skipped test proves nothing, and the skips of a green run are not read.

The marks of a test decide which parts of CI run it, and each part installs only what its tests may need. A test that
needs more than its marks allow therefore fails on every machine, also where everything is installed. tests/README.md
has the table of what each mark allows.
"""

import os
import shutil
import sys
from collections import defaultdict
from contextlib import contextmanager
from pathlib import Path
from tempfile import mkdtemp

import pytest

from tests.markers import HEAVY, LONG, QUICK, long_marks

# The packages that `make setup` installs, and `make test` does not. `make test-newest` has only the first set.
LARGE_PACKAGES = {
    "alembic", "duckdb", "gevent", "gunicorn", "httpx", "jedi", "mypy", "openapi_python_client", "pandas", "polars",
    "pyarrow", "schemathesis", "selenium", "uv", "websocket",
}  # fmt: skip
POSTGRES_DRIVERS = {"asyncpg", "psycopg2"}
SETUP_ONLY = LARGE_PACKAGES | POSTGRES_DRIVERS
# The programs that a test finds on the PATH if it is quick or only `slow`. Add only what every Linux has, besides make.
BASIC_PROGRAMS = ("bash", "cat", "cp", "env", "make", "mkdir", "mv", "nproc", "rm", "sed", "sh", "sleep", "touch")
NIGHTLY_PROGRAMS = {"cargo", "cc", "gcc", "go", "javac", "soffice"}  # Only the full run installs them.

_BASIC_PATH = pytest.StashKey[str]()
_running = []  # the test that runs, or the file that a quick run imports
_starting_fixtures = []  # the shared fixtures that are being set up
_needs_of_fixture = defaultdict(set)


def lacks(message):
    """Skip the running test for lack of something; under CI, fail it."""
    check_marks(f"what a machine may lack ({message.partition(' (')[0]})")
    _skip_or_fail(message)


def _skip_or_fail(message):
    if os.environ.get("CI"):
        pytest.fail(message, pytrace=False)
    pytest.skip(message, allow_module_level=True)


def check_marks(needed):
    """Fail the running test if a part of CI that lacks `needed` would run it."""
    for fixture in _starting_fixtures:
        _needs_of_fixture[fixture].add(needed)
    if _running:
        _check_marks_of(_running[-1], needed)


def _check_marks_of(test, needed):
    allowing, advice = (LONG, "slow") if needed in LARGE_PACKAGES else (HEAVY, "tools")
    if long_marks(test).isdisjoint(allowing):
        pytest.fail(f"{test.name} needs {needed}: mark it `{advice}`", pytrace=False)
    if needed in NIGHTLY_PROGRAMS and not test.get_closest_marker("nightly"):
        pytest.fail(f"{test.name} needs {needed}: mark it `nightly`", pytrace=False)


def needs_root():
    check_marks("root")
    if os.geteuid() != 0:
        lacks("this test mounts file systems, makes network namespaces or changes its user: run it as root")


def needs(program, *, package=None):
    """Return the path of `program`, or skip the running test; under CI, fail it.

    `package` is the Debian package to name in the message where it is called otherwise.
    """
    check_marks(program)
    path = shutil.which(program)
    if path is not None:
        return path
    lacks(f"{program} is not installed (on Debian: apt-get install {package or program})")


def needs_postgres():
    """Return the folder with the programs of PostgreSQL, as `needs` does."""
    check_marks("PostgreSQL")
    from bench.compare.peers.postgres import SystemFailed, programs_of_postgres

    try:
        return programs_of_postgres()
    except SystemFailed as error:
        lacks(f"PostgreSQL: {error}")


# As a plugin of pytest


@pytest.hookimpl(trylast=True)  # suites.py first decides whether this is a quick run.
def pytest_configure(config):
    if config.option.markexpr == QUICK:
        for package in SETUP_ONLY:
            sys.modules.setdefault(package, None)  # Importing it now fails, as it does without `make setup`.
    if os.name == "posix":
        folder = config.stash[_BASIC_PATH] = mkdtemp(prefix="basic-programs-")
        config.add_cleanup(lambda: shutil.rmtree(folder))
        for program in BASIC_PROGRAMS:
            if path := shutil.which(program):
                Path(folder, program).symlink_to(path)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item):
    """Hide programs and drivers from a test that may not need them. It might use one without calling `needs`."""
    with pytest.MonkeyPatch.context() as patch:
        if _BASIC_PATH in item.config.stash and long_marks(item).isdisjoint(HEAVY):
            patch.setenv("PATH", item.config.stash[_BASIC_PATH])
            for driver in POSTGRES_DRIVERS:
                patch.setitem(sys.modules, driver, None)
            item.add_report_section("setup", "PATH", "Without the mark `tools`, a test finds only BASIC_PROGRAMS.")
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(fixturedef):
    if fixturedef.scope == "function":
        return (yield)
    _needs_of_fixture.pop(fixturedef, None)  # With another parameter it may need something else.
    _starting_fixtures.append(fixturedef)
    try:
        return (yield)
    finally:
        _starting_fixtures.pop()


@pytest.fixture(autouse=True)
def _check_shared_fixtures(request):
    """A shared fixture runs only for its first test, but the later ones have the same needs."""
    yield  # Afterwards, `fixturenames` includes those of `getfixturevalue`.
    for fixture, needed in _needs_of_fixture.items():
        if fixture.argname in request.fixturenames and request.node.nodeid.startswith(fixture.baseid):
            for name in sorted(needed):
                _check_marks_of(request.node, name)


@contextmanager
def _needing_packages():
    try:
        yield
    except (ImportError, pytest.Collector.CollectError) as error:
        cause = error
        while cause is not None and not isinstance(cause, ModuleNotFoundError):
            cause = cause.__cause__
        package = cause and (cause.name or "").partition(".")[0]
        if package not in SETUP_ONLY:
            raise
        check_marks(package)
        _skip_or_fail(f"{package} is not installed (run `make setup`)")


@contextmanager
def _running_as(node):
    _running.append(node)
    try:
        with _needing_packages():
            yield
    finally:
        _running.pop()


class _Module(pytest.Module):
    def collect(self):
        """In a quick run, the top of a file may need no more than a quick test."""
        with _running_as(self) if self.config.option.markexpr == QUICK else _needing_packages():
            return super().collect()


def pytest_pycollect_makemodule(module_path, parent):
    return _Module.from_parent(parent, path=module_path)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item):
    with _running_as(item):
        return (yield)


pytest_runtest_setup = pytest_runtest_call

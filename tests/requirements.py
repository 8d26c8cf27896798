"""Programs other than Python, packages and rights that a long test needs.

On a desk a missing one skips the test and says what to install. Under CI (CI set and not empty) it
fails it: a skipped test proves nothing, and the skips of a green run are not read.

A quick test must run for a user who has only Python. So it fails if it asks for more, also where that is installed.
"""

import os
import shutil
from contextlib import contextmanager

import pytest

from tests.markers import QUICK, long_marks

# What tests import of the packages that `make setup` installs, and `make test` does not.
SETUP_ONLY = {"alembic", "asyncpg", "duckdb", "httpx", "jedi", "pandas", "polars", "psycopg2", "pyarrow", "selenium"}

_running = []  # the test that runs, or the file that a quick run imports


def lacks(message):
    """Skip the running test for lack of something; under CI, fail it."""
    only_in_long_test(f"what a machine may lack ({message.partition(' (')[0]})")
    if os.environ.get("CI"):
        pytest.fail(message, pytrace=False)
    pytest.skip(message, allow_module_level=True)


def only_in_long_test(needed):
    if _running and not long_marks(_running[-1]):
        pytest.fail(f"a quick test must not need {needed}: mark it `tools`, or `slow` for a package", pytrace=False)


def needs_root():
    only_in_long_test("root")
    if os.geteuid() != 0:
        lacks("this test mounts file systems, makes network namespaces or changes its user: run it as root")


def needs(program, *, package=None):
    """Return the path of `program`, or skip the running test; under CI, fail it.

    `package` is the Debian package to name in the message where it is called otherwise.
    """
    only_in_long_test(program)
    path = shutil.which(program)
    if path is not None:
        return path
    lacks(f"{program} is not installed (on Debian: apt-get install {package or program})")


def needs_postgres():
    """Return the folder with the programs of PostgreSQL, as `needs` does."""
    only_in_long_test("PostgreSQL")
    from bench.compare.peers.postgres import SystemFailed, programs_of_postgres

    try:
        return programs_of_postgres()
    except SystemFailed as error:
        lacks(f"PostgreSQL: {error}")


# As a plugin of pytest


@contextmanager
def _needing_packages():
    try:
        yield
    except (ImportError, pytest.Collector.CollectError) as error:
        cause = error
        while cause is not None and not isinstance(cause, ModuleNotFoundError):
            cause = cause.__cause__
        if cause is None or cause.name not in SETUP_ONLY:
            raise
        lacks(f"{cause.name} is not installed (run `make setup`)")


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

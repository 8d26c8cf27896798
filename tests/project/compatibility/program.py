"""Release 0.12.0, out of the project's own history. It runs with the libraries of this checkout.

It is the oldest release whose programs must work with ours. Of earlier releases, the tests have only stored data.
"""

import os
import subprocess
import sys
from io import BytesIO
from pathlib import Path
from zipfile import ZipFile

import attrs
import pytest

from tests import ROOT
from tests.requirements import check_marks

COMMIT_0_12_0 = "f217bfafb8c77fbc43e9e7b1209188e6ccb51118"


@attrs.frozen
class Program:
    """The sources of a version.

    `prefix`: words in front of a command that have Python import them, and not this checkout's.
    """

    sources: Path

    @property
    def prefix(self):
        return ("env", "PYTHONSAFEPATH=1", f"PYTHONPATH={self.sources}")

    def run(self, *arguments, **options):
        """Run Python with these arguments to its end; `options` are those of `subprocess.run`."""
        command = [*self.prefix, sys.executable, *map(str, arguments)]
        return subprocess.run(command, capture_output=True, text=True, timeout=120, **options)

    def output(self, *arguments, **options):
        """Like `run`, for a program that must succeed. Return what it has printed."""
        ran = self.run(*arguments, **options)
        assert ran.returncode == 0, ran.stdout + ran.stderr
        return ran.stdout


TODAY = Program(ROOT)


@pytest.fixture(scope="session")
def release_0_12_0(tmp_path_factory):
    """Release 0.12.0, which writes cluster version 12. It is unpacked once for all tests of a process."""
    return unpack(tmp_path_factory.mktemp("release-0.12.0"), COMMIT_0_12_0)


def unpack(directory, commit):
    check_marks("git and the history")
    paths = ["bankd", "bankctl", "clients/typescript", "docs", "README.md"]
    command = ["git", "-C", ROOT, "archive", "--format=zip", commit, *paths]
    archive = subprocess.run(command, capture_output=True)
    if archive.returncode:
        pytest.fail(
            f"the released program is commit {commit[:7]}, which is not in {ROOT}: these tests need a clone with its "
            f"whole history (in a shallow one: git fetch --unshallow). git says: {os.fsdecode(archive.stderr).strip()}",
            pytrace=False,
        )
    ZipFile(BytesIO(archive.stdout)).extractall(directory)
    return Program(directory)

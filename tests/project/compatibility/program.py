"""The released programs, out of the project's own history: 0.1.0 (2fe6bbd), an early 0.2.0 (526aefc), and later ones.

They run in the environment of this checkout, where one library is missing that 0.1.0 imports.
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

COMMIT = "2fe6bbd61fb317f265a97517ddd456a112c4a3b6"
EARLY_COMMIT = "526aefc54bddb7788a860d2400ebcae3ed382ea3"
COMMIT_0_9_0 = "da7f1cd0a818b4a221006726fa4613be609fb8b9"
COMMIT_0_10_0 = "f6ca0bd1c6275896a8b1fd9db06f55b75acd7d88"
COMMIT_0_11_0 = "e529b8bfe9fb126cb22efe5d98401f196266a1a5"
COMMIT_0_12_0 = "f217bfafb8c77fbc43e9e7b1209188e6ccb51118"
COMMIT_0_8_0 = "71e8fdf0294797a7bb1a8c5b8d035296c23c6020"
COMMIT_0_7_0 = "fb9751e536c1c8152877143e9ced9763a0e86988"
COMMIT_0_6_0 = "50b3795ccbc5f6e3c5c895c4c14e66998b8b5f9d"
COMMIT_0_5_0 = "b0886cb3a52c1ae439fcfbc70f0743a4cf41c4f9"
COMMIT_0_4_0 = "d8e54c15e3e2bfef5c1c6aeb69af4d14e8b478b1"
COMMIT_0_3_0 = "3e8902f714542512617225566d969b77b9003ed3"
COMMIT_0_2_0 = "0dc212e365eaca1d34d486517b7d0c69f191703a"

# In the place of google-crc32c: the same checksums, by the library that has replaced it.
GOOGLE_CRC32C = """\
from fastcrc.crc32 import iscsi


def value(data):
    return iscsi(data)


def extend(crc, data):
    return iscsi(data, crc)
"""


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
def release_0_1_0(tmp_path_factory):
    """Release 0.1.0, unpacked once for all tests of a process."""
    return unpack(tmp_path_factory.mktemp("release_0_1_0"))


@pytest.fixture(scope="session")
def early(tmp_path_factory):
    """The last program before transactions, which writes cluster version 6."""
    return unpack(tmp_path_factory.mktemp("early"), EARLY_COMMIT)


@pytest.fixture(scope="session")
def release_0_2_0(tmp_path_factory):
    """Release 0.2.0, which writes cluster version 9."""
    return unpack(tmp_path_factory.mktemp("release_0_2_0"), COMMIT_0_2_0)


@pytest.fixture(scope="session")
def release_0_3_0(tmp_path_factory):
    """Release 0.3.0, which writes cluster version 10."""
    return unpack(tmp_path_factory.mktemp("release-0.3.0"), COMMIT_0_3_0)


@pytest.fixture(scope="session")
def release_0_4_0(tmp_path_factory):
    """Release 0.4.0, which writes cluster version 11."""
    return unpack(tmp_path_factory.mktemp("release-0.4.0"), COMMIT_0_4_0)


@pytest.fixture(scope="session")
def release_0_5_0(tmp_path_factory):
    """Release 0.5.0, which writes cluster version 12."""
    return unpack(tmp_path_factory.mktemp("release-0.5.0"), COMMIT_0_5_0)


@pytest.fixture(scope="session")
def release_0_7_0(tmp_path_factory):
    """Release 0.7.0, which writes cluster version 12 and outbox format 1."""
    return unpack(tmp_path_factory.mktemp("release-0.7.0"), COMMIT_0_7_0)


@pytest.fixture(scope="session")
def release_0_8_0(tmp_path_factory):
    """Release 0.8.0, which writes the formats of 0.7.0."""
    return unpack(tmp_path_factory.mktemp("release-0.8.0"), COMMIT_0_8_0)


@pytest.fixture(scope="session")
def release_0_12_0(tmp_path_factory):
    """Release 0.12.0, which writes cluster version 12. It is unpacked once for all tests of a process."""
    return unpack(tmp_path_factory.mktemp("release-0.12.0"), COMMIT_0_12_0, "clients/typescript")


def unpack(directory, commit=COMMIT, *more):
    check_marks("git and the history")
    command = ["git", "-C", ROOT, "archive", "--format=zip", commit, "bankd", "bankctl", "docs", "README.md", *more]
    archive = subprocess.run(command, capture_output=True)
    if archive.returncode:
        pytest.fail(
            f"the released program is commit {commit[:7]}, which is not in {ROOT}: these tests need a clone with its "
            f"whole history (in a shallow one: git fetch --unshallow). git says: {os.fsdecode(archive.stderr).strip()}",
            pytrace=False,
        )
    ZipFile(BytesIO(archive.stdout)).extractall(directory)
    (directory / "google_crc32c.py").write_text(GOOGLE_CRC32C)
    return Program(directory)

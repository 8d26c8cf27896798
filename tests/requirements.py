"""Programs other than Python, and rights, that a test needs.

On a desk a missing one skips the test and says what to install. Under CI (CI set and not empty) it
fails it: a skipped test proves nothing, and the skips of a green run are not read.
"""

import os
import shutil

import pytest


def lacks(message):
    """Skip the running test for lack of something; under CI, fail it."""
    if os.environ.get("CI"):
        pytest.fail(message, pytrace=False)
    pytest.skip(message)


def needs_root():
    if os.geteuid() != 0:
        lacks("this test mounts file systems, makes network namespaces or changes its user: run it as root")


def needs(program, *, package=None):
    """Return the path of `program`, or skip the running test; under CI, fail it.

    `package` is the Debian package to name in the message where it is called otherwise.
    """
    path = shutil.which(program)
    if path is not None:
        return path
    lacks(f"{program} is not installed (on Debian: apt-get install {package or program})")

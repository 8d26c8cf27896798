"""Build the wheel, and install it in a fresh environment."""

import os
import subprocess
import sys

import pytest

from tests import ROOT

SECONDS_MAX = 600  # against a process that hangs
# What a user's shell has: no settings of ours, and no checkout on the path.
ENVIRONMENT = {
    name: value for name, value in os.environ.items() if not name.startswith(("BANKD_", "PYTHON", "VIRTUAL_ENV"))
}


def run(directory, *command):
    done = subprocess.run(command, cwd=directory, env=ENVIRONMENT, capture_output=True, text=True, timeout=SECONDS_MAX)
    assert done.returncode == 0, f"{command} ended with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done.stdout


def uv(directory, *arguments):
    return run(directory, sys.executable, "-m", "uv", "--no-config", *arguments)


def install(directory, *what):
    """Make a fresh environment with the package; return the directory of its programs."""
    uv(directory, "venv", "--python", sys.executable, "fresh")
    programs = directory / "fresh" / "bin"
    uv(directory, "pip", "install", "--python", programs / "python", *what)
    return programs


@pytest.fixture(scope="module")
def wheel(tmp_path_factory):
    directory = tmp_path_factory.mktemp("wheel")
    uv(directory, "build", "--wheel", "--out-dir", directory, ROOT)
    (built,) = directory.glob("*.whl")
    return built

"""Programs for Node.js, with the packages that clients/typescript has."""

import fcntl
import subprocess
import sys

from tests import ROOT

PACKAGE = ROOT / "clients" / "typescript"
MAKE_SECONDS_MAX = 900  # the first time, packages are fetched: on a busy machine that was seen to take minutes


def make(*arguments):
    # -o: whether .venv is up to date is not this test's affair, and a test must not install anything into it.
    command = ["make", "-o", ".venv/.installed", "-o", ".venv/.quick", f"PY={sys.executable}", *arguments]
    with (PACKAGE / "package.json").open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # `npm ci` deletes the packages that another worker's build may be using.
        done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=MAKE_SECONDS_MAX, check=False)
    assert done.returncode == 0, done.stdout + done.stderr

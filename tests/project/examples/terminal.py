"""Copy an example out of the repository, and type the commands of its README."""

import os
import re
import shutil
import signal
import subprocess
import sys
import time
from contextlib import contextmanager
from pathlib import Path

from bankd.local import answers
from tests import ROOT

EXAMPLES = ROOT / "examples"


def environ():
    return {**os.environ, "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}", "no_proxy": "*"}


def commands_of(example):
    return re.findall(r"^```sh\n(.*?)^```", (EXAMPLES / example / "README.md").read_text(), re.S | re.M)


def copy_to(folder, example):
    return shutil.copytree(EXAMPLES / example, folder / example, ignore=shutil.ignore_patterns("__pycache__", "data"))


def shell(script):
    ran = subprocess.run(["bash", "-ec", script], env=environ(), capture_output=True, text=True, timeout=300)
    assert ran.returncode == 0, ran.stdout + ran.stderr
    return ran.stdout


@contextmanager
def running(command, port, stop=signal.SIGINT):
    while answers(f"127.0.0.1:{port}"):  # A child of a command that was just killed may hold the port a moment longer.
        time.sleep(0.05)
    with subprocess.Popen(["bash", "-c", f"exec env {command}"], env=environ(), start_new_session=True) as server:
        try:
            while not answers(f"127.0.0.1:{port}"):
                assert server.poll() is None
                time.sleep(0.05)
            yield server
        finally:
            if server.poll() is None:
                os.killpg(server.pid, stop)

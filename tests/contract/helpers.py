"""Helpers that several test files use."""

import os
import subprocess

from tests.contract.node_js import PACKAGE

RUN_SECONDS_MAX = 300


def run(*command, cwd=PACKAGE, **environment):
    done = subprocess.run(
        command,
        cwd=cwd,
        env={**os.environ, **environment},
        capture_output=True,
        text=True,
        timeout=RUN_SECONDS_MAX,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout

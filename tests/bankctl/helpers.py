"""Helpers that several test files use."""

import os
import re
import subprocess
import sys


def with_and_without(line):
    return [re.sub(r"\[([^|]*)\|?(.*)\]", group, line) for group in (r"\1", r"\2")]


def start(server, *argv):
    environ = {**os.environ, "BANKCTL_ENDPOINTS": server.address}
    return subprocess.Popen(
        [sys.executable, "-m", "bankctl", *argv], stdout=subprocess.PIPE, stderr=subprocess.PIPE, env=environ
    )

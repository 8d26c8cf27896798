"""Run Python as if on another system."""

import os
import subprocess
import sys
from pathlib import Path


def imitating(system, *, with_trio=False):
    imitation = {"IMITATED_SYSTEM": system, "PYTHONPATH": str(Path(__file__).with_name("imitation"))}
    return imitation | ({"IMITATION_WITH_TRIO": "1"} if with_trio else {})


def python(environ, *words):
    inherited = {name: value for name, value in os.environ.items() if name not in ("HOME", "XDG_CONFIG_HOME")}
    return subprocess.run([sys.executable, *map(str, words)], env=inherited | environ, capture_output=True, text=True)

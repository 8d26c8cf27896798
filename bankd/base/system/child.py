"""Run a `bankd` command that ends with its parent.

`python -P child.py COMMAND ...` does what `python -m bankd COMMAND ...` does, and ends when the process that started it
has ended, for whatever reason.

bankd/local.py starts its processes this way. The child's stdin is a pipe into which nothing is written. Reading it
returns once the parent has ended, because that closes the other end. (Linux can send a signal when the parent ends, but
sends it as soon as the thread that started the child ends.)
"""

import os
import runpy
import signal
import sys
import time
from threading import Thread
from typing import Final

STOP_S_MAX: Final = 20.0  # the time for a graceful shutdown, between SIGTERM and SIGKILL


def end_with_parent() -> None:
    while os.read(0, 1):
        pass
    os.kill(os.getpid(), signal.SIGTERM)
    time.sleep(STOP_S_MAX)
    os.kill(os.getpid(), signal.SIGKILL)


if __name__ == "__main__":
    if not os.environ.get("PYTHONSAFEPATH"):
        sys.path.insert(0, "")  # as `python -m` does; the folder of this file must not be there
    Thread(target=end_with_parent, daemon=True).start()
    runpy.run_module("bankd", run_name="__main__", alter_sys=True)

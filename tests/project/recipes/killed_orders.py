"""Place an order with the recipe on stdin again and again, with a kill one line later each time, until it succeeds.

Each run has a numbered folder with its own bank. The runs are forked, because starting Python would take far longer.
"""

import itertools
import os
import signal
import sys
from pathlib import Path

from bankd.embedded import open_bank


def run(code, lines_before_kill):
    lines = itertools.count()

    def trace(frame, event, _argument):
        if event == "line" and next(lines) == lines_before_kill:
            os.kill(os.getpid(), signal.SIGKILL)
        return trace if frame.f_globals is names else None

    with open_bank("bank") as bank:
        bank.create_account("ann", initial_balance=100_00)
        names = {"bank": bank}
        exec(code, names)
        sys.settrace(trace)
        names["place_order"]("7", "ann", 30_00)


def main():
    code = sys.stdin.read()
    open_bank(":memory:").close()  # This imports a node's modules once for all runs.
    for number in itertools.count():
        Path(str(number)).mkdir()
        if os.fork() == 0:
            os.chdir(str(number))
            return run(code, number)
        if (exit_code := os.waitstatus_to_exitcode(os.wait()[1])) != -signal.SIGKILL:
            sys.exit(exit_code)


if __name__ == "__main__":
    main()

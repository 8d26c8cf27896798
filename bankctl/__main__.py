"""The `bankctl` script and `python -m bankctl`.

Ctrl-C during the imports, which take most of a short command's time, prints nothing.
"""

import gc
import sys
from typing import Final

INTERRUPTED: Final = 130  # as bankd.errors.Exit has it, which is not imported yet either
# Allocations between two runs of the garbage collector. Imports and the rows of a file make many objects and hardly any
# garbage, and with Python's default a command spends a tenth of its time looking for it.
COLLECT_EVERY: Final = 100_000


def main() -> int:
    """Never raises; the result is the process's exit code."""
    gc.set_threshold(COLLECT_EVERY)
    try:
        from bankctl.cli import main as run

        return run()
    except KeyboardInterrupt:
        return INTERRUPTED
    finally:
        gc.freeze()  # otherwise Python looks at every object once more before it ends


if __name__ == "__main__":
    sys.exit(main())

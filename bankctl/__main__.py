"""The `bankctl` script and `python -m bankctl`.

Ctrl-C during the imports, which take most of a short command's time, prints nothing.
"""

import sys
from typing import Final

INTERRUPTED: Final = 130  # as bankd.errors.Exit has it, which is not imported yet either


def main() -> int:
    """Never raises; the result is the process's exit code."""
    try:
        from bankctl.cli import main as run

        return run()
    except KeyboardInterrupt:
        return INTERRUPTED


if __name__ == "__main__":
    sys.exit(main())

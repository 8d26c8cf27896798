"""Let SIGTERM and SIGHUP end a command as Ctrl-C does, so that it can say how far it came.

Afterwards the process dies of the signal, because shells and service managers expect that.
"""

import os
import signal
from types import FrameType

from bankd.commandline.terminal import END_SIGNALS


class EndSignals:
    """Handles the signals from its making on. Only for the main thread. A signal that is ignored stays so (`nohup`)."""

    def __init__(self) -> None:
        self.received: int | None = None
        for number in END_SIGNALS:
            if number != signal.SIGINT and signal.getsignal(number) is signal.SIG_DFL:
                signal.signal(number, self._interrupt)
        if signal.getsignal(signal.SIGINT) is signal.SIG_IGN and hasattr(signal, "pthread_sigmask"):
            # A shell ignores SIGINT for jobs in the background. trio installs its handler only in place of Python's,
            # so the signal is blocked instead.
            signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT])
            signal.signal(signal.SIGINT, signal.default_int_handler)

    def _interrupt(self, number: int, frame: FrameType | None) -> None:
        self.received = number
        # While trio runs, its handler knows where KeyboardInterrupt can be raised safely.
        handler = signal.getsignal(signal.SIGINT)
        (handler if callable(handler) else signal.default_int_handler)(signal.SIGINT, frame)


def die_of(number: int) -> None:
    """End the process as this signal does by default. This returns only if the signal is blocked."""
    signal.signal(number, signal.SIG_DFL)
    os.kill(os.getpid(), number)

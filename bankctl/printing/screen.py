"""A picture on a terminal that is drawn again in place, until the user types q.

It has the terminal's second screen, as less and vim do: what stood on the first one is there again afterwards. Each drawing is one write over
the one before it, so nothing flickers. Keys are not shown, and Ctrl-Z is read as a key, so that the terminal is restored before the process stops.
"""

import os
import signal
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final, Self

from bankctl.printing.keyboard import keyboard_of
from bankctl.printing.output import Host
from bankd.commandline.terminal import COLUMNS

ENTER: Final = "\x1b[?1049h\x1b[?25l"  # the second screen, without a cursor
LEAVE: Final = "\x1b[?25h\x1b[?1049l"
HOME, END_OF_LINE, REST_OF_SCREEN = "\x1b[H", "\x1b[K", "\x1b[J"
QUIT: Final = (b"q", b"Q", b"")  # empty: the terminal is gone
CTRL_Z: Final = b"\x1a"
ROWS: Final = 24  # of a terminal whose size is not known
RESIZE_S: Final = 0.1  # how soon a new size of the window is noticed

Picture = Callable[[int, int], Sequence[str]]  # the lines for a window of so many columns and rows


class Screen:
    """Use it in a `with` statement, which restores the terminal."""

    def __init__(self, host: Host) -> None:
        self._stdout = host.stdout
        self._keyboard = keyboard_of(host.stdin)

    def __enter__(self) -> Self:
        self._keyboard.begin()
        self._write(ENTER)
        return self

    def __exit__(self, kind: object, error: object, trace: object) -> None:
        with suppress(OSError):  # the terminal may be gone
            self._write(LEAVE)
        self._keyboard.end()

    def show(self, picture: Picture, until_s: float) -> bool:
        """Draw the picture, and again when the window changes its size, until that time of the monotonic clock.

        Returns False as soon as the user wants to end.
        """
        drawn_size = None
        while True:
            if (size := self.size()) != drawn_size:
                self._draw(picture(*size))
                drawn_size = size
            left_s = until_s - time.monotonic()
            if left_s <= 0.0:
                return True
            key = self._keyboard.read(min(left_s, RESIZE_S))
            if key in QUIT:
                return False
            if key == CTRL_Z and hasattr(signal, "SIGTSTP"):
                self._stop_process()
                drawn_size = None

    def size(self) -> tuple[int, int]:
        """Columns and rows of the window."""
        try:
            columns, rows = os.get_terminal_size(self._stdout.fileno())
        except OSError:
            return COLUMNS, ROWS
        return columns or COLUMNS, rows or ROWS

    def _draw(self, lines: Sequence[str]) -> None:
        drawn = "\r\n".join(f"{line}{END_OF_LINE}" for line in lines)
        self._write(f"{HOME}{drawn}{REST_OF_SCREEN}")

    def _stop_process(self) -> None:
        """What the terminal does for Ctrl-Z otherwise. Returns when the process continues."""
        self.__exit__(None, None, None)
        os.kill(0, signal.SIGTSTP)
        self.__enter__()

    def _write(self, text: str) -> None:
        self._stdout.write(text)
        self._stdout.flush()

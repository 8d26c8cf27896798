"""Redraw a full-screen picture on a terminal until the user types q.

Like less and vim, this uses the terminal's alternate screen, so the earlier content returns afterwards. Each drawing
overwrites the previous one in a single write, so nothing flickers. Keys are not echoed. Ctrl-Z is read as a key, so
that the terminal can be restored before the process is suspended.
"""

import os
import signal
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final, Self

from bankctl.printing.keyboard import keyboard_of
from bankctl.printing.output import Host
from bankd.base.terminal.output import size_of

ENTER: Final = "\x1b[?1049h\x1b[?25l"  # switch to the alternate screen, and hide the cursor
LEAVE: Final = "\x1b[?25h\x1b[?1049l"
HOME, END_OF_LINE, REST_OF_SCREEN = "\x1b[H", "\x1b[K", "\x1b[J"
QUIT: Final = (b"q", b"Q", b"")  # an empty key means that the terminal is gone
CTRL_Z: Final = b"\x1a"
RESIZE_S: Final = 0.1  # how soon a new size of the window is noticed

Picture = Callable[[int, int], Sequence[str]]  # takes the window's columns and rows, and returns its lines


class Screen:
    """The alternate screen of a terminal. Use it in a `with` statement, which restores the terminal at the end."""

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
        """Show the picture until the monotonic clock reaches `until_s`, redrawing it when the window is resized.

        Return True at that time, or False as soon as the user quits.
        """
        drawn_size = None
        while True:
            if (size := size_of(self._stdout)) != drawn_size:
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

    def _draw(self, lines: Sequence[str]) -> None:
        drawn = "\r\n".join(f"{line}{END_OF_LINE}" for line in lines)
        self._write(f"{HOME}{drawn}{REST_OF_SCREEN}")

    def _stop_process(self) -> None:
        """Suspend the process group, as the terminal normally does for Ctrl-Z.

        This returns when the process is resumed.
        """
        self.__exit__(None, None, None)
        os.kill(0, signal.SIGTSTP)
        self.__enter__()

    def _write(self, text: str) -> None:
        self._stdout.write(text)
        self._stdout.flush()

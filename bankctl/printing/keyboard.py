"""Read single keys from a terminal as they are typed, without echoing them."""

import os
import sys
import time
from contextlib import suppress
from select import select
from typing import Any, BinaryIO

try:
    import termios
except ImportError:  # Windows lacks it.
    termios = None  # type: ignore[assignment]


class Keyboard:
    """A keyboard on which no key is ever typed, for a stdin that is no terminal."""

    def begin(self) -> None:
        """Switch the terminal to reading single keys."""

    def end(self) -> None:
        """Leave the terminal as it was before `begin`. This raises nothing, since the terminal may be gone."""

    def read(self, timeout_s: float) -> bytes | None:
        """Return the next key, None if there is none in time, or b"" if the terminal is gone."""
        time.sleep(timeout_s)
        return None


class _TerminalKeyboard(Keyboard):
    """The keyboard of a POSIX terminal. Ctrl-Z is read as a key, and does not stop the process."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._mode: list[Any] = []

    def begin(self) -> None:
        self._mode = termios.tcgetattr(self._descriptor)
        mode = termios.tcgetattr(self._descriptor)
        mode[3] &= ~(termios.ECHO | termios.ICANON)
        mode[6][termios.VMIN], mode[6][termios.VTIME] = 1, 0
        mode[6][termios.VSUSP] = os.fpathconf(self._descriptor, "PC_VDISABLE")
        termios.tcsetattr(self._descriptor, termios.TCSADRAIN, mode)

    def end(self) -> None:
        with suppress(termios.error):
            termios.tcsetattr(self._descriptor, termios.TCSADRAIN, self._mode)

    def read(self, timeout_s: float) -> bytes | None:
        if not select([self._descriptor], [], [], timeout_s)[0]:
            return None
        try:
            return os.read(self._descriptor, 1)
        except OSError:
            return b""


if sys.platform == "win32":

    class _ConsoleKeyboard(Keyboard):
        """The keyboard of a Windows console, which `select` cannot wait for."""

        def read(self, timeout_s: float) -> bytes | None:
            import msvcrt

            if not msvcrt.kbhit():
                return super().read(timeout_s)
            key = msvcrt.getch()
            if key in (b"\x00", b"\xe0"):  # A function key has a second byte, which is "Q" for Page Down.
                key += msvcrt.getch()
            return key


def keyboard_of(stdin: BinaryIO) -> Keyboard:
    if not stdin.isatty():
        return Keyboard()
    if sys.platform == "win32":
        return _ConsoleKeyboard()
    return Keyboard() if termios is None else _TerminalKeyboard(stdin.fileno())

"""Real terminals of any width, that no person uses."""

import os
import re
import termios
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from threading import Condition, Thread
from typing import TextIO


@contextmanager
def terminal(columns: int) -> Iterator[tuple[TextIO, int]]:
    """A stream to write to, and a descriptor from which to read what the screen would show."""
    screen, line = os.openpty()
    termios.tcsetwinsize(line, (24, columns))
    with open(line, "w") as stream, open(screen, "rb"):
        yield stream, screen


class Window:
    """A pseudo-terminal that keeps what is written to its `stream`. The text is complete after the `with` block."""

    def __init__(self, columns):
        self._columns, self._shown, self._changed = columns, b"", Condition()
        self._screen, line = os.openpty()
        termios.tcsetwinsize(line, (24, columns))
        self.stream = open(line, "w", encoding="utf-8")  # noqa: SIM115
        self._reader = Thread(target=self._read, daemon=True)

    def __enter__(self):
        self._reader.start()
        return self

    def __exit__(self, *error):
        self.stream.close()
        self._reader.join()
        os.close(self._screen)

    def _read(self):
        with suppress(OSError):  # Linux reports the end of a terminal as EIO.
            while data := os.read(self._screen, 1 << 16):
                with self._changed:
                    self._shown += data
                    self._changed.notify_all()

    @property
    def text(self):
        return (
            re.sub(r"\x1b\[[0-9;?]*[A-Za-z]", "", self._shown.decode(errors="replace"))
            .replace("\r\n", "\n")
            .lstrip("\r")
        )

    def wait_for(self, words):
        with self._changed:
            assert self._changed.wait_for(lambda: words in self.text, timeout=120), self.text

    def broken_lines(self):
        """Return the lines that are too wide, or that end inside a word or an amount. A single path may be too wide."""
        assert self.text.strip()
        lines = [line for line in self.text.splitlines() if not re.fullmatch(r" ?\S*/\S*( \\)?", line)]
        cut = re.findall(r"^.*(?:[a-z]-\n *[a-z]|\d\n +(?:EUR|JPY)\b)", self.text, re.MULTILINE)
        return [line for line in lines if len(line) > self._columns] + cut

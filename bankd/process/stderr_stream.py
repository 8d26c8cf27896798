"""Write to stderr without waiting for its reader.

A pipe that is full, a terminal stopped with Ctrl-S and a disk that hangs all block the thread that writes to them. So one
thread does nothing else, and all others hand their text over to it.

    write() ──> waiting, at most WAITING_BYTES_MAX ──> the thread ──> the descriptor

Lines are lost when more wait than there is room for, the oldest first, and when they cannot be written: the disk is full, or the
reader has gone. They are counted, and the next line that can be written is preceded by their number.

The descriptor keeps its flags. O_NONBLOCK would apply to every process that shares it, such as the shell on the same terminal.
"""

import atexit
import io
import os
import select
import sys
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from threading import Condition, Thread
from typing import Final, TextIO, cast

WAITING_BYTES_MAX: Final = 2**20  # about 6,000 lines
LAST_LINES_S_MAX: Final = 3.0  # when the process ends: ample for a reader that reads


class LogStream(io.TextIOBase):
    """A text stream whose methods never wait, except `finish`. Any thread may use it.

    `lost_line` makes the line that says how many lines were lost. `write_some` is `os.write`, or a fake of it.
    """

    def __init__(
        self,
        descriptor: int,
        lost_line: Callable[[int], str],
        write_some: Callable[[int, bytes], int] = os.write,
    ) -> None:
        self._descriptor = descriptor
        self._lost_line = lost_line
        self._write_some = write_some
        self._changed = Condition()
        self._line = ""  # begun, and not ended yet
        self._waiting: deque[bytes] = deque()
        self._waiting_bytes = 0
        self._lost = 0  # lines that came before all that wait
        self._writing = False
        self._cut = False  # the last line was written in part
        Thread(target=self._run, name="stderr", daemon=True).start()

    def fileno(self) -> int:
        return self._descriptor

    def isatty(self) -> bool:
        return os.isatty(self._descriptor)

    def writable(self) -> bool:
        return True

    def write(self, text: str) -> int:
        """Hand over every line that is complete; the rest waits for its end, or for `flush`."""
        with self._changed:
            lines, newline, self._line = (self._line + text).rpartition("\n")
            self._hand_over(lines + newline)
        return len(text)

    def flush(self) -> None:
        with self._changed:
            line, self._line = self._line, ""
            self._hand_over(line)

    def finish(self) -> bool:
        """Wait until everything is written, for LAST_LINES_S_MAX at most. Returns whether it is."""
        self.flush()
        with self._changed:
            return self._changed.wait_for(lambda: not self._waiting and not self._writing, LAST_LINES_S_MAX)

    def _hand_over(self, text: str) -> None:
        if not text:
            return
        data = text.encode("utf-8", "backslashreplace")
        self._waiting.append(data)
        self._waiting_bytes += sys.getsizeof(data)
        while self._waiting_bytes > WAITING_BYTES_MAX:  # the newest are worth the most: they say why a process ends
            oldest = self._waiting.popleft()
            self._waiting_bytes -= sys.getsizeof(oldest)
            self._lost += lines_in(oldest)
        self._changed.notify_all()

    # The thread

    def _run(self) -> None:
        lost = 0
        while True:
            waiting, lost_before = self._take()
            lost += lost_before
            for data in in_writes(waiting):
                lost = self._write(data, lost)

    def _take(self) -> tuple[Iterable[bytes], int]:
        with self._changed:
            self._writing = False
            self._changed.notify_all()
            self._changed.wait_for(lambda: self._waiting)
            self._writing = True
            taken = self._waiting, self._lost
            self._waiting, self._waiting_bytes, self._lost = deque(), 0, 0
            return taken

    def _write(self, data: bytes, lost: int) -> int:
        """Write how many lines were lost, then `data`. Returns how many are lost and not yet reported."""
        if lost and self._write_all(self._lost_line(lost).encode()):
            return lost + lines_in(data)
        return lines_in(self._write_all(data))

    def _write_all(self, data: bytes) -> bytes:
        """Returns what could not be written."""
        rest = b"\n" + data if self._cut else data
        try:
            while rest:
                rest = rest[self._write_part(rest) :]
                self._cut = bool(rest)
        except OSError:
            pass  # no other place to report it; the next line that can be written says how many are missing
        return rest[-len(data) :]

    def _write_part(self, data: bytes) -> int:
        try:
            return self._write_some(self._descriptor, data)
        except BlockingIOError:  # another process has set O_NONBLOCK on what it shares with this one
            select.select([], [self._descriptor], [])  # The poll(2) of macOS does not work for terminals.
            return 0


def in_writes(texts: Iterable[bytes]) -> Iterator[bytes]:
    """Join texts for as long as a pipe takes them in one piece, so that lines of several processes do not mix.

    One at a time would be too slow: after each write the thread waits for its turn to run Python, next to a busy event loop.
    """
    joined = b""
    for text in texts:
        if joined and len(joined) + len(text) > select.PIPE_BUF:
            yield joined
            joined = b""
        joined += text
    yield joined


def lines_in(data: bytes) -> int:
    """How many lines `data` has; one without its end counts as well."""
    return data.count(b"\n") + (not data.endswith(b"\n") and bool(data))


def unblock_stderr(lost_line: Callable[[int], str]) -> None:
    """From now on nothing that this process writes to `sys.stderr` waits for a reader. At its end, the last lines get their time."""
    before = sys.stderr
    try:
        stream = LogStream(before.fileno(), lost_line)
    except OSError:
        return  # a stream in memory never blocks

    def finish() -> None:
        # The interpreter uses sys.stderr once more after its threads have stopped, and must not wait for one of them.
        sys.stderr = before if stream.finish() else open(os.devnull, "w")  # noqa: SIM115

    sys.stderr = cast("TextIO", stream)
    atexit.register(finish)

"""Write to stderr without waiting for its reader.

A pipe that is full, a terminal stopped with Ctrl-S and a disk that hangs all block the thread that writes to them. So
one dedicated thread writes, and all others hand their text to it.

    write() ──> waiting, at most WAITING_BYTES_MAX ──> the thread ──> the descriptor

The oldest lines are dropped when the queue is full. Lines are also lost when a write fails, because the disk is full or
the reader has gone. Lost lines are counted, and their number is reported before the next line that can be written.

The descriptor keeps its flags. O_NONBLOCK would apply to every process that shares it,
such as the shell on the same terminal.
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
LAST_LINES_S_MAX: Final = 3.0  # how long the process waits at exit; ample for a reader that works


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
        self._line = ""  # the current line, until its newline arrives
        self._waiting: deque[bytes] = deque()
        self._waiting_bytes = 0
        self._lost = 0  # lines that were dropped before those now waiting
        self._writing = False
        self._is_mid_line = False  # the last line was written in part
        Thread(target=self._run, name="stderr", daemon=True).start()

    def fileno(self) -> int:
        return self._descriptor

    def isatty(self) -> bool:
        return os.isatty(self._descriptor)

    def writable(self) -> bool:
        return True

    def write(self, text: str) -> int:
        """Queue all complete lines. An incomplete line is kept until its newline arrives or `flush` is called."""
        with self._changed:
            lines, newline, self._line = (self._line + text).rpartition("\n")
            self._enqueue(lines + newline)
        return len(text)

    def flush(self) -> None:
        with self._changed:
            line, self._line = self._line, ""
            self._enqueue(line)

    def finish(self) -> bool:
        """Wait at most LAST_LINES_S_MAX for everything to be written, and return whether it was."""
        self.flush()
        with self._changed:
            return self._changed.wait_for(lambda: not self._waiting and not self._writing, LAST_LINES_S_MAX)

    def _enqueue(self, text: str) -> None:
        if not text:
            return
        data = text.encode("utf-8", "backslashreplace")
        self._waiting.append(data)
        self._waiting_bytes += sys.getsizeof(data)
        while self._waiting_bytes > WAITING_BYTES_MAX:  # keep the newest lines: they say why a process ends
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
            for data in join_into_writes(waiting):
                lost = self._write(data, lost)

    def _take(self) -> tuple[Iterable[bytes], int]:
        """Wait for queued text. Remove and return all of it, with the number of lines that were dropped before it."""
        with self._changed:
            self._writing = False
            self._changed.notify_all()
            self._changed.wait_for(lambda: self._waiting)
            self._writing = True
            taken = self._waiting, self._lost
            self._waiting, self._waiting_bytes, self._lost = deque(), 0, 0
            return taken

    def _write(self, data: bytes, lost: int) -> int:
        """Report the `lost` lines, then write `data`. Return the number of lost lines that are still unreported."""
        # `_write_all` returns what is unwritten. If even the report fails, `data` is dropped, too.
        if lost and self._write_all(self._lost_line(lost).encode()):
            return lost + lines_in(data)
        return lines_in(self._write_all(data))

    def _write_all(self, data: bytes) -> bytes:
        """Write `data`, and return the part that could not be written."""
        rest = b"\n" + data if self._is_mid_line else data
        try:
            while rest:
                rest = rest[self._write_part(rest) :]
                self._is_mid_line = bool(rest)
        except OSError:
            pass  # no other place to report it; the next line that can be written says how many are missing
        return rest[-len(data) :]  # without the newline that may have been put in front

    def _write_part(self, data: bytes) -> int:
        try:
            return self._write_some(self._descriptor, data)
        except BlockingIOError:  # another process has set O_NONBLOCK on the shared descriptor
            select.select([], [self._descriptor], [])  # The poll(2) of macOS does not work for terminals.
            return 0


def join_into_writes(texts: Iterable[bytes]) -> Iterator[bytes]:
    """Join texts into writes of up to PIPE_BUF bytes, which are atomic, so that lines of several processes do not mix.

    One write per text would be too slow, because after each write the thread competes with a busy event loop for
    the GIL.
    """
    joined = b""
    for text in texts:
        if joined and len(joined) + len(text) > select.PIPE_BUF:
            yield joined
            joined = b""
        joined += text
    yield joined


def lines_in(data: bytes) -> int:
    """Count the lines in `data`, including a last one without a newline."""
    return data.count(b"\n") + (not data.endswith(b"\n") and bool(data))


def unblock_stderr(lost_line: Callable[[int], str]) -> None:
    """Replace `sys.stderr` with a stream that never blocks. At exit, the process waits briefly for the last lines."""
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

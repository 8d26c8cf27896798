"""No writer of the log waits for its reader, and the reader learns what is missing."""

import errno
import json
import os
import subprocess
import sys
from contextlib import closing
from threading import Event

import pytest

from bankd.server.process.stderr_stream import WAITING_BYTES_MAX, LogStream

LINE = f"{'x' * 99}\n"
LINES = 3 * WAITING_BYTES_MAX // len(LINE)  # more than wait at the most, with those that the thread has taken


def lost(count):
    return f"lost {count}\n"


def opened(descriptor):
    with open(descriptor) as reader:
        yield from reader


@pytest.mark.slow
def test_writer_never_waits_and_the_reader_learns_how_many_lines_are_missing():
    reading, writing = os.pipe()
    stream = LogStream(writing, lost)
    for _ in range(LINES):
        stream.write(LINE)  # a write that waits never returns, because no process reads yet
    stream.write("the end\n")
    with closing(opened(reading)) as lines:
        count, missing = 0, 0
        while count + missing <= LINES:
            line = next(lines)
            if line.startswith("lost"):
                missing += int(line.split()[1])
            else:
                count += 1
        assert missing
        stream.write("back again\n")
        assert next(lines) == "back again\n"
    os.close(writing)


def test_end_of_the_process_waits_for_the_last_lines_and_not_for_a_reader_that_is_stuck(monkeypatch):
    written = []
    is_read = Event()

    def write_some(_descriptor, data):
        is_read.wait()
        written.append(data)
        return len(data)

    stream = LogStream(-1, lost, write_some)
    stream.write("last words")
    monkeypatch.setattr("bankd.server.process.stderr_stream.LAST_LINES_S_MAX", 0.0)
    assert not stream.finish()
    monkeypatch.undo()
    is_read.set()
    assert stream.finish()
    assert written == [b"last words"]


@pytest.mark.parametrize("number", [errno.ENOSPC, errno.EPIPE, errno.EBADF, errno.EIO])
def test_lines_that_cannot_be_written_are_counted_before_the_next_that_can(number):
    written = b""
    failing = True

    def write_some(_descriptor, data):
        nonlocal written
        if failing and written:
            raise OSError(number, os.strerror(number))
        part = data[:3] if failing else data  # the disk ran full in the middle of the first line
        written += part
        return len(part)

    stream = LogStream(-1, lost, write_some)
    stream.write("first\nsecond\n")
    stream.write("third\n")
    assert stream.finish()
    failing = False
    stream.write("fourth\n")
    assert stream.finish()
    assert written == b"fir\nlost 3\nfourth\n"


def test_descriptor_that_another_process_made_non_blocking_gets_every_line():
    reading, writing = os.pipe()
    os.set_blocking(writing, False)
    stream = LogStream(writing, lost)
    count = WAITING_BYTES_MAX // 2 // len(LINE)  # several times what the pipe holds
    for _ in range(count):
        stream.write(LINE)
    with closing(opened(reading)) as lines:
        assert [next(lines) for _ in range(count)] == [LINE] * count
    assert not os.get_blocking(writing), "the flag is left as it was: others share it"
    os.close(writing)


def test_what_is_printed_in_pieces_leaves_as_one_line():
    written = []

    def write_some(_descriptor, data):
        written.append(data)
        return len(data)

    stream = LogStream(-1, lost, write_some)
    print("a", "b", file=stream)
    assert stream.finish()
    print("c", end="", file=stream, flush=True)
    assert stream.finish()
    assert written == [b"a b\n", b"c"]


PROCESS = """\
import logging, sys
from bankd.base.config.settings import LogSection
from bankd.server.process import stderr_stream
from bankd.server.process.logging_setup import configure_logging, keep_stderr_from_blocking

stderr_stream.LAST_LINES_S_MAX = float(sys.argv[1])
keep_stderr_from_blocking()
configure_logging(LogSection(format="json"))
for number in range(5_000):
    logging.warning("event number=%d " + 1000 * "x", number)
print("continues", flush=True)
sys.stdin.read()
sys.exit("last words")
"""


def process(last_lines_s_max):
    """One that logs more than its pipe and its memory for it hold."""
    words = [sys.executable, "-c", PROCESS, str(last_lines_s_max)]
    pipe = subprocess.PIPE
    return subprocess.Popen(words, stdin=pipe, stdout=pipe, stderr=pipe, text=True)


@pytest.mark.tools
def test_process_whose_log_is_not_read_continues_and_its_last_lines_arrive_later():
    with process(60.0) as running:
        assert running.stdout.readline() == "continues\n"
        running.stdin.close()
        *logged, last = running.stderr.read().splitlines()
    assert (running.returncode, last) == (1, "last words")
    events = [json.loads(line) for line in logged]
    gaps = [event["detail"] for event in events if event["event"] == "log_lines_lost"]
    assert gaps
    assert sum(int(gap.split()[0].removeprefix("count=")) for gap in gaps) + len(events) - len(gaps) == 5_000

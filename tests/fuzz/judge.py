"""Run a target on one input, within its limits and without checksums."""

import signal
import tracemalloc
from contextlib import ExitStack, contextmanager
from types import SimpleNamespace
from unittest.mock import patch

CPU_S_MAX = 3  # for one input, which usually takes a millisecond

_CRCS = (
    "bankd.client.payments.cursor.crc32",
    "bankd.storage.archive.objects.crc32c",
    "bankd.storage.files.framed_file.crc32c",
    "bankd.storage.history.directory.crc32c",
    "bankd.storage.history.reader.crc32c",
    "bankd.storage.log.records.crc32c",
    "bankd.storage.log.segment.crc32c",
    "bankd.storage.log.state_file.crc32c",
    "bankd.storage.snapshots.format.crc32c",
    "bankd.web.api.paging.crc32",
    "bankd.wire.frames.crc32c",
    "bankd.wire.page_token.crc32",
)
_HASHES = ("bankd.storage.history.reader.content_hash", "bankd.storage.history.writer.content_hash")
_NO_HASH = SimpleNamespace(update=lambda _data: None, digest=lambda: bytes(16))


class Hang(BaseException):
    """An input took too much CPU time. This is no Exception, so that a parser cannot catch it."""


@contextmanager
def without_checksums():
    """Make every checksum 0, for writers and readers. A changed seed then still has the right checksums."""
    with ExitStack() as patches:
        for name in _CRCS:
            patches.enter_context(patch(name, lambda _data, _previous=0: 0))
        for name in _HASHES:
            patches.enter_context(patch(name, lambda: _NO_HASH))
        yield


def judge(target, data):
    """Let a target read an input. Raises Hang, MemoryError, or whatever the target does not catch.

    Memory is measured only while `tracemalloc` traces.
    """
    for _ in range(2):  # The first time, a parser may import modules and fill caches.
        tracemalloc.reset_peak()
        before_bytes, _ = tracemalloc.get_traced_memory()
        with _cpu_limit():
            target.read(data)
        _, peak_bytes = tracemalloc.get_traced_memory()
        if (used_bytes := peak_bytes - before_bytes) <= target.MEMORY_BYTES_MAX:
            return
    raise MemoryError(f"an input of {len(data)} bytes took {used_bytes}, and the limit is {target.MEMORY_BYTES_MAX}")


@contextmanager
def _cpu_limit():
    """Count CPU time, so that a busy machine or a suspended process is no hang."""

    def interrupt(_signal, _frame):
        raise Hang(f"no result after {CPU_S_MAX} s of CPU time")

    previous = signal.signal(signal.SIGPROF, interrupt)
    signal.setitimer(signal.ITIMER_PROF, CPU_S_MAX)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)
        signal.signal(signal.SIGPROF, previous)

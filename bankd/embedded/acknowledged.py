"""Detect that a shared bank has restarted without writes that it had acknowledged to this process.

This happens when `cp` or `rsync` overwrites the bank's files with an older copy. The bank's identity and its
directories stay the same, so the checks in hosting.py pass. The host (the process that runs the node) closes, and the
next host starts on the older files. Each start of a node draws a random nonce, and the host's handshake, the `Hello`,
lists the last NONCES_MAX of them. The Hello reveals the rollback in one of two ways:

- If the copy was made before the bank last started, the Hello does not list the nonce of that start.
- If the copy was made later, its log ends before the last write that was acknowledged to this process.

Limits: the first check misses a rollback after NONCES_MAX further starts. The second misses it if, before this process
calls again, other processes extend the log past that write and the bank restarts.
"""

from bankd.embedded import forks
from bankd.types import LogIndex
from bankd.wire.hello import Hello, is_later_start


class Acknowledged:
    """Tracks the bank's latest start and latest acknowledged write, as seen by this process. Thread-safe."""

    def __init__(self) -> None:
        # Whether a rollback was detected. This is never reset, because new writes would soon hide the gap.
        self.is_lost = False
        self._newest_hello: Hello | None = None
        self._index = LogIndex(0)  # the log index of the newest acknowledged write; 0 before the first

    def note_write(self, index: LogIndex) -> None:
        with forks.guard:
            self._index = max(self._index, index)

    def note_host(self, hello: Hello) -> None:
        """Check a host's handshake, and set `is_lost` if the host lacks an earlier start or an acknowledged write."""
        with forks.guard:
            known = self._newest_hello
            if known is not None:
                # Another thread may already have seen this start, or a later one. Writes since then are beyond
                # `index_at_start`, and would be mistaken for lost ones.
                if hello.start.nonce in known.nonces:
                    return
                has_forgotten_start = not is_later_start(hello, known.start)
                # `index_at_start` is where the host's log ended when it started. It is 0 for an empty log.
                has_forgotten_write = 0 < hello.index_at_start < self._index
                if has_forgotten_start or has_forgotten_write:
                    self.is_lost = True
            self._newest_hello = hello

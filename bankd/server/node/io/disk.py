"""Pass writes to the log's thread, and report them to the event loop when they are durable.

Each write has a sequence number. The thread reports its completion with `TrioToken.run_sync_soon`, and only then are
the messages sent that waited for it. Writes complete in order, so number n covers every write up to n. While the disk
of a single node is idle and fast enough, a small write is synced in the event loop instead (`Committer.commit_now`).

A failure in the thread, or while its result is handled, goes to the replica's loop, which ends the node.
"""

from collections import deque
from collections.abc import Callable, Sequence
from itertools import islice
from typing import Final, Protocol, TypeVarTuple

import trio

from bankd.core.raft.messages import Message
from bankd.core.raft.ready import Persist
from bankd.server.monitoring.histogram import Histogram
from bankd.status import Shortage

Ts = TypeVarTuple("Ts")

DURATIONS_KEPT: Final = 1024
# The disk counts as slow if most of its last writes took this long. A single slow write is normal, and so is a tenth of
# a second for several MB.
SLOW_WRITE_S: Final = 0.2
RECENT_WRITES: Final = 3


class Committer(Protocol):
    """Writes the log. In the program it is a thread over real files, in tests a fake that runs in the event loop.

    `submit` queues a write. `commit_now` writes and syncs in the calling thread, and returns the duration in seconds.
    It returns None, and writes nothing, if the write must be queued instead, as when the disk is busy or recent writes
    took longer than `wait_s_max`.
    """

    def submit(self, persist: Persist) -> None: ...
    def commit_now(self, persist: Persist, wait_s_max: float) -> float | None: ...
    def close(self) -> None: ...


OnDurable = Callable[[int, float], None]  # takes the write's sequence number, and its duration in seconds
OnFailed = Callable[[Exception], None]


class DiskWriter:
    """Holds the messages of each write until the write is durable.

    `durable(write_seq, messages)` is called in the event loop, in the order of the writes. `failed(error)` is called
    when a write or its callback fails. The owner must ignore all calls after that.
    """

    def __init__(
        self, *, durable: Callable[[int, Sequence[Message]], None], failed: Callable[[Exception], None]
    ) -> None:
        self.writes = Histogram()  # durations, including the sync; one sync may cover many writes
        self._durable = durable
        self._failed = failed
        # Sequence number and messages of each pending write.
        self._held: deque[tuple[int, tuple[Message, ...]]] = deque()
        self._token = trio.lowlevel.current_trio_token()
        self._durations_s: deque[float] = deque(maxlen=DURATIONS_KEPT)
        self._committer: Committer | None = None

    def start(self, make: Callable[[OnDurable, OnFailed], Committer]) -> None:
        self._committer = make(self._on_durable_in_thread, self._on_failed_in_thread)

    def submit(self, persist: Persist, wait_s_max: float) -> None:
        """Make a write durable, and then call `durable` for it.

        That happens before this method returns if the disk is idle, and recent writes took at most `wait_s_max`.

        Raises:
          DiskFailed: the write was made at once and failed. The node must end.
        """
        assert self._committer is not None, "submit before start"
        duration_s = self._committer.commit_now(persist, wait_s_max)
        if duration_s is not None and not self._held:
            self._durable(persist.write_seq, persist.then_send)
            self._record_duration(duration_s)
            return
        self._held.append((persist.write_seq, persist.then_send))
        if duration_s is None:
            self._committer.submit(persist)
        else:  # the thread has finished the earlier writes, but its report has not arrived yet
            self._on_durable(persist.write_seq, duration_s)

    def fsync_p99_us(self) -> int:
        """Return the 99th percentile of the last 1,024 writes in microseconds, or 0 if there were none."""
        if not self._durations_s:
            return 0
        ordered = sorted(self._durations_s)
        return int(ordered[len(ordered) * 99 // 100] * 1e6)

    @property
    def shortage(self) -> Shortage | None:
        """A warning if the last writes were slow. `fsync_p99_us` lags, since a slow disk makes few writes."""
        recent_s = sorted(islice(reversed(self._durations_s), RECENT_WRITES))
        if len(recent_s) < 2:
            return None
        median_s = recent_s[(len(recent_s) - 1) // 2]  # Of two writes, this is the faster one.
        if median_s < SLOW_WRITE_S:
            return None
        text = f"has a slow disk: its last writes to the log took {median_s:.1f} s to sync"
        return Shortage("log", text, refuses_writes=False)

    def stop(self) -> Committer:
        """Take no more writes, and return the committer. The caller must close it, which may block for an fsync."""
        assert self._committer is not None, "stopped before started, or twice"
        committer, self._committer = self._committer, None
        return committer

    def _on_durable_in_thread(self, write_seq: int, duration_s: float) -> None:
        self._call_in_event_loop(self._on_durable_or_fail, write_seq, duration_s)

    def _on_failed_in_thread(self, error: Exception) -> None:
        self._call_in_event_loop(self._failed, error)

    def _call_in_event_loop(self, callback: Callable[[*Ts], None], *arguments: *Ts) -> None:
        try:
            self._token.run_sync_soon(callback, *arguments)
        except trio.RunFinishedError:
            pass  # the loop ended while the last write was on its way; no task waits for it

    def _on_durable_or_fail(self, write_seq: int, duration_s: float) -> None:
        try:
            self._on_durable(write_seq, duration_s)
        except Exception as error:  # trio would treat it as an internal error, so the loop's task raises it instead
            self._failed(error)

    def _on_durable(self, write_seq: int, duration_s: float) -> None:
        self._record_duration(duration_s)
        messages: list[Message] = []
        while self._held and self._held[0][0] <= write_seq:
            messages += self._held.popleft()[1]
        self._durable(write_seq, messages)

    def _record_duration(self, duration_s: float) -> None:
        if duration_s:  # It is 0 if there was nothing to write, and messages only waited for earlier writes.
            self._durations_s.append(duration_s)
            self.writes.add(duration_s)

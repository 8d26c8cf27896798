"""Schedule the reads of history files that the driver performs for the ledger.

Old transfers are in files on disk, and the ledger does no I/O. It returns a request, a `Wanted`, which the replica
passes to `want`. The replica hands the result of `take` to its driver, and calls `arrived` for each response.

A log entry that needs rows from a file blocks all later entries, so its read starts at once. So does the lookup for
held writes. Reads for clients are queued and limited in number, so that they do not delay those two for long.

Invariant: the driver never gets a request that is already in flight.
"""

from collections.abc import Container
from typing import Final

from bankd.core.ledger.spilled import Wanted

READING_MAX: Final = 8  # reads for clients are queued while this many reads are in flight


class HistoryReads:
    def __init__(self) -> None:
        self.asked: list[Wanted] = []  # new requests since the last `take`
        self._reading: set[Wanted] = set()
        self._waiting: dict[Wanted, None] = {}  # the queue, as an ordered set

    def want(self, wanted: Wanted, *, for_write: bool = False) -> None:
        """Start or queue a read. `for_write` says that an entry or a held write waits, so the read skips the queue."""
        if wanted in self._reading:
            return
        if for_write or len(self._reading) < READING_MAX:
            self._waiting.pop(wanted, None)
            self._ask(wanted)
        else:
            self._waiting[wanted] = None

    def arrived(self, wanted: Wanted) -> None:
        """Mark a read as finished, and start the next queued read if the limit allows it."""
        self._reading.discard(wanted)
        if self._waiting and len(self._reading) < READING_MAX:
            oldest = next(iter(self._waiting))
            del self._waiting[oldest]
            self._ask(oldest)

    def forget_all_but(self, wanted: Container[Wanted]) -> None:
        """Drop the queued reads that are not in `wanted`, because the deadlines of their calls have passed."""
        self._waiting = {request: None for request in self._waiting if request in wanted}

    def take(self) -> tuple[Wanted, ...]:
        """Return the new requests for the driver, and clear the list."""
        asked, self.asked = tuple(self.asked), []
        return asked

    def _ask(self, wanted: Wanted) -> None:
        self._reading.add(wanted)
        self.asked.append(wanted)

"""What the driver reads from history files for the ledger.

An entry of the log waits for its rows, and every entry after it. So they are asked for at once. Clients' reads wait in
a queue, so that they do not delay the rows of an entry for long.

Invariant: the driver is asked for nothing that it is reading already.
"""

from collections.abc import Container
from typing import Final

from bankd.core.ledger.spilled import Wanted

READING_MAX: Final = 8  # for clients


class HistoryReads:
    def __init__(self) -> None:
        self.asked: list[Wanted] = []  # since the last `take`
        self._reading: set[Wanted] = set()
        self._waiting: dict[Wanted, None] = {}  # in order

    def want(self, wanted: Wanted, *, for_entry: bool = False) -> None:
        if wanted in self._reading:
            return
        if for_entry or len(self._reading) < READING_MAX:
            self._waiting.pop(wanted, None)
            self._ask(wanted)
        else:
            self._waiting[wanted] = None

    def arrived(self, wanted: Wanted) -> None:
        """The driver has read this."""
        self._reading.discard(wanted)
        if self._waiting and len(self._reading) < READING_MAX:
            following = next(iter(self._waiting))
            del self._waiting[following]
            self._ask(following)

    def forget_all_but(self, wanted: Container[Wanted]) -> None:
        """Ask for nothing else of what clients are waiting for: the deadlines of the others have passed."""
        self._waiting = {request: None for request in self._waiting if request in wanted}

    def take(self) -> tuple[Wanted, ...]:
        """Return what the driver shall read besides."""
        asked, self.asked = tuple(self.asked), []
        return asked

    def _ask(self, wanted: Wanted) -> None:
        self._reading.add(wanted)
        self.asked.append(wanted)

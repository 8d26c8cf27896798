"""Let followers read the old rows of a held write while their leader looks them up, and not when its entry arrives.

Every node needs the original of a new refund. If an entry has thousands of refunds and the disk is cold, a follower
would apply nothing for many seconds, and its fresh reads would wait. So the leader names these rows as it finds them
(held_writes.py), and each follower reads them at once. The follower keeps nothing: the rows are then in the page cache.

This is only a hint. If it is lost, or the cache is too small, the entry waits for the disk.

Invariant: at most one read is in flight, so that reads for entries and clients never queue behind many.
"""

from collections import deque
from typing import Final

import attrs

from bankd.core.ledger.spilled import RowsWanted, Spilled
from bankd.types import NodeId, Term

IDS_AT_ONCE: Final = 32  # as many as the leader looks up at once
IDS_WAITING_MAX: Final = 16_384  # two full batches of refunds
FOR_NO_ENTRY: Final = range(-2, -1)  # `RowsWanted.entries` of such a read


@attrs.frozen
class ReadAhead:
    """From a leader: an entry will soon need the rows with these ids from the history files."""

    to: NodeId
    sender: NodeId
    term: Term
    ids: tuple[str, ...] = attrs.field(converter=tuple[str, ...])


class ReadsAhead:
    """The ids that a follower has yet to read."""

    def __init__(self) -> None:
        self.ids = deque[str](maxlen=IDS_WAITING_MAX)
        self.reading: RowsWanted | None = None

    def start(self, spilled: Spilled | None) -> RowsWanted | None:
        """Return the next read for the driver, or None if one is in flight, or there are no history files."""
        if self.reading is not None:
            return None
        ids = tuple([self.ids.popleft() for _ in range(min(len(self.ids), IDS_AT_ONCE))])
        if spilled is not None:
            self.reading = RowsWanted(spilled, FOR_NO_ENTRY, ids)
        return self.reading

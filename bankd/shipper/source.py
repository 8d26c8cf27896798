"""What a shipper needs from the bank that it copies, and from the clocks of its machine."""

from collections.abc import Callable
from typing import NamedTuple, Protocol

from bankd.core.ledger.queries import NO_ENTRIES as NO_ENTRIES
from bankd.core.ledger.queries import LogPage
from bankd.core.ledger.spilled import HistoryFile


class State(NamedTuple):
    """A snapshot without its history files."""

    log_index: int
    files: tuple[HistoryFile, ...]
    data: bytes


class LogSource(Protocol):
    """A bank. All methods block, and raise BankError."""

    def read_log(self, after: int) -> LogPage:
        """Return the entries after an index. The page says "compacted" only if no node that answers has them."""

    def stamp_hash_at(self, index: int) -> bytes | None:
        """Return `Stamp.hash` of the first write at or after `index`, or b"" if there is no such write.

        Return None if a damaged history file prevents the lookup.
        """

    def state(self, at_least: int) -> State:
        """Return a sound snapshot that covers this index. A node takes one only if its newest is older."""

    def history_file(self, file: HistoryFile, at_least: int) -> bytes:
        """Return the sound content of a file that the snapshot with this index lists."""


class Clocks(NamedTuple):
    monotonic_s: Callable[[], float]
    wall_ns: Callable[[], int]

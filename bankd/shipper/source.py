"""What a shipper needs from the bank that it copies, and from the clocks of its machine.

nodes.py implements `LogSource` for a running bank.
"""

from collections.abc import Callable
from typing import NamedTuple, Protocol

from bankd.core.ledger.queries import NO_ENTRIES as NO_ENTRIES
from bankd.core.ledger.queries import LogPage
from bankd.core.ledger.spilled import HistoryFile
from bankd.values.backup_tickets import ConfirmBackup, FollowArchive


class State(NamedTuple):
    """A snapshot at `log_index`. `data` lacks the history `files`, which hold the ledger's older rows."""

    log_index: int
    files: tuple[HistoryFile, ...]
    data: bytes


class LogSource(Protocol):
    """A bank. All methods block, and raise BankError."""

    def read_log(self, after: int) -> LogPage:
        """Return the entries after an index. With NO_ENTRIES as the index, only describe the newest state.

        The page says "compacted" only if no reachable node has the entries.
        """

    def stamp_hash_at(self, index: int) -> bytes | None:
        """Return `Stamp.hash` of the first write at or after `index`, or b"" if there is no such write.

        That is a hash of the write's index, time and id. Return None if a damaged history file prevents the lookup.
        """

    def state(self, at_least: int) -> State:
        """Return a verified snapshot at this log index or later. A node takes a new one only if it must."""

    def history_file(self, file: HistoryFile, at_least: int) -> bytes:
        """Return the verified content of a history file that the snapshot at the index `at_least` lists."""

    def confirm_backup(self, request: ConfirmBackup) -> int | None:
        """Confirm a ticket of the leader, or poll for one. Return a new ticket, or 0, or None if it hands out none."""

    def follow_archive(self, request: FollowArchive) -> bytes:
        """Let a standby apply entries of another instance, and return its digest after them."""

    def cluster_name(self) -> str:
        """Return the name that the bank has shown in its answer to an earlier call. This does not block."""

    def misses_archive(self, has_shipped: bool) -> bool:
        """Return whether the bank or its clients wait for this shipper's archive, and that archive has existed before.

        A node knows that from its folder. `has_shipped` says that this shipper has seen the archive itself.
        """


class Clocks(NamedTuple):
    monotonic_s: Callable[[], float]
    wall_ns: Callable[[], int]

"""Decide after which entries a snapshot is due: after the same entries on every node.

When the leader changes while a follower receives a snapshot, the follower can continue with the new leader if that
leader has the same snapshot, and equal states give equal bytes. So the indexes must depend on the log alone: not on
when a node started, what an operator has requested, or how fast the disk is.

Every entry counts 1 / `entries`, and each byte of its commands 1 / `commands_bytes`. A snapshot is due each time the
total reaches the next whole number. For example, with limits of 1,000 entries and 10 MB, one is due after 600 entries
that have 4 MB. Two separate counters would keep both limits too, but their snapshots would often follow each other
closely. The log is kept from the second newest snapshot, and would then be very short.

Snapshots leave out the spilled transfers and requests, which both count as rows here. In a cluster with history files,
a snapshot costs little more than writing the accounts. There a snapshot is also due:
- after each entry that brings the transfers, or the requests, to a multiple of `rows`, which is half a history file.
  Rows leave the memory only with a snapshot, and a snapshot at the end of a file contains almost no rows itself. So
  the memory and the log stay near the size of one file. The snapshot in the middle of a file speeds up a restart, which
  reads a row from a snapshot faster than it applies the row again.
- after every `rows` / ENTRY_ROWS entries, which a restart applies in about the same time as `rows` rows.
- after the entry that upgrades the cluster to the version with history files, if the bank is already past one of these
  thresholds.

More accounts make snapshots larger, so these extra snapshots become rarer. From `rows` accounts on, only every second
one is taken, from twice as many every third one, and so on. The rows that open these accounts must leave the memory
too, so a snapshot is also due after each file's worth of new accounts. Open holds make snapshots rarer just as accounts
do. But they never delay the snapshot at the end of a file, because the rows would take more memory than the holds.

The bytes of CONFIG entries do not count: each node writes its first one itself, and the addresses in it can differ.

Limits: nodes with different policies take snapshots at different indexes.
"""

from typing import Final, NamedTuple

import attrs

from bankd.core.ledger.spilled import FILE_ROWS
from bankd.types import LogIndex

NEVER: Final = 2**63
SNAPSHOT_ROWS: Final = FILE_ROWS // 2
ENTRY_ROWS: Final = 16  # The overhead of reading and applying an entry is about the time of this many transfers.


class Counts(NamedTuple):
    """The totals since the bank was created."""

    entries: int = 0
    transfers: int = 0
    requests: int = 0
    accounts: int = 0


@attrs.frozen
class SnapshotPolicy:
    """A snapshot is due after this many entries, or this many bytes of commands, at the latest.

    In a cluster with history files, `rows` is the usual number of rows between two snapshots.
    """

    entries: int = NEVER
    commands_bytes: int = NEVER
    rows: int = NEVER

    def next_marks(self, counts: Counts) -> Counts:
        """Return each counter's *mark*: the next multiple of its step. `is_due` is false until a mark is reached."""
        return Counts(*[(count // step + 1) * step for count, step in zip(counts, self._steps, strict=True)])

    def is_due(self, marks: Counts, counts: Counts, open_holds: int = 0) -> bool:
        """Whether a snapshot is due in a cluster with history files.

        `marks` are the `next_marks` from before the last entry. `counts` and `open_holds` are the values after it.
        """
        steps = self._steps
        # More accounts and holds make a snapshot larger. So only one in `one_in` snapshots is taken.
        one_in = (counts.accounts + open_holds) // self.rows + 1
        one_in_by_accounts = counts.accounts // self.rows + 1
        # The marks of the transfers alternate between the middle and the end of a history file. Holds may suppress only
        # the snapshot in the middle, so they raise this factor to 2 at most.
        one_in_for_transfers = max(one_in_by_accounts, min(one_in, 2))
        return (
            _has_passed_multiple(marks.entries, counts.entries, steps.entries * one_in)
            or _has_passed_multiple(marks.transfers, counts.transfers, steps.transfers * one_in_for_transfers)
            or _has_passed_multiple(marks.requests, counts.requests, steps.requests * one_in)
            or _has_passed_multiple(marks.accounts, counts.accounts, steps.accounts)
        )

    @property
    def _steps(self) -> Counts:
        """The interval between two marks of each counter."""
        entries = max(1, self.rows // ENTRY_ROWS)
        return Counts(entries=entries, transfers=self.rows, requests=self.rows, accounts=max(self.rows, FILE_ROWS))

    def distance_to_next(self, index: LogIndex, commands_bytes: int) -> int:
        """Return how far the next snapshot is from the entry at `index`. `commands_bytes` is the total up to there.

        To avoid fractions, the distance between two snapshots is `self.entries * self.commands_bytes`. So an entry
        covers a distance of `self.commands_bytes`, and each byte of its commands a distance of `self.entries`.
        """
        whole = self.entries * self.commands_bytes
        return whole - (index * self.commands_bytes + commands_bytes * self.entries) % whole


def _has_passed_multiple(mark: int, count: int, step: int) -> bool:
    """Return whether a multiple of `step` lies between `mark` and `count`, both included."""
    return count // step > (mark - 1) // step


NO_SNAPSHOTS: Final = SnapshotPolicy()  # except on request

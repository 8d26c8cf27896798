"""Run the entries of a log through a ledger, as every node does, and check that the balances add up.

`bankd verify` and `bankd force-new-cluster` do this with the files of a stopped node.

The replay begins where a node may begin: with an empty ledger if the log goes back to its first entry, or with the
oldest sound snapshot that the log continues. Every later snapshot is compared with the state that the log gives at its
index: digest, members, row by row. If one differs, that is damage, and the replay continues from the snapshot,
as a node would.

A log does not say which of its last entries are committed: a new leader may replace those that no majority has. All
entries are replayed, so the digest at the end is the cluster's only if all of them are committed.
"""

from collections import deque
from collections.abc import Sequence

import attrs

from bankd.base.terminal.terminal import Progress
from bankd.core.ledger.core import Ledger
from bankd.core.raft.messages import Entry, EntryType
from bankd.core.versions import CLUSTER_VERSION_FIRST, TRANSACTIONS_SINCE
from bankd.errors import ProtocolError, UnknownEntryVersion
from bankd.recovery.findings import Finding
from bankd.recovery.log_check import LogCheck
from bankd.recovery.snapshot_check import SnapshotCheck, difference
from bankd.storage.files.damage import SnapshotDamaged
from bankd.storage.history.id_segment import SegmentUnusable
from bankd.storage.replica.account_totals import AccountTotals, add_up_accounts
from bankd.storage.replica.history_reads import HistoryFiles, NoHistory, apply_entry
from bankd.types import LogIndex
from bankd.wire.entries import decode_batch, decode_configuration


@attrs.frozen
class LedgerSummary:
    """The ledger after the entry at `index`."""

    index: LogIndex
    accounts: int
    transfers: int
    other_rows: int  # rows of the history that are not transfers, such as those that open an account
    totals: AccountTotals
    digest: bytes


@attrs.define(eq=False)
class Replay:
    """The ledger that a replay builds, with the notes and the damage that it finds."""

    ledger: Ledger = attrs.field(factory=Ledger)
    history: HistoryFiles = attrs.field(factory=lambda: HistoryFiles(NoHistory(), ()))  # the ledger's older rows
    # For each snapshot file that matches the replayed state: the log index from which the replay led to it.
    equal_from: dict[str, LogIndex] = attrs.field(factory=dict)
    notes: list[Finding] = attrs.field(factory=list)
    damages: list[Finding] = attrs.field(factory=list)
    configuration: bytes | None = None  # the newest Raft configuration so far, encoded
    version: int = CLUSTER_VERSION_FIRST  # the cluster version, which never decreases
    commands_bytes: int = 0  # in all entries so far
    _replayed_from: LogIndex = LogIndex(0)  # the index of the last snapshot that was loaded or matched; 0: none
    _lacks_history: bool = False  # a history file of the ledger is known to be damaged

    def load_snapshot(self, snapshot: SnapshotCheck) -> None:
        """Continue from the state in a sound snapshot."""
        try:
            self.ledger, self.history = snapshot.load()
        except SnapshotDamaged as damage:
            self._record_reread_damage(snapshot, damage)
            return
        assert snapshot.header is not None
        self._lacks_history = snapshot.lacks_history
        self._replayed_from = snapshot.index
        self.configuration = snapshot.header.configuration
        self.version = max(self.version, decode_configuration(snapshot.header.configuration)[0].version)
        self.commands_bytes = snapshot.header.commands_bytes

    def run(self, log: LogCheck, progress: Progress, to_compare: Sequence[SnapshotCheck] = ()) -> None:
        """Replay the log up to its first damage, or to the first entry that cannot be applied.

        `to_compare` lists the undamaged snapshots to compare with the replayed state, oldest first.
        """
        uncompared = deque(to_compare)
        for entry in log.entries:
            if entry.index <= self.ledger.applied_index:
                continue
            if entry.index > self.ledger.applied_index + 1:
                return  # The preceding snapshot failed to load, which `load_snapshot` has reported.
            try:
                self._apply(entry)
            except (ProtocolError, UnknownEntryVersion, SnapshotDamaged, SegmentUnusable) as error:
                location = log.locations[entry.index]
                if self._lacks_history and isinstance(error, SnapshotDamaged | SegmentUnusable):
                    needs = f"the entry at index {entry.index} needs a damaged history file"
                    self.notes.append(Finding(*location, f"{needs}; the ledger is shown up to the entry before"))
                else:
                    message = f"expected an entry at index {entry.index} that can be applied, not {error}"
                    self.damages.append(Finding(*location, message))
                return
            progress.advance(len(entry.body), "replayed")
            if uncompared and uncompared[0].index == entry.index:
                self._compare(uncompared.popleft())

    def summary(self) -> LedgerSummary:
        """Sum up the ledger, and record damage if its balances do not add up to 0.

        Before the cluster version with transactions, an account below 0 is damage, too, except for `@opening`. See M1
        and M2 in docs/reference/guarantees.md.
        """
        ledger = self.ledger
        totals = add_up_accounts(ledger.freeze())
        other_rows = ledger.other_row_count
        if self.version < TRANSACTIONS_SINCE and (totals.imbalance or totals.negative_accounts):
            self._record_wrong_balances(
                f"0 with none below 0, but they add up to {totals.sums} with {totals.negative_accounts} below 0"
            )
        elif totals.imbalance:  # a floor or a forced transfer may take an account below 0
            self._record_wrong_balances(f"0, but they add up to {totals.sums}")
        transfers = ledger.transfer_count - other_rows
        return LedgerSummary(ledger.applied_index, ledger.account_count, transfers, other_rows, totals, ledger.digest)

    def _record_wrong_balances(self, sums: str) -> None:
        self.damages.append(Finding("ledger", None, f"expected balances that add up to {sums}"))

    def _apply(self, entry: Entry) -> None:
        match entry.type:
            case EntryType.COMMANDS:
                batch = decode_batch(entry.body)
                apply_entry(self.ledger, self.history, entry.index, batch.time_ns, batch.commands)
                self.version = max(self.version, batch.version)
                self.commands_bytes += len(entry.body)
            case EntryType.CONFIG:
                self.version = max(self.version, decode_configuration(entry.body)[0].version)
                self.configuration = entry.body
                self.ledger.skip(entry.index)
            case EntryType.NOOP:
                self.ledger.skip(entry.index)

    def _compare(self, snapshot: SnapshotCheck) -> None:
        try:
            expected = difference(snapshot, self.ledger, self.configuration, self.commands_bytes)
        except SnapshotDamaged as damage:
            self._record_reread_damage(snapshot, damage)
            return
        if expected is None:
            self.equal_from[snapshot.file] = self._replayed_from
            self._replayed_from = snapshot.index
        else:
            self.damages.append(Finding(snapshot.file, None, f"expected {expected}"))
            self.load_snapshot(snapshot)

    def _record_reread_damage(self, snapshot: SnapshotCheck, damage: SnapshotDamaged) -> None:
        """Record that a snapshot was sound when it was checked, but is damaged now that it is read again."""
        message = (
            f"expected {damage.expected}: the file was intact when first read, but the disk now returns other bytes"
        )
        self.damages.append(Finding(snapshot.file, damage.offset, message))

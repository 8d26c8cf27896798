"""Apply committed entries to the ledger in log order, and answer the calls that they contain.

`Replica` (core.py) appends committed entries to the `backlog`, and calls `apply` with a time budget, so that a long
backlog never delays heartbeats.

For entries that this node proposed, the decoded commands are still in memory (`writes`). Other entries are decoded
here.

Invariant: entries are applied without gaps. An entry leaves the backlog after it is applied, so one that cannot be
decoded stays there, and every later call raises again.
Invariant: `applied_term`, `configuration`, `version` and `commands_bytes` are those at `applied_index`. A snapshot
stores them with the ledger.

The cluster version never decreases (see `core.versions`). An entry of a higher version raises it as well: this node may
have started from a stored snapshot whose configuration lacks the version.

When a snapshot is due (`snapshot_policy`), nothing more is applied until `schedule_next_snapshot`, because the
snapshot must have the state at exactly this index.

An entry may need spilled rows, for example to tell whether an id was used before. `apply` then sets `wanted`, and
applies nothing more until the driver has read these rows and called `supply`. `wanted` also prefetches the rows for the
following entries. Otherwise nearly every large batch of random ids would wait for a read of its own, because in a long
history the in-memory index cannot rule out all its ids. A leader has usually read the rows of its own entries before it
proposed them (held_writes.py).
"""

from collections import deque
from collections.abc import Callable, Sequence
from itertools import islice
from typing import Final, Protocol

import attrs

from bankd.core.ledger.commands import Command
from bankd.core.ledger.core import Ledger
from bankd.core.ledger.lookups import with_next_entry
from bankd.core.ledger.spilled import RowsRead, RowsWanted
from bankd.core.raft.configurations import ConfigurationCodec
from bankd.core.raft.messages import Entry, EntryType
from bankd.core.replica import refusals
from bankd.core.replica.comparison import DigestRing
from bankd.core.replica.costs import SPILLED_ROW_NS, applying_ns
from bankd.core.replica.effects import Reply
from bankd.core.replica.snapshot_policy import Counts, SnapshotPolicy
from bankd.core.replica.writes import Writes
from bankd.core.versions import CLUSTER_VERSION_FIRST, CLUSTER_VERSION_NEWEST, HISTORY_SINCE, unreadable_version
from bankd.errors import ProtocolError, Refusal, UnknownEntryVersion
from bankd.status import DigestReport
from bankd.types import LogIndex, Term, TimeNs

IDS_AHEAD_MAX: Final = 256  # prefetching stops once `wanted` has more ids than this


class Batch(Protocol):
    """A decoded log entry."""

    @property
    def time_ns(self) -> TimeNs: ...
    @property
    def commands(self) -> Sequence[Command]: ...
    @property
    def version(self) -> int: ...


@attrs.frozen
class EntryCodec:
    """Encodes and decodes the commands of log entries, which have a cluster version of at most `version_max`."""

    encode_head: Callable[[TimeNs, int], bytes]
    decode: Callable[[bytes, int], Batch]  # given `version_max`; raises only UnknownEntryVersion
    version_max: int = CLUSTER_VERSION_NEWEST


@attrs.frozen
class Applied:
    """What a node knows about the log up to its applied index, besides the ledger.

    That is the term of the last applied entry, the body of the newest CONFIG entry, and the total size of the commands.
    """

    term: Term
    configuration: bytes
    commands_bytes: int


class Applier:
    """Applies committed entries to the ledger."""

    def __init__(
        self,
        ledger: Ledger,
        applied: Applied,
        codec: EntryCodec,
        configuration_codec: ConfigurationCodec,
        writes: Writes,
        policy: SnapshotPolicy,
    ) -> None:
        self.backlog: deque[Entry] = deque()  # committed and not yet applied
        self._codec = codec
        self._configuration_codec = configuration_codec
        self._writes = writes
        self._policy = policy
        self.restart(ledger, applied)

    def restart(self, ledger: Ledger, applied: Applied) -> None:
        """Continue from this state, as from a snapshot. Drop the backlog, whose entries the state already reflects."""
        self.ledger = ledger
        self.backlog.clear()
        self.wanted: RowsWanted | None = None  # the rows from history files that the backlog's first entry waits for
        self._decoded: dict[LogIndex, Batch] = {}  # entries of the backlog that are decoded, but not applied yet
        self._prefetch_from = 0  # prefetching is off for entries before this index
        self._supplied_until = 0  # The rows that the driver has read last are for the entries before this index.
        self._rows_supplied = 0  # rows from history files that are not charged to the time budget yet
        self.digests = DigestRing(ledger.applied_index, ledger.digest)
        self.applied_term = applied.term
        self.configuration = b""
        self.version = CLUSTER_VERSION_FIRST
        if applied.configuration:
            self._use_configuration(applied.configuration)
        self.commands_bytes = applied.commands_bytes
        self.schedule_next_snapshot()

    def schedule_next_snapshot(self) -> None:
        """Let `apply` continue until the next snapshot is due, which is when `distance_left` is 0 or less.

        That happens in one of two ways:

        - `distance_left` counts down with each entry and each byte that is applied.
        - The number of entries, transfers, requests to open an account, or accounts reaches its value in `_thresholds`.
          `_check_thresholds` then asks the policy, and may set `distance_left` to 0 early.
        """
        self.distance_left = self._policy.distance_to_next(self.applied_index, self.commands_bytes)
        self._thresholds = self._policy.next_marks(self._counts)

    @property
    def _counts(self) -> Counts:
        """The counters that trigger snapshots. They are all 0 until the cluster version has history files."""
        ledger = self.ledger
        has_files = self.version >= HISTORY_SINCE
        counts = Counts(ledger.applied_index, ledger.transfer_count, ledger.request_count, ledger.account_count)
        return counts if has_files else Counts()

    @property
    def applied_index(self) -> LogIndex:
        return self.ledger.applied_index

    def report_digest(self, index: LogIndex) -> DigestReport | Refusal:
        """Return the state digest after `index`, which is applied, if it is still kept."""
        digest = self.digests.at(index)
        if digest is None:
            return refusals.digest_forgotten(index, self.digests.oldest)
        return DigestReport(index, digest, self.ledger.imbalance())

    def supply(self, read: RowsRead) -> None:
        """Pass the rows from history files to the ledger, so that the first entry of the backlog can be applied."""
        self.ledger.supply(read)
        self.wanted = None
        self._supplied_until = read.wanted.entries.stop
        self._rows_supplied = len(read.transfers) + len(read.requests)

    def ask_one_by_one(self) -> bool:
        """Retry without prefetching, after the driver has failed to read the `wanted` rows.

        If `wanted` covers several entries, drop it and return True, because the first entries may not need the damaged
        file. Otherwise return False.
        """
        if self.wanted is None or len(self.wanted.entries) == 1:
            return False
        self._prefetch_from = self.wanted.entries.stop
        self.wanted = None
        return True

    def apply(self, budget_ns: int, replies: list[Reply]) -> int:
        """Apply entries, and append the answers to `replies`. Return the rest of the budget, which may be negative.

        This stops when the backlog is empty, `budget_ns` is used up (by estimate), a snapshot is due, or an entry needs
        rows from history files.

        Raises:
          UnknownEntryVersion: this release cannot read the cluster version of the first entry in the backlog.
        """
        # With a snapshot every E entries or B bytes, an entry covers 1/E of the way to the next one, and a byte 1/B. To
        # avoid fractions, the whole distance is E * B. So an entry covers B, and a byte covers E.
        distance_per_entry = self._policy.commands_bytes
        distance_per_byte = self._policy.entries
        reversals_before, legs_before = self.ledger.reversal_count, self.ledger.leg_work
        while self.backlog and budget_ns > 0 and self.distance_left > 0:
            entry = self.backlog[0]
            size = command_count = 0
            if entry.type is EntryType.COMMANDS:
                size = len(entry.body)
                command_count = self._apply_commands(entry, replies)
                if self.wanted is not None:  # The entry was not applied, because it needs rows from history files.
                    if entry.index >= self._prefetch_from:
                        self.wanted = self._with_prefetch(self.wanted, budget_ns)
                    break
            else:
                if entry.type is EntryType.CONFIG:
                    self._use_configuration(entry.body)
                self.ledger.skip(entry.index)
            self.backlog.popleft()
            self.applied_term = entry.term
            self.digests.record(entry.index, self.ledger.digest)
            self.commands_bytes += size
            self.distance_left -= distance_per_entry + distance_per_byte * size
            ledger = self.ledger
            entries, transfers, requests, accounts = self._thresholds
            if (
                entry.index >= entries
                or ledger.transfer_count >= transfers
                or ledger.request_count >= requests
                or ledger.account_count >= accounts
            ):
                self._check_thresholds()
            # Charge the entry's estimated time. The ledger's counters are totals, so take what this entry has added.
            reversals, legs = ledger.reversal_count, ledger.leg_work
            budget_ns -= applying_ns(size, command_count, reversals - reversals_before, legs - legs_before)
            reversals_before, legs_before = reversals, legs
            if self._rows_supplied:
                budget_ns -= SPILLED_ROW_NS * self._rows_supplied
                self._rows_supplied = 0
        return budget_ns

    def _with_prefetch(self, wanted: RowsWanted, budget_ns: int) -> RowsWanted:
        """Extend `wanted` to the following entries, as many as could be applied within the budget."""
        for entry in islice(self.backlog, 1, None):
            is_enough = budget_ns <= 0 or len(wanted.ids) + len(wanted.request_ids) > IDS_AHEAD_MAX
            if is_enough or entry.type is not EntryType.COMMANDS:
                break
            try:
                ours = [call.command for call in self._writes.proposed_calls(entry.index)]
                commands = ours or self._decode(entry).commands
            except UnknownEntryVersion:  # `apply` raises it when this entry is the first of the backlog
                break
            wanted = with_next_entry(wanted, commands)
            budget_ns -= applying_ns(len(entry.body), len(commands), 0)
        return wanted

    def _decode(self, entry: Entry) -> Batch:
        """Decode an entry. The result is cached until the entry is applied."""
        batch = self._decoded.get(entry.index)
        if batch is None:
            batch = self._decoded[entry.index] = self._codec.decode(entry.body, self._codec.version_max)
        return batch

    def _check_thresholds(self) -> None:
        """Check whether a snapshot is due, now that a counter has reached its threshold in `_thresholds`."""
        if self.version >= HISTORY_SINCE:
            if self._policy.is_due(self._thresholds, self._counts, self.ledger.open_hold_count):
                self.distance_left = 0
            self._thresholds = self._policy.next_marks(self._counts)

    def _apply_commands(self, entry: Entry, replies: list[Reply]) -> int:
        """Apply one entry, and return the number of its commands. If it needs history rows, set `wanted` and return 0.

        Only an entry that this node proposed has calls to answer. Any other entry is decoded, and yields no replies.
        """
        ours = self._writes.take_proposed(entry.index, entry.term)
        if ours is None:
            batch = self._decode(entry)
            decided = self.ledger.apply(entry.index, batch.time_ns, batch.commands)
            if isinstance(decided, RowsWanted):
                self.wanted = decided
                return 0
            del self._decoded[entry.index]
            self._raise_version(batch.version)
            return len(batch.commands)
        if entry.index >= self._supplied_until and (read := ours.rows_read_ahead(entry.index, self.ledger.spilled)):
            self.ledger.supply(read)  # Even without rows, this spares the ledger a second test of the ids.
        outcomes = self.ledger.apply(entry.index, ours.time_ns, [call.command for call in ours.calls])
        if isinstance(outcomes, RowsWanted):
            self.wanted = outcomes
            self._writes.put_back(entry.index, ours)
            return 0
        self._writes.last_proposed_ns = ours.proposed_ns
        for call, outcome in zip(ours.calls, outcomes, strict=True):
            if call.reply_to is None:
                continue
            if (looked_up := call.looked_up) is not None and looked_up.repeats:
                outcome = self.ledger.with_repeats(looked_up.command, outcome, looked_up.repeats)
            replies.append(Reply(call.reply_to, outcome))
        return len(outcomes)

    def _use_configuration(self, body: bytes) -> None:
        """Use the configuration of a CONFIG entry. One that cannot be decoded is skipped, as by Raft."""
        codec = self._configuration_codec
        try:
            body = codec.keep_version(body, self.version)  # This raises a lower version in the body to ours.
            version = codec.decode(body)[0].version
        except ProtocolError:
            return
        if version > self._codec.version_max:
            raise UnknownEntryVersion(unreadable_version(version, self._codec.version_max))
        self.configuration, self.version = body, version

    def _raise_version(self, version: int) -> None:
        if version > self.version:
            self.version = version
            if self.configuration:
                self.configuration = self._configuration_codec.keep_version(self.configuration, version)

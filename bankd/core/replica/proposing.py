"""Turn waiting writes into log entries.

All writes that wait become one entry, or several (`split_into_entries`). An entry gets the time that `clocks` has
chosen. But timestamps strictly increase along the log, whatever the clocks say (K15): each is at least a nanosecond
later than that of the last applied entry, and than the last one proposed in this term.

Holds expire only when an entry is applied (K40). So if a hold is due and no write is queued, the leader proposes an
entry without commands.

An entry costs the nodes several times as much as one more small write in it. So while an entry waits for its quorum,
small writes are batched, or *gathered*, for the next entry. That adds up to one round trip of latency, so it is done
only on a fast network.

See docs/reference/rules.md for K15 and K40.
"""

from collections.abc import Sequence
from typing import Final

import attrs

from bankd.core.ledger.core import Ledger
from bankd.core.ledger.spilled import Spilled
from bankd.core.raft.core import NotLeader, ProposalRefused, Raft
from bankd.core.raft.messages import EntryType
from bankd.core.replica import refusals
from bankd.core.replica.applying import EntryCodec
from bankd.core.replica.effects import AnswerCall
from bankd.core.replica.events import WriteCall
from bankd.core.replica.held_writes import HeldWrites
from bankd.core.replica.writes import Writes, split_into_entries
from bankd.types import TimeNs

# Load makes most commits slow, but a slow network makes all of them slow. So after one commit within QUICK_COMMIT_NS,
# the network counts as fast for QUICK_FOR_NS.
QUICK_COMMIT_NS: Final = 2_000_000
QUICK_FOR_NS: Final = 1_000_000_000
LATE_COMMIT_NS: Final = 20_000_000  # Writes no longer wait for an entry of this age.
# Larger writes are not gathered. Most of them are batches, whose client sends the next one without waiting.
SMALL_WRITE_BYTES: Final = 512
GATHERED_WRITES_MAX: Final = 16  # More would save little, and leave the followers idle.


class Proposer:
    """Proposes the writes of a leader."""

    def __init__(self, raft: Raft, codec: EntryCodec, writes: Writes, held: HeldWrites, entry_bytes_max: int) -> None:
        self._raft = raft
        self._codec = codec
        self._writes = writes
        self._held = held
        self._entry_bytes_max = entry_bytes_max
        self._last_stamp = TimeNs(0)  # the timestamp of the last entry proposed in this term
        self._proposed_ns = 0  # when the last entry was proposed
        self._quick_until_ns = 0  # The network counts as fast until then.
        self._is_burst = False  # the last entry has several small writes

    def applied(self, now_ns: int) -> None:
        """Record the commit latency of the entry that this leader has just applied."""
        if now_ns - self._writes.last_proposed_ns <= QUICK_COMMIT_NS:
            self._quick_until_ns = now_ns + QUICK_FOR_NS

    def gathers(self, now_ns: int) -> bool:
        """Whether the queued writes wait until the last entry is committed.

        They wait if the network is fast, that entry is uncommitted but not yet late, and they are few and small.
        """
        writes = self._writes
        return (
            now_ns < self._quick_until_ns
            and self._raft.commit_index < self._raft.last_index
            and now_ns - self._proposed_ns < LATE_COMMIT_NS
            and writes.queued_calls < GATHERED_WRITES_MAX
            and writes.queued_bytes <= SMALL_WRITE_BYTES * writes.queued_calls
        )

    def expects_burst(self, now_ns: int) -> bool:
        """Whether more small writes are likely to come, and would be gathered instead of being proposed at once.

        They count as likely if the last entry had several small writes.
        """
        return self._is_burst and len(self._raft.configuration.voters) > 1 and self.gathers(now_ns)

    def elected(self) -> None:
        """Forget the timestamps of earlier terms: their entries are applied before the next proposal, or lost."""
        self._last_stamp = TimeNs(0)

    def propose_queued(self, time_ns: TimeNs, ledger: Ledger, now_ns: int, version: int, answer: AnswerCall) -> None:
        """Propose all queued writes as entries of this cluster version, with the timestamp `time_ns` or later.

        If there are none, propose one entry without commands. Writes with old ids are held back instead, and held ones
        that are ready go first. `now_ns` is the monotonic clock.
        """
        queued, spilled = self._writes.take_queued(), ledger.spilled
        if spilled is not None and (queued or self._held.has_ready):
            queued = self._held.pass_on(queued, spilled, answer)
            if not queued:
                return
        calls_by_entry = (queued,) if len(queued) <= 1 else split_into_entries(queued, self._entry_bytes_max)
        for calls in calls_by_entry:
            stamp = TimeNs(max(time_ns, self._last_stamp + 1, ledger.last_time_ns + 1))
            self._propose(calls, spilled, stamp, now_ns, version, answer)

    def _propose(
        self,
        calls: Sequence[WriteCall],
        spilled: Spilled | None,
        stamp: TimeNs,
        now_ns: int,
        version: int,
        answer: AnswerCall,
    ) -> None:
        parts = [self._codec.encode_head(stamp, version)]
        is_outdated = False
        for call in calls:
            parts.append(call.raw)
            is_outdated |= call.version != version
        body = b"".join(parts)
        if is_outdated:
            calls = self._decode_again(calls, body)
        try:
            index = self._raft.propose([(EntryType.COMMANDS, body)])
        except (NotLeader, ProposalRefused) as error:
            refusal = refusals.not_leader(error.leader_id) if isinstance(error, NotLeader) else refusals.overloaded()
            for call in calls:
                answer(call.reply_to, refusal)
        else:
            self._last_stamp = stamp
            self._proposed_ns = now_ns
            count = sum([call.calls for call in calls])  # One `WriteCall` may merge several calls of clients.
            self._is_burst = 1 < count <= GATHERED_WRITES_MAX and len(body) <= SMALL_WRITE_BYTES * count
            self._writes.add_proposed(index, self._raft.term, stamp, now_ns, calls, spilled)

    def _decode_again(self, calls: Sequence[WriteCall], body: bytes) -> Sequence[WriteCall]:
        """Decode the calls again, because the cluster version was raised while they were queued.

        The leader must apply the same commands that the other nodes decode from this entry.
        """
        batch = self._codec.decode(body, self._codec.version_max)
        decoded = zip(calls, batch.commands, strict=True)
        return [attrs.evolve(call, command=command, version=batch.version) for call, command in decoded]

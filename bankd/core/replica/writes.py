"""Keep a leader's writes between the call and the answer.

A write is first *queued*, until the next log entry is proposed. Then it is *proposed*: it waits with all other writes
of the same entry until that entry is applied. The decoded commands stay here, so that a leader does not decode its own
entries.

Invariant: a queued write is in no log, so it can be refused as UNAVAILABLE.
Invariant: a proposed write is answered with its outcome or with "outcome unknown", never with a refusal.
Invariant: `count` is the number of `WriteCall` objects, queued or proposed, that have no answer yet.

See docs/reference/rules.md for K21.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

import attrs

from bankd.core.ledger.commands import CreateAccount, SubmitTransactions
from bankd.core.ledger.spilled import RowsRead, RowsWanted, Spilled, SpilledTransfer
from bankd.core.raft.messages import Entry
from bankd.core.replica.events import ReplyTo, WriteCall
from bankd.types import BATCH_LEGS_MAX, LogIndex, Term, TimeNs

ENTRY_BYTES_MAX: Final = 1024 * 1024  # as much as one AppendRequest; a larger batch becomes several entries


@attrs.define
class ProposedEntry:
    """The calls of one proposed entry. Those that were answered at their deadline have no `reply_to` any more."""

    term: Term
    time_ns: TimeNs  # the entry's timestamp
    proposed_ns: int  # by the monotonic clock
    calls: list[WriteCall]
    waiting: int  # calls without an answer
    spilled: Spilled | None  # the history files in which the ids of the calls were looked up (held_writes.py)

    def rows_read_ahead(self, index: LogIndex, spilled: Spilled | None) -> RowsRead | None:
        """Return all that this entry needs of these history files, or None if it may need more than was read."""
        if spilled is None or spilled is not self.spilled:
            return None
        transfers, returned = dict[int, SpilledTransfer](), dict[str, tuple[int, int]]()
        for call in self.calls:
            if (looked_up := call.looked_up) is not None:
                if looked_up.spilled is not spilled:
                    return None
                transfers |= looked_up.transfers
                returned |= looked_up.returned
        return RowsRead(RowsWanted(spilled, range(index, index + 1), ()), transfers, returned, {})


class Writes:
    """The writes that have no answer yet."""

    def __init__(self) -> None:
        self.queued: list[WriteCall] = []  # not proposed yet
        self._proposed: dict[LogIndex, ProposedEntry] = {}
        self.queued_bytes = 0
        self.queued_calls = 0  # calls of clients; one `WriteCall` may merge several
        self.count = 0
        self.last_proposed_ns = 0  # the `proposed_ns` of the last `ProposedEntry` that was applied

    def queue(self, call: WriteCall) -> None:
        self.queued.append(call)
        self.queued_bytes += len(call.raw)
        self.queued_calls += call.calls
        self.count += 1

    def take_queued(self) -> list[WriteCall]:
        """Remove and return all queued writes. The caller must propose or answer each."""
        calls, self.queued = self.queued, []
        self.queued_bytes = self.queued_calls = 0
        self.count -= len(calls)
        return calls

    def add_proposed(
        self,
        index: LogIndex,
        term: Term,
        time_ns: TimeNs,
        now_ns: int,
        calls: Sequence[WriteCall],
        spilled: Spilled | None,
    ) -> None:
        waiting = sum([call.reply_to is not None for call in calls])
        self._proposed[index] = ProposedEntry(term, time_ns, now_ns, list(calls), waiting, spilled)
        self.count += waiting

    def take_proposed(self, index: LogIndex, term: Term) -> ProposedEntry | None:
        """Remove and return the calls of the entry that is being applied, if this node proposed it."""
        entry = self._proposed.pop(index, None)
        if entry is None:
            return None
        # A deposed leader keeps only committed entries here, so the terms must match.
        assert entry.term == term, f"index {index} was proposed in term {entry.term} and committed in {term}"
        self.count -= entry.waiting
        return entry

    def proposed_calls(self, index: LogIndex) -> Sequence[WriteCall]:
        """Return the calls in an entry that is not applied yet, or none if this node has not proposed it."""
        entry = self._proposed.get(index)
        return () if entry is None else entry.calls

    def count_rows_kept(self) -> int:
        """Return how many rows of history files were read ahead for the proposed writes."""
        calls = [call for entry in self._proposed.values() for call in entry.calls]
        return sum([len(call.looked_up.transfers) for call in calls if call.looked_up is not None])

    def put_back(self, index: LogIndex, entry: ProposedEntry) -> None:
        """Undo `take_proposed`, because the entry cannot be applied yet."""
        self._proposed[index] = entry
        self.count += entry.waiting

    def take_unresolved(self, committed: Iterable[Entry]) -> list[ReplyTo]:
        """Give up the proposed writes after this node has lost its leadership, and return where to send their answers.

        The node may never learn their outcomes. The exception is the writes in `committed`, the entries that are
        committed but not applied yet. Those writes keep waiting, because their outcomes will soon be known.
        """
        kept: dict[LogIndex, ProposedEntry] = {}
        for entry in committed:
            ours = self._proposed.get(entry.index)
            if ours is not None and ours.term == entry.term:
                kept[entry.index] = self._proposed.pop(entry.index)
        calls = [call for given_up in self._proposed.values() for call in given_up.calls]
        lost = [call.reply_to for call in calls if call.reply_to is not None]
        self._proposed = kept
        self.count -= len(lost)
        return lost

    def expire_queued(self, now_ns: int) -> list[ReplyTo]:
        expired = [call.reply_to for call in self.queued if call.deadline_ns <= now_ns]
        if expired:
            self.queued = [call for call in self.queued if call.deadline_ns > now_ns]
            self.queued_bytes = sum(len(call.raw) for call in self.queued)
            self.queued_calls = sum(call.calls for call in self.queued)
            self.count -= len(expired)
        return expired

    def expire_proposed(self, now_ns: int) -> list[ReplyTo]:
        expired: list[ReplyTo] = []
        for entry in self._proposed.values():
            for at, call in enumerate(entry.calls):
                if call.deadline_ns <= now_ns and call.reply_to is not None:
                    expired.append(call.reply_to)
                    entry.calls[at] = attrs.evolve(call, reply_to=None)
                    entry.waiting -= 1
        self.count -= len(expired)
        return expired


def split_into_entries(calls: Sequence[WriteCall], bytes_max: int) -> Iterator[Sequence[WriteCall]]:
    """Split calls into batches of at most `bytes_max` raw bytes. A larger call is a batch of its own.

    A batch has at most as many legs as one call may have, because legs are small but take long to apply.

    A `CreateAccount` that follows a transfer begins a new batch, because the change feed lists an entry's account
    openings before its transfers (K21), and would otherwise show the two in the wrong order.
    """
    start = size = legs = 0
    for at, call in enumerate(calls):
        opens_late = isinstance(call.command, CreateAccount) and not isinstance(calls[at - 1].command, CreateAccount)
        own_legs = call.command.leg_count if isinstance(call.command, SubmitTransactions) else 0
        if size and (opens_late or size + len(call.raw) > bytes_max or legs + own_legs > BATCH_LEGS_MAX):
            yield calls[start:at]
            start, size, legs = at, 0, 0
        size += len(call.raw)
        legs += own_legs
    if start < len(calls):
        yield calls[start:] if start else calls

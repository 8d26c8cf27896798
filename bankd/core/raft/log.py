"""Hold the log in memory, and track how far it is written, durable, committed and delivered.

    base ............ delivered ...... commit ................ last
                                stable ........ written ...... last

`written_index` is the last entry handed to the disk, `stable_index` the last one that is durable, and `delivered_index`
the last one handed out to be applied. The two rows are independent. A follower can learn that an entry is committed
before its own copy is durable, because a quorum of other nodes has it.

The log decides nothing: `replication` and `follower` decide what is appended and committed. Terms never decrease along
the log, so a term is found by bisection.

The log starts after a base: index 0 of term 0, or the last entry that was dropped after a snapshot covered it.

Source: paper 5.3 and figure 2; thesis 10.2.1 for writing to disk in parallel.
"""

from bisect import bisect_right
from collections.abc import Sequence
from typing import Final

from bankd.core.raft.messages import Entry, SnapshotRef
from bankd.types import LogIndex, Term

ENTRY_OVERHEAD_BYTES: Final = 24  # added to the size of the body wherever entries are limited in bytes


def _term_of(entry: Entry) -> Term:
    return entry.term


class RaftLog:
    """The entries after the base, in index order.

    Invariant: the entry at list position i has index base_index + 1 + i; terms never decrease.
    Invariant: base_index <= delivered_index <= commit_index <= last_index.
    Invariant: base_index <= stable_index <= written_index <= last_index.
    Invariant: commit_index never decreases, and no entry up to it is ever replaced.
    """

    __slots__ = (
        "_base_term",
        "_entries",
        "base_index",
        "commit_index",
        "delivered_index",
        "last_index",
        "stable_index",
        "written_index",
    )

    def __init__(
        self,
        entries: Sequence[Entry] = (),
        *,
        base_index: LogIndex = LogIndex(0),
        base_term: Term = Term(0),
        commit_index: LogIndex = LogIndex(0),
    ) -> None:
        """Start with durable entries. The caller has applied those up to `commit_index`."""
        self._base_term = base_term
        self._entries = list(entries)
        self.base_index = base_index
        self.last_index = LogIndex(base_index + len(self._entries))
        self.stable_index = self.last_index
        self.written_index = self.last_index
        self.commit_index = max(commit_index, base_index)
        self.delivered_index = self.commit_index
        assert self.commit_index <= self.last_index, f"commit {commit_index} beyond the log's end {self.last_index}"
        self._check_order()

    def _check_order(self) -> None:
        term = self._base_term
        for index, entry in enumerate(self._entries, self.base_index + 1):
            assert entry.index == index, f"found entry {entry.index} instead of {index}"
            assert entry.term >= term, f"entry {index}: term {entry.term} after term {term}"
            term = entry.term

    @property
    def last_term(self) -> Term:
        return self._entries[-1].term if self._entries else self._base_term

    def term_at(self, index: LogIndex) -> Term:
        """Return the term of the entry at `index`, which must be the base or an entry of the log."""
        if index == self.base_index:
            return self._base_term
        assert self.base_index < index <= self.last_index, f"no entry {index} in {self.base_index}..{self.last_index}"
        return self._entries[index - self.base_index - 1].term

    def matches(self, index: LogIndex, term: Term) -> bool:
        """Return whether the log has this term at `index` (paper 5.3, consistency check). Accepts any index."""
        return self.base_index <= index <= self.last_index and self.term_at(index) == term

    def is_up_to_date(self, last_index: LogIndex, last_term: Term) -> bool:
        """Return whether a log that ends in (last_index, last_term) is at least as up to date (paper 5.4.1)."""
        return (last_term, last_index) >= (self.last_term, self.last_index)

    def find_conflict_by_term(self, index: LogIndex, term: Term) -> LogIndex:
        """Return the last index up to `index` whose term is at most `term`.

        A log that has `term` at `index` cannot match this one after the returned index, because the terms here are
        newer. So one answer skips all the terms between (paper 5.3, last paragraphs).
        """
        if index <= self.base_index:
            return index
        entry_count = min(index, self.last_index) - self.base_index
        return LogIndex(self.base_index + bisect_right(self._entries, term, 0, entry_count, key=_term_of))

    def slice(self, first_index: LogIndex, bytes_max: int) -> tuple[tuple[Entry, ...], int]:
        """Return the entries from `first_index` on, at least one and as many as fit in `bytes_max`, and their size."""
        entries = self._entries
        first = end = first_index - self.base_index - 1
        size_bytes = 0
        while end < len(entries):
            entry_bytes = len(entries[end].body) + ENTRY_OVERHEAD_BYTES
            if end > first and size_bytes + entry_bytes > bytes_max:
                break
            size_bytes += entry_bytes
            end += 1
        return tuple(entries[first:end]), size_bytes

    def bytes_between(self, after: LogIndex, to: LogIndex) -> int:
        """Return the size of the entries with after < index <= to."""
        entries = self._entries[after - self.base_index : to - self.base_index]
        return sum([len(entry.body) for entry in entries]) + ENTRY_OVERHEAD_BYTES * len(entries)

    def append(self, entry: Entry) -> None:
        """Append one entry."""
        assert entry.index == self.last_index + 1, f"entry {entry.index} cannot follow {self.last_index}"
        self._entries.append(entry)
        self.last_index = entry.index

    def merge(self, entries: Sequence[Entry]) -> LogIndex | None:
        """Make the log contain `entries`. Return the first index at which other entries were replaced, or None.

        The caller has checked that the log matches just before the first entry, and that this is at or after the
        commit index. Entries that the log has already stay, with all that follows them: a late, old append must not
        shorten the log.
        """
        for offset, entry in enumerate(entries):
            if self.matches(entry.index, entry.term):
                continue
            replaced_from = entry.index if entry.index <= self.last_index else None
            if replaced_from is not None:
                self._truncate(replaced_from)
            self._entries.extend(entries[offset:])
            self.last_index = entries[-1].index
            return replaced_from
        return None

    def _truncate(self, from_index: LogIndex) -> None:
        assert from_index > self.commit_index, f"truncate {from_index} at or below commit {self.commit_index}"
        del self._entries[from_index - self.base_index - 1 :]
        self.last_index = LogIndex(from_index - 1)
        self.written_index = min(self.written_index, self.last_index)
        self.stable_index = min(self.stable_index, self.last_index)

    def compact(self, index: LogIndex) -> None:
        """Drop the entries up to `index`, which a durable snapshot covers. An index below the base changes nothing."""
        assert index <= min(self.delivered_index, self.stable_index), f"entry {index} is not applied and durable yet"
        if index > self.base_index:
            self._base_term = self.term_at(index)
            del self._entries[: index - self.base_index]
            self.base_index = index

    def restart(self, index: LogIndex, term: Term) -> None:
        """Drop every entry, and continue after a durable snapshot that ends at `index`."""
        assert index > self.commit_index, f"snapshot {index} at or below commit {self.commit_index}"
        self._entries.clear()
        self._base_term = term
        self.base_index = self.last_index = index
        self.stable_index = self.written_index = index
        self.commit_index = self.delivered_index = index

    def take_unwritten(self) -> tuple[Entry, ...]:
        """Return the entries that were not handed to the disk yet, and count them as written."""
        entries = tuple(self._entries[self.written_index - self.base_index :])
        self.written_index = self.last_index
        return entries

    def stable_to(self, index: LogIndex) -> bool:
        """Note that the log is durable up to `index`. Return whether that changed anything."""
        assert index <= self.written_index, f"stable {index} beyond what was written, {self.written_index}"
        if index <= self.stable_index:
            return False
        self.stable_index = index
        return True

    def commit_to(self, index: LogIndex) -> None:
        """Raise the commit index. A lower index changes nothing."""
        assert index <= self.last_index, f"commit {index} beyond the log's end {self.last_index}"
        if index > self.commit_index:
            self.commit_index = index

    def take_committed(self) -> tuple[Entry, ...]:
        """Return the committed entries that were not delivered yet, and count them as delivered."""
        base = self.base_index
        entries = tuple(self._entries[self.delivered_index - base : self.commit_index - base])
        self.delivered_index = self.commit_index
        return entries


def log_after(snapshot: SnapshotRef | None, entries: Sequence[Entry], commit_index: LogIndex) -> RaftLog:
    """Return the log as it was on disk, after `snapshot` if there is one.

    If the entries begin before the end of the snapshot, the first of them becomes the base.
    """
    if snapshot is None:
        return RaftLog(entries, commit_index=commit_index)
    if entries and entries[0].index <= snapshot.index <= entries[-1].index:
        base, after = (entries[0].index, entries[0].term), entries[1:]
    else:
        base, after = (snapshot.index, snapshot.term), entries
    return RaftLog(after, base_index=base[0], base_term=base[1], commit_index=max(commit_index, snapshot.index))

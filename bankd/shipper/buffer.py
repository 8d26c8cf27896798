"""Hold the log entries that were read from the bank, until they are in the archive.

A node keeps only a short log. So the shipper keeps reading while an upload is slow or the store is down, up to
BYTES_MAX.

A `LogPage` is one response of the bank: some entries, and a description of its newest state. A `Point` is the state
after one entry. It has these attributes, among others:

- `digest` is the ledger's running hash.
- `last_write` is the digest after the last client write. The constructor takes it as `write_digest`.
- `stamp` is a fingerprint of that write, or of an earlier write if `stamp.is_last` is false.
- `seen_ns` is a time such that the state includes every write that was acknowledged before it.
- `write_seen_ns` is when the shipper first read the last write.

Invariant: the entries follow `stored` without a gap, and end at `end`.
"""

from collections.abc import Sequence
from typing import Final

import attrs

from bankd.core.ledger.queries import LogPage
from bankd.core.raft.messages import EntryType
from bankd.storage.archive.objects import Point
from bankd.wire.entries import has_command, time_of_batch

BYTES_MAX: Final = 128 << 20  # some ten seconds of batches at full speed, or an hour of 100 transfers a second
OBJECT_BYTES: Final = 8 << 20  # Once this much is buffered, it is uploaded without waiting for the interval.
ENTRY_BYTES: Final = 150  # the memory of an entry besides its body


@attrs.frozen
class EntryRange:
    """Consecutive entries, as columns, and the state after the last one."""

    end: Point
    terms: Sequence[int]
    types: Sequence[int]
    bodies: Sequence[bytes]
    digests: Sequence[bytes]

    @property
    def size_bytes(self) -> int:
        return sum(map(len, self.bodies)) + ENTRY_BYTES * len(self.bodies)

    def after(self, index: int) -> "EntryRange":
        """Return the entries after this log index."""
        first = max(len(self.bodies) - (self.end.index - index), 0)
        return EntryRange(self.end, self.terms[first:], self.types[first:], self.bodies[first:], self.digests[first:])


def last_write_after(before: Point, page: LogPage) -> bytes:
    """Return `Point.last_write` after the entries of a page.

    `before` is the state before the page, and `page.write_index` is the index of the bank's newest client write. If
    that write is in the page, its digest is the result. If it is before the page, `before.last_write` still holds.

    If the index is beyond the page, or is 0 (unknown), the page does not show which commands wrote something and which
    only repeated a request. Then the last entry with a command counts as the last write.
    """
    # The number of entries at the start of the page that may be client writes. Search them backwards.
    may_have_written = min((page.write_index or page.applied_index) - before.index, len(page.bodies))
    for offset in reversed(range(may_have_written)):
        if has_command(page.types[offset], page.bodies[offset]):
            return page.digests[offset]
    return before.last_write


def newest_point(page: LogPage, asked_ns: int, last_write: bytes, before: Point) -> Point:
    """Return the bank's newest state, as reported in `page`.

    The read is linearizable, so this state includes every write that was acknowledged before `asked_ns`.

    `last_write` becomes the result's `last_write`. `before` is an earlier state. If it has the same last write, the
    bank was idle, so the result keeps what `before` knows about that write: its stamp, and when it was first seen.
    """
    is_idle = last_write == before.last_write
    stamp = before.stamp
    is_stamp_current = is_idle and stamp and stamp.is_last
    if not is_stamp_current:
        # If the page has no stamp, keep the old one, but with `is_last` cleared.
        stamp = page.stamp or before.earlier_stamp
    write_seen_ns = before.write_seen_ns if is_idle and before.write_seen_ns else asked_ns
    return Point(
        index=page.applied_index,
        digest=page.digest,
        time_ns=page.time_ns,
        seen_ns=asked_ns,
        rows=page.rows,
        write_digest=last_write,
        stamp=stamp,
        write_seen_ns=write_seen_ns,
    )


class Buffer:
    """The entries that are waiting to be uploaded, in one `EntryRange` for each page that was read."""

    def __init__(self, stored: Point) -> None:
        self.stored = stored  # the state at the end of the archived log
        self.size_bytes = 0
        self._ranges: list[EntryRange] = []
        self._ahead: Point | None = None  # a newest state that the bank has reported, and the buffer has not reached

    @property
    def end(self) -> Point:
        return self._ranges[-1].end if self._ranges else self.stored

    @property
    def is_full(self) -> bool:
        return self.size_bytes >= BYTES_MAX

    def add(self, page: LogPage, asked_ns: int) -> None:
        """Add the page that follows `end`. One without entries shows that `end` is still the newest state."""
        assert page.digest_before == self.end.digest, "a page of another history"
        end = self._end_of(page, asked_ns)
        if page.bodies:
            self._ranges.append(EntryRange(end, page.terms, page.types, page.bodies, page.digests))
            self.size_bytes += self._ranges[-1].size_bytes
        elif self._ranges:
            self._ranges[-1] = attrs.evolve(self._ranges[-1], end=end)
        else:
            self.stored = end

    def _end_of(self, page: LogPage, asked_ns: int) -> Point:
        """Return the state after the page's last entry. `asked_ns` is the time at which the page was requested."""
        before = self.end
        last_write = last_write_after(self.end, page)
        newest = newest_point(page, asked_ns, last_write, before)
        index = before.index + len(page.bodies)
        if index == newest.index:
            self._ahead = None
            return attrs.evolve(newest, time_ns=max(newest.time_ns, before.time_ns))
        # The page ends before the bank's newest state, and under load every page may. `seen_ns` must still advance, or
        # the backup would seem to be stuck. Suppose that at 12:00 a page ends at index 100, and reports that the bank
        # is at 150. `_ahead` remembers that report. The first page that reaches index 150 has every write from before
        # 12:00, so it takes its `seen_ns` and `rows` from `_ahead`. The report in that page becomes the next `_ahead`.
        passed = before
        if self._ahead is None or self._ahead.index <= index:
            passed = self._ahead or before
            self._ahead = newest
        writes = [body for kind, body in zip(page.types, page.bodies, strict=True) if kind == EntryType.COMMANDS]
        time_ns = time_of_batch(writes[-1]) if writes else before.time_ns
        # The bank's stamp is that of its newest write, so it does not apply if that write lies beyond this page.
        stamp = newest.stamp if page.write_index <= index else before.earlier_stamp
        return Point(
            index=index,
            digest=page.digests[-1],
            time_ns=time_ns,
            seen_ns=passed.seen_ns,
            rows=passed.rows,
            write_digest=last_write,
            stamp=stamp,
            write_seen_ns=asked_ns,
        )

    def next_object(self) -> EntryRange:
        """Return the oldest entries, as many as belong into one log object. They stay in the buffer."""
        ranges, size_bytes = [], 0
        for entries in self._ranges:
            ranges.append(entries)
            size_bytes += entries.size_bytes
            if size_bytes >= OBJECT_BYTES:
                break
        return EntryRange(
            ranges[-1].end,
            [term for entries in ranges for term in entries.terms],
            [kind for entries in ranges for kind in entries.types],
            [body for entries in ranges for body in entries.bodies],
            [digest for entries in ranges for digest in entries.digests],
        )

    def digest_at(self, index: int) -> bytes | None:
        """Return the digest after an entry that follows `stored`, or None if it has not been read yet."""
        assert index > self.stored.index, f"entry {index} has left the buffer"
        # The subscript is negative, and counts from the end of the range: -1 is the entry at `entries.end.index`.
        return next(
            (entries.digests[index - entries.end.index - 1] for entries in self._ranges if index <= entries.end.index),
            None,
        )

    def drop_through(self, end: Point) -> None:
        """Forget the entries up to this state, because the archive has them."""
        assert self.digest_at(end.index) == end.digest, "an object of another history"
        self.stored = next((entries.end for entries in self._ranges if entries.end.index == end.index), end)
        self._ranges = [entries.after(end.index) for entries in self._ranges if entries.end.index > end.index]
        self.size_bytes = sum(entries.size_bytes for entries in self._ranges)

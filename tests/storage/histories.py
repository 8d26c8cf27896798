"""Logs with a known history, for tests: the batches that were written, and the state after each."""

from itertools import count
from pathlib import Path

import attrs

from bankd.core.raft.messages import Entry, EntryType, HardState
from bankd.simulator.world.disk import SimDisk
from bankd.simulator.world.random import Stream
from bankd.storage.data_dir import DataDir
from bankd.storage.files.identity import Identity
from bankd.storage.log.records import Base
from bankd.storage.log.wal import Wal, WalOptions

IDENTITY = Identity("main", 7, "n1", 0xABCDEF)
DIRECTORY = Path("wal")  # on a SimDisk


def new_disk(seed=7):
    return SimDisk(Stream(seed, "disk"))


def segments(disk):
    """Return what the segments hold, in their order."""
    return {path: content for path, content in sorted(disk.copy().items()) if path.suffix == ".wal"}


class LoggedDisk(SimDisk):
    """A disk that remembers its operations, as "pwrite META"."""

    def __init__(self):
        super().__init__(Stream(7, "disk"))
        self.log = []

    def operate(self, operation, path, *, takes_room=False):
        self.log.append(f"{operation} {path.name or path}")
        super().operate(operation, path, takes_room=takes_room)


def tiny(*, segment_bytes=4096, short_segment_bytes=2048, first_nonce=0x1111):
    """Return options under which a handful of batches fills a segment, with predictable nonces."""
    nonces = count(first_nonce)
    return WalOptions(
        segment_bytes=segment_bytes, short_segment_bytes=short_segment_bytes, new_nonce=lambda: next(nonces)
    )


def entry(index, term=1, body=None):
    return Entry(index, term, EntryType.COMMANDS, body if body is not None else b"e%d.%d" % (index, term))


def append(*entries):
    return [(None, entries)]


def vote(term, voted_for=None):
    return [(HardState(term, voted_for if voted_for else None), ())]


@attrs.frozen
class State:
    """The state after some batches, computed naively."""

    hard_state: HardState = attrs.field(factory=HardState)
    entries: tuple[Entry, ...] = ()
    base_index: int = 0

    def after(self, batch):
        state = self
        for voted, appended in batch:
            state = attrs.evolve(state, hard_state=voted or state.hard_state)
            for new in appended:
                state = state.with_next(new)
        return state

    def with_next(self, new):
        if isinstance(new, Base):
            return State(self.hard_state, (), new.index)
        return attrs.evolve(self, entries=(*self.entries[: new.index - 1 - self.base_index], new))

    def compacted(self, index):
        """The same without the entries that a snapshot of that index covers."""
        dropped = max(0, index - self.base_index)
        return State(self.hard_state, self.entries[dropped:], max(self.base_index, index))


def states(history, before=None):
    """Return the state after no batch, after the first, after the first two ..."""
    found = [before or State()]
    for batch in history:
        found.append(found[-1].after(batch))
    return found


def recovered_state(recovered):
    return State(recovered.hard_state, recovered.entries, recovered.base_index)


def write_history(disk, directory, history, options):
    """Make a log that holds `history`, one batch after the other, all durable."""
    disk.mkdir(directory)
    Wal.create(disk, directory, IDENTITY, options)
    disk.fsync_dir(directory.parent)
    append_history(disk, directory, history, options)


def append_history(disk, directory, history, options):
    wal, _ = Wal.open(disk, directory, IDENTITY, options)
    write_all(wal, history)
    wal.close()


def write_all(wal, history):
    for batch in history:
        wal.write(batch)
        wal.sync()


def open_new(disk, history=(), options=None):
    """Make a log that holds `history`, and open it."""
    write_history(disk, DIRECTORY, history, options or tiny())
    wal, _ = Wal.open(disk, DIRECTORY, IDENTITY, options or tiny())
    return wal


def open_data_dir(path, disk=None, *, node_id="n1", cluster="main", cluster_id=7, directory_id=0xABCDEF, options=None):
    return DataDir.open_or_create(
        path,
        cluster=cluster,
        cluster_id=cluster_id,
        node_id=node_id,
        new_directory_id=lambda: directory_id,
        disk=disk,
        wal_options=options or tiny(),
    )


def flip(data, bit):
    flipped = bytearray(data)
    flipped[bit // 8] ^= 1 << bit % 8
    return bytes(flipped)


def flips(data):
    """Each bit flipped, one at a time."""
    return (flip(data, bit) for bit in range(len(data) * 8))


def flips_and_cuts(data):
    yield from flips(data)
    yield from (data[:size] for size in range(len(data)))


def reopen(disk, directory, options=None, *, covered=0):
    """Open the log as a restarted node would that has a snapshot of index `covered`, and close it."""
    wal, recovered = Wal.open(disk, directory, IDENTITY, options or tiny(), covered)
    wal.close()
    return recovered


def long_history():
    """Votes, appends, conflicts that replace a suffix, bodies of all sizes, zeros by content."""
    return [
        vote(1, "n1"),
        append(entry(1, 1), entry(2, 1), entry(3, 1)),
        append(entry(4, 1, b"")),
        [*vote(2), *append(entry(3, 2), entry(4, 2))],
        append(entry(5, 2, b"x" * 700), entry(6, 2, bytes(1500))),
        vote(4, "n3"),
        append(entry(7, 4, bytes(range(256)) * 3)),
        append(entry(6, 4), entry(7, 4), entry(8, 4)),
    ]


def all_subsets(size):
    for number in range(1 << size):
        yield tuple(bool(number >> bit & 1) for bit in range(size))

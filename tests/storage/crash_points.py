"""Cut power between every two operations on a disk, and check what a restarted node finds.

A *scenario* plays on a `Stage`: it does real calls of storage, each as a step, and every step says what a node must
remember once it is done. The stage takes a *cut* before every operation: the disk as it was, and what a node may
remember that starts from there: what it did before the step in progress, or what it did after it; nothing else. Every
write is done in two pieces, so that there are cuts in the middle of writes.

Of a cut, `crashes` makes disks: as the process left it, if that alone ended; and what power losses keep of what
was not synced: every subset, each also with one sector torn, if these are few; otherwise the extremes and a sample.

The *search* starts a node on each of those disks, by the program's own code. What it remembers must be allowed, and it
must be able to continue: it appends, makes another snapshot, and loses all that is not durable; what it remembered at
its start and did since must be there. A search of depth 2 cuts that as well: start, repair, and further writes.
"""

import hashlib
from contextlib import contextmanager, nullcontext
from functools import cache
from itertools import cycle, islice, product
from pathlib import Path

import attrs

from bankd.core.raft.messages import HardState, SnapshotRef
from bankd.simulator.world.disk import SimDisk, SimFile
from bankd.simulator.world.random import Stream
from bankd.storage.log.records import Base
from bankd.storage.log.wal import Wal, WalOptions
from bankd.storage.replica.start import begin_log_after
from bankd.storage.snapshots.store import SNAPSHOTS_KEPT, SnapshotStore
from tests.storage.histories import IDENTITY, State, append, entry, open_data_dir
from tests.storage.snapshots.samples import header_of, save, stored

DATA_DIR = Path("n1")
TORN = tuple(part for at in (1, 20, 57, 300, 511) for part in (slice(at), slice(at, None)))
PIECE_BYTES = 500  # of a snapshot that is received


# What a node remembers


@attrs.frozen
class Memory:
    """The snapshots that are kept, by index, the newest first; and the log that continues after the older of two.

    A new log that began after the newest continues after that.
    """

    log: State = attrs.field(factory=State)
    snapshots: tuple[int, ...] = ()

    def after(self, batch):
        return attrs.evolve(self, log=self.log.after(batch))

    def with_snapshot(self, index):
        snapshots = (index, *self.snapshots)[:SNAPSHOTS_KEPT]
        return Memory(self.log.compacted(covered_by(snapshots)), snapshots)

    def installed(self, index):
        """The same with a snapshot that the log does not continue. The node learns its term from it."""
        known, term = self.log.hard_state, header_of(index).term
        hard_state = known if known.term >= term else HardState(term)
        return Memory(State(hard_state, (), index), self.with_snapshot(index).snapshots)

    @property
    def next_index(self):
        return self.log.base_index + len(self.log.entries) + 1

    @property
    def last_term(self):
        return max((entry.term for entry in self.log.entries[-1:]), default=header_of(0).term)


def covered_by(snapshots):
    """Return up to where the log may be deleted: one snapshot alone may turn out damaged."""
    return snapshots[SNAPSHOTS_KEPT - 1] if len(snapshots) >= SNAPSHOTS_KEPT else 0


@cache
def noise(index):
    """Return content that stays as large as it is when it is compressed: a snapshot of four sectors."""
    return [b"".join(hashlib.blake2b(b"%d %d %d" % (index, n, m)).digest() for m in range(8)) for n in range(3)]


@attrs.frozen
class Node:
    wal: Wal
    store: SnapshotStore
    memory: Memory  # as it was at the start


def start(disk, options):
    """Start a node, and have it read everything that it has.

    The log continues from the newest snapshot as in a program.
    """
    data_dir = open_data_dir(DATA_DIR, disk, options=options)
    store = SnapshotStore.open(disk, data_dir.snapshot_dir, IDENTITY.cluster_id)
    headers = [verified(store, snapshot) for snapshot in store.snapshots]
    newest = headers[0].index if headers else 0
    wal, recovered = Wal.open(disk, data_dir.wal_dir, IDENTITY, options, newest)
    if headers and not recovered.continues(headers[0].index, headers[0].term):
        recovered = begin_log_after(store.snapshots[0], wal, recovered)
    log = State(recovered.hard_state, recovered.entries, recovered.base_index)
    assert store.damaged == ()
    assert len(disk.listdir(data_dir.snapshot_dir)) == len(headers), "something unfinished is left"
    snapshots = tuple(header.index for header in headers[:SNAPSHOTS_KEPT])
    return Node(wal, store, Memory(log.compacted(covered_by(snapshots)), snapshots))


def verified(store, snapshot):
    """Return the header of a snapshot, having compared all that is in it."""
    reader = store.open_snapshot(snapshot)
    assert reader.header == header_of(snapshot.index)
    assert list(reader.chunks()) == noise(snapshot.index)
    reader.close()
    return reader.header


# The simulated disk


class CutDisk(SimDisk):
    """A disk whose writes are done in two pieces each. It reports every operation before it is done.

    Attributes that a stage sets:
      before: called with the operation that comes next.
      forgets: whether to do nothing when asked for that sync, as if it had not been asked.
    """

    def __init__(self):
        super().__init__(Stream(7, "disk"))
        self.before = ignore
        self.forgets = nothing

    def fork(self):
        fork = CutDisk()
        fork.forgets = self.forgets
        fork.imitate(self)
        return fork

    def operate(self, operation, path, *, takes_room=False):
        self.before(f"{operation} {path.name}")
        super().operate(operation, path, takes_room=takes_room)

    def open(self, path):
        return CutFile(self, path, super().open(path)._inode)

    def create(self, path):
        return CutFile(self, path, super().create(path)._inode)

    def fsync_dir(self, path):
        if not self.forgets(f"fsync_dir {path.name}"):
            super().fsync_dir(path)

    def image(self):
        """Return something equal for disks on which the same will be found, now and after a power loss."""
        read = ((path, bytes(inode.current)) for path, inode in self._names.items())
        kept = ((path, bytes(inode.durable)) for path, inode in self._durable_names.items())
        return frozenset(read), frozenset(kept), tuple(path for change in self._name_changes for path, _ in change)


class CutFile(SimFile):
    _disk: CutDisk

    def pwrite(self, data, offset):
        super().pwrite(data[: len(data) // 2], offset)
        super().pwrite(data, offset)

    def sync(self):
        if not self._disk.forgets(f"sync {self.path.name}"):
            super().sync()


def ignore(operation):
    """Take no cut."""


def nothing(sync):
    return False


@attrs.frozen(eq=False)
class Cut:
    disk: CutDisk
    operation: str  # that comes next
    allowed: tuple[Memory, ...]


class Stage:
    """One node and its disk, and the cuts taken so far."""

    def __init__(self, disk, options, *, allowed=(Memory(),)):
        self.disk = disk
        self.cuts = []
        self.allowed = tuple(allowed)
        self._options = options

    @property
    def memory(self):
        """What the node remembers between steps."""
        (memory,) = self.allowed
        return memory

    @contextmanager
    def cutting(self):
        """Take cuts meanwhile, and a last one at the end."""
        self.disk.before = self._take_cut
        yield
        self.disk.before = ignore
        self._take_cut("the end")

    @contextmanager
    def step(self, after):
        """Have the node remember `after` once this is done."""
        self.allowed = (*self.allowed, after)
        yield
        self.allowed = (after,)

    def start(self):
        self.node = start(self.disk, self._options)
        assert self.node.memory in self.allowed, f"{self.node.memory} is remembered, not one of {self.allowed}"
        self.allowed = (self.node.memory,)

    def append(self, *batches):
        for batch in batches:
            with self.step(self.memory.after(batch)):
                self.node.wal.write(batch)
                self.node.wal.sync()

    def preallocate_next(self):
        for _ in self.node.wal.preallocate_next():
            pass

    def snapshot(self, index):
        with self.step(self.memory.with_snapshot(index)):
            save(self.node.store, index, noise(index))

    def receive(self, index):
        """Receive and seal a leader's snapshot that the log does not continue."""
        data, header = stored(noise(index), index), header_of(index)
        incoming = self.node.store.receive(SnapshotRef(header.index, header.term, len(data), data[-20:-4]))
        with self.step(self.memory.installed(index)):
            for at in range(0, len(data), PIECE_BYTES):
                incoming.write(data[at : at + PIECE_BYTES], at)
            for _ in incoming.chunks():
                pass
            incoming.seal()

    def begin_log_after(self, index):
        self.append([(self.memory.log.hard_state, (Base(index, header_of(index).term),))])

    def prune(self):
        self.node.wal.prune(self.node.store.covered_index)

    def _take_cut(self, operation):
        self.cuts.append(Cut(self.disk.fork(), operation, self.allowed))


# What a crash leaves


def crashes(disk, most):
    """Give about as many as `most` disks that a crash can leave, and say what it kept."""
    yield "the process alone ended", disk.fork()
    for survival in islice(survivals(questions(disk.fork()), most), most):
        lost = disk.fork()
        lost.lose_power(iter(survival).__next__)
        yield f"power was lost and kept {survival}", lost


def questions(disk):
    """How many things a power loss may keep or not. Uses the disk up."""
    asked = 0

    def survives():
        nonlocal asked
        asked += 1
        return False

    disk.lose_power(survives)
    return asked


def survivals(size, most):
    """Give every subset, then every one with a part of one sector; of what is too much for half of `most`, a sample."""
    yield from subsets(size) if 2 << size <= most else extremes(size, most // 2)
    yield from torn_subsets(size) if (len(TORN) * size << size) <= most else torn_samples(size)


def subsets(size):
    return product((False, True), repeat=size)


def extremes(size, most):
    """None and all; if there is room for them, also each alone, and all but each."""
    for others in (False, True):
        yield (others,) * size
        if 2 * size + 2 <= most:
            yield from (with_part((others,) * (size - 1), at, not others) for at in range(size))


def torn_subsets(size):
    for at, part, others in product(range(size), TORN, subsets(max(0, size - 1))):
        yield with_part(others, at, part)


def torn_samples(size):
    """Endless."""
    stream = Stream(size, "torn samples")
    for part in cycle(TORN):
        share = stream.pick((100_000, 500_000, 900_000))
        yield with_part([stream.chance(share) for _ in range(size - 1)], stream.below(size), part)


def with_part(others, at, part):
    return (*others[:at], part, *others[at:])


# Check it


def resume(stage):
    """What a node does after a restart."""
    stage.start()
    stage.append(append(entry(stage.memory.next_index, stage.memory.last_term)))


@attrs.define
class Search:
    """Checks what crashes leave, the same disk only once."""

    options: WalOptions
    crashes: int = 0  # that were different
    found: set[Memory] = attrs.field(factory=set)  # what nodes remembered after them
    _seen: set[object] = attrs.field(factory=set)

    def look(self, cuts, most, *, most_again=0):
        """Look at as many crashes of each cut. `most_again`: of each cut of a node that continues after one of them."""
        for number, cut in enumerate(cuts):
            for kept, disk in crashes(cut.disk, most):
                try:
                    self.look_at(disk, cut.allowed, most_again=most_again)
                except BaseException as error:
                    error.add_note(f"cut {number}, before {cut.operation}: {kept}")
                    raise

    def look_at(self, disk, allowed, *, most_again=0):
        """Look at what is left of a node that may remember one of these."""
        seen = bool(most_again), allowed, disk.image()
        if seen in self._seen:
            return
        self._seen.add(seen)
        self.crashes += 1
        stage = Stage(disk, self.options, allowed=allowed)
        with stage.cutting() if most_again else nullcontext():
            resume(stage)
        self.found.add(stage.node.memory)
        if stage.memory.snapshots:
            stage.snapshot(stage.memory.next_index - 1)
        disk.lose_power(lambda: False)
        stage.start()
        self.look(stage.cuts, most_again)

"""Shippers, banks and a store in one thread, with a seed that decides the order of all requests and their faults.

The shippers, the catalog, pruning and the bytes of the objects are the real ones. A bank is only a chain of digests.
"""

from collections import Counter
from functools import partial
from hashlib import blake2b
from itertools import chain, pairwise
from pathlib import Path
from random import Random
from typing import NamedTuple

import attrs

from bankd.backup.new_cluster import base_index_after
from bankd.core.ledger.queries import FirstAccount, LogPage, Stamp
from bankd.core.ledger.spilled import HistoryFile, RowKind
from bankd.core.raft.messages import EntryType
from bankd.errors import ArchiveUnreachable, BankError, Code, Refusal, Unavailable
from bankd.pb.entry_pb2 import SealedBatch
from bankd.shipper import bases, buffer
from bankd.shipper.core import Shipper
from bankd.shipper.notes import Notes
from bankd.shipper.source import Clocks, State
from bankd.storage.archive import objects
from bankd.storage.archive.catalog import Catalog
from bankd.storage.archive.pruning import plan_prune
from bankd.storage.archive.timelines import Target, choose, forks
from bankd.storage.archive.together import Together
from bankd.storage.replica.jobs import io_step, next_step, run_steps
from bankd.storage.snapshots.format import SnapshotHeader, decode_header, encode_header
from bankd.types import INDEX_STEP
from bankd.wire.entries import encode_batch_head, time_of_batch

S = 10**9
HANG_S_MAX = 10
KEEP_S = 30  # longer than any request hangs
FILE_ENTRIES = 20
PAGE_ENTRIES = 4
REPEAT = (b"a repeat",)  # the commands of an entry that changes the digest, and records nothing


class MemoryStore:
    location = "the store"
    lists_ranges = True

    def __init__(self):
        self.objects = {}
        self.puts = []
        self.cold = set()  # names that a rule of the store has moved to a cold storage class

    def create(self, name, data):
        self.puts.append(name)
        is_new = name not in self.objects
        self.objects.setdefault(name, data)
        return is_new

    def replace(self, name, data):
        assert name.endswith(("/CURRENT", "PROBE", "FORKS", "CHOICE", "BANK")) or name.startswith("files/")
        self.puts.append(name)
        self.objects[name] = data

    def get(self, name, bytes_max=None):
        return self.objects[name][:bytes_max] if name in self.objects else None

    def get_end(self, name, bytes_max):
        return self.objects[name][-bytes_max:] if name in self.objects else None

    def listing(self, folder, after="", until=""):
        prefix = f"{folder}/" if folder else ""
        below = {name.removeprefix(prefix).partition("/")[0] for name in self.objects if name.startswith(prefix)}
        return {name: prefix + name in self.cold for name in sorted(below, reverse=True) if name > after}

    def delete(self, name):
        self.objects.pop(name, None)


class Applied(NamedTuple):
    kind: EntryType
    body: bytes
    digest: bytes
    time_ns: int  # of the last write


def after_entry(before, kind, body):
    if kind is not EntryType.COMMANDS:
        return Applied(kind, body, before.digest, before.time_ns)
    return Applied(kind, body, blake2b(before.digest + body, digest_size=16).digest(), time_of_batch(body))


def is_write(entry):
    return entry.kind is EntryType.COMMANDS and tuple(SealedBatch.FromString(entry.body).commands) not in ((), REPEAT)


class Bank:
    """A `LogSource`. `log` has the state after each index that it ever had. `restored_writes` are older."""

    def __init__(self, world, log, restored_writes=()):
        self.world, self.log, self.restored_writes = world, log, dict(restored_writes)
        self.index = max(log)
        self._first = self.snapshot = self.log_begins = self.digests_begin = min(log)
        self.first_account = FirstAccount("ann", 1, 1)
        self.fetched_files = []
        world.banks.append(self)

    def append(self, kind=EntryType.COMMANDS, commands=(b"",)):
        self.world.now_ns += 1000
        body = encode_batch_head(self.world.now_ns) + SealedBatch(commands=commands).SerializeToString()
        self.log[self.index + 1] = after_entry(self.log[self.index], kind, body)
        self.index += 1

    def take_snapshot(self):
        self.log_begins, self.snapshot = self.snapshot, self.index

    def restart(self):
        self.digests_begin = self.snapshot
        self.append(EntryType.NOOP)

    def copy(self):
        return Bank(self.world, dict(self.log), self.restored_writes)

    def restored(self, index, step):
        writes = {at: self._write_at(at) for at in (*self.restored_writes, *self.log) if at <= index}
        return Bank(self.world, {max(step * INDEX_STEP, base_index_after(index)): self.log[index]}, writes)

    def _write_at(self, index):
        entry = self.log.get(index) if index > self._first else self.restored_writes.get(index)
        return entry if entry and is_write(entry) else None

    def stamp_hash_at(self, index):
        assert index <= self.index
        if self.world.has_damaged_history:
            return None
        return write.time_ns.to_bytes(8, "big") if (write := self._write_at(index)) else b""

    def cluster_name(self):
        return "main"

    def misses_archive(self, has_shipped):
        return False  # A cluster does not wait for its archive.

    def write_index(self):
        indexes = chain(range(self.index, self._first, -1), sorted(self.restored_writes, reverse=True))
        return next(filter(self._write_at, indexes), self._first)

    def read_log(self, after):
        write_index = self.write_index()
        write_digest, stamp = self.log[max(write_index, self.digests_begin)].digest, None
        if self.world.has_stamps and (write := self._write_at(write_index)):
            digest = write.digest if write_index >= self.digests_begin else b""
            stamp = Stamp(write_index, write.time_ns.to_bytes(8, "big"), digest)
        return attrs.evolve(self._page(after), write_index=write_index, write_digest=write_digest, stamp=stamp)

    def _page(self, after):
        head = self.index, self.log[self.index].digest, self.world.now_ns, self.index % INDEX_STEP, self.first_account
        if after > self.index:
            return LogPage(*head)
        before = self.log[after].digest if after >= self.digests_begin else b""
        if not before or after < self.log_begins:
            return LogPage(*head, before, is_compacted=True)
        entries = [self.log[index + 1] for index in range(after, min(after + PAGE_ENTRIES, self.index))]
        kinds, bodies, digests = ([entry[column] for entry in entries] for column in range(3))
        return LogPage(*head, before, False, [1] * len(entries), kinds, bodies, digests)

    def state(self, at_least):
        if self.snapshot < at_least:
            self.take_snapshot()
        ends, last = range(min(self.log), self.snapshot, FILE_ENTRIES), self.log[self.snapshot]
        files = tuple(HistoryFile(self.log[end].digest, 16, n, RowKind.TRANSFERS) for n, end in enumerate(ends))
        header = SnapshotHeader(1, self.snapshot, 1, last.time_ns, 0, last.digest, b"", 10, files)
        return State(self.snapshot, files, encode_header(header))

    def history_file(self, file, at_least):
        self.fetched_files.append(file)
        return file.content_id


class Address:
    """What a shipper connects to. Another bank may come to answer there."""

    def __init__(self, bank):
        self.bank = bank

    def __getattr__(self, method):
        return lambda *arguments: getattr(self.bank, method)(*arguments)


def new_notes():
    return Notes(objects.Site("the host"))


class Folder(Notes):
    """The files of a folder, and the process that has it open."""

    def __init__(self, bank):
        super().__init__(objects.Site("the host", f"folder-{len(bank.world.banks)}"))
        self.bank, self.shipper, self.paused_jobs = bank, None, []
        self.note = self.synced_position = self.reported = None
        self.is_shipped = False  # by another process
        self.may_yield = False  # It may be refused although it is current: a restore or a person has passed it over.

    def is_running(self):
        return self.is_shipped

    def replacement(self):
        return self.note

    def note_replacement(self, replacement):
        self.note = replacement

    def note_position(self, position):
        if self._position is not None and self._position.timeline != position.timeline:
            self.synced_position = position
        super().note_position(position)

    def progress(self):
        return self.reported

    def lose_power(self):
        self._position, self.reported = self.synced_position, None


class Job:
    def __init__(self, owner, begin, repeats=True):
        self.owner, self.begin, self.repeats = owner, begin, repeats
        self.work = self.step = self.error = None
        self.due_ns = 0


class World:
    def __init__(self, seed=0):
        self.random = Random(seed)
        self.now_ns = 1000 * S
        self.store = MemoryStore()
        self.catalog = Catalog(self.store)
        self.banks, self.jobs, self.warnings = [], [], []
        self.errors = {}  # how the last round of each job has failed
        self.expected_errors = ()  # besides those of faults
        self.fault_rate = 0.0
        self.has_stamps = True  # False: the nodes send none, as up to version 0.8.
        self.has_damaged_history = False  # No bank can look an old write up.
        self.seen = Counter()
        self.bank = Bank(self, {1: Applied(EntryType.CONFIG, b"", bytes(16), 0)})
        self.bank.append()

    def start_shipper(self, source=None, interval_s=1.0, *, notes=None, repair=False):
        clocks = Clocks(lambda: self.now_ns / S, lambda: self.now_ns)
        notes = notes or new_notes()
        shipper = Shipper(
            source or self.bank, self.catalog, clocks, notes, self.warnings.append, interval_s, repair=repair
        )
        self.jobs += [Job(shipper, job) for job in (shipper.read, shipper.ship, shipper.save_base)]
        return shipper

    def kill(self, owner):
        """End its jobs. A request that was on its way may still arrive."""
        for job in [job for job in self.jobs if job.owner is owner]:
            self.jobs.remove(job)
            if job.step is not None and self.fault_rate and self.random.random() < 0.5:
                self._arrive_late(job.step)

    def start_prune(self, keep_s=KEEP_S):
        def prune():
            timelines, _ = yield from self.catalog.survey()
            for deletion in (yield from plan_prune(self.catalog, timelines, int(keep_s * S), self.now_ns)):
                log = [objects.log_name(deletion.timeline, first) for first in deletion.log_objects]
                for name in deletion.first_names + self.random.sample(log, len(log)):
                    yield from io_step(partial(self.store.delete, name))
                    self.seen["deleted"] += 1

        if objects.BANK in self.store.objects and not any(job.owner == "prune" for job in self.jobs):
            self.jobs.append(Job("prune", prune, repeats=False))

    def run(self, seconds, poll_s=0.1):
        end_ns = self.now_ns + int(seconds * S)
        while self.jobs and (job := min(self.jobs, key=lambda job: job.due_ns)).due_ns < end_ns:
            self.now_ns = max(self.now_ns + 1000, job.due_ns)
            job.due_ns = self.now_ns + int(self._advance(job, poll_s) * S)
        self.now_ns = max(self.now_ns, end_ns)

    def _advance(self, job, poll_s):
        """Let a request arrive, or its answer. Return the seconds until the job's next move."""
        if isinstance(job.step, Together) and len(calls := job.step.calls) > 1:
            calls.pop(self.random.randrange(len(calls)))()
            return self._delay_s() / len(calls) / 4
        if job.step is not None:
            self._request(job)
            return self._delay_s()
        job.work, error, job.error = job.work or job.begin(), job.error, None
        try:
            job.step = next_step(job.work, error)
            return self._delay_s()
        except (StopIteration, ArchiveUnreachable, Unavailable, *self.expected_errors) as ended:
            job.work = None
            self.errors[job.begin] = None if isinstance(ended, StopIteration) else ended
            if not job.repeats:
                self.jobs.remove(job)
            return 0 if getattr(ended, "value", False) else poll_s

    def _request(self, job):
        step, job.step = job.step, None
        fault = self.random.choice(["fails", "answer lost", "late"]) if self.random.random() < self.fault_rate else ""
        self.seen[fault] += 1
        if fault == "late":
            self._arrive_late(step)
        elif fault != "fails":
            try:
                step()
            except (ArchiveUnreachable, BankError) as error:  # The store is down, or a node refuses.
                job.error = error
        if fault:
            job.error = self.random.choice([ArchiveUnreachable(fault), Unavailable(Refusal(Code.UNAVAILABLE, "", ""))])

    def _arrive_late(self, step):
        self.jobs.append(job := Job(None, partial(_at_once, step), repeats=False))
        job.due_ns = self.now_ns + self.random.randrange(HANG_S_MAX * S)

    def _delay_s(self):
        hangs = self.random.random() < self.fault_rate / 4
        return self.random.random() * (HANG_S_MAX if hangs else 0.02)

    # What must hold at every moment

    def timelines(self):
        return run_steps(self.catalog.survey())[0] if objects.BANK in self.store.objects else []

    def forked(self):
        return [timeline.number for timeline in forks(self.timelines())]

    def check(self):
        """Each moment that is offered can be replayed, and gives the state that one and the same bank had then."""
        offered = [timeline for timeline in self.timelines() if timeline.bases]
        for timeline in offered:
            assert timeline.damages == ()
            states = self._replay(timeline)
            assert any(self._is_history_of(bank, states, timeline) for bank in self.banks), timeline
        return offered

    def has_newest_state(self, timeline, bank):
        state = self._replay(timeline).get(bank.index)
        return state is not None and state.digest == bank.log[bank.index].digest

    def has_all_writes(self, timeline, bank):
        """Whether the timeline's last state follows from the bank's, through the writes of any banks."""
        steps = [pair for one in self.banks for pair in pairwise(state.digest for state in one.log.values())]
        earlier = {after: before for before, after in steps if after != before}
        digest = timeline.end.digest
        while digest is not None and digest != bank.log[bank.index].digest:
            digest = earlier.get(digest)
        return digest is not None

    def restore(self):
        """Return the index and the digest that a restore of the last moment gives, from the newest base."""
        return self.restore_from(choose(run_steps(self.catalog.survey())[0], Target()))

    def restore_from(self, timeline):
        index, state = self._replay(attrs.evolve(timeline, bases=timeline.bases[-1:]), may_overlap=True).popitem()
        return index, state.digest

    def _replay(self, timeline, *, may_overlap=False):
        """Objects overlap if a second shipper refills a lost one with other bounds. A real replay accepts that."""
        number, index = timeline.number, timeline.bases[0]
        headers = [
            decode_header(self.store.objects[objects.base_name(number, base)], Path(), None)[0]
            for base in timeline.bases
        ]
        states = {index: Applied(None, b"", headers[0].digest, headers[0].time_ns)}
        firsts = run_steps(self.catalog.log_objects(number))
        for first in [first for first in firsts if first <= index + 1][-1:] + [
            one for one in firsts if one > index + 1
        ]:
            name = objects.log_name(number, first)
            summary, entries = objects.decode_log(name, self.store.objects[name])
            if may_overlap and summary.end.index < index:
                continue
            is_next = first <= index + 1 if may_overlap else first == index + 1
            assert is_next or len(states) == 1, f"{name} does not follow {index}"
            if summary.is_seal:  # No bank has had its entry, and it changes no state.
                assert first == firsts[-1], f"an object follows the seal {name}"
                assert (first, summary.end.digest) == (index + 1, states[index].digest)
                break
            for entry in [entry for entry in entries if entry.index > index]:
                states[entry.index], index = after_entry(states[entry.index - 1], entry.type, entry.body), entry.index
            assert summary.end.digest == states[index].digest
        assert (index, states[index].digest) == (timeline.end.index, timeline.end.digest)
        for header in headers:
            assert header.digest == states[header.index].digest
            assert all(objects.history_name(file) in self.store.objects for file in header.files)
        return states

    def _is_history_of(self, bank, states, timeline):
        end = timeline.end
        if any(index not in bank.log or bank.log[index].digest != state.digest for index, state in states.items()):
            return False
        later = [one.time_ns for index, one in bank.log.items() if index > end.index and one.digest != end.digest]
        seen_ns = end.seen_ns if len(self.banks) == 1 else 0  # It may be that of a copy, which was idle at this state.
        return not later or later[0] > max(end.time_ns, seen_ns)


def _at_once(step):
    step()
    yield from ()


def shrink_limits(monkeypatch, base_objects=3):
    monkeypatch.setattr(bases, "BASE_OBJECTS", base_objects)
    monkeypatch.setattr(buffer, "BYTES_MAX", 2000)
    monkeypatch.setattr(buffer, "OBJECT_BYTES", 1000)


def run_seeds(run_history, seeds):
    seen = Counter()
    for seed in seeds:
        try:
            seen += run_history(seed)
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise
    return seen

"""Run a story about banks and their archive, with the real shippers in the simulated world.

A story is a list of steps such as "open a", separated by semicolons or lines. A step ends well, unless it is followed
by "->" and a pattern for the beginning of its outcome. The bank `a` exists at first. A history is written as the names
of the banks that have paid: "aab". The interval is an hour, so only a wait or closing ships a write at once.
"""

import re
from copy import copy
from functools import partial

import attrs
import pytest

from bankd.backup.changes import keep_timeline
from bankd.core.ledger.queries import FirstAccount
from bankd.errors import NodeError
from bankd.shipper.comparison import ArchiveComparison
from bankd.shipper.evidence import compare
from bankd.shipper.notes import Progress, RestoreNote
from bankd.storage.archive import objects
from bankd.storage.archive.objects import Choice, Current, LogSummary, Origin, Point, Site
from bankd.storage.archive.timelines import Target, choose, ends_of, heads, newest_time_ns, origin_times
from bankd.storage.files.framed_file import framed_bytes
from bankd.storage.replica.jobs import run_steps
from tests.shipper.harness import HOUR_S
from tests.shipper.world import REPEAT, Address, Folder, S, World

POLL_S = 0.5


def tell(story):
    teller = Story()
    for step in filter(None, map(str.strip, re.split("[;\n]", story))):
        words, _, expected = step.partition(" -> ")
        verb, *names = words.split()
        outcome = getattr(teller, verb)(*names) or "ok"
        assert re.match(rf"({expected or 'ok'})(?!\w)", outcome), f"{step}, but: {outcome}"
    return teller


def stories(**told):
    return pytest.mark.parametrize("story", told.values(), ids=told)


def described(error):
    return error and f"{type(error).__name__}: {error}"


class Story:
    def __init__(self):
        self.world = world = World()
        world.expected_errors = (NodeError,)
        self.folders, self.noted, self.stalled, self.saved = {}, {}, {}, None
        self.histories = {world.bank.log[world.bank.index].digest: ""}
        self._add("a", Folder(world.bank))

    def _add(self, name, folder):
        folder.site, folder.shipper = Site("host", name), None
        self.folders[name] = folder
        return folder

    def _history(self, bank):
        return self.histories[bank.log[bank.index].digest]

    def _run_until(self, shipper, is_reached, seconds=8):
        """Return why the shipper does not get there, or None if it does."""
        self.world.errors.clear()
        for _ in range(int(seconds / POLL_S)):
            self.world.run(POLL_S, POLL_S)
            if is_reached():
                return None
            if error := self.world.errors.get(shipper.ship):
                return described(error)
        return "it hangs"

    # Programs

    def _start(self, name, **options):
        folder = self.folders[name]
        bank = Address(folder.bank)
        bank.read_log = partial(self._read_log, folder)
        folder.shipper = self.world.start_shipper(bank, HOUR_S, notes=folder, **options)
        return folder.shipper

    def _read_log(self, folder, after):
        """A node reads the note of its folder when a shipper next reads its log."""
        self.noted[folder] = folder.note
        return folder.bank.read_log(after)

    def open(self, name):
        """Open the bank, and let its shipper do all that is due. A folder that is refused stays closed."""
        self.folders[name].bank.restart()
        shipper = self._start(name)
        if refusal := self._run_until(shipper, lambda: shipper.is_prepared):
            self.crash(name)
            return refusal
        return self.idle(2)

    def pay(self, name):
        bank = self.folders[name].bank
        history = self._history(bank) + name
        bank.append()
        self.histories[bank.log[bank.index].digest] = history

    def expire(self, name, commands=()):
        bank = self.folders[name].bank
        history = self._history(bank)
        bank.append(commands=commands)
        self.histories[bank.log[bank.index].digest] = history

    def repeat(self, name):
        self.expire(name, REPEAT)

    def forget(self, name):
        """Let the node drop its log and its old digests, as snapshots and a start do."""
        bank = self.folders[name].bank
        bank.restart()
        bank.take_snapshot()
        bank.restart()

    def compact(self, name):
        """Let the node drop its log, and keep its digests."""
        bank = self.folders[name].bank
        bank.take_snapshot()
        bank.log_begins = bank.snapshot

    def wait(self, name):
        shipper = self.folders[name].shipper
        ticket = shipper.request()
        return self._run_until(shipper, lambda: shipper.answer.ticket >= ticket) or described(shipper.answer.conflict)

    def close(self, name):
        shipper = self.folders[name].shipper
        shipper.finish()
        failure = self._run_until(shipper, lambda: shipper.is_finished)
        self.folders[name].reported = Progress(shipper.covered, failure, self.world.now_ns)
        self.crash(name)
        return failure

    def open_slowly(self, name):
        """Open the bank. Its bases stay on their way until `store_base`."""
        self.folders[name].bank.restart()
        shipper = self._start(name)
        self.stalled[name] = self.world.jobs.pop()
        assert self.stalled[name].begin == shipper.save_base
        return self._run_until(shipper, lambda: shipper.is_prepared) or self.idle(2)

    def store_base(self, name):
        self.world.jobs.append(self.stalled.pop(name))
        self.idle(2)

    def open_and_freeze(self, name):
        """Open the bank, and stop its shipper until `thaw`. It has compared the archive, and begun no timeline."""
        self.folders[name].bank.restart()
        shipper = self._start(name)
        while not shipper.is_prepared:
            self.world.run(0.001)
        self.stalled[name] = [job for job in self.world.jobs if job.owner is shipper]
        self.crash(name)

    def thaw(self, name):
        self.world.jobs += self.stalled.pop(name)
        self.idle(2)

    def hang(self, name):
        """Let the shipper read the log and store bases, but neither ship nor report."""
        self.world.jobs = [job for job in self.world.jobs if job.begin != self.folders[name].shipper.ship]

    def ship(self, name):
        """Begin a wait, which stores the log even if there is no base yet."""
        self.folders[name].shipper.request()
        self.idle(2)

    def crash(self, name):
        self.world.kill(self.folders[name].shipper)

    def run(self, name):
        """Open the bank, pay, and close it."""
        return self.open(name) or self.pay(name) or self.close(name)

    def idle(self, seconds):
        self.world.run(float(seconds), max(POLL_S, float(seconds) / 10))

    # Operators

    def serve(self, name):
        """Make it a cluster, whose shipper has no folder."""
        self.folders[name].site, self.folders[name].restored_point = Site(name), None

    def share(self, name):
        """Let another process ship the folder, too."""
        self.folders[name].is_shipped = True

    def copy(self, name, to):
        """Copy a folder's files. That leaves the note of a refusal in a folder that exists."""
        note = self.folders.get(to, self.folders[name]).note
        other = self._add(to, copy(self.folders[name]))
        other.bank, other.note = other.bank.copy(), note

    def copy_notes(self, name, to):
        self.folders[to].note_position(self.folders[name].position())

    def lose_notes(self, name):
        self.folders[name].lose_power()
        self.folders[name].has_shipped = False

    def restore(self, name, history=None):
        """Restore the last moment, or the named one that has this history."""
        timelines = self.world.timelines()
        end = choose(timelines, Target()).end
        if history is not None:
            end = Point(0, next(digest for digest, known in self.histories.items() if known == history))
        bank, index = next(
            (bank, index) for bank in self.world.banks for index in bank.log if bank.log[index].digest == end.digest
        )
        folder = self._add(name, Folder(bank.restored(index, max(one.generation for one in timelines) + 1)))
        start = attrs.evolve(end, index=folder.bank.index)
        given_up = () if history is None else tuple(head.end.last_write for head in heads(timelines))
        origins, as_of_ns = origin_times(timelines), newest_time_ns(timelines)
        folder.restore_note = RestoreNote(
            start.index, ends_of(timelines), origins, history is None, start, given_up, as_of_ns
        )

    def restore_file(self, name, history=None):
        self.restore(name, history)
        folder = self.folders[name]
        folder.restore_note, state = None, folder.bank.log[folder.bank.index]
        folder.restored_point = Point(folder.bank.index, state.digest, state.time_ns, self.world.now_ns)

    def by_old_release(self, name):
        """Let version 0.8 have restored the folder, which noted no time."""
        self.folders[name].restored_point = None

    def skew(self, name, seconds):
        """Let the clock have been ahead by so much when the folder was restored from its file."""
        restored = self.folders[name].restored_point
        self.folders[name].restored_point = attrs.evolve(restored, seen_ns=restored.seen_ns + int(seconds) * S)

    def as_version_0_8(self):
        """Take the stamps and the times of last writes out of the archive, and send no more stamps."""
        self.no_stamps()
        for name, data in self.world.store.objects.items():
            kind = {"ORIGIN": Origin, "CURRENT": Current}.get(name.rpartition("/")[2], LogSummary)
            if kind is not LogSummary or "/log/" in name:
                value = objects.decode(kind, name, data[: framed_bytes(data)])
                points = {key: one for key, one in attrs.asdict(value, recurse=False).items() if isinstance(one, Point)}
                old = {key: attrs.evolve(point, stamp=None, write_seen_ns=0) for key, point in points.items()}
                self.world.store.objects[name] = objects.encode(attrs.evolve(value, **old)) + data[framed_bytes(data) :]

    def no_stamps(self):
        self.world.has_stamps = False

    def stamps(self):
        self.world.has_stamps = True

    def damage_history(self):
        self.world.has_damaged_history = True

    def replace(self, name):
        """Put another bank into the folder."""
        self.folders[name].bank.first_account = FirstAccount("eve", 1, 1)

    def empty(self, name):
        self.folders[name].bank.first_account = None

    def refill(self, name):
        self.folders[name].bank.first_account = FirstAccount("ann", 1, 1)

    def repair(self, name):
        """Do `backup run --once --new-base`."""
        self._start(name, repair=True)
        return self.close(name)

    def keep(self, name):
        """Keep a folder, or the timeline with this number."""
        if name in self.folders:
            shipper = self._start(name)
            shipper.joiner.is_kept = True
            assert self.close(name) is None
            name = shipper.answer.timeline
        keep_timeline(self.world.catalog, int(name), self.world.now_ns, is_by_folder=True)

    def drop(self, number):
        self.lose(objects.folder_of(int(number)))
        self.world.store.replace(objects.CHOICE, objects.encode(Choice(dropped=(int(number),))))

    # Mishaps of the archive

    def _names(self, pattern):
        names = [name for name in self.world.store.objects if re.search(pattern, name)]
        assert names, f"no object is named {pattern}"
        return names

    def lose(self, pattern=""):
        for name in self._names(pattern):
            self.world.store.delete(name)

    def lose_last(self, pattern):
        self.world.store.delete(max(self._names(pattern)))

    def rot(self, pattern):
        self.world.store.objects |= dict.fromkeys(self._names(pattern), b"rotten")

    def rot_last(self, pattern):
        self.rot(max(self._names(pattern)))

    def save_archive(self):
        self.saved = dict(self.world.store.objects)

    def put_archive_back(self):
        self.world.store.objects = dict(self.saved)

    def move_archive(self):
        self.world.store.location = "another store"

    def unmount(self, name):
        self.lose()
        self.folders[name].missing_mount = lambda: "/mnt"

    # Questions

    def verdicts(self):
        folders, catalog = self.folders.values(), self.world.catalog
        return " ".join(run_steps(compare(one.bank, catalog, one, None)).verdict.name.lower() for one in folders)

    def row(self, name, number):
        return self._ask(name, number, ArchiveComparison.row_of).name

    def fits(self, name, number):
        return "yes" if self._ask(name, number, ArchiveComparison._fits) else "no"

    def can_restore(self, name):
        """Open a folder that must be refused, and return what the error says about a new restore."""
        assert self.open(name).startswith("BankReplaced")
        return "yes" if self.world.errors[self.folders[name].shipper.ship].can_restore else "no"

    def _ask(self, name, number, question):
        folder = self.folders[name]
        comparison = run_steps(compare(folder.bank, self.world.catalog, folder, None))
        (timeline,) = [one for one in comparison.timelines if one.number == int(number)]
        return question(comparison, timeline)

    def reported(self):
        """Return the timelines that FORKS names."""
        return " ".join(map(str, sorted(run_steps(self.world.catalog.marks()).numbers - {0}))) + "."

    def heads(self):
        return " ".join(self.histories[head.end.digest] for head in heads(self.world.timelines())) + "."

    def timelines(self):
        return " ".join(one.origin.reason if one.origin else "lost" for one in self.world.timelines()) + "."

    def sites(self):
        return " ".join(one.site.folder for one in self.world.timelines()) + "."

    def covers(self, name):
        """Return the history that the bank's status calls restorable."""
        covered = self.folders[name].shipper.covered
        return "nothing" if covered is None else f"{self.histories.get(covered.digest, '')}."

    def status(self, name):
        return described(self.folders[name].shipper.joiner.conflict)

    def takes_writes(self, name):
        return "no" if self.noted[self.folders[name]] else None

    def warnings(self):
        warnings, self.world.warnings[:] = "; ".join(self.world.warnings), []
        return warnings or "none"

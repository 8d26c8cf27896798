"""An embedded bank with `backup_wait` in the world of wait_world.py: its folder, its processes and its start code."""

from copy import copy
from functools import partial

from bankd.core.ledger.queries import NO_ENTRIES
from bankd.errors import (
    ArchiveUnreachable,
    BankReplaced,
    Code,
    NodeError,
    Refusal,
    Unavailable,
)
from bankd.storage.archive.objects import Site
from bankd.types import LINEARIZABLE, Stale
from bankd.wire.methods import Method
from bankd.wire.reads import Read
from bankd.wire.requests import Write
from tests.shipper.wait_world import Node, Process, Route, SlowCatalog
from tests.shipper.world import REPEAT, Address, Folder, Job, S

OPEN_S = 5
WRITE = Write(Method.TRANSFER, None, b"")
READ, STALE_READ = Read(None, LINEARIZABLE), Read(None, Stale())


class WaitFolder(Folder):
    is_clean = False  # what the archive's marker says (storage/files/awaited_archive.py)
    has_lost_power = False

    def has_backup_wait(self):
        return True

    def has_no_early_answer(self):
        return self.is_clean

    def note_progress(self, progress):
        self.reported = progress

    def lose_power(self):
        super().lose_power()
        self.is_clean, self.has_lost_power = False, True

    def copy(self):
        other = copy(self)
        other.bank = self.bank.copy()
        other.site = Site("another host", f"folder-{len(self.bank.world.banks)}")
        return other


class FolderNode(Node):
    """Passes the calls of clients through the gate as a node does, and tells the model what they learn."""

    def __init__(self, world, folder):
        folder.bank.restart()
        super().__init__(world, folder.bank)
        self.folder = folder
        self.is_outdated = world.model.is_outdated(world.history_of(self.bank))
        self.write_answers = []  # "ok" or the reason of the refusal
        self.read_note()
        self.gate.switch(is_on=True)

    def read_note(self):
        is_replaced = self.folder.note is not None
        self.gate.set_replaced(Refusal(Code.UNAVAILABLE, BankReplaced.reason, "replaced") if is_replaced else None)

    def confirm(self, call):
        super().confirm(call)
        self.folder.is_clean |= self.gate.is_confirmed

    def pay(self, payment):
        """`payment` is an id and the number of the attempt."""
        self._admit(self.new_call(WRITE, partial(self._on_paid, payment)), partial(self._apply, payment))

    def read(self, request=READ):
        """Return the list that gets the answer."""
        answers = []
        call = self.new_call(request, partial(self._on_read, request, answers))
        self._admit(call, lambda: None)
        return answers

    def read_at_once(self):
        """Read as a thread of the program may, without a call (embedded/inbox.py)."""
        if self.gate.may_show_all:
            self._on_read(READ, [], self.world.history_of(self.bank))

    def _admit(self, call, apply):
        def finish():
            apply()
            history = self.world.history_of(self.bank)
            if self.gate.holds(call, history):
                self.world.seen[f"held {type(call.request).__name__.lower()}"] += 1
            else:
                self.answer(call, history)

        if (refusal := self.gate.check(call.request)) is None:
            self.world.later(self.world.random.random() * 0.01, finish, owner=self)
        else:
            self.answer(call, refusal)

    def _apply(self, payment):
        world = self.world
        assert not self.is_outdated, "an outdated folder has paid"
        if any(payment[0] == earlier[0] for earlier in world.history_of(self.bank)):
            world.seen["repeat"] += 1
            world.append(self.bank, commands=REPEAT)
        else:
            world.model.write(payment)
            world.append(self.bank, payment)

    def _on_paid(self, payment, result):
        is_refused = isinstance(result, Refusal)
        self.write_answers.append(result.reason if is_refused else "ok")
        self.world.seen[self.write_answers[-1]] += 1
        if not is_refused:
            self.world.promise(result)
        elif result.code is not Code.UNKNOWN:
            self.world.model.refuse(payment)
            self.world.seen["outdated folder refuses"] += self.is_outdated
            self.world.seen["outdated folder refuses without its store"] += (
                self.is_outdated and self.world.is_store_down
            )

    def _on_read(self, request, answers, result):
        answers.append(result)
        if request is STALE_READ:
            assert not isinstance(result, Refusal), "a stale read was refused"
        elif not isinstance(result, Refusal):
            assert not self.is_outdated, "an outdated folder has answered a read"
            self.world.promise(result)


class NotesOfProcess:
    """The folder as one process sees it. Unlike a request to the store, a write to a file never follows a kill."""

    def __init__(self, folder):
        self._folder, self.process = folder, None

    def __getattr__(self, name):
        return getattr(self._folder, name)

    def note_replacement(self, replacement):
        if self.process.is_alive:
            self._folder.note_replacement(replacement)


class Instance:
    """A machine. Its first process hosts the node, and the first one that has opened the bank is the active shipper."""

    def __init__(self, world, folder=None):
        self.world, self.folder = world, folder
        self.node, self.processes = None, []
        self._opened = []  # the processes that compete for the shipper lock
        self.is_starting = False
        self.failure = None  # why the last start has failed

    @property
    def is_down(self):
        return self.node is None and not self.is_starting

    def start(self):
        self.is_starting, self.failure = True, None
        self.world.jobs.append(Job(self, self._run_start_code, repeats=False))

    def _run_start_code(self):
        """Do as the code in docs/operate/backup.md does."""
        try:
            try:
                yield from self._restore_and_open()
            except BankReplaced as error:
                if not error.can_restore:
                    raise
                self.world.seen["folder set aside"] += 1
                self.folder = None
                yield from self._restore_and_open()
        except BankReplaced as error:
            self.failure = error
        except NodeError as error:
            raise AssertionError(f"a restore has failed: {error!r}") from error
        self.is_starting = False

    def _restore_and_open(self):
        while self.folder is None:
            yield from self._restore()
        self.node = self._new_node()
        try:
            yield from self._open(self._new_process())
        except BankReplaced:
            self._end_processes()
            raise

    def _restore(self):
        world = self.world
        promised = world.model.promised
        try:
            timelines, _ = yield from SlowCatalog(Route(world, None)).survey(for_last_moment=True)
        except ArchiveUnreachable, Unavailable:
            timelines = None
        world.sleep(world.random.choice([0.1, 0.1, 1]))
        yield None
        if timelines is not None and (restored := world.restore_bank(timelines)) is not None:
            self.folder = WaitFolder(restored[0])
            self.folder.restore_note, self.folder.has_shipped = restored[1], True
            history = world.history_of(self.folder.bank)
            assert history[: len(promised or ())] == (promised or ()), "a restore lacks what was shown before it began"

    def _new_node(self):
        return FolderNode(self.world, self.folder)

    def _new_process(self):
        source, notes = Address(self.folder.bank), NotesOfProcess(self.folder)
        source.read_log = partial(self._read_log, self.folder)
        process = Process(self.world, source, notes, lambda: self.node, lambda: self._opened[:1] == [process])
        notes.process = process
        self.processes.append(process)
        return process

    def _read_log(self, folder, after):
        if after == NO_ENTRIES and self.node is not None:
            self.node.read_note()
        return folder.bank.read_log(after)

    def _open(self, process):
        """Do as `FolderBackup.wait_checked` does."""
        core, health = process.core, process.health
        yield from self._wait(lambda: core.is_prepared or isinstance(health.failure, NodeError), OPEN_S)
        self._require_not_replaced(process)
        self._opened.append(process)
        if core.is_prepared:
            yield from self._wait(lambda: self.node.gate.is_confirmed or self.folder.note, 12 * OPEN_S)
            if self.folder.note is not None:
                yield from self._wait(lambda: isinstance(health.failure, BankReplaced), 2 * OPEN_S)
            self._require_not_replaced(process)

    def _wait(self, is_reached, seconds):
        end_ns = self.world.now_ns + seconds * S
        while not is_reached() and self.world.now_ns < end_ns:
            self.world.sleep(0.05)
            yield None

    def _require_not_replaced(self, process):
        if self.folder.note is not None:
            error, failure = self.folder.note.error_of_folder(self.folder.site.folder), process.health.failure
            error.can_restore = isinstance(failure, BankReplaced) and failure.can_restore
            raise error

    def add_process(self):
        """Open the shared folder in another process, which ends if it is refused."""

        def open_folder():
            try:
                yield from self._open(process)
            except BankReplaced:
                self.world.later(0, partial(self.kill_process, process))

        process = self._new_process()
        self.world.jobs.append(Job(process, open_folder, repeats=False))

    def kill_process(self, process):
        if process not in self.processes:
            return
        if len(self.processes) == 1 or (self.is_starting and process is self.processes[0]):
            self.kill()
            return
        if process is self.processes[0]:  # The next process becomes the host.
            self.node.kill()
            self.node = self._new_node()
        process.kill()
        self.processes.remove(process)
        self._opened = [other for other in self._opened if other is not process]

    def kill(self):
        self.world.kill(self)
        self._end_processes()
        self.is_starting = False

    def _end_processes(self):
        for part in filter(None, [self.node, *self.processes]):
            part.kill()
        self.node, self.processes, self._opened = None, [], []

"""The parts that the histories of `backup_wait` and of a cluster's `wait` add to the world of world.py.

The gate, the shipper's five jobs and its `Health` are the real ones. `Node` stands for the few lines of a node that
call the gate, and `Process` for the threads that run the jobs (shipper/threads.py).
"""

from functools import partial

import attrs

from bankd.errors import ArchiveUnreachable, Code, NodeError, Refusal, Unavailable
from bankd.server.node.replica_driver.backup_gate import BackupGate
from bankd.shipper.core import Shipper
from bankd.shipper.health import Health
from bankd.shipper.notes import Progress, RestoreNote
from bankd.shipper.source import Clocks
from bankd.shipper.waiters import Waiters
from bankd.storage.archive import objects
from bankd.storage.archive.catalog import Catalog
from bankd.storage.archive.objects import Point
from bankd.storage.archive.timelines import Target, choose, ends_of, generation_of, newest_time_ns, origin_times
from bankd.storage.replica.jobs import run_steps
from tests.shipper.wait_model import WaitModel
from tests.shipper.world import HANG_S_MAX, Job, MemoryStore, S, World

POLL_S = 0.2  # between two ticks of a node, and between two rounds of an idle job
CALL_S = 5  # the timeout of a call
NO_ANSWER = Refusal(Code.UNAVAILABLE, "NO_ANSWER", "the node does not answer", retryable=True)


def is_of_probe(name):
    return name.startswith((objects.PROBE, objects.RACES))


class WatchedStore(MemoryStore):
    has_changed = False

    def create(self, name, data):
        self.has_changed |= name not in self.objects and not is_of_probe(name)
        return super().create(name, data)

    def replace(self, name, data):
        self.has_changed |= not is_of_probe(name)
        super().replace(name, data)

    def delete(self, name):
        self.has_changed |= not is_of_probe(name)
        super().delete(name)


class WaitWorld(World):
    """A world whose jobs can sleep. After each change of the archive, it checks a restore against the model."""

    def __init__(self, seed):
        super().__init__(seed)
        self.store = WatchedStore()
        self.store.lists_ranges = seed % 4 < 2
        self.catalog = Catalog(self.store)
        self.expected_errors = (NodeError,)
        self.model = WaitModel()
        self.slow_put_rate = 0.0
        self.last_writer = None  # the process whose log object or ORIGIN the store has taken last
        self.passed_over = set()  # the folders of the timelines whose writes a restore has left out for lack of a base
        self.frozen_until_ns = {}  # by the owner of jobs
        self.job = None  # the one that is moving
        self._sleep_s = self._down_until_ns = 0
        self._restored = None  # the history that a restore gives
        self._histories = {self.bank.log[self.bank.index].digest: ()}

    # Time

    def pass_time(self, seconds):
        self.run(seconds, POLL_S)

    def run_until(self, is_reached, seconds=6 * HANG_S_MAX):
        end_ns = self.now_ns + seconds * S
        while not is_reached() and self.now_ns < end_ns:
            self.pass_time(POLL_S)
        return is_reached()

    def later(self, seconds, action, owner=None):
        self.jobs.append(job := Job(owner, partial(_without_steps, action), repeats=False))
        job.due_ns = self.now_ns + int(seconds * S)

    def repeat(self, action, owner=None):
        self.jobs.append(Job(owner, partial(_without_steps, action)))

    def sleep(self, seconds):
        """Delay the next move of the job that is moving, unless `wake` comes first."""
        self._sleep_s = seconds

    def wake(self, job):
        job.due_ns = min(job.due_ns, self.now_ns)

    def freeze(self, owner, seconds):
        self.frozen_until_ns[owner] = self.now_ns + int(seconds * S)

    def is_frozen(self, owner):
        return self.frozen_until_ns.get(owner, 0) > self.now_ns

    def _advance(self, job, poll_s):
        if self.is_frozen(job.owner):
            return (self.frozen_until_ns[job.owner] - self.now_ns) / S
        self.job, self._sleep_s = job, 0
        pause_s = super()._advance(job, poll_s) + self._sleep_s
        if self.store.has_changed:
            self.check_restore()
        return pause_s

    # Faults

    @property
    def is_store_down(self):
        return self.now_ns < self._down_until_ns

    def take_store_down(self, seconds):
        self._down_until_ns = self.now_ns + int(seconds * S)

    def end_faults(self):
        """Requests that hang, and processes that are frozen, go on within HANG_S_MAX."""
        self.fault_rate = self.slow_put_rate = self._down_until_ns = 0

    # The guarantee

    def promise(self, history):
        self.model.promise(history)
        self.check_restore()

    def check_restore(self):
        if self.store.has_changed:
            self.store.has_changed = False
            self._restored = self.newest_history()
        self.model.check_restore(self._restored)

    # Payments

    def history_of(self, bank):
        return self._histories[bank.log[bank.index].digest]

    def append(self, bank, payment=None, commands=(b"",)):
        """Add an entry to the log. Without a payment, it is a repeat or an expiry."""
        history = self.history_of(bank)
        bank.append(commands=commands)
        self._histories[bank.log[bank.index].digest] = history if payment is None else (*history, payment)

    def history_in(self, timeline):
        return self._histories[self.restore_from(timeline)[1]]

    def newest_history(self):
        """Return what a restore of the newest moment gives, or None before the first base. Raises ArchiveForked."""
        if not any("/base/" in name for name in self.store.objects):
            return None
        timelines, _ = run_steps(self.catalog.survey(for_last_moment=True))
        return self.history_in(choose(timelines, Target()))

    def restore_bank(self, timelines):
        """Finish a restore whose survey has found these timelines, as storage/archive/extract.py does.

        The replay lists the log again, and so may get further than the survey. Return the new bank and its note, or
        None if a prune has deleted the timeline meanwhile.
        """
        surveyed = choose(timelines, Target())
        if not (timeline := run_steps(self.catalog.timeline(surveyed.number))).bases:
            return None
        index, digest = self.restore_from(timeline)
        source = next(bank for bank in self.banks if index in bank.log and bank.log[index].digest == digest)
        indexes = [end.index for one in timelines for end in (one.end, *one.origin.earlier)]
        bank = source.restored(index, generation_of(max(indexes)) + 1)
        last_write = surveyed.end.last_write if digest == surveyed.end.digest else b""
        start = Point(bank.index, digest, source.log[index].time_ns, write_digest=last_write)
        origins, as_of_ns = origin_times(timelines), newest_time_ns(timelines)
        note = RestoreNote(bank.index, ends_of(timelines), origins, True, start, (), as_of_ns)
        self.passed_over |= {objects.folder_of(one.number) for one in timelines if note.could_not_give(one)}
        self.seen["replay beyond the survey"] += digest != surveyed.end.digest
        return bank, note


def _without_steps(action):
    action()
    yield from ()


class Route:
    """The way from one process to the store, which may be down. It counts what becomes of the puts."""

    def __init__(self, world, process):
        self.world, self._process = world, process
        self.location, self.lists_ranges = world.store.location, world.store.lists_ranges

    def __getattr__(self, method):
        def request(*arguments):
            self._require_up()
            return getattr(self.world.store, method)(*arguments)

        return request

    def _require_up(self):
        if self.world.is_store_down:
            raise ArchiveUnreachable("the store is down")

    def create(self, name, data):
        self._require_up()
        world = self.world
        is_created = world.store.create(name, data)
        folder, _, last = name.rpartition("/")
        if folder.endswith("/log"):
            self._count_log_object(name, data, is_created)
        elif is_created and (timeline := folder.removesuffix("/base")) in world.passed_over:
            world.passed_over.remove(timeline)
            is_sealed = any(
                self._is_seal(f"{timeline}/log/{first}") for first in world.store.listing(f"{timeline}/log")
            )
            world.seen[f"late base {'after' if is_sealed else 'before'} the seal"] += 1
        if is_created and (last == "ORIGIN" or (folder.endswith("/log") and not self._is_seal(name))):
            world.last_writer = self._process
        return is_created

    def _count_log_object(self, name, data, is_created):
        seen = self.world.seen
        if objects.decode_summary(name, data).is_seal:
            seen["seal"] += is_created
            seen["seal lost to a put"] += not self._is_seal(name)
        else:
            seen["put lost to a seal"] += self._is_seal(name)
            seen["put of a killed process"] += is_created and not self._process.is_alive

    def _is_seal(self, name):
        return objects.decode_summary(name, self.world.store.objects[name]).is_seal


class SlowCatalog(Catalog):
    """Puts decide each race, so they are slow more often than other requests. A slow one outlives its process."""

    def create(self, name, data):
        world = self.store.world
        slow_rate = world.slow_put_rate * (3 if "/base/" in name else 1)  # A base is large.
        if is_of_probe(name) or world.random.random() >= slow_rate:
            return (yield from super().create(name, data))
        outcomes = []

        def arrive():
            try:
                outcomes.append(self.store.create(name, data))
            except ArchiveUnreachable as error:
                outcomes.append(error)

        delay_s = world.random.random() * world.random.choice([1, HANG_S_MAX])
        world.later(delay_s, arrive)
        while not outcomes:
            world.sleep(max(delay_s, POLL_S))
            delay_s = 0
            yield lambda: None
        if isinstance(outcomes[0], Exception):
            raise outcomes[0]
        return outcomes[0]


@attrs.frozen(eq=False)
class Call:
    """What the gate needs of a `PendingCall`."""

    request: object
    deadline_ns: int
    on_answer: object
    is_background = False


class Node:
    """One start of a node, with its gate. It is the gate's `Ledger`, as far as a node that never follows needs one."""

    is_empty = False
    next_expiry_ns = None

    def __init__(self, world, bank):
        self.world, self.bank = world, bank
        self.first_ticket = world.random.getrandbits(62)
        self.gate = BackupGate(
            first_ticket=self.first_ticket,
            held_reads_max=4,
            shows_problems=True,
            ledger=self,
            now_s=self.monotonic_s,
            wall_ns=lambda: world.now_ns,
            answer=self.answer,
        )
        self.is_alive = True
        self._calls = set()  # those without an answer
        world.repeat(self.tick, owner=self)

    @property
    def applied_index(self):
        return self.bank.index

    def monotonic_s(self):
        return self.world.now_ns / S

    def new_call(self, request, on_answer):
        self._calls.add(call := Call(request, int((self.monotonic_s() + CALL_S) * S), on_answer))
        return call

    def answer(self, call, result):
        assert call in self._calls, "a call has got two answers"
        self._calls.remove(call)
        call.on_answer(result)

    def tick(self):
        self.gate.tick()

    def confirm(self, call):
        self.gate.confirm(call, call.request)

    def kill(self):
        self.is_alive = False
        self.world.kill(self)


class _Asked(Exception):
    pass


class Process:
    """A shipper with its five jobs. `source` is its bank, and `find_node` returns the node that gets its next call."""

    is_requesting = False  # A caller in this process waits for the archive, so it ships even if it is not active.

    def __init__(
        self, world, source, notes, find_node, is_active=lambda: True, *, clocks=None, catalog=None, fetch=None
    ):
        self.world, self.notes, self.is_alive = world, notes, True
        self._find_node, self._is_active = find_node, is_active
        clocks = clocks or Clocks(lambda: world.now_ns / S, lambda: world.now_ns)
        warn = world.warnings.append
        self.core = core = Shipper(source, catalog or SlowCatalog(Route(world, self)), clocks, notes, warn, fetch=fetch)
        if (earlier := notes.progress()) is not None:
            core.restorable = earlier.covered
        self.health = Health(core, world.store.location, 1.0, clocks, warn, warn)
        self._waiters = waiters = Waiters(core, self, clocks, is_active, self.health.problem)
        self._ticket = None  # the node's answer, while `confirm_backup` returns it
        jobs = core.read, core.ship, core.save_base, waiters.poll, waiters.confirm
        self._jobs = [Job(self, partial(self._round, job)) for job in jobs]
        world.jobs += self._jobs

    def kill(self):
        self.is_alive = False
        self.world.kill(self)

    def _round(self, job):
        try:
            has_more = yield from self._work_of(job)
        except (NodeError, Unavailable) as error:
            self.health.note_round(job.__name__, error)
            raise
        self.health.note_round(job.__name__, None)
        if self._is_active():
            self.notes.note_progress(Progress(self.core.covered, None, self.world.now_ns))
        if has_more:
            for idle in [other for other in self._jobs if other.work is None]:
                self.world.wake(idle)
        return has_more

    def _work_of(self, job):
        """Choose as `RunningShipper._run_round` does."""
        core, waiters = self.core, self._waiters
        if job in (waiters.poll, waiters.confirm):
            return self._with_node(job())
        if self._is_active() or self.is_requesting or (waiters.has_tickets and core.is_prepared):
            return job()
        return core.prepare() if job == core.ship and not core.is_prepared else _without_steps(lambda: None)

    def confirm_backup(self, request):
        if self._ticket is None:
            raise _Asked(request)
        ticket, self._ticket = self._ticket, None
        return ticket.number

    def _with_node(self, work):
        """Run a job of `Waiters`. Its step would block, so it runs twice: for its request, and for the answer."""
        try:
            while True:
                step = next(work)
                try:
                    step()
                except _Asked as asked:
                    request = asked.args[0]
                self._ticket = yield from self._call_node(request)
                step()
        except StopIteration as ended:
            return ended.value

    def _call_node(self, request):
        world, job, node, answers = self.world, self.world.job, self._find_node(), []

        def on_answer(result):
            answers.append(result)
            world.wake(job)

        call = node.new_call(request, on_answer)
        yield lambda: node.is_alive and node.confirm(call)
        while not answers and node.is_alive and node.monotonic_s() * S < call.deadline_ns:
            world.sleep(1)
            yield None
        if not answers or isinstance(answers[0], Refusal):
            raise Unavailable(answers[0] if answers else NO_ANSWER)
        return answers[0]

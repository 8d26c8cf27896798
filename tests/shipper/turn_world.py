"""Instances that take turns on one timeline (bankd/shipper/ownership.py), in the world of wait_world.py.

The gate, the shipper, its follower, and the rules of ownership and succession are the real ones. `TurnNode` stands for
a node with its `Standby`, and `TurnInstance` for the code that opens, fetches and closes an embedded bank.
"""

from functools import partial
from typing import NamedTuple

from bankd.core.raft.messages import EntryType
from bankd.core.replica import refusals
from bankd.errors import (
    ArchiveUnreachable,
    BankError,
    BankReplaced,
    Code,
    MomentNotFound,
    NodeError,
    Refusal,
    Unavailable,
)
from bankd.shipper.notes import Position, Tenure
from bankd.shipper.source import Clocks
from bankd.shipper.succession import is_continuable
from bankd.shipper.threads import FINISH_S
from bankd.storage.archive import objects
from bankd.storage.archive.timelines import Target, choose, generation_of, heads
from bankd.storage.replica.jobs import next_step, run_steps
from bankd.values.backup_tickets import Standing
from bankd.values.copies import evolve
from tests.shipper.copy_model import begins_with
from tests.shipper.wait_instances import OPEN_S, READ, WRITE, Instance, NotesOfProcess, WaitFolder
from tests.shipper.wait_world import NO_ANSWER, Node, Process, Route, SlowCatalog, WaitWorld
from tests.shipper.world import REPEAT, Bank, Job, S, after_entry

CANNOT_FOLLOW = Refusal(Code.FAILED_PRECONDITION, "CANNOT_FOLLOW", "")
SHUTTING_DOWN = Refusal(Code.UNAVAILABLE, "SHUTTING_DOWN", "", retryable=True)
STEP_S_MAX = 0.01  # of each step that a call takes in a node


class Payment(NamedTuple):
    id: int
    attempt: int
    hold_s: float = 0  # It places a hold that expires after this time.


class _Made(NamedTuple):
    """Where a digest was first computed, and when the holds that are open then are due."""

    bank: Bank
    index: int
    due_ns: tuple[int, ...] = ()


class TurnWorld(WaitWorld):
    def __init__(self, seed):
        super().__init__(seed)
        self.expected_errors = (NodeError, BankError)
        self._is_fast = self.random.random() < 0.5  # Only with a fast store is a takeover shorter than a lease.
        self.claims = []  # the `Owner` of each claim that the store has taken
        self._made = {self.bank.log[self.bank.index].digest: _Made(self.bank, self.bank.index)}

    def _delay_s(self):
        return super()._delay_s() * (0.2 if self._is_fast else 1)

    # The guarantee

    def show(self, history, known):
        """A client has got an answer with this history. Clients had been shown `known` before it called."""
        assert begins_with(history, known or ()), f"a call shows {history}, after another has shown {known}"
        self.model.promise(history)
        if self._restored is None or self.model.is_outdated(self._restored):
            self.check_archive()

    def check_restore(self):
        """Do nothing, because a replay after each change of the archive takes most of the time. See `show`."""

    def check_archive(self):
        super().check_restore()
        ids = [payment.id for payment in self._restored or ()]
        assert len(ids) == len(set(ids)), f"the archive has a payment twice: {self._restored}"

    # Banks

    def holds_of(self, bank):
        return self._made[bank.log[bank.index].digest].due_ns

    def append(self, bank, payment=None, commands=(b"",)):
        due_ns = [one for one in self.holds_of(bank) if one > self.now_ns]  # Each entry ends the holds that are due.
        if payment is not None and payment.hold_s:
            due_ns.append(self.now_ns + int(payment.hold_s * S))
        super().append(bank, payment, commands)
        self._made[bank.log[bank.index].digest] = _Made(bank, bank.index, tuple(due_ns))

    def fetched_bank(self, head):
        """Return a bank with the index and the state at the end of a timeline, and without a log."""
        source, index, _ = self._made[head.end.digest]
        writes = {at: source._write_at(at) for at in (*source.restored_writes, *source.log) if at <= index}
        return Bank(self, {head.end.index: source.log[index]}, writes)


class TurnNode(Node):
    """One start of a node. It does as node.py and standby.py do, and tells the model what the clients learn."""

    def __init__(self, instance):
        self.instance, self.folder = instance, instance.folder
        super().__init__(instance.world, self.folder.bank)
        self.id = self.world.random.getrandbits(62) or 1
        self.is_passive = self.has_ended_writes = False
        self.queued = self.proposed = 0  # the writes that are on their way into the log
        self._adopted_index = 0
        self._payments = {}  # by call
        self.read_note()
        self.gate.switch(is_on=True)
        if self.folder.position() is None:
            self.bank.restart()
        else:
            self.bank.digests_begin = self.bank.snapshot
            self.gate.set_following(follows=True)

    def monotonic_s(self):
        return self.instance.monotonic_s()

    def read_note(self):
        is_replaced = self.folder.note is not None
        self.gate.set_replaced(Refusal(Code.UNAVAILABLE, BankReplaced.reason, "replaced") if is_replaced else None)

    def tick(self):
        self._expire_holds()
        self.gate.tick()

    def _expire_holds(self):
        if not self.is_passive and (due_ns := self.next_expiry_ns) is not None and due_ns <= self.world.now_ns:
            self.world.append(self.bank, commands=())

    def _soon(self, action, *arguments):
        self.world.later(self.world.random.random() * STEP_S_MAX, partial(action, *arguments), owner=self)

    # For clients. `on_end` gets "ok", or the reason of the refusal.

    def pay(self, payment, on_end=lambda _: None):
        self._soon(self._admit, WRITE, partial(self._on_paid, payment, self.world.model.promised, on_end), payment)

    def read(self, on_end=lambda _: None):
        self._soon(self._admit, READ, partial(self._on_read, self.world.model.promised, on_end), None)

    def read_at_once(self):
        """Read as a thread of the program may, without a call (embedded/inbox.py)."""

        def read():
            if self.gate.may_show_all:
                self.world.seen["read at once"] += 1
                self.world.show(self.world.history_of(self.bank), self.world.model.promised)

        self._soon(read)

    def _on_paid(self, payment, known, on_end, result):
        if not isinstance(result, Refusal):
            assert any(one.id == payment.id for one in result), f"{payment} is acknowledged, and not written"
        elif result.code is not Code.UNKNOWN:
            self.world.model.refuse(payment)
        self._on_read(known, on_end, result)

    def _on_read(self, known, on_end, result):
        outcome = result.reason if isinstance(result, Refusal) else "ok"
        self.world.seen[outcome] += 1
        if outcome == "ok":
            self.world.show(result, known)
        on_end(outcome)

    # The way of a call through the node

    def _admit(self, request, on_answer, payment):
        call = self.new_call(request, on_answer)
        self._payments[call] = payment
        refusal = SHUTTING_DOWN if request is WRITE and self.has_ended_writes else self.gate.check(request)
        if refusal is not None:
            self.answer(call, refusal)
        elif request is READ:
            self._soon(self._read, call, False)
        else:
            self._write(call)

    def _read(self, call, is_checked):
        self._expire_holds()
        self._finish(call, is_checked, "read")

    def _try(self, call):
        if self._is_repeat(call):
            self._finish(call, True, "repeat")
        else:
            self.gate.park(call, is_new_write=True)

    def _finish(self, call, is_checked, kind):
        history = self.world.history_of(self.bank)
        if is_checked and self.gate.follows:
            self.world.seen[f"standby answers a {kind}"] += 1
            self.answer(call, history)
        elif not self.gate.holds(call, history):
            self.answer(call, history)

    def _is_repeat(self, call):
        return any(one.id == self._payments[call].id for one in self.world.history_of(self.bank))

    def _write(self, call):
        if self.gate.follows:
            self.gate.park(call)
        else:
            self.queued += 1
            self._soon(self._propose, call)

    def _propose(self, call):
        self.queued -= 1
        if self.is_passive:
            self.answer(call, refusals.standby())
        else:
            self.proposed += 1
            self._soon(self._apply, call)

    def _apply(self, call):
        self.proposed -= 1
        if self._is_repeat(call):
            self.world.append(self.bank, commands=REPEAT)
        else:
            self.world.model.write(self._payments[call])
            self.world.append(self.bank, self._payments[call])
        self._finish(call, False, "write")

    # For the gate

    @property
    def next_expiry_ns(self):
        return min(self.world.holds_of(self.bank), default=None)

    def is_archived(self, index):
        return self.bank.index + self.proposed <= max(index, self._adopted_index)

    def set_passive(self, *, is_passive):
        self.is_passive = is_passive

    def run(self, call):
        if call.request is READ:
            self._soon(self._read, call, self.gate.follows)
        elif self.gate.follows:
            self._soon(self._try, call)
        else:
            self._write(call)

    # For shippers

    def confirm(self, call):
        if self.world.is_frozen(self):
            self.world.later(0, partial(self.confirm, call), owner=self)
            return
        super().confirm(call)
        self.folder.is_clean |= self.gate.is_confirmed

    def read_log(self, after):
        self.read_note()
        return evolve(
            self.bank.read_log(after), instance=self.id, standing=self.gate.standing, called_ns=self.gate.called_ns
        )

    def follow_archive(self, request):
        bank = self.bank
        is_next = not self.proposed and (bank.index, bank.log[bank.index].digest) == (request.after, request.digest)
        if request.instance != self.id or not is_next:
            self.world.seen["CANNOT_FOLLOW"] += 1
            raise BankError(CANNOT_FOLLOW)
        self.gate.set_following(follows=True)
        for kind, body in zip(request.types, request.bodies, strict=True):
            bank.log[bank.index + 1] = after_entry(bank.log[bank.index], EntryType(kind), body)
            bank.index += 1
        self._adopted_index = bank.index
        return bank.log[bank.index].digest


class Connection:
    """A shipper's `LogSource`: the node that runs in its folder at present."""

    def __init__(self, instance):
        self._instance = instance

    def __getattr__(self, method):
        def call(*arguments):
            node = self._instance.node
            if node is None or node.world.is_frozen(node):
                raise Unavailable(NO_ANSWER)
            return getattr(node if method in ("read_log", "follow_archive") else node.bank, method)(*arguments)

        return call


class TurnRoute(Route):
    def stored_ns(self, name):
        self._require_up()
        return self.world.now_ns

    def _count_log_object(self, name, data, is_created):
        super()._count_log_object(name, data, is_created)
        world = self.world
        summary, entries = objects.decode_log(name, data)
        is_claim = not summary.is_seal and [(one.type, one.body) for one in entries] == [(EntryType.NOOP, b"")]
        if not is_created:
            world.seen["claim lost to a put" if is_claim else "put lost"] += 1
        elif name != max(other for other in world.store.objects if other.startswith(name.rpartition("/")[0])):
            world.seen["claim under a pruned name" if is_claim else "put under a pruned name"] += 1
        elif is_claim:
            world.claims.append(summary.owner)
            world.seen["claim for a write" if summary.owner.wants_to_pay else "claim for a read"] += 1
            world.seen["claim of a killed process"] += not self._process.is_alive


class TurnCatalog(SlowCatalog):
    def create(self, name, data):
        if "/log/" in name:
            self.store.process.instance.before_put()
        return super().create(name, data)


class TurnProcess(Process):
    is_closing = False

    def __init__(self, instance, notes, is_active):
        self.instance, self._outdated_id = instance, None
        route = TurnRoute(instance.world, self)
        route.process = self
        clocks = Clocks(instance.monotonic_s, lambda: instance.world.now_ns)
        super().__init__(
            instance.world, Connection(instance), notes, lambda: instance.node, is_active,
            clocks=clocks, catalog=TurnCatalog(route), fetch=self._ask_for_fetch,
        )  # fmt: skip

    def _ask_for_fetch(self, node_id):
        if self.world.job in self._jobs:  # Unlike a request, this step cannot happen late.
            self._outdated_id = node_id

    def _work_of(self, job):
        work = super()._work_of(job)
        return self._with_fetches(work) if job == self.core.ship else work

    def _with_fetches(self, work):
        """Run a round of `ship`. A fetch is one step that blocks, so its own steps are put in after that step."""
        error = None
        while True:
            try:
                step = next_step(work, error)
            except StopIteration as ended:
                return ended.value
            error = self._outdated_id = None
            try:
                yield step
                if self._outdated_id is not None:
                    yield from self.instance.replace_running_bank(self._outdated_id)
            except (NodeError, BankError) as failure:
                error = failure


class CannotFetch(NodeError):
    pass


class TurnInstance(Instance):
    """A machine. Its monotonic clock may stand still while it is frozen."""

    def __init__(self, world, folder=None):
        super().__init__(world, folder)
        self.on_put = None  # is called once, just before the next put of a log object is sent
        self._slept_ns = 0

    def monotonic_s(self):
        return (self.world.now_ns - self._slept_ns) / S

    @property
    def is_frozen(self):
        return any(map(self.world.is_frozen, [self, self.node, *self.processes]))

    def freeze(self, seconds, *, stops_clock):
        if not self.is_frozen:
            self._slept_ns += int(seconds * S) * stops_clock
            for part in filter(None, [self, self.node, *self.processes]):
                self.world.freeze(part, seconds)

    def before_put(self):
        action, self.on_put = self.on_put, None
        if action is not None:
            action()

    def _new_node(self):
        return TurnNode(self)

    def _new_process(self):
        notes = NotesOfProcess(self.folder)
        process = notes.process = TurnProcess(self, notes, lambda: self._opened[:1] == [process])
        if not self._opened:  # as in `FolderBackup.start`
            self.folder.note_tenure(Tenure(self.folder.tenure().id))
        self.processes.append(process)
        return process

    def kill(self):
        super().kill()
        self.world.frozen_until_ns.pop(self, None)

    # Opening, as embedded/backup.py does it

    def _run_start_code(self):
        try:
            if self.folder is None:
                self.world.seen["start on an empty disk"] += 1
                yield from self._fetch_folder()
            try:
                yield from self._start_and_open()
            except BankReplaced as error:
                if not error.can_restore:
                    raise
                self.world.seen["folder replaced at its opening"] += 1
                yield from self._fetch_folder()
                yield from self._start_and_open()
        except (BankReplaced, CannotFetch) as error:
            self.world.seen["start refused"] += 1
            self.failure = error
        self.is_starting = False

    def _start_and_open(self):
        self.node = self._new_node()
        try:
            yield from self._open(self._new_process())
        except BankReplaced:
            self._end_processes()
            raise

    def _open(self, process):
        core, health = process.core, process.health
        yield from self._wait(lambda: core.is_prepared or isinstance(health.failure, NodeError), OPEN_S)
        self._require_not_replaced(process)
        self._opened.append(process)
        outcomes, end_ns = [], self.world.now_ns + 12 * OPEN_S * S
        while core.is_prepared and not {"ok", BankReplaced.reason} & {*outcomes} and self.world.now_ns < end_ns:
            outcomes.clear()
            self.node.read(outcomes.append)
            yield from self._wait(lambda: outcomes, 1)
        if self.folder.note is not None:
            yield from self._wait(lambda: isinstance(health.failure, BankReplaced), 2 * OPEN_S)
        self._require_not_replaced(process)

    # Fetching, as embedded/fetching.py does it

    def _fetch_folder(self):
        head = None
        while head is None:  # The platform restarts a program that cannot reach its store.
            try:
                head = yield from self._replay_head()
            except ArchiveUnreachable, Unavailable, MomentNotFound:
                self.world.sleep(0.2)
                yield None
        former, self.folder = self.folder, WaitFolder(self.world.fetched_bank(head))
        self.folder.site = (former or self.folder).site
        self.folder.has_shipped, self.folder.synced_position = True, Position.at_end_of(head)
        self.folder.note_position(Position.at_end_of(head))

    def replace_running_bank(self, node_id):
        try:
            head = yield from self._replay_head()
        except CannotFetch:
            return
        if head.generation != generation_of(self.folder.bank.index):
            raise BankReplaced("the archive holds a restored bank")
        while self.world.is_frozen(self.node):
            self.world.sleep(0.2)
            yield None
        if self.node.id == node_id:
            self.world.seen["running bank replaced"] += 1
            self.node.gate.set_following(follows=True)
            self.node.gate.refuse_all(refusals.standby())
            self.node.kill()
            self.folder.bank, self.folder.note = self.world.fetched_bank(head), None
            self.node = self._new_node()

    def _replay_head(self):
        world = self.world
        timelines, _ = yield from SlowCatalog(Route(world, None)).survey(for_last_moment=True, is_brief=True)
        head = choose(timelines, Target())
        if heads(timelines)[-1] is not head or not is_continuable(head):
            raise CannotFetch("the last writer may still be paying")
        world.sleep(world.random.choice([0.1, 0.1, 0.1, 2]))
        yield None
        if head.damages or head.bases[-1] not in run_steps(world.catalog.bases(head.number)):
            raise MomentNotFound("a prune has deleted what the fetch was reading")
        return head

    # Closing, as `FolderBackup.close` does it

    @property
    def is_closing(self):
        return any(process.is_closing for process in self.processes)

    def close(self, process):
        process.is_closing = True
        self.world.jobs.append(Job(process, partial(self._close, process), repeats=False))

    def _close(self, process):
        core, is_active = process.core, self._opened[:1] == [process]
        if is_active:
            core.finish()
            yield from self._wait(lambda: core.is_finished and not core.owes_base, FINISH_S)
        if process is self.processes[0] and (core.is_finished or not is_active):
            node = self.node
            node.has_ended_writes = True
            yield from self._wait(lambda: not (node.queued or node.proposed), FINISH_S)
            if not (node.queued or node.proposed):
                node.gate.closing = Standing.HANDS_OVER if len(self.processes) > 1 else Standing.CLOSED
            process.is_requesting = True
            core.finish()
            yield from self._wait(lambda: core.is_finished, FINISH_S)
            self.world.seen["clean close"] += core.is_finished
        self.world.later(0, partial(self.kill_process, process))

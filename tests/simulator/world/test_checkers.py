"""The checkers find what no replica may do. Each test shows the checkers of an idle cluster a faked turn.

The planted bugs (`tests/faults/planted_bugs`) show what the checkers find in whole runs. Here are the mistakes that no
planted bug makes.
"""

import attrs
import pytest

from bankd.core.ledger.queries import BalanceFound, GetBalance
from bankd.core.raft.messages import (
    AppendRequest,
    AppendResponse,
    Configuration,
    Entry,
    EntryType,
    HardState,
    HeartbeatRequest,
    SnapshotRef,
    SnapshotRequest,
)
from bankd.core.raft.ready import ChunkReceived, Persist, Role, RoleChanged
from bankd.core.replica.effects import Effects, ReadDone, Reply, SnapshotDue
from bankd.core.replica.events import (
    Calls,
    ChangeCall,
    DigestCall,
    ReadCall,
    Received,
    SnapshotReceived,
    SnapshotSealed,
    TransferLeadershipCall,
)
from bankd.errors import LogDamaged
from bankd.simulator.history import records
from bankd.simulator.reference.reads import first_difference
from bankd.simulator.world.checkers import Checkers, Violation
from bankd.simulator.world.cluster import Cluster
from bankd.simulator.world.context import StartupState
from bankd.simulator.world.plans.plan import OLD_VERSION, Move, Open, Operation, Plan, ProductOptions
from bankd.status import DigestReport, LeadershipMoved, MembershipReport
from bankd.storage.log.recovery import Recovered
from bankd.types import LINEARIZABLE, Bounded
from bankd.wire.entries import encode_configuration
from tests.simulator.world.clusters import NODES, A, B, S

SEQ = 10_000  # of writes that no replica made
CALLS = (Open(A, 100, "a"), Open(B, 0, "b"), *(Move((f"t{number}",), (A,), (B,), (1,)) for number in range(20)))
ALL = frozenset(NODES)


class Court:
    """A cluster at rest. `leader` leads `term`, and all have the entries up to `last`, which are committed."""

    def __init__(self, *, snapshot_every=100_000):
        operations = tuple(Operation(S, 0, request) for request in CALLS)
        product = ProductOptions(snapshot_every=snapshot_every)
        plan = Plan(7, NODES, 1, 60 * S, product=product, operations=operations)
        self.cluster, self.checkers = Cluster(plan, None, None), Checkers(plan)
        self.cluster.context.watchers = (self.checkers,)
        for node in self.cluster.nodes.values():
            node.start()
        self.cluster.clients[0].make_next_call()
        self.cluster.context.queue.run_until(5 * S)
        assert self.cluster.clients[0].idle
        self.now_ns = 5 * S
        [self.leader] = [name for name, node in self.cluster.nodes.items() if node.leads]
        self.follower, self.third = (name for name in NODES if name != self.leader)
        self.nodes = self.checkers._cluster.nodes  # what the checkers have recorded
        self.term, self.last = self.nodes[self.leader].leads, self.nodes[self.leader].log.last_index

    def replica(self, name):
        return self.cluster.nodes[name].process.replica

    def show(self, name, *events, **effects):
        """Show the checkers a turn of this node."""
        self.checkers.turned(self.now_ns, name, self.replica(name), events, Effects(**effects))

    def write(self, name, *entries, state=None, send=()):
        """A write, which is durable immediately."""
        self.show(name, persists=(Persist(SEQ, state, entries, send),))
        self.checkers.durable(self.now_ns, name, SEQ)

    def answer(self, call, result):
        self.show(self.leader, Calls((call,)), replies=(Reply(call.reply_to, result),))

    def entry(self, place=1, *, term=0, body=b"", type_=EntryType.NOOP):
        """`place`: after the last entry."""
        return Entry(self.last + place, term or self.term, type_, body)

    def configurations(self, *configurations):
        """The leader changes the members, in one turn."""
        bodies = [encode_configuration(one, {}) for one in configurations]
        self.write(self.leader, *(self.entry(n, body=one, type_=EntryType.CONFIG) for n, one in enumerate(bodies, 1)))

    def snapshot(self, **changes):
        """The leader begins a snapshot."""
        replica = self.replica(self.leader)
        configuration = self.checkers._bank.configuration(self.last)
        commands_bytes = self.checkers._bank.commands_bytes[self.last]
        due = SnapshotDue(self.last, self.term, 0, commands_bytes, configuration, replica.ledger.freeze())
        self.show(self.leader, snapshot_due=attrs.evolve(due, version=OLD_VERSION, **changes))


def elected(term):
    return (RoleChanged(Role.LEADER, term, None, 2, "elected"),)


def of(*voters, outgoing=()):
    return Configuration(frozenset(voters), frozenset(outgoing), version=OLD_VERSION)


def read(mode=LINEARIZABLE):
    return ReadCall("r", GetBalance(A), mode, 99 * S)


ELSEWHERE = SnapshotRef(4, 9, 100, b"elsewhere")
DIGEST = DigestCall("d", 3, 99 * S)
CHANGE = ChangeCall("c", (), frozenset(), is_dry=False, directory_ids={}, deadline_ns=99 * S)
N1, N2, N3 = NODES

WRONG = {
    # Elections, and what nodes say about their disks
    "second leader": ("S2", "led before", lambda c: c.show(c.follower, events=elected(c.term))),
    "no votes": ("S2", "by the durable votes of", lambda c: c.show(c.follower, events=elected(c.term + 1))),
    "not elected": ("S2", "without being elected", lambda c: c.show(c.follower, send_now=(
        HeartbeatRequest(c.third, c.follower, c.term, 1),))),
    "leader that runs given up": ("V1", "whose process runs", lambda c: c.show(c.follower, events=(
        RoleChanged(Role.FOLLOWER, c.term, None, c.last, "leader_ended"),))),
    "term falls": ("S2", "its term falls", lambda c: c.write(c.follower, state=HardState(c.term - 1))),
    "term not written": ("S1", "acknowledges in term", lambda c: c.show(c.follower, send_now=(
        AppendResponse(c.leader, c.follower, c.term + 1, True, 2),))),
    "beyond every append": ("S1", "no append went beyond", lambda c: c.write(c.follower, send=(
        AppendResponse(c.leader, c.follower, c.term, True, c.last + 1),))),
    "said committed": ("S4", "calls entry", lambda c: c.show(c.leader, send_now=(
        AppendRequest(c.follower, c.leader, c.term, c.last, c.term, c.last + 1),))),
    "snapshot not durable": ("S1", "which is not durable here", lambda c: c.show(c.leader, send_now=(
        SnapshotRequest(c.follower, c.leader, c.term, ELSEWHERE),))),
    # Logs
    "committed entry replaced": ("S4", "is committed here", lambda c: c.write(c.follower, c.entry(0))),
    "gap": ("S4", "to a log that ends at", lambda c: c.write(c.follower, c.entry(2))),
    "leader rewrites": ("S4", "and rewrites entry", lambda c: [c.write(c.leader, c.entry()) for _ in range(2)]),
    "one name, two entries": ("S4", "is not the entry of that name", lambda c: [
        c.write(name, c.entry(body=name.encode())) for name in (c.leader, c.follower)]),
    "log begins elsewhere": ("D1", "begins a new log after", lambda c: c.show(c.follower, persists=(
        Persist(SEQ, None, (), (), attrs.evolve(ELSEWHERE, term=c.term)),))),
    # Membership (paper section 6)
    "no joint configuration": ("S2", "both could decide", lambda c: c.configurations(of(N1, N2))),
    "other outgoing voters": ("S2", "both could decide", lambda c: c.configurations(of(N1, N2, outgoing=[N1, N3]))),
    "left for others": ("S2", "both could decide", lambda c: c.configurations(of(N1, N2, outgoing=ALL), of(N1, N3))),
    "change not committed": ("S1", "a change of the members is done", lambda c: c.answer(
        CHANGE, MembershipReport(c.last, (N1, N2), (), is_done=True))),
    # Answers
    "never asked": ("M3", "never asked", lambda c: c.show(c.leader, replies=(Reply("x", LeadershipMoved(N1, 1)),))),
    "another kind": ("M3", "answers ReadCall with", lambda c: c.answer(read(), LeadershipMoved(c.leader, c.term))),
    "balance that never was": ("R1", "it Balance", lambda c: c.answer(read(), ReadDone(BalanceFound(7), c.last))),
    "not applied": ("R1", "having applied", lambda c: c.answer(read(), ReadDone(BalanceFound(80), c.last + 1))),
    "too old": ("R1", "with an age of 9 ms", lambda c: c.answer(
        read(Bounded(5)), ReadDone(BalanceFound(80), c.last, 9))),
    "digest that never was": ("S3", "reports a digest", lambda c: c.answer(DIGEST, DigestReport(c.last, bytes(16), 0))),
    "money from nowhere": ("M1", "an imbalance of 1", lambda c: c.answer(DIGEST, DigestReport(c.last, b"", 1))),
    "no such leader": ("S2", "which no node leads", lambda c: c.answer(
        TransferLeadershipCall("l", N1, 99 * S), LeadershipMoved(N1, c.term + 1))),
    # Snapshots
    "snapshot of another state": ("S3", "with digest", lambda c: c.snapshot(index=c.last - 1)),
    "snapshot of another term": ("S3", "which is not committed", lambda c: c.snapshot(term=c.term + 1)),
    "snapshot without the configuration": ("S3", "with another configuration", lambda c: c.snapshot(configuration=b"")),
    "snapshot that counts the log wrongly": ("S3", "bytes of commands", lambda c: c.snapshot(commands_bytes=1)),
    "snapshot where none is due": ("B1", "where none is due", lambda c: c.snapshot()),
    "snapshot that was never made": ("D1", "which it never made", lambda c: c.show(
        c.follower, SnapshotSealed(ELSEWHERE, 0))),
    # Processes
    "refused disk": ("D1", "refuses a disk that only crashed",
                     lambda c: c.checkers.start_refused(0, N1, LogDamaged(""))),
    "still runs": ("D2", "continues after it ended", lambda c: [
        c.checkers.process_ended(0, N1, "killed"), c.show(N1)]),
    "history": ("R1", "the history shows it", lambda c: c.checkers.finish(c.now_ns, [
        records.Record(1, records.Balance(A, LINEARIZABLE), 0, 10, records.BalanceFound(1), 3)])),
}  # fmt: skip


def assert_found(invariant, words, act, court=None):
    with pytest.raises(Violation) as found:
        act(court or Court())
    assert found.value.invariant == invariant, found.value
    assert words in found.value.text


@pytest.mark.slow
@pytest.mark.parametrize(("invariant", "words", "act"), WRONG.values(), ids=WRONG)
def test_what_no_replica_may_do_is_found(invariant, words, act):
    assert_found(invariant, words, act)


@pytest.mark.slow
def test_received_snapshot_with_another_configuration_is_found():
    court = Court(snapshot_every=5)
    newest, ledger = court.nodes[court.leader].snapshots[0], court.replica(court.leader).ledger
    court.show(court.follower, chunks_received=(ChunkReceived(attrs.evolve(newest, content_id=b"x"), 0, b""),))
    received = SnapshotReceived(newest, 0, ledger, 0, b"another")
    assert_found("S3", "takes another configuration", lambda c: c.show(c.follower, received), court)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("table", "place", "value", "invariant"), [("_transfers", "_statuses", 4, "S1"), ("_accounts", "balances", 7, "M1")]
)
def test_state_that_changed_without_an_entry_is_found_at_the_end(table, place, value, invariant):
    court = Court()
    getattr(getattr(court.replica(court.follower).ledger, table), place)[1] = value
    assert_found(invariant, "", lambda c: c.checkers.finish(c.now_ns), court)


def test_wrong_record_is_shown_with_its_name_and_the_fields_that_differ():
    right = Entry(9, 3, EntryType.COMMANDS, b"a")
    assert first_difference([right], [right]) is None
    assert first_difference([right, attrs.evolve(right, term=2)], [right, right]) == (
        "Entry(index=9, term=2, ...), where the log makes it Entry(index=9, term=3, ...)"
    )
    assert first_difference([], [right]) == f"nothing, where the log makes it {right}"


@pytest.mark.slow
def test_committed_entries_that_a_majority_has_no_more_are_found():
    court = Court()
    for name in (court.follower, court.third):
        court.nodes[name].durable = court.nodes[name].durable.replaced(0, ())
    assert_found("S1", "neither logs nor snapshots of a majority", lambda c: c.checkers._commits.check_kept(), court)


@pytest.mark.slow
def test_snapshot_that_is_not_begun_when_it_is_due_is_found():
    court = Court()
    checker = court.checkers._log_compaction
    checker._entries_max = 5
    assert_found("B1", "begins no snapshot that became due", lambda c: c.show(c.leader), court)


@pytest.mark.slow
def test_files_of_the_log_that_were_to_be_deleted_are_found():
    court = Court(snapshot_every=5)
    found = StartupState(Recovered(HardState(), (), None, 0), segments=(1, 5, 9, 12, 18))
    record, checker = court.nodes[court.follower], court.checkers._log_compaction
    assert_found("B1", "finds 4 files of its log", lambda c: checker.process_started(record, found), court)


@pytest.mark.slow
def test_log_waits_for_a_follower_with_a_snapshot_only_as_long_as_it_answers():
    """The time in which the leader was suspended does not count: it could not hear the follower."""

    def sealed(court):
        checker._cluster.now_ns = court.now_ns
        seal = SnapshotSealed(newest, court.last)
        checker.turned(court.nodes[court.leader], court.replica(court.leader), (seal,), Effects())

    court = Court(snapshot_every=5)
    checker, newest = court.checkers._log_compaction, court.nodes[court.leader].snapshots[0]
    snapshot = attrs.evolve(newest, index=1)
    court.nodes[court.leader].sendable.add(snapshot)
    heard = AppendResponse(court.leader, court.follower, court.term, False, 0)
    request = SnapshotRequest(court.follower, court.leader, court.term, snapshot)
    checker.turned(
        court.nodes[court.leader], court.replica(court.leader), (Received(heard),), Effects(send_now=(request,))
    )
    court.now_ns += 10 * S
    sealed(court)
    for _ in range(30):
        court.now_ns += S // 10
        checker._cluster.now_ns = court.now_ns
        checker.turned(court.nodes[court.leader], court.replica(court.leader), (), Effects())
    assert_found("B1", "keeps its log from", sealed, court)

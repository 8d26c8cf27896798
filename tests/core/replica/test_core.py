"""Raft and the ledger together: every call gets the right answer, also when the leader changes."""

import pytest

from bankd.core.ledger.commands import AccountCreated, SubmitTransfers
from bankd.core.ledger.queries import BalanceFound, GetBalance, NotFound
from bankd.core.raft.messages import AppendRequest, AppendResponse, Entry, EntryType, HeartbeatRequest
from bankd.core.replica import costs, refusals
from bankd.core.replica.effects import ReadDone
from bankd.core.replica.events import (
    TICKED,
    Persisted,
    ReadCall,
    Received,
    RoomForWrites,
    TransferLeadershipCall,
    WriteCall,
)
from bankd.core.replica.proposing import GATHERED_WRITES_MAX
from bankd.core.replica.writes import split_into_entries
from bankd.errors import Code, Refusal, UnknownEntryVersion
from bankd.status import LeadershipMoved
from bankd.types import AtLeast, Bounded, Stale
from tests.core.replica.group import (
    ELECTION_TICKS,
    N1,
    N2,
    N3,
    NEVER_NS,
    Group,
    calls,
    create,
    entries_of,
    led,
    refusal,
    transfer,
    write_call,
)

MS = 1_000_000
SWEEP = 8  # ticks within which a deadline is noticed


def test_all_waiting_writes_become_one_entry_and_each_gets_its_own_answer():  # docs/internals/architecture.md, 3
    group = led()
    leader = group.replicas[N1]
    before = leader.raft.last_index
    group.step(N1, calls(*(write_call(f"w{number}", create(f"a{number % 10}")) for number in range(20))))
    group.settle()
    assert leader.raft.last_index == before + 1
    assert [group.answers[f"w{number}"].success for number in range(20)] == [True] * 10 + [False] * 10


def test_timestamps_strictly_increase_when_the_clock_stops_or_jumps_back():  # K15
    group = led()
    leader = group.replicas[N1]
    stamps = []
    for number, wall_ns in enumerate([5_000, 5_000, 100, 9_000]):
        group.wall_ns = wall_ns
        group.write(N1, f"w{number}", create(f"a{number}"))
        group.settle()
        stamps.append(leader.ledger.last_time_ns)
    assert stamps == [5_000, 5_001, 5_002, 9_000]


def test_new_leader_with_a_slow_clock_continues_after_the_last_timestamp():  # K15
    group = led()
    group.wall_ns = 1_000_000
    group.write(N1, "w", create("a"))
    group.settle()
    group.wall_ns = 10
    group.cut.add(N1)
    leader = group.elect(N2)
    group.write(N2, "v", create("b"))
    group.settle()
    assert leader.ledger.last_time_ns == 1_000_001


def test_deposed_leader_answers_proposed_writes_once_with_outcome_unknown():  # K11, N05
    group = led()
    group.cut |= {N2, N3}
    group.write(N1, "w", create("a"))
    group.settle()
    group.tick(N1, 2 * ELECTION_TICKS)
    assert refusal(group, "w").reason == "OUTCOME_UNKNOWN"
    assert refusal(group, "w").code is Code.UNKNOWN
    group.cut = {N1}
    group.elect(N2)
    group.cut = set()
    group.tick(N2, 2)
    group.settle()
    assert group.replicas[N1].ledger.account_count == 0, "the entry was overwritten"
    assert group.replicas[N1].waiting_calls == 0


def commit_and_depose(group, *, by):
    """N1 learns in one turn that its last entry is durable at a quorum, and then of a newer leader."""
    leader = group.replicas[N1]
    term, last = leader.raft.term, leader.raft.last_index
    for follower in (N2, N3):
        leader.step(Received(AppendResponse(N1, follower, term, True, last)), group.now_ns)
    leader.step(Received(by), group.now_ns)
    group.carry_out(N1)


@pytest.mark.parametrize(
    ("last_commit_ns", "waited_ns", "writes", "rows", "entries"),
    [
        pytest.param(MS, 0, 3, 1, 1, id="small writes gather"),
        pytest.param(MS, 0, GATHERED_WRITES_MAX + 1, 1, 2, id="many writes"),
        pytest.param(MS, 0, 3, 100, 3, id="batches"),
        pytest.param(3 * MS, 0, 3, 1, 3, id="nodes in several zones"),
        pytest.param(40 * MS, 0, 3, 1, 3, id="a slow network"),
        pytest.param(MS, 20 * MS, 3, 1, 2, id="a late quorum"),
    ],
)
def test_writes_share_an_entry_while_a_quick_commit_is_on_its_way(last_commit_ns, waited_ns, writes, rows, entries):
    group = led()
    raft = group.replicas[N1].raft
    group.write(N1, "committed", create("a"))
    group.now_ns += last_commit_ns
    group.settle()
    group.write(N1, "on its way", create("b"))
    group.now_ns += waited_ns
    before = raft.last_index
    for number in range(writes):
        group.write(N1, f"w{number}", SubmitTransfers([f"t{number}"] * rows, ["a"] * rows, ["b"] * rows, [1] * rows))
    group.exchange()
    assert raft.commit_index == before + entries
    assert [len(group.answers[f"w{number}"].outcomes) for number in range(writes)] == [rows] * writes


def test_deposed_leader_answers_committed_writes_that_it_applies_later(monkeypatch):  # K11
    group = led()
    leader = group.replicas[N1]
    for number in range(3):
        group.write(N1, f"w{number}", create(f"a{number}"))
    monkeypatch.setattr(costs, "APPLY_NS_MAX", 1)  # one entry a turn
    commit_and_depose(group, by=HeartbeatRequest(N1, N3, leader.raft.term + 1, 0))
    group.carry_out(N1)
    assert [*group.answers] == ["w0"]
    while group.carry_out(N1).more:
        pass
    assert [type(group.answers[f"w{number}"]) for number in range(3)] == [AccountCreated] * 3


def test_entry_of_a_newer_leader_at_the_same_index_answers_none_of_our_calls():  # K11
    group = led()
    leader = group.replicas[N1]
    group.write(N1, "w", create("mine"))
    last, term = leader.raft.last_index, leader.raft.term
    [theirs] = entries_of([create("theirs")], last, term + 1)
    leader.step(Received(AppendRequest(N1, N3, term + 1, last - 1, term, last, (theirs,))), group.now_ns)
    while group.carry_out(N1).more:
        pass
    assert leader.ledger.applied_index == last
    assert refusal(group, "w").reason == "OUTCOME_UNKNOWN"


def test_retry_on_the_new_leader_takes_effect_once():  # C01, M3
    group = led()
    group.write(N1, "a", create("a", 100))
    group.write(N1, "b", create("b"))
    group.settle()
    group.write(N1, "first", transfer("t", "a", "b", 10))
    group.settle()
    group.cut.add(N1)
    group.elect(N2)
    group.write(N2, "again", transfer("t", "a", "b", 10))
    group.settle()
    first, again = group.answers["first"], group.answers["again"]
    assert again.outcomes == first.outcomes
    assert again.details[0].index == first.index
    group.read(N2, "r", "b")
    group.settle()
    read = group.answers["r"]
    assert read.answer == BalanceFound(10)


def with_a_leader_before_its_no_op():
    """n1 leads, and its no-op is not committed, because the other nodes do not write."""
    group = Group()
    group.tick(N1, 2 * ELECTION_TICKS)
    while not group.replicas[N1].leads:
        assert group.deliver_all() or group.complete_writes()
    group.stalled = {N2, N3}
    return group


def test_write_that_arrives_before_the_no_op_is_committed_waits_for_it():  # R02 for writes
    group = with_a_leader_before_its_no_op()
    group.write(N1, "w", create("a"))
    group.settle()
    assert "w" not in group.answers
    assert group.replicas[N1].waiting_calls == 1
    group.stalled = set()
    group.settle()
    assert isinstance(group.answers["w"], AccountCreated)


def test_queued_write_whose_deadline_passes_is_refused_without_effect():  # K11
    group = with_a_leader_before_its_no_op()
    group.write(N1, "w", create("a"), deadline_ns=10)
    group.settle()
    group.now_ns = 10
    group.tick(N1, SWEEP)
    assert refusal(group, "w").code is Code.UNAVAILABLE
    group.stalled = set()
    group.settle()
    assert group.replicas[N1].ledger.account_count == 0


def test_proposed_write_whose_deadline_passes_is_unknown_and_takes_effect():  # K11
    group = led()
    group.stalled = {N1, N2, N3}
    group.write(N1, "w", create("a"), deadline_ns=10)
    group.now_ns = 10
    group.tick(N1, SWEEP)
    assert refusal(group, "w").reason == "OUTCOME_UNKNOWN"
    group.stalled = set()
    group.settle()
    assert group.replicas[N1].ledger.account_count == 1
    assert group.replicas[N1].waiting_calls == 0


def test_calls_beyond_the_bound_are_refused_before_the_log():  # K13, X05
    group = led(waiting_calls_max=2)
    group.stalled = {N1, N2, N3}
    for number in range(4):
        group.write(N1, f"w{number}", create(f"a{number}"))
    assert [refusal(group, f"w{number}").reason for number in (2, 3)] == ["OVERLOADED"] * 2
    group.stalled = set()
    group.settle()
    assert group.replicas[N1].ledger.account_count == 2
    group.write(N1, "later", create("z"))
    group.settle()
    assert isinstance(group.answers["later"], AccountCreated), "it recovers by itself"


def test_waiting_writes_do_not_use_up_the_limit_of_reads():  # K13
    group = led(waiting_calls_max=2)
    group.stalled = {N1, N2, N3}
    for number in range(3):
        group.write(N1, f"w{number}", create(f"a{number}"))
    assert refusal(group, "w2").reason == "OVERLOADED"
    group.read(N1, "s", "a", mode=Stale())
    assert isinstance(group.answers["s"], ReadDone)
    for number in range(3):
        group.read(N1, f"r{number}", "a", mode=AtLeast(99))
    assert refusal(group, "r2").reason == "OVERLOADED"
    assert group.replicas[N1].waiting_calls == 4


def test_node_without_room_refuses_writes_and_serves_reads():  # K13
    group = led()
    group.step(N1, RoomForWrites(refusals.disk_full([N1])))
    group.write(N1, "w", create("a"))
    group.read(N1, "r", "a")
    group.settle()
    assert refusal(group, "w").reason == "DISK_FULL"
    assert isinstance(group.answers["r"], ReadDone)
    group.step(N1, RoomForWrites(None))
    group.write(N1, "v", create("a"))
    group.settle()
    assert isinstance(group.answers["v"], AccountCreated)


def test_follower_without_room_sends_readers_away_once_it_lacks_a_write():  # K13
    group = led()
    group.step(N2, RoomForWrites(None, takes_commands=False))
    for name in "before", "after":
        group.read(N2, name, "a")
        group.settle()
        group.tick(N1, 2)
        group.write(N1, f"write {name}", create(name))
        group.settle()
    assert isinstance(group.answers["before"], ReadDone)
    assert (refusal(group, "after").reason, refusal(group, "after").retryable) == ("TOO_OLD", True)


@pytest.mark.parametrize("node", [N1, N2])
def test_linearizable_read_is_served_by_any_node(node):  # thesis 6.4
    group = led()
    group.write(N1, "w", create("a", 5))
    group.settle()
    group.read(node, "r", "a")
    assert "r" not in group.answers, "not before a quorum has confirmed the leader"
    group.settle()
    group.tick(N1, 2)
    group.settle()
    read = group.answers["r"]
    assert read.answer == BalanceFound(5)
    assert read.age_ms == 0


def test_deposed_leader_serves_no_linearizable_read():  # R1, N05
    group = led()
    group.write(N1, "w", create("a", 5))
    group.settle()
    group.cut.add(N1)
    group.read(N1, "r", "a")
    group.settle()
    assert "r" not in group.answers
    group.tick(N1, 3 * ELECTION_TICKS)
    assert refusal(group, "r").code is Code.UNAVAILABLE


def test_reads_without_a_leader_are_refused_immediately():
    """Where nothing was applied yet there is nothing to be read either, however little is asked for."""
    group = Group()
    group.read(N1, "linear", "a")
    group.read(N1, "stale", "a", mode=Stale())
    assert refusal(group, "linear").reason == "NO_LEADER"
    assert refusal(group, "stale").reason == "NO_STATE"


def test_reads_that_need_no_round_are_served_without_a_leader():
    group = led()
    group.write(N1, "w", create("a", 5))
    group.read(N1, "r", "a")
    group.settle()
    group.cut |= {N2, N3}
    group.tick(N1, 2 * ELECTION_TICKS)
    assert group.replicas[N1].raft.leader_id is None
    group.now_ns = 40 * MS
    group.read(N1, "young", "a", mode=Bounded(40))
    group.read(N1, "old", "a", mode=Bounded(39))
    group.read(N1, "applied", "a", mode=AtLeast(2))
    group.read(N1, "later", "a", mode=AtLeast(3))
    assert group.answers["young"] == ReadDone(BalanceFound(5), 2, 40)
    assert isinstance(group.answers["applied"], ReadDone)
    assert refusal(group, "old").reason == "NO_LEADER"
    assert "later" not in group.answers, "a new leader may bring it"


def test_bounded_read_whose_round_takes_too_long_to_be_applied_is_refused():
    group = led()
    balance = GetBalance("a")
    both = [ReadCall(f"within_{bound}", balance, Bounded(bound), NEVER_NS) for bound in (29, 30)]
    group.step(N1, calls(*both))
    group.now_ns = 30 * MS
    group.settle()
    assert group.answers["within_30"] == ReadDone(NotFound(), 1, 30)
    assert (refusal(group, "within_29").reason, refusal(group, "within_29").retryable) == ("TOO_OLD", True)
    assert refusal(group, "within_29").code is Code.UNAVAILABLE


@pytest.mark.parametrize("node", [N1, N2], ids=["leader", "follower"])
def test_linearizable_read_is_answered_only_after_a_quorum_has_confirmed_the_leader(node):
    group = led()
    group.read(node, "confirmed", "a")
    group.settle()
    assert group.answers["confirmed"] == ReadDone(NotFound(), 1, 0)
    group.cut.add(node)
    group.read(node, "cut off", "a")
    group.settle()
    assert "cut off" not in group.answers


def test_failed_leadership_transfer_is_reported_and_the_leader_continues():
    group = led()
    group.cut.add(N3)
    group.step(N1, calls(TransferLeadershipCall("h", N3, NEVER_NS)))
    group.pass_ticks(N1, ELECTION_TICKS + 1)
    assert refusal(group, "h").reason == "LEADERSHIP_NOT_MOVED"
    group.write(N1, "w", create("a"))
    group.settle()
    assert isinstance(group.answers["w"], AccountCreated)


def test_leadership_transfer_blocks_others_after_the_deadline_of_its_call():
    """Consensus continues it: a second call would be answered for a target that it did not name."""
    group = led()
    group.cut.add(N3)
    group.step(N1, calls(TransferLeadershipCall("h", N3, 10)))
    group.now_ns = 10
    group.pass_ticks(N1, SWEEP - 1)
    assert "deadline" in refusal(group, "h").message
    assert refusal(group, "h").reason == "OUTCOME_UNKNOWN"
    group.step(N1, calls(TransferLeadershipCall("again", N3, NEVER_NS)))
    assert "in progress" in refusal(group, "again").message
    group.pass_ticks(N1, ELECTION_TICKS)
    group.step(N1, calls(TransferLeadershipCall("other", N2, NEVER_NS)))
    group.settle()
    assert isinstance(group.answers["other"], LeadershipMoved)


def test_leadership_transfer_requested_in_the_turn_of_the_election_gets_its_own_answer():
    group = Group()
    leader = group.replicas[N1]
    group.tick(N1, 2 * ELECTION_TICKS)
    while not leader.leads:
        group.complete_writes()
        message = group._messages.popleft()
        group.replicas[message.to].step(Received(message), 0)
        if message.to != N1 or not leader.leads:
            group.carry_out(message.to)
    leader.step(calls(TransferLeadershipCall("h", N3, NEVER_NS)), 0)
    group.carry_out(N1)
    assert "h" not in group.answers, "that it became leader itself is not an answer"
    group.settle()
    assert group.answers["h"] == LeadershipMoved(N3, group.replicas[N3].raft.term)


def test_answer_to_a_leadership_transfer_names_who_leads_even_if_that_is_another_node():
    group = led()
    group.step(N1, calls(TransferLeadershipCall("h", N3, NEVER_NS)))
    while group.replicas[N1].leads:
        group.complete_writes()
        message = group._messages.popleft()
        group.step(message.to, Received(message))
    group.cut.add(N3)  # it asked for votes, and gets none
    group.settle()
    assert "h" not in group.answers
    group.tick(N1, ELECTION_TICKS - 1)
    group.pass_ticks(N2, 2 * ELECTION_TICKS)
    assert group.answers["h"] == LeadershipMoved(N2, group.replicas[N2].raft.term)


def test_entry_of_an_unknown_version_stops_the_node_before_it_is_applied():  # K14
    group = led()
    follower = group.replicas[N2]
    future = Entry(2, 1, EntryType.COMMANDS, b"\x08\x63")
    message = AppendRequest(N2, N1, group.replicas[N1].raft.term, 1, 1, 2, (future,))
    follower.step(Received(message), 0)
    follower.ready(0, 0)  # which writes it
    follower.step(TICKED, 0)
    for _ in range(2):  # a second call raises the same error
        with pytest.raises(UnknownEntryVersion):
            follower.ready(0, 0)
    assert follower.ledger.applied_index < 2


@pytest.mark.parametrize("lost", [False, True])
def test_read_round_without_calls_ends(lost):
    """A stale read is answered immediately, and its round is for those who come later: they must get one, too."""
    group = led()
    group.read(N2, "s", "a", mode=Stale())
    assert "s" in group.answers
    assert group.replicas[N2].waiting_calls == 0
    if lost:
        group.drop_messages()
        for _ in range(ELECTION_TICKS):  # the leader is heard all the while: nothing else happens at the follower
            group.pass_ticks(N1, 1)
            group.tick(N2)
    group.settle()
    group.read(N2, "r", "a")
    group.settle()
    assert isinstance(group.answers["r"], ReadDone)


def test_writes_of_every_pass_of_a_turn_are_persisted():
    group = Group((N1,))
    leader = group.replicas[N1]
    group.tick(N1, 2 * ELECTION_TICKS)
    ballot = group.take_writes(N1)
    group.step(N1, Persisted(ballot[-1].write_seq))
    noop = group.take_writes(N1)
    # One turn: an answer that must wait for the disk, the no-op committed, and a call that may be proposed by that.
    leader.step(Received(AppendRequest(N1, N2, 0, 0, 0, 0)), 0)
    leader.step(calls(write_call("w", create("a", 5))), 0)
    leader.step(Persisted(noop[-1].write_seq), 0)
    group.carry_out(N1)
    answer, write = group.take_writes(N1)
    assert [type(message) for message in answer.then_send] == [AppendResponse]
    assert [entry.index for entry in write.entries] == [2]


def test_ticks_can_be_skipped_while_no_call_waits():
    group = led()
    follower = group.replicas[N2]
    assert follower.ticks_until_due > SWEEP
    group.read(N2, "r", "a", deadline_ns=0)
    assert follower.ticks_until_due <= SWEEP
    follower.advance_ticks(follower.ticks_until_due - 1)
    assert "r" not in group.answers
    group.tick(N2)
    assert isinstance(group.answers["r"], Refusal)


@pytest.mark.parametrize(
    ("sizes", "bytes_max", "expected"),
    [([40] * 5, 100, [2, 2, 1]), ([40] * 5, 1000, [5]), ([10, 500, 10], 100, [1, 1, 1]), ([], 100, [])],
)
def test_calls_are_split_into_entries_of_limited_size(sizes, bytes_max, expected):
    waiting = [WriteCall(None, None, bytes(size), NEVER_NS) for size in sizes]
    assert [len(batch) for batch in split_into_entries(waiting, bytes_max)] == expected


def test_no_entry_has_an_opening_after_a_transfer():  # K21
    """A watch would show the account before a transfer that was refused because it did not exist."""
    pay = transfer("t", "a", "b", 1)
    waiting = [
        WriteCall("", command, b"x", NEVER_NS)
        for command in (create("a", 1), pay, pay, create("b", 1), create("c", 1), pay)
    ]
    assert [len(batch) for batch in split_into_entries(waiting, 100)] == [3, 3]

"""Nodes compare their wall clocks, and a leader dates entries by those of the majority (K15)."""

import pytest

from bankd.core.raft.messages import Configuration
from bankd.core.replica.clocks import ASK_NS, READING_NS_MAX, ClockResponse, Reading, judge
from bankd.core.replica.events import ChangeCall, PeerUnreachable, Received
from bankd.status import ClockStatus, Newcomer
from tests.core.replica.group import ELECTION_TICKS, ELECTION_TIMEOUT_NS, N1, N2, N3, N4, NEVER_NS, Group, calls, create

S = 10**9
NOW = 1_800_000_000 * S
YEAR = 365 * 86_400 * S


@pytest.mark.parametrize(
    ("voters", "clocks", "verdict", "time_s"),
    [
        pytest.param("a", {"a": 900}, "agrees", 900, id="a single node"),
        pytest.param("abc", {"a": 1, "b": 0, "c": 2}, "agrees", 1, id="all agree"),
        pytest.param("abc", {"a": 2, "b": 0, "c": 900}, "agrees", 2, id="another one is wrong"),
        pytest.param("abc", {"a": 900, "b": 0, "c": 1}, "wrong", 1, id="ahead"),
        pytest.param("abc", {"a": -900, "b": 0, "c": 1}, "wrong", 1, id="behind"),
        pytest.param("abc", {"a": 3, "b": 0, "c": 0}, "wrong", 0, id="just beyond the tolerance"),
        pytest.param("abc", {"a": 4, "b": (0, 2), "c": 900}, "agrees", 4, id="a slow response widens it"),
        pytest.param("abc", {"a": 900, "b": 0}, "disputed", 0, id="one against one"),
        pytest.param("abc", {"a": 0, "b": -900, "c": 900}, "disputed", -900, id="all differ"),
        pytest.param("abcd", {"a": 900, "b": 900, "c": 0, "d": 0}, "disputed", 0, id="a half is no majority"),
        pytest.param("abcde", {"a": 900, "b": 900, "c": 0, "d": 0, "e": 0}, "wrong", 0, id="two are wrong alike"),
        pytest.param("abcde", {"a": 1, "b": 0}, "unchecked", 1, id="too few"),
        pytest.param("bcd", {"a": 900, "b": 900, "c": 0, "d": 0}, "wrong", 0, id="a learner has no say"),
        pytest.param("bcd", {"a": -900, "b": 0}, "disputed", 0, id="nor is its clock the earliest"),
        pytest.param("abc>cde", {"a": 9, "b": 9, "c": 0, "d": 0, "e": 0}, "disputed", 0, id="both halves must agree"),
    ],
)
def test_node_a_chooses_its_time(voters, clocks, verdict, time_s):
    outgoing, _, new = voters.rpartition(">")
    spans = {node: span if isinstance(span, tuple) else (span, span) for node, span in clocks.items()}
    readings = {node: Reading(earliest * S, latest * S) for node, (earliest, latest) in spans.items()}
    assert judge(Configuration(frozenset(new), frozenset(outgoing)), "a", readings) == (verdict, time_s * S)


def with_clocks(*, cut=(), **clocks):
    group = Group(clocks=clocks)
    group.wall_ns, group.cut = NOW, set(cut)
    return group


def wait(group, duration_ns):
    group.now_ns += duration_ns
    group.wall_ns += duration_ns
    for name in group.replicas:
        group.carry_out(name)
    group.settle()


def write(group, name=N1):
    """Return how far the time of a new entry is from the true time, or None if the write waits."""
    mark = f"w{len(group.answers)}"
    group.write(name, mark, create(mark))
    group.settle()
    return group.replicas[name].ledger.last_time_ns - group.wall_ns if mark in group.answers else None


@pytest.mark.parametrize("offset_ns", [10 * YEAR, -YEAR, -60 * YEAR])
def test_first_entry_of_a_leader_with_a_wrong_clock_has_the_time_of_the_others(offset_ns):
    group = with_clocks(n1=offset_ns)
    leader = group.elect(N1)
    assert write(group) == 0
    assert leader.clock_status == ClockStatus("wrong", offset_ns // 10**6, 0)
    wait(group, ASK_NS)
    assert group.replicas[N2].clock_status.verdict == "agrees"


@pytest.mark.parametrize("by_ns", [YEAR, -YEAR])
def test_write_in_the_turn_in_which_the_leaders_clock_jumps_has_the_right_time(by_ns):
    group = with_clocks()
    group.elect(N1)
    group.clocks[N1] = by_ns
    assert write(group) == 0


def test_only_voter_follows_each_jump_of_its_clock():
    group = Group(names=[N1], clocks={})
    leader = group.elect(N1)
    for wall_ns in NOW, NOW + YEAR:
        group.wall_ns = wall_ns
        assert write(group) == 0
        assert leader.clocks.checked_time_ns(group.now_ns) == group.wall_ns
        assert leader.clock_status == ClockStatus("agrees", 0, 0)


def test_readings_from_before_all_machines_were_suspended_do_not_outvote_the_leader():
    group = with_clocks()
    group.elect(N1)
    group.wall_ns += 8 * 3_600 * S  # the monotonic clocks stood still
    assert write(group) == 0


def test_new_leader_waits_for_the_voter_that_can_settle_a_dispute():
    group = with_clocks(n1=-YEAR, cut=[N3])
    wait(group, 5 * S)
    leader = group.elect(N1)
    assert write(group) is None
    group.cut.clear()
    wait(group, ELECTION_TIMEOUT_NS // 10)
    assert leader.ledger.last_time_ns == group.wall_ns


@pytest.mark.parametrize(("wrong", "offset_ns", "dated_ns"), [(N1, YEAR, 0), (N2, YEAR, 0), (N2, -YEAR, -YEAR)])
def test_without_a_majority_the_earliest_clock_counts_after_one_election_timeout(wrong, offset_ns, dated_ns):
    group = with_clocks(cut=[N3], **{wrong: offset_ns})
    leader = group.elect(N1)
    wait(group, ELECTION_TIMEOUT_NS)
    assert write(group) == dated_ns
    assert leader.clock_status.verdict == "disputed"


def with_n3_replaced_by_n4(*, n2, hears_n4):
    """Return a group whose leader n1 has just made n4 a voter, long after its election."""
    group = Group(waiting=[N4], clocks={N2: n2})
    group.wall_ns = NOW
    leader = group.elect(N1)
    wait(group, 5 * S)
    if not hears_n4:
        leader.clocks.disconnected(N4)
    newcomer = Newcomer(N4, "n4:1", identity=4)
    group.step(N1, calls(ChangeCall("replace", (newcomer,), frozenset({N3}), False, {}, NEVER_NS)))
    group.pass_ticks(N1, 3 * ELECTION_TICKS)
    assert leader.raft.configuration.members == {N1, N2, N4}
    return group


def test_clock_of_a_new_voter_counts_for_the_next_entry():
    assert write(with_n3_replaced_by_n4(n2=-YEAR, hears_n4=True)) == 0


def test_leader_waits_one_election_timeout_for_a_new_voter_that_can_settle_a_dispute():
    group = with_n3_replaced_by_n4(n2=-YEAR, hears_n4=False)
    assert write(group) is None
    wait(group, ELECTION_TIMEOUT_NS)
    assert group.replicas[N1].ledger.last_time_ns == group.wall_ns - YEAR


def test_leader_does_not_wait_for_a_new_voter_while_a_majority_agrees():
    assert write(with_n3_replaced_by_n4(n2=0, hears_n4=False)) == 0


def test_clock_of_a_leader_that_has_just_died_still_counts_and_later_does_not():
    group = with_clocks(n2=-YEAR)
    group.elect(N1)
    wait(group, ASK_NS)
    group.cut.add(N1)
    leader = group.elect(N2)
    assert write(group, N2) == 0
    wait(group, READING_NS_MAX)
    assert leader.clock_status.verdict == "disputed"


def test_leader_proposes_nothing_before_it_has_heard_the_clocks_of_a_quorum():
    group = with_clocks(n1=YEAR)
    for peer in (N2, N3):
        group.replicas[N1].step(PeerUnreachable(peer), 0)
    leader = group.elect(N1)
    wait(group, 5 * ELECTION_TIMEOUT_NS)
    assert write(group) is None
    group.connect()
    group.settle()
    assert leader.ledger.last_time_ns == group.wall_ns


@pytest.mark.parametrize("asked_s", [5, 11], ids=["too slow", "for an earlier process"])
def test_response_that_cannot_be_placed_in_time_is_ignored(asked_s):
    group = with_clocks()
    leader = group.elect(N1)
    wait(group, 10 * S)
    for peer in (N2, N3):
        group.step(N1, Received(ClockResponse(N1, peer, 1, asked_s * S, NOW + YEAR)))
    assert leader.clock_status.verdict == "agrees"


def test_log_that_is_ahead_is_followed_by_the_smallest_step_and_reported():
    group = with_clocks(n1=YEAR, n2=YEAR, n3=YEAR)
    leader = group.elect(N1)
    assert write(group) == YEAR
    group.clocks = dict.fromkeys(group.clocks, 0)
    assert write(group) == YEAR + 1
    assert leader.clock_status == ClockStatus("agrees", 0, YEAR // 10**6)


def test_wrong_time_of_an_entry_that_was_never_committed_is_forgotten():
    group = with_clocks(n1=YEAR, n2=YEAR, n3=YEAR)
    group.elect(N1)
    group.cut.add(N1)
    group.write(N1, "lost", create("lost"))
    group.clocks = dict.fromkeys(group.clocks, 0)
    group.elect(N2)
    group.cut.clear()
    group.tick(N2, 3)
    group.settle()
    assert write(group, N2) == 0
    group.cut.add(N2)
    group.elect(N1)
    wait(group, ASK_NS)
    assert write(group) == 0

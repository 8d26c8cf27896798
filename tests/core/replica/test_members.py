"""Membership changes from the calls that request them: the order of the steps, and the refusals."""

import attrs

from bankd.core.replica.events import ChangeCall
from bankd.core.replica.membership_changes import FORMER_MAX
from bankd.core.replica.waiting_calls import CALLS_MAX, REPORT_NS
from bankd.errors import Refusal
from bankd.status import MembershipReport, Newcomer
from tests.core.replica.group import ELECTION_TICKS, N1, N2, N3, N4, NEVER_NS, Group, calls, create

FOURTH = Newcomer(N4, "n4:1", identity=4)


def change(mark, *add, remove="", is_dry=False):
    return ChangeCall(mark, add, frozenset(remove.split()), is_dry, {N3: 3}, NEVER_NS)


def ask(group, call, *, ticks=6 * ELECTION_TICKS):
    """Ask the leader, and ask again as long as it only tells how far it is."""
    for attempt in range(ticks):
        mark = f"{call.reply_to}-{attempt}"
        group.step(N1, calls(attrs.evolve(call, reply_to=mark)))
        group.now_ns += REPORT_NS
        for name in group.replicas:
            group.pass_ticks(name, 1)
        result = group.answers[mark]
        assert isinstance(result, MembershipReport | Refusal)
        if isinstance(result, Refusal) or result.is_done or call.is_dry:
            return result
    raise AssertionError(f"it is never done: {result}")


def led(group):
    group.elect(N1)
    group.write(N1, "first", create("a", 100))
    group.settle()
    return group


def test_new_node_is_a_learner_before_it_is_a_voter():
    group = led(Group(waiting=[N4]))
    done = ask(group, change("add", FOURTH))
    assert (done.voters, done.learners) == ((N1, N2, N3, N4), ())
    stages = {
        (report.voters, report.learners) for report in group.answers.values() if isinstance(report, MembershipReport)
    }
    assert stages == {((N1, N2, N3), (N4,)), ((N1, N2, N3, N4), ())}
    assert group.replicas[N4].ledger.digest == group.replicas[N1].ledger.digest
    assert group.replicas[N4].raft.addresses[N4] == "n4:1"


def test_interrupted_change_continues_with_the_next_call():
    group = led(Group(waiting=[N4]))
    group.cut = {N4}
    group.step(N1, calls(change("given-up", FOURTH)))
    group.settle()
    group.now_ns += REPORT_NS
    group.pass_ticks(N1, 1)
    report = group.answers["given-up"]
    assert (report.learners, report.awaited, report.match_index) == ((N4,), N4, 0)
    group.cut = set()
    done = ask(group, change("again", Newcomer(N4)))
    assert N4 in done.voters


def test_node_replaces_a_voter_in_one_step():
    group = led(Group(waiting=[N4]))
    assert isinstance(ask(group, change("replace", FOURTH, remove="n3")), MembershipReport)
    assert group.replicas[N1].raft.configuration.voters == {N1, N2, N4}
    voters = {r.voters for r in group.answers.values() if isinstance(r, MembershipReport)}
    assert voters == {(N1, N2, N3), (N1, N2, N4)}


def test_last_member_is_not_taken_for_a_new_cluster():
    """A new cluster that a node began with an emptied directory is given up. This one is not new."""
    group = Group()
    group.elect(N1)
    ask(group, change("remove", remove="n2 n3"))
    assert group.replicas[N1].raft.configuration.members == {N1}
    assert not group.replicas[N1].is_new_single_node


def test_removed_node_cannot_return_with_its_old_data_directory():  # R14
    group = led(Group())
    assert isinstance(ask(group, change("remove", remove="n3")), MembershipReport)
    assert (N3, 3) in group.replicas[N2].raft.configuration.directory_ids
    back = Newcomer(N3, "n3:1", identity=3)
    refused = ask(group, change("old", back))
    assert refused.reason == "FORMER_MEMBER"
    report = ask(group, change("new", attrs.evolve(back, identity=33), is_dry=True))
    assert report.voters == (N1, N2, N3)


def test_configuration_has_a_limited_number_of_former_members():
    group = led(Group(waiting=[N4]))
    gone = {f"a{number:04}": (number + 1) for number in range(FORMER_MAX + 50)}
    ask(group, attrs.evolve(change("add", FOURTH), directory_ids=gone))
    ask(group, change("remove", remove="n4"))
    known = dict(group.replicas[N1].raft.configuration.directory_ids)
    assert len(known.keys() & gone.keys()) == FORMER_MAX
    assert known[N4] == 4


def test_change_that_would_lose_the_quorum_is_refused_at_the_start():
    group = led(Group())
    group.cut = {N3}
    for _ in range(2 * ELECTION_TICKS):
        for name in (N1, N2):
            group.pass_ticks(name, 1)
    refused = ask(group, change("remove", remove="n2"))
    assert (refused.reason, refused.metadata["nodes"]) == ("QUORUM_WOULD_BE_LOST", "n3")
    assert group.replicas[N1].raft.configuration_index == 0
    assert isinstance(ask(group, change("other", remove="n3")), MembershipReport), "the silent one may go"


def test_only_one_change_is_in_progress_at_a_time():
    group = led(Group(waiting=[N4]))
    group.step(N1, calls(change("remove", remove="n3")))
    group.step(N1, calls(change("add", FOURTH)))
    refused = group.answers["add"]
    assert (refused.reason, refused.retryable) == ("CHANGE_IN_PROGRESS", True)
    assert "from n1, n2, n3 to n1, n2" in refused.message
    group.settle()
    group.pass_ticks(N1, 2)
    assert isinstance(ask(group, change("later", FOURTH)), MembershipReport)


def test_opposite_change_reverts_one_whose_new_voters_cannot_write():  # R13
    group = led(Group([N1], waiting=[N4]))
    ask(group, change("learn", attrs.evolve(FOURTH, is_learner=True)))
    group.stalled = {N4}
    group.step(N1, calls(change("add", FOURTH)))
    for _ in range(3 * ELECTION_TICKS):
        for name in group.replicas:
            group.pass_ticks(name, 1)
    leader, both = group.replicas[N1].raft, {N1, N4}
    assert leader.configuration.voters == both
    assert leader.configuration_index > leader.commit_index, "n4 is heard, so that it is not given up by itself"
    tried = ask(group, change("dry", remove="n4", is_dry=True))
    assert tried.voters == (N1,)
    assert leader.configuration.voters == both, "that was only tried"
    done = ask(group, change("remove", remove="n4"))
    assert (done.voters, done.learners) == ((N1,), ())
    group.write(N1, "after", create("b", 1))
    group.settle()
    assert "after" in group.answers


def test_later_of_two_opposite_calls_wins():
    group = led(Group(waiting=[N4]))
    group.step(N1, calls(change("out", remove="n3")))
    group.step(N1, calls(change("looks", Newcomer(N3, "n3:1"), is_dry=True)))
    assert "out" not in group.answers
    group.step(N1, calls(change("back", Newcomer(N3, "n3:1"))))
    refused = group.answers["out"]
    assert (refused.reason, refused.retryable) == ("OPPOSITE_WANTED", False)
    done = ask(group, change("back again", Newcomer(N3, "n3:1")))
    assert done.voters == (N1, N2, N3)
    index = group.replicas[N1].raft.configuration_index
    group.settle()
    assert group.replicas[N1].raft.configuration_index == index <= 6, "they went on undoing each other"


def test_impossible_changes_are_refused():
    group = led(Group())
    for call, reason in (
        (change("unseen", Newcomer(N4, "n4:1")), "NODE_NOT_SEEN"),
        (change("learner", Newcomer(N2, is_learner=True)), "VOTES_ALREADY"),
        (change("all", remove="n1 n2 n3"), "NO_VOTER_LEFT"),
    ):
        refused = ask(group, call)
        assert refused.reason == reason
    group.step(N2, calls(change("follower", remove="n3")))
    assert "the leader is n1" in str(group.answers["follower"])


def test_deposed_leader_answers_every_change_and_their_number_is_limited():  # B1
    group = led(Group())
    group.cut = {N1}
    marks = [f"remove-{number}" for number in range(CALLS_MAX + 1)]
    group.step(N1, calls(*(change(mark, remove="n3") for mark in marks)))
    assert [mark for mark in marks if mark in group.answers] == marks[-1:]
    group.tick(N1, 2 * ELECTION_TICKS)
    reasons = [result.reason for mark in marks if isinstance(result := group.answers[mark], Refusal)]
    # The removal is in its log, so it may still take effect if this node is elected again.
    assert reasons == ["OUTCOME_UNKNOWN"] * CALLS_MAX + ["OVERLOADED"]

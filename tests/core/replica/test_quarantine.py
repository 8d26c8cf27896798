"""A node with a wrong state detects it and sends nothing more. A node with the right state never does."""

from random import Random

import pytest

from bankd.core.ledger.commands import AccountCreated
from bankd.core.ledger.queries import BalanceFound
from bankd.core.raft.ready import Role, RoleChanged
from bankd.core.replica import core, costs, refusals
from bankd.core.replica.comparison import DigestNotice, DigestsDiffer
from bankd.core.replica.core import COMPARE_TICKS, SWEEP_TICKS
from bankd.core.replica.effects import Effects, ReadDone, Reply, redact_state
from bankd.core.replica.events import TICKED, DigestCall, Received, SnapshotCall, TransferLeadershipCall
from bankd.errors import Code
from bankd.status import DigestReport, SnapshotTaken
from bankd.types import AtLeast, Stale
from tests.core.replica.group import (
    ELECTION_TICKS,
    N1,
    N2,
    N3,
    N4,
    N5,
    NEVER_NS,
    calls,
    create,
    led,
    refusal,
    transfer,
    write_call,
)
from tests.markers import marked

THREE = (N1, N2, N3)
FIVE = (N1, N2, N3, N4, N5)
WRONG = bytes(16)
FAR = 10_000


def give_money_to(group, name, account):
    """What no entry says: a cent more, on one node."""
    accounts = group.replicas[name].ledger._accounts
    accounts.balances[accounts.numbers[account]] += 1


def funded(names=THREE):
    """A group that n1 leads, with money on `a`."""
    group = led(*names)
    group.write(N1, "a", create("a", 1_000_000))
    group.write(N1, "b", create("b"))
    group.settle()
    group.pass_ticks(N1, 2)
    return group


def leader_of(group):
    return next(name for name, replica in group.replicas.items() if replica.leads and name not in group.cut)


def compare(group, mark):
    """Move money once, and let the leader's time pass until one comparison more is over."""
    leader = leader_of(group)
    group.write(leader, mark, transfer(mark, "a", "b", 1))
    group.settle()
    group.pass_ticks(leader, COMPARE_TICKS)


def compare_twice(group):
    """Stop when a node has diverged."""
    for number in range(2):
        if not group.diverged:
            compare(group, f"comparison{number}")


@pytest.mark.parametrize("wrong", [N2, N3])
def test_follower_with_a_wrong_state_detects_it_within_two_comparisons(wrong):
    group = funded()
    give_money_to(group, wrong, "a")
    compare_twice(group)
    assert [*group.diverged] == [wrong]
    diverged, sound = group.diverged[wrong], group.replicas[N1]
    assert diverged.theirs == sound.digest_at(diverged.index)
    assert diverged.own == group.replicas[wrong].digest_at(diverged.index)
    assert group.replicas[wrong].is_quarantined


def test_leader_with_a_wrong_state_detects_it_and_the_others_continue():
    group = funded()
    give_money_to(group, N1, "a")
    compare_twice(group)
    assert [*group.diverged] == [N1]
    group.elect(N2)
    group.write(N2, "after", transfer("after", "a", "b", 1))
    group.settle()
    assert "after" in group.answers
    assert [*group.diverged] == [N1]


def test_node_that_applies_the_index_later_answers_nothing_from_a_wrong_state(monkeypatch):
    """It hears what the others say of an index that is committed here, and not applied for lack of time."""
    group = funded()
    give_money_to(group, N3, "a")
    group.cut.add(N3)
    group.write(N1, "t", transfer("t", "a", "b", 1))
    ask_for_digests(group)
    group.cut.clear()
    monkeypatch.setattr(costs, "APPLY_NS_MAX", 0)
    group.pass_ticks(N1, 3)
    index = group.replicas[N1].ledger.applied_index
    assert {notice.sender for notice in group.notices if notice.index == index} == {N1, N2}
    assert group.replicas[N3].raft.commit_index == index
    group.step(N3, calls(DigestCall("digest", index, NEVER_NS)))
    group.read(N3, "at_least", "a", mode=AtLeast(index))
    assert not group.diverged
    assert not {"digest", "at_least"} & group.answers.keys()
    monkeypatch.undo()
    effects = group.carry_out(N3)
    assert [*group.diverged] == [N3]
    assert effects == Effects(replies=effects.replies, diverged=group.diverged[N3])
    assert refusal(group, "digest").reason == refusal(group, "at_least").reason == "QUARANTINED"


# What a node that has diverged still says


def ask_for_digests(group):
    """Tick n1 until it starts a comparison. No other node has received the notice yet."""
    before = len(group.notices)
    for _ in range(COMPARE_TICKS):
        group.settle()
        group.tick(N1)
        if len(group.notices) > before:
            return
    raise AssertionError("no comparison was begun")


def contradict(group, name):
    """Let both others tell a node that its state is wrong; it is not asked for effects."""
    ask_for_digests(group)
    group.drop_messages()
    replica = group.replicas[name]
    index, term = replica.ledger.applied_index, replica.raft.term
    for sender in sorted({*THREE} - {name}):
        replica.step(Received(DigestNotice(name, sender, term, index, WRONG)), group.now_ns)


def test_quarantined_node_answers_waiting_calls_and_sends_nothing_else():
    group = funded()
    ask_for_digests(group)
    group.drop_messages()
    group.cut |= {N2, N3}
    group.write(N1, "logged", create("c"))
    group.read(N1, "linearizable", "a")
    group.read(N1, "at_least", "a", mode=AtLeast(FAR))
    group.step(N1, calls(DigestCall("digest", FAR, NEVER_NS), TransferLeadershipCall("hand_over", N2, NEVER_NS)))
    group.step(N1, calls(SnapshotCall("snapshot", 0, NEVER_NS)))
    leader = group.replicas[N1]
    leader.step(calls(write_call("gathered", create("d"))), group.now_ns)
    for sender in (N2, N3):
        notice = DigestNotice(N1, sender, leader.raft.term, leader.ledger.applied_index, WRONG)
        leader.step(Received(notice), group.now_ns)
    before = {*group.answers}
    effects = group.carry_out(N1)
    assert effects == Effects(replies=effects.replies, diverged=group.diverged[N1])
    reasons = {mark: refusal(group, mark).reason for mark in group.answers.keys() - before}
    assert reasons.pop("logged") == reasons.pop("hand_over") == "OUTCOME_UNKNOWN"
    assert reasons == dict.fromkeys(("gathered", "linearizable", "at_least", "digest", "snapshot"), "QUARANTINED")
    assert leader.waiting_calls == 0


@pytest.mark.parametrize(
    ("result", "reason"),
    [
        (AccountCreated(True, 7), "OUTCOME_UNKNOWN"),
        (ReadDone(BalanceFound(7), 7), "QUARANTINED"),
        (DigestReport(7, WRONG, 0), "QUARANTINED"),
        (SnapshotTaken(7, 1, 7, WRONG), "QUARANTINED"),
        (refusals.overloaded(), "OVERLOADED"),
    ],
)
def test_pending_answer_that_depends_on_the_state_is_replaced(result, reason):
    mark, instead = redact_state(Reply("mark", result))
    assert mark == "mark"
    assert instead.reason == reason


def test_divergence_is_reported_once_and_later_calls_are_refused():
    group = funded()
    contradict(group, N3)
    assert group.carry_out(N3).diverged is not None
    group.write(N3, "write", create("c"))
    group.read(N3, "stale", "a", mode=Stale())
    group.read(N3, "linearizable", "a")
    for mark in ("write", "stale", "linearizable"):
        assert refusal(group, mark).reason == "QUARANTINED"
        assert refusal(group, mark).code is Code.UNAVAILABLE
        assert refusal(group, mark).retryable


def test_digest_notice_is_no_sign_of_life_and_changes_no_term():
    """A follower that hears notices alone campaigns; a notice of a newer term deposes no leader."""
    group = funded()
    leader, follower = group.replicas[N1], group.replicas[N2]
    term = leader.raft.term
    for number in range(2 * ELECTION_TICKS):
        follower.step(Received(DigestNotice(N2, N1, term, number, WRONG)), group.now_ns)
        follower.step(TICKED, group.now_ns)
    assert follower.raft.role is Role.PRE_CANDIDATE
    leader.step(Received(DigestNotice(N1, N2, term + 1, 7, WRONG)), group.now_ns)
    assert (leader.raft.role, leader.raft.term) == (Role.LEADER, term)


# No false alarm


class Chaos:
    """A group under a random schedule: messages lost, doubled and overtaken, writes late,
    nodes cut off and restarted.
    """

    def __init__(self, names, seed):
        self.group = funded(names)
        self._names = names
        self._random = Random(seed)
        self._writes = 0

    def run(self, steps):
        for _ in range(steps):
            self._step(self._random.choice(self._names), self._random.random())

    def _step(self, name, what):
        group = self.group
        if what < 0.70 and group.messages_in_transit:
            place = min(self._random.randrange(4), group.messages_in_transit - 1)
            group.deliver(place, again=self._random.random() < 0.02)
        elif what < 0.80:
            group.complete_write(name)
        elif what < 0.90:
            group.tick(name)
        elif what < 0.97:
            self._writes += 1
            group.write(name, f"w{self._writes}", transfer(f"w{self._writes}", "a", "b", 1))
        elif what < 0.98:
            group.cut ^= {name}
        elif what < 0.985:
            group.restart(name)
        elif what < 0.99:
            group.cut.clear()

    def calm_down(self):
        self.group.cut.clear()
        self.group.settle()
        for _ in range(3):
            for name in self._names:
                self.group.pass_ticks(name, 3 * ELECTION_TICKS)


@pytest.mark.seeds
@pytest.mark.parametrize("names", [THREE, *marked(pytest.mark.seeds, [FIVE])], ids=["three", "five"])
@pytest.mark.parametrize("seed", [0, *marked(pytest.mark.seeds, range(1, 5))])
def test_random_schedules_quarantine_only_the_wrong_node(names, seed, monkeypatch):
    monkeypatch.setattr(core, "COMPARE_TICKS", SWEEP_TICKS)
    chaos = Chaos(names, seed)
    group = chaos.group
    chaos.run(20_000)
    chaos.calm_down()
    assert not group.diverged
    assert not [event for _, event in group.events if isinstance(event, DigestsDiffer)]
    leaders = [event for _, event in group.events if isinstance(event, RoleChanged) and event.role is Role.LEADER]
    assert len(leaders) > 3
    assert len({notice.index for notice in group.notices}) > 20
    give_money_to(group, names[1], "a")
    compare_twice(group)
    assert [*group.diverged] == [names[1]]

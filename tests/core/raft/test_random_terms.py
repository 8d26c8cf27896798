"""Many short terms against the invariants: each leader is lost in the middle of its work.

A random group of nodes, cut off from the others, elects one of its members. That one proposes an entry or changes the
members. A few messages and writes later all nodes restart. So each leader finds what several others left on a few
nodes, and continues or replaces it. Only some orders of such terms show a majority that has an entry of an older term
and may still lose it (paper, figure 8), or two groups that use different configurations. In runs in which leaders last
they hardly ever occur. `cluster.Judge` checks every step. Repeat one run:

    pytest tests/core/raft/test_random_terms.py -k "seed-17"
"""

import random

import pytest

from bankd.core.raft.core import ChangeRefused, RaftOptions
from bankd.core.raft.messages import Configuration
from bankd.core.raft.ready import Role
from tests.core.nodes import node_ids
from tests.core.raft.cluster import Cluster
from tests.markers import marked

TERMS = 250
STEPS_BELOW = 60
# One entry in a message, so that older ones can arrive without the leader's own.
OPTIONS = RaftOptions(heartbeat_ticks=1, election_ticks=4, append_bytes_max=1)

each_seed = pytest.mark.parametrize(
    "seed", [0, 1, *marked(pytest.mark.seeds, range(2, 40))], ids=lambda seed: f"seed-{seed}"
)


def elect(cluster, group):
    """Restart all nodes, and let a group vote on its first member.

    Return whether that one leads: its log may be too short.
    """
    for name in cluster.disks:
        cluster.crash(name)
        cluster.start(name)
    cluster.network.clear()
    cluster.cuts = {
        (one, other) for one in cluster.disks for other in cluster.disks if (one in group) != (other in group)
    }
    raft = cluster.raft(group[0])
    cluster.tick(group[0], OPTIONS.election_ticks)
    while raft.role in (Role.PRE_CANDIDATE, Role.CANDIDATE) and cluster.is_busy(group):
        for name in group:
            cluster.persist(name)
        waiting, cluster.network = cluster.network, []
        for message in waiting:
            cluster.deliver(message)
    return raft.role is Role.LEADER


def take_steps(cluster, group, rng):
    """Deliver some messages in any order, and complete some writes."""
    for _ in range(rng.randrange(STEPS_BELOW)):
        if cluster.network and rng.random() < 0.5:
            cluster.deliver(cluster.network.pop(rng.randrange(len(cluster.network))))
        else:
            cluster.persist(rng.choice(group))


@pytest.mark.slow
@each_seed
def test_no_series_of_short_terms_breaks_an_invariant(seed):  # R01, S4
    rng, cluster, terms = random.Random(f"terms {seed}"), Cluster(node_ids(5), options=OPTIONS), 0
    for _ in range(TERMS):
        group = rng.sample(node_ids(5), 3)
        if elect(cluster, group):
            terms += 1
            if rng.random() < 0.5:
                cluster.propose(group[0], b"x")
            take_steps(cluster, group, rng)
    assert terms > TERMS // 10


@pytest.mark.seeds
@each_seed
def test_no_series_of_interrupted_changes_breaks_an_invariant(seed):  # R07, R10, S2, S4
    names = node_ids(6)
    rng, cluster, changes = random.Random(f"changes {seed}"), Cluster(names[:3], options=OPTIONS, joining=names[3:]), 0
    for _ in range(TERMS // 2):
        group = rng.sample(names, rng.randint(2, len(names)))
        elect(cluster, group)
        cluster.settle(group)
        for _ in range(rng.randint(0, 3)):
            changes += change_members(cluster, group, rng)
            take_steps(cluster, group, rng)
    assert changes > TERMS // 20


def change_members(cluster, group, rng):
    """Ask the leader for random voters, with all others as learners. Return whether it starts the change."""
    raft = cluster.raft(group[0])
    for _ in range(2 * (raft.role is Role.LEADER)):  # learners catch up
        cluster.tick(group[0])
        cluster.settle(group)
    if raft.role is not Role.LEADER:
        return False
    fit = {peer for peer, view in raft.progress.items() if view.is_caught_up} | raft.configuration.voters
    voters = frozenset(name for name in sorted(fit) if rng.random() < 0.6)
    try:
        if rng.random() < 0.1:
            raft.revert_change()
        else:
            raft.change_members(Configuration(voters, learners=frozenset(cluster.disks) - voters), {})
    except ChangeRefused:
        return False
    cluster.drain(group[0])
    return True

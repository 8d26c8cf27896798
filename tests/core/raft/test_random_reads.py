"""Reads at all nodes while leaders change: `cluster.Judge` checks that each one sees what was committed before it (R1).

Messages arrive late, twice or never, nodes restart, and some lose a part of their log and are refilled. Repeat one run:

    pytest tests/core/raft/test_random_reads.py -k "seed-17"
"""

import random
from itertools import count

import pytest

from bankd.core.raft.core import RaftOptions
from bankd.core.raft.ready import Role
from tests.core.nodes import Draws, node_ids
from tests.core.raft.cluster import Cluster
from tests.markers import marked

STEPS = 12_000
NETWORK_MAX = 40  # messages: older ones are lost
OPTIONS = RaftOptions(heartbeat_ticks=1, election_ticks=4, append_bytes_max=1)


class Run:
    def __init__(self, seed):
        self.rng = random.Random(f"reads {seed}")
        self.names = node_ids(3 if seed % 3 else 5)
        starts = count()
        self.cluster = Cluster(self.names, options=OPTIONS, draws=lambda name: Draws(f"{seed} {name} {next(starts)}"))
        self.read_ids = count(1)
        self.slow = set()
        self.answered = 0
        self.cluster.seen = self._see

    def _see(self, _name, ready):
        self.answered += len(ready.read_states)

    def take_step(self):
        steps = (self.deliver, self.persist, self.tick, self.read, self.propose, self.repeat, self.cut, self.restart)
        self.rng.choices(steps, (55, 18, 9, 6, 4, 2, 0.15, 0.1))[0](self.rng.choice(self.names))

    def deliver(self, _name):
        network = self.cluster.network
        del network[:-NETWORK_MAX]
        if network:
            self.cluster.deliver(network.pop(self.rng.randrange(len(network))))

    def persist(self, name):
        self.cluster.persist(name)
        if self.cluster.nodes[name].is_refilled:
            self.cluster.trust(name)

    def tick(self, name):
        if name not in self.slow or self.rng.random() < 0.1:
            self.cluster.tick(name)

    def read(self, name):
        self.cluster.read(name, next(self.read_ids))

    def propose(self, name):
        if self.cluster.raft(name).role is Role.LEADER:
            self.cluster.propose(name, b"x")

    def repeat(self, _name):
        if self.cluster.network:
            self.cluster.network.append(self.rng.choice(self.cluster.network))

    def cut(self, name):
        """Mostly a minority is cut off, and with it often the leader.

        Its clocks are slow, so it is long before that one steps down.
        """
        self.cluster.heal()
        self.slow = set()
        if self.rng.random() < 0.7:
            self.slow = {name, *self.rng.sample(self.names, len(self.names) // 2 - 1)}
            for one in self.slow:
                for other in set(self.names) - self.slow:
                    self.cluster.cut(one, other)

    def restart(self, name):
        self.cluster.crash(name)
        disk = self.cluster.disks[name]
        if self.rng.random() < 0.3 and all(other.lost is None for other in self.cluster.disks.values()):
            disk.lose(self.rng.randint(0, len(disk.entries)))
        self.cluster.start(name)


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, 3, *marked(pytest.mark.seeds, range(4, 30))], ids=lambda seed: f"seed-{seed}")
def test_no_read_misses_what_was_committed_before_it(seed):  # R02, R03
    run = Run(seed)
    for _ in range(STEPS):
        run.take_step()
    assert run.answered > STEPS // 200
    assert len(run.cluster.judge.leaders) > 3

"""One member, n1.

The test plays the other members: it sends their messages, and time passes only when the test says so.
"""

import attrs

from bankd.core.gossip.core import Mesh, MeshOptions
from bankd.core.gossip.messages import Ack, GossipMessage, Ping, PushPull
from tests.core.gossip.cluster import CLUSTER_ID, claim_of
from tests.core.nodes import Zeros


def alive(name, incarnation=1, **changes):
    """The claim of a live member about itself."""
    return attrs.evolve(claim_of(name), incarnation=incarnation, **changes)


class Solo:
    """n1 in a mesh of `size` members that know each other."""

    def __init__(self, size=4, *, seeds=(), options=None):
        self.options = options or MeshOptions()
        self.now_ns = 10**12
        self.mesh = Mesh(
            local=claim_of("n1"),
            cluster_id=CLUSTER_ID,
            seeds=seeds,
            options=self.options,
            random=Zeros(),
            now_ns=self.now_ns,
        )
        self.events = []
        self.others = [alive(f"n{number}") for number in range(2, size + 1)]
        self.receive(self.others[0], PushPull((), reply_wanted=False))
        for one in self.others:
            self.receive(one, Ack(0))
        self.pass_time(30)
        self.events.clear()

    def receive(self, sender, body, *claims):
        """Give n1 a message, and return what n1 sends."""
        self.mesh.step(GossipMessage(CLUSTER_ID, sender.node_id, (sender, *claims), body), self.now_ns)
        return self.envelopes()

    def envelopes(self):
        ready = self.mesh.ready()
        self.events += ready.events
        return list(ready.envelopes)

    def tick(self):
        """Let time pass until n1 has something to do, and return what it sends."""
        self.now_ns = max(self.now_ns, self.mesh.due_ns)
        self.mesh.tick(self.now_ns)
        return self.envelopes()

    def pass_time(self, periods, *, silent=()):
        """Let time pass while all members but the `silent` ones answer pings, and return what n1 sends."""
        end_ns, sent = self.now_ns + int(periods * self.options.period_ns), []
        while self.mesh.due_ns <= end_ns:
            envelopes = self.tick()
            for envelope in envelopes:
                sent.append(envelope)
                envelopes += self._answer(envelope, silent)
        self.now_ns = end_ns
        return sent

    def state(self, name):
        return self.mesh.members[name].claim.state

    def _answer(self, envelope, silent):
        body = envelope.message.body
        if isinstance(body, Ping) and envelope.to is not None and envelope.to not in silent:
            yield from self.receive(self.mesh.members[envelope.to].claim, Ack(body.sequence))


def other(name, incarnation):
    """Another node with that name, at another address."""
    return alive(name, incarnation, directory_id=9, address="other:1")

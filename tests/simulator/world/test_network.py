"""Links by themselves: what they lose, duplicate and delay, and how they fail."""

import attrs
import pytest

from bankd.core.raft.messages import HeartbeatRequest
from bankd.simulator.world.clocks import EventQueue
from bankd.simulator.world.links import Path
from bankd.simulator.world.network import IN_TRANSIT_MAX, Network
from bankd.simulator.world.plans.plan import NetworkOdds, Storm
from bankd.simulator.world.random import Stream
from bankd.types import DirectoryId
from bankd.wire.hello import Hello, PeerRole
from tests.simulator.world.clusters import MS, N1, N2, NODES, S


def arrivals(storm=None, **odds):
    """When each of 500 messages arrives, one sent every millisecond; a list for each."""
    path = Path(Stream(1, "link"), 2 * MS, **({"loss_ppm": 0, "duplicate_ppm": 0, "reorder_ppm": 0} | odds))
    return [path.arrivals_ns(number * MS, storm) for number in range(500)]


def test_link_without_faults_keeps_the_order_and_delays_up_to_tenfold():
    times = [time for (time,) in arrivals()]
    assert times == sorted(times)
    delays = [time - number * MS for number, time in enumerate(times)]
    assert 2 * MS <= min(delays) < 3 * MS < max(delays) <= 20 * MS


@pytest.mark.parametrize("storm", [None, Storm(0, S, (), 300_000, 300_000, 500 * MS)], ids=["odds", "storm"])
def test_loss_duplicates_and_reordering_come_by_their_odds(storm):
    came = arrivals(storm, loss_ppm=300_000, duplicate_ppm=300_000, reorder_ppm=300_000)
    assert 250 < sum(bool(times) for times in came) < 450
    assert sum(len(times) > 1 for times in came) > 50
    firsts = [times[0] for times in came if times]
    assert firsts != sorted(firsts)


@attrs.define(eq=False)
class Mailbox:
    """A node that accepts every other one, and keeps what comes."""

    hello_: Hello
    numbers: list = attrs.field(factory=list)
    lost_peers: list = attrs.field(factory=list)

    def receive(self, message):
        self.numbers.append(message.term)

    def lose_peer(self, peer):
        self.lost_peers.append(peer)

    def check_peer(self, peer):
        pass

    def hello(self):
        return self.hello_

    def wants(self, peer):
        return True

    def check_dialer(self, theirs):
        return None

    check_acceptor = check_dialer

    @property
    def peers(self):
        return self


class Post:
    def __init__(self, **odds):
        self.queue = EventQueue()
        self.network = Network(NODES, NetworkOdds(**odds), 1, self.queue)
        self.boxes = {node: Mailbox(Hello(PeerRole.PEER, node_id=node, directory_id=DirectoryId(1))) for node in NODES}
        for node, box in self.boxes.items():
            self.network.attach(node, box)
            self.network.connect_all(node)

    def send(self, *numbers, sender=N1, to=N2):
        for number in numbers:
            self.network.send(HeartbeatRequest(to, sender, number, 0))

    def wait(self, ns=S):
        self.queue.run_until(self.queue.now_ns + ns)


def test_partition_is_one_way_loses_what_is_in_transit_and_may_overlap_another():
    post = Post()
    post.send(1)
    for _ in range(2):
        post.network.cut([(N1, N2)])
    post.send(3, sender=N2, to=N1)
    post.wait()
    post.network.mend([(N1, N2)])
    post.send(2)
    post.wait()
    assert (post.boxes[N2].numbers, post.boxes[N1].numbers) == ([], [3])
    post.network.mend([(N1, N2)])
    post.send(4)
    post.wait()
    assert post.boxes[N2].numbers == [4]


def test_blocked_link_delivers_everything_together_and_drops_what_does_not_fit():
    post = Post()
    post.network.clog([(N1, N2)])
    post.send(*range(IN_TRANSIT_MAX + 50))
    post.wait()
    assert post.boxes[N2].numbers == []
    post.network.unclog([(N1, N2)])
    post.wait(0)
    assert post.boxes[N2].numbers == list(range(IN_TRANSIT_MAX))
    assert post.boxes[N1].lost_peers == [N2]  # once


def test_messages_to_one_directory_do_not_reach_another_with_the_same_name():
    post = Post()
    post.network.clog([(N1, N2)])
    post.send(1, 2, 3)
    post.wait()
    post.boxes[N2].hello_ = attrs.evolve(post.boxes[N2].hello_, directory_id=DirectoryId(2))
    post.network.disconnect(N2)
    post.network.connect_all(N2)
    post.send(4, 5)
    post.network.unclog([(N1, N2)])
    post.wait()
    assert post.boxes[N2].numbers == [4, 5]

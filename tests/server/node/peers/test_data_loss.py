"""A node records the starts of its peers, and learns from their refusals that it lost data."""

import attrs
import pytest

from bankd.core.replica.events import RefillMarkerRemoved
from bankd.errors import Code, DiskFailed, MustRefill, NodeRemoved, Refusal
from bankd.server.node.peers.data_loss import PEERS_MAX, end_refill
from bankd.storage.peer_starts import PeerStarts
from bankd.storage.replica.jobs import run_steps
from bankd.types import Start
from bankd.wire.hello import Hello, PeerRole
from tests.server.node.peers.helpers import DATA, A, B, a_disk, new_known_peers, write

N2, N3 = "n2", "n3"
OURS = Hello(PeerRole.PEER, node_id="n1", boots=4)


def older_copy(boots):
    return Refusal(Code.FAILED_PRECONDITION, "OLDER_COPY", "older", metadata={"boots": str(boots)})


@pytest.mark.parametrize(
    ("met", "known"),
    [
        ([Start(A, 1, 1), Start(A, 3, 3)], Start(A, 3, 3)),
        ([Start(A, 3, 3), Start(A, 1, 1)], Start(A, 3, 3)),  # it is refilling, or it had not been let in
        ([Start(A, 3, 3), Start(A, 3, 4)], Start(A, 3, 4)),  # the same, and when it is refilled it is known
        ([Start(A, 3, 3), Start(A)], Start(A, 3, 3)),
        ([Start(A), Start(A, 3, 3)], Start(A, 3, 3)),
    ],
)
def test_last_start_of_a_peer_is_known_immediately_and_after_a_restart(met, known):
    disk = a_disk()
    before = new_known_peers(disk)
    for start in met:
        before.record_start(N2, start)
    assert (before.last_start(N2), before.last_start(N3)) == (known, None)
    write(before)
    disk.lose_power(lambda: False)
    after = new_known_peers(disk)
    assert (after.last_start(N2), after.last_start(N3)) == (known, None)


def test_starts_seen_during_a_write_are_written_by_the_next_one():
    disk = a_disk()
    before = new_known_peers(disk)
    before.record_start(N2, Start(A, 1, 1))
    under_way = before.jobs.next_work()
    assert under_way is not None
    step = next(under_way)
    before.record_start(N2, Start(A, 2, 2))
    before.record_start(N3, Start(B, 9, 9))
    assert step is not None
    step()
    run_steps(under_way)
    write(before)
    assert PeerStarts(disk, DATA).seen == {N2: Start(A, 2, 2), N3: Start(B, 9, 9)}


def test_start_that_finds_a_full_disk_is_reported_and_written_later():
    disk, told = a_disk(), list[str]()
    before = new_known_peers(disk, told=told)
    disk.full = True
    before.record_start(N2, Start(A, 1, 1))
    write(before)
    assert len(told) == 1
    assert before.last_start(N2) == Start(A, 1, 1)
    disk.full = False
    before.record_start(N3, Start(B, 1, 1))
    write(before)
    assert PeerStarts(disk, DATA).seen == {N2: Start(A, 1, 1), N3: Start(B, 1, 1)}


def test_later_start_of_a_peer_shows_that_the_one_before_has_ended():
    disk, ended = a_disk(), []
    known_peers = new_known_peers(disk, ended=ended.append)
    for start, count in ((Start(A, 1, 1), 0), (Start(A, 1, 1), 0), (Start(A, 2, 2), 1), (Start(A, 1, 1), 1)):
        known_peers.record_start(N2, start)
        assert ended == count * [N2]


def test_number_of_recorded_peers_is_bounded():  # B1
    """The file would grow beyond what a start reads, and then all are forgotten."""
    disk = a_disk()
    before = new_known_peers(disk)
    before.record_start(N2, Start(A, 1, 1))
    for number in range(PEERS_MAX):
        before.record_start(f"{number:0>64}", Start(B, 1, 1))
    before.record_start(N2, Start(A, 2, 2))
    write(before)
    after = PeerStarts(disk, DATA)
    assert (after.damage, len(after.seen), after.seen[N2]) == (None, PEERS_MAX, Start(A, 2, 2))


def test_disk_failure_while_a_start_is_written_ends_the_node():
    disk = a_disk()
    before = new_known_peers(disk)
    disk.fail_next("sync")
    before.record_start(N2, Start(A, 1, 1))
    with pytest.raises(DiskFailed):
        write(before)


def test_each_peer_is_believed_once_in_a_process():
    """So a peer that calls every node an older copy causes one refill at most."""
    believed = {}
    for peer, boots in ((N2, 7), (N3, 9)):
        with pytest.raises(
            MustRefill, match=f"{peer} has seen start {boots} of this node, but its data directory is at start 4"
        ) as loss:
            new_known_peers(believed=believed).handle_refusal(peer, older_copy(boots), OURS, is_new_single_node=True)
        assert not loss.value.state_is_void
        for later in (boots, boots + 100):
            new_known_peers(believed=believed).handle_refusal(peer, older_copy(later), OURS, is_new_single_node=True)
    assert believed == {N2: 7, N3: 9}


def test_node_whose_cluster_has_changed_since_it_began_does_not_begin_it_once_more():
    def reused(index):
        return Refusal(Code.FAILED_PRECONDITION, "NODE_ID_REUSED", "", metadata={"index": index})

    first = attrs.evolve(OURS, configuration_index=3)  # the raise of the cluster version in a new cluster
    with pytest.raises(MustRefill, match="this directory began empty") as loss:
        new_known_peers().handle_refusal(N2, reused("8"), first, is_new_single_node=True)
    assert loss.value.state_is_void
    known = new_known_peers()
    known.handle_refusal(N2, reused("1"), first, is_new_single_node=True)
    known.handle_refusal(N2, reused("8"), attrs.evolve(first, refilling=True), is_new_single_node=True)
    known.handle_refusal(N2, reused("8"), first, is_new_single_node=False)


def test_removed_node_ends_unless_it_knows_a_newer_configuration():
    ours = attrs.evolve(OURS, configuration_index=8)

    def refuse(index):
        removed = Refusal(Code.FAILED_PRECONDITION, "REMOVED", "", metadata={"index": index})
        new_known_peers().handle_refusal(N2, removed, ours, is_new_single_node=False)

    refuse("7")
    with pytest.raises(NodeRemoved):
        refuse("8")


def test_refilled_node_may_vote_once_the_marker_is_removed_from_its_disk():
    done = []
    run_steps(end_refill(lambda: done.append("removed"), done.append))
    assert done == ["removed", RefillMarkerRemoved()]

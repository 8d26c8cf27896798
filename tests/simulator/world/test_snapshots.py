"""Whole simulated clusters whose logs lose their beginnings: nodes come back by snapshot, whatever meets them there."""

import pytest

from bankd.simulator.world.cluster import Cluster
from bankd.simulator.world.disk import SimDisk
from bankd.simulator.world.plans.plan import OLD_VERSION, Crash, Fault, Partition, Rot
from bankd.storage.files.file_names import STATE_SUFFIX
from bankd.storage.snapshots.format import file_name
from tests.simulator.world.clusters import MS, N1, N3, NODES, S
from tests.simulator.world.snapshots import EVERY, busy, watched

pytestmark = pytest.mark.seeds

AWAY = Crash(4 * S, 12 * S, N3, power=False)
TO_AND_FROM = tuple((a, b) for a in NODES for b in NODES if a != b and N3 in (a, b))
CUT_OFF = Partition(4 * S, 12 * S, TO_AND_FROM)


@pytest.mark.parametrize("away", [AWAY, CUT_OFF], ids=["down", "cut off"])
def test_a_node_that_was_away_for_long_comes_back_by_snapshot(away: Fault) -> None:
    notes = watched(busy(away))
    installed = notes.times("installed", N3)
    assert [at_ns // S for at_ns in installed] == [16]
    assert notes.times("installed") == installed


@pytest.mark.parametrize("every", [EVERY, 3 * EVERY])
def test_a_snapshot_that_one_leader_began_to_send_is_finished_by_the_next_under_load(every: int) -> None:
    """Both took the same one, though n1 started once more than n2, and neither applies as many entries at a time."""
    restart = Crash(3 * S, 500 * MS, N1, power=False)
    quiet = watched(busy(AWAY, restart, chunk_bytes=200, every=every, calls=1_000))
    third_ns, sender = [(at_ns, node) for at_ns, node, what, _ in quiet.happened if what == "chunk"][2]
    ends = Crash(third_ns + 1, 10 * S, sender, power=False)
    notes = watched(busy(AWAY, restart, ends, chunk_bytes=200, every=every, calls=1_000))
    sent = [(by, index, offset) for by, to, index, offset in notes.sent if to == N3]
    assert len({by for by, _, _ in sent}) == 2
    assert len({index for _, index, _ in sent}) == 1
    assert [offset for _, _, offset in sent] == [200 * number for number in range(len(sent))]


@pytest.mark.nightly
def test_a_receiver_that_loses_power_between_its_snapshot_and_the_log_after_it_starts_from_the_snapshot() -> None:
    at_ns = watched(busy(AWAY)).times("SnapshotReceived", N3)[0]
    notes = watched(busy(AWAY, Crash(at_ns - 1, S, N3, power=True)))
    restored = notes.found[N3][-1].restored
    assert restored is not None
    assert notes.found[N3][-1].recovered.base_index == restored.index  # a new log after it
    assert not [time for time in notes.times("installed", N3) if time < at_ns + S]


def test_a_newest_snapshot_that_rotted_is_replaced_by_the_older_one_and_the_log() -> None:
    rots = Rot(10 * S, S, N3)
    starts: list[tuple[str, ...]] = []

    def spoil(world: Cluster) -> None:
        def rot() -> None:
            node = world.nodes[N3]
            node.end("killed", power=False, for_ns=S)
            starts.append(rot_newest(node.disk))

        world.context.queue.at(10 * S, rot)

    notes = watched(busy(), spoil, checked_as=busy(rots))
    restored = notes.found[N3][-1].restored
    newest, older = starts[0]
    assert restored is not None
    assert file_name(restored.index, restored.term, OLD_VERSION) == older < newest
    assert notes.of(N3, "boot")[-1] == 11 * S


def rot_newest(disk: SimDisk) -> tuple[str, ...]:
    """Flip a bit in the newest snapshot; returns its name and that of the older one."""
    files = disk.copy()
    newest, older = sorted((path for path in files if path.name.endswith(STATE_SUFFIX)), reverse=True)
    content = bytearray(files[newest])
    content[len(content) // 2] ^= 1
    disk.restore({**files, newest: bytes(content)})
    return newest.name, older.name


# Faults of disks

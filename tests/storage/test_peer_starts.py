"""PEERS: the last start of each peer survives crashes, and a damaged file reads as empty."""

from pathlib import Path

import pytest

from bankd.storage.files.file_names import PEERS
from bankd.storage.peer_starts import PeerStarts
from bankd.types import Start
from tests.storage.crashes import every_interruption, every_power_loss
from tests.storage.histories import LoggedDisk, flips_and_cuts, new_disk

DATA = Path("n1")
N2, N3 = "n2", "n3"
A, B = 0xA, 0xB


def directory(disk):
    disk.mkdir(DATA)
    disk.fsync_dir(Path())
    return disk


@pytest.mark.parametrize(
    ("met", "remembered"),
    [
        ([], None),
        ([Start(A, 1, 7)], Start(A, 1, 7)),
        ([Start(A, 1, 7), Start(A, 3, 8)], Start(A, 3, 8)),
        ([Start(A, 3, 7), Start(B, 1, 8)], Start(B, 1, 8)),
    ],
)
def test_last_recorded_start_of_each_peer_is_remembered(met, remembered):
    disk = directory(new_disk())
    peers = PeerStarts(disk, DATA)
    peers.note({N3: Start(A, 9, 1)})
    for start in met:
        peers.note({N2: start})
    assert peers.seen.get(N2) == remembered
    disk.lose_power(lambda: False)
    found = PeerStarts(disk, DATA)
    assert (found.seen.get(N2), found.seen[N3], found.damage) == (remembered, Start(A, 9, 1), None)


def test_known_start_is_not_written_again():
    disk = LoggedDisk()
    directory(disk)
    peers = PeerStarts(disk, DATA)
    peers.note({N2: Start(A, 4), N3: Start(B, 1)})
    disk.log.clear()
    peers.note({N2: Start(A, 4)})
    peers.note({})
    assert disk.log == []


def test_every_power_loss_at_every_operation_leaves_the_old_file_or_the_new_one():
    def begin(seed):
        disk = directory(new_disk(seed))
        PeerStarts(disk, DATA).note({N2: Start(A, 1)})
        return disk

    left = []
    for stopped in every_interruption(begin, lambda disk: PeerStarts(disk, DATA).note({N2: Start(A, 2)})):
        for disk in every_power_loss(stopped):
            found = PeerStarts(disk, DATA)
            assert found.damage is None
            left.append(found.seen[N2].boots)
    assert (set(left), left[0], left[-1]) == ({1, 2}, 1, 2)


def test_damaged_file_is_reported_and_read_as_empty():
    disk = directory(new_disk())
    PeerStarts(disk, DATA).note({N2: Start(A, 3, 7)})
    sound = disk.copy()[DATA / PEERS]
    for damaged in flips_and_cuts(sound):
        disk.restore({DATA / PEERS: damaged})
        found = PeerStarts(disk, DATA)
        assert found.seen == {}
        assert (found.damage or "").startswith("n1/PEERS: expected ")
    found.note({N2: Start(A, 4, 8)})
    assert (PeerStarts(disk, DATA).seen, PeerStarts(disk, DATA).damage) == ({N2: Start(A, 4, 8)}, None)

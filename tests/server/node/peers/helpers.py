"""Helpers that several test files use."""

from pathlib import Path

from bankd.server.node.peers.data_loss import KnownPeers
from bankd.simulator.world.disk import SimDisk
from bankd.simulator.world.random import Stream
from bankd.storage.peer_starts import PeerStarts
from bankd.storage.replica.jobs import run_steps

DATA = Path("n1")
A, B = 0xA, 0xB


def a_disk():
    disk = SimDisk(Stream(1, "disk"))
    disk.mkdir(DATA)
    disk.fsync_dir(Path())
    return disk


def new_known_peers(disk=None, believed=None, told=None, ended=lambda peer: None):
    words = [] if told is None else told
    return KnownPeers(PeerStarts(disk or a_disk(), DATA), {} if believed is None else believed, words.append, ended)


def write(known):
    """Do the waiting jobs."""
    while (work := known.jobs.next_work()) is not None:
        run_steps(work)

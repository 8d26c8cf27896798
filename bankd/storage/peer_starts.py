"""Remember the last start of every peer: its directory id, its number of starts, and the nonce of that start.

A node that comes back with another data directory, or with an older copy of its own, is recognised by this. The handshake decides what
follows (wire/hello.py).

    PEERS   a framed protobuf `Peers` (framed_file.py, proto/storage.proto)

If the file cannot be read, the node starts with an empty one. That costs a warning, never money. After `bankd force-new-cluster` the file
also names the node itself.

Limits: a peer that left the cluster is remembered forever, in about 80 bytes.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import Final

from bankd.errors import DiskFailed
from bankd.pb import storage_pb2
from bankd.storage.files.disk import Disk
from bankd.storage.files.file_names import PEERS
from bankd.storage.files.framed_file import framed, read_framed, read_if_there, replace_file
from bankd.types import DirectoryId, NodeId, Start

FORMAT_VERSION: Final = 1
PEERS_BYTES_MAX: Final = 1 << 20


class PeerStarts:
    """The file of one node. Owned by one thread at a time; blocks.

    `damage`: why what an earlier start had noted could not be read; None: it was, or there was none.
    """

    def __init__(self, disk: Disk, directory: Path) -> None:
        """Read PEERS in a data directory. A disk that does not give it back has damaged it."""
        self.damage: str | None = None
        self._disk = disk
        self._path = directory / PEERS
        self._seen: dict[NodeId, Start] = {}
        try:
            data = read_if_there(disk, self._path, PEERS_BYTES_MAX)
            self._seen = {} if data is None else decode_peers(data)
        except ValueError as error:
            self.damage = f"{self._path}: expected {error}"
        except DiskFailed as error:
            self.damage = f"{self._path}: expected to be readable ({error})"

    @property
    def seen(self) -> Mapping[NodeId, Start]:
        """What is noted of every peer that was ever met."""
        return self._seen

    def note(self, news: Mapping[NodeId, Start]) -> None:
        """Take note of peers that were met, durably, each in the place of what was known of it.

        Raises:
          DiskFailed, DiskFull: it is not noted.
        """
        seen = {**self._seen, **news}
        if seen == self._seen:
            return
        replace_file(self._disk, self._path, encode_peers(seen))
        self._seen = seen


def encode_peers(seen: Mapping[NodeId, Start]) -> bytes:
    peers = [
        storage_pb2.Peer(node_id=peer, incarnation=start.directory_id, boots=start.boots, nonce=start.nonce)
        for peer, start in sorted(seen.items())
    ]
    return framed(storage_pb2.Peers(format_version=FORMAT_VERSION, peers=peers).SerializeToString())


def decode_peers(data: bytes) -> dict[NodeId, Start]:
    """Return what the file's bytes say.

    Raises ValueError: they are damaged, or a newer program's; says what was expected.
    """
    found = storage_pb2.Peers()
    if (damage := read_framed(data, found)) is not None:
        raise ValueError(damage)
    if found.format_version != FORMAT_VERSION:
        raise ValueError(f"format {FORMAT_VERSION}, not {found.format_version}")
    return {NodeId(peer.node_id): Start(DirectoryId(peer.incarnation), peer.boots, peer.nonce) for peer in found.peers}

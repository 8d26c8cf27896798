"""Snapshots of a ledger in memory: the bytes of the very file that a node would have."""

import attrs
import zstandard

from bankd.core.raft.messages import Configuration
from bankd.status import SnapshotPart, SnapshotTaken
from bankd.storage.snapshots.format import ZSTD_LEVEL, ChunkCodec, SnapshotHeader, encode_footer, encode_header
from bankd.types import NodeId, Term
from bankd.wire.entries import encode_configuration
from bankd.wire.snapshots.rows import encode_block

TERM = Term(1)
MEMBERS = ("n1", "n2", "n3")


@attrs.frozen
class SnapshotFile:
    taken: SnapshotTaken
    data: bytes

    def part(self, offset, bytes_max):
        taken = self.taken
        data = self.data[offset : offset + bytes_max]
        return SnapshotPart(taken.index, taken.term, taken.size_bytes, taken.content_id, offset, data)


def snapshot_of(ledger, cluster_id, **changes):
    """The file of its state, one block a chunk. `changes` make a header that says something else."""
    configuration = Configuration(voters=frozenset(map(NodeId, MEMBERS)))
    header = SnapshotHeader(
        cluster_id=cluster_id,
        index=ledger.applied_index,
        term=TERM,
        time_ns=ledger.last_time_ns,
        commands_bytes=0,
        digest=ledger.digest,
        configuration=encode_configuration(configuration, {}),
    )
    chunks = [encode_block(block) for block in ledger.freeze().blocks()]
    return sealed(attrs.evolve(header, **changes), chunks)


def sealed(header, chunks):
    encoded = encode_header(header)
    tally = ChunkCodec(encoded)
    compressor = zstandard.ZstdCompressor(level=ZSTD_LEVEL)
    data = encoded + b"".join([tally.encode_chunk(compressor, chunk) for chunk in chunks])
    footer = tally.footer()
    taken = SnapshotTaken(header.index, header.term, footer.file_bytes, footer.content_id)
    return SnapshotFile(taken, data + encode_footer(footer))

"""Check and word the answers about snapshots: one that was taken, and the parts of its file.

A part is raw bytes of the file. Only the whole proves itself (bankd/storage/snapshots/format.py), so the reader of
parts verifies the file that results. What is checked here is that a part belongs to the file that was asked for, and
brings the reader on.
"""

from typing import Final

from bankd.errors import Code, ProtocolError, Refusal
from bankd.pb import cluster_pb2 as pb
from bankd.status import SnapshotPart, SnapshotTaken
from bankd.types import LogIndex, Term
from bankd.wire.by_name import to_value
from bankd.wire.protobuf import parse

PART_BYTES_MAX: Final = 1 << 20  # a quarter of a frame; on its own connection it delays no other answers


def decode_snapshot_taken(body: bytes, at_least: LogIndex) -> SnapshotTaken:
    """The snapshot that was asked for with this index. Raises ProtocolError: it does not cover it."""
    message = parse(pb.TriggerSnapshotResponse, body)
    if message.index < at_least:
        raise ProtocolError(f"a snapshot at {message.index}, asked for was one that covers {at_least}")
    return to_value(SnapshotTaken, message)


def decode_snapshot_part(body: bytes, index: LogIndex, term: Term, offset: int) -> SnapshotPart:
    """The part that was asked for with these numbers. Raises ProtocolError: it is not, or leads nowhere."""
    message = parse(pb.ReadSnapshotResponse, body)
    if message.offset != offset or (index and (message.index, message.term) != (index, term)):
        asked, found = f"{index}-{term} at {offset}", f"{message.index}-{message.term} at {message.offset}"
        raise ProtocolError(f"a part of snapshot {found}, asked for was {asked}")
    left = message.size_bytes - offset
    if len(message.data) > min(left, PART_BYTES_MAX) or (left > 0 and not message.data):
        raise ProtocolError(f"a part of {len(message.data)} bytes, where {left} are left")
    return to_value(SnapshotPart, message)


def snapshot_not_found(index: LogIndex, term: Term) -> Refusal:
    """This node holds no such snapshot, or no more."""
    which = f"snapshot of index {index} and term {term}" if index else "sound snapshot"
    return Refusal(Code.NOT_FOUND, "SNAPSHOT_NOT_FOUND", f"this node holds no {which}", metadata={"index": str(index)})


def snapshot_damaged(index: LogIndex, reason: str) -> Refusal:
    """Its disk did not give the file back as it was written."""
    return Refusal(Code.DATA_LOSS, "SNAPSHOT_DAMAGED", reason, metadata={"index": str(index)})


def snapshot_offset_wrong(index: LogIndex, offset: int, size_bytes: int) -> Refusal:
    """The file ends before that."""
    message = f"the snapshot of index {index} has {size_bytes} bytes, byte {offset} was asked for"
    return Refusal(Code.OUT_OF_RANGE, "OFFSET_OUT_OF_RANGE", message, metadata={"index": str(index)})

"""Keep a second copy of the term and the vote next to the log, so that a node notices when its log has lost them.

`wal/STATE` has two slots of one sector each. A write goes to the older slot, so a crash leaves the newer one. An
earlier process may have been killed, or its sync may have failed. Its last write can then be readable from the page
cache although it is not on the disk. To discard such a write, every start replaces the whole file
(files/framed_file.py) with a new one in which one slot is filled. All numbers are little-endian.

    slot   u8 edge · magic · u32 version · u64 cluster id · u64 directory id · u64 sequence · u64 boots · u64 term
           · u8 bytes of node id · u8 bytes of the vote · node id · the node voted for
           · u8 starts remembered · their nonces, u64 each, the present one first · zeros
           · u32 CRC32C of all that · u8 edge

The magic is "BANKVOT" and a newline, and the version is 1. The edges of a slot reveal a torn write. They are 0xAA and
0x55 in turn. A vote of 0 bytes is no vote.

`sequence` counts the writes to the file from 0; even ones go to the first slot, odd ones to the second.

`boots` and the nonces let peers notice that a data directory was replaced by an older copy. `boots` counts the starts
of the node, and each start draws a nonce. Suppose that a peer has seen start 5, and that a copy from start 4 is then
put back. The copy's next start is also number 5, but has another nonce. If a peer has seen more starts than the node
remembers, the node continues from the peer's count. A refilling node remembers only its present start: the earlier ones
need no comparison any more.

Rules:
- Term and vote are written to the log first, then to this file, and only then does the node answer. If the file is
  behind a sound log, a crash came between the two. If it is ahead, the log has lost something that was synced.
- Both edges of a slot have the same value, which changes with each write to the slot; at first they are zeros. A
  complete write replaces both old edges, and a flipped bit cannot restore one. So an unreadable slot with an old edge
  is harmless: it holds an interrupted write, or one that is older than the other slot's. An unreadable slot without an
  old edge may have held the newest write.
- `StateFound.doubt` is set in that last case. The file can then still prove that the log lost something, but it cannot
  supply the term and vote for a new log.

Limits: if a disk reports a write that it never made, that is noticed one write later. If both slots are lost, `boots`
begins at 1 again, and peers take the node for an older copy. STARTS_MAX starts are remembered: an older copy that was
started more often before it met a peer is not recognised by its nonces.
"""

import struct
from pathlib import Path
from typing import Final

import attrs
from fastcrc.crc32 import iscsi as crc32c

from bankd.core.raft.messages import HardState
from bankd.errors import DataDirForeign
from bankd.storage.files.disk import Disk, DiskFile
from bankd.storage.files.file_names import STATE
from bankd.storage.files.framed_file import read_if_there, replace_file, require_format
from bankd.storage.files.identity import Identity
from bankd.storage.log.records import SECTOR_BYTES
from bankd.storage.log.segment import Owner
from bankd.types import NO_STARTS, ClusterId, DirectoryId, NodeId, Starts, Term

VERSION: Final = 1
SLOTS: Final = 2
STATE_BYTES: Final = SLOTS * SECTOR_BYTES
STARTS_MAX: Final = 16  # how many starts a slot remembers

_MAGIC: Final = b"BANKVOT\n"
_EDGES: Final = (0xAA, 0x55)  # no single bit flip turns one into the other, or into the initial zeros
_HEADER: Final = struct.Struct("<B8sIQQQQQBB")
_TRAILER: Final = struct.Struct("<IB")  # CRC32C, edge
_COVERED_BYTES: Final = SECTOR_BYTES - _TRAILER.size


@attrs.frozen
class Slot:
    """The content of one slot of the file."""

    owner: Owner
    sequence: int
    starts: Starts
    hard_state: HardState


@attrs.frozen
class NewStart:
    """Describes the start of a process that opens a log.

    `nonce` differs for each start, and is not 0 (`core.replica.past_programs`). `boots_seen` is the number of starts
    that a peer has seen; this start gets a higher number. With `refilling`, all earlier starts are forgotten.
    """

    nonce: int
    boots_seen: int = 0
    refilling: bool = False


FIRST_START: Final = NewStart(0)  # for tools that talk to no peer


@attrs.frozen
class StateFound:
    """The result of reading the file.

    `newest` is the newest valid slot. `doubt` is set if a newer one may have been lost. It is the text that follows
    "expected" in the error message, such as "1024 bytes of wal/STATE, not 512".
    """

    newest: Slot | None
    doubt: str | None


class StateFile:
    """The STATE file of one node, open for writing. The node's log owns it."""

    def __init__(self, file: DiskFile, newest: Slot) -> None:
        """Use `begin` to create a StateFile."""
        self._file = file
        self._newest = newest

    @classmethod
    def begin(
        cls,
        disk: Disk,
        directory: Path,
        identity: Identity,
        stored: StateFound,
        hard_state: HardState,
        start: NewStart,
    ) -> "StateFile":
        """Durably replace the file with the `hard_state` of an intact log, and with one more start than was `stored`.

        Raises:
          DiskFailed, DiskFull.
        """
        path = directory / STATE
        before = NO_STARTS if stored.newest is None else stored.newest.starts
        earlier_nonces = () if start.refilling else before.nonces
        nonces = (start.nonce, *earlier_nonces)[:STARTS_MAX]
        starts = Starts(max(before.boots, start.boots_seen) + 1, nonces)
        first = Slot(Owner.of(identity), sequence=0, starts=starts, hard_state=hard_state)
        replace_file(disk, path, encode_slot(first).ljust(STATE_BYTES, b"\0"))
        return cls(disk.open(path), first)

    @property
    def hard_state(self) -> HardState:
        return self._newest.hard_state

    @property
    def starts(self) -> Starts:
        """The node's starts, including the current one."""
        return self._newest.starts

    def write(self, hard_state: HardState) -> None:
        """Make a copy of this term and vote durable.

        Raises:
          DiskFailed: the file must not be used again.
        """
        slot = attrs.evolve(self._newest, sequence=self._newest.sequence + 1, hard_state=hard_state)
        self._file.pwrite(encode_slot(slot), slot.sequence % SLOTS * SECTOR_BYTES)
        self._file.sync()
        self._newest = slot

    def close(self) -> None:
        self._file.close()


def read_state(disk: Disk, directory: Path, identity: Identity) -> StateFound:
    """Read the STATE file in a log's directory.

    Raises:
      DataDirForeign: it belongs to another node, or a newer program wrote it.
      DiskFailed.
    """
    path = directory / STATE
    data = read_if_there(disk, path, STATE_BYTES + 1)  # The extra byte reveals a file that is too long.
    if data is None:
        return StateFound(None, f"{path}, which is missing")
    stored = inspect_state(data, path)
    if stored.newest is not None and stored.newest.owner != Owner.of(identity):
        raise DataDirForeign(
            f"{path} belongs to {stored.newest.owner}, this is {Owner.of(identity)}: put back its own log"
        )
    return stored


def copy_starts(disk: Disk, source: Path, source_identity: Identity, target: Path, identity: Identity) -> None:
    """Give a new log the starts of the log that it replaces. Raises as `read_state`, and DiskFull."""
    old, new = read_state(disk, source, source_identity).newest, read_state(disk, target, identity).newest
    if old is not None and new is not None:
        slot = attrs.evolve(new, sequence=0, starts=old.starts)
        replace_file(disk, target / STATE, encode_slot(slot).ljust(STATE_BYTES, b"\0"))


def inspect_state(data: bytes, path: Path) -> StateFound:
    """Decode the content of the STATE file `path`, without checking which node it belongs to.

    Raises:
      DataDirForeign: a newer program wrote it.
    """
    sectors = [data[at : at + SECTOR_BYTES] for at in range(0, STATE_BYTES, SECTOR_BYTES)]
    slots = [_read_slot(sector, slot_number, path) for slot_number, sector in enumerate(sectors)]
    newest = max(filter(None, slots), key=lambda slot: slot.sequence, default=None)
    if newest is None:
        return StateFound(None, f"an intact slot in {path}, but both slots are invalid")
    if len(data) != STATE_BYTES:
        return StateFound(newest, f"{STATE_BYTES} bytes of {path}, not {len(data)}")
    slot_number = 1 - newest.sequence % SLOTS  # the slot that does not hold `newest`
    if not _is_older(slots[slot_number], sectors[slot_number], newest):
        return StateFound(
            newest, f"write {newest.sequence - 1} in slot {slot_number} of {path}, or the beginning of the next"
        )
    return StateFound(newest, None)


def find_lost_vote(logged: HardState, stored: StateFound) -> str | None:
    """Check that the log has not lost a term or a vote that the STATE file has.

    Return None if it has not, and otherwise a description of what was expected.
    """
    if stored.newest is None:
        return None
    copied = stored.newest.hard_state
    if logged == copied or _rank(logged) > _rank(copied):
        return None
    return f"a log with {_described(copied)}, as {STATE} has it, not one with {_described(logged)}"


def encode_slot(slot: Slot) -> bytes:
    """Encode a slot as one sector."""
    node_id = slot.owner.node_id.encode()
    voted_for = (slot.hard_state.voted_for or "").encode()
    edge = _edge_of(slot.sequence)
    header = _HEADER.pack(
        edge,
        _MAGIC,
        VERSION,
        slot.owner.cluster_id,
        slot.owner.directory_id,
        slot.sequence,
        slot.starts.boots,
        slot.hard_state.term,
        len(node_id),
        len(voted_for),
    )
    nonces = struct.pack(f"<B{len(slot.starts.nonces)}Q", len(slot.starts.nonces), *slot.starts.nonces)
    covered = (header + node_id + voted_for + nonces).ljust(_COVERED_BYTES, b"\0")
    assert len(covered) == _COVERED_BYTES, f"node ids of {len(node_id)} and {len(voted_for)} bytes"
    return covered + _TRAILER.pack(crc32c(covered), edge)


def _rank(state: HardState) -> tuple[int, bool]:
    """Return a key that orders hard states by age: terms only rise, and within a term a vote can only be added."""
    return state.term, state.voted_for is not None


def _described(state: HardState) -> str:
    return f"term {state.term} and " + (f"a vote for {state.voted_for}" if state.voted_for else "no vote")


def _edge_of(sequence: int) -> int:
    return _EDGES[sequence // SLOTS % len(_EDGES)]  # the next write to the same slot has the other one


def _is_older(slot: Slot | None, sector: bytes, newest: Slot) -> bool:
    """Whether it is certain that a slot, even an unreadable one, holds no write that was completed after `newest`."""
    if slot is not None:
        return slot.sequence == newest.sequence - 1 and slot.owner == newest.owner
    # A completed newer write would have replaced both edges. A slot that was never written has zeros there.
    old_edge = _edge_of(newest.sequence - 1) if newest.sequence else 0
    return old_edge in (sector[0], sector[-1])


def _read_slot(sector: bytes, number: int, path: Path) -> Slot | None:
    if len(sector) < SECTOR_BYTES:
        return None
    crc, last_edge = _TRAILER.unpack_from(sector, _COVERED_BYTES)
    if crc != crc32c(sector[:_COVERED_BYTES]) or last_edge != sector[0]:
        return None
    try:
        slot = _decode_slot(sector, path)
    except UnicodeDecodeError, IndexError, struct.error:  # invalid UTF-8 in a node id, or a wrong length
        return None
    return slot if sector[0] == _edge_of(slot.sequence) and slot.sequence % SLOTS == number else None


def _decode_slot(sector: bytes, path: Path) -> Slot:
    _, magic, version, cluster_id, directory_id, sequence, boots, term, node_bytes, vote_bytes = _HEADER.unpack_from(
        sector
    )
    # A slot with another magic counts as version 0, which is refused.
    require_format(path, version if magic == _MAGIC else 0, VERSION)
    vote_at = _HEADER.size + node_bytes
    nonces_at = vote_at + vote_bytes
    node_id = sector[_HEADER.size : vote_at].decode()
    voted_for = sector[vote_at:nonces_at].decode()
    nonce_count = sector[nonces_at]
    nonces = struct.unpack_from(f"<{nonce_count}Q", sector, nonces_at + 1)
    owner = Owner(ClusterId(cluster_id), NodeId(node_id), DirectoryId(directory_id))
    return Slot(owner, sequence, Starts(boots, nonces), HardState(Term(term), NodeId(voted_for) if voted_for else None))

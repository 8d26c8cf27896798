"""Encode and decode the response of ReadBlocks, which returns accounts or history rows in the snapshot format.

A response has a `StateHead` with the ledger's counts, and then parts. A part is one block of accounts, or a block with
the indexes and times of log entries followed by a block of their transfers. Spilled rows are instead sent as the
history file stores them, in the field `filed`.
"""

from itertools import accumulate
from typing import Final

from bankd.core.ledger.queries import BlocksFound
from bankd.core.ledger.state.blocks import AccountRows, Block, EntryRows, StateHead, StateInvalid, TransferRows
from bankd.errors import ProtocolError
from bankd.pb import cluster_pb2 as pb
from bankd.wire.protobuf import parse
from bankd.wire.snapshots.rows import decode_blocks, encode_block

ANSWER_BYTES_MAX: Final = 1 << 20  # The first part is sent even if it is larger. It still fits into a frame.


def encode_blocks_found(found: BlocksFound) -> bytes:
    """Encode the answer. It ends early if it would be too long."""
    parts = [b"".join(map(encode_block, part)) for part in found.parts]
    fitting_count = sum(total_bytes <= ANSWER_BYTES_MAX for total_bytes in accumulate(map(len, parts)))
    state = b"".join([encode_block(found.head), *parts[: max(fitting_count, 1)]])
    return pb.ReadBlocksResponse(state=state, first=found.first, filed=found.spilled).SerializeToString()


def decode_blocks_found(body: bytes, of_accounts: bool, first: int) -> BlocksFound:
    """Decode the response to a request for accounts, or else for history rows, from the number `first` on.

    Raises ProtocolError if the response has the wrong blocks, or is empty although more data exists.
    """
    message = parse(pb.ReadBlocksResponse, body)
    try:
        blocks = decode_blocks(message.state)
        head = next(blocks, None)
        row_blocks = [*blocks]
    except StateInvalid as error:
        raise ProtocolError(f"an answer with {error}") from None
    kinds: tuple[type[Block], ...] = (AccountRows,) if of_accounts else (EntryRows, TransferRows)
    blocks_per_part = len(kinds)
    part_count = len(row_blocks) // blocks_per_part
    if not isinstance(head, StateHead) or tuple(map(type, row_blocks)) != kinds * part_count:
        raise ProtocolError("an answer with blocks of other kinds than were asked for")
    is_at_end = first >= (head.accounts if of_accounts else head.transfers)
    if message.first > first or not (row_blocks or message.filed or is_at_end):
        raise ProtocolError(f"an answer without a block for number {first}")
    part_starts = range(0, len(row_blocks), blocks_per_part)
    parts = tuple(tuple(row_blocks[start : start + blocks_per_part]) for start in part_starts)
    return BlocksFound(head, message.first, parts, tuple(message.filed))

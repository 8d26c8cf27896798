"""Encode a frozen state of the ledger as the content of a snapshot, block by block, and decode it.

Equal blocks give equal bytes, because fields are encoded in the order of their numbers, and no message has a map. This
also relies on the protobuf runtime, whose encoding is stable but not promised between releases. Nodes that run
different releases may write different bytes, but each can read those of the others.

An encoded block has less than BLOCK_BYTES_MAX. Encoded blocks may be joined in their order, and `decode_blocks` reads
any such run. It ignores fields that a newer program added within version 1. It checks only the shape of the blocks:
LedgerBuilder checks whether they are a valid state.

512 transfers with ids of 36 characters take 24 KB. Encoding them takes 0.15 ms, and decoding 0.2 ms.
"""

from array import array
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import accumulate
from operator import sub
from typing import Any, Final, assert_never, cast

from bankd.core.columns import BY_NAME, OPTIONAL, Column
from bankd.core.ledger.state.blocks import (
    AccountRows,
    Block,
    EntryRows,
    RequestRows,
    StateHead,
    StateInvalid,
    StateNewer,
    TransferRows,
)
from bankd.errors import ProtocolError
from bankd.pb import snapshot_pb2 as pb
from bankd.types import AccountId, TxId
from bankd.wire.protobuf import bytes_field, bytes_tag, known, parse, to_message, to_value

VERSION: Final = 1
# ROWS_MAX transfers, all refused for unknown accounts, with the longest ids and texts, have 490 KB.
BLOCK_BYTES_MAX: Final = 512 << 10

_BLOCK: Final = bytes_tag(pb.Blocks.BLOCKS_FIELD_NUMBER)


def encode_block(block: Block) -> bytes:
    """Encode one block. The result can be appended to the blocks before it."""
    return bytes_field(_BLOCK, _message(block).SerializeToString())


def with_index(first_chunk: bytes, index: int) -> bytes:
    """Return the first blocks of a state with another log index in the head.

    Everything else stays as it is, also the fields of newer programs.
    """
    sealed = parse(pb.SealedBlocks, first_chunk)
    head = parse(pb.Block, sealed.blocks[0])
    head.head.applied_index = index
    sealed.blocks[0] = head.SerializeToString()
    return sealed.SerializeToString()


def _message(block: Block) -> pb.Block:
    match block:
        case StateHead():
            return pb.Block(head=to_message(pb.Head, block, version=VERSION))
        case AccountRows():
            return pb.Block(accounts=_accounts(block))
        case RequestRows():
            return pb.Block(requests=_requests(block))
        case EntryRows():
            return pb.Block(entries=_entries(block))
        case TransferRows():
            return pb.Block(transfers=_transfers(block))
        case _:
            assert_never(block)


def _accounts(rows: AccountRows) -> pb.Accounts:
    return pb.Accounts(
        ids=rows.ids,
        balances=rows.balances,
        initial_balances=rows.initial_balances,
        created_index_steps=_steps(rows.created_indexes),
        created_time_steps=_steps(rows.created_times),
    )


def _requests(rows: RequestRows) -> pb.Requests:
    return pb.Requests(
        ids=rows.ids,
        accounts=rows.accounts,
        initial_balances=rows.initial_balances,
        index_steps=_steps(rows.indexes),
        answers=rows.answers,
    )


def _entries(rows: EntryRows) -> pb.Entries:
    return pb.Entries(
        first_row_steps=_steps(rows.first_rows),
        index_steps=_steps(rows.indexes),
        time_steps=_steps(rows.times),
    )


def _transfers(rows: TransferRows) -> pb.Transfers:
    message = pb.Transfers(
        client_tx_ids=rows.ids,
        sources=rows.sources,
        targets=rows.targets,
        amounts=rows.amounts,
        statuses=rows.statuses,
        available=rows.available,
        unknown_sources=[source for source, _ in rows.unknown_pairs],
        unknown_targets=[target for _, target in rows.unknown_pairs],
    )
    for name, values in rows.optional.items():
        getattr(message, f"{BY_NAME[name].noun}_rows").extend(values)
        getattr(message, BY_NAME[name].plural).extend(values.values())
    return message


def decode_blocks(body: bytes) -> Iterator[Block]:
    """Yield the blocks in these bytes. Each one is decoded when it is asked for.

    Raises:
      StateNewer: a newer program wrote them.
      StateInvalid: they are not blocks. Those before the faulty one may have been given out already.
    """
    try:
        for sealed in parse(pb.SealedBlocks, body).blocks:
            yield _opened(parse(pb.Block, sealed))
    except ProtocolError as error:
        raise StateInvalid(str(error)) from None


def _opened(message: pb.Block) -> Block:
    return known(_OPENERS, message.WhichOneof("kind"), "kind of block")(message)


def _opened_head(message: pb.Block) -> StateHead:
    head = message.head
    if head.version > VERSION:
        raise StateNewer(f"rows of version {head.version}, and this program knows {VERSION}")
    if head.version < VERSION:
        raise StateInvalid(f"rows of version {head.version}, which no program wrote")
    return to_value(StateHead, head)


def _opened_accounts(message: pb.Block) -> AccountRows:
    rows = message.accounts
    return AccountRows(
        ids=cast("list[AccountId]", rows.ids[:]),
        balances=rows.balances[:],
        initial_balances=array("q", rows.initial_balances),
        created_indexes=_column(rows.created_index_steps),
        created_times=_column(rows.created_time_steps),
    )


def _opened_requests(message: pb.Block) -> RequestRows:
    rows = message.requests
    return RequestRows(
        ids=cast("list[TxId]", rows.ids[:]),
        accounts=cast("list[AccountId]", rows.accounts[:]),
        initial_balances=array("q", rows.initial_balances),
        indexes=_column(rows.index_steps),
        answers=rows.answers,
    )


def _opened_entries(message: pb.Block) -> EntryRows:
    rows = message.entries
    return EntryRows(_column(rows.first_row_steps), _column(rows.index_steps), _column(rows.time_steps))


def _opened_transfers(message: pb.Block) -> TransferRows:
    rows = message.transfers
    if len(rows.unknown_sources) != len(rows.unknown_targets):
        raise StateInvalid("ids of unknown accounts that are not in pairs")
    unknown_pairs = zip(rows.unknown_sources, rows.unknown_targets, strict=True)
    return TransferRows(
        ids=cast("list[TxId]", rows.client_tx_ids[:]),
        sources=array("I", rows.sources),
        targets=array("I", rows.targets),
        amounts=array("q", rows.amounts),
        statuses=rows.statuses,
        available=array("q", rows.available),
        unknown_pairs=[(AccountId(source), AccountId(target)) for source, target in unknown_pairs],
        optional={column.name: values for column in OPTIONAL if (values := _by_row(column, rows))},
    )


def _by_row(column: Column, message: pb.Transfers) -> dict[int, Any]:
    numbers, values = getattr(message, f"{column.noun}_rows"), getattr(message, column.plural)
    by_row = dict(zip(numbers, values, strict=False))
    if not len(by_row) == len(numbers) == len(values):
        raise StateInvalid(f"{column.noun}s that do not fit their rows")
    return by_row


def _steps(column: "array[int]") -> list[int]:
    """Return the differences between neighbours in a column that never falls. They take fewer bytes than the values."""
    return [*column[:1], *map(sub, column[1:], column)]


def _column(steps: Sequence[int]) -> "array[int]":
    try:
        return array("Q", accumulate(steps))
    except OverflowError:
        raise StateInvalid("a column that leaves 64 bits") from None


_OPENERS: Final[Mapping[str | None, Callable[[pb.Block], Block]]] = {
    "head": _opened_head,
    "accounts": _opened_accounts,
    "requests": _opened_requests,
    "entries": _opened_entries,
    "transfers": _opened_transfers,
}

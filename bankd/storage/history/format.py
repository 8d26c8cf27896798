"""Encode and decode history files. This module does no I/O.

A history file holds consecutive recorded transfers in blocks of 512, and a table that finds the transfers of one
account. It never changes, and equal transfers give equal files: on every node, in every cluster that was restored from
the same bank, and in every later version of this program. So a file contains nothing about a cluster or a node, and
nothing that a library encodes.

    head       magic · u32 format · u32 transfers · u64 row of the first one
    block      of up to 512 transfers; see `encode_block`
    ...
    page       of the table by account; see `AccountPage`
    ...
    directory  columns: bytes, checksums, first log indexes and first times of the blocks;
               bytes, checksums, first accounts and first rows of the pages
    footer     u32 bytes of the directory · u32 CRC32C of the head and the directory · magic

The module `columns` encodes each column. Rows are counted from the bank's first one. The content id is a BLAKE2b hash
of all bytes.

A file of requests to open an account has another magic and other blocks (`encode_requests`). It has no times and no
table.

A file is called `<number>-<content id>.rows`, or `.requests`. The number has 10 decimal digits, and starts at 0 for
each kind.
"""

import hashlib
import re
from array import array
from collections.abc import Callable, Mapping, Sequence
from struct import Struct
from typing import Any, Final

import attrs
from fastcrc.crc32 import iscsi as crc32c

from bankd.core.columns import OPTIONAL, Kind
from bankd.core.ledger.commands import TransferRecord
from bankd.core.ledger.filed import FiledTransfer, HistoryFile, RecordedRequest, RowKind
from bankd.core.ledger.state.blocks import ROWS_MAX, EntryRows, RequestRows, TransferRows
from bankd.core.ledger.state.transfers import WITH_AVAILABLE, missing_accounts
from bankd.storage.files.file_names import HISTORY_SUFFIX, REQUESTS_SUFFIX
from bankd.storage.history.columns import ColumnReader, Ids, Numbers, Texts, encode_ids, encode_numbers, encode_texts
from bankd.types import AccountId, LogIndex, TimeNs, TransferStatus, TxId

FORMAT: Final = 1  # another one needs a new cluster version: all nodes must write the same files
MAGICS: Final[Mapping[RowKind, bytes]] = {RowKind.TRANSFERS: b"BANKHIS\n", RowKind.REQUESTS: b"BANKREQ\n"}
SUFFIXES: Final[Mapping[RowKind, str]] = {RowKind.TRANSFERS: HISTORY_SUFFIX, RowKind.REQUESTS: REQUESTS_SUFFIX}
CONTENT_ID_BYTES: Final = 16
BLOCK_BYTES_MAX: Final = 1 << 20  # with the longest ids and texts it has less than 512 KiB
PAGE_ENTRIES: Final = 1024  # of the table by account: a page has about 10 KB
DIRECTORY_BYTES_MAX: Final = 1 << 20  # 262,144 transfers: 40 KB
PARTS_MAX: Final = 1 << 14  # 262,144 transfers have 512 blocks and as many pages
_END_MAGIC: Final = b"HISTEND\n"
_HEAD: Final = Struct("<8sIIQ")
_FOOTER: Final = Struct("<II8s")
HEAD_BYTES: Final = _HEAD.size
FOOTER_BYTES: Final = _FOOTER.size

# How the values of an optional column are written, and how they are read.
_CODECS: Final[Mapping[Kind, tuple[Callable[[list[Any]], bytes], Callable[[ColumnReader], Texts | Ids | Numbers]]]] = {
    Kind.TEXT: (encode_texts, ColumnReader.texts),
    Kind.ID: (encode_ids, ColumnReader.ids),
    Kind.NUMBER: (encode_numbers, ColumnReader.numbers),
}
_INVALID_ACCOUNT: Final = int(TransferStatus.COMMITTED_INVALID_ACCOUNT)
_NAME: Final = re.compile(rf"\d{{10}}-([0-9a-f]{{32}})(?:{'|'.join(map(re.escape, SUFFIXES.values()))})", re.ASCII)


def file_name(file: HistoryFile) -> str:
    return f"{file.number:010}-{file.content_id.hex()}{SUFFIXES[file.kind]}"


def content_id_in(name: str) -> bytes | None:
    """Return the content id in the name of a history file, or None if this is no such name."""
    match = _NAME.fullmatch(name)
    return None if match is None else bytes.fromhex(match[1])


def content_hash() -> "hashlib.blake2b":
    return hashlib.blake2b(digest_size=CONTENT_ID_BYTES)


# Blocks


def encode_block(entries: EntryRows, rows: TransferRows) -> bytes:
    """Encode a block. `entries` has the runs of these rows, and the first run begins with the first row."""
    unknown = [id_ for pair in rows.unknown_pairs for id_ in pair]
    columns = [
        encode_numbers(entries.first_rows),
        encode_numbers(entries.indexes),
        encode_numbers(entries.times),
        encode_ids(rows.ids),
        encode_numbers(rows.sources),
        encode_numbers(rows.targets),
        encode_numbers(rows.amounts),
        encode_numbers(rows.statuses),
        encode_numbers(rows.available),
        encode_texts(unknown),
    ]
    for column in OPTIONAL:
        values, (encode, _) = rows.optional.get(column.name, {}), _CODECS[column.kind]
        columns += (encode_numbers(list(values)), encode(list(values.values())))
    return b"".join(columns)


@attrs.define(eq=False)
class SparseColumn:
    """An optional column: the places of the rows that have a value, and these values."""

    places: Numbers
    values: Texts | Ids | Numbers

    def get(self, row: int) -> Any:
        """Return the value of a row of the block, or None if it has none."""
        place = self.places.find(row)
        return None if place is None else self.values[place]

    def by_row(self) -> dict[int, Any]:
        return dict(zip(self.places.values(), self.values.values(), strict=True))


@attrs.define(eq=False)
class HistoryBlock:
    """Transfers that are next to each other. `first_row` is the row of the first one.

    The columns stay encoded, as far as single values can be read from them: most blocks are read for one transfer.
    """

    first_row: int
    first_rows: Numbers
    indexes: Numbers
    times: Numbers
    ids: Ids
    sources: Numbers
    targets: Numbers
    amounts: Numbers
    statuses: bytes
    available: Numbers
    unknown: Texts
    optional: Mapping[str, SparseColumn]  # those in which a row has a value, by name

    def __len__(self) -> int:
        return len(self.statuses)

    def entries(self) -> EntryRows:
        return EntryRows(*[array("Q", column.values()) for column in (self.first_rows, self.indexes, self.times)])

    def rows(self) -> TransferRows:
        unknown = [AccountId(id_) for id_ in self.unknown.values()]
        return TransferRows(
            ids=[TxId(id_) for id_ in self.ids.values()],
            sources=array("I", self.sources.values()),
            targets=array("I", self.targets.values()),
            amounts=array("q", self.amounts.values()),
            statuses=self.statuses,
            available=array("q", self.available.values()),
            unknown_pairs=list(zip(unknown[::2], unknown[1::2], strict=True)),
            optional={name: column.by_row() for name, column in self.optional.items()},
        )

    def run_of(self, row: int) -> int:
        """Return which of the block's entries recorded a row."""
        return self.first_rows.count_below(row + 1) - 1

    def transfer(self, row: int) -> FiledTransfer:
        """Return the transfer in a row.

        Files know accounts by number, so source and target have an id only if one of them was unknown.
        """
        run = self.run_of(row)
        row -= self.first_row
        status, source, target = TransferStatus(self.statuses[row]), self.sources[row], self.targets[row]
        pair = AccountId(""), AccountId("")
        missing: tuple[AccountId, ...] = ()
        if status == _INVALID_ACCOUNT:
            place = 2 * _count(self.statuses[:row], _INVALID_ACCOUNT)
            pair = AccountId(self.unknown[place]), AccountId(self.unknown[place + 1])
            missing = missing_accounts(pair, source, target)
        available = None
        if status in WITH_AVAILABLE:
            available = self.available[_count(self.statuses[:row], *WITH_AVAILABLE)]
        record = TransferRecord(
            tx_id=TxId(self.ids[row]),
            source=pair[0],
            target=pair[1],
            amount=self.amounts[row],
            status=status,
            index=LogIndex(self.indexes[run]),
            time_ns=TimeNs(self.times[run]),
            available=available,
            optional={name: value for name, column in self.optional.items() if (value := column.get(row))},
            missing=missing,
        )
        return FiledTransfer(source, target, record)


def decode_block(data: bytes, first_row: int) -> HistoryBlock:
    """Decode a block, and check that its columns fit together. No other value is checked.

    Raises ValueError if the bytes are not a block that begins with this row.
    """
    reader = ColumnReader(data, 2 * ROWS_MAX)  # each row may have two ids of unknown accounts
    first_rows, indexes, times = reader.numbers(), reader.numbers(), reader.numbers()
    ids = reader.ids()
    sources, targets, amounts = reader.numbers(), reader.numbers(), reader.numbers()
    statuses, available = reader.small_numbers(), reader.numbers()
    unknown = reader.texts()
    optional = {}
    for column in OPTIONAL:
        places, values = reader.numbers(), _CODECS[column.kind][1](reader)
        _require(places.count == len(values), "texts")
        if places.count:
            optional[column.name] = SparseColumn(places, values)
    reader.end()
    block = HistoryBlock(
        first_row, first_rows, indexes, times, ids, sources, targets, amounts, statuses, available, unknown, optional
    )
    rows = len(statuses)
    _require(0 < rows <= ROWS_MAX and {len(ids), len(sources), len(targets), len(amounts)} == {rows}, "rows")
    _require(len(first_rows) == len(indexes) == len(times) > 0 == first_rows[0] - first_row, "runs")
    _require(len(available) == _count(statuses, *WITH_AVAILABLE), "balances")
    _require(len(unknown) == 2 * _count(statuses, _INVALID_ACCOUNT), "unknown accounts")
    return block


def encode_requests(rows: RequestRows) -> bytes:
    numbers = map(encode_numbers, (rows.initial_balances, rows.indexes, rows.answers))
    return b"".join([encode_ids(rows.ids), encode_ids(rows.accounts), *numbers])


@attrs.define(eq=False)
class RequestsBlock:
    """Requests to open an account that are next to each other. `first_row` is the row of the first one."""

    first_row: int
    ids: Ids
    accounts: Ids
    initial_balances: Numbers
    indexes: Numbers
    answers: bytes

    def __len__(self) -> int:
        return len(self.answers)

    def rows(self) -> RequestRows:
        return RequestRows(
            ids=[TxId(id_) for id_ in self.ids.values()],
            accounts=[AccountId(id_) for id_ in self.accounts.values()],
            initial_balances=array("q", self.initial_balances.values()),
            indexes=array("Q", self.indexes.values()),
            answers=self.answers,
        )

    def request(self, row: int) -> tuple[str, RecordedRequest]:
        """Return the request in a row, with its id."""
        at = row - self.first_row
        return self.ids[at], RecordedRequest(
            self.accounts[at], self.initial_balances[at], self.answers[at], self.indexes[at]
        )


def decode_requests(data: bytes, first_row: int) -> RequestsBlock:
    """Decode a block of requests. Raises ValueError if the bytes are not one."""
    reader = ColumnReader(data, ROWS_MAX)
    block = RequestsBlock(
        first_row, reader.ids(), reader.ids(), reader.numbers(), reader.numbers(), reader.small_numbers()
    )
    reader.end()
    lengths = {len(block.ids), len(block.accounts), len(block.initial_balances), len(block.indexes)}
    _require(0 < len(block) <= ROWS_MAX and lengths == {len(block)}, "rows")
    return block


def _count(statuses: bytes, *wanted: int) -> int:
    return sum([statuses.count(status) for status in wanted])


def _require(holds: bool, what: str) -> None:
    if not holds:
        raise ValueError(f"a block whose {what} do not fit together")


# The table by account


@attrs.frozen(eq=False)
class AccountPage:
    """A part of the table by account.

    The entries are sorted by account, and then by row. An account with more entries than fit continues on the next
    page.
    """

    accounts: Numbers  # each once
    ends: Numbers  # of each account's entries
    rows: Numbers
    balances: Numbers  # of the account after each row

    def entries_of(self, account: int) -> range:
        """Return the places of an account's entries."""
        place = self.accounts.count_below(account)
        if place == len(self.accounts) or self.accounts[place] != account:
            return range(0)
        return range(self.ends[place - 1] if place else 0, self.ends[place])


def decode_page(data: bytes) -> AccountPage:
    """Decode a page of the table by account. Raises ValueError if the bytes are not one."""
    reader = ColumnReader(data, PAGE_ENTRIES)
    page = AccountPage(reader.numbers(), reader.numbers(), reader.numbers(), reader.numbers())
    reader.end()
    if not len(page.accounts) == len(page.ends) > 0 < len(page.rows) == len(page.balances) == page.ends[-1]:
        raise ValueError("a page of the table by account whose columns do not fit together")
    return page


# Head, directory and footer


@attrs.frozen(eq=False)
class Parts:
    """The offsets and checksums of the blocks, or of the pages of the table.

    For a block, `keys` and `more_keys` have the log index and the time of its first row. For a page, they have the
    account and the row of its first entry.
    """

    begins: Sequence[int]  # and at last where they end
    crcs: Sequence[int]
    keys: Sequence[int]
    more_keys: Sequence[int]

    def __len__(self) -> int:
        return len(self.crcs)


@attrs.define(eq=False)
class PartsBuilder:
    sizes: list[int] = attrs.field(factory=list)
    crcs: list[int] = attrs.field(factory=list)
    keys: list[int] = attrs.field(factory=list)
    more_keys: list[int] = attrs.field(factory=list)

    def add(self, data: bytes, key: int, more_key: int) -> None:
        self.sizes.append(len(data))
        self.crcs.append(crc32c(data))
        self.keys.append(key)
        self.more_keys.append(more_key)

    def encode(self) -> bytes:
        return b"".join(map(encode_numbers, (self.sizes, self.crcs, self.keys, self.more_keys)))


@attrs.frozen(eq=False)
class Directory:
    kind: RowKind
    first_row: int
    rows: int
    blocks: Parts
    pages: Parts


def encode_head(kind: RowKind, first_row: int, rows: int) -> bytes:
    return _HEAD.pack(MAGICS[kind], FORMAT, rows, first_row)


def encode_end(head: bytes, blocks: PartsBuilder, pages: PartsBuilder) -> bytes:
    """Return the directory and the footer."""
    directory = blocks.encode() + pages.encode()
    return directory + _FOOTER.pack(len(directory), crc32c(directory, crc32c(head)), _END_MAGIC)


def directory_bytes(footer: bytes) -> int | None:
    """Return the size of the directory before this footer, or None if it is not the footer of a history file."""
    if len(footer) != FOOTER_BYTES:
        return None
    size, _, magic = _FOOTER.unpack(footer)
    return int(size) if magic == _END_MAGIC and size <= DIRECTORY_BYTES_MAX else None


def decode_directory(head: bytes, directory: bytes, footer: bytes, size_bytes: int) -> Directory:
    """Return what a file of `size_bytes` holds, and where.

    Raises ValueError: it is damaged, or of a format that this program does not know.
    """
    _, crc, _ = _FOOTER.unpack(footer)
    if len(head) != HEAD_BYTES or crc32c(directory, crc32c(head)) != crc:
        raise ValueError("a directory with a right checksum")
    magic, format_, rows, first_row = _HEAD.unpack(head)
    kind = next((kind for kind in RowKind if MAGICS[kind] == magic), None)
    if kind is None or format_ != FORMAT:
        raise ValueError(f"a history file of format {FORMAT}, not {format_}")
    reader = ColumnReader(directory, PARTS_MAX)
    blocks = _parts(reader, HEAD_BYTES)
    pages = _parts(reader, blocks.begins[-1])
    reader.end()
    if pages.begins[-1] + len(directory) + FOOTER_BYTES != size_bytes or len(blocks) != -(-rows // ROWS_MAX):
        raise ValueError("a directory that fits its file")
    return Directory(kind, first_row, rows, blocks, pages)


def _parts(reader: ColumnReader, begin: int) -> Parts:
    sizes, crcs, keys, more_keys = (reader.numbers().values() for _ in range(4))
    if not len(sizes) == len(crcs) == len(keys) == len(more_keys):
        raise ValueError("a directory whose columns are equally long")
    if sizes and max(sizes) > BLOCK_BYTES_MAX:
        raise ValueError(f"parts of at most {BLOCK_BYTES_MAX} bytes")
    begins = array("Q", [begin])
    for size in sizes:
        begins.append(begins[-1] + size)
    return Parts(begins, crcs, keys, more_keys)

"""Write and read the segments of the id index, and of the index by reference (reference_index.py).

A segment has a Bloom filter (id_filter.py), and a table sorted by hash (id_table.py). The table has a record for each
id, and one for each link.

An id is hashed to 16 bytes, its *long hash*. A link stores all of it, and the record of an id only the first 8 bytes,
the *short hash*.

Only the filter and the directory are in memory. Hashes are spread evenly, so the table is cut into buckets by their
highest bits, and a look-up reads one bucket of 3 to 6 KB. A segment is written in *shards*, each of which has one range
of hashes, and its piece of the filter. So a merge takes the memory of one shard, however large the segment is.

    shard      up to 128 buckets · their piece of the filter
    ...
    directory  `_HEAD` · content id (16 bytes) and u64 size of each history file · u64 end of each bucket and piece ·
               u32 CRC32C of each
    footer     u32 bytes of the directory · u32 its CRC32C

    bucket     u32 how many links · their records · the records of ids

Each bucket and each piece of the filter has its own checksum, and the code calls both a *block*. Blocks are numbered in
the order of the file. Only `filter_blocks` and BLOCK_BYTES mean something else: the 64-byte cells of the Bloom filter.

A segment is never sent to other nodes, and is rebuilt if it is deleted. It holds nothing that is specific to a cluster,
so a restored node can copy it. Its file is called `<first file>-<last file><suffix of these files>.ids`.

A segment of references has no links, the pieces of its filter are empty, and its name ends in `.references.ids`.
"""

from __future__ import annotations

import re
from array import array
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing, contextmanager
from itertools import pairwise
from struct import Struct
from typing import Any, Final, Protocol

import attrs
from fastcrc.crc32 import iscsi as crc32c

from bankd.core.ledger.spilled import HistoryFile, RowKind
from bankd.errors import DiskFailed
from bankd.storage.files.file_names import IDS_SUFFIX, REFERENCES_SUFFIX
from bankd.storage.history.format import CONTENT_ID_BYTES, SUFFIXES
from bankd.storage.history.id_filter import BLOCK_BYTES, Filter, encode_shard
from bankd.storage.history.id_table import ID, ID_BYTES, LINK, LINK_BYTES, UUID_LETTERS, Table, edges, short_hashes
from bankd.values import late_numpy as np

FORMAT: Final = 8  # a segment with another number is from another build, and is rebuilt
# A segment of references has this format if it also indexes labels. A stored one with FORMAT has no labels.
FORMAT_WITH_LABELS: Final = 9
BUCKET_RECORDS_MIN: Final = 256
# With larger shards the allocator would unmap each array after use, and a merge would spend its time on page faults.
SHARD_BUCKETS: Final = 128

# format, files, first row, end row, records, buckets, blocks of the filter, the greatest UUIDv7 (zeros: none)
_HEAD: Final = Struct(f"<2I3Q2I{UUID_LETTERS}s")
_FILE: Final = Struct(f"<{CONTENT_ID_BYTES}sQ")
_FOOTER: Final = Struct("<II")
_COUNT: Final = Struct("<I")
_ID: Final = Struct("<8xI")  # skips the 8-byte hash, and reads the row
_LINK: Final = Struct("<16xIq")  # skips the 16-byte hash, and reads the row and the amount


class SegmentUnusable(Exception):
    """A segment is damaged, unreadable, or from another build. It can be rebuilt from the history files."""


class OpenFile(Protocol):
    def pread(self, size: int, offset: int) -> bytes: ...
    def read_ahead(self, size: int, offset: int) -> None: ...
    def size(self) -> int: ...
    def close(self) -> None: ...


@attrs.frozen
class Contents:
    """The files and rows that a segment covers.

    `greatest` is the greatest of its ids that have the form of a UUIDv7, or "" if there is none. UUIDv7s rise with
    time, so one comparison with it usually shows that a new id is not in the segment.
    """

    files: tuple[HistoryFile, ...]
    first_row: int
    end_row: int
    records: int
    greatest: str
    of_references: bool = False

    @classmethod
    def joined(cls, consecutive: Sequence[Contents]) -> Contents:
        return cls(
            tuple([file for contents in consecutive for file in contents.files]),
            consecutive[0].first_row,
            consecutive[-1].end_row,
            sum(contents.records for contents in consecutive),
            max(contents.greatest for contents in consecutive),
            consecutive[0].of_references,
        )

    @property
    def name(self) -> str:
        return segment_name(self.files, of_references=self.of_references)


def segment_name(files: Sequence[HistoryFile], *, of_references: bool) -> str:
    suffix = REFERENCES_SUFFIX if of_references else SUFFIXES[files[0].kind] + IDS_SUFFIX
    return f"{files[0].number:010}-{files[-1].number:010}{suffix}"


def names_from(file: HistoryFile, names: Sequence[str]) -> list[str]:
    """Return the names of the segments that begin with this file, longest segment first."""
    # This file's number, a hyphen, the ten digits of any last file, and the suffix (see `segment_name`).
    name = re.compile(rf"{file.number:010}-\d{{10}}{re.escape(SUFFIXES[file.kind] + IDS_SUFFIX)}", re.ASCII)
    return sorted(filter(name.fullmatch, names), reverse=True)


def is_indexed(file: HistoryFile, names: Iterable[str]) -> bool:
    """Whether any of the segments in `names` covers this history file."""
    # The two groups are the numbers of a segment's first and last file (see `segment_name`).
    name = re.compile(rf"(\d{{10}})-(\d{{10}}){re.escape(SUFFIXES[file.kind] + IDS_SUFFIX)}", re.ASCII)
    return any(int(found[1]) <= file.number <= int(found[2]) for found in filter(None, map(name.fullmatch, names)))


class MergeInput(Protocol):
    """An input of a merge: a `Table` or a `Segment`."""

    def shard(self, number: int, shards: int) -> Table: ...


def shards_of(records: int) -> int:
    """Return the number of shards for a segment with this many records. It is a power of two."""
    return max(1, _buckets_of(records) // SHARD_BUCKETS)


def _buckets_of(records: int) -> int:
    """Return the largest power of two that leaves BUCKET_RECORDS_MIN records for each bucket, and at least 1."""
    buckets_max = max(1, records // BUCKET_RECORDS_MIN)
    return 1 << (buckets_max.bit_length() - 1)


def encode_segment(contents: Contents, sources: Sequence[MergeInput], filter_bits: int) -> Iterator[bytes]:
    """Merge the sources into the bytes of a segment, and yield them shard by shard.

    `filter_bits` are the bits per record, or 0 for no filter. Raises SegmentUnusable if a source cannot be read.
    """
    buckets, shards = _buckets_of(contents.records), shards_of(contents.records)
    total_filter_bits = contents.records * filter_bits
    filter_blocks_per_shard = -(-total_filter_bits // (8 * BLOCK_BYTES * shards))  # rounded up
    filter_blocks = filter_blocks_per_shard * shards
    sizes, crcs = array("I"), array("I")  # lists would take 10 MB for 30 million ids
    for number in range(shards):
        table = Table.merged([source.shard(number, shards) for source in sources])
        blocks = _encode_buckets(table, number * buckets // shards, buckets // shards, buckets)
        blocks.append(encode_shard(table.hashes(), number, shards, filter_blocks) if filter_bits else b"")
        sizes.extend(map(len, blocks))
        crcs.extend(map(crc32c, blocks))
        yield b"".join(blocks)
    greatest = contents.greatest.encode()
    assert len(greatest) in (0, UUID_LETTERS), f"{greatest!r} does not fit, and all newer ids would count as new"
    rows = contents.first_row, contents.end_row
    format_ = FORMAT_WITH_LABELS if contents.of_references else FORMAT
    directory = b"".join([
        _HEAD.pack(format_, len(contents.files), *rows, contents.records, buckets, filter_blocks, greatest),
        *[_FILE.pack(file.content_id, file.size_bytes) for file in contents.files],
        np.cumsum(sizes, dtype=np.uint64).astype("<u8").tobytes(),
        np.array(crcs, "<u4").tobytes(),
    ])  # fmt: skip
    yield directory + _FOOTER.pack(len(directory), crc32c(directory))


def _encode_buckets(table: Table, first: int, count: int, buckets: int) -> list[bytes]:
    """Encode `count` buckets, starting with bucket `first`, of a segment that has `buckets` in total."""
    ids, links = table.ids.tobytes(), table.links.tobytes()
    id_edges, link_edges = (edges(records, first, count, buckets) for records in (table.ids, table.links))
    return [
        _COUNT.pack(link_end - link_begin)
        + links[link_begin * LINK_BYTES : link_end * LINK_BYTES]
        + ids[begin * ID_BYTES : end * ID_BYTES]
        for (begin, end), (link_begin, link_end) in zip(pairwise(id_edges), pairwise(link_edges), strict=True)
    ]


class Segment:
    """One segment. Its file is open only while it is read.

    A failed read sets `has_failed` and raises SegmentUnusable. While `filter` is None, the filter is not loaded, and
    any id may be in the segment.
    """

    def __init__(
        self, open_file: Callable[[], OpenFile], kind: RowKind, first_number: int, *, of_references: bool = False
    ) -> None:
        """Read the directory. The segment begins with the history file of this kind and number."""
        self.filter: Filter | None = None
        self.has_failed = False
        self._open_file = open_file
        self._name = f"the segment from history file {first_number} on"
        with self._opened() as file:
            directory = _read_directory(file)
        found_format, file_count, first_row, end_row, records, self._buckets, self._filter_blocks, greatest = (
            _HEAD.unpack_from(directory)
        )
        has_labels = of_references and found_format == FORMAT_WITH_LABELS
        self.lacks_labels: Final = not has_labels
        if not (has_labels or found_format == FORMAT):
            raise SegmentUnusable(f"{self._name} has format {found_format}, not {FORMAT}")
        ends_offset = _HEAD.size + file_count * _FILE.size
        listed = enumerate(_FILE.iter_unpack(directory[_HEAD.size : ends_offset]), first_number)
        files = tuple([HistoryFile(content_id, size, number, kind) for number, (content_id, size) in listed])
        greatest = greatest.rstrip(b"\0").decode()
        self.contents: Final = Contents(files, first_row, end_row, records, greatest, of_references)
        self._name = self.contents.name
        self._shard_buckets = min(self._buckets, SHARD_BUCKETS)
        filter_pieces = self._buckets // self._shard_buckets
        blocks = self._buckets + filter_pieces
        self._ends = np.frombuffer(directory, "<u8", count=blocks, offset=ends_offset)
        self._crcs = np.frombuffer(directory, "<u4", count=blocks, offset=ends_offset + 8 * blocks)

    @property
    def size_bytes(self) -> int:
        """The size of its records and its filter."""
        return int(self._ends[-1])

    def load_filter(self) -> None:
        """Assemble the Bloom filter from its pieces. The last block of each shard is one piece."""
        filter_ = Filter(self._filter_blocks)
        at = 0
        with self._opened() as file:
            for number in range(self._shard_buckets, len(self._ends), self._shard_buckets + 1):
                [piece] = self._read(file, number, number + 1)
                filter_.data[at : at + len(piece)] = piece
                at += len(piece)
        self.filter = filter_

    def read_ahead(self, long_hashes: Sequence[bytes]) -> None:
        """Ask the disk to prefetch, in parallel, the buckets that `find` will read one by one."""
        with self._opened() as file:
            for number in map(self._block_for_hash, long_hashes):
                begin = self._begin_of(number)
                file.read_ahead(int(self._ends[number]) - begin, begin)

    def find(self, long_hashes: Sequence[bytes]) -> list[tuple[list[int], list[tuple[int, int]]]]:
        """Return for each hash the rows that may have its id, and the rows and amounts of the links to that id."""
        found = []
        with self._opened() as file:
            for hash_ in long_hashes:
                number = self._block_for_hash(hash_)
                links, ids = _split(self._read(file, number, number + 1)[0])
                rows = [row for (row,) in _records(ids, hash_[:8], _ID)]
                found.append((rows, _records(links, hash_, _LINK)))
        return found

    def rows_with(self, long_hash: bytes) -> list[int]:
        """Return the rows of all records with this hash. Unlike `find`, it is also fast if there are many thousands."""
        number = self._block_for_hash(long_hash)
        with self._opened() as file:
            _links, ids = _split(self._read(file, number, number + 1)[0])
            records = np.frombuffer(ids, ID)
        rows: list[int] = records["row"][records["hash"] == short_hashes(long_hash)[0]].tolist()
        return rows

    def shard(self, number: int, shards: int) -> Table:
        """Divide all hashes into `shards` equal ranges, and read the records in range `number`.

        `shards` is a power of two, and need not be the number of shards in which this segment was written.
        """
        first_bucket = number * self._buckets // shards
        last_bucket = ((number + 1) * self._buckets - 1) // shards
        first_block = self._block_of(first_bucket)
        with self._opened() as file:
            blocks = self._read(file, first_block, self._block_of(last_bucket) + 1)
        buckets = [
            _split(blocks[self._block_of(bucket) - first_block]) for bucket in range(first_bucket, last_bucket + 1)
        ]
        links, ids = (b"".join(column) for column in zip(*buckets, strict=True))
        table = Table(np.frombuffer(ids, ID), np.frombuffer(links, LINK))
        # With more ranges than buckets, the one bucket that was read also holds other ranges.
        return table if shards <= self._buckets else table.shard(number, shards)

    def _block_of(self, bucket: int) -> int:
        """Return the block number of a bucket. Each earlier shard adds one block, its piece of the filter."""
        return bucket + bucket // self._shard_buckets

    def _block_for_hash(self, long_hash: bytes) -> int:
        """Return the block number of the bucket for a hash. The highest bits of the short hash select the bucket."""
        short_hash = int.from_bytes(long_hash[:8], "little")
        return self._block_of((short_hash * self._buckets) >> 64)

    def _begin_of(self, block: int) -> int:
        return int(self._ends[block - 1]) if block else 0

    def _read(self, file: OpenFile, first: int, stop: int) -> list[bytes]:
        """Read consecutive buckets and pieces of the filter. Raises ValueError if one is damaged."""
        begin = self._begin_of(first)
        ends = self._ends[first:stop].tolist()
        data = file.pread(ends[-1] - begin, begin)
        blocks = [data[low - begin : high - begin] for low, high in pairwise([begin, *ends])]
        if len(data) != ends[-1] - begin or [*map(crc32c, blocks)] != self._crcs[first:stop].tolist():
            raise ValueError(f"a wrong checksum in bytes {begin} to {ends[-1]}")
        return blocks

    @contextmanager
    def _opened(self) -> Iterator[OpenFile]:
        try:
            with closing(self._open_file()) as file:
                yield file
        except (DiskFailed, ValueError) as error:
            self.has_failed = True
            raise SegmentUnusable(f"{self._name}: {error}") from error


def _read_directory(file: OpenFile) -> bytes:
    """Read the directory at the end of a segment. Raises ValueError if it is damaged."""
    end = file.size() - _FOOTER.size
    footer = file.pread(_FOOTER.size, max(end, 0))
    size, crc = _FOOTER.unpack(footer) if len(footer) == _FOOTER.size else (0, 0)
    directory = file.pread(size, end - size) if _HEAD.size <= size <= end else b""
    if not directory or crc32c(directory) != crc:
        raise ValueError("no directory with a right checksum")
    return directory


def _split(bucket: bytes) -> tuple[bytes, bytes]:
    """Return the records of links, and those of ids."""
    end = _COUNT.size + _COUNT.unpack_from(bucket)[0] * LINK_BYTES
    return bucket[_COUNT.size : end], bucket[end:]


def _records(data: bytes, key: bytes, record: Struct) -> list[Any]:
    """Return the values of the records that begin with these bytes."""
    found = []
    at = data.find(key)
    while at >= 0:
        if at % record.size == 0:  # Elsewhere, the bytes match only by chance.
            found.append(record.unpack_from(data, at))
        at = data.find(key, at + 1)
    return found

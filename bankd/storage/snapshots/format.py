"""Encode and decode the bytes of a snapshot file. This module does no I/O.

A snapshot is one state of the ledger, cut into chunks of at most 2 MiB; their content is up to the caller. Each chunk
is compressed separately, so reading and writing hold only one in memory. All numbers are little-endian.

    header   magic · u32 format · u32 bytes of the header · u64 cluster id · u64 index · u64 term · u64 time in ns ·
             u64 bytes of commands in the log · 16 bytes state digest · since format 6: the history files, each with
             its content id (16 bytes) and u64 size, after u32 how many · since format 7: the same for those of
             requests · configuration, as the body of its log entry · u32 CRC32C of all that
    chunk    u32 stored bytes · u32 CRC32C of that number and the stored bytes · one zstd frame that names its size
    footer   magic · u64 chunks · u64 content bytes, before compression · u64 bytes of the file
             · 16 bytes content id · u32 CRC32C of all that

The magic of the header is "BANKSNP", and that of the footer "SNAPEND", each with a newline. The bytes of the header
include its CRC. A node ends a chunk before its content passes 1 MiB.

Each chunk's CRC is seeded with the previous one, and the first with the header's. So an intact chunk fails its check at
another position or in another snapshot. The content id is a BLAKE2b hash of everything before the footer.

Equal contents give equal files on every node, so that another leader can continue a transfer. For that, all nodes cut
chunks in the same way, and the header holds nothing specific to a node (its time is that of the last entry covered).
They also compress at the same level, in one thread, and with the same version of zstd. If the versions differ, the
bytes and the content id may differ too. The transfer then starts again, and nothing is mixed.

A snapshot has the format of the cluster version at its index (`core.versions`), and says so in its header: the format
is the cluster version plus 1, because format 1 was never released. A program refuses formats that are newer than it
knows. Format 3 added the memos of transfers, format 4 nothing, format 5 their references and reversals, format 6
history files, format 7 those of requests, format 8 transactions, currencies and the settings of accounts, format 9
holds and velocity limits, format 10 closed periods, and format 11 chains of legs and `spend_until`.

Nodes and backups treat a snapshot and the history files that it lists (history/format.py) as one stream. The stream's
size is the sum of all files. Its content id is that of the snapshot's file, which contains the hashes of the others.

In all formats, the header begins with the magic, the format and its own size, and ends with its CRC. So a program can
tell a newer format from damage.

A snapshot's file is called `<index>-<term>.snap`, both in decimal with 20 digits. Since format 6 it is called
`<index>-<term>.state`, because it is not a complete backup without its history files.
"""

import hashlib
import struct
from pathlib import Path
from typing import Final

import attrs
import zstandard
from fastcrc.crc32 import iscsi as crc32c

from bankd.core.ledger.spilled import HistoryFile, RowKind, of_kind
from bankd.core.versions import CLUSTER_VERSION_FIRST, CLUSTER_VERSION_NEWEST, HISTORY_SINCE, SPILLED_REQUESTS_SINCE
from bankd.errors import DataDirForeign
from bankd.storage.files.damage import damaged
from bankd.storage.files.file_names import SNAPSHOT, SNAPSHOT_SUFFIX, STATE_SUFFIX
from bankd.types import ClusterId, LogIndex, Term, TimeNs

CHUNK_BYTES: Final = 1 << 20  # the content of a chunk that a node writes; it bounds a step's time and memory
# A block of rows is never cut. Since format 8 the largest one has about CHUNK_BYTES, and this leaves a safe margin.
CHUNK_BYTES_MAX: Final = 2 << 20
CONFIGURATION_BYTES_MAX: Final = 64 << 10  # hundreds of members with their addresses
CONTENT_ID_BYTES: Final = 16
DIGEST_BYTES: Final = 16
# Ids are random, and nothing compresses them below their entropy. Level 1 shrank 100 MB of rows in chunks of 1 MiB to
# 59.2 %. Level 3 reached 59.0 % in five times the processor time, and level 6 reached 58.9 % in eleven times.
ZSTD_LEVEL: Final = 1

MAGIC: Final = b"BANKSNP\n"
_HEADER: Final = struct.Struct(f"<8sIIQQQQQ{DIGEST_BYTES}s")
_HEADER_BEGIN: Final = struct.Struct("<8sII")  # magic, format, and the size of the header
_FOOTER_MAGIC: Final = b"SNAPEND\n"
_FOOTER: Final = struct.Struct(f"<8sQQQ{CONTENT_ID_BYTES}s")
_CRC: Final = struct.Struct("<I")
_LENGTH: Final = struct.Struct("<I")
_HISTORY_FILE: Final = struct.Struct(f"<{CONTENT_ID_BYTES}sQ")
HISTORY_FILES_MAX: Final = 1 << 14  # of each kind; row numbers have 32 bits
_CHUNK: Final = struct.Struct("<II")

_HEADER_BYTES_MIN: Final = _HEADER.size + _CRC.size
HEADER_BYTES_MAX: Final = (
    _HEADER_BYTES_MIN + len(RowKind) * (_LENGTH.size + HISTORY_FILES_MAX * _HISTORY_FILE.size) + CONFIGURATION_BYTES_MAX
)
FOOTER_BYTES: Final = _FOOTER.size + _CRC.size
CHUNK_HEADER_BYTES: Final = _CHUNK.size


@attrs.frozen
class SnapshotHeader:
    """Identifies the state in a snapshot: the state after the entry with this `index`, `term` and `time_ns`."""

    cluster_id: ClusterId
    index: LogIndex
    term: Term
    time_ns: TimeNs
    commands_bytes: int  # the size of all commands up to `index`; it decides when the next snapshot is due
    digest: bytes  # the ledger's running hash, which is equal on all nodes at this index
    configuration: bytes  # the newest one at `index`, as the body of its entry; opaque here
    cluster_version: int = CLUSTER_VERSION_FIRST
    files: tuple[HistoryFile, ...] = ()  # the files of transfers, then the files of requests

    @property
    def history_bytes(self) -> int:
        """The number of bytes that follow the snapshot's own file in its stream."""
        return sum(file.size_bytes for file in self.files)


@attrs.frozen
class Footer:
    chunks: int
    content_bytes: int
    file_bytes: int
    content_id: bytes


def stored_bytes_max(content_bytes: int) -> int:
    """Return the largest size that zstd can produce for this much content. It is zstd's own bound, rounded up."""
    return content_bytes + (content_bytes >> 8) + 64


def encode_header(header: SnapshotHeader) -> bytes:
    assert len(header.digest) == DIGEST_BYTES, f"digest of {len(header.digest)} bytes"
    assert len(header.configuration) <= CONFIGURATION_BYTES_MAX, f"configuration of {len(header.configuration)} bytes"
    rest = _encode_files(header) + header.configuration
    fixed = _HEADER.pack(
        MAGIC,
        header.cluster_version + 1,  # the format
        _HEADER_BYTES_MIN + len(rest),
        header.cluster_id,
        header.index,
        header.term,
        header.time_ns,
        header.commands_bytes,
        header.digest,
    )
    return _with_crc(fixed + rest)


def spilled_kinds(cluster_version: int) -> list[RowKind]:
    """Return which rows go to history files in a cluster of this version."""
    since = {RowKind.TRANSFERS: HISTORY_SINCE, RowKind.REQUESTS: SPILLED_REQUESTS_SINCE}
    return [kind for kind in RowKind if cluster_version >= since[kind]]


def _encode_files(header: SnapshotHeader) -> bytes:
    encoded = b""
    listed = list[HistoryFile]()
    for kind in spilled_kinds(header.cluster_version):
        files = of_kind(header.files, kind)
        assert len(files) <= HISTORY_FILES_MAX, f"{len(files)} history files"
        encoded += _LENGTH.pack(len(files)) + b"".join(
            [_HISTORY_FILE.pack(file.content_id, file.size_bytes) for file in files]
        )
        listed += files
    assert tuple(listed) == header.files, (
        f"history files that a snapshot of version {header.cluster_version} cannot list"
    )
    return encoded


def _decode_files(data: bytes, cluster_version: int) -> tuple[tuple[HistoryFile, ...], bytes] | None:
    """Decode the lists of history files that follow the fixed part of a header.

    Return the files and the remaining bytes, or None if the lists are longer than the data.
    """
    files = list[HistoryFile]()
    for kind in spilled_kinds(cluster_version):
        if len(data) < _LENGTH.size:
            return None
        (count,) = _LENGTH.unpack_from(data)
        end = _LENGTH.size + count * _HISTORY_FILE.size
        if end > len(data):
            return None
        listed = enumerate(_HISTORY_FILE.iter_unpack(data[_LENGTH.size : end]))
        files += [HistoryFile(content_id, size, number, kind) for number, (content_id, size) in listed]
        data = data[end:]
    return tuple(files), data


def own_bytes(data: bytes, stream_bytes: int) -> int | None:
    """Return how many bytes of a stream are the snapshot's own file.

    `data` is the beginning of the stream. Return None if the header in it is incomplete or damaged.
    """
    encoded = _sound_header(data)
    if encoded is None:
        return None
    _, file_format, _ = _HEADER_BEGIN.unpack_from(encoded)
    files_and_rest = _decode_files(encoded[_HEADER.size : -_CRC.size], cluster_version=file_format - 1)
    if files_and_rest is None:
        return None
    files, _ = files_and_rest
    size = stream_bytes - sum(file.size_bytes for file in files)
    return size if size >= len(encoded) + FOOTER_BYTES else None


def stated_header_bytes(data: bytes) -> int:
    """Return how long the header at the beginning of `data` claims to be, up to the limit. This checks nothing."""
    if len(data) < _HEADER_BEGIN.size:
        return 0
    _, _, size = _HEADER_BEGIN.unpack_from(data)
    return min(int(size), HEADER_BYTES_MAX)


def decode_header(
    data: bytes, path: Path, cluster_id: ClusterId | None, version_max: int = CLUSTER_VERSION_NEWEST
) -> tuple[SnapshotHeader, bytes]:
    """Decode the header at the beginning of `data`, which was read from `path`. Return it together with its raw bytes.

    With `cluster_id` None, a snapshot of any cluster is accepted. `version_max` is the newest cluster version that the
    caller reads.

    Raises:
      SnapshotDamaged: the header is damaged.
      DataDirForeign: another cluster or a newer program wrote it.
    """
    encoded = _sound_header(data)
    if encoded is None:
        raise damaged(path, 0, _expected_header(data))
    magic, file_format, _ = _HEADER_BEGIN.unpack_from(encoded)
    if magic != MAGIC:
        raise damaged(path, 0, "a snapshot of this program")
    cluster_version = file_format - 1
    if cluster_version < CLUSTER_VERSION_FIRST:
        raise DataDirForeign(f"{path} has format {file_format}, which no released program wrote")
    if cluster_version > version_max:
        known = f"this program knows formats up to {version_max + 1}"
        raise SnapshotTooNew(f"{path} has format {file_format}, {known}: start a newer bankd")
    *_, found_id, index, term, time_ns, commands_bytes, digest = _HEADER.unpack_from(encoded)
    if cluster_id is not None and found_id != cluster_id:
        raise DataDirForeign(
            f"{path} belongs to cluster {found_id:016x}, this is {cluster_id:016x}: put back its own snapshots"
        )
    files_and_rest = _decode_files(encoded[_HEADER.size : -_CRC.size], cluster_version)
    if files_and_rest is None:
        raise damaged(path, _HEADER.size, "a list of history files")
    files, configuration = files_and_rest
    header = SnapshotHeader(
        cluster_id=ClusterId(found_id),
        index=LogIndex(index),
        term=Term(term),
        time_ns=TimeNs(time_ns),
        commands_bytes=commands_bytes,
        digest=digest,
        configuration=configuration,
        cluster_version=cluster_version,
        files=files,
    )
    return header, encoded


class SnapshotTooNew(DataDirForeign):
    """The header of a snapshot is sound, and names a format that this program does not read."""


def encode_footer(footer: Footer) -> bytes:
    return _with_crc(
        _FOOTER.pack(_FOOTER_MAGIC, footer.chunks, footer.content_bytes, footer.file_bytes, footer.content_id)
    )


def ends_with_footer(data: bytes) -> bool:
    """Whether a file seems to end with a footer. `data` is its last FOOTER_BYTES bytes."""
    return data.startswith(_FOOTER_MAGIC)


def sealed_bytes(data: bytes) -> int | None:
    """Return the size of the file that ends with this footer, or None if these bytes are no intact footer."""
    if not ends_with_footer(data) or len(data) != FOOTER_BYTES or not _crc_is_right(data):
        return None
    _magic, *fields = _FOOTER.unpack_from(data)
    return Footer(*fields).file_bytes


def decode_footer(data: bytes, path: Path, file_bytes: int) -> Footer:
    """Decode the footer in `data`, the last bytes of the snapshot `path`.

    Raises:
      SnapshotDamaged: the snapshot is not sealed, was truncated, or continues after its footer.
    """
    offset = max(file_bytes - FOOTER_BYTES, 0)
    if not ends_with_footer(data):
        raise damaged(path, offset, "a footer: the file was cut short, or its end was extended or overwritten")
    if len(data) != FOOTER_BYTES or not _crc_is_right(data):
        raise damaged(path, offset, "a footer with a right checksum")
    magic, *fields = _FOOTER.unpack_from(data)
    footer = Footer(*fields)
    if magic != _FOOTER_MAGIC or footer.file_bytes != file_bytes:
        raise damaged(path, offset, f"the footer of a file of {file_bytes} bytes, not of {footer.file_bytes}")
    return footer


def stored_bytes(chunk_header: bytes) -> int:
    """Return the length that a chunk's header claims. The caller must check it before reading that many bytes."""
    (size,) = _LENGTH.unpack_from(chunk_header)
    return int(size)


class ChunkCodec:
    """Encodes or decodes the chunks of one snapshot in order, and computes what its footer must say.

    Writer and reader both use it, so a file passes verification only if the reader sees exactly what was written.
    """

    def __init__(self, header: bytes) -> None:
        """Begin with an encoded header."""
        self.size = len(header)
        self._chunks = 0
        self._content_bytes = 0
        (self._crc,) = _CRC.unpack_from(header, len(header) - _CRC.size)
        self._hash = hashlib.blake2b(header, digest_size=CONTENT_ID_BYTES)

    def encode_chunk(self, compressor: zstandard.ZstdCompressor, content: bytes) -> bytes:
        """Return the next chunk's bytes, and count it."""
        assert 0 < len(content) <= CHUNK_BYTES_MAX, f"chunk of {len(content)} bytes"
        stored = compressor.compress(content)
        length = _LENGTH.pack(len(stored))
        chunk = length + _CRC.pack(crc32c(stored, crc32c(length, self._crc))) + stored
        self._count(chunk, len(content))
        return chunk

    def decode_chunk(self, decompressor: zstandard.ZstdDecompressor, chunk: bytes) -> bytes:
        """Return the content of the next chunk, and count it.

        Raises:
          ValueError: the chunk is damaged or out of place. The message says what was expected.
        """
        length, crc = _CHUNK.unpack_from(chunk)
        stored = chunk[CHUNK_HEADER_BYTES:]
        computed_crc = crc32c(stored, crc32c(chunk[: _LENGTH.size], self._crc))
        if length != len(stored) or crc != computed_crc:
            raise ValueError(f"chunk {self._chunks + 1} with checksum {computed_crc:08x}, not {crc:08x}")
        content = _decompress(decompressor, stored)
        self._count(chunk, len(content))
        return content

    def footer(self) -> Footer:
        """Return the footer that seals what was counted."""
        return Footer(self._chunks, self._content_bytes, self.size + FOOTER_BYTES, self._hash.digest())

    def _count(self, chunk: bytes, content_bytes: int) -> None:
        _, self._crc = _CHUNK.unpack_from(chunk)
        self._hash.update(chunk)
        self._chunks += 1
        self._content_bytes += content_bytes
        self.size += len(chunk)


def _decompress(decompressor: zstandard.ZstdDecompressor, stored: bytes) -> bytes:
    # A correct checksum shows only that a peer sent these bytes, not that they are sane. zstd allocates the size that
    # the frame declares, and never writes more, so that size is checked first.
    try:
        content_bytes = zstandard.frame_content_size(stored)
        if not 0 < content_bytes <= CHUNK_BYTES_MAX:
            raise ValueError(f"a chunk of 1 to {CHUNK_BYTES_MAX} bytes of content, not {content_bytes}")
        return decompressor.decompress(stored, allow_extra_data=False)
    except zstandard.ZstdError as error:
        raise ValueError(f"one zstd frame ({error})") from error


def _sound_header(data: bytes) -> bytes | None:
    """Return the bytes of the header that `data` begins with, or None if its size or its checksum is wrong."""
    if len(data) < _HEADER_BEGIN.size:
        return None
    _, _, size = _HEADER_BEGIN.unpack_from(data)
    if not _HEADER_BYTES_MIN <= size <= min(len(data), HEADER_BYTES_MAX):
        return None
    return data[:size] if _crc_is_right(data[:size]) else None


def _expected_header(data: bytes) -> str:
    """Say what is wrong with bytes that do not begin with a sound header."""
    if not data:
        return "a snapshot header, but the file is empty"
    if data.startswith(MAGIC) and len(data) >= _HEADER_BEGIN.size:
        _, _, size = _HEADER_BEGIN.unpack_from(data)
        if len(data) < size <= HEADER_BYTES_MAX:
            return f"a snapshot header of {size} bytes: the file was cut short, or that length is wrong"
    return "a snapshot header with a right checksum"


def _with_crc(covered: bytes) -> bytes:
    return covered + _CRC.pack(crc32c(covered))


def _crc_is_right(data: bytes) -> bool:
    (crc,) = _CRC.unpack_from(data, len(data) - _CRC.size)
    return bool(crc == crc32c(data[: -_CRC.size]))


def file_name(index: LogIndex, term: Term, cluster_version: int = CLUSTER_VERSION_FIRST) -> str:
    return f"{index:020}-{term:020}{STATE_SUFFIX if cluster_version >= HISTORY_SINCE else SNAPSHOT_SUFFIX}"


def log_position_in(name: str) -> tuple[LogIndex, Term] | None:
    """Return the index and the term in a snapshot's name, or None if it is not the name of a snapshot."""
    match = SNAPSHOT.fullmatch(name)
    return None if match is None else (LogIndex(int(match[1])), Term(int(match[2])))

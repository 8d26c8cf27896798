"""Read and atomically replace small checksummed files, such as META, REFILL and PEERS.

    file   u32 length · u32 CRC32C of the rest · the rest, a protobuf message (proto/entry.proto, proto/storage.proto)

Such a file is never changed in place. It is written under a temporary name, synced and renamed, and then its directory
is synced. So a crash leaves the complete old file or the complete new one, and a wrong checksum always
means corruption.
"""

import struct
from contextlib import closing
from pathlib import Path
from typing import Final

from fastcrc.crc32 import iscsi as crc32c
from google.protobuf.message import DecodeError, Message

from bankd.errors import DataDirForeign
from bankd.storage.files.disk import Disk
from bankd.storage.files.file_names import TEMPORARY_SUFFIX

_FRAME: Final = struct.Struct("<II")  # length, CRC32C


def framed(body: bytes) -> bytes:
    return _FRAME.pack(len(body), crc32c(body)) + body


def framed_bytes(data: bytes) -> int:
    """Return how many bytes the frame at the beginning of `data` claims to have."""
    return _FRAME.size + int.from_bytes(data[:4], "little")


def read_framed(data: bytes, message: Message) -> str | None:
    """Parse a file's bytes into `message`, even if they are damaged.

    Return None if they are intact, and otherwise a description of what was expected.
    """
    try:
        message.ParseFromString(data[_FRAME.size :])
    except DecodeError:
        return _damage_of(data) or f"the fields of {message.DESCRIPTOR.name.upper()}, not bytes that cannot be parsed"
    return _damage_of(data)


def _damage_of(data: bytes) -> str | None:
    if len(data) < _FRAME.size:
        return f"{_FRAME.size} bytes or more, not {len(data)}"
    length, stored_crc = _FRAME.unpack_from(data)
    body = data[_FRAME.size :]
    if length != len(body):
        return f"{length} bytes after the first {_FRAME.size}, not {len(body)}"
    crc = crc32c(body)
    return None if crc == stored_crc else f"a checksum of {crc:08x}, not {stored_crc:08x}"


def require_format(path: Path | str, found: int, known: int) -> None:
    """Raise DataDirForeign unless this program knows the format."""
    if found != known:
        raise DataDirForeign(f"{path} has format {found}, this program knows {known}: start a matching bankd")


def read_if_there(disk: Disk, path: Path, bytes_max: int) -> bytes | None:
    """Return the first `bytes_max` bytes of a file, or None if it does not exist."""
    if path.name not in disk.listdir(path.parent):
        return None
    with closing(disk.open(path)) as file:
        return file.pread(bytes_max, 0)


def replace_file(disk: Disk, path: Path, data: bytes) -> None:
    """Create or replace a file, atomically and durably.

    Raises:
      DiskFailed, DiskFull: the file has either its old content or the new one.
    """
    temporary = path.with_name(path.name + TEMPORARY_SUFFIX)
    with closing(disk.create(temporary)) as file:
        file.truncate(0)
        file.pwrite(data, 0)
        file.sync()
    disk.rename(temporary, path)
    disk.fsync_dir(path.parent)

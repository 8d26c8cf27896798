"""The identity of a data directory, and the META file that stores it.

META is a framed protobuf `Meta` (framed_file.py, proto/entry.proto). This module only encodes and decodes;
it does no I/O.

The format version is 1, and becomes 2 before the first snapshot that may list history files. The field
`incarnation` is the directory id.
"""

import hashlib
from typing import Final

import attrs

from bankd.errors import DataDirUnusable
from bankd.pb import entry_pb2
from bankd.storage.files.framed_file import framed, read_framed, require_format
from bankd.types import ClusterId, DirectoryId, NodeId

FORMAT_VERSION: Final = 1  # the format of the whole directory; unknown versions are refused
FORMAT_WITH_HISTORY: Final = 2  # set once snapshots may list history files
META_BYTES_MAX: Final = 4096  # names are short, so a real META is never longer


class MetaDamaged(DataDirUnusable):
    """META is not what was written, so the owner of the directory is not known."""


@attrs.frozen
class Identity:
    """Which node of which cluster a data directory belongs to.

    `directory_id` is chosen at random when the directory is created. A node that lost its disk and returns empty has a
    new one, which keeps it from voting as if it remembered its earlier votes.

    `origin` is the content hash of the backup that the cluster was restored from. It is empty if the cluster began
    empty.

    `id_given` means that the cluster id came from a seed (the running node that this one has joined through) or was
    chosen at random. Otherwise it is derived from the first members in the configuration file, which then must not
    change.
    """

    cluster: str
    cluster_id: ClusterId
    node_id: NodeId
    directory_id: DirectoryId
    origin: bytes = b""
    id_given: bool = False


def restored_cluster_id(cluster_id: ClusterId, origin: bytes) -> ClusterId:
    """Return the id of a cluster that was restored from the backup `origin`.

    `cluster_id` is the id that a cluster of the same name and members would have if it began empty. It is returned
    unchanged if `origin` is empty. Otherwise the result is a 64-bit hash of both, and never 0.
    """
    if not origin:
        return cluster_id
    text = cluster_id.to_bytes(8, "little") + origin
    digest = hashlib.blake2b(text, digest_size=8, person=b"bank-restored").digest()
    return ClusterId(int.from_bytes(digest, "little") or 1)


def encode_meta(identity: Identity, format_version: int = FORMAT_VERSION) -> bytes:
    body = entry_pb2.Meta(
        format_version=format_version,
        cluster=identity.cluster,
        cluster_id=identity.cluster_id,
        node_id=identity.node_id,
        incarnation=identity.directory_id,
        origin=identity.origin,
        id_given=identity.id_given,
    ).SerializeToString()
    return framed(body)


def decode_meta(data: bytes, where: str) -> Identity:
    """Return the identity in META's bytes; `where` names the file in errors.

    Raises:
      MetaDamaged: the bytes are damaged.
      DataDirForeign: a newer format wrote them.
    """
    found = inspect_meta(data)
    if found.damage is not None or found.identity is None:
        raise MetaDamaged(
            f"{where} is damaged (expected {found.damage}); the directory is left as it is: "
            "restore META from a copy of this very node or, if the other nodes run, use `bankd recover`"
        )
    require_known(where, found)
    return found.identity


@attrs.frozen
class MetaFound:
    """The content of a META that may be damaged.

    If `damage` is None, there is an identity. Otherwise no field can be trusted.
    """

    damage: str | None  # describes what was expected instead
    format_version: int  # 0 if unknown
    identity: Identity | None


def require_known(where: str, found: MetaFound) -> None:
    """Raise DataDirForeign if this program does not know the format."""
    if found.format_version != FORMAT_VERSION:
        require_format(where, found.format_version, FORMAT_WITH_HISTORY)


def inspect_meta(data: bytes) -> MetaFound:
    """Read as much of META as can be read."""
    meta = entry_pb2.Meta()
    damage = read_framed(data, meta)
    if not meta.node_id:
        return MetaFound(damage or "a node's id, not none", 0, None)
    identity = Identity(
        cluster=meta.cluster,
        cluster_id=ClusterId(meta.cluster_id),
        node_id=NodeId(meta.node_id),
        directory_id=DirectoryId(meta.incarnation),
        origin=meta.origin,
        id_given=meta.id_given,
    )
    return MetaFound(damage, meta.format_version, identity)

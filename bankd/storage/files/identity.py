"""Whose data directory this is, and the META file that says so.

META is a framed protobuf `Meta` (framed_file.py, proto/entry.proto). Pure: bytes in, bytes out.
"""

import hashlib
from typing import Final

import attrs

from bankd.errors import DataDirUnusable
from bankd.pb import entry_pb2
from bankd.storage.files.framed_file import framed, read_framed, require_format
from bankd.types import ClusterId, DirectoryId, NodeId

FORMAT_VERSION: Final = 1  # of the directory as a whole; a higher one is refused
FORMAT_WITH_HISTORY: Final = 2  # since snapshots may list history files, which older programs do not know
META_BYTES_MAX: Final = 4096  # names are short; anything longer is not ours


@attrs.frozen
class Identity:
    """Which node of which cluster a data directory belongs to.

    `directory_id` is drawn when the directory is made: a node that lost its disk and came back
    empty has another one, and must not vote as if it remembered.

    `origin` is the content id of the backup that the cluster was restored from; empty: it began with nothing.

    `id_given`: the cluster's id was given, by a seed or by chance. Otherwise it follows from the first members that the
    configuration file names, which must stay the same then.
    """

    cluster: str
    cluster_id: ClusterId
    node_id: NodeId
    directory_id: DirectoryId
    origin: bytes = b""
    id_given: bool = False


def restored_cluster_id(cluster_id: ClusterId, origin: bytes) -> ClusterId:
    """The id of the cluster that was restored from the backup `origin`, where one of the same name and members that began
    with nothing would have `cluster_id`. It is that, if `origin` is empty; 64 bits of a hash otherwise, never 0."""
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
      DataDirUnusable: the bytes are damaged.
      DataDirForeign: a newer format wrote them.
    """
    found = inspect_meta(data)
    if found.damage is not None or found.identity is None:
        raise DataDirUnusable(
            f"{where} is damaged (expected {found.damage}); the directory is left as it is: "
            "restore META from a copy of this very node"
        )
    require_known(where, found)
    return found.identity


@attrs.frozen
class MetaFound:
    """What META's bytes say, sound or not. Without `damage` there is an identity; with it, nothing here is certain."""

    damage: str | None  # what was expected, not what was found
    format_version: int  # 0: not known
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

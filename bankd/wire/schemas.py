"""The messages of log entries, as the programs of each cluster version know them.

All nodes must read an entry alike, whatever program they run (S3). An old program ignores a field that came later,
whatever is in it. This program knows the field, and would refuse the whole command if the field's text were not UTF-8.
So it reads an entry of an older version with messages that lack the later fields. They are made from the present ones
(`core.versions.NEW_FIELDS`).
"""

from collections.abc import Collection, Iterator, Mapping
from functools import cache
from typing import Final, cast

from google.protobuf.descriptor import FileDescriptor
from google.protobuf.descriptor_pb2 import DescriptorProto, FieldDescriptorProto, FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass
from google.protobuf.unknown_fields import UnknownFieldSet

from bankd.core.versions import CLUSTER_VERSION_FIRST, CLUSTER_VERSION_NEWEST, Versions, later_fields
from bankd.errors import Code, ProtocolError, Refusal
from bankd.pb import entry_pb2

CLUSTER_VERSION_TOO_LOW: Final = "CLUSTER_VERSION_TOO_LOW"

BatchClass = type[entry_pb2.CommandBatch]


def batch_class(version: int) -> BatchClass:
    """Return `CommandBatch` with the fields that this cluster version has."""
    return _older_batch_class(version) if version in _OLDER_VERSIONS else entry_pb2.CommandBatch


@cache
def _older_batch_class(version: int) -> BatchClass:
    """Each takes 2 ms to make, and most programs need none."""
    return without_fields(later_fields(version))


def without_fields(removed: Collection[str]) -> BatchClass:
    """Return `CommandBatch` from a schema that lacks these fields.

    They have full names, such as bank.v1.AccountId.id.
    """
    if not removed:
        return entry_pb2.CommandBatch
    pool = DescriptorPool()
    for file in dict.fromkeys(_files(entry_pb2.DESCRIPTOR)):
        schema = FileDescriptorProto()
        file.CopyToProto(schema)
        for message in schema.message_type:
            for field in [one for one in message.field if f"{schema.package}.{message.name}.{one.name}" in removed]:
                _remove(message, field)
        pool.Add(schema)
    name = entry_pb2.CommandBatch.DESCRIPTOR.full_name
    return cast("BatchClass", GetMessageClass(pool.FindMessageTypeByName(name)))


def _remove(message: DescriptorProto, field: FieldDescriptorProto) -> None:
    if field.proto3_optional:  # such a field has a oneof of its own, which must go with it
        del message.oneof_decl[field.oneof_index]
        for other in message.field:
            if other.oneof_index > field.oneof_index:
                other.oneof_index -= 1
    message.field.remove(field)


def _files(file: FileDescriptor) -> Iterator[FileDescriptor]:
    """Yield a schema file after those that it imports."""
    for imported in file.dependencies:
        yield from _files(imported)
    yield file


UNKNOWN_BYTES_MAX: Final = 64 * 1024  # in one write: some 30,000 of the smallest fields, looked at in 10 ms
_START_GROUP: Final = 3  # protobuf's wire type


def refuse_groups(*messages: Message) -> None:
    """Refuse a write whose unknown fields have a group, the old encoding of nested messages.

    `messages`: the request and those inside it.

    Clients with newer programs may send unknown fields, and these reach the log. A parser has to walk through a group,
    and gives up at some depth, which differs between programs and counts from the outermost message. So a follower
    might not read what the leader read, and they would apply different things (S3). All other values are skipped by
    their length. proto3 has no groups.

    Raises ProtocolError: there is a group.
    """
    for message in messages:
        unknown = UnknownFieldSet(message)
        if len(unknown) and any(unknown[at].wire_type == _START_GROUP for at in range(len(unknown))):
            raise ProtocolError("a group among the fields unknown here; only other kinds of fields may be new")


def refuse_later_fields(versions: Versions, *messages: Message) -> Refusal | None:
    """Return why a request cannot be logged now, or None if it can: it has a field that came with a later version.

    All nodes would ignore that field, and the client would get the answer that all went well. `messages`: the request
    and those inside it, parsed by `batch_class(versions.now)`.
    """
    version, newest = versions
    later = _LATER_FIELDS.get(version, {})
    for message in messages if later else ():
        unknown = UnknownFieldSet(message)
        for at in range(len(unknown)):
            name, since = later.get((message.DESCRIPTOR.full_name, unknown[at].field_number), ("", version))
            if version < since <= newest:  # one that came after `newest` is not known here
                return too_low(version, name, since)
    return None


def refuse_unknown_fields(request: Message) -> Refusal | None:
    """Return why a request is refused if it has a field, at any depth, that this program does not know. Otherwise None.

    A leg without one of its fields might do something that its client did not mean, such as pay without a condition.
    """
    size_bytes = request.ByteSize()
    request.DiscardUnknownFields()
    if request.ByteSize() == size_bytes:
        return None
    message = "the request has a field that this node does not know; nothing was written (upgrade the nodes)"
    return Refusal(Code.INVALID_ARGUMENT, "FIELD_UNKNOWN", message)


def too_low(version: int, field: str, since: int) -> Refusal:
    """Return the refusal of something that came with the version `since`, in a cluster of this version."""
    return Refusal(
        Code.FAILED_PRECONDITION,
        CLUSTER_VERSION_TOO_LOW,
        f"{field} needs cluster version {since}, and this cluster has version {version}; nothing was written "
        "(an operator raises the version with bankctl cluster upgrade)",
        metadata={"field": field, "version": str(since)},
    )


def _later_fields_by_number(version: int) -> dict[tuple[str, int], tuple[str, int]]:
    """Return each field that came after `version`: message and number, with the field's name and version."""
    found = {}
    for full_name, since in later_fields(version).items():
        message, _, name = full_name.rpartition(".")
        descriptor = entry_pb2.DESCRIPTOR.pool.FindMessageTypeByName(message)
        found[message, descriptor.fields_by_name[name].number] = name, since
    return found


_OLDER_VERSIONS: Final = range(CLUSTER_VERSION_FIRST, CLUSTER_VERSION_NEWEST)
_LATER_FIELDS: Final[Mapping[int, Mapping[tuple[str, int], tuple[str, int]]]] = {
    version: _later_fields_by_number(version) for version in _OLDER_VERSIONS
}

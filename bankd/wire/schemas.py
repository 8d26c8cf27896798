"""Build the protobuf schema of log entries for each cluster version, and refuse fields that a version lacks.

The cluster version may be older than the newest one that this release supports.

All nodes must decode an entry identically, whatever release they run (S3 in docs/reference/guarantees.md). Suppose that
an entry of an old version has a newer text field that is not valid UTF-8. An old release ignores the field, and applies
the command. With its current schema, this release would refuse the whole command. So it parses an entry of an older
version with a schema that lacks the newer fields. That schema is derived from the current one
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
    """Build the class on first use, because that takes 2 ms and most processes never need it."""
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


UNKNOWN_BYTES_MAX: Final = 64 * 1024  # the limit for one write's unknown fields; checking 30,000 tiny ones takes 10 ms
_START_GROUP: Final = 3  # protobuf's wire type


def refuse_groups(*messages: Message) -> None:
    """Refuse a write whose unknown fields have a group, the old encoding of nested messages.

    `messages`: the request and those inside it.

    Newer clients may send unknown fields, and these reach the log. A parser has to walk through a group,
    and gives up at some depth, which differs between releases and counts from the outermost message. So a follower
    might not read what the leader read, and they would apply different things (S3). All other values are skipped by
    their length. proto3 has no groups.

    Raises ProtocolError: there is a group.
    """
    for message in messages:
        unknown = UnknownFieldSet(message)
        if len(unknown) and any(unknown[position].wire_type == _START_GROUP for position in range(len(unknown))):
            raise ProtocolError("a group among the fields unknown here; only other kinds of fields may be new")


def refuse_later_fields(versions: Versions, *messages: Message) -> Refusal | None:
    """Return a refusal if the request has a field that needs a higher cluster version. Otherwise return None.

    All nodes would ignore that field, and the client would get a success response. `messages` are the request
    and those inside it, parsed by `batch_class(versions.now)`.
    """
    version, newest = versions
    later = _LATER_FIELDS.get(version)
    if not later:
        return None
    for message in messages:
        unknown = UnknownFieldSet(message)
        for position in range(len(unknown)):
            field = later.get((message.DESCRIPTOR.full_name, unknown[position].field_number))
            if field is None:
                continue
            name, since = field
            # `newest` is the highest version that this node reads. A field that was added after it counts as unknown.
            if version < since <= newest:
                return too_low(version, name, since)
    return None


def refuse_unknown_fields(request: Message) -> Refusal | None:
    """Return why a request is refused if it has a field, at any depth, that this release does not know. Otherwise None.

    A leg without one of its fields might do something that its client did not mean, such as pay without a condition.
    """
    size_bytes = request.ByteSize()
    request.DiscardUnknownFields()
    if request.ByteSize() == size_bytes:
        return None
    message = "the request has a field that this node does not know; nothing was written (upgrade the nodes)"
    return Refusal(Code.INVALID_ARGUMENT, "FIELD_UNKNOWN", message)


def too_low(version: int, field: str, since: int) -> Refusal:
    """Return the refusal for a field that needs cluster version `since`, while the cluster is at `version`."""
    return Refusal(
        Code.FAILED_PRECONDITION,
        CLUSTER_VERSION_TOO_LOW,
        f"{field} needs cluster version {since}, and this cluster has version {version}; nothing was written "
        "(an operator raises the version with bankctl cluster upgrade)",
        metadata={"field": field, "version": str(since)},
    )


def _later_fields_by_number(version: int) -> dict[tuple[str, int], tuple[str, int]]:
    """Map (message name, field number) to (field name, first version) for each field added after `version`."""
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

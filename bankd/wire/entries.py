"""Encode and decode the bodies of Raft log entries.

The body of a COMMANDS entry is a CommandBatch that is never built as an object: the leader writes a header (cluster
version and time), and appends each client request unchanged, with the tags and lengths that make it an element of
CommandBatch.commands. This works because protobuf fields may be concatenated. So the log, the peers and the ledger all
see the client's original bytes, including fields that this release does not know.

Reading never fails (K14 in docs/reference/rules.md). A body that is committed cannot be rejected, so anything that is
not a command becomes `Unreadable`, on every node alike. Only a version that this release cannot read stops the node,
since the entry may be valid for a newer release. An entry is parsed with the schema of its own cluster version
(`schemas`).

`SealedBatch` is a second schema for the bytes of a CommandBatch, which leaves each command encoded.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from google.protobuf.message import DecodeError

from bankd.core.ledger.commands import Command, SubmitTransactions, SubmitTransfers, Unreadable
from bankd.core.raft.messages import Configuration, EntryType
from bankd.core.versions import CLUSTER_VERSION_FIRST, CLUSTER_VERSION_NEWEST, TRANSACTIONS_SINCE, unreadable_version
from bankd.errors import ProtocolError, UnknownEntryVersion
from bankd.pb import entry_pb2 as pb
from bankd.types import DirectoryId, NodeId, TimeNs
from bankd.values.classes import value_class
from bankd.wire import commands
from bankd.wire.methods import Method
from bankd.wire.protobuf import bytes_field, bytes_tag, fixed64_tag, parse, varint, varint_tag
from bankd.wire.schemas import batch_class
from bankd.wire.transactions.columns import decode_transactions

_VERSION_TAG: Final = varint_tag(pb.CommandBatch.VERSION_FIELD_NUMBER)
_TIME_TAG: Final = fixed64_tag(pb.CommandBatch.TIME_NS_FIELD_NUMBER)
_BATCH_TAG: Final = bytes_tag(pb.CommandBatch.COMMANDS_FIELD_NUMBER)
_COMMAND_TAGS: Final[Mapping[Method, bytes]] = {
    Method.CREATE_ACCOUNT: bytes_tag(pb.Command.CREATE_ACCOUNT_FIELD_NUMBER),
    Method.TRANSFER: bytes_tag(pb.Command.TRANSFER_FIELD_NUMBER),
    Method.SUBMIT_TRANSFERS: bytes_tag(pb.Command.SUBMIT_TRANSFERS_FIELD_NUMBER),
    Method.SUBMIT_TRANSACTIONS: bytes_tag(pb.Command.SUBMIT_TRANSACTIONS_FIELD_NUMBER),
}
_ORIGIN_TAG: Final = bytes_tag(pb.Command.ORIGIN_FIELD_NUMBER)


@value_class
class DecodedBatch:
    """A decoded COMMANDS entry.

    `time_ns` is the leader's timestamp, or 0 if it is unreadable. `version` is the cluster version under which the
    commands take effect.
    """

    time_ns: TimeNs
    commands: list[Command]
    version: int = CLUSTER_VERSION_FIRST


def encode_batch_head(time_ns: TimeNs, version: int = CLUSTER_VERSION_FIRST) -> bytes:
    """Return the header that precedes the wrapped commands in the body of an entry."""
    return _VERSION_TAG + varint(version) + _TIME_TAG + time_ns.to_bytes(8, "little")


def wrap_command(method: Method, request_body: bytes, origin: bytes = b"") -> bytes:
    """Return a client's write request, unparsed, as one element of a batch.

    `origin` is an encoded `Origin`, which names the authenticated caller, or is empty.
    """
    command = _COMMAND_TAGS[method] + varint(len(request_body)) + request_body
    if origin:
        command += bytes_field(_ORIGIN_TAG, origin)
    return _BATCH_TAG + varint(len(command)) + command


def parse_wrapped(wrapped: bytes, version: int) -> pb.Command:
    """Parse one wrapped request exactly as a node will parse it from an entry: the same bytes, at the same depth.

    Raises ProtocolError: `decode_batch` would find an `Unreadable` here.
    """
    try:
        return batch_class(version).FromString(wrapped).commands[0]
    except DecodeError:
        raise ProtocolError(f"{len(wrapped)} bytes that are not a command") from None


def decode_batch(body: bytes, version_max: int = CLUSTER_VERSION_NEWEST) -> DecodedBatch:
    """Decode the body of a COMMANDS entry. `version_max` is the newest cluster version that this node can read.

    Raises UnknownEntryVersion: the node must stop before it applies this entry.
    """
    # Peek at the version to choose the schema. The leader writes it first, as one byte of tag and one byte of value.
    version = body[1] if body.startswith(_VERSION_TAG) and len(body) > 1 else 0
    try:
        batch = batch_class(version).FromString(body)
    except DecodeError:
        return _decode_one_by_one(body, version_max)
    if batch.version != version:  # The peek was wrong, and so was the schema.
        return _decode_one_by_one(body, version_max)
    _check_version(version, version_max)
    return DecodedBatch(TimeNs(batch.time_ns), [_command(one, version) for one in batch.commands[:]], version)


def has_command(entry_type: int, body: bytes) -> bool:
    """Return whether an entry has a command. To expire holds, a leader proposes a COMMANDS entry without any."""
    try:
        return entry_type == EntryType.COMMANDS and bool(pb.SealedBatch.FromString(body).commands)
    except DecodeError:
        return True  # `decode_batch` makes one `Unreadable` command of such a body.


def time_of_batch(body: bytes) -> TimeNs:
    """Return the leader's timestamp in the body of a COMMANDS entry, without decoding its commands."""
    try:
        return TimeNs(pb.SealedBatch.FromString(body).time_ns)
    except DecodeError:
        return TimeNs(0)


def _decode_one_by_one(body: bytes, version_max: int) -> DecodedBatch:
    """Parse each command separately, so that a malformed command does not affect the others."""
    try:
        batch = pb.SealedBatch.FromString(body)
    except DecodeError:
        return DecodedBatch(TimeNs(0), [Unreadable()])
    _check_version(batch.version, version_max)
    decoded = [_decode_one_command(one, batch.version) for one in batch.commands]
    return DecodedBatch(TimeNs(batch.time_ns), decoded, batch.version)


def _check_version(version: int, version_max: int) -> None:
    if not CLUSTER_VERSION_FIRST <= version <= version_max:
        raise UnknownEntryVersion(unreadable_version(version, version_max))


def _decode_one_command(encoded: bytes, version: int) -> Command:
    try:
        return _command(parse_wrapped(bytes_field(_BATCH_TAG, encoded), version), version)
    except ProtocolError:
        return Unreadable()


def _command(command: pb.Command, version: int) -> Command:
    rows: SubmitTransfers | SubmitTransactions
    match command.WhichOneof("kind"):
        case "submit_transfers":
            rows = commands.submit_transfers(command.submit_transfers)
        case "transfer":
            rows = commands.transfer(command.transfer)
        case "submit_transactions":
            rows = decode_transactions(command.submit_transactions)
        case "create_account":
            return commands.create_account(command.create_account)
        case _:
            return Unreadable()
    has_origin = version >= TRANSACTIONS_SINCE and command.HasField("origin")
    return commands.with_origin(rows, command.origin) if has_origin else rows


def encode_configuration(configuration: Configuration, addresses: Mapping[NodeId, str]) -> bytes:
    """The body of a CONFIG entry: who votes, and where each member listens ("" where not known).

    A configuration of cluster version 1 has no field for its version.
    """
    directory_ids = dict(configuration.directory_ids)
    # Removed members keep their entry, so that they cannot return with the same data directory. The protobuf field for
    # a directory id is called `incarnation`.
    former = sorted(directory_ids.keys() - configuration.members)

    def members(node_ids: Iterable[NodeId]) -> list[pb.Member]:
        return [
            pb.Member(node_id=name, address=addresses.get(name, ""), incarnation=directory_ids.get(name, 0))
            for name in sorted(node_ids)
        ]

    return pb.Configuration(
        voters=members(configuration.voters),
        voters_outgoing=members(configuration.voters_outgoing),
        learners=members(configuration.learners),
        former=[pb.Member(node_id=name, incarnation=directory_ids[name]) for name in former],
        version=0 if configuration.version == CLUSTER_VERSION_FIRST else configuration.version,
    ).SerializeToString()


def decode_configuration(body: bytes) -> tuple[Configuration, dict[NodeId, str]]:
    """Read the body of a CONFIG entry.

    Raises ProtocolError: the body is not a configuration, has no voter, or has a member without an id.
    """
    message = parse(pb.Configuration, body)
    members = [*message.voters, *message.voters_outgoing, *message.learners]
    if not message.voters or not all(member.node_id for member in members):
        raise ProtocolError("a configuration without voters, or a member without an id")

    def ids(group: Iterable[pb.Member]) -> frozenset[NodeId]:
        return frozenset(NodeId(member.node_id) for member in group)

    with_directory_id = (one for one in (*members, *message.former) if one.incarnation)
    directory_ids = frozenset((NodeId(one.node_id), DirectoryId(one.incarnation)) for one in with_directory_id)
    configuration = Configuration(
        voters=ids(message.voters),
        voters_outgoing=ids(message.voters_outgoing),
        learners=ids(message.learners),
        directory_ids=directory_ids,
        version=message.version or CLUSTER_VERSION_FIRST,
    )
    return configuration, {NodeId(member.node_id): member.address for member in members}

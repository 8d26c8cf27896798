"""Encode and decode the frame bodies that peers exchange: Raft messages, digests, clock readings and hints.

Sender and receiver are those of the connection, and are not repeated in the bytes. Decoding checks the form: kinds are
known, counters are far from overflowing, entries follow each other without a gap and with terms that never decrease.
Whether a message makes sense now is decided in `core/raft`.

Entry bodies are the bulk of all traffic, so an AppendRequest is put together by hand, and its bodies are copied once.
A request of 64 KiB takes 10 us instead of 30 us with the generated class, and a single transfer 4.0 us instead of 4.4
us. Messages that have only numbers are encoded by hand too: a node that has just woken has cold CPU caches, so running
less code is faster.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from operator import attrgetter
from typing import Any, Final

import attrs

from bankd.core.raft.messages import (
    AppendRequest,
    AppendResponse,
    Entry,
    EntryType,
    HeartbeatRequest,
    HeartbeatResponse,
    ReadIndexRequest,
    ReadIndexResponse,
    SnapshotRef,
    SnapshotRequest,
    SnapshotResponse,
    TimeoutNow,
    VoteRequest,
    VoteResponse,
)
from bankd.core.replica.clocks import ClockRequest, ClockResponse
from bankd.core.replica.comparison import DIGEST_BYTES, DigestNotice
from bankd.core.replica.events import PeerMessage
from bankd.core.replica.read_ahead import ReadAhead
from bankd.errors import ProtocolError
from bankd.pb import raft_pb2 as pb
from bankd.types import LogIndex, NodeId, Term
from bankd.wire.protobuf import bytes_tag, known, parse, varint, varint_fields, varint_tag

CONTENT_ID_BYTES_MAX: Final = 64
COUNTER_MAX: Final = 2**63 - 1  # of terms, indexes, rounds and bytes; higher values are invalid

_TERM: Final = varint_tag(pb.Message.TERM_FIELD_NUMBER)
_APPEND: Final = bytes_tag(pb.Message.APPEND_REQUEST_FIELD_NUMBER)
_PREV_INDEX: Final = varint_tag(pb.AppendRequest.PREV_INDEX_FIELD_NUMBER)
_PREV_TERM: Final = varint_tag(pb.AppendRequest.PREV_TERM_FIELD_NUMBER)
_COMMIT_INDEX: Final = varint_tag(pb.AppendRequest.COMMIT_INDEX_FIELD_NUMBER)
_ENTRY: Final = bytes_tag(pb.AppendRequest.ENTRIES_FIELD_NUMBER)
_ENTRY_INDEX: Final = varint_tag(pb.Entry.INDEX_FIELD_NUMBER)
_ENTRY_TERM: Final = varint_tag(pb.Entry.TERM_FIELD_NUMBER)
_ENTRY_TYPE: Final = varint_tag(pb.Entry.TYPE_FIELD_NUMBER)
_ENTRY_BODY: Final = bytes_tag(pb.Entry.BODY_FIELD_NUMBER)

_APPEND_NUMBERS: Final = attrgetter("prev_index", "prev_term", "commit_index")
_ENTRY_FIELDS: Final = attrgetter("index", "term", "type", "body")
_ENTRY_TYPES: Final[Mapping[int, EntryType]] = {int(kind): kind for kind in EntryType}


def encode_message(message: PeerMessage) -> bytes:
    """Return the body of an ITEM frame of Method.RAFT."""
    if isinstance(message, AppendRequest):
        return _encode_append(message)
    kind = _KIND_BY_CLASS.get(type(message))
    if kind is None:
        assert isinstance(message, SnapshotRequest), f"{message} is not a message of a node"
        return _encode_snapshot_request(message)
    if kind.tags is not None:  # Encode by hand. Like protobuf, omit the fields that are 0.
        content = b""
        for tag, number in zip(kind.tags, kind.values_of(message)):  # noqa: B905 (both come from `kind.fields`)
            if number:
                content += tag + varint(number)
        return b"".join((_TERM, varint(message.term), kind.tag, varint(len(content)), content))
    fields = dict(zip(kind.fields, kind.values_of(message), strict=True))
    return pb.Message(term=message.term, **{kind.name: fields}).SerializeToString()


def _encode_snapshot_request(message: SnapshotRequest) -> bytes:
    snapshot = message.snapshot
    request = pb.SnapshotRequest(
        index=snapshot.index,
        last_term=snapshot.term,
        size_bytes=snapshot.size_bytes,
        content_id=snapshot.content_id,
        offset=message.offset,
        data=message.data,
    )
    return pb.Message(term=message.term, snapshot_request=request).SerializeToString()


def _encode_append(message: AppendRequest) -> bytes:
    """Encode a pb.Message with an append_request. The entries' bodies are copied only by the final join."""
    parts: list[bytes | bytearray] = [
        varint_fields(
            (_PREV_INDEX, message.prev_index), (_PREV_TERM, message.prev_term), (_COMMIT_INDEX, message.commit_index)
        )
    ]
    for entry in message.entries:
        body = entry.body
        # The length of a field of bytes is written like an integer.
        head = varint_fields(
            (_ENTRY_INDEX, entry.index), (_ENTRY_TERM, entry.term), (_ENTRY_TYPE, entry.type), (_ENTRY_BODY, len(body))
        )
        parts += varint_fields((_ENTRY, len(head) + len(body))), head, body
    message_head = varint_fields((_TERM, message.term), (_APPEND, sum(map(len, parts))))
    return b"".join((message_head, *parts))


def decode_message(body: bytes, *, sender: NodeId, to: NodeId) -> PeerMessage:
    """Decode a Raft message.

    Raises ProtocolError if the bytes are not a message of a node, or one that no correct peer sends.
    """
    message = parse(pb.Message, body)
    name = message.WhichOneof("kind")
    term = Term(message.term)
    if name == "append_request":
        return _append_request(message.append_request, to, sender, term)
    kind = _KIND_BY_NAME.get(name)
    if kind is None:
        if name == "snapshot_request":
            return _snapshot_request(message.snapshot_request, to, sender, term)
        raise ProtocolError(f"unknown message of a node {name}")
    content = getattr(message, kind.name)
    decoded: PeerMessage = kind.message_class(to, sender, term, *kind.values_of(content))
    _check_counters(kind.counters_of(decoded))
    if kind.check is not None:
        kind.check(decoded)
    return decoded


def _check_counters(counters: Iterable[int]) -> None:
    for counter in counters:
        if counter > COUNTER_MAX:
            raise ProtocolError(f"a term, index or round of {counter}")


def _append_request(request: pb.AppendRequest, to: NodeId, sender: NodeId, term: Term) -> AppendRequest:
    """Decode an AppendRequest, and check that its entries can follow (prev_index, prev_term) in a log of `term`."""
    prev_index, prev_term, commit_index = _APPEND_NUMBERS(request)
    index, last_term = prev_index, prev_term
    entries: list[Entry] = []
    for sent_index, entry_term, entry_type, body in map(_ENTRY_FIELDS, request.entries):
        index += 1
        if sent_index != index:
            raise ProtocolError(f"entry {sent_index} where entry {index} was due")
        if not last_term <= entry_term <= term or entry_term == 0:
            raise ProtocolError(f"entry {index} has term {entry_term}, after {last_term} and from a leader of {term}")
        entries.append(Entry(index, entry_term, known(_ENTRY_TYPES, entry_type, "entry type"), body))
        last_term = entry_term
    _check_counters((term, index, prev_term, commit_index))
    return AppendRequest(to, sender, term, prev_index, prev_term, commit_index, tuple(entries))


def _snapshot_request(request: pb.SnapshotRequest, to: NodeId, sender: NodeId, term: Term) -> SnapshotRequest:
    _check_counters((term, request.index, request.last_term, request.size_bytes, request.offset))
    if not 0 < request.last_term <= term or request.index == 0:
        raise ProtocolError(f"a snapshot of index {request.index}, term {request.last_term}, from a leader of {term}")
    if request.offset + len(request.data) > request.size_bytes:
        raise ProtocolError(f"{len(request.data)} bytes at {request.offset} of a snapshot of {request.size_bytes}")
    _check_content_id(request)
    snapshot = SnapshotRef(LogIndex(request.index), Term(request.last_term), request.size_bytes, request.content_id)
    return SnapshotRequest(to, sender, term, snapshot, request.offset, request.data)


def _check_content_id(message: SnapshotResponse | pb.SnapshotRequest) -> None:
    if not 0 < len(message.content_id) <= CONTENT_ID_BYTES_MAX:
        raise ProtocolError(f"a content id of {len(message.content_id)} bytes")


def _check_digest(notice: DigestNotice) -> None:
    if len(notice.digest) != DIGEST_BYTES:
        raise ProtocolError(f"a digest of {len(notice.digest)} bytes")


class _Kind:
    """How to encode, decode and validate one kind of message. Its fields have the same names in Python and protobuf.

    `fields` are those names, without the receiver, sender and term. `tag` is the tag of the message within pb.Message,
    and `tags` are those of its fields. `values_of` and `counters_of` read fields from a message, and `check` is an
    extra validation that raises ProtocolError.
    """

    __slots__ = ("check", "counters_of", "fields", "message_class", "name", "tag", "tags", "values_of")

    def __init__(
        self, name: str, message_class: type[Any], *counters: str, check: Callable[[Any], None] | None = None
    ) -> None:
        """Describe the message in the field `name` of pb.Message. Its `counters` are at most COUNTER_MAX."""
        _to, _sender, _term, *fields = (field.name for field in attrs.fields(message_class))
        self.name = name
        self.message_class = message_class
        self.check = check
        self.fields = fields
        self.values_of = _getter(fields)
        self.counters_of = _getter(("term", *counters))
        outer_field = pb.Message.DESCRIPTOR.fields_by_name[name]
        assert outer_field.message_type is not None, f"{name} is no message"
        descriptors = [outer_field.message_type.fields_by_name[field] for field in fields]
        has_bytes = any(field.type in (field.TYPE_BYTES, field.TYPE_STRING) for field in descriptors)
        self.tag = bytes_tag(outer_field.number)
        # Only a message without bytes fields is encoded by hand. None selects the generated class.
        self.tags = None if has_bytes else [varint_tag(field.number) for field in descriptors]


def _getter(names: Sequence[str]) -> Callable[[object], tuple[Any, ...]]:
    """Return a function that reads these attributes. `attrgetter` returns a tuple only for two and more."""
    if len(names) > 1:
        return attrgetter(*names)
    return lambda message: tuple([getattr(message, name) for name in names])


_KIND_BY_NAME: Final[Mapping[str | None, _Kind]] = {
    kind.name: kind
    for kind in (
        _Kind("vote_request", VoteRequest, "last_index", "last_term"),
        _Kind("vote_response", VoteResponse, "removed_index"),
        _Kind("append_response", AppendResponse, "match_index", "hint_index", "hint_term"),
        _Kind("heartbeat_request", HeartbeatRequest, "commit_index", "read_round", "barrier_index"),
        _Kind("heartbeat_response", HeartbeatResponse, "read_round"),
        _Kind("snapshot_response", SnapshotResponse, "received_bytes", check=_check_content_id),
        _Kind("read_index_request", ReadIndexRequest, "read_id"),
        _Kind("read_index_response", ReadIndexResponse, "read_id", "index"),
        _Kind("timeout_now", TimeoutNow),
        _Kind("digest_notice", DigestNotice, "index", check=_check_digest),
        _Kind("clock_request", ClockRequest, "asked_ns"),
        _Kind("clock_response", ClockResponse, "asked_ns", "wall_ns"),
        _Kind("read_ahead", ReadAhead),
    )
}
_KIND_BY_CLASS: Final[Mapping[type, _Kind]] = {kind.message_class: kind for kind in _KIND_BY_NAME.values()}

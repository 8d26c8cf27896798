"""Encode the origin of a write: who sent it, and which rules that caller may not skip (K29, K34).

The node that checked the caller's rights makes the origin, and it stays beside the client's bytes all the way into the
log. A follower sends both to the leader in one CHECKED frame, whose body is:

    u32 length   of the origin, little-endian
    origin       bankd.entry.v1.Origin
    request      as the client sent it

A transfer with `force` skips the rules of its accounts, so the leader must never get one without the caller's
restrictions. That is why one frame has both parts. CHECKED is a kind of frame and not a flag, so that a client cannot
make a follower forward it.
"""

from collections.abc import Iterable
from functools import lru_cache
from typing import Final

from bankd.errors import ProtocolError
from bankd.pb.entry_pb2 import Origin

_LENGTH_BYTES: Final = 4
_NAMES_CACHED: Final = 1024  # as many as a node has clients


def encode_origin(caller: str, unforced: Iterable[str]) -> bytes:
    """Encode an origin. `unforced` are the accounts whose rules, such as a floor, this caller may not override."""
    return Origin(caller=caller, unforced=sorted(unforced)).SerializeToString()


@lru_cache(_NAMES_CACHED)
def origin_of(caller: str) -> bytes:
    """Return the origin of a write that has no restrictions. It is empty if the caller has no name."""
    return encode_origin(caller, ())


def join_checked(origin: bytes, request: bytes) -> bytes:
    """Return the body of a CHECKED frame."""
    return len(origin).to_bytes(_LENGTH_BYTES, "little") + origin + request


def split_checked(body: bytes) -> tuple[bytes, bytes]:
    """Return the origin and the request in the body of a CHECKED frame. Raises ProtocolError if it is too short."""
    end = _LENGTH_BYTES + int.from_bytes(body[:_LENGTH_BYTES], "little")
    if end > len(body):
        raise ProtocolError(f"a CHECKED frame of {len(body)} bytes ends inside its origin")
    return body[_LENGTH_BYTES:end], body[end:]

"""Read what the header fields of a request say: its method, its metadata and its timeout ("gRPC over HTTP2").

A program sends the same fields with most of its calls, so the heads of the latest calls are kept, and shared. They stay when their
connections have ended, with the tokens in them: HEADS_KEPT of them, each within FIELDS_BYTES_MAX.
"""

from collections import defaultdict
from collections.abc import Mapping
from functools import lru_cache
from itertools import chain
from typing import Final

import attrs

from bankd.grpc_server.header_fields import FIELD_EXTRA_BYTES, FIELDS_BYTES_MAX, Fields

HEADS_KEPT: Final = 128  # clients in Go write slightly different timeouts where a program names one
TIMEOUT_CHARS_MAX: Final = 9

# Seconds in a unit of grpc-timeout.
_UNITS: Final = {b"H": 3600.0, b"M": 60.0, b"S": 1.0, b"m": 1e-3, b"u": 1e-6, b"n": 1e-9}


class HeadTooLarge(Exception):
    """The fields have more than FIELDS_BYTES_MAX bytes. Nothing is kept of them."""


@attrs.define(eq=False)
class RequestHead:
    """Never changed: many calls may have it."""

    fields: Mapping[bytes, bytes]  # of several with one name, the last
    repeating: Fields  # all fields if a name comes several times, otherwise none
    size_bytes: int  # as HTTP/2 counts fields
    path: bytes | None  # None: the request is no call of gRPC
    timeout_s: float | None  # how long the client waits for the answer


@lru_cache(maxsize=HEADS_KEPT)
def read_head(listed: Fields) -> RequestHead:
    """Raises HeadTooLarge."""
    size = FIELD_EXTRA_BYTES * len(listed) + sum(map(len, chain.from_iterable(listed)))
    if size > FIELDS_BYTES_MAX:
        raise HeadTooLarge
    fields = dict(listed)
    repeating = listed if len(fields) < len(listed) else ()
    is_grpc = fields.get(b":method") == b"POST" and fields.get(b"content-type", b"").startswith(b"application/grpc")
    path = fields.get(b":path", b"") if is_grpc else None
    timeout = (joined(listed) if repeating else fields).get(b"grpc-timeout", b"")
    return RequestHead(fields, repeating, size, path, _seconds(timeout))


def joined(listed: Fields) -> Mapping[bytes, bytes]:
    """Several fields of one name are one (RFC 9110, 5.3)."""
    values = defaultdict[bytes, list[bytes]](list)
    for name, value in listed:
        values[name].append(value)
    return {name: b",".join(several) for name, several in values.items()}


def _seconds(timeout: bytes) -> float | None:
    unit = _UNITS.get(timeout[-1:])
    if unit is None or not timeout[:-1].isdigit() or len(timeout) > TIMEOUT_CHARS_MAX:
        return None
    return int(timeout[:-1]) * unit

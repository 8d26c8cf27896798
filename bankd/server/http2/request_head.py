"""Check the header fields of a request (RFC 9113, 8), and read its method, metadata and timeout ("gRPC over HTTP2").

A client sends the same headers with most calls, so the parsed results are kept in an LRU cache of HEADS_KEPT entries,
each within FIELDS_BYTES_MAX. The entries, including their tokens, outlive their connections.
"""

import re
from collections import defaultdict
from collections.abc import Mapping
from functools import lru_cache
from itertools import chain
from typing import Final

import attrs

from bankd.server.http2.header_fields import FIELD_EXTRA_BYTES, FIELDS_BYTES_MAX, Fields

HEADS_KEPT: Final = 128  # Go clients need many: they send slightly different values for the same timeout.
TIMEOUT_CHARS_MAX: Final = 9  # gRPC allows eight digits and a unit.

# Seconds in a unit of grpc-timeout.
_UNITS: Final = {b"H": 3600.0, b"M": 60.0, b"S": 1.0, b"m": 1e-3, b"u": 1e-6, b"n": 1e-9}

_PSEUDO_HEADERS: Final = frozenset({b":method", b":scheme", b":authority", b":path"})
_CONNECTION_SPECIFIC: Final = frozenset(
    {b"connection", b"proxy-connection", b"keep-alive", b"transfer-encoding", b"upgrade"}
)
_METHOD: Final = re.compile(rb"[!#$%&'*+.^_`|~0-9A-Za-z-]+")  # a token (RFC 9110, 5.6.2)
_SCHEME: Final = re.compile(rb"[A-Za-z][A-Za-z0-9+.-]*")  # as in RFC 3986, 3.1
_PATH: Final = re.compile(rb"/[^\x00-\x20\x7f]*")  # a slash, and then anything but spaces and control characters
_LENGTH: Final = re.compile(rb"[0-9]{1,19}")
_DEFAULT_PORTS: Final = {b"http": b":80", b"https": b":443"}


class Malformed(Exception):
    """The request breaks the rules of RFC 9113, 8.2 or 8.3. Its stream must be reset (8.1.1)."""


class HeadTooLarge(Exception):
    """The fields have more than FIELDS_BYTES_MAX bytes. Nothing is kept of them."""


@attrs.define(eq=False, repr=False)  # A repr would reveal the caller's token.
class RequestHead:
    """The parsed headers of a request. Do not modify them, because calls share them through the cache."""

    fields: Mapping[bytes, bytes]  # If a name is repeated, this has its last value.
    repeating: Fields  # all fields if a name comes several times, otherwise none
    size_bytes: int  # as HTTP/2 counts fields
    path: bytes | None  # None if this is not a gRPC request
    timeout_s: float | None  # how long the client waits for the answer
    content_length: int | None


@lru_cache(maxsize=HEADS_KEPT)
def read_head(listed: Fields) -> RequestHead:
    """Parse and validate the headers of a request. Raises HeadTooLarge and Malformed."""
    size = FIELD_EXTRA_BYTES * len(listed) + sum(map(len, chain.from_iterable(listed)))
    if size > FIELDS_BYTES_MAX:
        raise HeadTooLarge
    fields = dict(listed)
    repeating = listed if len(fields) < len(listed) else ()
    combined = joined(listed) if repeating else fields
    get = combined.get
    method, path, length = get(b":method", b""), get(b":path"), get(b"content-length")
    names = tuple(name for name, _ in listed) if repeating else tuple(fields)
    if not _is_request(names, method, get(b":scheme"), path, get(b":authority"), get(b"host"), get(b"te")):
        raise Malformed
    is_grpc = method == b"POST" and fields.get(b"content-type", b"").startswith(b"application/grpc")
    timeout_s = _seconds(get(b"grpc-timeout", b""))
    content_length = None if length is None else _length(length)
    return RequestHead(fields, repeating, size, path if is_grpc else None, timeout_s, content_length)


def are_trailers(listed: Fields) -> bool:
    """Return whether these fields may end a request (8.1)."""
    return all(_is_regular(name) and (name != b"te" or _is_valid_te(value)) for name, value in listed)


@lru_cache(maxsize=HEADS_KEPT)
def _is_request(
    names: tuple[bytes, ...],
    method: bytes,
    scheme: bytes | None,
    path: bytes | None,
    authority: bytes | None,
    host: bytes | None,
    te: bytes | None,
) -> bool:
    """Return whether the request is well-formed.

    This has a cache of its own, because its arguments stay the same when each call has another timeout or trace.
    """
    # Pseudo-headers must come first, and each only once. So if the request has n distinct known ones, they must be its
    # first n names, and all later names must be regular.
    pseudo_count = len(_PSEUDO_HEADERS.intersection(names))
    if not all(map(_is_regular, names[pseudo_count:])):
        return False  # a pseudo-header is unknown, repeated or late, or a field is connection-specific
    if not _METHOD.fullmatch(method) or (te is not None and not _is_valid_te(te)):
        return False
    if method == b"CONNECT":
        return bool(authority) and scheme is None and path is None
    if scheme is None or path is None or not _SCHEME.fullmatch(scheme):
        return False
    default_port = _DEFAULT_PORTS.get(scheme.lower())
    if default_port is None:
        return True  # the remaining rules are those of http and https
    hosts = {name.lower().removesuffix(default_port) for name in (authority, host) if name is not None}
    has_path = _PATH.fullmatch(path) is not None or (method, path) == (b"OPTIONS", b"*")
    # `:authority` and `host` must agree, and `:authority` must not have a user name (8.3.1).
    return has_path and len(hosts) <= 1 and b"@" not in (authority or b"")


def _is_regular(name: bytes) -> bool:
    return not name.startswith(b":") and name not in _CONNECTION_SPECIFIC


def _is_valid_te(value: bytes) -> bool:
    return all(coding.strip() == b"trailers" for coding in value.lower().split(b","))


def _length(value: bytes) -> int:
    """Return the content-length, which may be repeated (RFC 9110, 8.6). Raises Malformed."""
    first, *others = {one.strip() for one in value.split(b",")}
    if others or not _LENGTH.fullmatch(first):
        raise Malformed
    return int(first)


def joined(listed: Fields) -> Mapping[bytes, bytes]:
    """Combine the values of repeated fields with commas (RFC 9110, 5.3)."""
    values = defaultdict[bytes, list[bytes]](list)
    for name, value in listed:
        values[name].append(value)
    return {name: b",".join(several) for name, several in values.items()}


def _seconds(timeout: bytes) -> float | None:
    """Parse a `grpc-timeout`, such as b"250m" for 250 ms. Return None if it is absent or invalid."""
    unit = _UNITS.get(timeout[-1:])
    if unit is None or not timeout[:-1].isdigit() or len(timeout) > TIMEOUT_CHARS_MAX:
        return None
    return int(timeout[:-1]) * unit

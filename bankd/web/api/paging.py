"""Paginate all lists in the same way: a response has a cursor named `next`, which the caller passes back.

A `next` is the query of the following page, in base64. So it keeps the filters even if the caller leaves them out. It
grants nothing: its parameters are validated like any others, and the nodes check the caller's rights for each page.
"""

from base64 import b64decode, urlsafe_b64encode
from collections.abc import Mapping
from typing import Final
from urllib.parse import urlencode
from zlib import crc32

from bankd.client import AccountsPage, ChangesPage, HoldsPage, PaymentsPage, TransfersPage, Turnover
from bankd.web.api.reading import only_value, read_query
from bankd.web.problems import invalid

Query = Mapping[str, list[str]]

_CHECKSUM_BYTES: Final = 4
# The parameters that say where a page starts. A caller's loop may resend the values of its first page, so the values in
# the cursor take precedence.
_POSITION: Final = frozenset({"after", "at_index", "page_token"})
# The parameters that a caller may change from page to page. All other parameters must match the cursor.
_MAY_CHANGE: Final = frozenset({"limit", "wait_s"})


def next_of(path: str, query: Query, page: object) -> str | None:
    """Return the `next` of a page that was read with this query, or None if it is the last."""
    position = _position_after(page)
    if position is None:
        return None
    next_query = urlencode({**query, **position}, doseq=True).encode()
    return urlsafe_b64encode(_checksum(path, next_query) + next_query).decode().rstrip("=")


def resumed(path: str, query: Query) -> Query:
    """Return the query with its `next` replaced by the parameters that it stands for. Raises BankError."""
    explicit = dict(query)
    token = only_value("next", explicit.pop("next", [""]))
    if not token:
        return explicit
    next_query = _decode(path, token)
    for name, values in explicit.items():
        if name in _MAY_CHANGE:
            next_query[name] = values
        elif name in _POSITION and name in next_query:
            continue
        elif sorted(values) != sorted(next_query.get(name, [])):
            message = f"{name:.64} differs from the request that gave this next (leave it out, or begin without next)"
            raise invalid("FIELD_INVALID", message)
    return next_query


def _position_after(page: object) -> dict[str, object] | None:
    """Return the query parameters that select the following page, or None after the last page."""
    match page:
        case AccountsPage() | Turnover() if page.next_after:
            return {"after": page.next_after, "at_index": page.index}  # All pages show the same moment.
        case HoldsPage() if page.next_after:
            return {"after": page.next_after}
        case TransfersPage() | PaymentsPage() if page.next_page_token:
            return {"page_token": page.next_page_token}
        case ChangesPage() if page.more:
            return {"after": page.position}
    return None


def _decode(path: str, token: str) -> dict[str, list[str]]:
    try:
        # Restore the padding that `next_of` stripped.
        decoded = b64decode(token + "=" * (-len(token) % 4), "-_", validate=True)
    except ValueError:
        decoded = b""  # This fails the checksum below.
    checksum, next_query = decoded[:_CHECKSUM_BYTES], decoded[_CHECKSUM_BYTES:]
    if checksum != _checksum(path, next_query):
        raise invalid(
            "FIELD_INVALID", f"next is not from a page of {path} (pass it unchanged, and stop when it is null)"
        )
    return read_query(next_query)


def _checksum(path: str, query: bytes) -> bytes:
    """Return the checksum of a cursor.

    Without a checksum, a cursor that is truncated, or comes from another list, would silently skip or repeat rows.
    """
    return crc32(path.encode() + query).to_bytes(_CHECKSUM_BYTES)

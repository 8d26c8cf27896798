"""Track whether a connection's callers are authenticated, so that untrusted ones cannot exhaust the server.

An untrusted caller may send only small requests, gets short timeouts, and shares a separate memory budget with other
untrusted callers.

Authorization is up to the handlers. This module decides only which resources a call gets before any handler sees it. A
proxy sends the calls of many callers on one connection, so each call is checked separately.
"""

from collections.abc import Callable
from enum import Enum, auto
from typing import Final

UNTRUSTED_S_MAX: Final = 10  # to send a request, to read an answer, and to stay connected
UNTRUSTED_REQUEST_BYTES_MAX: Final = 16 * 2**10
UNTRUSTED_SENT_BYTES_MAX: Final = 2**19  # response bytes per connection and second


class Standing(Enum):
    """The result of authenticating a caller."""

    HAS_RIGHTS = auto()  # its token is valid, or none is required
    UNDECIDED = auto()  # its token is being checked; it is still untrusted, but may send a large request
    REFUSED = auto()  # its token is missing or invalid


FindStanding = Callable[[bytes], Standing]  # by the value of `authorization`; b"" if a call has none


def allow_all(authorization: bytes) -> Standing:
    return Standing.HAS_RIGHTS


class ConnectionRights:
    """The authentication state of one connection. An *authorization* is the value of that header in a call."""

    def __init__(self, find_standing: FindStanding) -> None:
        self.has_rights = False  # a caller with rights uses the connection
        self.accepted: bytes | None = None  # an authorization that needs no look-up until the next check
        self.sent_bytes = 0  # bytes sent to untrusted callers since the last check
        self._find_standing = find_standing
        self._to_recheck = b""  # the latest authorization with rights, or else the latest one

    def find(self, authorization: bytes) -> Standing:
        """Authenticate one call. A valid token also marks the whole connection as trusted."""
        standing = self._find_standing(authorization)
        if standing is Standing.HAS_RIGHTS:
            self.has_rights = True
            self.accepted = self._to_recheck = authorization
        elif not self.has_rights:
            self._to_recheck = authorization
        return standing

    def check(self) -> None:
        """Look the caller up again, once a second: its token may have been accepted or revoked since."""
        self.accepted = None
        self.sent_bytes = 0
        if self.find(self._to_recheck) is Standing.REFUSED:
            self.has_rights = False

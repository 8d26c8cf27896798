"""Decide where to look for the leader, while a node that forwards calls keeps serving the client.

A search begins when an answer was forwarded. It opens one connection at a time, the *probe*, which takes no calls:

1. The first probe goes to the address that serves the client, because only a new handshake says who leads now.
2. If that node names another node as leader, the next probe goes there.
3. If a probe's node is the leader, new calls move to that connection. Any other outcome ends the search.

The leader keeps the order of a bulk call's batches only within one connection. So while such a call is under way, the
probe waits. Nothing checks whether a waiting probe's node still lives, so it is given up when the next search is due.

A probe is opened when a call starts, because the blocking client does no I/O between calls.

This module is pure: the time is an argument.
"""

from math import inf
from typing import Final

from bankd.client.core.connection import Connection, ConnectionState
from bankd.client.core.endpoints import HOPS_MAX

LEADER_SOUGHT_EVERY_S: Final = 5.0  # An unreachable leader costs two probe connections per interval.


class LeaderSearch:
    """The state of one connector's search."""

    def __init__(self) -> None:
        self.next_address = ""  # where the next probe must go, or "" if none is due
        self.resumes_lookup = False  # The next probe tries another IP address of the same host name.
        self.probe: Connection | None = None
        self._hops = 0  # how many leader hints this search has followed
        self._begun_at = -inf

    @property
    def is_running(self) -> bool:
        return self.probe is not None or bool(self.next_address)

    @property
    def found(self) -> Connection | None:
        """The probe, if its node has said that it leads."""
        return None if self.probe is None or self.probe.state is ConnectionState.OPENING else self.probe

    def is_old(self, now: float) -> bool:
        return now - self._begun_at >= LEADER_SOUGHT_EVERY_S

    def begin(self, address: str, now: float) -> None:
        """Begin a search at this address, unless one is running or has begun recently."""
        if not self.is_running and self.is_old(now):
            self.next_address, self.resumes_lookup = address, False
            self._hops, self._begun_at = 0, now

    def follow(self, leader_address: str) -> None:
        """Send the next probe to the leader that the last probe has reported, at most HOPS_MAX times in a search."""
        if self._hops < HOPS_MAX:
            self.next_address, self.resumes_lookup = leader_address, False
            self._hops += 1

    def failed(self, probe: Connection) -> None:
        """Continue only if the probe's host name has another address."""
        if probe.has_more_addresses:
            self.next_address, self.resumes_lookup = probe.address, True

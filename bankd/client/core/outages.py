"""Share the state of an outage between all connections of a client, and log its beginning and its end once.

A blocking client has a connection for each thread, and a gateway or a web server has one for each token. If each had
to find out by itself that a node is silent, rarely used ones would fail calls long after the election.

Threads and signal handlers use this without a lock. The atomic operations of dictionaries decide which of them logs.
"""

from typing import TYPE_CHECKING, Any, Final

from bankd.errors import Code, Refusal
from bankd.types import Linearizable
from bankd.wire.methods import WRITES

if TYPE_CHECKING:
    from logging import Logger

    from bankd.client.core.pending import ClientCall

LEADERLESS: Final = ("NO_LEADER", "NOT_LEADER")
_CURRENT: Final = "current"


class Outages:
    """What the connections of one client know about the failures of its cluster."""

    def __init__(self, *, is_logged: bool = True) -> None:
        self.silences: dict[str, int] = {}  # how often the node at each address was found silent
        self.is_logged = is_logged
        self._outage: dict[str, object] = {}  # has the key _CURRENT during an outage
        self._lacks_leader = False  # from a LEADERLESS refusal until a call that needs a leader is served

    @property
    def is_ongoing(self) -> bool:
        return bool(self._outage)

    def found_silent(self, address: str, silences_before: int, why: str) -> None:
        """Record an unresponsive node, unless another connection has already reported it.

        `silences_before` is the node's count in `silences` from when the reporting connection was opened.
        """
        if self.silences.get(address, 0) == silences_before:
            self.silences[address] = silences_before + 1
            self.begin(why)

    def begin(self, why: str) -> None:
        """Log a warning, unless an outage is ongoing."""
        # `setdefault` is an atomic test-and-set: only the thread that stores its own object logs the warning.
        outage = object()
        if self.is_logged and self._outage.setdefault(_CURRENT, outage) is outage:
            _logger().warning("bank_unavailable why=%r", why)

    def refused(self, address: str, call: "ClientCall[Any]", refusal: Refusal) -> None:
        """Record what a node's refusal says about the bank: it has no leader, or it is serving calls.

        A final refusal is an answer like any other, and so can end an outage.
        """
        is_final = not refusal.retryable and refusal.reason != "OUTCOME_UNKNOWN"
        if refusal.reason in LEADERLESS:
            self._lacks_leader = self._lacks_leader or _needs_leader(call)
        elif refusal.code is Code.NOT_FOUND or (is_final and not self._lacks_leader):
            # NOT_FOUND comes from the ledger, so it always counts as a served call. Other final refusals do not count
            # while the leader is missing, because even a leaderless node refuses a bad token.
            self.served(address, call)

    def served(self, address: str, call: "ClientCall[Any]") -> None:
        """Log the end of the outage, if there is one, because this node has served a call."""
        if self._lacks_leader:
            if not _needs_leader(call):  # Without a leader, a node still serves stale reads and its status.
                return
            self._lacks_leader = False
        if self._outage.pop(_CURRENT, None) is not None:
            _logger().info("bank_available node=%s", address)


def _needs_leader(call: "ClientCall[Any]") -> bool:
    """Return whether the call is a write or a consistent read. This decodes it, because a gateway only has bytes."""
    if call.method in WRITES:
        return True
    from bankd.wire.reads import Read  # Imported late, to keep startup fast.
    from bankd.wire.requests import decode_request

    request = decode_request(call.method, call.body)
    return isinstance(request, Read) and isinstance(request.mode, Linearizable)


def _logger() -> "Logger":
    import logging  # Most commands end without an outage, and start faster without this.

    logger = logging.getLogger("bankd.client.outages")
    if not logger.handlers:
        logger.addHandler(logging.NullHandler())  # A program that has not set up logging gets nothing on stderr.
    return logger

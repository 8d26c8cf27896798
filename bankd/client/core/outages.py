"""Share the news of an outage between all connections of a client, and log its beginning and its end once.

A blocking client has a connection for each thread, and a gateway or a web server has one for each token. If each had
to find out by itself that a node is silent, rarely used ones would fail calls long after the election.

Threads and signal handlers use this without a lock. The atomic operations of dictionaries decide which of them logs.
"""

from typing import TYPE_CHECKING, Final

from bankd.wire.methods import WRITES, Method

if TYPE_CHECKING:
    from logging import Logger

_CURRENT: Final = "current"


class Outages:
    """What the connections of one client know about the failures of its cluster."""

    def __init__(self, *, is_logged: bool = True) -> None:
        self.silences: dict[str, int] = {}  # how often the node at each address was found silent
        self._is_logged = is_logged
        self._outage: dict[str, tuple[str, Method | None]] = {}  # has the key _CURRENT during an outage

    @property
    def is_ongoing(self) -> bool:
        return bool(self._outage)

    def found_silent(self, address: str, silences_before: int, why: str) -> None:
        """Record a silent node, unless that was done since the connection was opened at the count `silences_before`."""
        if self.silences.get(address, 0) == silences_before:
            self.silences[address] = silences_before + 1
            self.begin(why)

    def begin(self, why: str, refused: Method | None = None) -> None:
        """Log a warning, unless an outage is ongoing. `refused` is the call that nodes refuse, if they do respond."""
        outage = (why, refused)
        if self._is_logged and self._outage.setdefault(_CURRENT, outage) is outage:
            _logger().warning("bank_unavailable why=%r", why)

    def end(self, address: str, served: Method) -> None:
        """Log the end of the outage, if there is one, because this node has served a call."""
        if (outage := self._outage.get(_CURRENT)) is None:
            return
        _why, refused = outage
        is_proof = refused in (None, served) or served in WRITES  # Without a leader, a node still reports its status.
        if is_proof and self._outage.pop(_CURRENT, None) is not None:
            _logger().info("bank_available node=%s", address)


def _logger() -> "Logger":
    import logging  # Most commands end without an outage, and start faster without this.

    logger = logging.getLogger("bankd.client.outages")
    if not logger.handlers:
        logger.addHandler(logging.NullHandler())  # A program that has not set up logging gets nothing on stderr.
    return logger

"""Limit the total buffer memory of the connections on a node's main port, which speaks bankd's own protocol.

The limit is a fraction of the process's memory (server/process/memory.py). `Buffers` checks it whenever a buffer grows.
Above it, large requests are discarded and connections are closed.
"""

from collections import Counter
from typing import Final, Protocol

from bankd.server.node.io.sender import UNCOUNTED_BYTES, FrameSender
from bankd.wire.frames import FrameDecoder

LOW_WATER_MARK: Final = 7 / 8  # `Buffers` frees memory down to this part of its limit


class Buffered(Protocol):
    """What `Buffers` needs to know about a connection."""

    sender: FrameSender
    decoder: FrameDecoder
    idle_checks: int  # for how many of the once-a-second checks nothing has arrived

    @property
    def is_client(self) -> bool: ...

    @property
    def has_rights(self) -> bool: ...  # False for a client whose calls are all refused as UNAUTHENTICATED

    @property
    def request_bytes(self) -> int: ...  # the size of the complete requests that wait to be handled


class Buffers:
    """Limits the memory of partly received frames, waiting requests and unread answers.

    Connections report only growth, so the sum may be too high. It is counted again before anything is discarded.
    """

    def __init__(self, bytes_max: int) -> None:
        self.bytes_max = bytes_max
        self._counted: dict[Buffered, int] = {}
        self._sum_bytes = 0

    def count(self, connection: Buffered) -> None:
        """Count what a connection holds now, and make room if all together hold too much."""
        if not connection.has_rights:
            _keep_small(connection)
            return
        size = _held_bytes(connection)
        self._sum_bytes += size - self._counted.get(connection, 0)
        self._counted[connection] = size
        if self._sum_bytes > self.bytes_max:
            self._make_room()

    def forget(self, connection: Buffered) -> None:
        self._sum_bytes -= self._counted.pop(connection, 0)

    def _make_room(self) -> None:
        """Skip requests and close connections until enough memory is free.

        Silent connections go first, then those of the caller that holds the most, and among these the fullest.
        """
        by_caller = Counter[str]()
        for connection in self._counted:
            connection.sender.flush()
            by_caller[connection.sender.caller] += _held_bytes(connection)
        sizes = {connection: size for connection in self._counted if (size := _held_bytes(connection))}
        self._counted, self._sum_bytes = sizes, sum(sizes.values())
        victims = sorted(
            sizes,
            key=lambda candidate: (candidate.idle_checks > 0, by_caller[candidate.sender.caller], sizes[candidate]),
        )
        while victims and self._sum_bytes > LOW_WATER_MARK * self.bytes_max:
            # Prefer discarding a client's partly received request, which is then refused, to closing its connection. If
            # the connection still holds much after that, it stays in the list for the next iteration.
            connection = victims[-1]
            has_skipped_request = connection.is_client and connection.decoder.skip_request()
            if not has_skipped_request:
                victims.pop().sender.close()
            elif _held_bytes(connection) <= UNCOUNTED_BYTES:  # Any connection may hold this little.
                victims.pop()
            self._sum_bytes += _held_bytes(connection) - sizes[connection]
            sizes[connection] = _held_bytes(connection)


def _keep_small(connection: Buffered) -> None:
    """Limit a caller without rights to small frames and a few unread answers.

    A large request is skipped, and then refused. If its connection were closed, a program that has only forgotten its
    token would not learn why, nor that its write had no effect.
    """
    sender, decoder = connection.sender, connection.decoder
    if sender.held_bytes > UNCOUNTED_BYTES:
        sender.flush()
    if sender.held_bytes > UNCOUNTED_BYTES or (decoder.holds_large_frame and not decoder.skip_request()):
        sender.close()


def _held_bytes(connection: Buffered) -> int:
    if connection.sender.closed:
        return 0
    return connection.sender.held_bytes + connection.decoder.pending_bytes + connection.request_bytes

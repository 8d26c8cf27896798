"""Keep the buffers of all connections within a part of the process's memory (docs/security.md has the table).

The memory is divided into shares, and each kind of buffer at each port gets one or two of them. So a flood at one port
takes nothing from the others, and callers without rights take nothing from callers with rights.

`Buffers` enforces the limit for the framed port. It checks the limit whenever a buffer grows.
"""

from collections import Counter
from typing import Final, Protocol

from bankd.node.io.sender import UNCOUNTED_BYTES, FrameSender
from bankd.process.memory import read_memory
from bankd.wire.frames import FrameDecoder

SHARES: Final = 32
SHARE_BYTES_MIN: Final = 8 * 2**20  # half a share holds the largest request
SHARE_BYTES_MAX: Final = 256 * 2**20
SHARE_BYTES_DEFAULT: Final = 64 * 2**20  # while the memory is not known
RELIEVED: Final = 7 / 8  # `Buffers` frees memory down to this part of its limit, so that it seldom has to


def share_bytes(memory_bytes: int) -> int:
    """Return one share of the memory that a process can get. `memory_bytes` is 0 if that is not known."""
    return min(max(memory_bytes // SHARES, SHARE_BYTES_MIN), SHARE_BYTES_MAX) if memory_bytes else SHARE_BYTES_DEFAULT


def read_share_bytes(limit_bytes: int | None = None) -> int:
    """Return one share of the memory that this process can get now. `limit_bytes` is `limits.memory`, if it is set."""
    memory = read_memory(limit_bytes)
    return share_bytes(0 if memory is None else memory.used_bytes + memory.left_bytes)


class Buffered(Protocol):
    """A connection of the framed port."""

    sender: FrameSender
    decoder: FrameDecoder
    idle_checks: int

    @property
    def is_client(self) -> bool: ...

    @property
    def has_rights(self) -> bool: ...  # False: a client whose every call is refused as UNAUTHENTICATED

    @property
    def request_bytes(self) -> int: ...  # the size of the complete requests that wait for their turn


class Buffers:
    """Limits the memory of partly received frames, waiting requests and unread answers.

    Connections report only growth, so the sum may be too high. It is counted again before a connection loses anything.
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
        order = sorted(sizes, key=lambda one: (one.idle_checks > 0, by_caller[one.sender.caller], sizes[one]))
        while order and self._sum_bytes > RELIEVED * self.bytes_max:
            connection = order[-1]
            if not (connection.is_client and connection.decoder.skip_request()):
                order.pop().sender.close()
            elif _held_bytes(connection) <= UNCOUNTED_BYTES:
                order.pop()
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

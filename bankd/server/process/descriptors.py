"""Divide the limit of open files between the kinds of connection.

A node stops when its log cannot open the next segment, so connections must never use up the descriptors. Some are
reserved for the node itself, and some for its peers. The rest is divided between clients, gossip, and connections that
have not sent their handshake message (Hello) yet (tests/FAULTS.md, N09).
"""

from typing import ClassVar, Final

import attrs

from bankd.errors import Exit, NodeError
from bankd.types import Reason

# The node itself needs files for the runtime (about ten), the lock, log segments (three during a roll), listeners, four
# snapshots that are being sent, 16 history files, and whatever a name lookup or a history read opens briefly. The
# reserve is well above their sum, because running out stops the node.
RESERVED_FILES: Final = 64
FILES_PER_PEER: Final = 4  # one connection in each direction, and the old one that each may be replacing
PEERS_MIN: Final = 4  # a cluster may grow to five while the process runs
CLIENTS_MAX: Final = 1024
HANDSHAKING_MAX: Final = 256
# Gossip connections in each direction. A member probes only one other per period, so a larger cluster can reconnect as
# needed.
MESH_MAX: Final = 32
CONNECTIONS_MIN: Final = 32  # with fewer, a node would refuse clients all the time
FILES_WANTED: Final = 2048  # the recommended ulimit -n: enough for CLIENTS_MAX and the monitoring server
GRPC_CONNECTIONS_MAX: Final = 10_000


class OpenFilesLimited(NodeError):
    """The process may not open as many files as a node needs."""

    reason = Reason("OPEN_FILES_LIMITED")
    exit_code: ClassVar[Exit] = Exit.UNHEALTHY


@attrs.frozen
class ConnectionLimits:
    """How many connections may be open: from clients, without a Hello yet, and for gossip in each direction."""

    clients: int
    handshaking: int
    mesh: int


def grpc_connections_max(open_files_max: int) -> int:
    """Return how many gRPC clients may connect at each of the two gRPC addresses, plaintext and TLS.

    Together they get at most half of the files.
    """
    return min(GRPC_CONNECTIONS_MAX, open_files_max // 4)


def connection_limits(open_files_max: int, *, peers: int) -> ConnectionLimits:
    """Divide the limit of open files between the kinds of connection. `peers` is the current number of peers.

    Raises:
      OpenFilesLimited: fewer than CONNECTIONS_MIN files are left for connections.
    """
    free = open_files_max - RESERVED_FILES - FILES_PER_PEER * max(peers, PEERS_MIN)
    if free < CONNECTIONS_MIN:
        needed = open_files_max - free + CONNECTIONS_MIN
        raise OpenFilesLimited(f"{open_files_max} open files are allowed, a node needs {needed} (raise ulimit -n)")
    handshaking = min(HANDSHAKING_MAX, free // 4)
    mesh = min(MESH_MAX, free // 8)
    return ConnectionLimits(clients=min(CLIENTS_MAX, free - handshaking - 2 * mesh), handshaking=handshaking, mesh=mesh)

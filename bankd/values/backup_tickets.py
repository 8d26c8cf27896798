"""The requests and the response with which clients and shippers wait for a backup at the leader.

Nodes, clients and the shipper's pure jobs all use these values. proto/cluster.proto explains their fields, and
server/node/replica_driver/backup_gate.py the tickets.
"""

from enum import IntEnum
from typing import Final

import attrs

# The metadata key of a refused write that says what is wrong with the backup, as "REASON: message". If the outcome of
# the write stays unknown, the client repeats that text in its own error.
BACKUP_CAUSE_KEY: Final = "backup"
STANDBY: Final = "STANDBY"  # the reason with which a standby refuses a new write that has FLAG_BACKGROUND
# For so long after the start of a check of its archive, a bank may answer reads without another. Its successor waits
# for longer, so no release may raise this.
LEASE_S: Final = 1.0


@attrs.frozen
class WaitForBackup:
    pass


@attrs.frozen
class ConfirmBackup:
    """A shipper's confirmation of a ticket, or its poll for a new one."""

    confirmed: int = 0
    known: int = 0
    is_standby: bool = False
    reason: str = ""
    problem: str = ""
    archive: str = ""
    archive_began_ns: int = 0
    followed_index: int = 0


@attrs.frozen
class FollowArchive:
    """The entries that another instance has stored, or else the news that a copy of the bank was fetched."""

    instance: int
    after: int = 0
    digest: bytes = b""
    types: tuple[int, ...] = ()
    bodies: tuple[bytes, ...] = ()
    is_fetched: bool = False


class Standing(IntEnum):
    """What a node tells its shipper with each page of its log. From READS to WRITES, calls wait in a standby."""

    ACTIVE = 0  # It makes entries of its own.
    FOLLOWS = 1
    READS = 2
    EXPIRES = 3  # A read waits for the overdue expiry of a hold.
    WRITES = 4
    CLOSED = 5
    HANDS_OVER = 6  # It is closing, and other processes of its folder go on.


@attrs.frozen
class BackupTicket:
    """The response to both requests."""

    number: int

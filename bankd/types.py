"""The words that every layer shares: ids, money, read modes, outcome numbers.

Ids are plain strings and ints at run time (NewType), so the hot path pays nothing for their names.
This module knows no layer above it and does nothing.
"""

from collections.abc import Callable
from enum import IntEnum, unique
from functools import partial
from typing import TYPE_CHECKING, Final, NewType

import attrs

# For values of which every call makes some. mypy sees `attrs.frozen`, and refuses each assignment to a field. At run
# time nothing checks that again, because the check makes the creation of an object four times as slow.
if TYPE_CHECKING:
    from attrs import frozen as frozen
else:
    frozen = partial(attrs.define, unsafe_hash=True)

NodeId = NewType("NodeId", str)  # unique in a cluster, stable for the life of a data directory
ClusterId = NewType("ClusterId", int)  # u64, the same on every node of a cluster
Incarnation = NewType("Incarnation", int)  # the name that `DirectoryId` had first: programs may import it
DirectoryId = Incarnation  # u64, drawn when a data directory is made; 0: not known
Term = NewType("Term", int)
LogIndex = NewType("LogIndex", int)  # the first entry has index 1; 0 is "before the log"
AccountId = NewType("AccountId", str)
TxId = NewType("TxId", str)  # a client's id for one intended write
TimeNs = NewType("TimeNs", int)  # nanoseconds since 1970 UTC, stamped by a leader

AGE_UNKNOWN_MS: Final = 2**63 - 1  # of a stale read: no quorum has confirmed a leader to the node since it started

# Amounts and balances are ints of minor units ("cents"); balances stay inside a signed 64-bit word.
BALANCE_MAX: Final = 2**63 - 1
BALANCE_MIN: Final = -(2**63)

ID_BYTES_MAX: Final = 128  # K5
MEMO_BYTES_MAX: Final = 256  # K19
REFERENCE_BYTES_MAX: Final = 128  # K19
REVERSALS_MAX: Final = 100  # K20: of one transfer
BATCH_TRANSFERS_MAX: Final = 8192  # K16: rows of one SubmitTransfers call, about 3.2 MiB with the longest ids

OPENING_ACCOUNT: Final = AccountId("@opening")  # K7: pays every opening balance, may go negative


@unique
class TransferStatus(IntEnum):
    """The recorded outcome of a transfer; the numbers are those of bank.v1 and are never reused."""

    UNKNOWN = 0  # never sent
    COMMITTED_OK = 1
    COMMITTED_INSUFFICIENT_FUNDS = 2
    COMMITTED_INVALID_ACCOUNT = 3
    COMMITTED_LIMIT_EXCEEDED = 4
    COMMITTED_INVALID_REVERSAL = 5


# Row outcomes that are not recorded statuses, in the same byte column. They are counted down from
# 255 so that new statuses never meet them.
ROW_ID_CONFLICT: Final = 255  # K3: the id is recorded with other fields
ROW_MALFORMED: Final = 254  # K14: a row that no node lets into the log; every node refuses it


@attrs.frozen
class Start:
    """One start of a node, as it reports it to its peers.

    It names the data directory, the number of its starts including this one, and a number drawn for this start.

    Two processes of one directory share neither of the numbers; one of a directory and one of its older copy may share
    the first. `boots` 0: not said.
    """

    incarnation: DirectoryId  # programs may read it by this name; ours say `directory_id`
    boots: int = 0
    nonce: int = 0

    @property
    def directory_id(self) -> DirectoryId:
        """Which data directory was started."""
        return self.incarnation


@attrs.frozen
class Starts:
    """What a data directory remembers of its own starts.

    That is their number, including the current one, and the nonces of the latest, newest first.
    """

    boots: int = 0
    nonces: tuple[int, ...] = ()

    @property
    def nonce(self) -> int:
        """That of the present start."""
        return self.nonces[0]


NO_STARTS: Final = Starts()


Report = Callable[[str, int, int], None]  # of a step that may take long: what is done, how much of it, and of how much


def no_report(what: str, done: int, total: int) -> None:
    """Where no caller waits for the step."""


@attrs.frozen
class Linearizable:
    """The answer reflects every write acknowledged before the read was asked for (ReadIndex)."""


@attrs.frozen
class Lease:
    """The leader may answer alone, if clock drift is bounded. Nodes trust no clock, so the read is linearizable."""


@attrs.frozen
class Bounded:
    """Any node that heard from a quorum-confirmed leader within `max_age_ms` milliseconds."""

    max_age_ms: int


@attrs.frozen
class AtLeast:
    """Any node, once it has applied `index`: read your writes, across nodes."""

    index: LogIndex


@attrs.frozen
class Stale:
    """Any node, immediately; the answer says its index and age."""


ReadMode = Linearizable | Lease | Bounded | AtLeast | Stale

LINEARIZABLE: Final = Linearizable()

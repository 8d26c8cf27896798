"""Tell whether an older release of bankd has ever run on a data directory, from the nonces of its starts.

A leader must know this before it raises the cluster version by itself (`core.replica.upgrade`). A new marker file or
field could not prove it, because an older release would run without updating the marker. But every release counts its
starts, stores a random nonce for each of the last 16, and sends the nonces in its handshake (Hello). So this release
puts a signature into its nonces:

    nonce   40 random bits · 16 bits SIGNATURE · 8 bits: the newest cluster version that the release supports

A stored nonce without the signature is from another release.

Limits: one in 2**24 nonces of an older release has the signature and version of this release by chance.
"""

from enum import Enum, auto
from typing import Final

from bankd.types import Starts

SIGNATURE: Final = 0xBA4C
MARK_BITS: Final = 24  # the signature and the version
RANDOM_BITS: Final = 64 - MARK_BITS
TOOL_NONCE: Final = 0  # of `bankd restore` and `force-new-cluster`, which bring in a state of unknown origin


class Past(Enum):
    """Which releases (*programs*) have run on a data directory."""

    SAME_PROGRAM = auto()  # every start was by a release with the same newest cluster version
    OTHER_PROGRAM = auto()  # an earlier start was by another release
    UNKNOWN = auto()  # for example after a restore, or after more starts than the node remembers


def signed_nonce(random: int, version_max: int) -> int:
    """Return the nonce for a start of a release that reads cluster versions up to `version_max`. It is never 0."""
    return (random % (1 << RANDOM_BITS)) << MARK_BITS | _mark(version_max)


def past_of(starts: Starts, version_max: int) -> Past:
    """Classify the starts of a node whose current release reads cluster versions up to `version_max`."""

    def has_current_mark(nonce: int) -> bool:
        return nonce % (1 << MARK_BITS) == _mark(version_max)

    earlier = [nonce for nonce in starts.nonces[1:] if nonce != TOOL_NONCE]  # Index 0 is the current start.
    if not all(map(has_current_mark, earlier)):
        return Past.OTHER_PROGRAM
    remembers_all = 0 < starts.boots == len(starts.nonces)  # `boots` counts all starts, but old nonces are dropped.
    # Unlike the check above, this one includes the current start and any TOOL_NONCE.
    return Past.SAME_PROGRAM if remembers_all and all(map(has_current_mark, starts.nonces)) else Past.UNKNOWN


def _mark(version_max: int) -> int:
    """Return the low MARK_BITS bits that all nonces of such a release share."""
    return SIGNATURE << 8 | version_max

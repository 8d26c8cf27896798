"""The state digest: a hash chain over everything that the ledger does.

Two nodes compare 16 bytes at one log index (S3).

    digest(n) = blake2b-128(digest(previous entry with commands) | index | time | number of parts | lengths | parts)

The parts are what the ledger appends to `Recorder.trace` while it applies the entry: every outcome, everything newly
recorded, and the balance of every account that is named. The lengths are hashed before the parts, so two different
lists of parts never give the same input. One hash takes about 2 us an entry, and 0.2 us a transfer.

Entries without commands do not change the digest. It detects faults, such as bad memory or a bug that depends on the
platform, but no attacks.

Limits: the parts are a stored format, because nodes with different releases must get equal digests.
Columns are hashed as they are in memory, so all nodes of a cluster must have the same byte order.

See docs/reference/guarantees.md for S3.
"""

from collections.abc import Sequence
from hashlib import blake2b
from struct import pack
from typing import Final

from bankd.types import LogIndex, TimeNs

DIGEST_BYTES: Final = 16
EMPTY_DIGEST: Final = bytes(DIGEST_BYTES)  # before the first entry with commands


def chained(previous: bytes, index: LogIndex, time_ns: TimeNs, parts: Sequence[bytes]) -> bytes:
    """Return the digest after the entry at `index`. `previous` is the digest before it."""
    head = pack(f"<3Q{len(parts)}Q", index, time_ns, len(parts), *map(len, parts))
    return blake2b(b"".join((previous, head, *parts)), digest_size=DIGEST_BYTES).digest()


def stamp_hash(index: int, time_ns: int, name: str) -> bytes:
    """Return the fingerprint by which a backup recognizes a write (`Stamp.hash`). Archives store it.

    `name` is the id of the transfer, or of the account that was opened.
    """
    return blake2b(f"{index} {time_ns} {name}".encode(), digest_size=DIGEST_BYTES).digest()

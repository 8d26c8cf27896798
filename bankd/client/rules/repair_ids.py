"""Derive the ids of the extra writes that a repair of the transactional outbox (`bankd.sql`) makes.

A restore from a backup can lose the latest writes. The repair sends them again from the application's database, and
adds some writes of its own. Their ids are deterministic, so a repeated repair is idempotent. Existing ledgers contain
these ids, so the formats must never change.
"""

import hashlib

from bankd.types import ID_PREFIX_BYTES_MAX


def spare_id(tx_id: str, ending: str) -> str:
    """Return a new id that consists of the start of `tx_id` and `ending`.

    The start is kept because a caller's permissions may allow only ids with a certain prefix.
    """
    stem = tx_id.encode()[:ID_PREFIX_BYTES_MAX].decode(errors="ignore")
    return f"{stem}:{ending}"


def repeated_expiry_id(hold: str) -> str:
    """Return the id of the release that ends this hold again, after a restore has lost its expiry."""
    return spare_id(hold, f"expired:{_digest(hold)}")


def lost_end_id(hold: str) -> str:
    """Return the id of the marker which says that this hold has been ended by a payment.

    If a restore loses that payment, the restored bank shows the hold as expired. The marker, a transaction that moves
    no money, keeps `settle` from charging the hold a second time.
    """
    return spare_id(hold, f"ended:{_digest(hold)}")


def _digest(hold: str) -> str:
    return hashlib.sha256(hold.encode()).hexdigest()[:16]

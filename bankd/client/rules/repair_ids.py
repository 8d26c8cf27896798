"""Derive the ids of the extra writes of an outbox repair. Recorded rows have these ids, so they must never change."""

import hashlib

from bankd.types import ID_PREFIX_BYTES_MAX


def spare_id(tx_id: str, ending: str) -> str:
    """Return an id that is derived from `tx_id`. It keeps a tenant's id prefix."""
    stem = tx_id.encode()[:ID_PREFIX_BYTES_MAX].decode(errors="ignore")
    return f"{stem}:{ending}"


def repeated_expiry_id(hold: str) -> str:
    """Return the id of the release that replays the expiry of a hold that a restore has lost."""
    return spare_id(hold, f"expired:{_digest(hold)}")


def lost_end_id(hold: str) -> str:
    """Return the id of the marker, a check leg, which records that a payment lost in a restore had ended this hold.

    The restored bank shows the hold as expired. The marker keeps `settle` from charging it a second time.
    """
    return spare_id(hold, f"ended:{_digest(hold)}")


def _digest(hold: str) -> str:
    return hashlib.sha256(hold.encode()).hexdigest()[:16]

"""Name the writes that an outbox's repair makes for itself. Recorded rows have these ids, so they must never change."""

import hashlib

from bankd.types import ID_PREFIX_BYTES_MAX


def spare_id(tx_id: str, ending: str) -> str:
    """Return an id that is derived from `tx_id`. It keeps a tenant's id prefix."""
    stem = tx_id.encode()[:ID_PREFIX_BYTES_MAX].decode(errors="ignore")
    return f"{stem}:{ending}"


def repeated_expiry_id(hold: str) -> str:
    """Return the id of the release of a lost hold that had expired."""
    return spare_id(hold, f"expired:{_digest(hold)}")


def lost_end_id(hold: str) -> str:
    """Return the id of the check which says that a lost payment had ended this hold. The bank has it as expired."""
    return spare_id(hold, f"ended:{_digest(hold)}")


def _digest(hold: str) -> str:
    return hashlib.sha256(hold.encode()).hexdigest()[:16]

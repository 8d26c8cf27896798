"""Convert the ledger's timestamps, which are nanoseconds since 1970, to `datetime`."""

from datetime import UTC, datetime, timedelta
from typing import Final

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)


def to_datetime(time_ns: int) -> datetime:
    """Return nanoseconds since 1970 as a time in UTC, rounded down to the microseconds that a datetime has."""
    return _EPOCH + timedelta(microseconds=time_ns // 1000)

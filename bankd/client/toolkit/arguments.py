"""Convert the ids, amounts and times that applications pass to the client, or raise an error that names the argument.

Most converters take the `name` of the argument, for the error message, and its `value`.

Integers of other libraries, such as numpy, count as int. A UUID or a subclass of str, such as an enum, counts as str. A
bool or a float is not an amount: the first is a mistake, and the second may have lost cents.
"""

from collections.abc import Sequence
from datetime import UTC, date, datetime, time, timedelta, tzinfo
from math import isnan
from operator import index
from typing import Final

from bankd.base.text.moments import Moment, parse_day_or_moment
from bankd.core.ledger.validation import ids_well_formed, validate_time
from bankd.types import ID_PREFIX_BYTES_MAX

_BOOLS: Final = ("bool", "bool_")  # numpy has its own bool, which older versions accept as an integer
_NS_MAX: Final = 2**64 - 1


def text(name: str, value: object) -> str:
    """Return an id or other text as a plain str. Raises TypeError."""
    if type(value) is str:
        return value
    if isinstance(value, str):
        return str.__str__(value)  # str() would return the name of an enum's member, not its value
    from uuid import UUID  # imported late, since most programs never pass one

    if isinstance(value, UUID):
        return str(value)
    raise TypeError(f"{name} must be str or UUID, not {type(value).__name__}")


def whole(name: str, value: object, unit: str = "") -> int:
    """Return an integer as a plain int. Raises TypeError."""
    if type(value) is int:
        return value
    if hasattr(value, "__index__") and type(value).__name__ not in _BOOLS:
        return index(value)
    raise TypeError(f"{name} must be an int{unit}, not {type(value).__name__}")


def money(name: str, value: object) -> int:
    """Return an amount or a balance as a plain int. Raises TypeError."""
    if type(value) is int:
        return value
    if type(value).__name__ == "Decimal":  # Programs without one start faster if `decimal` is not imported.
        raise TypeError(f"{name} must be an int of minor units, not Decimal (convert it with bankd.money.to_minor)")
    return whole(name, value, " of minor units")


def flag(name: str, value: object) -> bool:
    """Return a plain bool. Raises TypeError for any other type, since a string such as "no" would be true."""
    if type(value).__name__ not in _BOOLS:
        raise TypeError(f"{name} must be True or False, not {type(value).__name__}")
    return bool(value)


def day(name: str, value: object) -> str:
    """Return a date as in "2026-11-30", or "" for None. A string is not validated here. Raises TypeError."""
    if type(value) is date:
        return value.isoformat()
    if value is None or isinstance(value, str):
        return text(name, value or "")
    if isinstance(value, datetime):
        raise TypeError(f"{name} must be a date, not a datetime, whose day depends on a time zone (call its date())")
    if not isinstance(value, date):
        raise TypeError(f"{name} must be a date, or a text such as 2026-11-30, not {type(value).__name__}")
    return value.isoformat()


def one_of(name: str, value: object, choices: Sequence[str]) -> str:
    """Return a text that is one of `choices`. Raises TypeError or ValueError."""
    chosen = text(name, value)
    if chosen not in choices:
        raise ValueError(f"{name} must be one of {', '.join(choices)}, not {chosen[:64]!r}")
    return chosen


def seconds(name: str, value: object) -> float:
    """Return a time limit as a float, where infinity means no limit. Raises TypeError or ValueError."""
    if type(value) is not float:
        if isinstance(value, str) or not hasattr(value, "__float__"):  # numpy's strings have `__float__`, too
            raise TypeError(f"{name} must be a number of seconds, not {type(value).__name__}")
        value = float(value)
    if isnan(value):
        raise ValueError(f"{name} must be a number of seconds, not nan")
    return value


def start_of_day(value: object, zone: tzinfo = UTC) -> object:
    """Return the datetime at which a date begins in this zone. Any other value is returned as it is.

    A string is first read as a date or a time of ISO 8601, and raises ValueError if it is neither.
    """
    if isinstance(value, str):
        value = parse_day_or_moment(value)
    is_day = isinstance(value, date) and not isinstance(value, datetime)
    return datetime.combine(value, time(), zone) if is_day else value  # type: ignore[arg-type]


def moment(name: str, value: object) -> int:
    """Return a time as nanoseconds since 1970 UTC, or 0 for None. A date means the start of that day in UTC.

    Nothing is recorded before 1971 or after 2554, so a datetime outside these years is replaced by the first or the
    last possible moment.

    Raises:
      ValueError: a string is not of ISO 8601, a time has no time zone, or a number is out of range or looks like
        seconds, milliseconds or microseconds.
      TypeError: the value is not an integer, a date, a datetime or a string.
    """
    if value is None:
        return 0
    value = start_of_day(value)
    if not hasattr(value, "utcoffset"):  # It is no datetime, so it must be a number.
        ns = whole(name, value, " of nanoseconds, a date or a datetime")
        if (refusal := validate_time(name, ns)) is not None:
            raise ValueError(refusal.message)
    elif (offset := value.utcoffset()) is None:
        examples = 'datetime(2026, 11, 1, tzinfo=UTC) or "2026-11-01T12:30Z"'
        raise ValueError(f"{name} has no time zone: give it one, as in {examples}")
    else:
        assert isinstance(value, datetime)
        ns = (value.replace(tzinfo=None) - datetime(1970, 1, 1) - offset) // timedelta(microseconds=1) * 1000
        ns += value.nanosecond if isinstance(value, Moment) else 0  # `Moment` is a datetime with nanoseconds.
        # A node refuses most times in 1970, because they look like seconds or milliseconds passed by mistake. So
        # send 1 ns instead, which is accepted and selects the same records.
        ns = min(max(ns, 0), _NS_MAX) if validate_time(name, ns) is None else 1
    if not 0 <= ns <= _NS_MAX:
        raise ValueError(f"{name} must be a time from 1970 on, not {value}")
    return ns


def page_start(page_token: object) -> str:
    """Return a page token as a plain str. None and "" both mean the first page. Raises TypeError."""
    return "" if page_token is None else text("page_token", page_token)


def check_id_prefix(id_prefix: str) -> str:
    """Return the prefix as a plain str. Raises TypeError or ValueError."""
    id_prefix = text("id_prefix", id_prefix)
    if id_prefix and not (ids_well_formed((id_prefix,)) and len(id_prefix.encode()) <= ID_PREFIX_BYTES_MAX):
        shape = f"at most {ID_PREFIX_BYTES_MAX} bytes of UTF-8 without control characters"
        raise ValueError(f"the id prefix {id_prefix[: 2 * ID_PREFIX_BYTES_MAX]!r} must be {shape}")
    return id_prefix


def require_id_beyond_hold(beyond_hold: object, tx_id: object) -> None:
    """Raise ValueError for `beyond_hold` without an id. Otherwise the end of a hold stops a repeated capture."""
    if tx_id is None and flag("beyond_hold", beyond_hold):
        raise ValueError(
            "beyond_hold also pays after the hold has ended, so a repeated call would pay again (pass a tx_id that a "
            "repeat has, too, such as the id of the card network's message)"
        )

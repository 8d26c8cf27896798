"""Convert the ids, amounts and times that programs pass, or raise an error that names the wrong argument.

Integers of other libraries, such as numpy, count as int. A UUID or a subclass of str, such as an enum, counts as str. A
bool or a float is not an amount: the first is a mistake, and the second may have lost cents.
"""

from collections.abc import Callable, Sequence
from math import isnan
from operator import index
from typing import Final, TypeVar

from bankd.core.ledger.validation import validate_time
from bankd.types import AtLeast, LogIndex, ReadMode

T = TypeVar("T")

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
    if hasattr(value, "__index__") and not isinstance(value, bool):
        return index(value)
    raise TypeError(f"{name} must be an int{unit}, not {type(value).__name__}")


def money(name: str, value: object) -> int:
    """Return an amount or a balance as a plain int. Raises TypeError."""
    return whole(name, value, " of minor units")


def seconds(name: str, value: object) -> float:
    """Return a time limit as a float, where infinity means no limit. Raises TypeError or ValueError."""
    if type(value) is not float:
        if isinstance(value, str) or not hasattr(value, "__float__"):  # numpy's strings have `__float__`, too
            raise TypeError(f"{name} must be a number of seconds, not {type(value).__name__}")
        value = float(value)
    if isnan(value):
        raise ValueError(f"{name} must be a number of seconds, not nan")
    return value


def moment(name: str, value: object) -> int:
    """Return a time as nanoseconds since 1970 UTC, or 0 for None.

    Nothing is recorded before 1971 or after 2554, so a datetime outside these years is replaced by the first or the
    last possible moment.

    Raises:
      ValueError: a datetime has no time zone, or a number is out of range or looks like seconds, milliseconds or
        microseconds.
      TypeError: the value is neither an integer nor a datetime.
    """
    if value is None:
        return 0
    if not hasattr(value, "utcoffset"):
        ns = whole(name, value, " of nanoseconds, or a datetime")
        if (refusal := validate_time(name, ns)) is not None:
            raise ValueError(refusal.message)
    elif (offset := value.utcoffset()) is None:
        raise ValueError(f"{name} has no time zone: give it one, as in datetime(2026, 11, 1, tzinfo=UTC)")
    else:
        from datetime import datetime, timedelta  # imported late, since most programs never pass one

        assert isinstance(value, datetime)
        ns = (value.replace(tzinfo=None) - datetime(1970, 1, 1) - offset) // timedelta(microseconds=1) * 1000
        ns = min(max(ns, 0), _NS_MAX) if validate_time(name, ns) is None else 1  # a node would refuse it
    if not 0 <= ns <= _NS_MAX:
        raise ValueError(f"{name} must be a time from 1970 on, not {value}")
    return ns


def read_mode(read: ReadMode | None, at_least: int | None, default: ReadMode) -> ReadMode:
    """Return the mode of a read. `at_least` wins over `read`, and `read` wins over `default`."""
    if at_least is not None:
        if (seen := whole("at_least", at_least)) < 0:
            raise ValueError(f"at_least must be 0 or more, not {seen}")
        return AtLeast(LogIndex(seen))
    if read is None:
        return default
    if not isinstance(read, ReadMode):
        raise TypeError(f"read must be a read mode such as Stale(), not {read!r}")
    return read


def column(
    kind: type[T], take: Callable[[str, object], T], name: str, values: Sequence[object], first_row: int
) -> list[T]:
    """Return one field of many transfers as values of the type `kind`. If any has another type, `take` converts all."""
    if {kind}.issuperset(map(type, values)):
        return values  # type: ignore[return-value]
    return [take(f"row {row}: {name}", value) for row, value in enumerate(values, first_row)]

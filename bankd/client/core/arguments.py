"""Take what Python programs pass as ids, amounts and times, or name the argument that is wrong.

Numbers of other libraries (numpy) count as int, a UUID and text of a subclass (an enum's) as str. A bool or a float is no
amount: one is a mistake, the other may have lost cents.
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
    """An id, as exactly str."""
    if type(value) is str:
        return value
    if isinstance(value, str):
        return str.__str__(value)  # what it holds: str() of an enum's member would be its name
    from uuid import UUID  # a program that has one has loaded the module

    if isinstance(value, UUID):
        return str(value)
    raise TypeError(f"{name} must be str or UUID, not {type(value).__name__}")


def whole(name: str, value: object, unit: str = "") -> int:
    """A number without a fraction, as exactly int."""
    if type(value) is int:
        return value
    if hasattr(value, "__index__") and not isinstance(value, bool):
        return index(value)
    raise TypeError(f"{name} must be an int{unit}, not {type(value).__name__}")


def money(name: str, value: object) -> int:
    """An amount or balance."""
    return whole(name, value, " of minor units")


def seconds(name: str, value: object) -> float:
    """A time limit; infinity is none."""
    if type(value) is not float:
        if isinstance(value, str) or not hasattr(value, "__float__"):  # numpy's text has one, too
            raise TypeError(f"{name} must be a number of seconds, not {type(value).__name__}")
        value = float(value)
    if isnan(value):
        raise ValueError(f"{name} must be a number of seconds, not nan")
    return value


def moment(name: str, value: object) -> int:
    """A time, as nanoseconds since 1970 UTC; None is 0. A datetime must have a time zone.

    Nothing is recorded before 1971 or after 2554, so a datetime there is as good as the first or the last moment between.
    A number that looks like seconds, milliseconds or microseconds is refused.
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
        from datetime import datetime, timedelta  # a program that has one has loaded the module

        assert isinstance(value, datetime)
        ns = (value.replace(tzinfo=None) - datetime(1970, 1, 1) - offset) // timedelta(microseconds=1) * 1000
        ns = min(max(ns, 0), _NS_MAX) if validate_time(name, ns) is None else 1  # a node would refuse it
    if not 0 <= ns <= _NS_MAX:
        raise ValueError(f"{name} must be a time from 1970 on, not {value}")
    return ns


def read_mode(read: ReadMode | None, at_least: int | None, default: ReadMode) -> ReadMode:
    """The mode that a read asks for: an index already seen, or the one given, or the client's."""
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
    """One field of many transfers, nearly always of the right kind already."""
    if {kind}.issuperset(map(type, values)):
        return values  # type: ignore[return-value]
    return [take(f"row {row}: {name}", value) for row, value in enumerate(values, first_row)]

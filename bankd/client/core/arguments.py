"""Convert the ids, amounts and times that programs pass, or raise an error that names the wrong argument.

Integers of other libraries, such as numpy, count as int. A UUID or a subclass of str, such as an enum, counts as str. A
bool or a float is not an amount: the first is a mistake, and the second may have lost cents.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import date, datetime, timedelta
from math import isnan
from operator import index
from typing import Any, Final, TypeVar

from bankd.core.labels import pack_labels
from bankd.core.ledger.validation import validate_time
from bankd.types import AtLeast, LegKind, LogIndex, ReadMode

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


def flag(name: str, value: object) -> bool:
    """Return a switch. Raises TypeError for any other value, since a text such as "no" would be true."""
    if type(value).__name__ not in ("bool", "bool_"):  # numpy has a class of its own
        raise TypeError(f"{name} must be True or False, not {type(value).__name__}")
    return bool(value)


def day(name: str, value: object) -> str:
    """Return a date as in 2026-11-30, or "" for None. A text is left to validation. Raises TypeError."""
    if value is None or isinstance(value, str):
        return text(name, value or "")
    if isinstance(value, datetime):
        raise TypeError(f"{name} must be a date, not a datetime, whose day depends on a time zone (call its date())")
    if not isinstance(value, date):
        raise TypeError(f"{name} must be a date, or a text such as 2026-11-30, not {type(value).__name__}")
    return value.isoformat()


def packed_labels(labels: object, *, may_remove: bool = False) -> str:
    """Return labels as rows store them, or "" for None. With `may_remove`, a value may be None. Raises TypeError."""
    if labels is None:
        return ""
    if not isinstance(labels, Mapping):
        raise TypeError(f'labels must be a mapping such as {{"tier": "gold"}}, not {type(labels).__name__}')
    return pack_labels(
        {
            text("the key of a label", key): "" if value is None and may_remove else text(f"label {key!r:.64}", value)
            for key, value in labels.items()
        }
    )


def notes(memo: object, reference: object, value_date: object, labels: str = "") -> dict[str, Any]:
    """Return the values that describe a leg or a transaction, without the empty ones. Raises TypeError."""
    values = {
        "memo": text("memo", memo),
        "reference": text("reference", reference),
        "value_date": day("value_date", value_date),
        "labels": labels,
    }
    return {name: value for name, value in values.items() if value}


def row_kinds(kinds: Iterable[str]) -> tuple[LegKind, ...]:
    """Return the kinds of rows that a list or a watch asks for. Raises TypeError or ValueError."""
    if isinstance(kinds, str):
        raise TypeError(f"kinds must be a collection such as [{str(kinds)!r:.64}], not str")
    named = dict.fromkeys(kinds)
    if unknown := [kind for kind in named if kind not in tuple(LegKind)]:
        raise ValueError(f"{unknown[0]!r:.64} is not a kind of row; known are {', '.join(LegKind)}")
    return tuple(map(LegKind, named))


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

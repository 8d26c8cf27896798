"""Convert the ids, amounts and times that programs pass, or raise an error that names the wrong argument.

Integers of other libraries, such as numpy, count as int. A UUID or a subclass of str, such as an enum, counts as str. A
bool or a float is not an amount: the first is a mistake, and the second may have lost cents.
"""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import UTC, date, datetime, time, timedelta, tzinfo
from enum import Enum
from itertools import islice
from math import isnan
from operator import index
from typing import Any, Final, TypeVar

from bankd.client.core.argument_types import IntLike
from bankd.core.days import month_days
from bankd.core.labels import pack_labels
from bankd.core.ledger.validation import validate_time
from bankd.core.velocity import DIRECTIONS, PERIODS, UTC_OFFSETS_MINUTES, Limit, pack_limits
from bankd.types import (
    BALANCE_MAX,
    EXPIRES_IN_MS_DEFAULT,
    EXPIRES_IN_MS_MAX,
    NO_END,
    VELOCITY_LIMITS_MAX,
    AtLeast,
    LegKind,
    LogIndex,
    ReadMode,
    TransferStatus,
)

T = TypeVar("T")

_BOOLS: Final = ("bool", "bool_")  # numpy has its own bool, which older versions accept as an integer
_NS_MAX: Final = 2**64 - 1
_MONTH: Final = re.compile(r"([0-9]{4})-([0-9]{2})")
_MILLISECOND: Final = timedelta(milliseconds=1)
_EXPIRES_IN_MAX: Final = EXPIRES_IN_MS_MAX * _MILLISECOND
EXPIRES_IN_DEFAULT: Final = EXPIRES_IN_MS_DEFAULT * _MILLISECOND


class Never(Enum):
    """The type of `NEVER`, the `expires_in` of a hold or the `spend_until` of an account that does not end."""

    NEVER = "never"

    def __repr__(self) -> str:
        return self.name


NEVER: Final = Never.NEVER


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
    return whole(name, value, " of minor units")


def flag(name: str, value: object) -> bool:
    """Return a switch. Raises TypeError for any other value, since a text such as "no" would be true."""
    if type(value).__name__ not in _BOOLS:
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


def first_of_month(month: object) -> date:
    """Return the first day of a month such as "2026-11", or of the month of a date. Raises TypeError or ValueError."""
    if not isinstance(month, str | date):
        raise TypeError(f'month must be a text such as "2026-11", or a date, not {type(month).__name__}')
    written = month if isinstance(month, str) else day("month", month)[:7]
    found = _MONTH.fullmatch(written)
    if found is None or not 1 <= int(found[2]) <= 12 or not 1970 <= int(found[1]) < 2500:
        raise ValueError(f"{written[:64]!r} is not a month: write it as 2026-11")
    return date(int(found[1]), int(found[2]), 1)


def last_day(period: object) -> str:
    """Return a day as `day` does, or the last one of a month such as "2026-11". Raises TypeError or ValueError."""
    if isinstance(period, str) and _MONTH.fullmatch(period):
        first = first_of_month(period)
        return first.replace(day=month_days(first.year, first.month)).isoformat()
    if period is None or period == "":
        raise ValueError('a period needs its last day, or a month such as "2026-11"')
    return day("last_day", period)


def time_zone(zone: object) -> tzinfo:
    """Return a time zone, which may be given by its name. Raises TypeError or ValueError."""
    if isinstance(zone, tzinfo):
        return zone
    if not isinstance(zone, str):
        raise TypeError(f'timezone must be a tzinfo, or a name such as "Europe/Zurich", not {type(zone).__name__}')
    if zone.upper() == "UTC":  # works even where no time zone database is installed
        return UTC
    from zoneinfo import ZoneInfo  # imported late, since it takes some milliseconds

    try:
        return ZoneInfo(zone)
    except (ValueError, OSError, LookupError):
        raise ValueError(
            f"{zone[:64]!r} is not a time zone that this machine knows: write it as Europe/Zurich"
        ) from None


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


def lifetime(expires_in: object) -> dict[str, Any]:
    """Return the values that say when a hold expires. The default has none. Raises TypeError or ValueError."""
    if expires_in is NEVER:
        return {"never_expires": True}
    if not isinstance(expires_in, timedelta):
        kind = type(expires_in).__name__
        raise TypeError(
            f"expires_in must be a timedelta, or NEVER of bankd.client for a hold without an end, not {kind}"
        )
    if not timedelta(0) < expires_in <= _EXPIRES_IN_MAX:
        raise ValueError(
            f"expires_in must be more than 0 and at most {_EXPIRES_IN_MAX.days} days, not {expires_in} "
            "(for a hold without an end, pass NEVER)"
        )
    lifetime_ms = -(-expires_in // _MILLISECOND)  # rounded up, so that no hold expires early
    return {} if lifetime_ms == EXPIRES_IN_MS_DEFAULT else {"expires_in_ms": lifetime_ms}


def packed_limits(velocity: object) -> str:
    """Return velocity limits as rows store them, or "" for None. Raises TypeError or ValueError."""
    if velocity is None:
        return ""
    if isinstance(velocity, str | Mapping) or not isinstance(velocity, Iterable):
        kind = type(velocity).__name__
        raise TypeError(f'velocity must be a list such as [Limit("out", "day", amount=100_00)], not {kind}')
    limits = list(map(_limit, islice(velocity, VELOCITY_LIMITS_MAX + 1)))
    if len(limits) > VELOCITY_LIMITS_MAX:
        raise ValueError(f"an account has at most {VELOCITY_LIMITS_MAX} velocity limits")
    if len({(limit.direction, limit.period) for limit in limits}) < len(limits):
        raise ValueError("two limits have the same direction and period (one Limit can have an amount and a count)")
    return pack_limits(limits)


def _limit(given: object) -> Limit:
    if not isinstance(given, Limit):
        raise TypeError(f"each item of velocity must be a Limit, not {type(given).__name__}")
    direction = one_of("the direction of a limit", given.direction, DIRECTIONS)
    period = one_of("the period of a limit", given.period, PERIODS)
    amount = None if given.amount is None else money("the amount of a limit", given.amount)
    count = None if given.count is None else whole("the count of a limit", given.count)
    if amount is count is None:
        raise ValueError("a limit needs an amount, a count or both (to remove all limits, pass velocity=[])")
    for name, figure in (("amount", amount), ("count", count)):
        if figure is not None and not 0 <= figure <= BALANCE_MAX:
            raise ValueError(f"the {name} of a limit must be 0 to {BALANCE_MAX}")
    if (offset := whole("utc_offset_minutes", given.utc_offset_minutes)) not in UTC_OFFSETS_MINUTES:
        raise ValueError(f"utc_offset_minutes must be {UTC_OFFSETS_MINUTES[0]} to {UTC_OFFSETS_MINUTES[-1]}")
    return Limit(direction, period, amount, count, offset)


def one_of(name: str, value: object, choices: Sequence[str]) -> str:
    """Return a text that is one of `choices`. Raises TypeError or ValueError."""
    if (chosen := text(name, value)) not in choices:
        raise ValueError(f"{name} must be one of {', '.join(choices)}, not {chosen[:64]!r}")
    return chosen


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


def transfer_statuses(statuses: Iterable[int]) -> tuple[TransferStatus, ...]:
    """Return the statuses that a list asks for. Raises ValueError."""
    given = list(statuses)
    if unknown := [status for status in given if status not in tuple(TransferStatus)]:
        raise ValueError(f"{unknown[0]!r:.64} is not a status such as bankd.types.TransferStatus.COMMITTED_OK")
    return tuple(map(TransferStatus, given))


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
    """Return the datetime at which a date begins in this zone. Any other value is returned as it is."""
    is_day = isinstance(value, date) and not isinstance(value, datetime)
    return datetime.combine(value, time(), zone) if is_day else value  # type: ignore[arg-type]


def moment(name: str, value: object) -> int:
    """Return a time as nanoseconds since 1970 UTC, or 0 for None. A date means the start of that day in UTC.

    Nothing is recorded before 1971 or after 2554, so a datetime outside these years is replaced by the first or the
    last possible moment.

    Raises:
      ValueError: a datetime has no time zone, or a number is out of range or looks like seconds, milliseconds or
        microseconds.
      TypeError: the value is neither an integer nor a date or a datetime.
    """
    if value is None:
        return 0
    if not hasattr(value := start_of_day(value), "utcoffset"):
        ns = whole(name, value, " of nanoseconds, a date or a datetime")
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


def end_of_spending(spend_until: object) -> int:
    """Return the `spend_until` of an account as rows store it. A time past the year 2262 counts as `NEVER`."""
    return NO_END if spend_until is NEVER else min(moment("spend_until", spend_until), NO_END)


def read_mode(read: ReadMode | None, at_least: IntLike | None, default: ReadMode) -> ReadMode:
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

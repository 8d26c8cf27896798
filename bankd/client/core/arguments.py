"""Convert labels, lifetimes, velocity limits and other arguments of client methods to the ledger's format.

toolkit/arguments.py has the converters for simple types: `text` (str), `whole` and `money` (int), `day` (an ISO date)
and `moment` (nanoseconds).
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import timedelta
from enum import Enum
from itertools import islice
from typing import Any, Final

from bankd.client.toolkit.argument_types import IntLike
from bankd.client.toolkit.arguments import day, moment, money, one_of, text, whole
from bankd.core.labels import pack_labels
from bankd.core.velocity import DIRECTIONS, PERIODS, UTC_OFFSETS_MINUTES, pack_limits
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
from bankd.values.velocity_limits import Limit

_KINDS: Final = frozenset(LegKind)
_MILLISECOND: Final = timedelta(milliseconds=1)
_EXPIRES_IN_MAX: Final = EXPIRES_IN_MS_MAX * _MILLISECOND
EXPIRES_IN_DEFAULT: Final = EXPIRES_IN_MS_DEFAULT * _MILLISECOND


class Never(Enum):
    """The type of `NEVER`, the `expires_in` of a hold or the `spend_until` of an account that does not expire."""

    NEVER = "never"

    def __repr__(self) -> str:
        return self.name


NEVER: Final = Never.NEVER


def packed_labels(labels: object, *, may_remove: bool = False) -> str:
    """Return labels as rows store them, or "" for None. Raises TypeError.

    With `may_remove`, a label's value may be None. That is stored as "", which makes an update remove the label.
    """
    if labels is None:
        return ""
    if type(labels) is dict:
        try:
            return pack_labels(labels)
        except TypeError:  # A key or a value is no string, and may be a UUID.
            pass
    if not isinstance(labels, Mapping):
        raise TypeError(f'labels must be a mapping such as {{"tier": "gold"}}, not {type(labels).__name__}')
    return pack_labels(
        {
            text("the key of a label", key): "" if value is None and may_remove else text(f"label {key!r:.64}", value)
            for key, value in labels.items()
        }
    )


class NamedLifetime(dict[str, Any]):
    """Marks the values of a hold whose caller passed `expires_in` explicitly.

    The default lifetime of 7 days is not stored. So the values are the same whether the caller passed 7 days or left
    the argument out, and only this type tells the two cases apart.
    """


def names_lifetime(values: Mapping[str, Any]) -> bool:
    """Whether the caller passed `expires_in` for a hold. `bankd.embedded.import_history` requires that."""
    return isinstance(values, NamedLifetime) or "expires_in_ms" in values or "never_expires" in values


def lifetime(expires_in: object) -> dict[str, Any]:
    """Return the values that say when a hold expires, or {} for the default. Raises TypeError or ValueError."""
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
    if amount is None and count is None:
        raise ValueError("a limit needs an amount, a count or both (an empty list as velocity removes all limits)")
    for name, figure in (("amount", amount), ("count", count)):
        if figure is not None and not 0 <= figure <= BALANCE_MAX:
            raise ValueError(f"the {name} of a limit must be 0 to {BALANCE_MAX}")
    offset = whole("utc_offset_minutes", given.utc_offset_minutes)
    if offset not in UTC_OFFSETS_MINUTES:
        raise ValueError(f"utc_offset_minutes must be {UTC_OFFSETS_MINUTES[0]} to {UTC_OFFSETS_MINUTES[-1]}")
    return Limit(direction, period, amount, count, offset)


def notes(memo: object, reference: object, value_date: object, labels: str = "") -> dict[str, Any]:
    """Return the values that describe a leg or a transaction, without the empty ones. Raises TypeError."""
    values = {}
    if memo := text("memo", memo):
        values["memo"] = memo
    if reference := text("reference", reference):
        values["reference"] = reference
    if value_date is not None and (value_date := day("value_date", value_date)):
        values["value_date"] = value_date
    if labels:
        values["labels"] = labels
    return values


def row_kinds(kinds: Iterable[str]) -> tuple[LegKind, ...]:
    """Return the kinds of rows that a list or a watch asks for. Raises TypeError or ValueError."""
    if isinstance(kinds, str):
        raise TypeError(f"kinds must be a collection such as [{str(kinds)!r:.64}], not str")
    named = dict.fromkeys(kinds)
    if unknown := [kind for kind in named if kind not in _KINDS]:
        raise ValueError(f"{unknown[0]!r:.64} is not a kind of row; known are {', '.join(LegKind)}")
    return tuple(map(LegKind, named))


def transfer_statuses(statuses: Iterable[int]) -> tuple[TransferStatus, ...]:
    """Return the statuses that a list asks for. Raises ValueError."""
    given = list(statuses)
    if unknown := [status for status in given if status not in tuple(TransferStatus)]:
        raise ValueError(f"{unknown[0]!r:.64} is not a status such as bankd.types.TransferStatus.COMMITTED_OK")
    return tuple(map(TransferStatus, given))


def end_of_spending(spend_until: object) -> int:
    """Return the `spend_until` of an account as rows store it. A time past the year 2262 counts as `NEVER`."""
    return NO_END if spend_until is NEVER else min(moment("spend_until", spend_until), NO_END)


def read_mode(read: ReadMode | None, at_least: IntLike | None, default: ReadMode) -> ReadMode:
    """Return the mode of a read. `at_least` wins over `read`, and `read` wins over `default`."""
    if at_least is not None:
        index = whole("at_least", at_least)
        if index < 0:
            raise ValueError(f"at_least must be 0 or more, not {index}")
        return AtLeast(LogIndex(index))
    if read is None:
        return default
    if not isinstance(read, ReadMode):
        raise TypeError(f"read must be a read mode such as Stale(), not {read!r}")
    return read


def with_made_ids(tx_ids: Sequence[Any], make_ids: Callable[[int], list[str]]) -> list[Any]:
    """Return the ids of many requests, with a new one in place of each None."""
    made = iter(make_ids(sum([tx_id is None for tx_id in tx_ids])))
    return [next(made) if tx_id is None else tx_id for tx_id in tx_ids]


def column[T](
    kind: type[T], convert: Callable[[str, object], T], name: str, values: Sequence[object], first_row: int
) -> list[T]:
    """Return one field of many transfers as a list of the type `kind`.

    If any value has another type, all go through `convert`. Its error names the row, counted from `first_row`.
    """
    if {kind}.issuperset(map(type, values)):
        return values  # type: ignore[return-value]
    return [convert(f"row {row}: {name}", value) for row, value in enumerate(values, first_row)]

"""Provide the building blocks of results and of their JSON (see results.py)."""

from collections.abc import Callable, Mapping
from datetime import datetime
from typing import Any, Final, NoReturn, TypeAlias, TypeVar

import attrs

from bankd.base.text.times import rfc3339
from bankd.client.core.arguments import NEVER
from bankd.client.toolkit.answers import warn_of_truth
from bankd.client.toolkit.arguments import moment
from bankd.errors import BankError, TransferRefused
from bankd.types import DEFAULT_CURRENCY, NO_CEILING, NO_FLOOR, Reason, TransferStatus
from bankd.values.json_result import Json

T = TypeVar("T")

# `int | OrNone` marks a field that is None only in a result for a past moment. Unlike `int | None`, it does not make
# type checkers demand a test for None wherever the field is used.
OrNone: TypeAlias = Any

EXPONENT: Final = DEFAULT_CURRENCY.exponent


class Fields(dict[str, Any]):
    """A dict that cannot be changed, for the labels and settings of a frozen result."""

    def _refuse(self, *args: object, **named: object) -> NoReturn:
        raise TypeError("a result cannot be changed (make a copy with dict())")

    __setitem__ = __delitem__ = __ior__ = clear = pop = popitem = setdefault = update = _refuse

    def __hash__(self) -> int:  # type: ignore[override]
        return hash(frozenset(self.items()))

    def __reduce__(self) -> tuple[object, ...]:
        return Fields, (dict(self),)


NO_FIELDS: Final = Fields()


def without_none(fields: Json) -> Json:
    return {name: value for name, value in fields.items() if value is not None}


def beyond_status(error: BankError | None) -> str | None:
    """Return the part of a result's error that comparisons use: its reason, unless the status already implies it."""
    is_told = isinstance(error, TransferRefused) and f"COMMITTED_{error.reason}" in TransferStatus.__members__
    return None if error is None or is_told else error.reason


# This attribute marks the `error` of a refused write. The mark cannot be a field of the result, because the same row
# must be equal in all fields when it is read back.
OF_WRITE: Final = "_of_write"


def warn_if_failed_write(status: TransferStatus, error: BankError | None) -> None:
    """Warn if the result of a failed write is used as a truth value.

    Rows that were read from the history never warn: their status is not UNKNOWN, and their error lacks `OF_WRITE`.
    """
    if error is not None and (status is TransferStatus.UNKNOWN or hasattr(error, OF_WRITE)):
        warn_of_truth(f"this write is not ok ({error.reason})", "`.ok`", stacklevel=4)


_REASONS: Final[Mapping[TransferStatus, Reason]] = {
    status: Reason(status) for status in TransferStatus if status is not TransferStatus.UNKNOWN
}


def reason_of(status: TransferStatus, error: BankError | None) -> Reason | None:
    of_status = _REASONS.get(status)
    return of_status if error is None or of_status is None else Reason.__members__.get(error.reason, of_status)


def fast_maker(cls: type[T]) -> Callable[..., T]:
    """Return a function that makes an instance of a frozen class in a third of the usual time.

    attrs sets each field of a frozen class with a call of its own, and a batch has thousands of results. So the fields
    are set in an instance of a subclass that is not frozen, which then changes its class.
    """

    def freeze(made: object) -> None:
        made.__class__ = cls

    return open_class(cls, __attrs_post_init__=freeze)


def open_class(cls: type, **last_step: Callable[[Any], None]) -> Callable[..., Any]:
    """Return a subclass of a frozen class that is not frozen. Setting an instance's `__class__` to `cls` freezes it."""
    fields = {field.name: attrs.field(default=field.default) for field in attrs.fields(cls)}
    methods: dict[str, Any] = {
        "__slots__": (),
        "__setattr__": object.__setattr__,
        "__delattr__": object.__delattr__,  # with only one of them, Python would look both up each time
        "__init__": vars(attrs.make_class("Fields", fields, class_body=last_step, repr=False, eq=False))["__init__"],
    }
    return type(f"_Open{cls.__name__}", (cls,), methods | last_step)


def currency_json(code: str, exponent: int) -> Json:
    return {"currency": code, "exponent": exponent} if code else {}


def setting_json(name: str, value: object) -> object:
    if (name, value) in (("floor", NO_FLOOR), ("ceiling", NO_CEILING), ("spend_until", NEVER)):
        return "none"
    if isinstance(value, datetime):
        return rfc3339(moment(name, value))
    if isinstance(value, Mapping):
        return dict(value)
    if isinstance(value, tuple):
        return [limit.to_dict() for limit in value]
    return value if isinstance(value, bool) or name == "exponent" else str(value)


def holds_json(held: int, incoming: int) -> Json:
    """Return the sums of open holds, or nothing if there are none."""
    return {"held": str(held), "incoming": str(incoming)} if held or incoming else {}

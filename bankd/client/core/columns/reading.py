"""Convert the arguments of `transfer_columns` to lists of plain str and int. An error names the column and the row.

A column of numpy, pandas, Polars or Arrow is known by the method that makes a list of it, so none of these libraries is
imported. The values follow the rules of single arguments (toolkit/arguments.py): no number is taken for an id, and
no float or Decimal for an amount.
"""

import sys
from collections.abc import Callable, KeysView, Mapping, Sequence, ValuesView
from datetime import datetime, time
from typing import Any, Final

from bankd.client.toolkit.arguments import day, text, whole
from bankd.core.columns import OPTIONAL, STORED
from bankd.core.ledger.commands import SubmitTransfers
from bankd.core.ledger.validation import COLUMNS_UNEQUAL, refuse
from bankd.wire.refusal_codec import to_error

_VALUE_DATES: Final = "value_dates"
_OPTIONAL: Final = {column.plural: column for column in OPTIONAL} | {_VALUE_DATES: STORED["value_date"]}
_TO_LIST: Final = ("to_pylist", "tolist", "to_list")  # of Arrow; of numpy, pandas and `array`; of Polars
_TIME_KINDS: Final = ("m", "M")  # of numpy's timedelta64 and datetime64, whose `tolist` may return integers
_MISSING_TYPES: Final = frozenset({"NoneType", "NAType", "NaTType"})
_INEXACT: Final = (
    " (12.0 could mean 12 or 1200: `to_minor` of bankd.money converts a Decimal or a text exactly, "
    "and a column that has minor units already needs an integer type)"
)
_NUMBER_AS_TEXT: Final = " (read the column as text: as a number, 007 has lost its zeros)"


def read_columns(given: Mapping[str, object]) -> SubmitTransfers:
    """Return the arguments of `transfer_columns` as one batch of any size, whose values are not validated yet.

    `given` has the arguments by name. The batch has no ids if `tx_ids` is None. It shares no list with the caller.
    Value dates are returned as texts in the optional column "value_date".

    Raises:
      TypeError: an argument or a value has the wrong type, or a value is missing.
      InvalidArgument: the columns differ in their lengths, or in their pandas indexes.
    """
    may_be_omitted = (*_OPTIONAL, "tx_ids")
    given = {name: one for name, one in given.items() if not (one is None and name in may_be_omitted)}
    # `lists` has the arguments that are columns. Each other argument is a single value for all rows.
    lists = {name: values for name, one in given.items() if (values := _as_list(name, one)) is not None}
    if "tx_ids" in given and "tx_ids" not in lists:
        raise TypeError(f"tx_ids must be a column with an id for each row, not {type(given['tx_ids']).__name__}")
    rows = _count_rows(lists)
    _check_indexes(given)
    read: dict[str, list[Any]] = {
        name: _convert_column(name, lists[name]) if name in lists else [_convert_scalar(name, one)] * rows
        for name, one in given.items()
    }
    optional = {column.name: read[name] for name, column in _OPTIONAL.items() if any(read.get(name, ()))}
    return SubmitTransfers(read.get("tx_ids", []), read["sources"], read["targets"], read["amounts"], optional)


def _as_list(name: str, given: Any) -> list[Any] | None:
    """Return the values of a column in a new list, or None if `given` is a single value."""
    if isinstance(given, str | bytes) or getattr(given, "ndim", None) == 0:
        return None
    if name == _VALUE_DATES:
        given = _in_microseconds(given)
    elif getattr(getattr(given, "dtype", None), "kind", None) in _TIME_KINDS:
        raise TypeError(f"{name} is a column of times ({given.dtype}), not of {_wanted(name)}")
    # Only a dictionary-encoded column of Arrow has an `index_type`. Decode such a column first.
    if hasattr(getattr(given, "type", None), "index_type") and hasattr(given, "to_pylist"):
        given = given.cast(given.type.value_type)  # Arrow takes 50 times as long to list a dictionary
    if not isinstance(given, memoryview):  # It has `tolist` too, but is refused below.
        for method in _TO_LIST:
            if hasattr(given, method):
                return getattr(given, method)()  # type: ignore[no-any-return]
    if isinstance(given, Sequence | KeysView | ValuesView) and not isinstance(given, bytearray | memoryview):
        return list(given)
    if hasattr(given, "__iter__"):  # a set has no order, an iterator may have no end, and a table yields its names
        kinds = "a list, an array, or a column of pandas, Polars or Arrow"
        raise TypeError(f"{name} must be one column ({kinds}), not {type(given).__name__}")
    return None


def _in_microseconds(given: Any) -> Any:
    """Convert numpy's datetime64 to microseconds: `tolist` turns those into datetimes, but nanoseconds into ints."""
    is_of_numpy = type(given).__module__ == "numpy" and given.dtype.kind == "M"
    return given.astype("datetime64[us]") if is_of_numpy else given


def _count_rows(lists: Mapping[str, list[Any]]) -> int:
    if not lists:
        raise TypeError("no argument is a column: for a single transfer, call `transfer`")
    (first, rows), *others = [(name, len(values)) for name, values in lists.items()]
    for name, count in others:
        if count != rows:
            message = f"the columns must have equal lengths, but {first} has {rows} rows and {name} has {count}"
            raise to_error(refuse(COLUMNS_UNEQUAL, message, column=name, row=str(min(rows, count))))
    return rows


def _check_indexes(given: Mapping[str, Any]) -> None:
    """Refuse Series with different indexes. pandas would pair their values by label, but we pair them by position."""
    # If pandas is not imported, no argument is a Series, and `isinstance(x, ())` is always false.
    series = getattr(sys.modules.get("pandas"), "Series", ())
    indexes = [(name, one.index) for name, one in given.items() if isinstance(one, series)]
    if not indexes:
        return
    first_name, first_index = indexes[0]
    for name, index in indexes[1:]:
        if not index.equals(first_index):
            message = (
                f"{first_name} and {name} have different pandas indexes, so their rows may not belong together "
                "(take both from one DataFrame, or pass `.to_numpy()` to pair them by position)"
            )
            raise to_error(refuse(COLUMNS_UNEQUAL, message, column=name))


def _convert_column(name: str, values: list[Any]) -> list[Any]:
    """Return a column whose values all have exactly the type that it needs.

    In an optional column, a missing value becomes `kind()`, which is "" or 0.
    """
    kind, convert = _converter(name)
    if list(map(type, values)).count(kind) == len(values):
        return values
    missing = [type(value) is not kind and _is_missing(value) for value in values]
    # Report a missing value before a wrong type: one missing integer makes pandas turn the whole column into floats.
    if name not in _OPTIONAL and True in missing:
        row = missing.index(True)
        raise TypeError(f"row {row} of {name} has no value: it is {values[row]!r}")
    return [
        value if type(value) is kind else (kind() if is_missing else convert(f"row {row} of {name}", value))
        for row, (value, is_missing) in enumerate(zip(values, missing, strict=True))
    ]


def _convert_scalar(name: str, value: object) -> object:
    """Convert a single value that was passed in place of a column, and applies to every row."""
    kind, convert = _converter(name)
    if name == _VALUE_DATES and type(value).__name__ == "datetime64":
        value = _in_microseconds(value).item()
    return kind() if name in _OPTIONAL and _is_missing(value) else convert(name, value)


def _converter(name: str) -> tuple[type, Callable[[str, object], object]]:
    """Return the type that a column's values need, and the function that converts other values to it."""
    if name == "amounts" or (name in _OPTIONAL and _OPTIONAL[name].kind.is_number):
        return int, _amount
    if name == _VALUE_DATES:
        return str, _day
    return str, _text


def _wanted(name: str) -> str:
    return "integers" if _converter(name)[0] is int else "texts"


def _is_missing(value: object) -> bool:
    """Whether this is None, NaN, or the NA or NaT of pandas."""
    return type(value).__name__ in _MISSING_TYPES or (isinstance(value, float) and value != value)


def _amount(location: str, value: object) -> int:
    try:
        return whole(location, value, " of minor units")
    except TypeError as error:
        is_inexact = hasattr(value, "as_integer_ratio") and not isinstance(value, bool)  # such as a float or a Decimal
        raise TypeError(f"{error}{_INEXACT if is_inexact else ''}") from None


def _day(location: str, value: object) -> str:
    """Convert a value date. A naive datetime at midnight counts as a date, because pandas stores dates that way."""
    if isinstance(value, datetime) and value.tzinfo is None and value.time() == time():
        value = value.date()
    return day(location, value)


def _text(location: str, value: object) -> str:
    try:
        return value.decode() if isinstance(value, bytes) else text(location, value)
    except UnicodeDecodeError:
        raise TypeError(f"{location} has bytes that are not UTF-8: {value!r:.64}") from None
    except TypeError as error:
        is_number = hasattr(value, "__float__") and not isinstance(value, bool)
        raise TypeError(f"{error}{_NUMBER_AS_TEXT if is_number else ''}") from None

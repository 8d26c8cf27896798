"""A history as JSON lines: one record a line, in any order; blank lines are skipped.

A history has one record for each call that a client made. `bankd check-history` reads this format, and
`bankd sim --history` writes it.

The keys of an object are the fields of its class (`records.py`). Optional ones are left out if they have their default.
A line that is not exactly a record is refused with file and line, and so is a file without records.
A line has at most 16 MiB of UTF-8. examples/history.jsonl shows the lines.

- An operation has a `kind`: open, move, transaction, balance or outcome. A read has its mode under `read`.
- A result is `{"refused": REASON}` if the call certainly had no effect. For a transaction, an id conflict is
  `{"differs": [...]}`.
- The legs of a transaction have the fields of proto/ledger.proto. The account of an open, update or check is in
  `source`. If the transaction took effect and a leg has `up_to`, `to_ceiling`, `continues` or `rest`, the result needs
  `amounts`.
- A balance needs `held` and `incoming` unless they are 0.
- A move may have the columns `currencies` and `reverses`. Record all reversals with their original, or none.

The checker's findings number the records from 0, so record 7 is the eighth call. The parse errors of this module
number the lines from 1.
"""

import json
import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from enum import Enum, StrEnum
from functools import cache, partial
from typing import Any, BinaryIO, ClassVar, Final, get_args, get_origin

import attrs

from bankd.errors import Exit, NodeError
from bankd.simulator.history.records import (
    Balance,
    BalanceFound,
    Conflict,
    Move,
    Moved,
    NotFound,
    Open,
    Opened,
    Operation,
    OutcomeFound,
    OutcomeOf,
    Record,
    Refused,
    Result,
    Transact,
    Transacted,
)
from bankd.simulator.reference.values import Leg
from bankd.types import (
    LEGS_MAX,
    LINEARIZABLE,
    RECORDED_REASONS,
    ROW_ID_CONFLICT,
    ROW_MALFORMED,
    TIME_NS_MAX,
    AtLeast,
    Bounded,
    LegKind,
    LogIndex,
    ReadMode,
    Reason,
    Stale,
    TransferStatus,
)
from bankd.values.velocity_limits import Limit

OPERATIONS: Final[Mapping[str, type[Operation]]] = {
    "open": Open,
    "move": Move,
    "transaction": Transact,
    "balance": Balance,
    "outcome": OutcomeOf,
}
RESULTS: Final[Mapping[type[Operation], type[Result]]] = {
    Open: Opened,
    Move: Moved,
    Transact: Transacted,
    Balance: BalanceFound,
    OutcomeOf: OutcomeFound,
}
PLAIN_MODES: Final[Mapping[str, ReadMode]] = {"linearizable": LINEARIZABLE, "stale": Stale()}
OUTCOMES: Final = frozenset(map(int, TransferStatus)) - {0}
ROW_STATUSES: Final = OUTCOMES | {ROW_ID_CONFLICT, ROW_MALFORMED}
# The largest batch takes 3.5 MiB, and JSON may write three bytes for each of them.
LINE_BYTES_MAX: Final = 16 * 2**20
NUMBER_BITS_MAX: Final = 127  # without the sign; far above any time or amount, but small enough to format quickly
KINDS: Final = {int: "a whole number", str: "a text", bool: "true or false", dict: "an object", list: "a list"}
UNPRINTABLE: Final = re.compile(r"[^ -~]+")


class HistoryMalformed(NodeError):
    """A history is empty, or has a line that is not a record. The message begins with the file and the line."""

    reason = Reason("HISTORY_MALFORMED")
    exit_code: ClassVar[Exit] = Exit.USAGE


class FieldWrong(ValueError):
    """Says what is wrong with a line. `read_history` catches it, and adds the number of the line."""


def lines_of(file: BinaryIO) -> Iterator[bytes]:
    """Return the lines of a file. A line is cut one byte after the limit, so that it cannot fill the memory."""
    return iter(partial(file.readline, LINE_BYTES_MAX + 1), b"")


def read_history(lines: Iterable[str | bytes], file: str) -> Iterator[Record]:
    """Parse the lines, and yield their records. `file` is the name to use in error messages.

    Raises:
      HistoryMalformed: a line is not a record, or the file has no records. The message is plain text.
    """
    is_empty = True
    for number, line in enumerate(lines, 1):
        if len(line) > LINE_BYTES_MAX:
            raise HistoryMalformed(
                f"{file}:{number}: the line is longer than {LINE_BYTES_MAX // 2**20} MiB; write one call on each line"
            )
        if not line.isspace():
            try:
                yield record_of(line)
            except FieldWrong as wrong:
                raise HistoryMalformed(f"{file}:{number}: {plain(str(wrong))}") from None
            is_empty = False
    if is_empty:  # otherwise a recorder that wrote nothing would pass for a bank that did nothing wrong
        raise HistoryMalformed(f"{file} holds no call")


# Writing


def line_of(record: Record) -> str:
    """Return a record as one line of JSON, without a line break."""
    fields = _fields_of(record) | {"operation": _operation_fields(record.operation)}
    if record.result is not None:
        fields["result"] = _result_fields(record.result)
    return json.dumps(fields, separators=(",", ":"))


def operation_text(operation: Operation) -> str:
    """Return an operation as JSON."""
    return json.dumps(_operation_fields(operation))


def result_text(result: Result) -> str:
    """Return a result as JSON."""
    return json.dumps(_result_fields(result))


def _operation_fields(operation: Operation) -> dict[str, object]:
    kind = next(kind for kind, type_ in OPERATIONS.items() if isinstance(operation, type_))
    fields = {"kind": kind, **_fields_of(operation)}
    match fields.pop("mode", None):
        case Bounded(max_age_ms=max_age_ms):
            fields |= {"read": "bounded", "max_age_ms": max_age_ms}
        case AtLeast(index=index):
            fields |= {"read": "at_least", "at_least": index}
        case mode if mode is not None:
            fields["read"] = next(name for name, plain_mode in PLAIN_MODES.items() if plain_mode == mode)
    return fields


def _result_fields(result: Result) -> dict[str, object]:
    match result:
        case NotFound():
            return {"found": False}
        case Refused(reason=reason):
            return {"refused": reason}
        case _:
            return _fields_of(result)


def _fields_of(value: attrs.AttrsInstance) -> dict[str, object]:
    fields = {field.name: getattr(value, field.name) for field in attrs.fields(type(value))}
    defaults = {field.name: field.default for field in attrs.fields(type(value))}
    return {
        name: _to_json(item)
        for name, item in fields.items()
        if item is not None and item != {} and item != defaults[name]
    }


def _to_json(item: object) -> object:
    """Convert a value for JSON."""
    match item:
        case bytes():
            return list(item)
        case dict():
            return {key: _to_json(value) for key, value in item.items()}
        case Leg() | Limit():
            return _fields_of(item)
        case (Leg() | Limit(), *_):
            return list(map(_to_json, item))
    return item


# Reading


def record_of(line: str | bytes) -> Record:
    """Parse one line of a history. Raises FieldWrong if the line is not a record."""
    fields = _require_type(dict, _value_of(line), "the line")
    operation = _operation(_take(fields, "operation", dict, ""))
    fields["operation"] = operation
    if "result" in fields:
        fields["result"] = _result(_take(fields, "result", dict, ""), operation)
    record: Record = _read_instance(Record, fields, "")
    if (record.result is None) != (record.return_ns is None):
        raise FieldWrong("return_ns and result belong together: an unknown outcome has neither")
    if record.times and record.result is None:
        raise FieldWrong("times come from an answer: an unknown outcome has none")
    if record.return_ns is not None and record.return_ns < record.call_ns:
        raise FieldWrong("return_ns lies before call_ns")
    return record


def _operation(fields: dict[str, Any]) -> Operation:
    kind = _take(fields, "kind", str, "operation.")
    if kind not in OPERATIONS:
        raise FieldWrong(f"operation.kind is {kind!r}, which is none of {', '.join(OPERATIONS)}")
    if kind in ("balance", "outcome"):
        fields["mode"] = _mode(fields)
    operation: Operation = _read_instance(OPERATIONS[kind], fields, "operation.")
    if isinstance(operation, Move):
        columns = attrs.astuple(operation, recurse=False)
        required, optional = columns[:4], columns[4:]  # The required ones are the ids, sources, targets and amounts.
        lengths = set(map(len, [*required, *filter(None, optional)]))  # An optional column may be empty.
        if len(lengths) > 1 or not operation.tx_ids:
            raise FieldWrong("operation.tx_ids and the other columns must be equally long, and not empty")
    if isinstance(operation, Transact):
        _check_legs(operation.legs)
    return operation


def _check_legs(legs: tuple[Leg, ...]) -> None:
    if not 1 <= len(legs) <= LEGS_MAX:
        raise FieldWrong(f"operation.legs must have 1 to {LEGS_MAX:,} legs")
    for number, leg in enumerate(legs):
        if leg.kind in (LegKind.TRANSACTION, LegKind.EMPTY, LegKind.EXPIRE):
            raise FieldWrong(f"operation.legs[{number}].kind is '{leg.kind}', which only a recorded row can have")


def _mode(fields: dict[str, Any]) -> ReadMode:
    name = _take(fields, "read", str, "operation.")
    if name == "bounded":
        return Bounded(_non_negative(_take(fields, "max_age_ms", int, "operation."), "operation.max_age_ms"))
    if name == "at_least":
        return AtLeast(_non_negative(_take(fields, "at_least", int, "operation."), "operation.at_least"))
    if name not in PLAIN_MODES:
        raise FieldWrong(f"operation.read is {name!r}, which is none of {', '.join(PLAIN_MODES)}, bounded, at_least")
    return PLAIN_MODES[name]


def _result(fields: dict[str, Any], operation: Operation) -> Result:
    """Read a result. Its type depends on the operation."""
    if "refused" in fields:
        fields["reason"] = fields.pop("refused")
        return _read_instance(Refused, fields, "result.")  # type: ignore[no-any-return]
    if isinstance(operation, Balance | OutcomeOf) and "found" in fields:
        if _take(fields, "found", bool, "result."):
            raise FieldWrong("result.found can only be false: for what was found, give its fields instead")
        return _read_instance(NotFound, fields, "result.")  # type: ignore[no-any-return]
    is_conflict = isinstance(operation, Open | Transact) and "differs" in fields
    result: Result = _read_instance(Conflict if is_conflict else RESULTS[type(operation)], fields, "result.")
    if isinstance(result, Moved) and isinstance(operation, Move):
        _check_rows(result, len(operation.tx_ids))
    if isinstance(result, Transacted) and isinstance(operation, Transact):
        _check_amounts(result, operation.legs)
    if isinstance(result, OutcomeFound) and result.status not in OUTCOMES:
        raise FieldWrong(f"result.status is {result.status}, which is not a recorded outcome")
    return result


def _check_amounts(result: Transacted, legs: tuple[Leg, ...]) -> None:
    is_needed = result.reason is Reason.OK and any(leg.has_open_amount for leg in legs)
    if (is_needed or result.amounts) and len(result.amounts) != len(legs):
        raise FieldWrong(f"result.amounts has {len(result.amounts)} amounts, and not one for each of {len(legs)} legs")


def _check_rows(moved: Moved, rows: int) -> None:
    if len(moved.statuses) != rows:
        raise FieldWrong(f"result.statuses has {len(moved.statuses)} rows and not {rows}")
    for name in ("decided", "available", "differs", "reasons"):
        for row in getattr(moved, name):
            if row >= rows:
                raise FieldWrong(f"result.{name} names '{row}', which is not the number of a row")


# Values by their types


def _read_instance(cls: type[Any], fields: dict[str, Any], path: str) -> Any:
    """Read an instance of an attrs class. Missing fields, unknown fields and wrong types raise FieldWrong."""
    given = {}
    for name, (read, is_needed) in _readers(cls).items():  # type: ignore[arg-type]
        if name in fields:
            given[name] = read(fields.pop(name), path + name)
        elif is_needed:
            raise FieldWrong(f"{path}{name} is missing")
    for name in fields:  # A key that is left over is misspelt, or belongs to a newer format.
        raise FieldWrong(f"{path}{name} is not known")
    return cls(**given)


Read = Callable[[Any, str], Any]  # converts a JSON value; the second argument is its path, for error messages


@cache
def _readers(cls: Any) -> Mapping[str, tuple[Read, bool]]:
    """Return the function that reads each field, and whether the field is required."""
    return {field.name: (_reader(field.type), field.default is attrs.NOTHING) for field in attrs.fields(cls)}


def _reader(type_: Any) -> Read:
    """Return the function that validates and converts a JSON value for a field with this type annotation.

    The unions of operations, results and read modes pass through unchanged, because the caller has converted them.
    """
    origin, args = get_origin(type_), get_args(type_)
    if type(None) in args:
        is_one_optional_type = len(args) == 2  # as in `int | None`
        return _reader(args[0]) if is_one_optional_type else lambda value, where: value
    if type_ is LogIndex:
        return _non_negative
    if type_ is bytes:
        return _statuses
    if origin is tuple:
        return partial(_column, _reader(args[0]))
    if origin is Mapping:
        key_type, value_type = args
        if key_type is str:
            return _labels
        if key_type is LogIndex:
            return _times
        return partial(_by_row, _reader(value_type))
    if type_ in (Leg, Limit):
        return lambda value, where: _read_instance(type_, _require_type(dict, value, where), f"{where}.")
    if isinstance(type_, type) and issubclass(type_, Enum):
        allowed = RECORDED_REASONS.values() if type_ is Reason else type_
        members = {member.value if isinstance(member, StrEnum) else member.name: member for member in allowed}
        return partial(_member, members)
    plain_type = getattr(type_, "__supertype__", type_)  # of a NewType
    return partial(_require_type, plain_type) if plain_type in KINDS else lambda value, where: value


def _require_type(kind: type[Any], value: object, where: str) -> Any:
    # JSON's true is not a number here, though Python's True is one.
    if not isinstance(value, kind) or (kind is int and isinstance(value, bool)):
        raise FieldWrong(f"{where} must be {KINDS[kind]}")
    if isinstance(value, int) and value.bit_length() > NUMBER_BITS_MAX:
        raise FieldWrong(f"{where} must have an absolute value below 2**{NUMBER_BITS_MAX}")
    return value


def _take(fields: dict[str, Any], name: str, kind: type[Any], path: str) -> Any:
    if name not in fields:
        raise FieldWrong(f"{path}{name} is missing")
    return _require_type(kind, fields.pop(name), path + name)


def _non_negative(value: object, where: str) -> Any:
    if _require_type(int, value, where) < 0:
        raise FieldWrong(f"{where} must not be negative")
    return value


def _member(members: Mapping[str, Enum], value: object, where: str) -> Enum:
    name = _require_type(str, value, where)
    if name not in members:
        raise FieldWrong(f"{where} is {name!r}, which is none of {', '.join(members)}")
    return members[name]


def _labels(value: object, where: str) -> dict[str, str]:
    return {key: _require_type(str, text, f"{where}.{key}") for key, text in _require_type(dict, value, where).items()}


def _times(value: object, where: str) -> dict[int, int]:
    for key, time_ns in _require_type(dict, value, where).items():
        if not re.fullmatch(r"0|[1-9][0-9]{0,19}", key):  # up to 20 digits, without leading zeros
            raise FieldWrong(f"{where} names {key!r}, which is not a log index")
        if not 0 <= _require_type(int, time_ns, f"{where}.{key}") <= TIME_NS_MAX:
            raise FieldWrong(f"{where}.{key} must be nanoseconds since 1970, from 0 to 2**64 - 1")
    return {int(key): time_ns for key, time_ns in _require_type(dict, value, where).items()}


def _statuses(value: object, where: str) -> bytes:
    for row, status in enumerate(_require_type(list, value, where)):
        if _require_type(int, status, f"{where}[{row}]") not in ROW_STATUSES:
            raise FieldWrong(f"{where}[{row}] is {status}, which is not an outcome of a row")
    return bytes(value)  # type: ignore[call-overload, no-any-return]


def _column(read: Read, value: object, where: str) -> tuple[Any, ...]:
    return tuple([read(item, f"{where}[{row}]") for row, item in enumerate(_require_type(list, value, where))])


def _by_row(read: Read, value: object, where: str) -> dict[int, Any]:
    """Read an object whose keys are row numbers, which JSON writes as texts."""
    by_row = {}
    for key, item in _require_type(dict, value, where).items():
        if not re.fullmatch(r"0|[1-9][0-9]{0,8}", key):  # up to 9 digits, without leading zeros
            raise FieldWrong(f"{where} names {key!r}, which is not the number of a row")
        by_row[int(key)] = read(item, f"{where}.{key}")
    return by_row


def _value_of(line: str | bytes) -> object:
    try:
        value: object = _DECODER.decode(line if isinstance(line, str) else line.decode())
    except UnicodeDecodeError:
        raise FieldWrong("not UTF-8") from None
    except (json.JSONDecodeError, RecursionError) as error:
        raise FieldWrong(f"not JSON: {error}") from None
    except FieldWrong:  # A key is repeated. This is a ValueError, too, so the next clause would hide it.
        raise
    except ValueError:  # Python refuses to parse an integer with thousands of digits.
        raise FieldWrong(f"a number is too large: its absolute value must be below 2**{NUMBER_BITS_MAX}") from None
    return value


def _object_without_duplicates(pairs: list[tuple[str, object]]) -> dict[str, object]:
    value = dict(pairs)
    if len(value) < len(pairs):
        [(twice, _)] = Counter(name for name, _ in pairs).most_common(1)
        raise FieldWrong(f"the key {twice} appears twice in one object")
    return value


_DECODER: Final = json.JSONDecoder(object_pairs_hook=_object_without_duplicates)


# Text for people


def plain(text: str) -> str:
    """Escape all but printable ASCII as JSON does, because a name may contain control characters of a terminal."""
    return UNPRINTABLE.sub(lambda unprintable: _escaped(unprintable[0]), text)


def _escaped(text: str) -> str:
    units = text.encode("utf-16-be", "surrogatepass").hex()
    return "".join(f"\\u{units[at : at + 4]}" for at in range(0, len(units), 4))

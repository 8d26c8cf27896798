"""Turn a Parquet file into JSON lines, one for each row, which are then read like any file. This module does no I/O.

So a Parquet file has the same checks, ids and results as the same rows in another format. It needs pyarrow.

Amounts are written as exact texts, and the type of their column says what they count:

| type | 1250 is |
|---|---|
| text, or a decimal with digits after the point | 1250.00, as in CSV, unless the user states minor units |
| integer, float, or a decimal without such digits | what the user states, since both meanings are common |
| text, if all amounts of the file are whole numbers | what the user states: our own JSON has minor units as text |
| integer, in a file of `bankctl export` | 12.50: the file has minor units, and names their exponent |

Limits: the file and its lines each have at most FILE_BYTES_MAX when they are unpacked.
"""

import json
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from decimal import Decimal
from io import BytesIO
from typing import Any, Final
from uuid import UUID

import attrs
import pyarrow as pa
import pyarrow.parquet as pq

from bankctl.batch.amounts import GROUP_DIGITS
from bankctl.batch.layout import to_key
from bankctl.batch.payment import AS_WRITTEN, BatchInvalid, Fault
from bankctl.batch.reader import FILE_BYTES_MAX
from bankctl.batch.reading import DECIMAL_JSON
from bankd.core.ledger.validation import SYSTEM_PREFIX
from bankd.types import TransferStatus
from bankd.units import byte_size

AMOUNTS: Final = ("amount", "initial_balance", "floor", "ceiling")
CONVERTED_ROWS: Final = 1024  # in one step
FLOAT_DIGITS_MAX: Final = 15  # a float64 gives back every decimal number of so many digits (DBL_DIG of C)
FLOAT_MAX: Final = 10 ** (FLOAT_DIGITS_MAX - 2)  # a larger one may have lost its cents

# The columns by which the files of `bankctl export` are known, also after another tool has joined or filtered them.
HISTORY: Final = frozenset({"seq", "kind", "ok", "source", "target", "amount", "exponent"})
ACCOUNTS: Final = frozenset({"account", "exponent", "initial_balance", "created_index", "log_index"})
NO_VELOCITY: Final = "an export has no velocity limits of accounts: set them with bankctl account update --velocity"

_OF_PAYMENT: Final = (
    *("kind", "tx_id", "amount", "currency", "exponent", "value_date", "labels", "leg", "legs"),
    *(column.name for column in AS_WRITTEN),
)
_PANDAS_INDEX: Final = re.compile(r"__index_level_[0-9]+__")
_WHOLE_NUMBER: Final = re.compile(r"\s*[-+]?[0-9]+\s*")
_UNITS: Final = "add --units major if 1250 means 1250.00, or --units minor if it means 12.50"

Row = dict[str, Any]


class Unreadable(Exception):
    """The file as a whole cannot be used. The arguments are why, and what to do."""


@attrs.frozen
class Lines:
    """The rows of a file. `form` is their format for the readers."""

    content: bytes
    form: str
    warning: str = ""


def to_lines(content: bytes, units: str | None, ignored: Iterable[str], *, of_accounts: bool) -> Lines:
    """Convert a file of payments, or one `of_accounts`. `units` is "major" or "minor", if the user stated them.

    Raises:
      Unreadable: it is damaged or too large, or the units of its amounts are not known.
      BatchInvalid: a float is not an exact amount.
    """
    try:
        file = pq.ParquetFile(pa.BufferReader(content), page_checksum_verification=True)
        _check_file(file)
        names = set(file.schema_arrow.names)
        if names >= HISTORY or names >= ACCOUNTS:
            return _exported(file, units, of_accounts=of_accounts)
        amounts = set(AMOUNTS).difference(ignored)
        content = _joined(_rows(file, lambda name, column: _amounts(name, column, units), amounts))
        if units is None and _has_only_whole_numbers(file, amounts):
            raise Unreadable("does not say what its amounts count, because all are whole numbers", _UNITS)
    except OverflowError:
        where = "correct or delete the column that has it in a list, a map or a struct"
        raise Unreadable("has a date or a duration that is out of range", where) from None
    except (pa.ArrowException, OSError, UnicodeDecodeError) as error:
        why = str(error).partition("\n")[0].rpartition("': ")[2]
        raise Unreadable(f"cannot be read as Parquet: {why:.200}", "write or copy it again") from None
    return Lines(content, "jsonl" if units == "minor" else DECIMAL_JSON)


def _check_file(file: pq.ParquetFile) -> None:
    names, groups = file.schema_arrow.names, map(file.metadata.row_group, range(file.metadata.num_row_groups))
    if len(set(names)) < len(names):
        raise Unreadable("has two columns with the same name", "delete one")
    if sum(group.total_byte_size for group in groups) > FILE_BYTES_MAX:
        raise _too_large()


def _has_only_whole_numbers(file: pq.ParquetFile, amounts: set[str]) -> bool:
    """Whether no amount has decimals or a currency, and at least one is not 0. Words such as "none" do not count."""
    names, is_found = [name for name in file.schema_arrow.names if to_key(name) in amounts], False
    for batch in file.iter_batches(CONVERTED_ROWS, columns=names, use_threads=False):
        for cell in [str(cell) for column in batch.columns for cell in _values(column)]:
            if _WHOLE_NUMBER.fullmatch(cell):
                is_found = is_found or Decimal(cell) != 0
            elif any(map(str.isdigit, cell)):
                return False
    return is_found


def _too_large() -> Unreadable:
    return Unreadable(f"is larger than {byte_size(FILE_BYTES_MAX)} as JSON lines", "cut it into several files")


def _exported(file: pq.ParquetFile, units: str | None, *, of_accounts: bool) -> Lines:
    """Return the lines that `bankctl export` or `bankctl account list` writes for the rows of a Parquet export."""
    schema = file.schema_arrow
    if not (ACCOUNTS if of_accounts else HISTORY).issubset(schema.names):
        what, other = ("history", "accounts.parquet") if of_accounts else ("accounts", "a file in its folder history")
        raise Unreadable(f"has the {what} of an export", f"name {other}")
    if units == "major" or not all(pa.types.is_integer(one.type) for one in schema if one.name in AMOUNTS):
        raise Unreadable("is from an export, whose amounts are integers of minor units", "send it as it was written")
    rows = _rows(file, lambda _name, column: column.to_pylist(), set(AMOUNTS))
    if not of_accounts:
        return Lines(_joined(map(_payment, rows)), "jsonl")
    customers = (row for row in rows if not str(row["account"]).startswith(SYSTEM_PREFIX))
    return Lines(_joined(map(_account, customers)), "jsonl", NO_VELOCITY)


def _payment(row: Row) -> Row:
    """Any refusal will do for a row that took no effect, since it is not sent."""
    status = TransferStatus.COMMITTED_OK if row["ok"] is True else TransferStatus.COMMITTED_LIMIT_EXCEEDED
    own = {name: row[name] for name in _OF_PAYMENT if row.get(name) is not None}
    return {"status": status.name, "from": row["source"], "to": row["target"], **own}


def _account(row: Row) -> Row:
    del row["log_index"]
    return row | {bound: "none" for bound in ("floor", "ceiling") if bound in row and row[bound] is None}


def _joined(rows: Iterable[Row]) -> bytes:
    """A row without any value becomes an empty line, so that each line has the number of its row."""
    lines, encode = BytesIO(), json.JSONEncoder(separators=(",", ":"), default=_text).encode
    for row in rows:
        is_empty = all(value is None for value in row.values())
        lines.write(b"\n" if is_empty else f"{encode(row)}\n".encode())
        if lines.tell() > FILE_BYTES_MAX:
            raise _too_large()
    return lines.getvalue()


def _rows(file: pq.ParquetFile, read: Callable[[str, pa.Array], list[Any]], amounts: set[str]) -> Iterator[Row]:
    """Yield each row with values for JSON. `read` converts the columns whose keys are in `amounts`."""
    first_line = 1
    for batch in file.iter_batches(CONVERTED_ROWS, use_threads=False):
        columns: dict[str, list[Any]] = {}
        for name, column in zip(batch.schema.names, batch.columns, strict=True):
            column = column.dictionary_decode() if pa.types.is_dictionary(column.type) else column
            if not _PANDAS_INDEX.fullmatch(name):
                columns[name] = read(name, column) if to_key(name) in amounts else _values(column)
        _raise_faults(columns, first_line)
        yield from [dict(zip(columns, cells, strict=True)) for cells in zip(*columns.values(), strict=True)]
        first_line += batch.num_rows


def _raise_faults(columns: Mapping[str, list[Any]], first_line: int) -> None:
    faults = [
        Fault(line, f"{to_key(name)}: {cell}")
        for name, cells in columns.items()
        if ValueError in map(type, cells)
        for line, cell in enumerate(cells, first_line)
        if isinstance(cell, ValueError)
    ]
    if faults:
        raise BatchInvalid(sorted(faults, key=lambda fault: fault.line))


def _values(column: pa.Array) -> list[Any]:
    """Return the cells of a column as JSON has them. A number stays one, so that no 007 is taken for the account 7."""
    if pa.types.is_date(column.type) or pa.types.is_timestamp(column.type):
        return column.cast(pa.string()).to_pylist()  # type: ignore[no-any-return]
    if pa.types.is_temporal(column.type):  # Python has no value for nanoseconds, and no column is of such a type
        return column.is_valid().to_pylist()  # type: ignore[no-any-return]
    if pa.types.is_map(column.type):
        return [_map(pairs) if pairs else None for pairs in column.to_pylist()]
    return [(cell or None) if type(cell) is str else _value(cell) for cell in column.to_pylist()]


def _map(pairs: list[tuple[object, object]]) -> object:
    """Return a map as an object for JSON. With a repeated key it stays a list, which the readers refuse."""
    by_key = {_text(key): value for key, value in pairs}
    return by_key if len(by_key) == len(pairs) else pairs


def _text(value: object) -> str:
    """Return a value as text. Bytes that are not UTF-8 are refused later, with their row."""
    return value.decode(errors="surrogateescape") if isinstance(value, bytes) else str(value)


def _value(cell: object) -> object:
    match cell:
        case bytes():
            return _text(cell) or None
        case UUID():
            return str(cell)
        case float() | Decimal():
            return float(cell) if cell == cell else None  # pandas writes NaN for an empty cell
        case dict():
            return {key: value for key, value in cell.items() if value is not None} or None
        case _:
            return cell


def _amounts(name: str, column: pa.Array, units: str | None) -> list[Any]:
    """Return the text of each amount, None for an empty cell, or a ValueError. Raises Unreadable."""
    kind, cells = column.type, _values(column)
    is_float, is_decimal = pa.types.is_floating(kind), pa.types.is_decimal(kind)
    if not (is_float or is_decimal or pa.types.is_integer(kind)) or cells.count(None) == len(cells):
        return cells
    if is_float and not pa.types.is_float64(kind):
        raise Unreadable(f"has floats of only {kind.bit_width} bits in {name}, which lose cents", "write decimals")
    if units is None and not (is_decimal and kind.scale > 0):
        raise Unreadable(f"does not say what the numbers in {name} count, because their type is {kind}", _UNITS)
    numbers = column.to_pylist() if is_decimal else cells
    return [None if number is None else _exact_text(number) for number in numbers]


def _exact_text(number: int | float | Decimal) -> str | ValueError:
    """Return a text that has exactly this value, and only one meaning."""
    exact = Decimal(repr(number) if isinstance(number, float) else number)
    if isinstance(number, float) and (abs(number) >= FLOAT_MAX or len(exact.as_tuple().digits) > FLOAT_DIGITS_MAX):
        return ValueError(f"the float {number!r} may not be the amount that was meant (write decimals or integers)")
    whole, _, fraction = f"{exact:f}".partition(".")
    fraction = fraction.rstrip("0")
    if len(fraction) == GROUP_DIGITS:  # 1.255 could also be a number with its thousands set apart
        fraction += "0"
    return f"{whole}.{fraction}" if fraction else whole

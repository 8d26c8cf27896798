"""Validate account openings and batches of transfers, without reading any state (K1-K6, K16).

A request that is refused here enters no log, and its id stays free. A `validate_...` function returns a `Refusal` or
None, and a `..._well_formed` function is a quick test of many values.

The same rules are used by clients before they send, by nodes before they propose, and by the ledger when it applies an
entry. The ledger needs them because a row in the log must get the same outcome on every node, even if the node that
accepted it had a bug (K14).

A valid batch is checked column by column, which takes about 0.2 us a row, or 1 us for a single one. Only if that
fails, its rows are checked one by one, to name the first invalid one.

The number of rows in a batch (K16) is checked for requests only, not by the ledger. Otherwise a change of this limit
would change what is in old logs.

An id has 1 to 128 bytes of UTF-8 and no control characters (K5). These are Unicode's category Cc, which never changes:
U+0000-001F and U+007F-009F. Ids are not normalised, so ids that look alike may be different ones.

An optional text follows the same rules, with the limit of its column (K19). An empty text means no value.

See docs/reference/rules.md for codes such as K1.
"""

import re
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import lru_cache
from operator import eq, lt
from typing import Any, Final

from bankd.core.columns import STORED, Column, Kind, ValueColumns
from bankd.core.days import is_day
from bankd.core.labels import KEY_END, PAIR_END, has_empty_value, labels_fit
from bankd.core.ledger.commands import CreateAccount, SubmitTransfers
from bankd.core.velocity import are_limits, is_use
from bankd.errors import Code, Refusal
from bankd.types import (
    BALANCE_MAX,
    BALANCE_MIN,
    BATCH_TRANSFERS_MAX,
    CURRENCY_BYTES_MAX,
    ID_BYTES_MAX,
    LABELS_BYTES_MAX,
    LABELS_MAX,
    NO_END,
    SPEND_UNTIL_MIN,
    VELOCITY_LIMITS_MAX,
    AccountState,
    LegKind,
)

# The reasons of refusals, which client code matches on. Each optional column has one more, such as MEMO_INVALID.
ACCOUNT_ID_INVALID: Final = "ACCOUNT_ID_INVALID"
AMOUNT_NOT_POSITIVE: Final = "AMOUNT_NOT_POSITIVE"
AMOUNT_OUT_OF_RANGE: Final = "AMOUNT_OUT_OF_RANGE"
BATCH_EMPTY: Final = "BATCH_EMPTY"
BATCH_TOO_LARGE: Final = "BATCH_TOO_LARGE"
CLIENT_TX_ID_INVALID: Final = "CLIENT_TX_ID_INVALID"
CLIENT_TX_ID_MISSING: Final = "CLIENT_TX_ID_MISSING"
COLUMNS_UNEQUAL: Final = "COLUMNS_UNEQUAL"
NEGATIVE_INITIAL_BALANCE: Final = "NEGATIVE_INITIAL_BALANCE"
REQUEST_ID_INVALID: Final = "REQUEST_ID_INVALID"
SAME_ACCOUNT: Final = "SAME_ACCOUNT"
SYSTEM_ACCOUNT: Final = "SYSTEM_ACCOUNT"
TIME_NOT_NANOSECONDS: Final = "TIME_NOT_NANOSECONDS"

SYSTEM_PREFIX: Final = "@"  # of accounts that belong to the system: clients may only read them

_TEXT, _ID, _NUMBER, _LABELS = Kind.TEXT, Kind.ID, Kind.NUMBER, Kind.LABELS  # globals are faster than enum members
_CONTROL_BYTES: Final = bytes([*range(0x20), 0x7F])
# U+0080-009F in UTF-8, where 0xC2 is always the first byte of a character.
_CONTROL_PAIR: Final = re.compile(rb"\xc2[\x80-\x9f]")
_ID_SHAPE: Final = f"must be 1 to {ID_BYTES_MAX} bytes of UTF-8 without control characters"
# A currency code: a capital letter, and then at least one capital letter or digit.
_CODE: Final = re.compile(rf"[A-Z][A-Z0-9]{{1,{CURRENCY_BYTES_MAX - 1}}}")
_NO_TEXT: Final = r"\x00-\x1f\x7f-\x9f\ud800-\udfff"  # control characters, and surrogates, which are not UTF-8
# Packed labels are one text of the form: key KEY_END value PAIR_END key KEY_END value (core/labels.py).
# Both separators are control characters, so a key or value ends at the next one.
_LABEL: Final = rf"[^={_NO_TEXT}]+{KEY_END}[^{_NO_TEXT}]*"  # a nonempty key without "=", and a value that may be empty
_PACKED_LABELS: Final = re.compile(rf"{_LABEL}(?:{PAIR_END}{_LABEL})*")  # one or more labels
_LABEL_VALUE: Final = re.compile(rf"{KEY_END}[^{_NO_TEXT}]*")  # a value, with the KEY_END before it
_LABEL_KEY: Final = re.compile(rf"(?:^|{PAIR_END})([^{KEY_END}]*)")  # captures a key, at the start or after a PAIR_END
_SHORT_LABELS_CHARS_MAX: Final = LABELS_BYTES_MAX // 4  # so many cannot exceed the limit, at 4 bytes a character
_SHOWN_CHARS_MAX: Final = 64  # of an invalid id in a message, because it may have megabytes

# A current time in seconds, milliseconds or microseconds falls in this range. As nanoseconds, it would be in 1970.
_MISREAD_TIMES_NS: Final = range(10**8, 365 * 86_400 * 10**9)
_QUARTER_HOUR_NS: Final = 900 * 10**9


def validate_create_account(command: CreateAccount, id_name: str = "request_id") -> Refusal | None:
    """Return why this account opening is refused (K5, K6), or None. `id_name` is what the caller calls its id."""
    return (
        validate_account_id(command.account, system_allowed=False)
        or _validate_initial_balance(command)
        or _validate_request_id(command.request_id, id_name)
    )


def validate_transfers(command: SubmitTransfers, *, first_row: int = 0) -> Refusal | None:
    """Return why this batch is refused (K1, K2, K4, K5, K16), or None. A single transfer is a batch with one row.

    The metadata of the refusal has the number and the ids of the first invalid row. `first_row` is the number of the
    first row in the caller's own count.
    """
    if not command.has_equal_columns:
        return refuse(COLUMNS_UNEQUAL, "the columns of a batch must have equal lengths")
    rows = len(command.tx_ids)  # faster than `len(command)`
    if rows == 0:
        return refuse(BATCH_EMPTY, "a batch must have at least one transfer")
    if (refusal := validate_row_count(rows)) is not None:
        return refusal
    if rows_well_formed(command):
        return None
    return _refuse_row(command, malformed_rows(command).index(True), first_row)


def validate_row_count(rows: int) -> Refusal | None:
    """Return why a batch with so many rows is refused (K16), or None."""
    if rows <= BATCH_TRANSFERS_MAX:
        return None
    message = f"a batch has at most {BATCH_TRANSFERS_MAX} transfers, not {rows}"
    return refuse(BATCH_TOO_LARGE, message, limit=str(BATCH_TRANSFERS_MAX))


def validate_account_id(account: str, *, system_allowed: bool) -> Refusal | None:
    """Return why this account id is refused (K5), or None. Only reads may name a system account."""
    if not ids_well_formed((account,)):
        return refuse(ACCOUNT_ID_INVALID, f"account id {_quoted(account)} {_ID_SHAPE}", account=account)
    if not system_allowed and account.startswith(SYSTEM_PREFIX):
        message = (
            f"account {_quoted(account)} belongs to the system: ids that begin with {SYSTEM_PREFIX} can only be read"
        )
        return refuse(SYSTEM_ACCOUNT, message, account=account)
    return None


def validate_tx_id(tx_id: str) -> Refusal | None:
    """Return why this transfer id is refused (K4, K5), or None."""
    if not tx_id:
        return refuse(CLIENT_TX_ID_MISSING, "client_tx_id is missing: without it a retry could pay twice")
    if not ids_well_formed((tx_id,)):
        return refuse(CLIENT_TX_ID_INVALID, f"client_tx_id {_quoted(tx_id)} {_ID_SHAPE}", client_tx_id=tx_id)
    return None


def validate_value(column: Column, value: Any) -> Refusal | None:
    """Return why this value of an optional column is refused (K19), or None."""
    if values_well_formed(column, (value,)):
        return None
    if column.kind is Kind.NUMBER:
        fault = f"must be 0 to {column.limit}"
    elif column.kind in _SHAPES:
        shown = "" if column.kind.is_number or column.kind in (Kind.LABELS, Kind.LIMITS) else f"{_quoted(value)} "
        _, description = _SHAPES[column.kind]
        fault = f"{shown}must be {description}"
    else:
        fault = f"{_quoted(value)} must be at most {column.limit} bytes of UTF-8 without control characters"
    return refuse(f"{column.name.upper()}_INVALID", f"{column.name} {fault}", limit=str(column.limit))


def validate_written(name: str, value: Any, may_remove: bool = False) -> Refusal | None:
    """Return why a write may not have this value in a column, or None. `may_remove` allows a label without a value."""
    column = STORED[name]
    refusal = validate_value(column, value)
    if refusal is None and column.kind is _LABELS and not may_remove and has_empty_value(value):
        return refuse(f"{name.upper()}_INVALID", "a label needs a value; only in an update an empty one removes it")
    return refusal


def validate_time(field: str, time_ns: int) -> Refusal | None:
    """Return why the time of a query is refused (K22), or None: it looks like a time in a larger unit.

    A whole quarter of an hour passes, because applications write "the beginning" as 1 January 1970 in their time zone.
    """
    if time_ns not in _MISREAD_TIMES_NS or time_ns % _QUARTER_HOUR_NS == 0:
        return None
    message = (
        f"{field} is {time_ns}, which as nanoseconds is a moment in 1970 "
        "(multiply seconds by 1000000000, milliseconds by 1000000, and microseconds by 1000)"
    )
    return refuse(TIME_NOT_NANOSECONDS, message, field=field)


def rows_well_formed(command: SubmitTransfers) -> bool:
    """Whether all rows are valid. The columns must have equal lengths, except the ids, which may be fewer."""
    amounts, optional = command.amounts, command.optional
    if not amounts:
        return True
    accounts = [*command.sources, *command.targets]
    return (
        1 <= min(amounts) <= max(amounts) <= BALANCE_MAX
        and True not in map(eq, command.sources, command.targets, strict=False)
        and ids_well_formed([*command.tx_ids, *accounts])
        and not _names_system_account(accounts)
        and (not optional or columns_well_formed(optional))
    )


def columns_well_formed(columns: ValueColumns) -> bool:
    """Whether all values of these optional columns are valid in a write."""
    if "labels" in columns and has_empty_value(PAIR_END.join(columns["labels"])):
        return False
    return all(map(values_well_formed, map(STORED.__getitem__, columns), columns.values(), strict=False))


def malformed_rows(command: SubmitTransfers) -> list[bool]:
    """Return for each row whether it is invalid. This is slow: call it only if `rows_well_formed` is false."""
    return [not rows_well_formed(command.slice(row, row + 1)) for row in range(len(command))]


def ids_well_formed(ids: Sequence[str]) -> bool:
    """Whether all ids are valid (K5)."""
    return all(ids) and texts_well_formed(ids, ID_BYTES_MAX)


def values_well_formed(column: Column, values: Sequence[Any]) -> bool:
    """Whether these values, of which there is at least one, are valid in an optional column."""
    kind = column.kind
    if kind is _TEXT or kind is _ID:
        return texts_well_formed(values, column.limit)
    if kind is _NUMBER:
        return bool(0 <= min(values) <= max(values) <= column.limit)
    is_valid, _ = _SHAPES[kind]
    distinct = set(values) - {""}
    return all(map(is_valid, _stand_ins_for_labels(distinct) if kind is _LABELS else distinct))


def _stand_ins_for_labels(texts: Collection[str]) -> Collection[str]:
    """Return a few packed labels that are all valid exactly if all `texts` are.

    Most texts differ only in their values, such as order numbers. With the values cut out, they become equal. An
    invalid character is not cut out, and so fails the check. A text that may exceed the size limit stands for itself.
    """
    without_values = _LABEL_VALUE.sub(KEY_END, "\0".join(texts)).split("\0")
    if len(without_values) != len(texts):  # There is no text, or one contains the NUL that has joined them.
        return texts
    return {*without_values, *[text for text in texts if len(text) > _SHORT_LABELS_CHARS_MAX]}


def _are_labels(packed: str) -> bool:
    """Whether packed labels (core/labels.py) are within the limits, well formed, and sorted by distinct keys."""
    return _are_recent_labels(packed) if len(packed) <= _SHORT_LABELS_CHARS_MAX else _check_labels(packed)


def _check_labels(packed: str) -> bool:
    if not labels_fit(packed) or _PACKED_LABELS.fullmatch(packed) is None:
        return False
    keys = _LABEL_KEY.findall(packed)
    return all(map(lt, keys, keys[1:], strict=False))


_are_recent_labels: Final = lru_cache(maxsize=256)(_check_labels)  # A long text is not cached: it may have megabytes.

# For each kind of column but TEXT, ID and NUMBER: the test of one value, and how a refusal describes a valid one.
_SHAPES: Final[Mapping[Kind, tuple[Callable[[Any], object], str]]] = {
    Kind.SIGNED: (lambda number: BALANCE_MIN <= number <= BALANCE_MAX, f"{BALANCE_MIN} to {BALANCE_MAX}"),
    Kind.TIME: (
        lambda time_ns: SPEND_UNTIL_MIN <= time_ns <= NO_END,
        f"nanoseconds since 1970 UTC, for a time from 1971 to 2262, or {NO_END} for no end",
    ),
    Kind.FLAG: (lambda flag: flag == 1, "true, or left out"),
    Kind.CODE: (
        _CODE.fullmatch,
        f"2 to {CURRENCY_BYTES_MAX} capital letters and digits, the first a letter, as in EUR",
    ),
    Kind.DATE: (is_day, "a day, as in 2026-11-30"),
    Kind.LABELS: (
        _are_labels,
        f"at most {LABELS_MAX} pairs and {LABELS_BYTES_MAX} bytes of UTF-8 without control characters, "
        "with keys that are not empty and have no =",
    ),
    Kind.STATE: (frozenset(AccountState).__contains__, f"one of {', '.join(AccountState)}"),
    Kind.ROW_KIND: (frozenset(LegKind).__contains__, f"one of {', '.join(LegKind)}"),
    Kind.LIMITS: (
        are_limits,
        f"at most {VELOCITY_LIMITS_MAX} limits, each with a direction (out or in) and a period (day, week or month) "
        "that no other has, an amount or a count of 0 or more, and a UTC offset from -720 to 840 minutes",
    ),
    Kind.LIMIT_USE: (is_use, "a velocity limit with what is used of it"),
}


def texts_well_formed(texts: Sequence[str], bytes_max: int) -> bool:
    """Whether each text has at most so many bytes of UTF-8, and no control characters."""
    joined = "".join(texts)
    if len(joined) <= bytes_max and joined.isascii():
        return joined.isprintable()
    try:
        raw = joined.encode()
    except UnicodeEncodeError:  # a lone surrogate: not UTF-8
        return False
    if len(raw.translate(None, _CONTROL_BYTES)) != len(raw):  # Deleting the control bytes has made it shorter.
        return False
    if joined.isascii():
        return max(map(len, texts)) <= bytes_max
    return _CONTROL_PAIR.search(raw) is None and max([len(text.encode()) for text in texts]) <= bytes_max


def are_customers(accounts: Sequence[str]) -> bool:
    """Whether all these ids are valid (K5), and none is that of a system account."""
    return ids_well_formed(accounts) and not _names_system_account(accounts)


def _names_system_account(accounts: Sequence[str]) -> bool:
    return SYSTEM_PREFIX in "".join(accounts) and any(account.startswith(SYSTEM_PREFIX) for account in accounts)


def _refuse_row(command: SubmitTransfers, row: int, first_row: int) -> Refusal:
    tx_id, source, target, amount, optional = command.row(row)
    refusal = (
        validate_tx_id(tx_id)
        or validate_account_id(source, system_allowed=False)
        or validate_account_id(target, system_allowed=False)
        or validate_amount(amount)
        or validate_pair(source, target)
    )
    if refusal is None:
        by_column = [validate_written(name, optional[name]) for name in STORED if name in optional]
        refusal = next(filter(None, by_column), None)
    assert refusal is not None, f"row {row} is malformed, but no rule refuses it"
    number = first_row + row
    ids = {"row": str(number), "client_tx_id": cut_id(tx_id), "from": cut_id(source), "to": cut_id(target)}
    prefix = f"row {number}: " if number > 0 or len(command) > 1 else ""
    return Refusal(refusal.code, refusal.reason, prefix + refusal.message, metadata={**refusal.metadata, **ids})


def validate_amount(amount: int) -> Refusal | None:
    if amount < 1:
        return refuse(AMOUNT_NOT_POSITIVE, "amount must be 1 or more minor units")
    if amount > BALANCE_MAX:
        return refuse(AMOUNT_OUT_OF_RANGE, f"amount must be at most {BALANCE_MAX}", limit=str(BALANCE_MAX))
    return None


def validate_pair(source: str, target: str, noun: str = "transfer") -> Refusal | None:
    if source == target:
        return refuse(SAME_ACCOUNT, f"a {noun} needs two different accounts, and both are {_quoted(source)}")
    return None


def _validate_initial_balance(command: CreateAccount) -> Refusal | None:
    if command.initial_balance < 0:
        message = "initial_balance must be 0 or more minor units"
        return refuse(NEGATIVE_INITIAL_BALANCE, message, account=command.account)
    if command.initial_balance > BALANCE_MAX:
        message = f"initial_balance must be at most {BALANCE_MAX}"
        return refuse(AMOUNT_OUT_OF_RANGE, message, account=command.account, limit=str(BALANCE_MAX))
    return None


def _validate_request_id(request_id: str | None, name: str) -> Refusal | None:
    if request_id is not None and not ids_well_formed((request_id,)):
        return refuse(REQUEST_ID_INVALID, f"{name} {_quoted(request_id)} {_ID_SHAPE}", request_id=request_id)
    return None


def refuse(reason: str, message: str, **ids: str) -> Refusal:
    """Return the refusal of an invalid request. `ids` become its metadata."""
    return Refusal(Code.INVALID_ARGUMENT, reason, message, metadata={name: cut_id(id_) for name, id_ in ids.items()})


def _quoted(faulty: str) -> str:
    """Return an invalid id in a form that is readable in one line."""
    shown = repr(faulty[:_SHOWN_CHARS_MAX])
    return shown if len(faulty) <= _SHOWN_CHARS_MAX else f"{shown}... ({len(faulty)} characters)"


def cut_id(id_: str) -> str:
    """Return an id for the metadata: of limited length, and valid UTF-8."""
    return id_[:ID_BYTES_MAX].encode(errors="replace").decode()

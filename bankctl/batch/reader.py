"""Read a file of payments. This module does no I/O.

Every row is checked before anything is sent, and every fault is reported with its line and column.

A CSV file names its columns (from, to, amount, and optionally tx_id and the optional columns of a transfer), and has
decimal amounts, as people write them. JSON lines hold objects with the same keys, and amounts in minor units, as
programs write them.

Invariant: a file that was saved again in another encoding, with other separators or with spaces gives the same
payments, or a fault. A value that has two possible meanings is a fault.

In a file that `bankctl export`, `watch` or `history` wrote, the payments are the transfers that moved money. They keep
their ids and accounts.

Limits: a file has at most FILE_BYTES_MAX. It is held in memory, which takes about 600 bytes for each row.
"""

import json
import re
from collections.abc import Callable, Collection, Iterator, Sequence
from typing import Final, TypeVar

import attrs

from bankctl.batch.csv_file import column_names, csv_records, find_header
from bankctl.batch.json_file import json_records
from bankctl.batch.layout import Cells, Layout, tidy, to_key
from bankctl.batch.payment import COLUMNS, PAYMENTS, RECORDED, REQUIRED, Payment, Typed, fault_of
from bankctl.batch.reading import Reading
from bankctl.money import parse_amount
from bankd.client.core.transfers import columns_of
from bankd.core.columns import BY_NAME, NO_VALUES, OPTIONAL, Column, Kind
from bankd.core.ledger.validation import rows_well_formed
from bankd.textfile import MARKS, NotText, decode
from bankd.types import BALANCE_MAX, OPENING_ACCOUNT, TransferStatus

T = TypeVar("T")

FILE_BYTES_MAX: Final = 512 * 1024 * 1024  # ten million payments
RECORDED_COLUMNS_MIN: Final = 4  # of those that only records have: so many are in no file of payments
_JSON_RECORD: Final = re.compile(
    r'"(?:status"\s*:\s*"COMMITTED_|change"\s*:\s*"(?:account opened|transfer|reversal)")', re.IGNORECASE
)
_JSON_KEY: Final = re.compile(r'[{,]\s*"([^"]*)"\s*:')
CHECKED_ROWS: Final = 8192  # in one step
WRITE_AGAIN: Final = "write the file again with bankctl export, and keep all columns"
_OUTCOMES: Final = [status.name for status in TransferStatus if status is not TransferStatus.UNKNOWN]


@attrs.frozen
class Fault:
    line: int
    sentence: str


class BatchInvalid(Exception):
    """The file cannot be sent. Nothing has happened yet."""

    def __init__(self, faults: list[Fault]) -> None:
        super().__init__(f"{len(faults)} faults")
        self.faults = faults


def read_batch(
    content: bytes, file_format: str, *, code_page: str | None = None, ignored: Collection[str] = ()
) -> list[Payment]:
    """Return all payments of the file.

    `code_page` is the encoding of a file that is not Unicode. `ignored` names the columns to skip.

    Raises:
      BatchInvalid: with every fault that was found.
    """
    return read_content(content, code_page, lambda text: read_text(text, file_format, ignored), is_ascii)


def read_content(
    content: bytes, code_page: str | None, read: Callable[[str], list[T]], is_ascii: Callable[[T], bool]
) -> list[T]:
    """Decode the file, and return the rows that `read` finds in it. Raises BatchInvalid.

    A file in an unknown encoding is accepted if `is_ascii` is true for all its rows.
    """
    try:
        return read(decode(content, code_page))
    except NotText as error:
        hint = "save it as UTF-8, or name its encoding, as in --encoding cp1252"
        unreadable = BatchInvalid([Fault(error.line, f"column {error.column}: {error} ({hint})")])
    try:  # what those bytes mean does not matter where they stand in a title or in a column to pass over
        rows = read(content.decode("cp1252", errors="replace"))
    except BatchInvalid:
        raise unreadable from None
    if not all(map(is_ascii, rows)):
        raise unreadable
    return rows


def ignored_options(
    content: bytes, file_format: str, layout: Layout, code_page: str | None, ignored: Collection[str]
) -> Iterator[str]:
    """Yield a sentence for each part of --encoding and --ignore that had no effect on a file that was read."""
    if code_page and content.startswith(tuple(mark for mark, _ in MARKS)):
        yield "--encoding is ignored: the file begins with a byte order mark, which names its encoding"
    if not ignored:
        return
    try:
        text = decode(content, code_page)
    except NotText:
        text = content.decode("cp1252", errors="replace")  # as in `read_content`
    keys = find_header(text, layout).keys if file_format == "csv" else [*map(to_key, set(_JSON_KEY.findall(text)))]
    for name in ignored:
        if name in layout.required:
            yield f"--ignore {name} has no effect: {layout.item} needs this column"
        elif name not in keys:
            yield f"--ignore {name} has no effect: the file has no such column"


def read_text(text: str, file_format: str, ignored: Collection[str]) -> list[Payment]:
    """Raises BatchInvalid."""
    is_csv = file_format == "csv"
    records = csv_records if is_csv else json_records
    is_recorded = has_records(text, is_csv=is_csv)
    deciding = (*REQUIRED, "tx_id", "status") if is_recorded else (*REQUIRED, "tx_id")
    if needed := next((name for name in ignored if name in deciding), None):
        advice = "leave it out of --ignore; to pay otherwise, write another file"
        raise BatchInvalid([Fault(1, f"{needed}: decides what is paid, so it cannot be ignored ({advice})")])
    layout, reading = RECORDED if is_recorded else PAYMENTS, Reading(is_csv, is_exact=is_recorded)
    former = reading.former(text)
    ignored_texts = {name for name in BY_NAME if name in ignored}
    payments: list[Payment] = []
    faults: list[Fault] = []
    for line, cells in records(text, layout, ignored):
        try:
            if isinstance(cells, ValueError):
                raise cells
            if is_recorded:
                if not has_moved_money(cells):
                    continue
                cells = cells[: len(COLUMNS)]
            if ignored_texts:
                cells = [None if name in ignored_texts else cell for name, cell in zip(COLUMNS, cells, strict=True)]
            payment = to_payment(len(payments) + 1, line, cells, reading)
            payments.append(with_former(payment, cells, former) if former else payment)
        except ValueError as error:
            faults.append(Fault(line, str(error)))
    faults += check(payments)
    if faults:
        raise BatchInvalid(sorted(faults, key=lambda fault: fault.line))
    return payments


def has_records(text: str, *, is_csv: bool) -> bool:
    """Whether the file has what the ledger recorded, also if a line was put above it or columns were removed.

    Files of payments can have a `status` too, with other words in it.
    """
    if not is_csv:
        return _JSON_RECORD.search(text) is not None
    found = set(column_names(text, RECORDED)).intersection(RECORDED.columns[len(COLUMNS) :])
    return (
        len(found) >= RECORDED_COLUMNS_MIN
        or ("status" in found and "COMMITTED_" in text)
        or ("change" in found and "account opened" in text)
    )


def has_moved_money(cells: Cells) -> bool:
    """Return whether this row of `RECORDED` is a payment between two accounts.

    Raises ValueError if the row has no status or no id.
    """
    if cells[0] == OPENING_ACCOUNT:
        return False
    tx_id, status = cells[len(REQUIRED)], cells[len(COLUMNS)]
    if status not in _OUTCOMES:
        raise ValueError(f"status: {status or ''!r} does not say whether money moved ({WRITE_AGAIN})")
    if not tx_id:
        raise ValueError(f"tx_id: is missing, and each recorded transfer has one ({WRITE_AGAIN})")
    return status == TransferStatus.COMMITTED_OK.name


def is_ascii(payment: Payment) -> bool:
    typed = payment.typed or payment
    return all(map(str.isascii, (typed.source, typed.target, typed.tx_id, *map(str, payment.optional.values()))))


def to_payment(number: int, line: int, cells: Cells, reading: Reading) -> Payment:
    """Raises ValueError: a cell has another type, or is not what its column says."""
    written_id = "" if cells[3] is None else cells[3]  # 0 and false are not "no id"
    source, target, tx_id = to_text("from", cells[0]), to_text("to", cells[1]), to_text("tx_id", written_id)
    meant = (reading.account(source), reading.account(target), reading.value(tx_id))
    if reading.is_exact:  # its accounts have no second meaning
        source, target = meant[:2]
    typed = None if meant == (source, target, tx_id) else Typed(source, target, tx_id)
    optional = {
        column.name: value
        for column, cell in zip(OPTIONAL, cells[4:], strict=True)
        if cell is not None and (value := to_value(column, cell, reading))
    }
    amount = csv_amount(cells[2]) if reading.is_csv else json_amount(cells[2])
    return Payment(number, line, *meant[:2], amount, meant[2], typed, optional or NO_VALUES, reading.is_exact)


def with_former(payment: Payment, cells: Cells, reading: Reading) -> Payment:
    """Return the payment with its former reading, if that differs."""
    is_tidy = tidy(payment.source) == payment.source and tidy(payment.target) == payment.target
    if is_tidy and "'" not in "".join(map(str, cells)):  # most rows are done here, without being read twice
        return payment
    try:
        former = to_payment(payment.number, payment.line, cells, reading)
    except ValueError:  # the file was refused, so nothing of it is on record
        return payment
    return payment if former == payment else attrs.evolve(payment, former=former)


def to_value(column: Column, cell: object, reading: Reading) -> str | int:
    """Return the value in a cell of an optional column. A number may be written as text, as in our own JSON."""
    if column.kind is not Kind.NUMBER:
        return reading.value(to_text(column.name, cell))
    if not re.fullmatch("[0-9]{0,19}", digits := tidy(str(cell))):
        raise ValueError(f"{column.name}: must be a whole number from 0 to {column.limit}, not {json.dumps(cell)}")
    return int(digits or 0)


def to_text(column: str, cell: object) -> str:
    if not isinstance(cell, str):
        raise ValueError(f"{column}: must be text, not {json.dumps(cell)}")
    return cell


def csv_amount(cell: object) -> int:
    assert isinstance(cell, str), "CSV cells are text"
    try:
        return parse_amount(tidy(cell))
    except ValueError as error:
        raise ValueError(f"amount: {error}") from None


def json_amount(cell: object) -> int:
    """Return an amount in minor units. It may be a JSON number, or a text, as 64-bit numbers often are."""
    amount = int(cell) if isinstance(cell, str) and cell.isascii() and cell.isdigit() and len(cell) <= 19 else cell
    if not isinstance(amount, int) or isinstance(amount, bool):
        shown = json.dumps(cell)
        raise ValueError(f"amount: must be a whole number of minor units (1250 for 12.50), not {shown}")
    if not 1 <= amount <= BALANCE_MAX:
        raise ValueError(f"amount: must be 1 to {BALANCE_MAX} minor units")
    return amount


def check(payments: Sequence[Payment]) -> Iterator[Fault]:
    """Yield a fault for each payment that the ledger would not accept, and for each id that names two payments."""
    for begin in range(0, len(payments), CHECKED_ROWS):
        rows = payments[begin : begin + CHECKED_ROWS]
        ids, sources = [row.tx_id or "none" for row in rows], [row.source for row in rows]
        others = zip(*[(row.target, row.amount, row.optional) for row in rows], strict=True)
        columns = columns_of(ids, sources, *others)
        if not rows_well_formed(columns):  # fast, and says no more
            yield from (Fault(row.line, sentence) for row in rows if (sentence := fault_of(row)))
    written = [payment.tx_id for payment in payments if payment.tx_id]
    if len(set(written)) < len(written):
        first_with_id: dict[str, Payment] = {}
        for payment in payments:
            if payment.tx_id and (first := first_with_id.setdefault(payment.tx_id, payment)) is not payment:
                place = f"payment {first.number}" if first.line == payment.line else f"line {first.line}"
                yield Fault(
                    payment.line,
                    f"tx_id: {payment.tx_id!r} is already the id of {place}, and each transfer needs its own",
                )

"""Read a file of accounts to open: every row is checked before the first is sent. Pure.

It has the forms of a file of payments (`reader`), with the columns `account` and, if wanted, `initial_balance`.

The id of the request that opens an account follows from the row: from the account and its balance. So the same row
opens the account once, in whatever file it stands, and a later run learns when that was.

An opening balance cannot be changed later. So an empty cell is a fault where other rows have a balance, and so is a row
with the total.

A file that `bankctl account list` wrote has the column `created_index`. Its accounts are taken exactly as they are.
"""

import re
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from functools import partial
from hashlib import sha256
from typing import Final

import attrs

from bankctl.batch.csv_file import column_names, csv_records
from bankctl.batch.json_file import json_records
from bankctl.batch.layout import Cells, Layout, tidy
from bankctl.batch.reader import BatchInvalid, Fault, read_content, to_text
from bankctl.batch.reading import Reading
from bankctl.money import parse_money
from bankd.core.ledger.validation import validate_account_id
from bankd.types import BALANCE_MAX

ACCOUNTS: Final = Layout(
    ("account", "initial_balance"),
    ("account",),
    "initial_balance",
    "an account",
    "call the column with the opening balances initial_balance",
)
_TOTAL: Final = re.compile(r"(?:grand |sub)?(?:totals?|sum|summe|gesamt|somme|suma|totaal|totale)\b.*", re.IGNORECASE)
LISTING: Final = attrs.evolve(ACCOUNTS, columns=(*ACCOUNTS.columns, "created_at"))
LISTED: Final = "created_index"
_JSON_LISTED: Final = re.compile(rf'"{LISTED}"\s*:')
HASH_DIGITS: Final = 32  # 128 bits: no two rows meet


@attrs.frozen
class NewAccount:
    line: int
    account: str
    initial_balance: int
    has_balance: bool  # the row says what it is
    former: str = ""  # the account of the former reading (`reading`), if that is another one

    @property
    def request_id(self) -> str:
        row = f"{self.account}\0{self.initial_balance}"
        return f"import-{sha256(row.encode()).hexdigest()[:HASH_DIGITS]}"


def read_accounts(
    content: bytes, file_format: str, *, code_page: str | None = None, ignored: Collection[str] = ()
) -> list[NewAccount]:
    """All accounts of the file. Raises BatchInvalid: with every fault that was found."""
    read = partial(_read_text, file_format=file_format, ignored=ignored)
    return read_content(content, code_page, read, lambda row: row.account.isascii())


def _read_text(text: str, file_format: str, ignored: Collection[str]) -> list[NewAccount]:
    is_csv = file_format == "csv"
    records = csv_records if is_csv else json_records
    reading = Reading(is_csv, is_exact=_is_listing(text, is_csv=is_csv))
    former = reading.former(text)
    rows: list[NewAccount] = []
    faults: list[Fault] = []
    ends_with_account = False  # the last row says when it was opened, so it is no total, whatever its name
    for line, cells in records(text, LISTING if reading.is_exact else ACCOUNTS, ignored):
        try:
            if isinstance(cells, ValueError):
                raise cells
            ends_with_account = any(cells[len(ACCOUNTS.columns) :])
            if ACCOUNTS.money in ignored:  # a column that is known is read otherwise
                cells = (cells[0], None)
            rows.append(_new_account(line, cells, reading, former))
        except ValueError as error:
            faults.append(Fault(line, str(error)))
    faults += (*_repeated(rows), *_missing_balances(rows), *(() if ends_with_account else _total(rows)))
    if faults:
        raise BatchInvalid(sorted(faults, key=lambda fault: fault.line))
    # If two rows had one name in the former reading, the file was refused, and opened nothing.
    names = Counter(row.former or row.account for row in rows)
    return [attrs.evolve(row, former="") if names[row.former] > 1 else row for row in rows]


def _is_listing(text: str, *, is_csv: bool) -> bool:
    """Return whether `bankctl account list` wrote the file."""
    return LISTED in column_names(text, ACCOUNTS) if is_csv else _JSON_LISTED.search(text) is not None


def _new_account(line: int, cells: Cells, reading: Reading, former: Reading | None) -> NewAccount:
    """Raises ValueError: a cell has another type, or is not what its column says."""
    cell = to_text("account", cells[0])
    account = former_account = reading.account(cell)
    with suppress(ValueError):  # the file was refused then
        former_account = former.account(cell) if former else account
    refusal = validate_account_id(account, system_allowed=False)
    if not account or refusal is not None:
        raise ValueError(f"account: {refusal.message if account and refusal else 'an account is missing'}")
    is_empty = cells[1] is None or cells[1] == ""
    try:
        balance = 0 if is_empty else _csv_balance(cells[1]) if reading.is_csv else _json_balance(cells[1])
    except ValueError as error:
        raise ValueError(f"initial_balance: {error}") from None
    if former_account == account or validate_account_id(former_account, system_allowed=False):
        former_account = ""
    return NewAccount(line, account, balance, not is_empty, former_account)


def _csv_balance(cell: object) -> int:
    return parse_money(tidy(str(cell)))


def _json_balance(cell: object) -> int:
    """Minor units, as a JSON number or as text."""
    balance = int(cell) if isinstance(cell, str) and cell.isascii() and cell.isdigit() and len(cell) <= 19 else cell
    if not isinstance(balance, int) or isinstance(balance, bool) or not 0 <= balance <= BALANCE_MAX:
        raise ValueError(
            f"must be a whole number of minor units (1250 for 12.50) from 0 to {BALANCE_MAX}, not {cell!r}"
        )
    return balance


def _missing_balances(rows: Sequence[NewAccount]) -> Iterator[Fault]:
    if any(row.has_balance for row in rows):
        for row in rows:
            if not row.has_balance:
                yield Fault(
                    row.line, "initial_balance: an amount is missing: write 0.00 to open the account with nothing"
                )


def _total(rows: Sequence[NewAccount]) -> Iterator[Fault]:
    total = sum(row.initial_balance for row in rows)
    if rows and 0 < rows[-1].initial_balance * 2 == total and _TOTAL.fullmatch(rows[-1].account):
        yield Fault(rows[-1].line, f"account: {rows[-1].account!r} is the total of the other rows (delete this row)")


def _repeated(rows: Sequence[NewAccount]) -> Iterator[Fault]:
    lines: dict[str, int] = {}
    for row in rows:
        if (first := lines.setdefault(row.account, row.line)) != row.line:
            yield Fault(row.line, f"account: {row.account!r} is already in line {first}")

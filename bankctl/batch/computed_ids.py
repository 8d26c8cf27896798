"""Compute the ids of rows that have none. `sent_before` decides in which form of the file they are computed.

An id is "batch-", 32 hex digits from all payments of the file, and a number. The same payments have the same ids in any
encoding, with any separators, and in any order of rows or columns. So a file that was cut short is sent again to
continue, and a file that was sent before moves nothing. Two equal rows of one file have two numbers and are two
payments. The ids belong to the file as a whole: with one row changed, all are new. Otherwise an ordinary payment of
another day, in another file, would be taken for this one. To pay the same file again on purpose, the user names a
`run`.

An id prefix is put in front of the whole id. A file that was begun without one keeps its ids, so a caller who gets a
prefix pays nothing twice. The ids under another prefix cannot be guessed, so under a different prefix the file is a new
batch.

The input of the hash must never change, because the ledger stores the ids. It covers:
- Accounts, amounts, written ids, and the HASHED columns. An amount counts as the file has it: CSV in hundredths, JSON
  in minor units. So the ids do not depend on the accounts' currencies, or on whether the accounts exist yet.
- No other column, and no future one. With or without its value dates and labels a file has the same ids, and the ledger
  itself prevents a second payment. So a file can have been sent in at most 15 other forms, one for each set of HASHED
  columns that is left out.
- There is one exception. If these ids are on record with value dates that the file does not have, it is the same
  payments for another day. Then the digits cover the value dates, too.
"""

from collections.abc import Collection, Iterable, Sequence
from hashlib import sha256
from typing import Final

from bankctl.batch.ledger import Records
from bankctl.batch.payment import Payment
from bankctl.batch.transactions import groups_of
from bankd.core.columns import Values
from bankd.types import ID_BYTES_MAX, LEGS_MAX

HASH_DIGITS: Final = 32  # 128 bits, so that collisions are negligible
NAMES_BYTES_MAX: Final = ID_BYTES_MAX - HASH_DIGITS - len(f"batch---99999999#{LEGS_MAX}")  # of the prefix and the run
TEXTS: Final = ("memo", "reference", "reverses")
HASHED: Final = (*TEXTS, "transaction")


class Ids:
    """An id for each payment, whether it needs one or not. The rows of a transaction all have its id.

    The HASHED columns in `without` count as empty. With `dated`, the value dates count. A "place" is the position of a
    row in `payments`.
    """

    def __init__(
        self, payments: Sequence[Payment], run: str | None, *, without: Collection[str] = (), dated: bool = False
    ) -> None:
        self._payments = payments
        groups = () if "transaction" in without else groups_of(payments).values()
        self._transactions = [places for places in groups if len(places) > 1]

        lines = [line_of(row, without, dated=dated) for row in payments]
        self._mark_transactions(lines)
        # The lines are hashed and numbered in sorted order. Otherwise sorting a sheet would pay it again.
        order = self._sorted_places(lines)
        self.digest = digest_of(map(lines.__getitem__, order))
        self._prefix = f"batch-{run}-{self.digest}" if run else f"batch-{self.digest}"
        self._numbers = self._number_rows(order)

        self._first = first_without_id(payments) or 0
        self._first_equal = next((place for place in order if lines[place] == lines[self._first]), 0)

    def _mark_transactions(self, lines: list[str]) -> None:
        """Add a digest of all legs of a transaction to the line of each.

        The ids then depend on which rows belong together, but not on the name in the column `transaction`.
        """
        for places in self._transactions:
            all_legs = digest_of(sorted(lines[place] for place in places))
            for place in places:
                own_values = lines[place].removesuffix("\n")
                lines[place] = f"{own_values}\1{all_legs}\n"

    def _sorted_places(self, lines: Sequence[str]) -> list[int]:
        """Sort the places of the rows by their lines.

        Equal lines are sorted by value date and labels, and equal transactions do not mix. Otherwise two such rows
        could swap their ids when the file is sorted, and the one that was paid would block the other.
        """
        tie_breakers = [row.value_date + row.labels for row in self._payments]
        for places in self._transactions:
            all_legs = digest_of(sorted(lines[place] + tie_breakers[place] for place in places))
            shared = f"{all_legs}{places[0]:020}"
            for place in places:
                tie_breakers[place] = shared
        order = list(range(len(lines)))
        if any(tie_breakers):
            order.sort(key=tie_breakers.__getitem__)
        order.sort(key=lines.__getitem__)  # The sort is stable, so equal lines keep the order from above.
        return order

    def _number_rows(self, order: Sequence[int]) -> list[int]:
        """Return the number of the row at each place. All legs of a transaction get the lowest of their numbers."""
        numbers = [0] * len(order)
        for number, place in enumerate(order, 1):
            numbers[place] = number
        for places in self._transactions:
            lowest = min(numbers[place] for place in places)
            for place in places:
                numbers[place] = lowest
        return numbers

    def begin_with(self, id_prefix: str) -> None:
        self._prefix = id_prefix + self._prefix

    def __getitem__(self, place: int) -> str:
        return f"{self._prefix}-{self._numbers[place]}"

    def of_row(self, place: int) -> str:
        """Return the id under which the ledger records this payment."""
        leg = self._payments[place].leg if self._transactions else 0
        return f"{self[place]}#{leg}" if leg else self[place]

    def of_first(self) -> set[str]:
        """Return the ids that show whether sending of the file has begun. If so, at least one of them is recorded.

        Rows are sent in order, and refusals are recorded, too. So it is enough to look up the first row that needs a
        computed id. But value dates and labels change the numbering of otherwise equal rows. If they were added to the
        file after it was sent, that row had the lowest number of its duplicates, so that id is returned as well.
        """
        return {self.of_row(self._first), self.of_row(self._first_equal)}

    def is_begun(self, ledger: Records) -> bool:
        """Return whether a file was sent under these ids, in whole or in part."""
        return bool(ledger.transfers(self.of_first()))


def line_of(row: Payment, without: Collection[str], *, dated: bool) -> str:
    """Return the line that is hashed for a row. No value contains the separators, which are control characters."""
    texts = texts_of(row.optional, without) if row.optional else ""
    day = f"\2{row.value_date}" if dated else ""
    return f"{row.source}\0{row.target}\0{row.id_amount}\0{row.tx_id}{texts}{day}\n"


def texts_of(optional: Values, without: Collection[str]) -> str:
    """Join the TEXTS of a row. Empty ones at the end are left out, so an empty column changes no id."""
    joined = ""
    for name in TEXTS:
        text = "" if name in without else optional.get(name, "")
        joined += f"\0{text}"
    return joined.rstrip("\0")


def digest_of(lines: Iterable[str]) -> str:
    digest = sha256()
    for line in lines:
        digest.update(line.encode())
    return digest.hexdigest()[:HASH_DIGITS]


def first_without_id(payments: Sequence[Payment]) -> int | None:
    return next((place for place, row in enumerate(payments) if not row.tx_id), None)


def needs_ids(payments: Sequence[Payment]) -> bool:
    return first_without_id(payments) is not None

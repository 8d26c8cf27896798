"""Read the payments of an account in a period, and compare them with the rows of a bank or a processor.

The period and its neighbours are read at one log index.
"""

from collections.abc import Callable, Collection, Iterable, Iterator
from datetime import UTC, date, timedelta, tzinfo
from typing import Final, Literal, Unpack

import attrs

from bankd.base.text.tidy import tidy
from bankd.books.matching import (
    Booking,
    ForeignRow,
    ReconciledItem,
    count_signs,
    explain,
    is_usable,
    to_items,
    usable_references,
)
from bankd.books.reading import Month, PeriodOptions
from bankd.client.toolkit.arguments import money, one_of, text, whole
from bankd.client.toolkit.periods import Period, period_of, time_zone
from bankd.client.toolkit.reads import Client, NodeReads, PaymentReader, read_account, read_statement
from bankd.errors import AccountNotFound, BankError, Code, InvalidArgument, Refusal
from bankd.types import LINEARIZABLE, AtLeast, LogIndex
from bankd.values.json_result import Json, fields_json, json_result

NEIGHBOUR: Final = timedelta(days=31)  # before and after the period; it covers a whole month on each side
FIRST_DAY: Final = date(1970, 1, 2)  # no time of the ledger is earlier, in any zone

GivenRows = Iterable[tuple[str, int] | tuple[str, int, int]]
Rows = GivenRows | Callable[[Collection[str]], GivenRows]


class ReconcileOptions(PeriodOptions, total=False):
    """The keyword arguments of `reconcile`."""

    signs: Literal["same", "opposite", "auto"]


@json_result
@attrs.frozen
class Reconciliation:
    """The result of `reconcile`, as of the log index `index`."""

    items: tuple[ReconciledItem, ...]  # in the order of the rows, and then in that of the ledger
    signs: str  # "same" or "opposite"
    index: int

    @property
    def open(self) -> tuple[ReconciledItem, ...]:
        """The items with a difference. If there are none, the account agrees with the rows."""
        return tuple([item for item in self.items if item.difference])

    def to_dict(self) -> Json:
        """Return the fields ready for JSON."""
        return fields_json(self)


@attrs.frozen
class Books:
    """The payments of one account as of one log index."""

    client: Client
    account: str
    zone: tzinfo
    by: Literal["time", "value-date"]
    index: int
    timeout_s: float | None

    async def bookings(self, since: int | date, until: int | date | None) -> list[Booking]:
        mode = AtLeast(LogIndex(self.index))
        try:
            statement = await read_statement(
                self.client,
                self.account,
                since=since,
                until=until,
                timezone=self.zone,
                by=self.by,
                at_index=None if self.by == "time" else self.index,
                read=mode,
                timeout_s=self.timeout_s,
            )
        except AccountNotFound:  # The account was opened after these days.
            return []
        paid = [
            (line, line.transfer)
            for line in statement.lines
            if line.amount and line.transfer is not None and line.transfer.index <= self.index
        ]
        node = NodeReads(self.client, mode, lambda: self.timeout_s)
        reader = PaymentReader(node, [row for _, row in paid], with_originals=False)
        await reader.read_rows([row.reverses for _, row in paid if row.reverses])
        originals = [reader.rows.get(row.reverses, row) for _, row in paid]
        await reader.read([row for row in originals if not row.reference and (row.hold or row.named_hold or row.legs)])
        references = [tidy(reader.reference_of(row)) for row in originals]
        return [
            Booking(row.tx_id, original.tx_id, reference, line.day, line.amount, tidy(row.reference))
            for (line, row), original, reference in zip(paid, originals, references, strict=True)
        ]

    async def before(self, span: Period) -> list[Booking]:
        since = max(span.first_day - NEIGHBOUR, FIRST_DAY)
        return await self.bookings(since, span.since_ns) if since < span.first_day else []

    async def after(self, span: Period) -> list[Booking]:
        end_ns = span.until_ns
        return [] if end_ns is None else await self.bookings(end_ns, span.day_of(end_ns) + NEIGHBOUR)


async def read_reconciliation(
    client: Client, account: str, given: Rows, month: Month, **options: Unpack[ReconcileOptions]
) -> Reconciliation:
    if unknown := options.keys() - ReconcileOptions.__annotations__.keys():
        raise TypeError(f"reconcile has no argument {min(unknown)!r}")
    signs = one_of("signs", options.get("signs", "same"), ("same", "opposite", "auto"))
    books = await _open_books(client, account, options)
    span = period_of(month, options.get("since"), options.get("until"), books.zone, "reconcile")
    bookings = await books.bookings(span.since_ns, span.until_ns)
    if callable(given):
        given = given(set(filter(is_usable, {name for one in bookings for name in (one.reference, one.own_reference)})))
    rows = [*_checked(given)]
    in_file = usable_references(rows)
    items = to_items(rows, bookings, in_file)
    signs = _find_signs(account, items) if signs == "auto" else signs
    for item in items:
        item.sign = -1 if signs == "opposite" else 1
    if unexplained := [item for item in items if item.reference in in_file and item.difference]:
        explain(unexplained, await books.before(span), await books.after(span), in_file)
    return Reconciliation(tuple(items), signs, books.index)


async def _open_books(client: Client, account: str, options: ReconcileOptions) -> Books:
    timeout_s, at_index = options.get("timeout_s"), options.get("at_index")
    found = await read_account(client, account, read=options.get("read") or LINEARIZABLE, timeout_s=timeout_s)
    index = found.index if at_index is None else whole("at_index", at_index)
    if index < 1:
        raise ValueError(f"at_index must be a log index, which is 1 or more, not {index}")
    if index > found.index:
        message = f"the log has not reached index {index}: it ends at {found.index}"
        raise BankError(Refusal(Code.OUT_OF_RANGE, "NOT_APPLIED", message))
    zone = time_zone(options.get("timezone", UTC))
    return Books(client, found.account, zone, options.get("by", "value-date"), index, timeout_s)


def _checked(given: GivenRows) -> Iterator[ForeignRow]:
    for number, row in enumerate(given, 1):
        if not isinstance(row, tuple | list) or len(row) not in (2, 3):
            raise TypeError(f"row {number} must be a reference and an amount, such as ('ch_1', 80_00)")
        reference = tidy(text(f"the reference of row {number}", "" if row[0] is None else row[0]))
        yield ForeignRow(reference, money(f"the amount of row {number}", row[1]), row[2] if len(row) == 3 else number)


def _find_signs(account: str, items: Iterable[ReconciledItem]) -> str:
    same, opposite = count_signs(items)
    if same == opposite != 0:
        message = f"as many references have the signs of {account} as the opposite ones"
        raise InvalidArgument(Refusal(Code.INVALID_ARGUMENT, "SIGNS_UNCLEAR", message))
    return "opposite" if opposite > same else "same"

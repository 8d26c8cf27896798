"""`watch`: every change of the bank as it comes."""

from collections.abc import Iterator
from itertools import islice
from typing import Final

import attrs

from bankctl.command_context import HISTORY_S, CommandContext
from bankctl.outcomes import STATUS, optional_columns, outcome, row_of
from bankctl.printing.columns import EXACT_TEXT, INT, MONEY, TEXT, TIME, WORD, Column, Row, to_the_millisecond
from bankctl.printing.output import Format, Listing
from bankd.client import Change, ChangesPage
from bankd.errors import BankError, Exit
from bankd.types import OPENING_ACCOUNT, ReadMode
from bankd.units import format_money

CHANGES: Final = (
    Column("position", WORD),
    Column("time", TIME),
    Column("change", WORD),
    Column("tx_id", EXACT_TEXT, "TX ID"),
    Column("from", EXACT_TEXT),
    Column("to", EXACT_TEXT),
    Column("amount", MONEY),
    Column("status", STATUS),
    Column("balance", MONEY),  # of the account, after the change
    *optional_columns(EXACT_TEXT),
    Column("index", INT),
    Column("available", MONEY),
    Column("missing", TEXT),  # accounts that did not exist, with commas between
    *optional_columns(EXACT_TEXT, later=True),
)


def watch(
    context: CommandContext, *, account: str | None, after: str | None, limit: int | None, read: ReadMode
) -> Exit:
    printer = context.printer
    seen = after or ""

    def shown() -> Iterator[Row]:
        nonlocal seen
        for page in pages(context, account, after, read):
            for change in page.changes:
                words = outcome(change.transfer, change.transfer.missing) if change.transfer else None
                yield {**row_of_change(change, account), "words": words}
                seen = change.position
            seen = page.position
            printer.flush()

    one_by_one = {Format.JSON: Format.JSONL, Format.TABLE: Format.TEXT}  # the others need the end of the list
    printer = attrs.evolve(printer, format=one_by_one.get(printer.format, printer.format))
    try:
        printer.listing(Listing("changes", CHANGES, islice(shown(), limit), line_of))
    except KeyboardInterrupt:  # the usual way to end it, so no error
        printer.flush()
        printer.note(f"to continue from here, add --after {seen}" if seen else "nothing was shown")
        return Exit.INTERRUPTED
    return Exit.OK


def pages(context: CommandContext, account: str | None, after: str | None, read: ReadMode) -> Iterator[ChangesPage]:
    """Yield page after page, and say once why none comes. Raises CommandFailed: the time of the command is over."""
    told = ""

    def tell(error: BankError) -> None:
        nonlocal told
        if str(error) != told:
            context.printer.note(f"no node answers: {error} (trying again)")
        told = str(error)

    bank, left_s = context.bank, context.left_s()
    timeout_s = min(left_s or HISTORY_S, HISTORY_S)
    for page in bank.watch_pages(
        account, after=after, read=read, timeout_s=timeout_s, duration_s=left_s, on_error=tell
    ):
        told = ""
        yield page
    raise context.out_of_time()


def row_of_change(change: Change, asked: str | None) -> Row:
    """`asked`: the account that was asked for, if only its changes were. Then the row has its balance."""
    if change.transfer is not None:
        kind = "reversal" if change.transfer.reverses else "transfer"
        return {**row_of(change.transfer), "change": kind, "position": change.position}
    account = change.account
    assert account is not None, "a change is one of the two"
    return {
        "position": change.position,
        "time": account.created_ns,
        "change": "account opened",
        "from": OPENING_ACCOUNT,
        "to": account.account,
        "amount": account.initial_balance,
        "balance": None if asked is None else account.initial_balance,
        "index": account.created_index,
    }


def line_of(row: Row) -> str:
    """`words` is the outcome with its cause."""
    amount, at = format_money(int(str(row["amount"]))), to_the_millisecond(int(str(row["time"])))
    if row["change"] == "account opened":
        return f"{at}  {row['to']} opened with {amount}  position {row['position']}"
    balance = "" if row["balance"] is None else f"  balance {format_money(int(str(row['balance'])))}"
    return (
        f"{at}  {row['from']} -> {row['to']}  {amount}  {row['words']}{balance}  id {row['tx_id']}  "
        f"position {row['position']}"
    )

"""`account create`, `account show`, `account list`, `balance`."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from bankctl.command_context import PAGE_ROWS, CommandContext, Stopwatch
from bankctl.errors import usage
from bankctl.periods import nanoseconds
from bankctl.printing.columns import INT, MONEY, TEXT, TIME, Column, Row, how_old, to_the_millisecond
from bankctl.printing.output import Listing, Record
from bankd.client import Account
from bankd.client.results import read_name, rfc3339
from bankd.errors import BankError, Exit
from bankd.types import AtLeast, Linearizable, ReadMode
from bankd.units import format_money

if TYPE_CHECKING:
    from datetime import datetime, tzinfo

MIXED_MOMENTS: Final = (
    "the balances are not of one moment, and may not add up to 0: the bank changed meanwhile, "
    "and the node runs an older program (upgrade it, or list them while nothing is paid)"
)

LISTED: Final = (
    Column("account", TEXT),
    Column("balance", MONEY),
    Column("initial_balance", MONEY, "OPENED WITH"),
    Column("created_at", TIME),
    Column("created_index", INT),
)
SHOWN: Final = (*LISTED, Column("index", INT))
BALANCE: Final = (
    Column("account", TEXT),
    Column("balance", MONEY),
    Column("index", INT),
    Column("read", TEXT),
    Column("age_ms", INT),
    Column("after_index", INT, in_table=False),  # of a balance in the past: what counts ends with this index
    Column("before", TIME, in_table=False),  # or right before this time
)


def create(context: CommandContext, *, account: str, initial: int) -> Exit:
    request_id = context.bank.make_tx_id()
    stopwatch = Stopwatch()
    ask = f"bankctl account show {account}"
    with context.writing(f"opening {account}", ask=ask, metadata={"account": account, "client_tx_id": request_id}):
        made = context.bank.create_account(
            account, initial_balance=initial, request_id=request_id, timeout_s=context.left_s()
        )
    text = f"{made.account}  {format_money(made.balance)}   opened   index {made.index}   {stopwatch}"
    context.conclude(Record(SHOWN, row_of(made), text))
    return Exit.OK


def show(context: CommandContext, *, account: str, read: ReadMode) -> Exit:
    found = context.bank.get_account(account, read=read, timeout_s=context.left_s())
    opened = f"opened with {format_money(found.initial_balance)} at {rfc3339(found.created_ns)}"
    text = f"{found.account}  {format_money(found.balance)}   {opened}   index {found.index}"
    context.printer.record(Record(SHOWN, row_of(found), text))
    return Exit.OK


def list_all(context: CommandContext, *, after: str, limit: int | None, system: bool, read: ReadMode) -> Exit:
    """List the accounts as they were when the first page was read."""
    context.printer.listing(Listing("accounts", LISTED, pages(context, after, limit, system, read)))
    return Exit.OK


def pages(context: CommandContext, after: str, limit: int | None, system: bool, read: ReadMode) -> Iterator[Row]:
    left, index, is_one_moment = limit, None, True
    while left is None or left > 0:
        rows = PAGE_ROWS if left is None else min(left, PAGE_ROWS)
        try:
            page = context.bank.list_accounts(
                after=after, limit=rows, system=system, read=read, timeout_s=context.left_s(), at_index=index
            )
        except BankError as error:
            if index is None or error.reason != "PROGRAM_TOO_OLD":
                raise
            context.printer.warn(MIXED_MOMENTS)
            index, is_one_moment = None, False
            continue
        yield from map(row_of, page.accounts)
        if not page.next_after:
            return
        after, index = page.next_after, page.index if is_one_moment else None
        left = None if left is None else left - len(page.accounts)


def balance(
    context: CommandContext,
    *,
    account: str,
    read: ReadMode,
    at: "datetime | None",
    at_index: int | None,
    timezone: "tzinfo",
) -> Exit:
    if at is not None and at_index is not None:
        raise usage("--at and --at-index name two balances", "give one of them")
    before_ns = nanoseconds("--at", at, timezone)
    bank = context.bank
    stopwatch = Stopwatch()
    if at is None and at_index is None:
        found = bank.get_balance(account, read=read, timeout_s=context.left_s())
    else:
        found = bank.get_balance_at(account, time=before_ns, index=at_index, read=read, timeout_s=context.left_s())
    name = read_name(found.read)
    age_ms = None if isinstance(found.read, Linearizable | AtLeast) else found.age_ms
    row: Row = {"account": account, "balance": found.balance, "index": found.index, "read": name, "age_ms": age_ms}
    row = {**row, "after_index": at_index, "before": before_ns}
    how = name if age_ms is None else f"{name} ({how_old(age_ms)})"
    index = f"index {found.index}"
    if at_index is not None:
        index = f"after index {at_index}, read at {index}"
    elif before_ns is not None:
        index = f"before {to_the_millisecond(before_ns)}, read at {index}"
    text = f"{account}  {format_money(found.balance)}   {index}  {how}  {stopwatch}"
    context.printer.record(Record(BALANCE, row, text))
    if before_ns is not None and found.provisional:
        context.printer.warn(
            f"{to_the_millisecond(before_ns)} is in the future: this is the balance now, and it may change"
        )
    return Exit.OK


def row_of(account: Account) -> Row:
    return {
        "account": account.account,
        "balance": account.balance,
        "initial_balance": account.initial_balance,
        "created_at": account.created_ns or None,
        "created_index": account.created_index or None,
        "index": account.index,
    }

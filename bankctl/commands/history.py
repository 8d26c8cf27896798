"""`history` and `statement`: the recorded transfers of an account, or of all."""

import time
from collections.abc import Iterator
from datetime import datetime, tzinfo
from itertools import chain, islice
from typing import Final, Unpack

from bankctl.command_context import HISTORY_S, PAGE_ROWS, CommandContext
from bankctl.errors import CommandFailed, Failure, usage
from bankctl.outcomes import STATUS, WORDS, optional_columns, row_of
from bankctl.periods import next_month, period
from bankctl.printing.columns import EXACT_TEXT, INT, MONEY, TEXT, TIME, Column, Row, to_the_millisecond
from bankctl.printing.output import Listing, Record
from bankd.client import Account, Transfer, TransfersPage
from bankd.client.bank_operations import Conditions
from bankd.errors import Code, Exit
from bankd.types import ReadMode, TransferStatus

HISTORY: Final = (
    Column("time", TIME),
    Column("tx_id", EXACT_TEXT, "TX ID", aside=True),
    Column("from", EXACT_TEXT),
    Column("to", EXACT_TEXT),
    Column("amount", MONEY),
    Column("status", STATUS),
    Column("balance", MONEY),  # of the account, after the transfer
    *optional_columns(EXACT_TEXT, aside=True),
    Column("index", INT, aside=True),
    Column("available", MONEY, in_table=False),
    Column("missing", TEXT, in_table=False),  # accounts that did not exist, with commas between
    *optional_columns(EXACT_TEXT, later=True, aside=True),
)
STATEMENT: Final = (
    Column("account", EXACT_TEXT, in_table=False),
    Column("time", TIME),
    Column("entry", TEXT),
    Column("other_account", EXACT_TEXT, "FROM OR TO"),
    Column("amount", MONEY),  # less than 0: the account paid
    Column("balance", MONEY),
    Column("tx_id", EXACT_TEXT, "TX ID", aside=True),
    Column("memo", EXACT_TEXT, aside=True),
    Column("reference", EXACT_TEXT, aside=True),
    Column("reverses", EXACT_TEXT, in_table=False),
    Column("index", INT, in_table=False),
    *optional_columns(EXACT_TEXT, later=True, aside=True),
)
PERIOD: Final = (Column("account", EXACT_TEXT), Column("since", TIME), Column("until", TIME))


def history(
    context: CommandContext,
    *,
    account: str | None,
    since: datetime | None,
    until: datetime | None,
    timezone: tzinfo,
    status: str | None,
    text: str,
    newest_first: bool,
    limit: int | None,
    read: ReadMode,
) -> Exit:
    since_ns, until_ns = period(since, until, timezone)
    found = pages(
        context,
        account,
        since=since_ns,
        until=until_ns,
        statuses=[one for one, word in WORDS.items() if status_word(word) == status],
        text=text,
        newest_first=newest_first,
        read=read,
    )
    transfers = chain.from_iterable(page.transfers for page in found)
    context.printer.listing(Listing("transfers", HISTORY, map(row_of, islice(transfers, limit))))
    return Exit.OK


def pages(context: CommandContext, account: str | None, **conditions: Unpack[Conditions]) -> Iterator[TransfersPage]:
    """All pages of a history, each within what is left of --timeout."""
    token, is_first = "", True
    while token or is_first:
        page = context.bank.list_transfers(
            account, limit=PAGE_ROWS, page_token=token, timeout_s=context.left_s() or HISTORY_S, **conditions
        )
        yield page
        token, is_first = page.next_page_token, False


def status_word(text: str) -> str:
    """The word for `--status`: `refused: insufficient funds` is `insufficient-funds`."""
    return text.removeprefix("refused: ").replace(" ", "-")


def statement(
    context: CommandContext,
    *,
    account: str,
    month: datetime | None,
    since: datetime | None,
    until: datetime | None,
    timezone: tzinfo,
    read: ReadMode,
) -> Exit:
    if month is None and since is None:
        raise usage("a statement needs its period", "add --month 2026-11, or --since and perhaps --until")
    if month is not None and (since or until):
        flag = "--since" if since else "--until"
        raise usage(f"--month and {flag} name two periods", "give --since and --until, or --month alone")
    first, last = (since, until) if month is None else (month, next_month(month))
    since_ns, until_ns = period(first, last, timezone)
    found = context.bank.get_account(account, read=read, timeout_s=context.left_s())
    if until_ns is not None and found.created_ns >= until_ns:
        message = f"account {account} was opened on {to_the_millisecond(found.created_ns)}, after this period"
        raise CommandFailed(Failure(Exit.NOT_FOUND, Code.NOT_FOUND, "ACCOUNT_NOT_FOUND", message))
    whole: Row = {"account": account, "since": since_ns, "until": until_ns}
    end = "now" if until_ns is None else to_the_millisecond(until_ns)
    zone = "" if str(timezone) == "UTC" else f" (the period of {timezone}; all times are UTC)"
    head = Record(PERIOD, whole, f"{account}, from {to_the_millisecond(since_ns)} to {end}{zone}")
    rows = lines(context, found, since_ns, until_ns, read)
    context.printer.listing(Listing("lines", STATEMENT, rows, head=head))
    if until_ns is not None and until_ns > time.time_ns():
        context.printer.warn("this period is not over, and more transfers may follow")
    return Exit.OK


def lines(
    context: CommandContext, account: Account, since_ns: int, until_ns: int | None, read: ReadMode
) -> Iterator[Row]:
    """The opening balance, all that changed it, and the closing balance."""
    name, ok = account.account, (TransferStatus.COMMITTED_OK,)
    found = pages(context, name, since=since_ns, until=until_ns, statuses=ok, read=read)
    first = next(found)
    yield {"account": name, "time": since_ns, "entry": "opening balance", "balance": first.balance or 0}
    balance = first.balance
    if balance is None:
        balance = account.initial_balance
        opened: Row = {"time": account.created_ns, "entry": "account opened", "index": account.created_index}
        yield {**opened, "account": name, "amount": balance, "balance": balance}
    for transfer in chain.from_iterable(page.transfers for page in chain([first], found)):
        yield line_of(name, transfer)
        balance = transfer.balance or 0
    end: Row = {"time": until_ns, "entry": "closing balance", "index": first.index}
    yield {**end, "account": name, "balance": balance}


def line_of(account: str, transfer: Transfer) -> Row:
    pays = transfer.source == account
    return {
        **row_of(transfer),
        "entry": "reversal" if transfer.reverses else "transfer",
        "account": account,
        "other_account": transfer.target if pays else transfer.source,
        "amount": -transfer.amount if pays else transfer.amount,
    }

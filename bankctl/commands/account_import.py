"""`account import`: open the accounts of a file, one result line each.

All rows are checked first. Sending the same file again opens nothing twice, because the id of a request follows from
its row.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final

import attrs

from bankctl.batch.account_file import ACCOUNTS, NewAccount, read_accounts
from bankctl.batch.reader import BatchInvalid, ignored_options
from bankctl.batch.tally import CONTINUES_AFTER, IN_DOUBT, NOT_SENT, Tally, error_words
from bankctl.command_context import LOOK_UP_S, CommandContext
from bankctl.commands.batch import form_of, read_file, refuse_file
from bankctl.errors import OutOfTime, exit_code
from bankctl.load_generator import for_each, run_tasks
from bankctl.printing.columns import INT, MONEY, TEXT, YES_NO, Column, Row
from bankctl.printing.output import Listing
from bankd.client import Account, BankClient
from bankd.errors import AccountExists, AccountNotFound, BankError, Exit, OutcomeUnknown, Unavailable
from bankd.units import format_money

GO_ON: Final = "run the same command again: no account is opened twice"

COLUMNS: Final = (
    Column("row", INT),
    Column("account", TEXT),
    Column("initial_balance", MONEY),
    Column("status", TEXT),
    Column("index", INT),
    Column("repeated", YES_NO),  # this row opened it before, and nothing changed now; absent: it did not
    Column("error", TEXT),
)
Outcome = Account | BankError


def import_accounts(
    context: CommandContext, *, file: str, format: str | None, encoding: str | None, ignore: tuple[str, ...]
) -> Exit:
    content = read_file(context, file)
    try:
        accounts = read_accounts(content, form_of(file, format), code_page=encoding, ignored=ignore)
    except BatchInvalid as error:
        raise refuse_file(context, file, error) from None
    for sentence in ignored_options(content, form_of(file, format), ACCOUNTS, encoding, ignore):
        context.printer.warn(sentence)
    tally = Tally(context, file, len(accounts), GO_ON)
    context.printer.listing(Listing("rows", COLUMNS, results(context, accounts, tally), line_of))
    return tally.finish()


def results(context: CommandContext, accounts: Sequence[NewAccount], tally: Tally) -> Iterator[Row]:
    """Open the accounts, and yield a result for each, in order."""
    last_index = context.last_index() if accounts else 0
    for start, chunk in tally.chunks(accounts):
        outcomes = open_chunk(context, tally, chunk)
        rows = [row_of(start + place + 1, row, outcomes[place], last_index) for place, row in enumerate(chunk)]
        errors = [outcome if isinstance(outcome, BankError) else None for outcome in outcomes]
        tally.add([(str(row["status"]), error) for row, error in zip(rows, errors, strict=True)])
        for row, shown in zip(chunk, rows, strict=True):
            if shown["account"] != row.account:
                context.printer.warn(f"an earlier bankctl has opened {row.account!r} as {row.former!r}")
        yield from rows


def open_chunk(context: CommandContext, tally: Tally, chunk: Sequence[NewAccount]) -> list[Outcome]:
    outcomes: list[Outcome] = [Unavailable(NOT_SENT)] * len(chunk)
    if tally.may_send:
        tally.sending(len(chunk))
        try:
            run_tasks(lambda: open_side_by_side(context, chunk, outcomes))
        except KeyboardInterrupt:
            tally.is_interrupted = True
    return outcomes


async def open_side_by_side(context: CommandContext, chunk: Sequence[NewAccount], outcomes: list[Outcome]) -> None:
    """Fill in `outcomes`. After a failure of the cluster no further row begins: each would wait as long again."""
    has_failed = False

    async def open_one(place: int) -> None:
        nonlocal has_failed
        if has_failed:
            return
        try:
            timeout_s = context.left_s() or LOOK_UP_S
            outcomes[place] = OutcomeUnknown(IN_DOUBT)
            outcomes[place] = await open_account(bank, chunk[place], timeout_s)
        except OutOfTime:
            has_failed = True
        except BankError as error:
            outcomes[place] = error
            has_failed |= exit_code(error) not in CONTINUES_AFTER

    async with context.make_client(BankClient) as bank:
        await for_each(range(len(chunk)), open_one)


async def open_account(bank: BankClient, row: NewAccount, timeout_s: float) -> Account:
    """Open the account, unless this row opened one before under its former name: its money would exist twice.

    Raises BankError.
    """

    async def create(row: NewAccount) -> Account:
        return await bank.create_account(
            row.account, initial_balance=row.initial_balance, request_id=row.request_id, timeout_s=timeout_s
        )

    if row.former:
        with suppress(AccountNotFound, AccountExists):
            # The account exists, so the request opens nothing. Its answer shows whether it was this request that did.
            if (await bank.get_account(row.former, timeout_s=timeout_s)).initial_balance == row.initial_balance:
                return await create(attrs.evolve(row, account=row.former))
    return await create(row)


def row_of(number: int, row: NewAccount, outcome: Outcome, last_index: int) -> Row:
    known: Row = {"row": number, "account": row.account, "initial_balance": row.initial_balance}
    if isinstance(outcome, AccountExists):
        return {**known, "status": "exists already, and was opened in another way", "error": outcome.reason}
    if isinstance(outcome, BankError):
        error = None if outcome.reason == NOT_SENT.reason else outcome.reason
        return {**known, "status": error_words(outcome.reason), "error": error}
    # The index shows a repeat also where the answer does not: from a node of 0.1.0, and after a lost answer.
    is_repeated = outcome.repeated or outcome.index <= last_index
    status = "already opened" if is_repeated else "opened"
    return {
        **known,
        "account": outcome.account,
        "status": status,
        "index": outcome.index,
        "repeated": is_repeated or None,
    }


def line_of(row: Row) -> str:
    index = f"  index {row['index']}" if row.get("index") else ""
    return f"{row['row']}  {row['account']}  {format_money(int(str(row['initial_balance'])))}  {row['status']}{index}"

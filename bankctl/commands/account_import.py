"""`account import`: open the accounts of a file, one result line each.

All rows are checked first. Sending the same file again opens nothing twice, because the id of a request follows from its row.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final

from bankctl.batch.account_file import NewAccount, read_accounts
from bankctl.batch.reader import BatchInvalid
from bankctl.batch.sender import CONTINUES_AFTER, SEVERITY
from bankctl.columns import INT, MONEY, TEXT, YES_NO, Column, Row
from bankctl.command_context import LOOK_UP_S, CommandContext
from bankctl.commands.batch import complain, form_of, invalid, read_file
from bankctl.errors import CommandFailed, exit_code, interrupted
from bankctl.output import Listing
from bankd.client import Account
from bankd.errors import AccountExists, BankError, Exit
from bankd.units import format_money

CHUNK_ROWS: Final = 1000  # opened side by side, then printed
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
Outcome = Account | BankError | None  # None: it was not sent


def import_accounts(
    context: CommandContext, *, file: str, format: str | None, encoding: str | None, ignore: tuple[str, ...]
) -> Exit:
    content = read_file(context, file)
    try:
        accounts = read_accounts(content, form_of(file, format), code_page=encoding, ignored=ignore)
    except BatchInvalid as error:
        complain(context, file, error)
        raise CommandFailed(invalid(file, error)) from None
    opening = Opening(context, accounts)
    context.printer.listing(Listing("rows", COLUMNS, opening.results(), line_of))
    context.printer.flush()
    context.printer.note(opening.summary())
    if opening.is_interrupted:
        raise interrupted("some accounts may not be open yet", GO_ON, {"file": file})
    return opening.worst


class Opening:
    """Opens accounts and gives a result for each, in order. The fields hold once all are given."""

    def __init__(self, context: CommandContext, accounts: Sequence[NewAccount]) -> None:
        self.worst = Exit.OK
        self.is_interrupted = False
        self._context = context
        self._accounts = accounts
        self._counts: Counter[str] = Counter()
        self._progress = context.printer.progress(len(accounts))

    def results(self) -> Iterator[Row]:
        last_index = self._context.last_index() if self._accounts else 0
        for start in range(0, len(self._accounts), CHUNK_ROWS):
            chunk = self._accounts[start : start + CHUNK_ROWS]
            self._progress.show()
            outcomes = self._open(chunk)
            self._progress.advance(len(chunk))
            self._progress.hide()
            for number, (account, outcome) in enumerate(zip(chunk, outcomes, strict=True), start + 1):
                yield self._row_of(number, account, outcome, last_index)
            self._context.printer.flush()  # what is done must be printed before the next chunk may fail

    def _open(self, chunk: Sequence[NewAccount]) -> list[Outcome]:
        outcomes: list[Outcome] = [None] * len(chunk)
        if self.is_interrupted or self.worst not in CONTINUES_AFTER:
            return outcomes
        try:
            self._open_side_by_side(chunk, outcomes)
        except KeyboardInterrupt:
            self.is_interrupted = True
        except BaseExceptionGroup as group:  # Ctrl-C in the middle of a task
            if not group.subgroup(KeyboardInterrupt):
                raise
            self.is_interrupted = True
        return outcomes

    def _open_side_by_side(self, chunk: Sequence[NewAccount], outcomes: list[Outcome]) -> None:
        import trio

        from bankctl.load_generator import for_each
        from bankd.client import BankClient

        timeout_s = self._context.left_s() or LOOK_UP_S

        async def open_all() -> None:
            async with self._context.make_client(BankClient) as bank:

                async def open_one(place: int) -> None:
                    row = chunk[place]
                    try:
                        outcomes[place] = await bank.create_account(
                            row.account,
                            initial_balance=row.initial_balance,
                            request_id=row.request_id,
                            timeout_s=timeout_s,
                        )
                    except BankError as error:
                        outcomes[place] = error

                await for_each(range(len(chunk)), open_one)

        trio.run(open_all)

    def _row_of(self, number: int, row: NewAccount, outcome: Outcome, last_index: int) -> Row:
        # The index shows a repeat also where the answer does not: from a node of 0.1.0, and after a lost answer.
        is_repeated = isinstance(outcome, Account) and (outcome.repeated or outcome.index <= last_index)
        if isinstance(outcome, Account):
            status = "already opened" if is_repeated else "opened"
        elif isinstance(outcome, AccountExists):
            status = "exists already, and was opened in another way"
        else:
            status = "not sent" if outcome is None else outcome.reason.lower().replace("_", " ")
        if isinstance(outcome, BankError):
            self.worst = max(self.worst, exit_code(outcome), key=SEVERITY.index)
        self._counts[status] += 1
        return {
            "row": number,
            "account": row.account,
            "initial_balance": row.initial_balance,
            "status": status,
            "index": outcome.index if isinstance(outcome, Account) else None,
            "repeated": is_repeated or None,
            "error": outcome.reason if isinstance(outcome, BankError) else None,
        }

    def summary(self) -> str:
        parts = ", ".join(f"{count} {word}" for word, count in self._counts.items())
        again = "" if self.worst in CONTINUES_AFTER else f" ({GO_ON})"
        return f"{len(self._accounts)} rows: {parts or 'nothing to do'}{again}"


def line_of(row: Row) -> str:
    index = f"  index {row['index']}" if row["index"] else ""
    return f"{row['row']}  {row['account']}  {format_money(int(str(row['initial_balance'])))}  {row['status']}{index}"

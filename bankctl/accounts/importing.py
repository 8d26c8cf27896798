"""`account import`: open the accounts of a file, one result line each.

All rows are checked first, and their opening balances are compared with the user's total. Sending the same file again
opens nothing twice, because the id of a request follows from its row.

If the file has currencies or settings, the accounts that exist are compared with it, and never changed.

A row with both an opening balance and settings needs two writes (`has_two_writes`): one opens the account, and an
update then gives it the settings. A row with settings but no balance needs only one `open` leg (`is_leg`).
"""

import time
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Final

import attrs

from bankctl.batch.account_file import NewAccount, read_accounts
from bankctl.batch.account_lists import ACCOUNTS, SETTINGS
from bankctl.batch.account_sender import DrySender, Opening, Outcome, send, transaction_of
from bankctl.batch.control_total import Summand, ask_for_totals, mismatches, to_compare
from bankctl.batch.doubtful_rows import check_accounts
from bankctl.batch.dry_run import AsOf, choose_index, head_of, warn_of
from bankctl.batch.former_ids import refuse_former_names
from bankctl.batch.guard.checks import refusal
from bankctl.batch.tally import CHUNK_ROWS, NOT_SENT, Tally, error_words
from bankctl.errors import OutOfTime
from bankctl.ledger.currencies import Currencies
from bankctl.ledger.lookups import Lookups
from bankctl.printing.columns import CURRENCY, INT, MONEY, TEXT, YES_NO, Column, Row, currency_values, money_in
from bankctl.printing.output import Listing
from bankctl.session.command_context import LOOK_UP_S, CommandContext
from bankctl.tables.layout import FileInvalid
from bankctl.tables.loading import FileFlags, read_source, refuse_file
from bankd.base.text.units import format_money
from bankd.errors import AccountExists, BankError, Code, Exit, NotAllowed, Refusal
from bankd.types import LINEARIZABLE, OPENING_ACCOUNT

RESUME_HINT: Final = "run the same command again: no account is opened twice"
OTHER_TOKEN: Final = "import the file with a token that may: no account is opened twice"
EXISTS: Final = "ACCOUNT_EXISTS"
OTHER_SETTINGS: Final = Refusal(Code.ALREADY_EXISTS, EXISTS, "the account has other settings now")
DENIED: Final = Refusal(
    Code.PERMISSION_DENIED,
    "PERMISSION_DENIED",
    "this caller may not give the accounts these settings; nothing was sent",
)

COLUMNS: Final = (
    Column("row", INT),
    Column("account", TEXT),
    Column("initial_balance", MONEY),
    Column("status", TEXT),
    Column("index", INT),
    Column("repeated", YES_NO),  # true if an earlier run of this row opened the account, and otherwise absent
    Column("error", TEXT),
    *CURRENCY,
    Column("differs", TEXT, rare=True),  # the columns in which the account that exists has other values, with commas
)


def import_file(context: CommandContext, file: str, flags: FileFlags, total: str | None, *, dry_run: bool) -> Exit:
    """Check all rows, open their accounts, and print the outcomes."""
    source = read_source(context, file, ACCOUNTS, flags)
    ledger = Lookups(context)
    read = partial(read_accounts, currencies=ledger.currencies)
    try:
        accounts = read(source)
        refuse_former_names(context, accounts, source, read)
        check_accounts(accounts, source, ledger, context.printer.warn)
    except FileInvalid as error:
        raise refuse_file(context, file, error) from None
    for sentence in source.ignored_options(ACCOUNTS):
        context.printer.warn(sentence)
    del source  # Free the file's content, which may be large.
    check_total(context, accounts, total, ledger, dry_run=dry_run)
    warn_of_expired_credit(context, accounts)
    if id_prefix := context.id_prefix:
        accounts = [attrs.evolve(row, id_prefix=id_prefix) for row in accounts]
    # The tally counts the outcomes, shows the progress, and decides when to stop sending and how to exit.
    tally = Tally(context, file, len(accounts), "this was a dry run" if dry_run else RESUME_HINT)
    as_of = choose_index(context, LINEARIZABLE) if dry_run else None  # the log index that a dry run reads at
    run = Import(context, accounts, tally, as_of)
    head = None if as_of is None else head_of(as_of)
    context.printer.listing(Listing("rows", COLUMNS, run.results(), line_of, head, is_wide=bool(run.compared)))
    if as_of is not None and run.dry is not None:
        warn_of(context, as_of, run.dry.index, is_denied=run.dry.is_denied)
    code = tally.finish()
    if dry_run and (opening_sum := sum(row.initial_balance for row in accounts)):
        default = ledger.currencies()[0]
        context.printer.note(f"opening balances: {format_money(opening_sum, default.exponent, default.code)}")
    return code


def check_total(
    context: CommandContext, accounts: Sequence[NewAccount], total: str | None, ledger: Lookups, *, dry_run: bool
) -> None:
    """Raise CommandFailed unless the opening balances add up to --expect-total. Raises BankError, too.

    The rows of existing accounts count, so that an interrupted import continues with the same total.
    """
    funded = [row for row in accounts if row.initial_balance]
    if total is not None:
        totals = to_compare([total])
    else:
        totals = to_compare(ask_for_totals(context)) if funded and not dry_run else ()
    if not totals:
        return
    currencies = ledger.currencies()  # Only the first, which is the default one, has opening balances.
    rows = [Summand(row.line, row.initial_balance, currencies[0]) for row in funded]
    if differences := [*mismatches(rows, totals, currencies)]:
        raise refusal("NOT_AS_EXPECTED", "; ".join(differences), "check the file")


def warn_of_expired_credit(context: CommandContext, accounts: Sequence[NewAccount]) -> None:
    """Warn that expired credit is spendable during the import.

    Suppose a row has a balance of 10.00, and a `spend_until` that has passed. No single write can set both, so the
    money can be spent between the write that opens the account and the update.
    """
    now_ns = time.time_ns()
    if ended := [row.account for row in accounts if row.has_two_writes and row.settings.spend_until <= now_ns]:
        others = f" and {len(ended) - 1} more" if len(ended) > 1 else ""
        context.printer.warn(
            f"the ended credit of {ended[0]!r}{others} can be spent until the import has finished, because an account "
            "gets its opening balance before its spend_until (keep other callers away until then)"
        )


def lacks_permission(error: BankError | None) -> bool:
    """Return whether the caller's role forbids a write. The bank's error then names no cause."""
    return error is not None and error.reason == DENIED.reason and not error.metadata


def why_denied(rows: Sequence[NewAccount]) -> str:
    if any(row.initial_balance for row in rows):
        return f"this caller may not give opening balances, which needs the account {OPENING_ACCOUNT}"
    return "this caller may not open these accounts"


class Import:
    """Opens the accounts, and gives a result for each, in order. With `as_of`, it is a dry run."""

    def __init__(
        self, context: CommandContext, accounts: Sequence[NewAccount], tally: Tally, as_of: AsOf | None
    ) -> None:
        self.dry = None if as_of is None else DrySender(context, as_of.index)
        # `compared` lists the columns in which existing accounts are compared with their rows. A setting that no row
        # states is not compared.
        column_sets = {row.settings.stated for row in accounts}  # `stated` has the columns that a row fills in.
        stated = {name for names in column_sets for name in names}
        self.compared = ["currency", *(name for name in SETTINGS if name in stated)] if stated else []
        self._context = context
        self._accounts = accounts
        self._tally = tally
        self._last_index = 0  # the last log index before the first row was sent
        self._differences: dict[str, tuple[str, ...]] = {}  # for existing accounts, the columns that differ
        # Accounts whose row needs a second write for its settings, but which exist and were already updated.
        # That write is skipped for them, so that it cannot overwrite a later change.
        self._updated: set[str] = set()

    def results(self) -> Iterator[Row]:
        """Send the accounts chunk by chunk, and yield a row of output for each."""
        if self._accounts:
            self._prepare()
        for start, chunk in self._tally.chunks(self._accounts):
            # An `Opening` holds a row and whether its account may be updated. `_open` stores the outcomes in it.
            openings = [Opening(row, row.account not in self._updated) for row in chunk]
            self._open(openings)
            described = [self._describe(opening) for opening in openings]
            if denied := [row for row, (_, error) in zip(chunk, described, strict=True) if lacks_permission(error)]:
                self._tally.resume_hint = f"{why_denied(denied)}; {OTHER_TOKEN}"
            self._tally.add([(str(output["status"]), error) for output, error in described])
            for number, (row, (output, error)) in enumerate(zip(chunk, described, strict=True), start + 1):
                reason = None if error is None or error.reason == NOT_SENT.reason else error.reason
                currency = currency_values(row.settings.currency.code, row.settings.currency.exponent)
                yield {**output, "row": number, "initial_balance": row.initial_balance, "error": reason, **currency}

    def _prepare(self) -> None:
        """Read the last log index, and compare the existing accounts with their rows. Raises BankError."""
        self._last_index = self._context.last_index() if self.dry is None else self.dry.index
        if self.dry is None:
            self._check_settings_allowed()
        rows = {row.account: row for row in self._accounts} if self.compared else {}
        if not rows:
            return
        currencies = Currencies(self._context)
        for account in Lookups(self._context).existing(rows, self._last_index):
            row = rows[account.account]
            settings = row.settings
            if account.currency and not settings.currency.code:  # The default currency has got a code.
                settings = attrs.evolve(settings, currency=currencies.named(""))
            if differences := settings.differences(account, self.compared):
                self._differences[row.account] = differences
            if account.updated_index and row.has_two_writes:
                self._updated.add(row.account)

    def _check_settings_allowed(self) -> None:
        """Try the writes that carry settings in a dry run, before any account is opened.

        Raises BankError if a missing permission would leave accounts open, but without their settings.
        """
        rows = [row for row in self._accounts if row.has_two_writes]
        if not rows:
            # An `open` leg opens the account with its settings or not at all, so it is enough to try one such row.
            rows = [row for row in self._accounts if row.is_leg][:1]
        for start in range(0, len(rows), CHUNK_ROWS):
            requests = map(transaction_of, rows[start : start + CHUNK_ROWS])
            if self._context.bank.dry_run(requests, timeout_s=self._context.at_most_s(LOOK_UP_S)).denied:
                raise NotAllowed(DENIED)

    def _open(self, openings: Sequence[Opening]) -> None:
        if self.dry is not None:
            try:
                self.dry.send(openings)
            except NotAllowed as error:  # A tenant may try only what it may send.
                if not lacks_permission(error):
                    raise
                message = why_denied([opening.row for opening in openings])
                raise NotAllowed(attrs.evolve(DENIED, message=message)) from None
        elif self._tally.may_send:
            self._tally.sending(len(openings))
            try:
                send(self._context, openings)
            except OutOfTime:
                pass  # Each opening keeps its outcome so far, and is reported with it.
            except KeyboardInterrupt:
                self._tally.is_interrupted = True

    def _describe(self, opening: Opening) -> tuple[Row, BankError | None]:
        """Return the output values for the outcome of a row, and its error, or None if it succeeded."""
        outcome = opening.outcome  # of the write that opens the account
        update = opening.update  # the outcome of the second write, or None if none was due
        name = opening.row.account
        differs = ",".join(self._differences.get(name, ())) or None
        if isinstance(outcome, BankError):
            if outcome.reason != EXISTS:
                return {"account": name, "status": self._refused(outcome)}, outcome
            # A retry of this row would have succeeded. So a request with another id has opened the account.
            how = " with other settings" if differs else ", and was opened in another way"
            return {"account": name, "status": f"exists already{how}", "differs": differs}, outcome
        is_repeated = self._is_repeated(outcome)
        output: Row = {
            "account": name,
            "index": outcome.index if is_repeated or self.dry is None else None,  # A predicted write has no index.
        }
        if isinstance(update, BankError):
            status = self._would(f"opened without its settings: {error_words(update.reason)}")
            return {**output, "status": status}, update
        if not is_repeated:
            return {**output, "status": self._would("opened")}, None
        # An earlier run has opened the account. If it stopped between the two writes, this run has made the second.
        if update is not None and not self._is_repeated(update):
            return {**output, "status": self._would("given its settings")}, None
        if differs:
            status = "already opened but changed since"
            return {**output, "status": status, "repeated": True, "differs": differs}, AccountExists(OTHER_SETTINGS)
        return {**output, "status": "already opened", "repeated": True}, None

    def _refused(self, error: BankError) -> str:
        return error_words(error.reason) if self.dry is None else f"would be refused: {error_words(error.reason)}"

    def _would(self, words: str) -> str:
        return words if self.dry is None else f"would be {words}"

    def _is_repeated(self, outcome: Outcome) -> bool:
        """Return whether an earlier run made this write."""
        # `repeated` may be unset for a repeat after a lost response. So check the index, too.
        return not isinstance(outcome, BankError) and (outcome.repeated or outcome.index <= self._last_index)


def line_of(row: Row) -> str:
    differs = f" ({str(row['differs']).replace(',', ', ')})" if row.get("differs") else ""
    index = f"  index {row['index']}" if row.get("index") else ""
    balance = money_in(int(str(row["initial_balance"])), row)
    return f"{row['row']}  {row['account']}  {balance}  {row['status']}{differs}{index}"

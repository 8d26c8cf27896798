"""`account create`, `account show`, `account list`, `currency list`, `balance`."""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from itertools import chain
from typing import TYPE_CHECKING, Final

import attrs

from bankctl.command_context import LOOK_UP_S, PAGE_ROWS, CommandContext, Stopwatch
from bankctl.commands.legs import read_balances
from bankctl.currencies import Currencies
from bankctl.errors import CommandFailed, usage
from bankctl.lookups import Lookups
from bankctl.outcomes import LOOK_S, money_of, named_values
from bankctl.periods import nanoseconds
from bankctl.printing.columns import (
    BOUND,
    CURRENCY,
    INT,
    MONEY,
    SMALL_INT,
    TEXT,
    TIME,
    USER_LABELS,
    WORD,
    YES_NO,
    Column,
    Row,
    currency_values,
    how_old,
    money_in,
    to_the_millisecond,
)
from bankctl.printing.output import Listing, Record
from bankctl.rows import needs_wide
from bankd.client import Account, AccountsPage
from bankd.client.results import read_name, rfc3339
from bankd.errors import BankError, Exit
from bankd.types import NO_CEILING, AccountState, AtLeast, Linearizable, ReadMode

if TYPE_CHECKING:
    from datetime import datetime, tzinfo

MIXED_MOMENTS: Final = (
    "the balances are not of one moment, and may not add up to 0: the bank changed meanwhile, "
    "and the node runs an older program (upgrade it, or list them while nothing is paid)"
)
LATER_SETTINGS: Final = "the settings of some accounts changed while they were listed, and are newer than the balances"

FIRST_COLUMNS: Final = (
    Column("account", TEXT),
    Column("balance", MONEY),
    Column("initial_balance", MONEY, "OPENED WITH"),
    Column("created_at", TIME),
    Column("created_index", INT),
)
SETTINGS: Final = (  # only those that differ from the defaults have a value
    Column("floor", BOUND, rare=True),
    Column("available", MONEY, aside=True, rare=True),  # the balance above a floor that is not 0
    Column("ceiling", BOUND, aside=True, rare=True),
    Column("state", WORD, rare=True),
    Column("labels", USER_LABELS, aside=True, rare=True),
)
LATER_COLUMNS: Final = (*CURRENCY, *SETTINGS, Column("updated_index", INT, in_table=False, rare=True))
LISTED: Final = (*FIRST_COLUMNS, *LATER_COLUMNS)
SHOWN: Final = (*FIRST_COLUMNS, Column("index", INT), *LATER_COLUMNS)
SUMS: Final = (
    Column("currency", WORD, in_table=False),
    Column("exponent", SMALL_INT, in_table=False),
    Column("balance", MONEY),
    Column("accounts", INT),
    Column("index", INT),
)
CURRENCIES: Final = (Column("code", WORD), Column("exponent", SMALL_INT), Column("is_default", YES_NO, "DEFAULT"))
BALANCE: Final = (
    Column("account", TEXT),
    Column("balance", MONEY),
    Column("index", INT),
    Column("read", TEXT),
    Column("age_ms", INT),
    Column("after_index", INT, in_table=False),  # of a balance in the past: what counts ends with this index
    Column("before", TIME, in_table=False),  # or right before this time
    *CURRENCY,
)


def create(
    context: CommandContext,
    *,
    account: str,
    initial: int,
    currency: str | None,
    floor: str | None,
    ceiling: str | None,
    state: str | None,
    label: Mapping[str, str],
) -> Exit:
    if initial and (currency or floor or ceiling or state or label):
        hint = "leave out --initial, and transfer the money from an account with --floor none"
        raise usage("an account that is opened with a currency or settings begins with the balance 0", hint)
    bounds, _ = read_balances(
        {"floor": floor, "ceiling": ceiling},
        lambda: Currencies(context).named(currency or ""),
        command="account create",
    )
    request_id = context.bank.make_tx_id()
    stopwatch = Stopwatch()
    ask = f"bankctl account show {account}"
    with context.writing(f"opening {account}", ask=ask, metadata={"account": account, "client_tx_id": request_id}):
        made = context.bank.create_account(
            account,
            initial_balance=initial,
            request_id=request_id,
            timeout_s=context.left_s(),
            currency=currency or "",
            floor=bounds.get("floor"),
            ceiling=bounds.get("ceiling"),
            state=state,
            labels=label,
        )
    when = f"index {made.index}   {stopwatch}"
    context.conclude(record_of(with_code(context, made), "opened", when))
    return Exit.OK


def with_code(context: CommandContext, made: Account) -> Account:
    """Add the code of the default currency, which the answer to an opening lacks. The account is open either way."""
    if not made.currency:
        with suppress(BankError, CommandFailed):
            for found in Lookups(context, limit_s=LOOK_S).settings([made.account], at_least=made.index):
                return attrs.evolve(made, currency=found.currency)
    return made


def show(context: CommandContext, *, account: str, read: ReadMode) -> Exit:
    found = context.bank.get_account(account, read=read, timeout_s=context.left_s())
    opened = f"opened with {money_of(found, found.initial_balance)} at {rfc3339(found.created_ns)}"
    context.printer.record(record_of(found, opened, f"index {found.index}"))
    return Exit.OK


def record_of(account: Account, *words: str) -> Record:
    """Return an account as a result. As text, its settings are in a second line, unless all are the defaults."""
    row = row_of(account)
    first = "   ".join([f"{account.account}  {money_of(account, account.balance)}", *words])
    settings = "   ".join(named_values(SETTINGS, row))
    return Record(SHOWN, row, f"{first}\n  {settings}" if settings else first)


@attrs.frozen
class Selection:
    """Which accounts are listed or added up."""

    prefix: str
    labels: Mapping[str, str]
    system: bool


def list_all(
    context: CommandContext,
    *,
    after: str,
    limit: int | None,
    prefix: str | None,
    label: Mapping[str, str],
    system: bool,
    sum: bool,
    wide: bool,
    read: ReadMode,
) -> Exit:
    """List the accounts as they were when the first page was read."""
    if not all(label.values()):
        raise usage("--label needs a value, because no account has an empty label", "write it as tier=gold")
    selection = Selection(prefix or "", label, system)
    if sum:
        if after or limit:
            raise usage("--sum adds up all accounts with the prefix and the labels", "leave out --after and --limit")
        return add_up(context, selection, read)
    found = pages(context, after, limit, selection, read)
    first = next(found)
    is_wide = wide or needs_wide(context, LISTED, map(row_of, first.accounts), more=first.more)
    accounts = chain.from_iterable(page.accounts for page in chain([first], found))
    context.printer.listing(Listing("accounts", LISTED, map(row_of, accounts), is_wide=is_wide))
    return Exit.OK


def pages(
    context: CommandContext, after: str, limit: int | None, selection: Selection, read: ReadMode
) -> Iterator[AccountsPage]:
    left, index, is_one_moment, has_later_settings = limit, None, True, False
    while left is None or left > 0:
        rows = PAGE_ROWS if left is None else min(left, PAGE_ROWS)
        try:
            page = context.bank.list_accounts(
                after=after,
                limit=rows,
                read=read,
                timeout_s=context.left_s(),
                at_index=index,
                **attrs.asdict(selection),
            )
        except BankError as error:
            if index is None or error.reason != "PROGRAM_TOO_OLD":
                raise
            context.printer.warn(MIXED_MOMENTS)
            index, is_one_moment = None, False
            continue
        if index is not None and not has_later_settings and any(one.updated_index > index for one in page.accounts):
            has_later_settings = True
            context.printer.warn(LATER_SETTINGS)
        yield page
        if not page.next_after:
            return
        after, index = page.next_after, page.index if is_one_moment else None
        left = None if left is None else left - len(page.accounts)


def add_up(context: CommandContext, selection: Selection, read: ReadMode) -> Exit:
    found = context.bank.sum_balances(read=read, timeout_s=context.left_s() or LOOK_UP_S, **attrs.asdict(selection))
    rows: list[Row] = [
        {
            "currency": one.currency.code,
            "exponent": one.currency.exponent,
            "balance": one.balance,
            "accounts": one.accounts,
            "index": found.index,
        }
        for one in found.sums
    ]

    def line_of(row: Row) -> str:
        accounts = f"{row['accounts']} {'account' if row['accounts'] == 1 else 'accounts'}"
        return f"{money_in(int(str(row['balance'])), row)}   {accounts}   index {found.index}"

    context.printer.listing(Listing("sums", SUMS, rows, line_of))
    if not rows:
        context.printer.note(f"no account matches at index {found.index}")
    return Exit.OK


def list_currencies(context: CommandContext, *, read: ReadMode) -> Exit:
    found = context.bank.list_currencies(read=read, timeout_s=context.left_s())
    rows: list[Row] = [{**attrs.asdict(currency), "code": currency.code or None} for currency in found]
    context.printer.listing(Listing("currencies", CURRENCIES, rows))
    return Exit.OK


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
    row = {**row, "after_index": at_index, "before": before_ns, **currency_values(found.currency, found.exponent)}
    how = name if age_ms is None else f"{name} ({how_old(age_ms)})"
    index = f"index {found.index}"
    if at_index is not None:
        index = f"after index {at_index}, read at {index}"
    elif before_ns is not None:
        index = f"before {to_the_millisecond(before_ns)}, read at {index}"
    text = f"{account}  {money_in(found.balance, row)}   {index}  {how}  {stopwatch}"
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
        **currency_values(account.currency, account.exponent),
        "floor": account.floor or None,
        "available": account.available if account.floor else None,
        "ceiling": None if account.ceiling == NO_CEILING else account.ceiling,
        "state": None if account.state is AccountState.OPEN else account.state.value,
        "labels": tuple(account.labels.items()) or None,
        "updated_index": account.updated_index or None,
    }

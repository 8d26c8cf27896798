"""The commands `account create`, `account show` and `balance`.

`account_list` shares the output columns, and the classes for a point in the past.
"""

from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final, Literal

import attrs

from bankctl.commands.books.period import check_whole_days
from bankctl.commands.payments.legs import read_balances, read_end, read_limits
from bankctl.errors import CommandFailed, opened_later, usage
from bankctl.ledger.causes import LOOK_S
from bankctl.ledger.currencies import Currencies
from bankctl.ledger.lookups import Lookups
from bankctl.ledger.outcomes import named_values
from bankctl.ledger.rows import SPEND_UNTIL, money_of
from bankctl.parsing.limits import LimitChanges
from bankctl.parsing.periods import nanoseconds
from bankctl.printing.columns import (
    BOUND,
    CURRENCY,
    INT,
    MONEY,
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
from bankctl.printing.limits import USES, use_text
from bankctl.printing.output import Record
from bankctl.session.command_context import CommandContext, Stopwatch
from bankd.base.text.times import local_time, rfc3339
from bankd.client import Account, Balance, BalanceSum
from bankd.client.toolkit.answers import late_openings_warning, read_name
from bankd.client.toolkit.periods import Period
from bankd.errors import AccountNotFound, BankError, Exit
from bankd.types import NO_CEILING, TIME_NS_MAX, AccountState, AtLeast, Linearizable, ReadMode

if TYPE_CHECKING:
    from datetime import datetime, tzinfo

FIRST_COLUMNS: Final = (
    Column("account", TEXT),
    Column("balance", MONEY),
    Column("initial_balance", MONEY, "OPENED WITH"),
    Column("created_at", TIME),
    Column("created_index", INT),
)
HOLDS: Final = (Column("held", MONEY, rare=True), Column("incoming", MONEY, below_if_narrow=True, rare=True))
# For an account with holds, or with a floor that is not 0.
AVAILABLE: Final = Column("available", MONEY, below_if_narrow=True, rare=True)
SETTINGS: Final = (  # only those that differ from the defaults have a value
    Column("floor", BOUND, rare=True),
    AVAILABLE,
    Column("ceiling", BOUND, below_if_narrow=True, rare=True),
    Column("state", WORD, rare=True),
    Column("labels", USER_LABELS, below_if_narrow=True, rare=True),
)
EXPIRED: Final = Column("expired", YES_NO, rare=True)  # its spend_until has passed; absent: it has not
REPEATED: Final = Column("repeated", YES_NO, rare=True)  # --tx-id has opened the account before
LATER_COLUMNS: Final = (
    *CURRENCY,
    *SETTINGS,
    Column("updated_index", INT, in_table=False, rare=True),
    *HOLDS,
    Column("velocity", USES, below_if_narrow=True, rare=True),
    SPEND_UNTIL,
    EXPIRED,
)
LISTED: Final = (*FIRST_COLUMNS, *LATER_COLUMNS)
SHOWN: Final = (*FIRST_COLUMNS, Column("index", INT), *LATER_COLUMNS)
MOMENT: Final = (  # the fields of `PastMoment`, for a balance in the past
    Column("after_index", INT, in_table=False),
    Column("before", TIME, in_table=False),
)
BY_VALUE_DATE: Final = (Column("by", WORD), Column("timezone", WORD))
BALANCE: Final = (
    Column("account", TEXT),
    Column("balance", MONEY),
    Column("index", INT),
    Column("read", TEXT),
    Column("age_ms", INT),
    *MOMENT,
    *CURRENCY,
    *HOLDS,
    AVAILABLE,
    EXPIRED,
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
    velocity: LimitChanges | None,
    spend_until: "datetime | str | None",
    timezone: "tzinfo",
    label: Mapping[str, str],
    tx_id: str | None,
) -> Exit:
    if initial and (currency or floor or ceiling or state or velocity or spend_until or label):
        hint = "leave out --initial, and transfer the money from an account with --floor none"
        raise usage("an account that is opened with a currency or settings begins with the balance 0", hint)
    find_currency = partial(Currencies(context).named, currency or "")
    # The `read_` functions convert the values of flags for the client. Amounts need the decimals of the currency.
    bounds, _ = read_balances({"floor": floor, "ceiling": ceiling}, find_currency, command="account create")
    limits = read_limits(velocity, (), find_currency, command="account create") if velocity else []
    spend_until_ns = read_end(context, account, spend_until, timezone)
    is_generated_id = tx_id is None
    tx_id = tx_id or context.bank.make_tx_id()
    stopwatch = Stopwatch()
    retry_hint = "run the same command again: an account is opened at most once"
    with context.writing(
        f"opening {account}", resume_hint=retry_hint, metadata={"account": account, "client_tx_id": tx_id}
    ):
        created = context.bank.create_account(
            account,
            initial_balance=initial,
            tx_id=tx_id,
            timeout_s=context.left_s(),
            currency=currency or "",
            floor=bounds.get("floor"),
            ceiling=bounds.get("ceiling"),
            state=state,
            labels=label,
            velocity=limits or None,
            spend_until=spend_until_ns,
        )
    details = context.printer.details(f"index {created.index}", str(stopwatch))
    is_repeated = created.repeated and not is_generated_id  # A retry within this command is no news to the user.
    outcome = "opened earlier, nothing moved now" if is_repeated else "opened"
    record = record_of(with_code(context, created), outcome, *details)
    if is_repeated:
        record = attrs.evolve(record, columns=(*SHOWN, REPEATED), row={**record.row, "repeated": True})
    context.conclude(record)
    return Exit.OK


def with_code(context: CommandContext, created: Account) -> Account:
    """Add the default currency's code, which `create_account` omits. Errors are ignored: the account is open."""
    if not created.currency:
        with suppress(BankError, CommandFailed):
            for found in Lookups(context, limit_s=LOOK_S).settings([created.account], at_least=created.index):
                return attrs.evolve(created, currency=found.currency)
    return created


def show(context: CommandContext, *, account: str, read: ReadMode) -> Exit:
    found = context.bank.get_account(account, read=read, timeout_s=context.left_s())
    opened = f"opened with {money_of(found, found.initial_balance)} at {rfc3339(found.created_ns)}"
    context.printer.record(record_of(found, opened, *context.printer.details(f"index {found.index}")))
    return Exit.OK


def record_of(account: Account, *words: str) -> Record:
    """Return an account as a result. As text, holds and settings have a second line, and each limit another."""
    row = row_of(account)
    first_line = "   ".join([f"{account.account}  {money_of(account, account.balance)}", *words])
    settings = "   ".join(named_values((*HOLDS, *SETTINGS, SPEND_UNTIL, EXPIRED), row))
    limits = [f"velocity {use_text(use, row)}" for use in account.velocity]
    return Record(SHOWN, row, "\n  ".join(filter(None, [first_line, settings, *limits])))


@attrs.frozen
class PastMoment:
    """The point in history that --at-index or --at names: right after a log index, or right before a time in ns."""

    after_index: int | None  # from --at-index
    before: int | None  # from --at, in ns since 1970

    @classmethod
    def of_flags(cls, at: "datetime | None", at_index: int | None, timezone: "tzinfo") -> "PastMoment | None":
        """Return None if neither flag is given. Raises CommandFailed (usage)."""
        if at is not None and at_index is not None:
            raise usage("--at and --at-index name two balances", "give one of them")
        return None if at is None and at_index is None else cls(at_index, nanoseconds("--at", at, timezone))

    @property
    def is_far_end(self) -> bool:
        """Whether --at is a day such as 9999-12-31. `before` is then the last possible time, and not the typed one."""
        return self.before == TIME_NS_MAX

    def future_warning(self, consequence: str) -> str:
        assert self.before is not None, "a log index is never in the future"
        when = "--at" if self.is_far_end else to_the_millisecond(self.before)
        return f"{when} is in the future: {consequence}"

    def __str__(self) -> str:
        if self.is_far_end:
            return "with no end"
        return f"after index {self.after_index}" if self.before is None else f"before {to_the_millisecond(self.before)}"


@attrs.frozen
class DatedMoment(PastMoment):
    """The start of a day, for --by value-date.

    Transfers count if their value date is before that day, unless they were recorded after the log index `after_index`.
    """

    zone: "tzinfo"

    @classmethod
    def of_day(cls, at: "datetime | None", at_index: int | None, timezone: "tzinfo") -> "DatedMoment":
        """Return the start of the day that --at names. Raises CommandFailed (usage)."""
        if (before := nanoseconds("--at", at, timezone)) is None:
            raise usage("--by value-date needs --at", "add the first day that does not count, such as --at 2026-12-01")
        check_whole_days(Period(before, None, timezone), "give --at as a day, such as 2026-12-01")
        return cls(at_index, before, timezone)

    def __str__(self) -> str:
        if self.is_far_end:
            return f"by value date with no end ({self.zone})"
        return f"by value date before {local_time(self.before or 0, self.zone).date()} ({self.zone})"


def balance(
    context: CommandContext,
    *,
    account: str,
    read: ReadMode,
    at: "datetime | None",
    at_index: int | None,
    timezone: "tzinfo",
    available: bool,
    by: Literal["time", "value-date"],
) -> Exit:
    """Print one line. Scripts find the balance at the same place in it, whether or not the account has holds."""
    if available and (at is not None or at_index is not None):
        raise usage("--available works only for the present balance", "leave out --at and --at-index")
    by_value_date = by == "value-date"
    moment = (
        DatedMoment.of_day(at, at_index, timezone) if by_value_date else PastMoment.of_flags(at, at_index, timezone)
    )
    before_ns = None if moment is None else moment.before
    bank = context.bank
    stopwatch = Stopwatch()
    if moment is None:
        found = bank.get_balance(account, read=read, timeout_s=context.left_s())
    else:
        try:
            found = bank.get_balance_at(
                account,
                at=before_ns,
                at_index=at_index,
                by=by,
                timezone=timezone,
                read=read,
                timeout_s=context.left_s(),
            )
        except AccountNotFound as error:
            if by_value_date or before_ns is None:
                raise
            # Distinguish "opened later" from "never opened": this raises if the account does not exist now either.
            bank.get_balance(account, read=read, timeout_s=context.left_s())
            raise opened_later(error) from None
    read_mode = read_name(found.read)
    age_ms = None if isinstance(found.read, Linearizable | AtLeast) else found.age_ms
    row: Row = {"account": account, "balance": found.balance, "index": found.index, "read": read_mode, "age_ms": age_ms}
    row = {**row, "after_index": at_index, "before": before_ns, **currency_values(found.currency, found.exponent)}
    holds = hold_values(found, always=available)
    if holds or found.expired:
        row = {**row, **holds, "available": found.available, "expired": found.expired or None}
    columns = (*BALANCE, *BY_VALUE_DATE) if by_value_date else BALANCE
    if by_value_date:
        row = {**row, "by": by, "timezone": str(timezone)}
    freshness = read_mode if age_ms is None else f"{read_mode} ({how_old(age_ms)})"
    as_of = f"index {found.index}" if moment is None else f"{moment}, read at index {found.index}"
    # On a terminal, `printer.details` is empty without -v. The line must still say if the balance is past or stale.
    caveats = [str(moment or ""), "" if age_ms is None else freshness]
    details = context.printer.details(f"{as_of}  {freshness}  {stopwatch}") or filter(None, caveats)
    balance_text = f"{account}  {money_in(found.balance, row)}"
    hold_texts = named_values((*HOLDS, AVAILABLE, EXPIRED), row)
    context.printer.record(Record(columns, row, "   ".join([balance_text, *details, *hold_texts])))
    if found.late_openings:
        context.printer.warn(late_openings_warning(found.late_openings))
    if moment is not None and found.provisional:
        consequence = "more payments may follow" if by_value_date else "this is the balance now, and it may change"
        context.printer.warn(moment.future_warning(consequence))
    return Exit.OK


def hold_values(found: Account | Balance | BalanceSum, *, always: bool = False) -> Row:
    """Return what open holds reserve from (`held`) and for (`incoming`) an account. Omit two zeros, unless `always`."""
    return {"held": found.held, "incoming": found.incoming} if always or found.held or found.incoming else {}


def row_of(account: Account) -> Row:
    """Return the output values of an account. A setting that has its default is None, and so is not printed."""
    is_plain = not (account.floor or account.held or account.incoming or account.expired)
    return {
        "account": account.account,
        "balance": account.balance,
        "initial_balance": account.initial_balance,
        "created_at": account.created_ns or None,
        "created_index": account.created_index or None,
        "index": account.index,
        **currency_values(account.currency, account.exponent),
        "floor": account.floor or None,
        "available": None if is_plain else account.available,
        "ceiling": None if account.ceiling == NO_CEILING else account.ceiling,
        "state": None if account.state in (AccountState.OPEN, None) else account.state.value,
        "labels": tuple(account.labels.items()) if account.labels else None,
        "updated_index": account.updated_index or None,
        **hold_values(account),
        "velocity": account.velocity or None,
        "spend_until": account.spend_until_ns,
        "expired": account.expired or None,
    }

"""A row of the history in words: what was asked, the outcome, and the cause of a refusal.

A refusal stays recorded, so its text names the cause at that time. An older node does not say which account was
missing. The log shows it: an account that was opened after the transfer did not exist then. Accounts never disappear.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from bankctl.command_context import CommandContext
from bankctl.errors import CommandFailed
from bankctl.lookups import Lookups
from bankctl.printing.columns import CURRENCY, INT, Column, Kind, Row, currency_values, to_cells
from bankctl.rows import SETTINGS, leg_values
from bankd.client import Account, Transfer
from bankd.core import columns
from bankd.core.versions import REVERSALS_SINCE
from bankd.errors import BankError
from bankd.types import (
    BALANCE_MAX,
    CURRENCIES_MAX,
    LABELS_BYTES_MAX,
    LABELS_MAX,
    AccountState,
    LegKind,
    Reason,
    TransferStatus,
)
from bankd.units import format_money

WORDS: Final[Mapping[TransferStatus, str]] = {
    TransferStatus.UNKNOWN: "unknown",
    TransferStatus.COMMITTED_OK: "committed",
    TransferStatus.COMMITTED_INSUFFICIENT_FUNDS: "refused: insufficient funds",
    TransferStatus.COMMITTED_INVALID_ACCOUNT: "refused: invalid account",
    TransferStatus.COMMITTED_LIMIT_EXCEEDED: "refused: limit exceeded",
    TransferStatus.COMMITTED_INVALID_REVERSAL: "refused: invalid reversal",
}


def status_words(status: str, row: Row) -> str:
    """Return the outcome of a row for people. Its reason, if it has one, says more than its status."""
    reason = row.get("reason")
    return refused_words(Reason[str(reason)]) if reason else WORDS[TransferStatus[status]]


def refused_words(reason: Reason) -> str:
    return f"refused: {reason.name.lower().replace('_', ' ')}"


# The names of statuses are for programs: there a refusal, which is recorded too, begins with COMMITTED.
STATUS: Final = Kind(
    json=str, cell=status_words, csv=lambda name, _: name, brief=lambda cell: cell.partition(":")[0], takes_row=True
)

LOOK_S: Final = 1.0  # for each account: the refusal stands, and is printed without the name if this takes longer
# The refusals that the settings of an account can explain.
BY_SETTINGS: Final = (Reason.INSUFFICIENT_FUNDS, Reason.ACCOUNT_CLOSED, Reason.CURRENCY_MISMATCH, Reason.ACCOUNT_FROZEN)


def find_missing(context: CommandContext, answers: Iterable[Transfer]) -> Mapping[str, tuple[str, ...]]:
    """By transfer id, the accounts that did not exist. A transfer that was not refused for this reason is left out."""
    refused = [transfer for transfer in answers if transfer.reason is Reason.INVALID_ACCOUNT]
    known: dict[str, tuple[str, ...]] = {transfer.tx_id: transfer.missing for transfer in refused if transfer.missing}
    refused = [transfer for transfer in refused if not transfer.missing]  # nodes of 0.2.0 and earlier do not name them
    if not refused:
        return known
    names = {name for transfer in refused for name in (transfer.source, transfer.target)}
    last_index = max(transfer.index for transfer in refused)
    try:
        opened_at = Lookups(context, limit_s=LOOK_S).accounts(names, at_least=last_index)
    except (BankError, CommandFailed):
        return known
    return known | {
        transfer.tx_id: missing_at(
            transfer.index, {name: opened_at.get(name) for name in (transfer.source, transfer.target)}
        )
        for transfer in refused
    }


def missing_at(index: int, opened: Mapping[str, int | None]) -> tuple[str, ...]:
    """Return which of two accounts a transfer at `index` did not find. `opened` has the index that opened each.

    Commands of one log entry share its index, so an account of the same entry may have been opened before or after the
    transfer. It was missing if the other account certainly existed.
    """
    missing = [account for account, at in opened.items() if at is None or at > index]
    same_entry = [account for account, at in opened.items() if at == index]
    return tuple(missing or (same_entry if len(same_entry) == 1 else ()))


def find_settings(context: CommandContext, done: Transfer) -> Sequence[Account]:
    """Return those accounts of a refused transfer whose settings may explain it, because they are still as then."""
    if done.reason not in BY_SETTINGS:
        return ()
    try:
        found = Lookups(context, limit_s=LOOK_S).settings((done.source, done.target), at_least=done.index)
    except (BankError, CommandFailed):
        return ()
    return [account for account in found if account.updated_index < done.index]


def outcome(done: Transfer, missing: tuple[str, ...] = (), accounts: Sequence[Account] = ()) -> str:
    """As recorded, a refusal with its cause as of then. `accounts` are those of `find_settings`."""
    if done.reason is None or done.reason is Reason.OK:
        return WORDS[done.status]
    why = cause(done, missing, accounts)
    return f"{refused_words(done.reason)} ({why})" if why else refused_words(done.reason)


def cause(done: Transfer, missing: tuple[str, ...] = (), accounts: Sequence[Account] = ()) -> str:
    """Return what made the ledger refuse a row, or "" if there is no more to say than the reason."""
    source, found = done.source, money_of(done, done.available or 0)
    either = " or ".join(filter(None, (source, done.target)))
    if done.reason in (Reason.ACCOUNT_CLOSED, Reason.ACCOUNT_FROZEN, Reason.CURRENCY_MISMATCH):
        return _obstacles(done, accounts)
    if done.reason is Reason.INSUFFICIENT_FUNDS:
        return f"{source} had {found}{above_floor(done, accounts)}"
    if done.reason is Reason.INVALID_REVERSAL and done.available:
        return f"{found} of {done.reverses} was left to reverse"
    causes: Mapping[Reason | None, str] = {
        Reason.INVALID_ACCOUNT: f"{' and '.join(missing or done.missing) or either} did not exist",
        Reason.INVALID_REVERSAL: f"nothing of {done.reverses} could be reversed",
        Reason.CEILING_EXCEEDED: f"{done.target} had room for {found} below its ceiling",
        Reason.CHECK_FAILED: f"the check found {found}",
        Reason.ACCOUNT_EXISTS: f"{source} existed already",
        Reason.ACCOUNT_NOT_EMPTY: f"the balance of {source} was not 0",
        Reason.TOO_MANY_LABELS: f"an account has at most {LABELS_MAX} labels, of {LABELS_BYTES_MAX} bytes in all",
        Reason.UNKNOWN_CURRENCY: f"the bank had no currency {done.currency}",
        Reason.CURRENCY_EXISTS: f"{done.currency} was defined differently, or the default currency had another code",
        Reason.TOO_MANY_CURRENCIES: f"a bank has at most {CURRENCIES_MAX:,} currencies",
    }
    return causes.get(done.reason, "")


def above_floor(done: Transfer, accounts: Sequence[Account]) -> str:
    """Return the words that follow what the source had, if that was not its balance."""
    return " above its floor" if any(one.account == done.source and one.floor for one in accounts) else ""


def _obstacles(done: Transfer, accounts: Sequence[Account]) -> str:
    """Name the account whose state or currency refused a transfer, or else both."""
    if done.reason is Reason.CURRENCY_MISMATCH:
        wanted = done.currency or "the default currency"
        known = [f"{one.account} has {one.currency or 'the default currency'}" for one in accounts]
        return " and ".join(known) + f", and both need {wanted}" if known else f"both accounts need {wanted}"
    if done.reason is Reason.ACCOUNT_CLOSED:
        closed = [one.account for one in accounts if one.state is AccountState.CLOSED]
        return " and ".join(f"{name} was closed" for name in closed) or f"{done.source} or {done.target} was closed"
    stops = {done.source: (AccountState.NO_DEBITS, "debits"), done.target: (AccountState.NO_CREDITS, "credits")}
    known = [
        f"{one.account} allowed no {stops[one.account][1]}"
        for one in accounts
        if one.state in (AccountState.FROZEN, stops[one.account][0])
    ]
    return " and ".join(known) or f"{done.source} allowed no debits, or {done.target} no credits"


def money_of(holder: Transfer | Account, minor_units: int) -> str:
    """Write an amount in the currency of this row or account."""
    return format_money(minor_units, holder.exponent, holder.currency)


def action(done: Transfer) -> str:
    """Return what a row was to do, such as `ann -> bob  12.50` or `update ann  state frozen`."""
    if done.kind in (LegKind.TRANSFER, LegKind.EMPTY):
        amount = money_of(done, done.amount)
        if done.up_to:
            asked = "all above 0" if done.sweep and done.asked == BALANCE_MAX else f"up to {money_of(done, done.asked)}"
            amount = f"{amount} ({asked})" if done.ok else asked
        return f"{done.source} -> {done.target}  {amount}{'  forced' if done.force else ''}"
    if done.kind is LegKind.TRANSACTION:
        return f"transaction of {done.legs} legs"
    if done.kind is LegKind.CURRENCY:
        return (
            f"currency {done.currency}  exponent {done.exponent}{'  default' * bool(done.settings.get('is_default'))}"
        )
    currency = f"  currency {done.currency}" if done.kind is LegKind.OPEN and done.currency else ""
    return "  ".join([f"{done.kind} {done.source}{currency}", *named_values(SETTINGS, row_of(done))])


def named_values(wanted: Sequence[Column], row: Row) -> list[str]:
    """Return a text such as `value date 2026-11-30` for each of these columns in which the row has a value."""
    filled = [column for column in wanted if row.get(column.key) is not None]
    return [f"{one.heading.lower()} {cell}" for one, cell in zip(filled, to_cells(filled, row), strict=True)]


def optional_columns(text: Kind, *, later: bool = False, aside: bool = False) -> list[Column]:
    """Return optional columns of a transfer. `text` is the kind of those that do not hold numbers.

    Memo, reference and reverses have their place in the middle of most results. `later` asks for those that came after
    them, which belong at the end, so that no released column moves.
    """
    found: list[Column] = []
    for one in columns.OPTIONAL:
        if (one.since > REVERSALS_SINCE) == later:
            own = Column(one.name, INT if one.kind.is_number else text, aside=aside, rare=later)
            found.extend(CURRENCY if one.kind is columns.Kind.CODE else [own])
    return found


def row_of(transfer: Transfer) -> Row:
    """Return the values of a transfer by column. Each command prints those of its own columns."""
    is_recorded = transfer.status is not TransferStatus.UNKNOWN
    return {
        "tx_id": transfer.tx_id,
        "from": transfer.source,
        "to": transfer.target,
        "amount": transfer.amount,
        "status": transfer.status.name,
        "index": transfer.index if is_recorded else None,
        "time": transfer.time_ns if is_recorded else None,
        "available": transfer.available,
        "balance": transfer.balance,
        "missing": ",".join(transfer.missing) or None,
        "reversed": transfer.reversed or None,
        "reversals": ",".join(transfer.reversals) or None,
        **columns.values_of(transfer),
        **currency_values(transfer.currency, transfer.exponent),
        **leg_values(transfer),
    }

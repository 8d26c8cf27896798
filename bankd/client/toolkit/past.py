"""Read from the history how an account stood when a transaction was decided.

The bank keeps only an account's present settings, so earlier ones are replayed from the rows that set them. A log index
does not identify a moment, because one log entry may decide many transactions. The rows of that entry are therefore
split by their order in the account's history. No index finds the rows that set something, so each search for them reads
only one page. If that is not enough, the settings are unknown, and the explanation has less detail.

The functions work with the async and the blocking client. `left_s` returns the timeout of the next lookup.
"""

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from typing import Final

import attrs

from bankd.client.account_operations import AccountOperations
from bankd.client.account_results import Account
from bankd.client.history_operations import HistoryOperations
from bankd.client.hold_operations import HoldOperations
from bankd.client.operations import Client, countdown
from bankd.client.payments.node_reads import NodeReads
from bankd.client.results import Transfer
from bankd.client.rules.rows import transaction_id
from bankd.client.toolkit.argument_types import Conditions
from bankd.client.toolkit.causes import NOTHING_KNOWN, Background, Funds, Settings
from bankd.core.velocity import period_end_ns
from bankd.errors import BankError
from bankd.types import NO_FLOOR, AccountState, AtLeast, LegKind, LogIndex, Reason
from bankd.values.velocity_limits import LimitUse

type TimeLeft = Callable[[], float]

_SETTING_NAMES: Final = frozenset({"state", "floor", "spend_until"})  # what `Settings.after` reads from a row


@attrs.frozen
class _Entry:
    """An account's rows in the log entry of one leg, from that leg's transaction on."""

    earlier_legs: Sequence[Transfer]  # The leg saw their effects, even if a refusal has rolled them back.
    balance: int | None  # after the transaction
    later: Sequence[Transfer]  # the rows of later transactions that took effect


async def read_background(client: Client, refused: Transfer, left_s: TimeLeft) -> Background:
    """Read what explains a refusal. What cannot be read is left out, such as an account of another tenant."""
    with suppress(BankError):
        match refused.reason:
            case Reason.HOLD_NOT_OPEN:
                hold = await HoldOperations.get_hold(client, refused.hold, at_least=refused.index, timeout_s=left_s())
                return Background(hold=hold, has_no_hold=hold is None)
            case Reason.INSUFFICIENT_FUNDS:
                return Background(funds=await _short_funds(client, refused, left_s))
            case Reason.ACCOUNT_NOT_EMPTY:
                return Background(funds=await _remaining_funds(client, refused, left_s))
            case Reason.ACCOUNT_CLOSED | Reason.ACCOUNT_FROZEN | Reason.ACCOUNT_EXPIRED | Reason.CURRENCY_MISMATCH:
                return Background(await read_settings(client, (refused.source, refused.target), refused, left_s))
    return NOTHING_KNOWN


async def read_settings(client: Client, names: Iterable[str], refused: Transfer, left_s: TimeLeft) -> list[Settings]:
    """Return the settings that a refused leg saw, for those of these accounts of its transaction that can be read."""
    found = []
    readable: tuple[str, ...] = ()
    with suppress(BankError):
        readable = await NodeReads(client, AtLeast(LogIndex(refused.index)), left_s).read_prefixes()
    for name in [name for name in names if name and name.startswith(readable or "")]:
        with suppress(BankError):
            account = await AccountOperations.get_account(client, name, at_least=refused.index, timeout_s=left_s())
            if settings := await _settings_then(client, account, refused, left_s):
                found.append(settings)
    return found


async def read_balance_after(client: Client, name: str, leg: Transfer, left_s: TimeLeft) -> int | None:
    """Return an account's balance right after the transaction of this leg. Raises BankError."""
    return (await _read_entry(client, name, leg, left_s)).balance


async def _settings_then(client: Client, account: Account, refused: Transfer, left_s: TimeLeft) -> Settings | None:
    """Return the settings that the refused leg saw, or None if they are unknown or the account was opened later."""
    if account.created_index > refused.index:
        return None
    settings = Settings(account.account, account.currency, account.state, account.floor, account.spend_until_ns)
    outdated = await _set_since(client, account, refused, left_s)
    if not outdated and refused.leg <= 1:
        return settings
    entry = await _read_entry(client, account.account, refused, left_s)
    changes = []
    if outdated:
        later_ids = {row.tx_id for row in entry.later}
        rows, is_complete = await _last_changes(client, account, account.created_ns, refused.index, left_s)
        changes = [row for row in rows if row.tx_id not in later_ids]
        # Only the first `open` creates the account. A further one, with `exist_ok`, changes nothing.
        has_opening = changes and changes[0].kind is LegKind.OPEN and changes[0].index == account.created_index
        if is_complete and has_opening:
            settings = Settings(account.account, account.currency).after(changes[0])
        elif is_complete and account.created_index < refused.index:
            settings = Settings(account.account, account.currency)
        elif is_complete or outdated - _set_by(changes):
            return None
    for row in (*changes, *entry.earlier_legs):
        if row.kind is LegKind.UPDATE:
            settings = settings.after(row)
    return settings


async def _set_since(client: Client, account: Account, refused: Transfer, left_s: TimeLeft) -> frozenset[str]:
    """Return the names of the settings that may have been set since a refusal."""
    if account.created_index == refused.index:
        return _SETTING_NAMES
    if account.updated_index < refused.index:
        return frozenset()
    rows, is_complete = await _last_changes(client, account, refused.time_ns, account.updated_index, left_s)
    return _set_by(rows) if is_complete else _SETTING_NAMES


def _set_by(rows: Iterable[Transfer]) -> frozenset[str]:
    return _SETTING_NAMES.intersection(name for row in rows if row.kind is LegKind.UPDATE for name in row.settings)


async def _last_changes(
    client: Client, account: Account, since_ns: int, index: int, left_s: TimeLeft
) -> tuple[list[Transfer], bool]:
    """Return the last openings and updates up to a log index, oldest first, and whether they are all since a time."""
    kinds = (LegKind.OPEN, LegKind.UPDATE)
    conditions = Conditions(since=since_ns, until_index=index, at_least=index, kinds=kinds, newest_first=True)
    page = await HistoryOperations.list_transfers(client, account.account, limit=1000, timeout_s=left_s(), **conditions)
    return [row for row in reversed(page.transfers) if row.ok], not page.next_page_token


async def _short_funds(client: Client, refused: Transfer, left_s: TimeLeft) -> Funds | None:
    """Return the funds of a source that had too little, or None if they do not explain the row's `available`."""
    # In a chain, `available` includes what earlier legs gave. With `at_most`, it may be that cap or a velocity limit.
    if refused.available is None or refused.continues or refused.at_most is not None:
        return None
    account = await AccountOperations.get_account(client, refused.source, at_least=refused.index, timeout_s=left_s())
    entry = await _read_entry(client, refused.source, refused, left_s)
    if entry.balance is None or any(leg.target for leg in entry.earlier_legs):
        return None
    settings = await _settings_then(client, account, refused, left_s)
    if settings is None or settings.floor == NO_FLOOR:
        return None
    if settings.state is AccountState.CLOSED or settings.has_expired(refused.time_ns):  # It counts as empty.
        return None
    # The row records what was available, so the rest above the floor was held. This needs no past holds, which a node
    # knows only for a while (K41). If nothing was available, the holds may have reached below the floor.
    held = max(entry.balance - settings.floor - refused.available, 0)
    return Funds(account.currency, account.exponent, entry.balance, held, floor=settings.floor)


async def _remaining_funds(client: Client, refused: Transfer, left_s: TimeLeft) -> Funds | None:
    """Return the funds of an account that could not be closed, or None if its holds of then are not known."""
    name = refused.source
    entry = await _read_entry(client, name, refused, left_s)
    changes_holds = (LegKind.HOLD, LegKind.EXTEND, LegKind.CAPTURE, LegKind.RELEASE, LegKind.EXPIRE)
    if entry.balance is None or any(row.kind in changes_holds for row in (*entry.earlier_legs, *entry.later)):
        return None
    page = await AccountOperations.list_accounts(
        client, prefix=name, limit=1, at_index=refused.index, read=AtLeast(LogIndex(refused.index)), timeout_s=left_s()
    )
    if page.holds_index or [account.account for account in page.accounts] != [name]:
        return None
    account = page.accounts[0]
    velocity = await _velocity_then(client, account, refused, left_s)
    return Funds(
        account.currency, account.exponent, entry.balance, account.held, incoming=account.incoming, velocity=velocity
    )


async def _velocity_then(client: Client, account: Account, refused: Transfer, left_s: TimeLeft) -> list[LimitUse]:
    """Return the uses of an account's limits that are still those of the refusal. The bank keeps no past ones."""
    if not account.velocity:
        return []
    page = await HistoryOperations.list_transfers(
        client, account.account, limit=1, newest_first=True, kinds=tuple(LegKind), timeout_s=left_s()
    )
    if transaction_id(page.transfers[0]) != transaction_id(refused):
        return []
    return [use for use in account.velocity if use.resets_ns == period_end_ns(use.limit, refused.time_ns)]


async def _read_entry(client: Client, name: str, leg: Transfer, left_s: TimeLeft) -> _Entry:
    rows = await _read_rows(client, name, leg, left_s)
    own = [position for position, row in enumerate(rows) if transaction_id(row) == transaction_id(leg)]
    if not own:  # The account was opened after the transaction.
        return _Entry([], None, rows)
    earlier_legs = [rows[position] for position in own if rows[position].leg < leg.leg]
    return _Entry(earlier_legs, rows[own[-1]].balance, [row for row in rows[own[-1] + 1 :] if row.ok])


async def _read_rows(client: Client, name: str, leg: Transfer, left_s: TimeLeft) -> list[Transfer]:
    """Return an account's rows from a leg's time to its log index, oldest first. All pages share one timeout."""
    pages_left_s = countdown(client, left_s())
    conditions = Conditions(since=leg.time_ns, until_index=leg.index, at_least=leg.index, kinds=tuple(LegKind))
    rows: list[Transfer] = []
    token = ""
    while True:
        page = await HistoryOperations.list_transfers(
            client, name, limit=1000, page_token=token, timeout_s=pages_left_s(), **conditions
        )
        rows += page.transfers
        if not (token := page.next_page_token):
            return rows

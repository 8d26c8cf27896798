"""The outcome of a transfer in words, with the cause of a refusal.

A refusal stays recorded, so its text names the cause at that time. An older node does not say which account was
missing. The log shows it: an account that was opened after the transfer did not exist then. Accounts are never closed.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from bankctl.command_context import CommandContext
from bankctl.errors import CommandFailed
from bankctl.lookups import Lookups
from bankctl.printing.columns import CURRENCY, INT, Column, Kind, Row
from bankd.client import Transfer
from bankd.core import columns
from bankd.core.versions import REVERSALS_SINCE
from bankd.errors import BankError
from bankd.types import TransferStatus
from bankd.units import format_money

WORDS: Final[Mapping[TransferStatus, str]] = {
    TransferStatus.UNKNOWN: "unknown",
    TransferStatus.COMMITTED_OK: "committed",
    TransferStatus.COMMITTED_INSUFFICIENT_FUNDS: "refused: insufficient funds",
    TransferStatus.COMMITTED_INVALID_ACCOUNT: "refused: invalid account",
    TransferStatus.COMMITTED_LIMIT_EXCEEDED: "refused: limit exceeded",
    TransferStatus.COMMITTED_INVALID_REVERSAL: "refused: invalid reversal",
}
# The names of statuses are for programs: there a refusal, which is recorded too, begins with COMMITTED.
STATUS: Final = Kind(
    json=str, cell=lambda name: WORDS[TransferStatus[name]], csv=str, brief=lambda cell: cell.partition(":")[0]
)

LOOK_S: Final = 1.0  # for each account: the refusal stands, and is printed without the name if this takes longer


def find_missing(context: CommandContext, answers: Iterable[Transfer]) -> Mapping[str, tuple[str, ...]]:
    """By transfer id, the accounts that did not exist. A transfer that was not refused for this reason is left out."""
    refused = [transfer for transfer in answers if transfer.status is TransferStatus.COMMITTED_INVALID_ACCOUNT]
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


def outcome(done: Transfer, missing: tuple[str, ...] = ()) -> str:
    """As recorded, a refusal with its cause as of then."""
    match done.status:
        case TransferStatus.COMMITTED_INSUFFICIENT_FUNDS:
            cause = f" ({done.source} had {format_money(done.available or 0)})"
        case TransferStatus.COMMITTED_INVALID_ACCOUNT:
            cause = f" ({' and '.join(missing) or f'{done.source} or {done.target}'} did not exist)"
        case TransferStatus.COMMITTED_INVALID_REVERSAL if not done.available:
            cause = f" (nothing of {done.reverses} could be reversed)"
        case TransferStatus.COMMITTED_INVALID_REVERSAL:
            cause = f" ({format_money(done.available or 0)} of {done.reverses} was left to reverse)"
        case _:
            cause = ""
    return f"{WORDS[done.status]}{cause}"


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
    }

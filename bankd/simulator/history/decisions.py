"""The rules for plain transfers (docs/reference/rules.md) and the report types that `witness.py` uses.

The witness is the history checker that replays clients' answers in the order of their log indexes.

A decision is a row with its answer: a transfer, an opening (a payment from `@opening` to an account that does not exist
yet), or a read of a balance. Decisions are plain tuples, because a history has millions of them.
"""

from collections.abc import Callable, Collection
from typing import Final

import attrs

from bankd.simulator.history.records import Opened
from bankd.types import BALANCE_MAX, BALANCE_MIN, AccountId, TransferStatus

OK: Final = int(TransferStatus.COMMITTED_OK)
INSUFFICIENT_FUNDS: Final = int(TransferStatus.COMMITTED_INSUFFICIENT_FUNDS)
INVALID_ACCOUNT: Final = int(TransferStatus.COMMITTED_INVALID_ACCOUNT)
LIMIT_EXCEEDED: Final = int(TransferStatus.COMMITTED_LIMIT_EXCEEDED)
# The statuses of openings and reads, which extend TransferStatus.
OPENED: Final = 1001
ACCOUNT_EXISTED: Final = 1002
OPENING_LIMIT_EXCEEDED: Final = 1003
BALANCE_READ: Final = 1004
NO_ACCOUNT_READ: Final = 1005

# The fields are source, target, amount, status, available, record number and log index. `available` is None if the
# answer does not have it. In an opening, the target is the new account. In a read, both source and target are the
# account that was read, and the amount is its balance. The decisions of one record are listed in the order of its rows.
Decision = tuple[AccountId, AccountId, int, int, int | None, int, int]

BalanceOf = Callable[[AccountId], int | None]  # None: no such account


def fits(decision: Decision, balance_of: BalanceOf) -> bool:
    """Whether a correct bank with these balances makes this decision."""
    source_id, target_id, amount, status, available, _, _ = decision
    source, target = balance_of(source_id), balance_of(target_id)
    if status >= OPENED:
        return _fits_opening_or_read(amount, status, source, target)
    if source is None or target is None:
        return status == INVALID_ACCOUNT
    if amount > source:
        return status == INSUFFICIENT_FUNDS and available in (None, source)
    return status == (LIMIT_EXCEEDED if target + amount > BALANCE_MAX else OK)


def fits_somehow(decision: Decision, balance_of: BalanceOf, unknown: Collection[AccountId]) -> bool:
    """Whether the decision fits for some balance of the accounts in `unknown`. Only boundary values are tried."""
    available = decision[4]

    def fits_with(balance: int | None) -> bool:
        return fits(decision, lambda account: balance if account in unknown else balance_of(account))

    return any(map(fits_with, (None, BALANCE_MIN, 0, BALANCE_MAX, available)))


def _fits_opening_or_read(amount: int, status: int, source: int | None, target: int | None) -> bool:
    """Do the work of `fits` for an opening or a read. `source` and `target` are balances."""
    if status == BALANCE_READ:
        return target == amount
    if status == NO_ACCOUNT_READ:
        return target is None
    if target is not None:
        return status == ACCOUNT_EXISTED
    can_pay = (source or 0) - amount >= BALANCE_MIN
    return status == (OPENED if can_pay else OPENING_LIMIT_EXCEEDED)


def moves(decision: Decision) -> bool:
    """Whether money went from the source to the target."""
    status = decision[3]
    return status in (OK, OPENED)


def opening_status(opened: Opened) -> int:
    if opened.success:
        return OPENED
    return OPENING_LIMIT_EXCEEDED if opened.limit_exceeded else ACCOUNT_EXISTED


def described(decision: Decision) -> str:
    source, target, amount, status, available, _, _ = decision
    if status in _WORDS:
        return _WORDS[status].format(account=target, amount=amount)
    had = "" if available is None else f" ({source} had {available})"
    return f"{amount} from {source} to {target}: {TransferStatus(status).name}{had}"


_WORDS: Final = {
    OPENED: "open {account} with {amount}: opened",
    ACCOUNT_EXISTED: "open {account} with {amount}: existed",
    OPENING_LIMIT_EXCEEDED: "open {account} with {amount}: limit exceeded",
    BALANCE_READ: "balance of {account}: {amount}",
    NO_ACCOUNT_READ: "balance of {account}: no such account",
}


@attrs.frozen
class Finding:
    """A set of answers that no correct bank could have given.

    `promise` is the id of the broken guarantee, such as M3. `records` has the positions of the calls in the history,
    counted from 0.
    """

    promise: str
    text: str
    records: tuple[int, ...] = ()


@attrs.frozen
class Report:
    """The result of the witness. `operations` counts what it examined, with each row of a batch as one.

    `unjudged` of them could not be checked: their answer names no index, or too many writes of unknown outcome touch
    their accounts.
    """

    findings: tuple[Finding, ...]
    operations: int
    unjudged: int

"""Check the blocks of a frozen state, so that a ledger made of them has all invariants of the bank.

A snapshot has checksums. So a block that fails here was written wrongly, by this program or another one. Each function
raises `StateInvalid` with the first fault that it finds. It relies on no length and no value in the columns, only on
the block having at least one row.

`restore` checks the rest: ids that occur twice, reversals, the kinds and numbers of the blocks, and the sums over the
whole state (M1, K7). They cannot show whether its balances follow from the transfers, or whether its digest is right.
"""

from collections.abc import Sequence, Sized
from itertools import chain, islice
from operator import eq, le, lt
from typing import Final

from bankd.core.columns import BY_NAME
from bankd.core.ledger.digest import DIGEST_BYTES
from bankd.core.ledger.state.accounts import Accounts
from bankd.core.ledger.state.blocks import (
    AccountRows,
    EntryRows,
    RequestAnswer,
    RequestRows,
    StateHead,
    StateInvalid,
    TransferRows,
)
from bankd.core.ledger.state.transfers import NO_ACCOUNT, WITH_AVAILABLE, places
from bankd.core.ledger.validation import SYSTEM_PREFIX, ids_well_formed, values_well_formed
from bankd.types import BALANCE_MAX, BALANCE_MIN, AccountId, TransferStatus

Moment = tuple[int, int]  # log index and timestamp
NO_MOMENT: Final = (0, 0)  # before the first entry

_INDEX_MAX: Final = 2**63 - 1  # the highest log index that messages can carry
_NEVER_OPENED: Final = (_INDEX_MAX + 1, 0)  # for an account that does not exist
_STATUSES: Final = bytes(status for status in TransferStatus if status != TransferStatus.UNKNOWN)
_ANSWERS: Final = bytes(RequestAnswer)


def require(holds: bool, fault: str) -> None:
    """Raise StateInvalid unless `holds`."""
    if not holds:
        raise StateInvalid(fault)


def verify_head(head: StateHead) -> None:
    require(0 <= head.applied_index <= _INDEX_MAX, f"log index {head.applied_index}")
    require(len(head.digest) == DIGEST_BYTES, f"a digest of {len(head.digest)} bytes")
    require(BALANCE_MIN <= head.opening_balance <= 0, f"@opening holds {head.opening_balance}")
    require(min(head.accounts, head.requests, head.entries, head.transfers) >= 0, "a negative count of rows")
    require(bool(head.entries) == bool(head.transfers), f"{head.entries} entries for {head.transfers} transfers")


def verify_accounts(rows: AccountRows, head: StateHead, last: Moment) -> None:
    """`last`: when the previous account was opened."""
    columns = (rows.balances, rows.initial_balances, rows.created_indexes, rows.created_times)
    _require_equal_lengths(rows.ids, *columns)
    _require_ids(rows.ids)
    _require_customers(rows.ids)
    _require_within(rows.balances, 0, BALANCE_MAX, "a balance")  # M2
    _require_within(rows.initial_balances, 0, BALANCE_MAX, "an opening balance")
    _require_moments(rows.created_indexes, rows.created_times, head, last)


def verify_requests(rows: RequestRows, head: StateHead, last_index: int, accounts: Accounts) -> None:
    """`last_index`: of the previous request. `accounts`: those of the whole state."""
    _require_equal_lengths(rows.ids, rows.accounts, rows.initial_balances, rows.indexes, rows.answers)
    _require_ids(rows.ids)
    _require_ids(rows.accounts)
    _require_customers(rows.accounts)
    _require_within(rows.initial_balances, 0, BALANCE_MAX, "an opening balance")
    require(_ascends(rows.indexes, max(last_index, 1), head.applied_index), "requests out of log order")
    _require_bytes(rows.answers, _ANSWERS, "answer to a request")
    decided = zip(rows.accounts, rows.initial_balances, rows.indexes, rows.answers, strict=True)
    for account, initial_balance, index, answer in decided:
        if answer != RequestAnswer.LIMIT_EXCEEDED:  # then the account may exist or not
            opened = accounts.opening(account) or _NEVER_OPENED
            fits = opened == (index, initial_balance) if answer == RequestAnswer.OPENED else opened[0] <= index
            require(fits, f"answer {answer} to a request, which does not fit the accounts")


def verify_entries(rows: EntryRows, head: StateHead, last_first_row: int, last: Moment, filed_rows: int) -> None:
    """`last_first_row` and `last` are those of the previous entry. `last_first_row` is -1 for the first one.

    The first entry is that of the last of the `filed_rows` in history files, if there are any.
    """
    _require_equal_lengths(rows.first_rows, rows.indexes, rows.times)
    require(last != NO_MOMENT or rows.first_rows[0] <= max(filed_rows - 1, 0), "transfers before the first entry")
    require(_ascends(rows.first_rows, last_first_row + 1, head.transfers - 1), "entries out of order")
    require(all(map(lt, rows.first_rows, islice(rows.first_rows, 1, None))), "an entry without transfers")
    _require_moments(rows.indexes, rows.times, head, last)


def verify_transfers(rows: TransferRows, accounts: Accounts) -> None:
    """`accounts`: those of the whole state."""
    _require_equal_lengths(rows.ids, rows.sources, rows.targets, rows.amounts, rows.statuses)
    _require_ids(rows.ids)
    _require_bytes(rows.statuses, _STATUSES, "status")
    _require_within(rows.amounts, 1, BALANCE_MAX, "an amount")
    for numbers in (rows.sources, rows.targets):
        _require_within(numbers, 0, len(accounts.ids) - 1, "an account's number")
    _verify_available(rows)
    _verify_unknown_accounts(rows, accounts.ids)
    for name, by_row in rows.optional.items():
        column, values = BY_NAME[name], list(by_row.values())
        require(_ascends(list(by_row), 0, len(rows.ids) - 1), f"{column.noun}s out of order")
        require(all(values) and values_well_formed(column, values), f"a malformed {column.noun}")


def _verify_available(rows: TransferRows) -> None:
    """Each row that was refused for funds has what was available, which is less than the amount."""
    refused = places(rows.statuses, *WITH_AVAILABLE)
    require(
        len(refused) == len(rows.available),
        f"{len(rows.available)} balances for {len(refused)} rows that were refused for funds",
    )
    found = zip(refused, rows.available, strict=True)
    require(
        all(0 <= balance < rows.amounts[row] for row, balance in found),
        "a refusal for funds, though the balance was enough",
    )


def _verify_unknown_accounts(rows: TransferRows, account_ids: Sequence[AccountId]) -> None:
    """Only rows that were refused for an unknown account may have account number 0. Each has both ids, which differ."""
    refused = places(rows.statuses, TransferStatus.COMMITTED_INVALID_ACCOUNT)
    require(
        len(refused) == len(rows.unknown_pairs),
        f"{len(rows.unknown_pairs)} pairs of ids for {len(refused)} unknown accounts",
    )
    sides = [(rows.sources[row], rows.targets[row]) for row in refused]
    unknown = [number == NO_ACCOUNT for number in chain.from_iterable(sides)]
    require(
        sum(unknown) == rows.sources.count(NO_ACCOUNT) + rows.targets.count(NO_ACCOUNT)
        and all(NO_ACCOUNT in pair for pair in sides)
        and sides.count((NO_ACCOUNT, NO_ACCOUNT)) == sum(map(eq, rows.sources, rows.targets)),
        "account numbers that do not fit the statuses",
    )
    named = list(chain.from_iterable(rows.unknown_pairs))
    if named:
        _require_ids(named)
        _require_customers(named)
    numbered = zip(chain.from_iterable(sides), named, strict=True)
    require(
        all(number == NO_ACCOUNT or account_ids[number] == id_ for number, id_ in numbered)
        and not any(source == target for source, target in rows.unknown_pairs),
        "ids of unknown accounts that do not fit the account numbers",
    )


def _require_equal_lengths(*columns: Sized) -> None:
    require(len(set(map(len, columns))) == 1, "columns of unequal length")


def _require_ids(ids: Sequence[str]) -> None:
    require(ids_well_formed(ids), "a malformed id")


def _require_customers(accounts: Sequence[AccountId]) -> None:
    require(not any(account.startswith(SYSTEM_PREFIX) for account in accounts), "a system account among the customers'")


def _require_within(column: Sequence[int], least: int, most: int, what: str) -> None:
    require(least <= min(column) and max(column) <= most, f"{what} outside {least} to {most}")


def _require_bytes(column: bytes, known: bytes, what: str) -> None:
    unknown = column.translate(None, known)
    require(not unknown, f"an unknown {what}: {unknown[:1].hex()}")


def _require_moments(indexes: Sequence[int], times: Sequence[int], head: StateHead, last: Moment) -> None:
    require(_ascends(indexes, max(last[0], 1), head.applied_index), "log indexes out of order")
    require(_ascends(times, last[1], head.last_time_ns), "timestamps out of order")


def _ascends(column: Sequence[int], least: int, most: int) -> bool:
    return least <= column[0] and column[-1] <= most and all(map(le, column, islice(column, 1, None)))

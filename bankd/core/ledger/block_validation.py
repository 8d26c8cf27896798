"""Check the blocks of a frozen state, so that a ledger made of them has all invariants of the bank.

A snapshot has checksums. So a block that fails here was written wrongly, by this program or another one. Each function
raises `StateInvalid` with the first fault that it finds. It relies on no length and no value in the columns, only on
the block having at least one row.

`restore` checks the rest: ids that occur twice, reversals, the kinds and numbers of the blocks, and the sums over the
whole state (M1, K7). They cannot show whether its balances follow from the transfers, or whether its digest is right.
"""

from collections.abc import Mapping, Sequence, Sized
from itertools import compress, islice
from operator import eq, le, lt
from typing import Final

from bankd.core.columns import STORED
from bankd.core.ledger.digest import DIGEST_BYTES
from bankd.core.ledger.state.accounts import Accounts
from bankd.core.ledger.state.blocks import (
    AccountRows,
    EntryRows,
    RequestAnswer,
    RequestRows,
    SettingsRows,
    StateHead,
    StateInvalid,
    TransferRows,
)
from bankd.core.ledger.state.transfers import NO_ACCOUNT, WITH_AVAILABLE, named_rows, places
from bankd.core.ledger.validation import SYSTEM_PREFIX, ids_well_formed, values_well_formed
from bankd.types import (
    BALANCE_MAX,
    BALANCE_MIN,
    CURRENCIES_MAX,
    DEFAULT_CURRENCY,
    EXPONENT_MAX,
    AccountId,
    AccountState,
    Currency,
    LegKind,
    Reason,
)

Moment = tuple[int, int]  # log index and timestamp
NO_MOMENT: Final = (0, 0)  # before the first entry

_INDEX_MAX: Final = 2**63 - 1  # the highest log index that messages can carry
_NEVER_OPENED: Final = (_INDEX_MAX + 1, 0)  # for an account that does not exist
_STATUSES: Final = bytes(Reason)
_ACCOUNTS_NAMED: Final[Mapping[str, int]] = {  # by the kind of a row
    **dict.fromkeys((LegKind.TRANSFER, LegKind.EMPTY), 2),
    **dict.fromkeys((LegKind.OPEN, LegKind.UPDATE, LegKind.CHECK), 1),
    **dict.fromkeys((LegKind.CURRENCY, LegKind.TRANSACTION), 0),
}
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
    require(0 <= head.other_rows <= head.transfers, f"{head.other_rows} of {head.transfers} rows are no transfers")
    _verify_currencies(head.currencies)


def _verify_currencies(currencies: Sequence[Currency]) -> None:
    require(1 <= len(currencies) <= CURRENCIES_MAX, f"{len(currencies)} currencies")
    default, *others = currencies
    codes = [currency.code for currency in currencies]
    require(values_well_formed(STORED["currency"], codes) and all(codes[1:]), "a malformed currency code")
    require(len(set(codes)) == len(codes), "a currency code twice")
    require(default.is_default and default.exponent == DEFAULT_CURRENCY.exponent, "no default currency")
    require(all(0 <= one.exponent <= EXPONENT_MAX and not one.is_default for one in others), "a malformed currency")


def verify_accounts(rows: AccountRows, head: StateHead, last: Moment) -> None:
    """`last`: when the previous account was opened."""
    columns = (rows.balances, rows.initial_balances, rows.created_indexes, rows.created_times)
    _require_equal_lengths(rows.ids, *columns)
    _require_ids(rows.ids)
    _require_customers(rows.ids)
    _require_within(rows.balances, BALANCE_MIN, BALANCE_MAX, "a balance")
    _require_within(rows.initial_balances, 0, BALANCE_MAX, "an opening balance")
    _require_moments(rows.created_indexes, rows.created_times, head, last)
    if rows.settings is not None:
        _verify_settings(rows.settings, rows, head)


def _verify_settings(settings: SettingsRows, rows: AccountRows, head: StateHead) -> None:
    currencies, states, labels = settings.currencies, settings.states, settings.labels
    _require_equal_lengths(
        rows.ids, currencies, settings.floors, settings.ceilings, states, labels, settings.updated_indexes
    )
    _require_within(currencies, 0, len(head.currencies) - 1, "a currency's number")
    _require_within([*settings.floors, *settings.ceilings], BALANCE_MIN, BALANCE_MAX, "a bound")
    _require_within(settings.updated_indexes, 0, head.applied_index, "the log index of an update")
    require(all(states) and values_well_formed(STORED["state"], states), "an unknown state")
    require(values_well_formed(STORED["account_labels"], labels), "malformed labels")
    require(not any(compress(rows.initial_balances, currencies)), "an opening balance in another currency")  # K27
    closed = [state == AccountState.CLOSED for state in states]
    require(not any(compress(rows.balances, closed)), "a closed account that has money")  # M7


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
    for numbers in (rows.sources, rows.targets):
        _require_within(numbers, 0, len(accounts.ids) - 1, "an account's number")
    for name, by_row in rows.optional.items():
        column, values = STORED[name], list(by_row.values())
        require(_ascends(list(by_row), 0, len(rows.ids) - 1), f"{column.noun}s out of order")
        require("" not in values and values_well_formed(column, values), f"a malformed {column.noun}")
    kinds = rows.optional.get("kind", {})
    amounts = [amount for row, amount in enumerate(rows.amounts) if row not in kinds] if kinds else rows.amounts
    _require_within(amounts or [1], 1, BALANCE_MAX, "an amount")
    require(not any(rows.amounts[row] for row in kinds), "an amount in a row that is no transfer")
    for row in [row for row, kind in kinds.items() if kind == LegKind.CURRENCY]:
        require(all(row in rows.optional.get(name, ()) for name in ("currency", "exponent")), "half a currency")
    _verify_available(rows)
    _verify_unknown_accounts(rows, accounts.ids, kinds)


def _verify_available(rows: TransferRows) -> None:
    """Each row that was refused for funds has what was available, which is less than the amount."""
    refused = places(rows.statuses, *WITH_AVAILABLE)
    require(
        len(refused) == len(rows.available),
        f"{len(rows.available)} balances for {len(refused)} rows that were refused for funds",
    )
    found = zip(refused, rows.available, strict=True)
    require(
        all(0 <= figure < rows.amounts[row] or rows.statuses[row] == Reason.CHECK_FAILED for row, figure in found),
        "a refusal for funds, though the balance was enough",
    )


def _verify_unknown_accounts(rows: TransferRows, account_ids: Sequence[AccountId], kinds: Mapping[int, str]) -> None:
    """Only a refused row may lack the number of an account that it names. Then it has the ids, which differ."""
    named = named_rows(rows.statuses, rows.sources, rows.targets)
    unknown = places(rows.statuses, Reason.INVALID_ACCOUNT)
    pairs = rows.unknown_pairs
    require(len(named) == len(pairs), f"{len(pairs)} pairs of ids for {len(named)} unknown accounts")
    names = dict(zip(named, pairs, strict=True))
    require(all(row in names for row in unknown), "account numbers that do not fit the statuses")
    is_regular = not kinds and NO_ACCOUNT not in rows.sources + rows.targets
    require(
        not is_regular or True not in map(eq, rows.sources, rows.targets),
        "account numbers that do not fit the statuses",
    )
    for row in () if is_regular else range(len(rows.ids)):
        numbers, count = (rows.sources[row], rows.targets[row]), _ACCOUNTS_NAMED[kinds.get(row, LegKind.TRANSFER)]
        may_lack = row in names and (
            rows.statuses[row] == Reason.INVALID_ACCOUNT or row in rows.optional.get("leg", ()) or row in kinds
        )
        fits = (
            not any(numbers[count:])
            and (may_lack or all(numbers[:count]))
            and (not numbers[0] or numbers[0] != numbers[1])
        )
        require(fits, "account numbers that do not fit the statuses")
        if row in names:
            _verify_names(names[row], numbers, count, account_ids)


def _verify_names(
    names: Sequence[AccountId], numbers: Sequence[int], count: int, account_ids: Sequence[AccountId]
) -> None:
    """`count` is how many accounts a row of this kind names."""
    _require_ids(names[:count])
    _require_customers(names)
    require(
        all(number == NO_ACCOUNT or account_ids[number] == id_ for number, id_ in zip(numbers, names, strict=True))
        and not any(names[count:])
        and (count < len(names) or names[0] != names[1]),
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

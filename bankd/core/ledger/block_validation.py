"""Validate the blocks of a snapshot, so that a ledger restored from them has all invariants of the bank.

restore.py calls one `verify_...` function for each block (state/blocks.py). The `head` is the first block, with the
snapshot's log index and row counts. The other blocks hold rows, mostly column by column. A row refers to an account by
its number, where 0 (`NO_ACCOUNT`) means none. Optional columns (core/columns.py) are sparse: `rows.optional["memo"]`
maps only the rows that have a memo to their values. A row without a "kind" is a plain transfer.

A snapshot has checksums. So a block that fails here was written wrongly, and not damaged later. Each function
raises `StateInvalid` with the first fault that it finds. It relies on no length and no value in the columns, only on
the block having at least one row.

`restore` checks the rest: ids that occur twice, reversals, the kinds and numbers of the blocks, and the sums over the
whole state (M1, K7). None of the checks can show whether the state's balances follow from the transfers, or whether its
digest is right.

See docs/reference/rules.md for codes such as K7, and docs/reference/guarantees.md for codes such as M1.
"""

from collections.abc import Mapping, Sequence, Sized
from functools import lru_cache
from itertools import compress, islice, repeat
from operator import eq, lt
from typing import Final

from bankd.core.columns import STORED
from bankd.core.days import FIRST_DAY, ended_everywhere_ns, is_day
from bankd.core.ledger.commands import WITH_TWO_ACCOUNTS
from bankd.core.ledger.digest import DIGEST_BYTES
from bankd.core.ledger.state.accounts import Accounts
from bankd.core.ledger.state.blocks import (
    AccountRows,
    EntryRows,
    HoldRows,
    RequestAnswer,
    RequestRows,
    SettingsRows,
    StateHead,
    StateInvalid,
    TransferRows,
    Usage,
)
from bankd.core.ledger.state.transfers import NO_ACCOUNT, WITH_AVAILABLE, named_rows, places
from bankd.core.ledger.validation import SYSTEM_PREFIX, ids_well_formed, values_well_formed
from bankd.core.velocity import are_limits, pack_limits, unpack_limits
from bankd.types import (
    BALANCE_MAX,
    BALANCE_MIN,
    CURRENCIES_MAX,
    DEFAULT_CURRENCY,
    EXPONENT_MAX,
    HOLD_EXTENSIONS_MAX,
    HOLD_PARTS_MAX,
    PAYMENT_KINDS,
    RECORDED_REASONS,
    TIME_NS_MAX,
    AccountId,
    AccountState,
    Currency,
    LegKind,
    Reason,
)
from bankd.values.velocity_limits import Limit

Moment = tuple[int, int]  # log index and timestamp
NO_MOMENT: Final = (0, 0)  # before the first entry

_INDEX_MAX: Final = 2**63 - 1  # the highest log index that messages can carry
_NEVER_OPENED: Final = (_INDEX_MAX + 1, 0)  # the log index and opening balance of an account that does not exist
_STATUSES: Final = bytes(RECORDED_REASONS)
_OK: Final = Reason.OK.number
_ACCOUNTS_NAMED: Final[Mapping[str, int]] = {  # how many accounts a row of each kind names
    **dict.fromkeys((*WITH_TWO_ACCOUNTS, LegKind.EMPTY, LegKind.EXPIRE), 2),
    **dict.fromkeys((LegKind.OPEN, LegKind.UPDATE, LegKind.CHECK), 1),
    **dict.fromkeys((LegKind.CURRENCY, LegKind.CLOSE_PERIOD, LegKind.TRANSACTION), 0),
}
_CHANGE_A_HOLD: Final = (LegKind.EXTEND, LegKind.CAPTURE, LegKind.RELEASE, LegKind.EXPIRE)
_ANSWERS: Final = bytes(RequestAnswer)


def require(condition: bool, fault: str) -> None:
    """Raise StateInvalid unless `condition`."""
    if not condition:
        raise StateInvalid(fault)


def verify_head(head: StateHead) -> None:
    require(0 <= head.applied_index <= _INDEX_MAX, f"log index {head.applied_index}")
    require(len(head.digest) == DIGEST_BYTES, f"a digest of {len(head.digest)} bytes")
    require(BALANCE_MIN <= head.opening_balance <= 0, f"@opening holds {head.opening_balance}")
    require(min(head.accounts, head.requests, head.entries, head.transfers) >= 0, "a negative count of rows")
    require(bool(head.entries) == bool(head.transfers), f"{head.entries} entries for {head.transfers} transfers")
    require(0 <= head.other_rows <= head.transfers, f"{head.other_rows} of {head.transfers} rows are no transfers")
    require(0 <= head.holds <= head.holds_placed <= head.other_rows, f"{head.holds} of {head.holds_placed} holds open")
    _verify_currencies(head.currencies)
    if head.closings:
        _verify_closings(head)


def _verify_closings(head: StateHead) -> None:
    days = [closing.last_day for closing in head.closings]
    require(all(map(is_day, days)) and days[0] >= FIRST_DAY, "a malformed day of a closed period")
    require(all(map(lt, days, days[1:], strict=False)), "closed periods out of order")
    _require_moments(
        [closing.index for closing in head.closings], [closing.time_ns for closing in head.closings], head, NO_MOMENT
    )
    require(
        all(ended_everywhere_ns(closing.last_day) <= closing.time_ns for closing in head.closings),
        "a period closed early",
    )


def _verify_currencies(currencies: Sequence[Currency]) -> None:
    require(1 <= len(currencies) <= CURRENCIES_MAX, f"{len(currencies)} currencies")
    default, *others = currencies
    codes = [currency.code for currency in currencies]
    require(values_well_formed(STORED["currency"], codes) and all(codes[1:]), "a malformed currency code")
    require(len(set(codes)) == len(codes), "a currency code twice")
    require(default.is_default and default.exponent == DEFAULT_CURRENCY.exponent, "no default currency")
    require(
        all(0 <= currency.exponent <= EXPONENT_MAX and not currency.is_default for currency in others),
        "a malformed currency",
    )


def verify_accounts(rows: AccountRows, head: StateHead, last: Moment) -> None:
    """Validate a block of accounts. `last` says when the previous account was opened."""
    columns = (rows.balances, rows.initial_balances, rows.created_indexes, rows.created_times)
    _require_equal_lengths(rows.ids, *columns)
    _require_ids(rows.ids)
    _require_customers(rows.ids)
    _require_within(rows.balances, BALANCE_MIN, BALANCE_MAX, "a balance")
    _require_within(rows.initial_balances, 0, BALANCE_MAX, "an opening balance")
    _require_moments(rows.created_indexes, rows.created_times, head, last)
    if rows.settings is not None:
        _verify_settings(rows.settings, rows, head)
    if rows.velocity:
        require(_ascends(list(rows.velocity), 0, len(rows.ids) - 1), "velocity limits out of order")
        for usages in rows.velocity.values():
            _verify_usages(usages, head)


def _verify_usages(usages: Sequence[Usage], head: StateHead) -> None:
    limits = tuple([usage.limit for usage in usages])
    require(_are_in_packed_order(limits), "malformed velocity limits")
    require(
        all(
            0 <= min(amount, payments) <= max(amount, payments) <= BALANCE_MAX
            and 0 < resets_ns <= TIME_NS_MAX
            and 0 <= first_hold <= head.holds_placed
            for _, amount, payments, resets_ns, first_hold in usages
        ),
        "a malformed use of a velocity limit",
    )


@lru_cache(maxsize=256)  # many accounts have the same limits
def _are_in_packed_order(limits: tuple[Limit, ...]) -> bool:
    """Whether there are limits, and they are valid and in the order in which `pack_limits` stores them."""
    packed = pack_limits(limits)
    return bool(limits) and are_limits(packed) and unpack_limits(packed) == limits


def _verify_settings(settings: SettingsRows, rows: AccountRows, head: StateHead) -> None:
    currencies, states, labels = settings.currencies, settings.states, settings.labels
    _require_equal_lengths(
        rows.ids, currencies, settings.floors, settings.ceilings, states, labels, settings.updated_indexes
    )
    _require_equal_lengths(rows.ids, settings.spend_untils)
    require(values_well_formed(STORED["spend_until"], settings.spend_untils), "a malformed spend_until")
    _require_within(currencies, 0, len(head.currencies) - 1, "a currency's number")
    _require_within([*settings.floors, *settings.ceilings], BALANCE_MIN, BALANCE_MAX, "a bound")
    _require_within(settings.updated_indexes, 0, head.applied_index, "the log index of an update")
    require(all(states) and values_well_formed(STORED["state"], states), "an unknown state")
    require(values_well_formed(STORED["account_labels"], labels), "malformed labels")
    # The default currency has the number 0, so `compress` selects the accounts in all other currencies.
    require(not any(compress(rows.initial_balances, currencies)), "an opening balance in another currency")  # K27
    closed = map(eq, states, repeat(AccountState.CLOSED))
    require(not any(compress(rows.balances, closed)), "a closed account that has money")  # M7


def verify_requests(rows: RequestRows, head: StateHead, last_index: int, accounts: Accounts) -> None:
    """Validate a block of requests to open an account. `last_index` is the log index of the previous request."""
    _require_equal_lengths(rows.ids, rows.accounts, rows.initial_balances, rows.indexes, rows.answers)
    _require_ids(rows.ids)
    _require_ids(rows.accounts)
    _require_customers(rows.accounts)
    _require_within(rows.initial_balances, 0, BALANCE_MAX, "an opening balance")
    require(_ascends(rows.indexes, max(last_index, 1), head.applied_index), "requests out of log order")
    _require_bytes(rows.answers, _ANSWERS, "answer to a request")
    decided = zip(rows.accounts, rows.initial_balances, rows.indexes, rows.answers, strict=True)
    for account, initial_balance, index, answer in decided:
        if answer == RequestAnswer.LIMIT_EXCEEDED:
            continue  # The account may exist or not.
        opened_index, opened_balance = accounts.opening(account) or _NEVER_OPENED
        if answer == RequestAnswer.OPENED:  # This very request must have opened the account.
            fits = opened_index == index and opened_balance == initial_balance
        else:  # The account existed already.
            fits = opened_index <= index
        require(fits, f"answer {answer} to a request, which does not fit the accounts")


def verify_entries(rows: EntryRows, head: StateHead, last_first_row: int, last: Moment, spilled_rows: int) -> None:
    """Validate a block that has the first row, the index and the time of each log entry that recorded transfers.

    `last_first_row` and `last` describe the entry before this block. For the first block they are -1 and NO_MOMENT.

    The oldest `spilled_rows` transfers are in history files. The first block starts with the entry that recorded the
    last of them, or at row 0 if there are none.
    """
    _require_equal_lengths(rows.first_rows, rows.indexes, rows.times)
    if last == NO_MOMENT:
        require(rows.first_rows[0] <= max(spilled_rows - 1, 0), "transfers before the first entry")
    require(_ascends(rows.first_rows, last_first_row + 1, head.transfers - 1), "entries out of order")
    require(all(map(lt, rows.first_rows, islice(rows.first_rows, 1, None), strict=False)), "an entry without transfers")
    _require_moments(rows.indexes, rows.times, head, last)


def verify_transfers(rows: TransferRows, accounts: Accounts) -> None:
    """Validate a block of transfers against all `accounts` of the state."""
    _require_equal_lengths(rows.ids, rows.sources, rows.targets, rows.amounts, rows.statuses)
    kinds = rows.optional.get("kind", {})
    expiries = _rows_of(kinds, LegKind.EXPIRE)
    # Every row needs an id, except for the expiry of a hold.
    _require_ids([id_ for row, id_ in enumerate(rows.ids) if id_ or row not in expiries] if expiries else rows.ids)
    _require_bytes(rows.statuses, _STATUSES, "status")
    for numbers in (rows.sources, rows.targets):
        _require_within(numbers, 0, len(accounts.ids) - 1, "an account's number")
    for name, by_row in rows.optional.items():
        column, values = STORED[name], list(by_row.values())
        require(_ascends(list(by_row), 0, len(rows.ids) - 1), f"{column.noun}s out of order")
        require("" not in values and values_well_formed(column, values), f"a malformed {column.noun}")
    require(not any(rows.ids[row] for row in expiries), "an expiry with an id")
    _verify_amounts(rows, kinds)
    _verify_rows_of_holds(rows, kinds)
    _verify_captures_beyond(rows, kinds)
    for row in _rows_of(kinds, LegKind.CURRENCY):
        require(all(row in rows.optional.get(name, ()) for name in ("currency", "exponent")), "half a currency")
    closings = _rows_of(kinds, LegKind.CLOSE_PERIOD)
    require(closings == set(rows.optional.get("last_day", ())), "a malformed row of a closed period")
    _verify_available(rows)
    _verify_unknown_accounts(rows, accounts.ids, kinds)


def _rows_of(kinds: Mapping[int, str], *wanted: str) -> set[int]:
    """Return the rows of these kinds. Most blocks have few kinds, so the usual answer needs no loop."""
    return set() if set(wanted).isdisjoint(kinds.values()) else {row for row, kind in kinds.items() if kind in wanted}


def _verify_amounts(rows: TransferRows, kinds: Mapping[int, str]) -> None:
    """Check that transfers and captures have an amount, and that all other rows have 0.

    A capture of all that is still held (`rest`) names no amount, so it has 0 too if it was refused.
    """
    without_amount = kinds.keys() - _rows_of(kinds, *PAYMENT_KINDS)
    without_amount.update([row for row in rows.optional.get("rest", ()) if rows.statuses[row] != _OK])
    amounts = (
        [amount for row, amount in enumerate(rows.amounts) if row not in without_amount]
        if without_amount
        else rows.amounts
    )
    if amounts:
        _require_within(amounts, 1, BALANCE_MAX, "an amount")
    require(not any(rows.amounts[row] for row in without_amount), "an amount in a row that is no transfer")


def _verify_rows_of_holds(rows: TransferRows, kinds: Mapping[int, str]) -> None:
    """Check which rows have the three optional columns of holds.

    - `hold`, the id of a hold: exactly the rows that change a hold (extensions, captures, releases and expiries).
    - `held`, what the hold still reserves: exactly the successful rows that place or change a hold.
    - `released`: every successful release or expiry, and perhaps other successful rows that change a hold.
    """
    # A capture with `named_hold` took nothing from its hold, and so did not change it.
    changes = _rows_of(kinds, *_CHANGE_A_HOLD).difference(rows.optional.get("named_hold", ()))
    placed = _rows_of(kinds, LegKind.HOLD)
    succeeded = {row for row in changes | placed if rows.statuses[row] == _OK}
    must_release = succeeded & _rows_of(kinds, LegKind.RELEASE, LegKind.EXPIRE)
    may_release = succeeded - placed  # A final capture, for example, releases what it leaves.
    with_hold, with_held, with_released = [set(rows.optional.get(name, ())) for name in ("hold", "held", "released")]
    require(
        with_hold == changes and with_held == succeeded and must_release <= with_released <= may_release,
        "a malformed row of a hold",
    )


def _verify_captures_beyond(rows: TransferRows, kinds: Mapping[int, str]) -> None:
    """Check that a capture with `beyond_hold` is linked to its hold exactly if it took money from it (K63).

    `beyond` is the part of the amount that the hold did not cover. A capture that took nothing from the hold has the
    hold's id in `named_hold` instead of `hold`.
    """
    flagged, beyond, unlinked = [rows.optional.get(name, {}) for name in ("beyond_hold", "beyond", "named_hold")]
    took_nothing = {row for row in flagged if rows.statuses[row] != _OK or beyond.get(row) == rows.amounts[row]}
    require(
        all(kinds.get(row) == LegKind.CAPTURE for row in flagged)
        and all(row in flagged and 0 < part <= rows.amounts[row] for row, part in beyond.items())
        and set(unlinked) == took_nothing,
        "a malformed capture beyond a hold",
    )


def verify_holds(rows: HoldRows, head: StateHead, last_id: str, accounts: Accounts) -> None:
    """Validate a block of holds against all `accounts`. `last_id` is that of the previous hold."""
    # Transpose the `OpenHold` tuples into columns. `parts` counts the captures and releases of each hold.
    ids, callers, expiries, numbers, sources, targets, _, _, _, times, parts, *_ = zip(*rows.holds, strict=True)
    _require_ids(ids)
    require(all(map(lt, (last_id, *ids), ids, strict=False)), "holds out of order")
    require(values_well_formed(STORED["caller"], callers), "a malformed caller")
    _require_within(expiries, 0, TIME_NS_MAX, "the expiry of a hold")
    _require_within(numbers, 0, head.holds_placed - 1, "the number of a hold")
    _require_within(sources + targets, 1, len(accounts.ids) - 1, "an account's number")
    _require_within(times, 0, head.last_time_ns, "the time of a hold")
    _require_within(parts, 0, HOLD_PARTS_MAX, "the parts of a hold")
    _require_within([hold.extensions for hold in rows.holds], 0, HOLD_EXTENSIONS_MAX, "the extensions of a hold")
    require(
        all(
            hold.held > 0 and hold.captured >= 0 and hold.held + hold.captured <= hold.amount <= BALANCE_MAX
            for hold in rows.holds
        ),
        "a hold whose figures do not add up",  # M9
    )
    bounds, currencies = accounts.settings.bounds, accounts.settings.currencies
    require(
        AccountState.CLOSED not in {bounds[account].state for account in sources + targets}, "a closed account's hold"
    )
    require(
        all(
            source != target and currencies[source] == currencies[target]
            for source, target in zip(sources, targets, strict=True)
        ),
        "a hold whose accounts do not fit",
    )


def _verify_available(rows: TransferRows) -> None:
    """Check that each refusal for lack of funds records an available amount below the requested amount.

    `rows.available` has one value for each row with a status in WITH_AVAILABLE. For a failed check leg, that is the
    value that the check found, which may be anything.
    """
    refused = places(rows.statuses, *WITH_AVAILABLE)
    require(
        len(refused) == len(rows.available),
        f"{len(rows.available)} balances for {len(refused)} rows that were refused for funds",
    )
    available_by_row = zip(refused, rows.available, strict=True)
    asked = rows.optional.get("asked", {})
    require(
        all(
            0 <= available < asked.get(row, rows.amounts[row]) or rows.statuses[row] == Reason.CHECK_FAILED.number
            for row, available in available_by_row
        ),
        "a refusal for funds, though the balance was enough",
    )


def _verify_unknown_accounts(rows: TransferRows, account_ids: Sequence[AccountId], kinds: Mapping[int, str]) -> None:
    """Check that each row has the account numbers that its kind and its status call for.

    A row names two accounts (source and target), one (source), or none, depending on its kind. An unused side is 0.
    Only a refused row may lack the number of an account that it names. For example, a transfer to an account that does
    not exist has the target 0. Each refused row with a 0 on either side stores a pair of ids in `rows.unknown_pairs`.
    """
    rows_with_ids = named_rows(rows.statuses, rows.sources, rows.targets)
    refused_as_unknown = places(rows.statuses, Reason.INVALID_ACCOUNT.number)
    pairs = rows.unknown_pairs
    require(len(rows_with_ids) == len(pairs), f"{len(pairs)} pairs of ids for {len(rows_with_ids)} unknown accounts")
    stored_ids = dict(zip(rows_with_ids, pairs, strict=True))
    require(all(row in stored_ids for row in refused_as_unknown), "account numbers that do not fit the statuses")
    has_only_plain_transfers = not kinds and NO_ACCOUNT not in rows.sources + rows.targets
    if has_only_plain_transfers:
        require(
            not any(map(eq, rows.sources, rows.targets, strict=False)), "account numbers that do not fit the statuses"
        )
        return
    for row in _rows_to_check(rows, kinds, stored_ids):
        numbers = (rows.sources[row], rows.targets[row])
        count = _ACCOUNTS_NAMED[kinds.get(row, LegKind.TRANSFER)]
        # A single transfer with an unknown account is refused as INVALID_ACCOUNT. A leg of a transaction, or a row of
        # another kind, may have been refused for another reason.
        may_lack = row in stored_ids and (
            rows.statuses[row] == Reason.INVALID_ACCOUNT.number or row in rows.optional.get("leg", ()) or row in kinds
        )
        # The unused sides are 0, the used sides have numbers, and the source differs from the target.
        fits = (
            not any(numbers[count:])
            and (may_lack or all(numbers[:count]))
            and (not numbers[0] or numbers[0] != numbers[1])
        )
        require(fits, "account numbers that do not fit the statuses")
        if row in stored_ids:
            _verify_stored_ids(stored_ids[row], numbers, count, account_ids)


def _rows_to_check(rows: TransferRows, kinds: Mapping[int, str], stored_ids: Mapping[int, object]) -> list[int]:
    """Return all rows in `stored_ids`, and one sample of each pattern among the other rows.

    A pattern is (kind, has a source, has a target, source equals target). Rows of one pattern pass or fail together.
    """
    all_rows, sources, targets = range(len(rows.ids)), rows.sources, rows.targets
    traits = map(kinds.get, all_rows), map(bool, sources), map(bool, targets), map(eq, sources, targets, strict=False)
    samples = {pattern: row for row, pattern in enumerate(zip(*traits, strict=True)) if row not in stored_ids}
    return [*samples.values(), *stored_ids]


def _verify_stored_ids(
    ids: Sequence[AccountId], numbers: Sequence[int], count: int, account_ids: Sequence[AccountId]
) -> None:
    """Validate the (source, target) ids that a refused row stores against its (source, target) account numbers.

    `count` is how many accounts a row of this kind names. A side with a number must have the id of that account, an
    unused side must be empty, and if both sides are used, their ids must differ.
    """
    _require_ids(ids[:count])
    _require_customers(ids)
    require(
        all(number == NO_ACCOUNT or account_ids[number] == id_ for number, id_ in zip(numbers, ids, strict=True))
        and not any(ids[count:])
        and (count < len(ids) or ids[0] != ids[1]),
        "ids of unknown accounts that do not fit the account numbers",
    )


def _require_equal_lengths(*columns: Sized) -> None:
    require(len(set(map(len, columns))) == 1, "columns of unequal length")


def _require_ids(ids: Sequence[str]) -> None:
    require(ids_well_formed(ids), "a malformed id")


def _require_customers(accounts: Sequence[AccountId]) -> None:
    require(not any(map(str.startswith, accounts, repeat(SYSTEM_PREFIX))), "a system account among the customers'")


def _require_within(column: Sequence[int], least: int, most: int, what: str) -> None:
    require(least <= min(column) and max(column) <= most, f"{what} outside {least} to {most}")


def _require_bytes(column: bytes, known: bytes, what: str) -> None:
    unknown = column.translate(None, known)  # This deletes all known bytes.
    require(not unknown, f"an unknown {what}: {unknown[:1].hex()}")


def _require_moments(indexes: Sequence[int], times: Sequence[int], head: StateHead, last: Moment) -> None:
    """Require that log indexes and timestamps never decrease, and lie between `last` and the snapshot's own."""
    previous_index, previous_time_ns = last
    require(_ascends(indexes, max(previous_index, 1), head.applied_index), "log indexes out of order")
    require(_ascends(times, previous_time_ns, head.last_time_ns), "timestamps out of order")


def _ascends(column: Sequence[int], least: int, most: int) -> bool:
    """Whether the values never decrease, and are all from `least` to `most`."""
    return least <= column[0] and column[-1] <= most and sorted(column) == list(column)

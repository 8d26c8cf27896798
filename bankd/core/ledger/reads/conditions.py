"""Decide whether a row belongs on a page of the history. Rows in memory and in history files get the same test.

history.py and the readers of history files apply the filters of a `ListTransfers` query with these functions. Each
`tests_...` function says whether a query needs a group of filters at all, so that the caller can skip the group.

The account and the times of a query are not tested here: they choose which rows are read at all.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import cache
from typing import Any, Final

from bankd.core.columns import SEARCHED
from bankd.core.labels import PAIR_END, has_labels
from bankd.core.ledger.queries import ListTransfers, selected_prefixes
from bankd.core.ledger.state.account_arrays import indexes_between
from bankd.types import BALANCE_MAX, PAYMENT_KINDS, RECORDED_REASONS, AccountId, LegKind, Reason

KEY_COLUMNS: Final = ("reference", "labels")  # These have an index.

ValueOf = Callable[[str], Any]  # returns the value of one row in the column with this name, or None if it has none
Payment = tuple[int, int, int, int]  # a row, the numbers of its source and its target, and its amount


def indexed_keys(query: ListTransfers) -> tuple[tuple[str, str], ...]:
    """Return the query's indexed conditions as (column, key) pairs: its reference, and each of its labels.

    The first pair is likely to be the most selective: the reference, or else the longest label.
    """
    pairs = sorted(query.labels.split(PAIR_END), key=len, reverse=True)
    keys = [("reference", query.reference), *[("labels", pair) for pair in pairs]]
    return tuple([(name, key) for name, key in keys if key])


def tests_payments(query: ListTransfers) -> bool:
    """Whether the query filters by prefix or amount, so that `matching_payments` is needed."""
    return bool(query.prefix) or query.has_amounts


def matching_payments(query: ListTransfers, ids: Sequence[AccountId], payments: Iterable[Payment]) -> Iterator[int]:
    """Yield the rows that meet the conditions on the amount and the prefix. `ids` has the accounts by number.

    A row has the account number 0 where it named an account that did not exist. That number matches no prefix.
    """
    least = query.amount_min or 0
    most = BALANCE_MAX if query.amount_max is None else query.amount_max
    if not query.prefix:
        return (row for row, _, _, amount in payments if least <= amount <= most)
    prefixes = selected_prefixes(query.prefix, query.within)
    return (
        row
        for row, source, target, amount in payments
        if least <= amount <= most
        and ((source and ids[source].startswith(prefixes)) or (target and ids[target].startswith(prefixes)))
    )


def filters_by_amount_or_status(query: ListTransfers) -> bool:
    """Whether the query's amount or status filter is selective enough for `offsets_by_amount_and_status`."""
    return query.has_amounts or bool(query.statuses and Reason.OK.number not in reasons_of(query.statuses))


def offsets_by_amount_and_status(query: ListTransfers, amounts: Any, statuses: bytes) -> list[int]:
    """Return the offsets in the columns `amounts` and `statuses` that pass the query's amount and status filters."""
    least = query.amount_min or 0
    most = BALANCE_MAX if query.amount_max is None else query.amount_max
    # A table for `translate`, which maps each status byte to 1 if the query accepts it, and otherwise to 0.
    is_wanted = bytes(map(reasons_of(query.statuses).__contains__, range(256))) if query.statuses else b"\1" * 256
    return indexes_between(amounts, least, most, statuses.translate(is_wanted))


def row_matches(query: ListTransfers, reason: int, value_of: ValueOf) -> bool:
    """Whether a row with this status byte and these values meets the conditions on them."""
    return (not query.statuses or reason in reasons_of(query.statuses)) and values_match(query, value_of)


@cache
def reasons_of(statuses: tuple[int, ...]) -> Collection[int]:
    """Return the stored status bytes (`Reason`) that clients see as one of these statuses."""
    return frozenset(number for number, reason in RECORDED_REASONS.items() if reason.status in statuses)


def tests_values(query: ListTransfers, columns: Collection[str]) -> bool:
    """Whether `values_match` can be false for a row that has values only in these columns."""
    return bool(
        "kind" in columns  # Even a query without `kinds` accepts only some kinds (`kinds_of`).
        or query.kinds
        or query.text
        or query.reference
        or query.caller
        or query.labels
        or query.value_date_min
        or query.value_date_max
        or query.only_day
    )


def deciding_kinds(query: ListTransfers) -> Collection[str | None]:
    """Return the accepted values of the column `kind`, if that column alone decides a match. Otherwise return ().

    The values include None if transfers match, because a row without a kind is a transfer.
    """
    has_values = query.text or query.reference or query.caller or query.labels
    has_dates = query.value_date_min or query.value_date_max or query.only_day
    if has_values or has_dates or query.statuses or query.within or tests_payments(query):
        return ()
    kinds = kinds_of(query)
    return (None, *kinds) if LegKind.TRANSFER in kinds else kinds


def kinds_of(query: ListTransfers) -> Collection[LegKind]:
    return query.kinds or PAYMENT_KINDS


def values_match(query: ListTransfers, value_of: ValueOf) -> bool:
    """Whether a row passes the filters on kind, reference, labels, caller, value date and text."""
    if (value_of("kind") or LegKind.TRANSFER) not in kinds_of(query):
        return False
    if (query.reference or query.labels) and not keys_match(query, value_of):
        return False
    if query.caller and value_of("caller") != query.caller:
        return False
    if (query.value_date_min or query.value_date_max) and not has_value_date(query, value_of):
        return False
    if query.only_day and value_of("value_date") not in (None, query.only_day):
        return False
    text = query.text.casefold()
    return not text or any(has_text(value_of(name) or "", text) for name in SEARCHED)


def keys_match(query: ListTransfers, value_of: ValueOf) -> bool:
    if query.reference and value_of("reference") != query.reference:
        return False
    return not query.labels or has_labels(value_of("labels") or "", query.labels)


def has_value_date(query: ListTransfers, value_of: ValueOf) -> bool:
    day = value_of("value_date")  # ISO dates sort chronologically as strings.
    return day is not None and query.value_date_min <= day <= (query.value_date_max or day)


def has_text(value: str, folded: str) -> bool:
    """Whether `value` contains the search text `folded`, which must be casefolded already."""
    return folded in value.casefold()

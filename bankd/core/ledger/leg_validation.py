"""Validate transactions and their legs, without reading the ledger's state.

The rules are K16, K23, K27 to K33, K38 to K45, K52 to K58, K61 and K62 in docs/reference/rules.md.

Clients call this module before they send, nodes before they propose, and the ledger before it applies. The fast path
functions are shortcuts that recognize common valid transactions; all others get the full check, `validate_transaction`.

The values of a whole transaction are called its `notes`.

A leg with `continues` pays what the leg before it left unpaid, which forms a chain. A leg with `rest` has no amount,
and stands for all that its hold still reserves.

A request with one invalid transaction is refused as a whole, and all its ids stay free. The refusal names the
transaction in `metadata["row"]`, counted from 0, and the leg in `metadata["leg"]`, counted from 1.
"""

from collections.abc import Mapping, Sequence, Set
from functools import lru_cache
from itertools import chain, permutations, starmap
from typing import Any, Final

import attrs

from bankd.core.columns import NO_VALUES, NOTES, STORED, Values
from bankd.core.days import FIRST_DAY
from bankd.core.ledger.commands import (
    NAME_A_HOLD,
    WITH_TWO_ACCOUNTS,
    Command,
    Leg,
    SubmitTransactions,
    SubmitTransfers,
    Transaction,
    TransactionColumns,
)
from bankd.core.ledger.validation import (
    BATCH_EMPTY,
    BATCH_TOO_LARGE,
    CLIENT_TX_ID_INVALID,
    SYSTEM_PREFIX,
    are_customers,
    columns_well_formed,
    cut_id,
    refuse,
    rows_well_formed,
    texts_well_formed,
    validate_account_id,
    validate_amount,
    validate_pair,
    validate_tx_id,
    validate_written,
)
from bankd.errors import Refusal
from bankd.types import (
    BALANCE_MAX,
    BATCH_LEGS_MAX,
    DEFAULT_CURRENCY,
    ID_BYTES_MAX,
    LEGS_MAX,
    NO_CEILING,
    NO_FLOOR,
    LegKind,
)

LEG_INVALID: Final = "LEG_INVALID"
LEGS_OUT_OF_RANGE: Final = "LEGS_OUT_OF_RANGE"

HEADER_ID_BYTES_MAX: Final = ID_BYTES_MAX - len(f"#{LEGS_MAX}")  # so that the id of every leg is valid

_RECENT_CHARS_MAX: Final = 256  # longer values bypass the cache of `_validate_recent_value`
_OF_TRANSACTION: Final = frozenset(NOTES)
_OF_EVERY_LEG: Final = _OF_TRANSACTION - {"labels"}
_SETTINGS: Final = frozenset({"floor", "ceiling", "state", "account_labels", "velocity", "spend_until"})
_CONDITIONS: Final = frozenset({"balance_min", "balance_max", "available_min", "available_max"})
_OF_CHAINS: Final = frozenset({"continues", "at_most"})
# The optional fields that each kind of leg may have.
_FIELDS: Final[Mapping[LegKind, Set[str]]] = {
    LegKind.TRANSFER: _OF_EVERY_LEG | _OF_CHAINS | {"currency", "reverses", "up_to", "sweep", "force", "to_ceiling"},
    LegKind.OPEN: _OF_EVERY_LEG | _SETTINGS | {"currency", "exist_ok"},
    LegKind.UPDATE: _OF_EVERY_LEG | _SETTINGS,
    LegKind.CHECK: _OF_EVERY_LEG | _CONDITIONS,
    LegKind.CURRENCY: _OF_EVERY_LEG | {"currency", "exponent", "is_default"},
    LegKind.HOLD: _OF_EVERY_LEG | _OF_CHAINS | {"currency", "up_to", "force", "expires_in_ms", "never_expires"},
    LegKind.CAPTURE: _OF_EVERY_LEG | {"currency", "hold", "rest", "keep_open", "force", "beyond_hold"},
    LegKind.RELEASE: _OF_EVERY_LEG | {"currency", "hold", "rest"},
    LegKind.CLOSE_PERIOD: _OF_EVERY_LEG | {"last_day"},
    LegKind.EXTEND: _OF_EVERY_LEG | {"currency", "hold", "expires_in_ms", "never_expires"},
}
_TRANSFER: Final = LegKind.TRANSFER  # a global is faster than a member of an enum
_FAST_PATH_LEGS_MAX: Final = 16
# The shapes that `fits_fast_path` accepts. A shape is a leg's kind, followed by the names of its values, such as
# (CAPTURE, "hold", "currency"). Each is listed with and without a currency, in all orders, so a lookup need not sort.
_FAST_PATH_SHAPES: Final = frozenset(
    (kind, *names)
    for kind, *required in ([_TRANSFER], [LegKind.HOLD], [LegKind.CAPTURE, "hold"], [LegKind.CAPTURE, "hold", "rest"])
    for names in chain(permutations(required), permutations([*required, "currency"]))
)


def validate_transactions(command: SubmitTransactions, *, first_row: int = 0) -> Refusal | None:
    """Return why this request is refused, or None. A refusal numbers the transactions from `first_row` on."""
    if not command.transactions.tx_ids:
        return refuse(BATCH_EMPTY, "a request must have at least one transaction")
    if (refusal := validate_leg_count(command.leg_count)) is not None:
        return refusal
    if (invalid := first_invalid(command.transactions)) is None:
        return None
    position, refusal = invalid
    row = first_row + position
    prefix = f"transaction {row}: " if row > 0 or len(command.transactions) > 1 else ""
    return _with_position(refusal, prefix, row=str(row), client_tx_id=cut_id(command.transactions.tx_ids[position]))


def first_invalid(sent: TransactionColumns) -> tuple[int, Refusal] | None:
    """Return the position of the first invalid transaction among one or more, and its refusal, or None.

    A success is remembered in `sent.is_checked`.
    """
    if not _columns_fit_fast_path(sent):
        for position, transaction in enumerate(sent):
            if (refusal := validate_transaction(transaction)) is not None:
                return position, refusal
        sent.is_checked = True
    return None


def validate_leg_count(legs: int) -> Refusal | None:
    """Return why a request with so many legs in all is refused (K16), or None."""
    if legs <= BATCH_LEGS_MAX:
        return None
    message = f"a request has at most {BATCH_LEGS_MAX} legs, and a transaction at most {LEGS_MAX}; this one has {legs}"
    return refuse(BATCH_TOO_LARGE, message, limit=str(BATCH_LEGS_MAX))


def transactions_well_formed(command: SubmitTransactions) -> bool:
    """Whether the ledger may apply this command. It checks again, because a log may contain anything (K14)."""
    sent = command.transactions
    return bool(sent.tx_ids) and first_invalid(sent) is None and is_caller_name(command.caller)


def check_together(commands: Sequence[Command]) -> None:
    """Check the transactions of several commands at once, which takes little longer than those of one.

    If all are valid, they are marked `is_checked`, so that `transactions_well_formed` need not check them again.
    """
    parts = [command.transactions for command in commands if type(command) is SubmitTransactions]
    unchecked = [part for part in parts if part.tx_ids and not part.is_checked]
    if len(unchecked) > 1 and _columns_fit_fast_path(TransactionColumns.join(unchecked)):
        for part in unchecked:
            part.is_checked = True


def _columns_fit_fast_path(sent: TransactionColumns) -> bool:
    """Whether these transactions are valid, have no chains, and have only legs between two accounts.

    The check goes column by column, in a fraction of the time of `validate_transaction`: first the numbers of legs,
    then which fields occur together, and then the ids, the amounts and the contents of those fields. A success is
    remembered in `sent.is_checked`. If the result is false, the transactions may be valid nevertheless.
    """
    if sent.is_checked:
        return True
    if not (1 <= min(sent.leg_counts) <= max(sent.leg_counts) <= LEGS_MAX):
        return False
    values = list(filter(None, sent.values))
    amounts = sent.amounts
    # Collect the distinct shapes: a kind and the names of the values. A transfer without values always fits.
    shapes = {
        (kind, *leg_values)
        for kind, leg_values in zip(sent.kinds, sent.values, strict=True)
        if leg_values or kind is not _TRANSFER
    }
    if not (all(starmap(_shape_fits_fast_path, shapes)) and _OF_TRANSACTION.issuperset(sent.notes)):
        return False
    # A leg with `rest` must have the amount 0, but `rows_well_formed` accepts only 1 or more. So for such a leg, pass
    # it 1 if the amount is right, and 0 if it is wrong.
    if values and "rest" in chain(*shapes):
        amounts = [
            int(amount == 0) if "rest" in leg_values else amount
            for amount, leg_values in zip(amounts, sent.values, strict=True)
        ]
    sent.is_checked = (
        texts_well_formed(sent.tx_ids, HEADER_ID_BYTES_MAX)
        and rows_well_formed(SubmitTransfers(sent.tx_ids, sent.sources, sent.targets, amounts, sent.notes))
        and all(map(any, sent.notes.values()))
        and (not values or _are_valid_values(values))
    )
    return sent.is_checked


@lru_cache(maxsize=256)
def _shape_fits_fast_path(kind: LegKind, *names: str) -> bool:
    """Whether a leg between two accounts may have these fields together, whatever the other legs are."""
    fits = kind in WITH_TWO_ACCOUNTS and _FIELDS[kind] >= set(names) and _OF_CHAINS.isdisjoint(names)
    return fits and not _contradiction(kind, dict.fromkeys(names, 1))  # 1 stands for any valid value.


def _are_valid_values(rows: Sequence[Values]) -> bool:
    """Whether all these values are valid, and none is 0 or empty."""
    columns = {name: [row[name] for row in rows if name in row] for name in dict.fromkeys(chain(*rows))}
    return all(map(all, columns.values())) and columns_well_formed(columns)


def fits_fast_path(tx_id: str, legs: Sequence[Leg], notes: Values = NO_VALUES) -> bool:
    """Whether this is a valid transaction of a few transfers, holds and captures, with short ids in ASCII.

    Its legs name at most a currency, a hold and `rest`. A client calls this first, because it takes a third of the
    time of `validate_transaction`. If the result is false, the transaction may be valid nevertheless.
    """
    if notes and _validate_values(notes, _OF_TRANSACTION, "a transaction"):
        return False
    ids = [tx_id]  # The ids of the transaction, its holds and its accounts are checked together at the end.
    for leg in legs:
        kind, source, target, values = leg.kind, leg.source, leg.target, leg.values
        if not (source and target and source != target and SYSTEM_PREFIX not in (source[0], target[0])):
            return False
        if values or kind is not _TRANSFER:
            if (kind, *values) not in _FAST_PATH_SHAPES:
                return False
            # `_validate_recent_value` returns a refusal for an invalid currency. Its last argument is `may_remove`.
            if "currency" in values and _validate_recent_value("currency", values["currency"], False):
                return False
            if "hold" in values:
                ids.append(values["hold"])
        if "rest" in values:
            if leg.amount != 0 or values["rest"] is not True:
                return False
        elif not 0 < leg.amount <= BALANCE_MAX:
            return False
        ids += source, target
    text = "".join(ids)
    # If all ids together are within the limit, so is each, and the slower `max` is skipped.
    is_short = len(text) <= HEADER_ID_BYTES_MAX or max(map(len, ids)) <= HEADER_ID_BYTES_MAX
    return 0 < len(legs) <= _FAST_PATH_LEGS_MAX and is_short and all(ids) and text.isascii() and text.isprintable()


def validate_transaction(transaction: Transaction) -> Refusal | None:
    """Return why this transaction is invalid, or None."""
    tx_id, legs = transaction.tx_id, transaction.legs
    if not 1 <= len(legs) <= LEGS_MAX:
        return refuse(
            LEGS_OUT_OF_RANGE, f"a transaction has 1 to {LEGS_MAX} legs, not {len(legs)}", limit=str(LEGS_MAX)
        )
    if (refusal := validate_tx_id(tx_id)) is not None:
        return refusal
    if len(legs) > 1 and len(tx_id.encode()) > HEADER_ID_BYTES_MAX:
        message = (
            f"the id of a transaction of several legs has at most {HEADER_ID_BYTES_MAX} bytes: each leg adds its number"
        )
        return refuse(CLIENT_TX_ID_INVALID, message, limit=str(HEADER_ID_BYTES_MAX))
    if transaction.values and (refusal := _validate_values(transaction.values, _OF_TRANSACTION, "a transaction")):
        return refusal
    # Checking all account ids together takes as long as checking one. Go leg by leg only to find an invalid one.
    has_valid_ids = are_customers([account for leg in legs for account in _accounts_of(leg)])
    for number, leg in enumerate(legs, 1):
        refusal = None if has_valid_ids else _validate_accounts(leg)
        refusal = refusal or _validate_leg(leg)
        if refusal is None and "continues" in leg.values:
            # `number` counts from 1, so `number - 2` is the index of the previous leg.
            refusal = _validate_link(legs[number - 2] if number > 1 else None, leg)
        if refusal is not None:
            return _with_position(refusal, f"leg {number}: " if len(legs) > 1 else "", leg=str(number))
    return None


def _accounts_of(leg: Leg) -> tuple[str, ...]:
    if leg.kind in WITH_TWO_ACCOUNTS:
        return leg.source, leg.target
    return (leg.source,) if leg.kind in (LegKind.OPEN, LegKind.UPDATE, LegKind.CHECK) else ()


def _validate_accounts(leg: Leg) -> Refusal | None:
    refusals = [validate_account_id(account, system_allowed=False) for account in _accounts_of(leg)]
    return next(filter(None, refusals), None)


def _validate_leg(leg: Leg) -> Refusal | None:
    """Return why a leg is invalid, or None. Check its kind and amount, then each value, then the values together."""
    kind, values = leg.kind, leg.values
    if kind in WITH_TWO_ACCOUNTS:
        refusal = _validate_leg_amount(leg) or validate_pair(leg.source, leg.target, kind)
        if refusal is not None:
            return refusal
        if not values and kind not in NAME_A_HOLD:  # It has no values to check, and needs none.
            return None
    elif kind not in _FIELDS:
        return refuse(LEG_INVALID, f"a leg must have one of the kinds {', '.join(_FIELDS)}")
    elif leg.target or leg.amount or (leg.source and not _accounts_of(leg)):
        return refuse(LEG_INVALID, f"a leg of the kind {kind} moves no money")
    refusal = _validate_values(values, _FIELDS[kind], "this kind of leg", may_remove=kind is LegKind.UPDATE)
    if refusal is not None:
        return refusal
    fault = _contradiction(kind, values)
    return refuse(LEG_INVALID, fault) if fault else None


def _validate_leg_amount(leg: Leg) -> Refusal | None:
    if "rest" in leg.values:
        return refuse(LEG_INVALID, "a leg has an amount or rest, not both") if leg.amount else None
    if leg.amount == 0 and leg.kind is LegKind.EXTEND:
        has_expiry = "expires_in_ms" in leg.values or "never_expires" in leg.values
        return None if has_expiry else refuse(LEG_INVALID, "an extension needs an amount, an expiry, or both")
    return validate_amount(leg.amount)


def _validate_link(before: Leg | None, leg: Leg) -> Refusal | None:
    """Return why a leg cannot continue the one before it (K52, K56), or None. `before` is None for the first leg.

    After a leg with `to_ceiling`, the chain is a waterfall. After any other leg with `up_to`, it pays one target.
    """
    if before is not None and "to_ceiling" in before.values:
        fault = _fault_in_waterfall(before, leg)
        return refuse(LEG_INVALID, fault) if fault else None
    if before is None or "up_to" not in before.values:
        return refuse(LEG_INVALID, "a leg that continues must follow a leg with up_to or to_ceiling")
    if "to_ceiling" in leg.values:
        return refuse(LEG_INVALID, "a leg with to_ceiling can only continue a leg with to_ceiling")
    shared = {
        "kind": before.kind is leg.kind,
        "amount": before.amount == leg.amount,
        "target": before.target == leg.target,
        "currency": before.values.get("currency") == leg.values.get("currency"),
    }
    if differing := [name for name, is_same in shared.items() if not is_same]:
        return refuse(LEG_INVALID, f"a leg that continues must name the same {differing[0]} as the leg before it")
    return None


def _fault_in_waterfall(before: Leg, leg: Leg) -> str:
    """Return why `leg` cannot follow `before` in a waterfall, or "" if it can."""
    earlier, values = before.values, leg.values
    if leg.kind is not _TRANSFER:
        return "the legs of a waterfall must be transfers"
    if before.source != leg.source:
        return "the legs of a waterfall must name the same source: a chain has one source or one target"
    if before.amount != leg.amount or earlier.get("currency") != values.get("currency"):
        return "the legs of a waterfall must name the same amount and currency"
    # Otherwise a later target could get money that an earlier one was denied.
    if ("up_to" in earlier) != ("up_to" in values) or ("sweep" in earlier) != ("sweep" in values):
        return "up_to and sweep must be on all legs of a waterfall, or on none"
    if "up_to" in values and "to_ceiling" not in values:
        return "in a waterfall with up_to, the last leg needs to_ceiling, too"
    return ""


def _validate_values(values: Values, allowed: Set[str], owner: str, *, may_remove: bool = False) -> Refusal | None:
    """Return why one of these values is invalid, or None. `may_remove` allows a label with an empty value."""
    for name, value in values.items():
        if name not in allowed:
            return refuse(LEG_INVALID, f"{owner} has no field {name}")
        is_long = isinstance(value, str) and len(value) > _RECENT_CHARS_MAX
        validate = _validate_value if is_long else _validate_recent_value
        if refusal := validate(name, value, may_remove):
            return refusal
    return None


def _validate_value(name: str, value: Any, may_remove: bool) -> Refusal | None:
    if value == "":
        return refuse(LEG_INVALID, f"{name} is empty: leave it out")
    return validate_written(name, value, may_remove)


# Most legs repeat a currency, a floor or a date of earlier legs. A long text is not cached: it may have megabytes.
_validate_recent_value: Final = lru_cache(maxsize=256)(_validate_value)


def _contradiction(kind: LegKind, values: Values) -> str:
    """Return why these values, each valid on its own, cannot be combined in one leg, or an empty text."""
    if "force" in values or "reverses" in values:
        for name in ("up_to", "continues", "to_ceiling", "at_most"):
            if name in values:
                return f"{name} cannot be combined with force or with a reversal"
    if values.get("at_most", 0) < 0:
        return "at_most must be 0 or more minor units"
    if "sweep" in values and "up_to" not in values:
        return "sweep needs up_to"
    if kind in NAME_A_HOLD and "hold" not in values:
        return "an extension must name its hold" if kind is LegKind.EXTEND else f"a {kind} must name its hold"
    if "rest" in values and "beyond_hold" in values:
        return "beyond_hold needs an amount: a capture of the rest takes only what is held"
    if "rest" in values and "keep_open" in values:
        return "keep_open needs an amount: a capture of the rest leaves nothing"
    if "expires_in_ms" in values and "never_expires" in values:
        return "a hold has expires_in_ms or never_expires, not both"
    if values.get("expires_in_ms") == 0:
        return "expires_in_ms must be 1 or more; for a hold without an end, set never_expires"
    if values.get("floor", NO_FLOOR) > values.get("ceiling", NO_CEILING):
        return "the floor is above the ceiling"
    if kind is LegKind.UPDATE and _SETTINGS.isdisjoint(values):
        return "an update must name a floor, a ceiling, a state, a label, velocity limits or spend_until"
    if kind is LegKind.CHECK and _CONDITIONS.isdisjoint(values):
        return "a check must name a least or a greatest balance or available amount"
    if kind is LegKind.CURRENCY and not ("currency" in values and "exponent" in values):
        return "a currency needs a code and an exponent"
    if kind is LegKind.CLOSE_PERIOD and values.get("last_day", "") < FIRST_DAY:
        return f"a period needs its last day, which is {FIRST_DAY} or later"
    if "is_default" in values and values["exponent"] != DEFAULT_CURRENCY.exponent:
        return f"the default currency keeps the exponent {DEFAULT_CURRENCY.exponent}, because balances are stored in it"
    return ""


def _with_position(refusal: Refusal, prefix: str, **metadata: str) -> Refusal:
    """Return the refusal with the position of the invalid transaction or leg in its message and metadata."""
    return attrs.evolve(refusal, message=prefix + refusal.message, metadata={**refusal.metadata, **metadata})


def is_caller_name(name: str) -> bool:
    """Whether a row can store this as its caller (K34). An empty name stands for no caller."""
    return not name or texts_well_formed((name,), STORED["caller"].limit)

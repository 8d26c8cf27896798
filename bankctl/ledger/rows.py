"""The output columns that transactions and holds add to a row of the history, and the values for these columns.

`history`, `watch`, `export` and the payment commands combine the column groups below.

All these columns are rare, so the output of a bank without these features does not change.

Most columns show the field of `Transfer` with the same name, which is documented there.
"""

from collections.abc import Iterable, Iterator, Sequence
from datetime import date
from operator import attrgetter
from typing import Final

import attrs

from bankctl.ledger.currencies import Currencies
from bankctl.printing.columns import (
    BOUND,
    EXACT_TEXT,
    MONEY,
    SMALL_INT,
    TIME,
    USER_LABELS,
    WORD,
    YES_NO,
    Column,
    Kind,
    Row,
    Value,
    bound,
    decimal_in,
    has_rare_values,
    money_in,
    to_the_millisecond,
)
from bankctl.printing.limits import LIMITS, USE
from bankctl.session.command_context import CommandContext
from bankd.base.text.times import rfc3339
from bankd.base.text.units import format_money
from bankd.client import NEVER, Account, Hold, Transfer
from bankd.client.rules.rows import transaction_id
from bankd.client.toolkit.arguments import moment
from bankd.types import BALANCE_MAX, NO_END, PAYMENT_KINDS, LegKind, Stale

HOLD_KINDS: Final = (LegKind.HOLD, LegKind.EXTEND, LegKind.CAPTURE, LegKind.RELEASE, LegKind.EXPIRE)

LEG: Final = Kind(
    json=int, cell=lambda leg, row: f"{leg} of {row['legs']}", csv=lambda leg, _: str(leg), takes_row=True
)
# The amount that a leg requested. A sweep, which moves all that an account has above 0, requests BALANCE_MAX.
ASKED: Final = attrs.evolve(MONEY, cell=lambda asked, row: "all" if asked == BALANCE_MAX else MONEY.cell(asked, row))


def _amount_cell(amount: int, row: Row) -> str:
    """Format an amount, or use words if a refused leg named no figure.

    A refused capture of all that a hold has left (`rest`) is recorded with 0, and a refused sweep with BALANCE_MAX.
    """
    if row.get("rest") and not amount:
        return "the rest"
    return (ASKED if row.get("sweep") else MONEY).cell(amount, row)


AMOUNT: Final = attrs.evolve(MONEY, cell=_amount_cell)


def _currency_of_balance(row: Row) -> Row:
    code = row.get("balance_currency")
    return row if code is None else {"currency": code, "exponent": row["balance_exponent"]}


# The balance of the account whose history is listed. `balance_values` gives it that account's currency.
BALANCE: Final = attrs.evolve(
    MONEY,
    cell=lambda balance, row: money_in(balance, _currency_of_balance(row)),
    csv=lambda balance, row: decimal_in(balance, _currency_of_balance(row)),
)
# The arguments of the legs that are not payments, as they were sent.
SETTINGS: Final = (
    Column("floor", BOUND, below_if_narrow=True, rare=True),
    Column("ceiling", BOUND, below_if_narrow=True, rare=True),
    Column("state", WORD, below_if_narrow=True, rare=True),
    Column("account_labels", USER_LABELS, below_if_narrow=True, rare=True),
    Column("exist_ok", YES_NO, below_if_narrow=True, rare=True),
    Column("balance_min", MONEY, below_if_narrow=True, rare=True),
    Column("balance_max", MONEY, below_if_narrow=True, rare=True),
    Column("available_min", MONEY, below_if_narrow=True, rare=True),
    Column("available_max", MONEY, below_if_narrow=True, rare=True),
    Column("is_default", YES_NO, below_if_narrow=True, rare=True),
    Column("velocity", LIMITS, below_if_narrow=True, rare=True),
    Column("last_day", WORD, below_if_narrow=True, rare=True),
)
HOLD: Final = Column("hold", EXACT_TEXT, below_if_narrow=True, rare=True)  # of a capture, a release or an expiry
EXCEEDED: Final = Column("exceeded", USE, below_if_narrow=True, rare=True)  # the velocity limit that refused the row
HOLD_COLUMNS: Final = (
    HOLD,
    Column("held", MONEY, below_if_narrow=True, rare=True),  # what the hold still reserves after this row
    Column("released", MONEY, below_if_narrow=True, rare=True),
    Column("rest", YES_NO, in_table=False, rare=True),
    Column("keep_open", YES_NO, in_table=False, rare=True),
    Column("expires_at", TIME, "EXPIRES", below_if_narrow=True, rare=True),
)
END: Final = Kind(json=bound(rfc3339), cell=bound(to_the_millisecond), csv=bound(rfc3339))  # a time, or "none"
SPEND_UNTIL: Final = Column("spend_until", END, below_if_narrow=True, rare=True)
# Set if the leg covered only the part of the amount that the preceding legs had left.
CONTINUES: Final = Column("continues", YES_NO, in_table=False, rare=True)
SPENDING_COLUMNS: Final = (CONTINUES, SPEND_UNTIL)
# A waterfall pays several accounts in order, each up to its ceiling.
WATERFALL_COLUMNS: Final = (
    Column("to_ceiling", YES_NO, in_table=False, rare=True),
    Column("at_most", MONEY, below_if_narrow=True, rare=True),
    Column("left_over", MONEY, below_if_narrow=True, rare=True),
)
# Card payments can extend a hold, and capture more than it holds. `beyond` is the excess, such as a tip.
CARD_COLUMNS: Final = (  # the newest columns, which come after all others
    Column("beyond_hold", YES_NO, in_table=False, rare=True),
    Column("beyond", MONEY, below_if_narrow=True, rare=True),
    Column("named_hold", EXACT_TEXT, in_table=False, rare=True),
    # This is set only for an extension. A hold that is placed without an expiry just has no `expires_at`.
    Column("never_expires", YES_NO, below_if_narrow=True, rare=True),
)
# The columns for legs other than transfers, such as holds and updates of accounts. "Kind" means `LegKind` here.
OTHER_KINDS: Final = (
    Column("kind", WORD, rare=True),
    Column("account", EXACT_TEXT, below_if_narrow=True, rare=True),
    *SETTINGS,
    *HOLD_COLUMNS,
    EXCEEDED,
)

_TRANSFER: Final = LegKind.TRANSFER  # a global is faster than a member of an enum, and a batch has many rows
# The fields that a plain transfer leaves empty. They let `leg_values` return early for most rows.
_UNUSUAL: Final = attrgetter("legs", "value_date", "labels", "caller", "asked", "up_to", "force")


def leg_columns(text: Kind) -> list[Column]:
    """Return the columns that any transfer may have. `text` formats the columns that hold an id or a name."""
    columns = [
        Column("reason", WORD, in_table=False),  # of a refusal, if it says more than the status
        Column("transaction", text, in_table=False),  # its id, if it has several legs
        Column("leg", LEG),
        Column("legs", SMALL_INT, in_table=False),
        Column("value_date", WORD),
        Column("labels", USER_LABELS),
        Column("caller", text),
        Column("asked", ASKED),  # the most that a transfer was to move; in a hold or a release, its amount
        Column("up_to", YES_NO, in_table=False),
        Column("sweep", YES_NO),
        Column("force", YES_NO),
    ]
    return [attrs.evolve(column, below_if_narrow=True, rare=True) for column in columns]


def needs_wide(context: CommandContext, columns: Sequence[Column], first_rows: Iterable[Row], *, more: bool) -> bool:
    """Return whether CSV or tab-separated output should include the rare columns, judging by the first page.

    `more` says that further pages follow. They may need the currency columns if any currency of the bank has a code.
    """
    if not context.printer.has_fixed_columns:
        return False
    return has_rare_values(columns, first_rows) or (more and Currencies(context, read=Stale()).have_codes())


def money_of(holder: Transfer | Account | Hold, minor_units: int) -> str:
    """Write an amount in the currency of this row, account or hold."""
    return format_money(minor_units, holder.exponent, holder.currency)


def balance_values(row: Transfer, account: str | None, currencies: Currencies) -> Row:
    """Return the values that give BALANCE the currency of `account`, or none if the row's own currency will do.

    Only a row that moved money is sure to have the currency of its account. A refused one may name another currency.
    """
    if not account or row.balance is None or (row.ok and row.kind in PAYMENT_KINDS):
        return {}
    currency = currencies.of(account)
    return {"balance_currency": currency.code, "balance_exponent": currency.exponent}


def leg_values(row: Transfer) -> Row:
    """Return a row's values for the columns of this module.

    Only payments get an amount. Otherwise a script that reads the output could take a hold, say, for money to pay.
    """
    is_transfer = row.kind is _TRANSFER
    reason = None if row.error is None else row.reason
    has_reason = bool(reason and reason.beyond_status)  # The reason says more than the status.
    if is_transfer and not has_reason and not any(_UNUSUAL(row)):
        return {}
    values: dict[str, Value] = {
        "reason": reason.name if reason and has_reason else None,
        "transaction": transaction_id(row) if row.legs else None,
        "leg": row.leg or None,
        "legs": row.legs or None,
        "value_date": row.value_date.isoformat() if row.value_date else None,
        "labels": tuple(row.labels.items()) or None,
        "caller": row.caller or None,
        "asked": row.asked or None,
        "up_to": row.up_to or None,
        "continues": row.continues or None,
        "to_ceiling": row.to_ceiling or None,
        "at_most": row.at_most,
        "left_over": row.left_over or None,
        "sweep": row.sweep or None,
        "force": row.force or None,
        "exceeded": row.exceeded,
    }
    if not is_transfer:
        values |= {"kind": row.kind.value, "amount": row.amount if row.kind in PAYMENT_KINDS else None}
        if row.kind in HOLD_KINDS:
            values |= _hold_values(row)
        if not row.target:  # The leg concerns at most one account, as an update does.
            values |= {"account": row.source or None, "from": None, "to": None}
        values.update(_settings(row))
    return values


def _hold_values(row: Transfer) -> Row:
    return {
        "tx_id": row.tx_id or None,  # an expiry has none
        "hold": row.hold or None,
        "held": row.held,
        "released": row.released or None,
        "rest": row.rest or None,
        "keep_open": row.keep_open or None,
        "beyond_hold": row.beyond_hold or None,
        "beyond": row.beyond or None,
        "named_hold": row.named_hold or None,
        "never_expires": row.settings.get("never_expires") if row.kind is LegKind.EXTEND else None,
        "expires_at": row.expires_ns if row.held else None,
    }


def _settings(row: Transfer) -> Iterator[tuple[str, Value]]:
    """Yield the column key and the value of each setting that a leg was sent with."""
    if "spend_until" in row.settings:
        end = row.settings["spend_until"]
        yield "spend_until", NO_END if end is NEVER else moment("spend_until", end)
    for column in SETTINGS:
        value = row.settings.get(column.key)
        if isinstance(value, date):
            yield column.key, value.isoformat()
        elif value is not None and value is not False:
            yield column.key, tuple(value.items()) if column.kind is USER_LABELS else value


# These markers are in the id and the memo of the row that records a --batch-id (batch/guard/batch_id.py).
BATCH_ID: Final = "batch-id:"
BATCH_MEMO: Final = "payment list "


def batch_of(row: Transfer) -> str:
    """Return the --batch-id if this row is the marker that `bankctl batch` records for it, and otherwise ""."""
    is_record = row.ok and row.kind is LegKind.CHECK and row.memo.startswith(BATCH_MEMO) and BATCH_ID in row.tx_id
    return row.tx_id.rpartition(BATCH_ID)[2] if is_record else ""

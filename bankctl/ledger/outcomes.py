"""Describe a row of the history in words: the requested action, and its outcome.

Commands such as `transfer`, `status` and `watch` print these texts. `row_of` converts a `Transfer` to a `Row` for
printing.
"""

from collections.abc import Mapping, Sequence
from typing import Final

from bankctl.ledger.causes import cause
from bankctl.ledger.rows import HOLD_KINDS, SETTINGS, SPEND_UNTIL, leg_values, money_of
from bankctl.printing.columns import CURRENCY, INT, Column, Kind, Row, currency_values, to_cells, to_the_millisecond
from bankd.client import Transfer
from bankd.client.toolkit.causes import NOTHING_KNOWN, Background, refused_words
from bankd.core import columns
from bankd.core.versions import REVERSALS_SINCE
from bankd.types import BALANCE_MAX, LegKind, Reason, TransferStatus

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


# JSON and CSV show the status name. People get words, because even a refusal's name begins with COMMITTED.
STATUS: Final = Kind(
    json=str, cell=status_words, csv=lambda name, _: name, brief=lambda cell: cell.partition(":")[0], takes_row=True
)


def outcome(transfer: Transfer, known: Background = NOTHING_KNOWN) -> str:
    """Describe the recorded outcome. A refusal includes the cause that applied at the time.

    `known` has the details from `causes.find_background`.
    """
    if transfer.reason is None or transfer.reason is Reason.OK:
        return WORDS[transfer.status]
    why = cause(transfer, known)
    return f"{refused_words(transfer.reason)} ({why})" if why else refused_words(transfer.reason)


def action(row: Transfer) -> str:
    """Return what a row was to do, such as `ann -> bob  12.50` or `update ann  state frozen`."""
    if row.kind in HOLD_KINDS:
        name = " ".join(filter(None, (row.kind, row.hold or row.named_hold)))
        return f"{name}  {row.source} -> {row.target}  {effect_on_hold(row)}"
    if row.kind in (LegKind.TRANSFER, LegKind.EMPTY):
        amount = money_of(row, row.amount)
        if asked := describe_variable_amount(row):
            amount = f"{amount} ({asked})" if row.ok else asked
        return f"{row.source} -> {row.target}  {amount}{'  forced' if row.force else ''}"
    if row.kind is LegKind.TRANSACTION:
        return f"transaction of {row.legs} legs"
    if row.kind is LegKind.CURRENCY:
        default = "  default" if row.settings.get("is_default") else ""
        return f"currency {row.currency}  exponent {row.exponent}{default}"
    if row.kind is LegKind.CLOSE_PERIOD:
        return f"close all days up to {row.settings['last_day']}"
    currency = f"  currency {row.currency}" if row.kind is LegKind.OPEN and row.currency else ""
    return "  ".join([f"{row.kind} {row.source}{currency}", *named_values((*SETTINGS, SPEND_UNTIL), row_of(row))])


def describe_variable_amount(row: Transfer) -> str:
    """Describe the request of a leg whose amount the ledger chose, as in "up to 30.00". Otherwise return ""."""
    if not (row.continues or row.up_to or row.to_ceiling or row.at_most is not None):
        return ""
    asked = money_of(row, row.asked or row.amount)
    if row.sweep and row.asked == BALANCE_MAX and not row.continues:
        asked = "all above 0"
    else:
        if row.continues:  # The leg pays only what the legs before it have left unpaid.
            asked = f"the rest of {asked}"
        if row.up_to or row.to_ceiling:
            asked = f"up to {asked}"
    ceiling = ", to the ceiling" if row.to_ceiling else ""
    cap = "" if row.at_most is None else f", at most {money_of(row, row.at_most)}"
    return f"{asked}{ceiling}{cap}"


def effect_on_hold(row: Transfer) -> str:
    """Return the amount of a row that places or changes a hold, and what happened to the rest."""
    forced = ["forced"] if row.force else []
    if row.kind is LegKind.HOLD:
        amount = money_of(row, row.asked)
        if asked := describe_variable_amount(row):
            amount = f"{money_of(row, row.held or 0)} ({asked})" if row.ok else asked
        expiry = "never expires" if row.expires_ns is None else f"expires {to_the_millisecond(row.expires_ns)}"
        parts = [amount, *forced]
        if row.ok:
            parts += [expiry if row.held else "no hold opened"]
        return "  ".join(parts)
    if row.kind is LegKind.EXTEND:
        return _extension(row)
    # What was captured or released. It is 0 if the row asked for the rest of the hold, and that rest is not known.
    figure = row.amount if row.kind is LegKind.CAPTURE else row.released or row.asked
    parts = [money_of(row, figure) if figure else "the rest", *forced]
    parts += [f"{money_of(row, row.beyond)} beyond the hold"] if row.beyond else []
    parts += [f"released {money_of(row, row.released)}"] if row.amount and row.released else []
    parts += [f"still held {money_of(row, row.held)}"] if row.held else []
    return "  ".join(parts)


def _extension(row: Transfer) -> str:
    """Describe a row that adds an amount to a hold, or postpones its expiry."""
    parts = [f"{money_of(row, row.asked)} more" if row.asked else "more time"]
    parts += [f"now held {money_of(row, row.held)}"] if row.held else []
    parts += [f"lasts at least until {to_the_millisecond(row.expires_ns)}"] if row.expires_ns else []
    parts += ["never expires"] if row.ok and row.settings.get("never_expires") else []
    return "  ".join(parts)


def named_values(wanted: Sequence[Column], row: Row) -> list[str]:
    """Return a text such as `value date 2026-11-30` for each of these columns in which the row has a value."""
    filled = [column for column in wanted if row.get(column.key) is not None]
    return [f"{one.heading.lower()} {cell}" for one, cell in zip(filled, to_cells(filled, row), strict=True)]


def optional_columns(text: Kind, *, newer_fields: bool = False, below_if_narrow: bool = False) -> list[Column]:
    """Return the output columns for a transfer's optional fields.

    `text` formats the fields that are not numbers.

    Memo, reference and reverses have their place in the middle of most results. `newer_fields` selects the newer
    columns instead. They go at the end, so that no released column moves.
    """
    selected: list[Column] = []
    for field in columns.OPTIONAL:
        is_newer = field.since > REVERSALS_SINCE  # Both are the cluster versions that introduced a field.
        if is_newer == newer_fields:
            column = Column(
                field.name, INT if field.kind.is_number else text, below_if_narrow=below_if_narrow, rare=newer_fields
            )
            selected.extend(CURRENCY if field.kind is columns.Kind.CODE else [column])
    return selected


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

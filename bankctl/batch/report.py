"""Format the result of each row of a batch, as fields and as text, and sum the amounts by outcome.

A transaction has one outcome, which is counted once. If it is refused, each of its rows names the row with the cause.

`sender` and the dry run share this module.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from typing import Final

import attrs

from bankctl.batch.plan import Step
from bankctl.batch.refunded import Refunds
from bankctl.batch.tally import error_words, in_summary
from bankctl.ledger.causes import cause
from bankctl.ledger.outcomes import STATUS, WORDS, optional_columns, row_of
from bankctl.ledger.rows import EXCEEDED, leg_columns
from bankctl.printing.columns import INT, MONEY, TEXT, TIME, USER_LABELS, YES_NO, Column, Row, currency_values, money_in
from bankctl.printing.output import Printer
from bankd.base.text.units import format_money
from bankd.client import Transaction, Transfer
from bankd.client.toolkit.causes import refused_words
from bankd.core.columns import BY_NAME
from bankd.errors import BankError, IdConflict
from bankd.types import Currency, Reason, TransferStatus

_TEXTS: Final = frozenset({*BY_NAME, "value_date", "labels"})  # what a line shows after the id
DAY_CHARS: Final = 10  # the length of the date at the start of an RFC 3339 time


def _status_cell(status: str, row: Row) -> str:
    """Format the status for a table. It includes the refund, but not the advice in parentheses, which is too long."""
    prefix = "would be " if row.get("is_predicted") else ""  # Only a dry run sets this key.
    return prefix + with_refund(STATUS.cell(status, row), row).partition(" (")[0]


FIRST_COLUMNS: Final = (
    Column("row", INT),
    Column("tx_id", TEXT, "TX ID"),
    Column("from", TEXT),
    Column("to", TEXT),
    Column("amount", MONEY),
    Column("status", attrs.evolve(STATUS, cell=_status_cell)),
    Column("index", INT),
    Column("time", TIME, in_table=False),
    Column("error", TEXT),
    Column("repeated", YES_NO),  # recorded before, and nothing moved now; absent: it was not
    Column("missing", TEXT),  # accounts that did not exist, with commas between
    *optional_columns(TEXT),  # memo, reference and reverses
)
# Add a new column at the end of these, because scripts read CSV columns by position. A `rare` column is left out of
# results that have no value for it.
LATER_COLUMNS: Final = (
    *optional_columns(TEXT, newer_fields=True),
    *(one for one in leg_columns(TEXT) if one.key in ("reason", "transaction", "leg", "legs", "value_date", "labels")),
    Column("group", TEXT, rare=True),  # the value in the file's column `transaction`
    Column("cause_row", INT, rare=True),  # of a refused transaction: the row that has the cause
    EXCEEDED,
)
COLUMNS: Final = (*FIRST_COLUMNS, *LATER_COLUMNS)

Result = Transfer | Transaction  # of a step


def unanswered(step: Step, error: BankError) -> Result:
    """Build a result with the status UNKNOWN, for a step that was not sent or got no response."""
    request = step.transaction()
    rows = tuple(
        Transfer(
            f"{step.tx_id}#{number}" if step.legs > 1 else step.tx_id,
            leg.source,
            leg.target,
            leg.amount,
            TransferStatus.UNKNOWN,
            index=0,
            time_ns=0,
            error=error,
            leg=number if step.legs > 1 else 0,
            legs=step.payments[0].legs,
        )
        for number, leg in enumerate(request.legs, 1)
    )
    return Transaction(step.tx_id, TransferStatus.UNKNOWN, index=0, time_ns=0, legs=rows, error=error)


def transfers_of(step: Step, result: Result) -> Sequence[Transfer]:
    """Return the result of each payment of a step. A refused result gets its payment's currency, for the message."""
    if isinstance(result, Transfer):
        rows = [result]
    else:
        # Legs count from 1. A payment that is alone in its step has the number 0.
        rows = [result.legs[(payment.leg or 1) - 1] for payment in step.payments]
    if result.error is None:
        return rows
    return [  # an answer has no currency if the request named none
        attrs.evolve(row, currency=payment.currency.code, exponent=payment.currency.exponent)
        if payment.currency.code
        else row
        for row, payment in zip(rows, step.payments, strict=True)
    ]


def rows_of(step: Step, result: Result, refunds: Refunds, *, is_repeated: bool) -> Iterator[Row]:
    """Yield a row for each payment of a step.

    Besides the COLUMNS, a row has two texts: `refusal` says why it is refused, and `refund` what was paid back.
    """
    leg = result.leg if isinstance(result, Transaction) else 0  # the number of the refused leg, or 0
    cause_row = next((one.number for one in step.payments if one.leg == leg), None) if leg else None
    for payment, transfer in zip(step.payments, transfers_of(step, result), strict=True):
        yield {
            **row_of(transfer),
            **currency_values(payment.currency.code, payment.currency.exponent),
            "row": payment.number,
            "error": transfer.error.reason if transfer.error else None,
            "repeated": is_repeated or None,
            "missing": ",".join(transfer.missing) or None,
            "group": payment.transaction or None,
            "cause_row": cause_row,
            "refusal": None if transfer.error is None else refusal_of(transfer, result, cause_row),
            "refund": refunds.row_note(payment),
        }


def refusal_of(transfer: Transfer, result: Result, cause_row: int | None) -> str | None:
    """Return why the ledger refused a row, or None if its error is not a recorded refusal."""
    reason = transfer.reason
    if reason is None or result.reason is None:
        return None
    if reason is Reason.OTHER_LEG_REFUSED:
        where = f"row {cause_row}: " if cause_row else ""
        return f"refused with its transaction ({where}{error_words(result.reason.name)})"
    # Scripts parse the lines of plain transfers, so these lines must keep their wording. For the reasons up to
    # INVALID_REVERSAL, that wording names no cause other than missing accounts. The legs of a transaction, and
    # transfers with another reason, get the full cause.
    why = f"{','.join(transfer.missing)} did not exist" if transfer.missing else ""
    if transfer.leg or reason.beyond_status:
        why = cause(transfer)
    return f"{refused_words(reason)} ({why})" if why else refused_words(reason)


def word_of(result: Result, *, is_repeated: bool) -> str:
    """Return the outcome of a real run in a few words. `kind_of` does the same for a dry run."""
    if result.ok:
        return "already paid" if is_repeated else WORDS[result.status]
    if result.reason is None:
        return error_words(result.error.reason) if result.error else WORDS[result.status]
    return f"{'already ' if is_repeated else ''}{refused_words(result.reason)}"


def may_be_paid_before(result: Result, *, is_repeated: bool) -> bool:
    return (is_repeated and result.ok) or isinstance(result.error, IdConflict)


def differs_in_labels(result: Result) -> bool:
    return isinstance(result.error, IdConflict) and tuple(result.error.differs) == ("labels",)


def hides_difference(result: Result) -> bool:
    """Whether an id conflict does not say which field differs. The row may still be the same payment.

    This happens with the transactions of a tenant, which is a caller that may read only some accounts.
    """
    return isinstance(result.error, IdConflict) and tuple(result.error.differs) == ("client_tx_id",)


def kind_of(result: Result) -> str:
    """Return the outcome of a dry run in a few words, by which the summary counts the rows."""
    if result.reason is None:
        return "would be an id conflict"
    if result.repeated:
        return "already paid" if result.ok else f"already {refused_words(result.reason)}"
    return "would be committed" if result.ok else f"would be {refused_words(result.reason)}"


def line_of(printer: Printer, row: Row) -> str:
    """Format a result as one line of text. A row without a log index was not recorded, and shows its error."""
    index = printer.details(f"index {row['index']}")
    if row["index"] is None:
        outcome = with_refund(row["error"], row)
    else:
        outcome = "  ".join([with_refund(outcome_of(row), row), *index])
    amount = money_in(int(str(row["amount"])), row)
    return f"{row['row']}  {row['from']} -> {row['to']}  {amount}  {outcome}  id {row['tx_id']}{texts_of(row)}"


def with_refund(outcome: object, row: Row) -> str:
    return f"{outcome}; {row['refund']}" if row["refund"] else str(outcome)


def texts_of(row: Row) -> str:
    """Return the end of a row's line: its memo, reference, value date and other optional fields."""
    if not row["group"] and _TEXTS.isdisjoint(row):
        return ""
    texts = [f"  {name} {row[name]}" for name in BY_NAME if name != "currency" and name in row]
    texts += [f"  value date {row['value_date']}"] if row.get("value_date") else []
    texts += [f"  labels {USER_LABELS.cell(row['labels'])}"] if row.get("labels") else []
    texts += [f"  transaction {row['group']}"] if row["group"] else []
    return "".join(texts)


def outcome_of(row: Row) -> str:
    """Return the outcome of a recorded row as its line shows it. A repeated row names the day of its record."""
    if not row["repeated"]:
        return str(row["refusal"] or WORDS[TransferStatus.COMMITTED_OK])
    day = TIME.cell(row["time"])[:DAY_CHARS]
    return f"already {row['refusal']} (on {day})" if row["refusal"] else f"already paid on {day}, nothing moved now"


class Sums:
    """The amounts of all rows, for each outcome and currency."""

    def __init__(self) -> None:
        self._sums: defaultdict[str, Counter[Currency]] = defaultdict(Counter)

    def add(self, step: Step, words: str) -> None:
        """Add a step's amounts to the totals of its outcome.

        `words` is the outcome of the step. The cause after a colon is dropped, so all refusals count as one outcome.
        """
        sums = self._sums[words.partition(":")[0]]
        for payment in step.payments:
            sums[payment.currency] += payment.amount

    def lines(self) -> Iterator[str]:
        for words, sums in self._sums.items():
            amounts = [format_money(total, currency.exponent, currency.code) for currency, total in sums.items()]
            yield f"{in_summary(words)}: {', '.join(amounts)}"

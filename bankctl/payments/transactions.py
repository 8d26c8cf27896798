"""Send and print one transaction.

A leg passes through four forms: the text of a --leg option, the parsed `TypedLeg`, the `MadeLeg` that is ready to send
(a pair of the client's `Leg` and its currency), and the `Transfer` that reports its outcome, whatever its kind.

The client's results also use the word for numbers. Legs are numbered from 1:

    Transaction.legs    the legs themselves, as `Transfer` objects
    Transaction.leg     the number of the leg that caused a refusal, or 0
    Transfer.leg        this leg's own number
    Transfer.legs       how many legs its transaction has, or 0 if it is the only one
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any, Final

import attrs

from bankctl.errors import CommandFailed, failure_of, how_to_extend
from bankctl.ledger.causes import LOOK_S, cause, expired_source_notes, find_background, unusable_funds_notes
from bankctl.ledger.outcomes import STATUS, WORDS, action, named_values, optional_columns, outcome, row_of
from bankctl.ledger.rows import (
    AMOUNT,
    CARD_COLUMNS,
    OTHER_KINDS,
    SPENDING_COLUMNS,
    WATERFALL_COLUMNS,
    batch_of,
    leg_columns,
)
from bankctl.payments.legs import MadeLeg
from bankctl.payments.sending import begin, id_conflict, refused_before, send_again, was_sent
from bankctl.printing.columns import (
    EXACT_TEXT,
    INT,
    MONEY,
    SMALL_INT,
    TIME,
    WORD,
    YES_NO,
    Column,
    Row,
    to_the_millisecond,
)
from bankctl.printing.output import Listing, Record
from bankctl.session.command_context import CommandContext, Stopwatch
from bankd.base.text.shell import shell_command
from bankd.client import Transaction, Transfer
from bankd.client.toolkit.causes import Background, refused_words
from bankd.errors import BankError, Exit, IdConflict, TransferRefused
from bankd.types import Reason

# A transaction is printed as one record with the columns HEAD, and then a row for each leg with the columns LEGS.
# Tables omit a column with `in_table=False`, and a narrow one moves those with `below_if_narrow` below the row.

# The fields of a transaction that apply to all its legs.
SHARED: Final = (
    Column("memo", EXACT_TEXT),
    Column("reference", EXACT_TEXT),
    *(column for column in leg_columns(EXACT_TEXT) if column.key in ("value_date", "labels", "caller")),
)
REPEATED: Final = Column("repeated", YES_NO, in_table=False)  # true or absent, never false
HEAD: Final = (
    Column("tx_id", EXACT_TEXT),
    Column("status", STATUS),
    Column("reason", WORD),
    Column("leg", SMALL_INT),  # the number of the leg that caused a refusal
    Column("index", INT),
    Column("time", TIME),
    REPEATED,
    *SHARED,
)
# What a leg's line of text says about refunds: which transfer it reverses, and how much has been reversed.
REFUND_COLUMNS: Final = (
    Column("reverses", EXACT_TEXT, below_if_narrow=True),
    Column("reversed", MONEY, below_if_narrow=True),
)
# The first part of LEGS. The rows of a hold (holds.py) begin with the same columns.
LEG_COLUMNS: Final = (
    Column("tx_id", EXACT_TEXT, "TX ID"),
    Column("status", STATUS),
    Column("from", EXACT_TEXT),
    Column("to", EXACT_TEXT),
    Column("amount", AMOUNT),
    Column("index", INT, below_if_narrow=True),
    Column("time", TIME, below_if_narrow=True),
    Column("available", MONEY, below_if_narrow=True),
    Column("missing", EXACT_TEXT, in_table=False),
    REPEATED,
    *optional_columns(EXACT_TEXT, below_if_narrow=True),  # memo, reference and reverses
    Column("reversed", MONEY, below_if_narrow=True),
    *optional_columns(EXACT_TEXT, newer_fields=True, below_if_narrow=True),
    *leg_columns(EXACT_TEXT),  # the leg's number, value date, labels and flags
    *OTHER_KINDS,  # for legs that are not transfers, such as holds and updates of accounts
)
# Newer columns go at the end, so that no released column moves. These are for paying from several sources and for
# expiring credit (spending), for filling several targets in turn (waterfall), and for card payments.
LEGS: Final = (*LEG_COLUMNS, *SPENDING_COLUMNS, *WATERFALL_COLUMNS, *CARD_COLUMNS)


def try_legs(context: CommandContext, built_legs: Sequence[MadeLeg], tx_id: str, **shared: Any) -> Transaction:
    """Submit the legs, and complete the response with the currencies and hold amounts that it omits."""
    transaction = context.bank.try_submit(
        [leg for leg, _ in built_legs], tx_id=tx_id, timeout_s=context.left_s(), **shared
    )
    if transaction.ok and any(leg.hold for leg in transaction.legs):
        recorded = as_recorded(context, transaction)
        if recorded:
            return recorded
    # The response lacks a leg's currency if the bank does not know it, or if the leg names none, as in an update or a
    # check. So take the currency that was found when the leg was built.
    legs = [
        leg if currency is None else attrs.evolve(leg, currency=currency.code, exponent=currency.exponent)
        for leg, (_, currency) in zip(transaction.legs, built_legs, strict=True)
    ]
    return attrs.evolve(transaction, legs=tuple(legs))


def as_recorded(context: CommandContext, transaction: Transaction) -> Transaction | None:
    """Read a transaction back from the ledger, or return None if that fails.

    Unlike the response to the write, the ledger's record says how much of a hold was released, and how much is left.
    """
    with suppress(BankError, CommandFailed):
        return context.bank.get_transaction(
            transaction.tx_id, at_least=transaction.index, timeout_s=context.at_most_s(LOOK_S)
        )
    return None


def send_transaction(
    context: CommandContext, tx_id: str | None, send: Callable[[str], Transaction], *, resume_hint: str = ""
) -> Exit:
    """Send one transaction, and print its outcome.

    `tx_id` is the user's id, or None to generate one. `send` makes the call with the chosen id. A command without
    --tx-id says in `resume_hint` what to do if no answer comes.
    """
    sent_id, index_before_sending = begin(context, "transaction", tx_id)
    stopwatch = Stopwatch()
    with context.writing(
        f"transaction {sent_id}", resume_hint=resume_hint or send_again(sent_id), metadata={"client_tx_id": sent_id}
    ):
        try:
            transaction = send(sent_id)
            # An error without a reason is a failure of the call, and not a refusal by the ledger.
            if transaction.error is not None and transaction.reason is None:
                raise transaction.error
        except IdConflict as error:
            raise id_conflict(error, "transaction") from None
        except TransferRefused as error:
            # Some client calls raise a refusal instead of returning it. Read the record, whose legs explain the cause.
            if not was_sent(error):  # The client itself has refused, so there is no record.
                raise
            recorded = context.bank.get_transaction(sent_id, timeout_s=context.left_s())
            if not recorded:
                raise
            transaction = attrs.evolve(recorded, error=error)
    # `index_before_sending` was the end of the log. An outcome up to that index was recorded by an earlier command.
    is_repeated = transaction.index <= index_before_sending
    if not transaction.ok:
        raise refusal(context, transaction, is_repeated=is_repeated)
    when = context.printer.details(str(stopwatch))
    if is_repeated:
        when = (f"made on {to_the_millisecond(transaction.time_ns)}, nothing changed now",)
    context.conclude(listing_of(context, transaction, *when, is_repeated=is_repeated))
    return Exit.OK


def refusal(context: CommandContext, transaction: Transaction, *, is_repeated: bool) -> CommandFailed:
    """Return the failure for a transaction that the ledger refused, now or when it first saw the id."""
    assert transaction.error is not None, "only a transaction that took effect has no error"
    refused_number = max(transaction.leg, 1)  # If the refusal names no leg, take the first.
    leg = transaction.legs[refused_number - 1]
    background = find_background(context, leg)  # reads what helps to explain the refusal, such as the accounts
    which = ""
    if len(transaction.legs) > 1:
        unpadded_action = " ".join(action(leg).split())
        which = f"leg {transaction.leg} of {len(transaction.legs)} ({unpadded_action}): "
    # `cause` has a text for every reason that a leg can be to blame for, except LIMIT_EXCEEDED, for which it returns
    # "". That reason means that a balance would overflow.
    why = cause(leg, known=background) or "a balance would not fit in 64 bits"
    failure = attrs.evolve(
        failure_of(transaction.error),
        exit=Exit.REFUSED,
        message="; ".join(
            [f"{which}{why}", *expired_source_notes(context, transaction), *unusable_funds_notes(transaction)]
        ),
        hint=f"nothing was changed; transaction {transaction.tx_id} is recorded as refused{advice(leg, background)}",
    )
    if is_repeated:
        return refused_before(
            failure, f"transaction {transaction.tx_id} was refused", transaction.time_ns, f": {failure.message}"
        )
    return CommandFailed(failure)


def advice(leg: Transfer, background: Background) -> str:
    """Return the end of the hint for a transaction that was refused because of this leg."""
    again = ", so use a new id to try again"
    funds = background.funds
    match leg.reason:
        case Reason.HOLD_NOT_OPEN:  # a new id would not help
            return f"; see: {shell_command('bankctl hold show', leg.hold)}"
        case Reason.INVALID_REVERSAL if not leg.available:  # nothing is left to reverse
            return f"; see: {shell_command('bankctl status', leg.reverses)}"
        case Reason.PERIOD_CLOSED:
            return f"{again}, with a value date in an open period"
        case Reason.ACCOUNT_EXPIRED if leg.sweep:
            return f"{again}; bankctl account close takes ended credit with --sweep-expired"
        case Reason.ACCOUNT_EXPIRED:
            return f"{again}; {how_to_extend(leg.source)}"
        case Reason.ACCOUNT_NOT_EMPTY if funds and (funds.held or funds.incoming):
            return f"{again}; see: {shell_command('bankctl hold list', leg.source)}"
        case _:
            return again


def listing_of(context: CommandContext, transaction: Transaction, *when: str, is_repeated: bool = False) -> Listing:
    """Return a transaction for printing. As text, it is a headline and a line per leg. A lone leg is in the headline.

    `when` has texts for the end of the first line, such as the latency or the time of recording.
    """
    head: Row = {
        "tx_id": transaction.tx_id,
        "status": transaction.status.name,
        "reason": transaction.reason.name if transaction.reason and not transaction.ok else None,
        "leg": transaction.leg or None,
        "index": transaction.index,
        "time": transaction.time_ns,
        "repeated": is_repeated or None,
        "memo": transaction.memo or None,
        "reference": transaction.reference or None,
        "value_date": transaction.value_date.isoformat() if transaction.value_date else None,
        "labels": tuple(transaction.labels.items()) or None,
        "caller": transaction.caller or None,
    }
    leg_count = transaction.legs[0].legs  # Each leg records how many there are. A single leg records 0.
    if not leg_count:
        [leg] = transaction.legs
        what = action(leg)
        verdict = outcome(leg, known=find_background(context, leg))
        lines = [""]  # The headline describes the only leg, so the leg needs no line of its own.
        # `bankctl batch --batch-id` records a marker in the ledger, so that the id cannot be reused for other payments.
        # The marker is a transaction with one `check` leg, which would puzzle a user who looks it up.
        if batch_id := batch_of(leg):
            what = f"the record of the batch {batch_id}"
            lines = [
                "It moved no money, and binds this batch id to one list of payments.\n"
                "To see which rows are paid, send the file with the same flags and --dry-run."
            ]
    else:
        # A caller that may read only some accounts does not get the legs between other accounts.
        hidden = leg_count - len(transaction.legs)
        what = f"transaction of {leg_count} legs"
        if hidden:
            what += f", {hidden} between others"
        if transaction.reason and not transaction.ok:
            verdict = refused_words(transaction.reason)
        else:
            verdict = WORDS[transaction.status]
        lines = [line_of(context, leg, head) for leg in transaction.legs]
    index = context.printer.details(f"index {transaction.index}")
    text = "   ".join([what, verdict, *index, f"id {transaction.tx_id}", *named_values(SHARED, head), *when])
    rows = [
        {**row_of(leg), "repeated": is_repeated or None, "line": line}
        for leg, line in zip(transaction.legs, lines, strict=True)
    ]
    return Listing("legs", LEGS, rows, lambda row: str(row["line"]), Record(HEAD, head, text), is_wide=True)


def line_of(context: CommandContext, leg: Transfer, head: Row) -> str:
    """Return the line of a leg, with all that the line of its transaction does not say."""
    own = {key: value for key, value in row_of(leg).items() if value != head.get(key)}
    has_cause = leg.reason not in (Reason.OK, Reason.OTHER_LEG_REFUSED)
    refused = [outcome(leg, known=find_background(context, leg))] if has_cause else []
    leg_number, leg_count = leg.leg, leg.legs
    number = str(leg_number).rjust(len(str(leg_count)) + 2)  # aligned, and indented by two spaces
    return "   ".join([f"{number}  {action(leg)}", *refused, *named_values((*SHARED, *REFUND_COLUMNS), own)])

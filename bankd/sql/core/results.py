"""Define the results of a check and of a repair, and the outbox's own errors.

`Outbox.check` compares the SQL database with the bank, and `Outbox.repair` reconciles them after a restore. The
application registers the handler for a successful payment with `on_done`, and selects it for an entry with the argument
`then` of `add`.
"""

from collections import Counter
from collections.abc import Sequence
from typing import Any, Final, Literal

import attrs

from bankd.errors import BankError, Code, OutcomeUnknown, Refusal
from bankd.values.json_result import attributes_json, json_result

IDS_SHOWN_MAX: Final = 10  # of each kind, so that a line of a log stays readable

# The `detail` of a `RepairStep` ends with one of the next two texts if a person must check the payment by hand. Neither
# keeps the repair from being `ok`. "Payments to check" in docs/operate/outbox.md has the operator's steps.
#
# The first text is for a pending entry that captures a hold which has expired. The bank refuses that capture, so the
# buyer still owes the money. Some applications react to a refusal by adding the payment again with a new id, which is
# the "next attempt". The operator must then add nothing, or the buyer would pay twice.
#
# Otherwise the operator calls `Outbox.add` with a new capture of the unpaid amount. `beyond_hold` lets it charge the
# buyer although the hold has ended. `then`, `data` and `key` are arguments of `add`: with the original values, the same
# handler gets the same data, and the entry is ordered by the same key. Pending refunds of the original capture are
# refused along with it, so the operator adds them again as refunds of the new capture.
LEFT_CAPTURE_ADVICE: Final = (
    "only if your program makes no next attempt, "
    "add a capture of what is owed to the outbox, with beyond_hold, a new id, and the same then, data and key; "
    "keep the entry's other legs, reference and labels, and repeat its refused refunds for the new id"
)
LEFT_LEGS_ADVICE: Final = (
    "only if the money is owed and your program makes no next attempt, "
    "add the entry's other legs to the outbox, with a new id, and the same then, data, key, reference and labels; "
    "repeat its refused refunds for the new id"
)
_SUMMARY_BY_ADVICE: Final = {
    LEFT_CAPTURE_ADVICE: "{count} pending capture{s} left out",
    LEFT_LEGS_ADVICE: "{count} pending release{s} or extension{s} left out",
}
_ORDERS_TO_CHECK: Final = "{count} order{s} whose handlers may have decided differently before the restore"
_ALL_AGREE: Final = "the database and the bank agree"

Action = Literal["resend", "release", "send", "record", "adopt", "leave", "check", "ask", "wait"]


class Pending(OutcomeUnknown):
    """The outbox cannot give the outcome of an entry yet, and the money may have moved.

    The entry stays in the outbox, and `run` or another `send` finishes it. `tx_id` is the id of the entry. If a call to
    the bank has failed, `reason` is the reason of that error. Otherwise it is one of these:

    - `BANK_BEHIND`: the bank lacks a recorded payment. It was restored, or it is another bank.
    - `IN_QUESTION`: a repair holds the entry back, until its questions are answered.
    - `NOT_RECORDED`: the bank has decided, but the handler or its transaction failed, or waited too long for a lock.
    - `DATABASE_FAILED`: the outbox could not use its tables.
    - `HANDLER_UNKNOWN`: this process lacks a handler that the entry was added with, so it has sent nothing.
    - `OTHER_OUTBOX`: an outbox with another name has added the entry, so this one has sent nothing.
    - `ENTRY_TOO_NEW`: a newer release has stored the entry, and this one cannot read it.
    """


def failure(reason: str, message: str, **metadata: str) -> BankError:
    return BankError(Refusal(Code.FAILED_PRECONDITION, reason, message, metadata=metadata))


def pending(tx_id: str, reason: str, cause: object) -> Pending:
    message = f"{tx_id} is pending: {cause}"
    return Pending(Refusal(Code.UNAVAILABLE, reason, message, retryable=True, metadata={"client_tx_id": tx_id}))


def some_ids(tx_ids: Sequence[str]) -> str:
    return ", ".join(tx_ids[:IDS_SHOWN_MAX]) + (", ..." if len(tx_ids) > IDS_SHOWN_MAX else "")


@json_result
@attrs.frozen
class Findings:
    """The ids that `check` has found, which need an operator.

    Attributes:
      only_in_sql: payments that the database has recorded, and that the bank has lost. Call `repair`.
      only_in_bank: payments of this outbox that the database has lost. Call `repair`.
      stuck: entries that have been pending for over a minute, and entries whose id the bank has recorded for a
        different transaction. Call `send` with the id to get the cause as an error.
      unhandled: payments that were made, but whose `on_done` handler has not run, so an order may be paid and not
        delivered. In the bank, the payment's label `bankd.then` names that handler, but the database has recorded the
        payment without it. To run the handler, call `adopt` with it as `then`. To give it up, call `dismiss`. A payment
        also leaves this list once any part of it is refunded or released, because someone has then dealt with it.
    """

    only_in_sql: tuple[str, ...] = ()
    only_in_bank: tuple[str, ...] = ()
    stuck: tuple[str, ...] = ()
    unhandled: tuple[str, ...] = ()

    @property
    def ok(self) -> bool:
        """Whether nothing was found. The result is true only if it is `ok`."""
        return not (self.only_in_sql or self.only_in_bank or self.stuck or self.unhandled)

    def __bool__(self) -> bool:
        return self.ok

    def __str__(self) -> str:
        kinds = [f"{len(ids)} {kind} ({some_ids(ids)})" for kind, ids in attrs.asdict(self).items() if ids]
        return "; ".join(kinds) or _ALL_AGREE


@json_result
@attrs.frozen
class RepairStep:
    """What a repair has done with the id `tx_id`, or would do. `detail` is a text for people.

    `action` is one of these:

    - "resend": the bank had lost the payment, so it is sent again.
    - "release": a lost hold was placed again, and is released because its original lifetime is over.
    - "send": the entry was pending, and is sent.
    - "record": the entry was pending, and the bank had decided it. Its outcome is recorded, and its handler runs.
    - "adopt": the database had lost the payment. It is recorded, and its handler runs.
    - "check": the handlers of this order may have decided differently before the restore, so a person must check what
      was paid and delivered. `detail` has the cause, the order's refunds, and the payments whose ids begin with its
      id. Later calls of `repair` repeat the step, up to and including the first call whose result is `ok`.
    - "leave": the entry stays pending, and `Outbox.run` will send it.
    - "ask": a person must decide. `detail` has the cause, and the call that answers it.
    - "wait": nothing is done with this id until an earlier question is answered.
    """

    action: Action
    tx_id: str
    detail: str = ""

    def __str__(self) -> str:
        return f"{self.action:8}{self.tx_id}  {self.detail}".rstrip()


@json_result
@attrs.frozen
class Repair:
    """The `steps` of a repair, in order. With `dry_run`, they are only a plan. `print` shows them as a report."""

    steps: tuple[RepairStep, ...] = ()
    dry_run: bool = False

    @property
    def questions(self) -> tuple[RepairStep, ...]:
        """The steps that a person must decide."""
        return tuple(step for step in self.steps if step.action == "ask")

    @property
    def ok(self) -> bool:
        """Whether no question is open. Payments may still need a manual check: the last printed line counts them."""
        return not self.questions

    def to_dict(self) -> dict[str, Any]:
        """Return the fields and `ok`, ready for JSON."""
        return attributes_json(self, "ok", "dry_run", "steps")

    def __bool__(self) -> bool:
        """Return `ok`."""
        return self.ok

    def __str__(self) -> str:
        lines = [str(step) for step in sorted(self.steps, key=_print_order)]
        if counts := Counter(step.action for step in self.steps):
            lines.append(f"in all: {', '.join(f'{count} {action}' for action, count in counts.items())}")
        if self.dry_run:
            lines.append("dry run: nothing has changed, and no handler has run")
            lines.append("the real run can have further questions, and a dry run cannot predict the orders to check")
        elif self.ok:
            lines.append(_ALL_AGREE)
        else:
            lines.append("answer each line with 'ask', in order, and repair again")
        summaries = Counter(map(_summary_of, self.steps))
        to_check = []
        for summary in (*_SUMMARY_BY_ADVICE.values(), _ORDERS_TO_CHECK):
            if count := summaries[summary]:
                to_check.append(summary.format(count=count, s="s" if count > 1 else ""))
        if to_check:
            lines[-1] += f"; check by hand: {', '.join(to_check)}"
        return "\n".join(lines)


def _print_order(step: RepairStep) -> tuple[bool, bool]:
    """Put the lines that need a person last, where a long output does not hide them."""
    return step.action == "ask", bool(_summary_of(step))


def _summary_of(step: RepairStep) -> str:
    """Return the words in which the last line counts a step that needs a check by hand, or "" for any other step."""
    if step.action == "check":
        return _ORDERS_TO_CHECK
    return next((summary for advice, summary in _SUMMARY_BY_ADVICE.items() if step.detail.endswith(advice)), "")

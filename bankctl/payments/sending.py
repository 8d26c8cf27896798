"""Code that is shared by the commands that send one transfer or one transaction under an id.

The id is an idempotency key: the ledger records one outcome for it, even a refusal, and returns that outcome for every
retry. These helpers choose the id, and word the errors so that the user knows whether a retry is safe. `noun` names the
write in messages, such as "transfer".
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

import attrs

from bankctl.errors import HINTS_BY_REASON, CommandFailed, Failure, failure_of, usage
from bankctl.ledger.causes import cause
from bankctl.printing.columns import to_the_millisecond
from bankctl.session.command_context import CommandContext
from bankd.base.text.refusal_text import text_of
from bankd.base.text.shell import shell_word
from bankd.client import Leg, Transaction, TransactionRequest
from bankd.errors import TRY_LATER, BankError, Code, Exit, IdConflict, TransferRefused

# An id conflict lists the fields that differ by the ledger's names. This maps them to the names on the command line.
# Fields that are not listed have the same name in both.
TYPED_AS: Final = {
    "rest": "amount",
    "expires_in_ms": "--expires-in",
    "never_expires": "--expires-in",
    "beyond_hold": "--beyond-hold",
    "labels": "--label",
    "account_labels": "--label",
    **{
        name: f"--{name.replace('_', '-')}"
        for name in ("keep_open", "up_to", "force", "value_date", "exist_ok", "spend_until", "to_ceiling", "at_most")
    },
}


def begin(context: CommandContext, noun: str, tx_id: str | None) -> tuple[str, int]:
    """Return the id to send, and the last index of the log before it is sent. `tx_id` is the user's id, if any.

    An outcome recorded at or before this index belongs to an earlier command, so no money moves now. Timestamps cannot
    show that: after a lost response the client retries, and may find its own payment recorded by another leader.

    Raises CommandFailed if the ledger does not answer. Then nothing was sent.
    """
    sent_id = context.bank.make_tx_id() if tx_id is None else tx_id
    context.printer.detail(f"{noun} id {sent_id}")
    with before_sending(noun, tx_id):
        # An id that was made just now has no earlier outcome, so the index 0 will do, and saves a read.
        return sent_id, 0 if tx_id is None else context.last_index()


def send_again(tx_id: str) -> str:
    """Return the advice for a write without a response. `bankctl status` would not help: the write may be in flight."""
    separator = "=" if tx_id.startswith("-") else " "
    return f"send it again with the same id: run the same command with --tx-id{separator}{shell_word(tx_id)}"


@contextmanager
def before_sending(noun: str, tx_id: str | None) -> Iterator[None]:
    """Wrap a lookup that precedes a write. If the lookup fails, the error says that the user's id was not sent."""
    try:
        yield
    except BankError as error:
        if tx_id is None:
            raise
        failure = failure_of(error)
        message = f"{noun} {tx_id} was not sent: {failure.message}"
        if isinstance(error, TRY_LATER):  # This may be the retry of a write whose outcome is unknown.
            message += "; an earlier attempt may still take effect, so keep this id"
        raise CommandFailed(attrs.evolve(failure, message=message)) from None


def was_sent(error: TransferRefused) -> bool:
    """Return whether the write was sent and the ledger refused it, rather than the client.

    The client refuses a reversal without sending it if too little of the original is left. The caller must not look up
    the reversal's id then, because any record under that id belongs to another write.
    """
    return "client_tx_id" in error.metadata


def id_conflict(error: IdConflict, noun: str) -> CommandFailed:
    """Return the failure for an id that is recorded with other fields. Its metadata keeps the ledger's names."""
    failure = failure_of(error, noun=noun)
    text = text_of(error)
    typed = tuple(dict.fromkeys(TYPED_AS.get(name, name) for name in text.differs))
    return CommandFailed(attrs.evolve(failure, message=str(attrs.evolve(text, differs=typed))))


def refused_before(failure: Failure, what: str, time_ns: int, why: str = "") -> CommandFailed:
    """Return the failure for an id whose refusal was recorded before this command, at `time_ns`.

    `what` begins the message, as in "transaction t1 was refused". `why` follows the time, and includes its separator.
    """
    refused_at = to_the_millisecond(time_ns)
    return CommandFailed(
        attrs.evolve(
            failure,
            message=f"{what} on {refused_at}{why}",
            hint="nothing was checked or moved now; use a new id to try again",
            metadata={**failure.metadata, "time": refused_at, "repeated": "true"},
        )
    )


def require_acceptance(context: CommandContext, leg: Leg, tx_id: str | None) -> None:
    """Have a node decide the leg in a dry run. Raises CommandFailed or BankError if it would not take effect."""
    with before_sending("transaction", tx_id):
        dry_result = context.bank.dry_run([TransactionRequest([leg], tx_id)], timeout_s=context.left_s())
    if dry_result.denied:
        reason, message = "PERMISSION_DENIED", "this caller may not do this"
        hint = HINTS_BY_REASON[reason].text()
        raise CommandFailed(Failure(Exit.NOT_ALLOWED, Code.PERMISSION_DENIED, reason, message, hint))
    [result] = dry_result.results
    assert isinstance(result, Transaction), "the result of a TransactionRequest"
    if isinstance(result.error, IdConflict):
        raise id_conflict(result.error, "transaction")
    if result.error is not None:
        why = cause(result.legs[0]) or result.error
        failure = attrs.evolve(failure_of(result.error), exit=Exit.REFUSED)
        if result.repeated:
            raise refused_before(failure, f"transaction {result.tx_id} was refused", result.time_ns, f": {why}")
        raise CommandFailed(attrs.evolve(failure, message=f"this would be refused: {why}", hint="nothing was sent"))


def require_id_beyond_hold(beyond_hold: bool, tx_id: str | None) -> None:
    if beyond_hold and tx_id is None:
        message = "--beyond-hold also pays after the hold has ended, so the same command would pay again"
        raise usage(message, "add --tx-id with an id for this payment")

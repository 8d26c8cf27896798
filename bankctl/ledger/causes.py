"""Look up the details that explain why the ledger refused a transfer or a leg, for the error messages of commands.

A refused row of the history records its reason, but not every detail: for example the settings of its accounts, or how
its hold ended. The lookups here are best effort. If one fails, the message just has less detail. The texts themselves
come from bankd/client/toolkit/causes.py.
"""

from contextlib import suppress
from typing import Final

from bankctl.errors import CommandFailed
from bankctl.ledger.lookups import ONE_BY_ONE_MAX
from bankctl.ledger.rows import money_of
from bankctl.printing.columns import currency_values, to_the_millisecond
from bankctl.printing.limits import limit_text, use_text
from bankctl.session.command_context import CommandContext
from bankd.client import Transaction, Transfer
from bankd.client.toolkit.blocking import run_blocking
from bankd.client.toolkit.causes import NOTHING_KNOWN, Background, Wording
from bankd.client.toolkit.past import read_background, read_settings
from bankd.errors import InsufficientFunds
from bankd.types import LEGS_MAX, Reason

LOOK_S: Final = 1.0  # the default timeout of a lookup that only adds detail; if it fails, the result is still printed

_WORDING: Final = Wording(
    money=money_of,
    limit=lambda holder, limit: limit_text(limit, currency_values(holder.currency, holder.exponent)),
    use=lambda holder, use: use_text(use, currency_values(holder.currency, holder.exponent)),
    time=to_the_millisecond,
)
cause: Final = _WORDING.cause  # says why a row was refused
hold_fate: Final = _WORDING.hold_fate  # says whether a hold is still open, or how it ended
held_text: Final = _WORDING.held
overdraft: Final = _WORDING.overdraft


def expired_source_notes(context: CommandContext, transaction: Transaction) -> list[str]:
    """Return a note for each source account of a refused payment that was past its `spend_until`.

    An expired account keeps its balance, so without the note, "insufficient funds" would look wrong.
    """
    # `leg` is the number of the refused leg, from 1 on, so that leg comes last.
    legs = list(transaction.legs[: transaction.leg])
    if not legs:
        return []
    refused = legs[-1]
    # A payment with several sources or targets is a chain of legs, in which all but the first have `continues`. A leg
    # with `to_ceiling` fills one of several targets.
    is_in_chain = refused.continues or refused.to_ceiling
    if not is_in_chain or refused.reason is not Reason.INSUFFICIENT_FUNDS:
        return []
    chain_start = max([position for position, leg in enumerate(legs) if not leg.continues], default=0)
    names = dict.fromkeys([leg.source for leg in legs[chain_start:][:ONE_BY_ONE_MAX]])
    with suppress(CommandFailed):
        accounts = run_blocking(read_settings(context.bank, names, refused, lambda: context.left_s() or LOOK_S))
        return [_WORDING.expiry(one.account, one) for one in accounts if one.has_expired(transaction.time_ns)]
    return []


def unusable_funds_notes(transaction: Transaction) -> list[str]:
    """Return notes on money that a refused payment could not use, because of a velocity limit or too many sources."""
    error = transaction.error
    notes = []
    if not isinstance(error, InsufficientFunds):
        return []
    if error.exceeded is not None:
        refused = transaction.legs[transaction.leg - 1]
        reached = _WORDING.limit_reached(refused, error.metadata["account"], error.exceeded)
        notes.append(f"when bankctl looked afterwards, {reached}")
    if left_out := error.metadata.get("sources_left_out"):
        notes.append(f"{left_out} more sources with money were left out (a payment has at most {LEGS_MAX:,})")
    return notes


def find_background(context: CommandContext, transfer: Transfer) -> Background:
    """Look up the hold or the past accounts that may explain a refusal. Return NOTHING_KNOWN on failure."""
    with suppress(CommandFailed):
        return run_blocking(read_background(context.bank, transfer, lambda: context.left_s() or LOOK_S))
    return NOTHING_KNOWN

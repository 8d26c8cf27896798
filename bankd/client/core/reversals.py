"""Work out what a reversal pays back, from the rows that the ledger has recorded.

The ledger knows only reversals of a named amount. "All that is left" is the client's: it reads the original, and names
the rest. A retry must name the same amounts as the first try, so it takes them from the reversal that has its id.

That is wrong if the id belongs to a reversal of only a part. The ledger cannot see it, because the part may be as large
as the rest. But a reversal of all leaves nothing, so one that took effect while something is left was a part.
"""

from collections.abc import Sequence

import attrs

from bankd.client.core.refusals import nothing_to_reverse, repeat_note
from bankd.client.results import Transfer, rfc3339
from bankd.client.transaction_results import Transaction
from bankd.errors import BankError, Code, IdConflict, InvalidReversal, Refusal
from bankd.types import PAYMENT_KINDS, REVERSALS_MAX, LegKind


def is_part(sent: Sequence[Transfer], original: Sequence[Transfer]) -> bool:
    """Whether the rows `sent` paid back some of the rows `original`, and something of these is left.

    A true answer counts only if `original` was read after `sent`: a retry may overlap with the first try.
    """
    paid = _paid(original)
    took_effect = all(row.ok and row.reverses in paid for row in sent)
    return took_effect and any(row.reversed < row.amount for row in paid.values())


def id_of_a_part(tx_id: str, original: str) -> IdConflict:
    """Return the error for a reversal of all that is left, whose id `tx_id` is that of a part."""
    message = f"id {tx_id} is recorded for a reversal of only a part of {original}, so the rest needs a new id"
    metadata = {"client_tx_id": tx_id, "reverses": original, "differs": "amount"}
    return IdConflict(Refusal(Code.ALREADY_EXISTS, "ID_CONFLICT", message, metadata=metadata))


def rests(original: Transaction, sent: Transaction | None) -> list[tuple[Transfer, int]]:
    """Return the legs to pay back, last first, each with its amount. `sent` is recorded under the id of the reversal.

    Raises:
      InvalidReversal: nothing is left.
    """
    paid = _paid(original.legs)
    if sent is not None and all(leg.reverses in paid for leg in sent.legs):
        return [(paid[leg.reverses], leg.amount) for leg in sent.legs]
    if left := [(leg, leg.amount - leg.reversed) for leg in paid.values() if leg.reversed < leg.amount]:
        return left
    why = "was reversed already" if paid else "moved no money"
    if not paid and any(leg.ok and leg.kind is LegKind.HOLD for leg in original.legs):
        why += " (a hold is released, and only its captures are reversed)"
    raise nothing_to_reverse(original.tx_id, f"transaction {original.tx_id} {why}")


def check_left(original: Transfer, amount: int) -> None:
    """Raise InvalidReversal if the ledger need not be asked, because nothing is left of a transfer."""
    if not original.ok or (amount == 0 and original.reversed == original.amount):
        moved = "was reversed already" if original.reversed else "moved no money"
        raise nothing_to_reverse(original.tx_id, f"transfer {original.tx_id} {moved}", amount)


def with_limit(original: Transfer, refused: Transfer, error: BankError) -> BankError:
    """Name the limit if that is why a reversal was refused. The ledger records only that nothing could be returned."""
    rest = original.amount - original.reversed
    if not isinstance(error, InvalidReversal) or error.left or not rest or len(original.reversals) < REVERSALS_MAX:
        return error
    message = f"transfer {original.tx_id} has {REVERSALS_MAX} reversals already, which is the limit for one transfer"
    if refused.repeated:
        message += repeat_note(rfc3339(refused.time_ns))
    metadata = {**error.metadata, "limit": str(REVERSALS_MAX)}
    return InvalidReversal(attrs.evolve(error.refusal, message=message, metadata=metadata))


def _paid(rows: Sequence[Transfer]) -> dict[str, Transfer]:
    """Return the rows that moved money by their ids, last first."""
    return {row.tx_id: row for row in reversed(rows) if row.ok and row.kind in PAYMENT_KINDS}

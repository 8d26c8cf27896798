"""Validate requests without sending them, for programs that must check all input before the first payment."""

from collections.abc import Iterable, Sequence

from bankd.client.core.transactions import transaction_row
from bankd.client.core.transfers import columns_of
from bankd.core.columns import Values
from bankd.core.ledger.commands import Leg
from bankd.core.ledger.validation import rows_well_formed


def check_transaction(legs: Iterable[Leg], tx_id: str, memo: str, reference: str) -> None:
    """Raise InvalidArgument or TypeError if `submit` would."""
    transaction_row(legs, tx_id, memo, reference, None, None)


def are_transfers_valid(
    tx_ids: Sequence[str],
    sources: Sequence[str],
    targets: Sequence[str],
    amounts: Sequence[int],
    optional: Sequence[Values],
) -> bool:
    """Return whether all transfers in these columns are well-formed. This is fast, but does not say which one is not.

    `optional` has a dict for each transfer with its optional fields, such as the memo.
    """
    return rows_well_formed(columns_of(tx_ids, sources, targets, amounts, optional))

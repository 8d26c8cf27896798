"""Continue a file that was sent when only the last --ignore counted. The only I/O is to ask the ledger.

Up to bankctl 0.11.0, `--ignore memo --ignore note` sent the memos, and hashed them into the computed ids. Today the
same command drops the memos. If a script repeats that command after an upgrade, its rows would get new ids, or would
conflict with their records. So a file that is on record in the old reading is read that way to its end.
"""

from collections.abc import Sequence
from typing import Final

from bankctl.batch.computed_ids import needs_ids
from bankctl.batch.ledger import Records
from bankctl.batch.older_versions import has_texts_of, payments_in_0_2_0
from bankctl.batch.payment import Payment
from bankctl.batch.sent_before import dated_if_needed, day_of, spelling_on_record

KEPT_LAST_IGNORE: Final = (
    "an earlier bankctl has sent this file with only the last --ignore, so the others do not count"
)


def was_sent_with_last_ignore(
    old: Sequence[Payment], present: Sequence[Payment], run: str | None, ledger: Records
) -> bool:
    """Return whether the file is on record as `old`, its payments with only the last --ignore. Raises BankError.

    `present` has the payments with every --ignore. Rows are sent in order, so two lookups are enough: the first row
    whose id differs between the readings, and the first row that has the same id with other values.
    """
    present_by_id = dict(zip(row_ids(present, run, ledger), present, strict=True))
    old_by_id = dict(zip(row_ids(old, run, ledger), old, strict=True))
    renamed = [tx_id for tx_id in old_by_id if tx_id not in present_by_id]
    changed = [
        tx_id for tx_id, row in old_by_id.items() if tx_id in present_by_id and differ(row, present_by_id[tx_id])
    ]
    if renamed and ledger.transfers(renamed[:1]):
        return True
    # Both readings have this id, so only the recorded values show which of them was sent.
    return any(
        has_texts_of(transfer, old_by_id[tx_id]) and day_of(transfer) == old_by_id[tx_id].value_date
        for tx_id, transfer in ledger.transfers(changed[:1]).items()
    )


def row_ids(payments: Sequence[Payment], run: str | None, ledger: Records) -> list[str]:
    """Return the id under which the ledger would have each row, without the --id-prefix of a computed one."""
    if not needs_ids(payments):
        return [row.row_id for row in payments]
    spelling = spelling_on_record(payments, payments_in_0_2_0(payments), run, ledger)
    computed = dated_if_needed(spelling, run, ledger).ids
    return [row.row_id if row.tx_id else computed.of_row(position) for position, row in enumerate(payments)]


def differ(old: Payment, present: Payment) -> bool:
    return (old.optional, old.value_date, old.labels) != (present.optional, present.value_date, present.labels)

"""Decide whether to send a workbook that has cells with a locale-specific format, such as Japanese dates.

bankctl 0.3.0 and 0.4.0 read such a cell as a plain number: a date in the column tx_id was sent as the id "46357". The
cell is now an error. But if an older bankctl has sent its row, correcting the cell could pay the row again under a new
id. So the cell is still read as the plain number, which keeps all ids the same. If every affected row is already
recorded, the file is sent as before, and those rows move nothing. Otherwise the file is refused.

In the functions below, `faults` has one error for each line with such a cell.
"""

from collections.abc import Collection, Sequence

from bankctl.batch.computed_ids import needs_ids
from bankctl.batch.layout import BatchInvalid, Fault
from bankctl.batch.ledger import EitherPrefix, Records
from bankctl.batch.older_versions import AccountRow, Warn, payments_in_0_2_0, recorded_by_position
from bankctl.batch.payment import Payment
from bankctl.batch.sent_before import SENT_BEFORE, find_spelling
from bankctl.ledger.lookups import Lookups


def check_payment_formats(
    faults: Sequence[Fault], payments: Sequence[Payment], run: str | None, ledger: Records, id_prefix: str, warn: Warn
) -> None:
    """Raise BatchInvalid, unless the ledger has recorded every payment in the lines of `faults`.

    A row is looked up by its own `tx_id`, or else by the id that is computed from the file and the batch name `run`.
    """
    lines = {fault.line for fault in faults}
    positions = [position for position, row in enumerate(payments) if row.line in lines]
    own_ids = {position: payments[position].row_id for position in positions if payments[position].tx_id}
    recorded = recorded_by_position(own_ids, ledger)
    was_started = False
    if needs_ids(payments):
        records = EitherPrefix(ledger, id_prefix)  # finds an id with or without the prefix
        # Computed ids depend on how the rows are spelled, so look for the spelling in which the file was sent.
        hashed_rows = payments_in_0_2_0(payments)
        file_ids = find_spelling(payments, hashed_rows, run, records).ids
        computed_ids = {position: file_ids.of_row(position) for position in positions if position not in own_ids}
        recorded |= recorded_by_position(computed_ids, records)
        was_started = file_ids.was_started(records)
    sent_lines = {payments[position].line for position in recorded}
    _refuse_unsent(faults, sent_lines, caution=SENT_BEFORE if was_started else "", warn=warn)


def check_account_formats(faults: Sequence[Fault], rows: Sequence[AccountRow], ledger: Lookups, warn: Warn) -> None:
    """Raise BatchInvalid, unless all accounts with these faults exist."""
    lines = {fault.line for fault in faults}
    existing = ledger.accounts({row.account for row in rows if row.line in lines})
    sent_lines = {row.line for row in rows if row.account in existing}
    _refuse_unsent(faults, sent_lines, caution="", warn=warn)


def _refuse_unsent(faults: Sequence[Fault], sent_lines: Collection[int], caution: str, warn: Warn) -> None:
    """Raise BatchInvalid for the faults outside `sent_lines`, or else only warn. `caution` is added to either."""
    if unsent := [fault for fault in faults if fault.line not in sent_lines]:
        error = BatchInvalid(unsent)
        error.warning = caution
        raise error
    others = f" and {len(sent_lines) - 1} more" if len(sent_lines) > 1 else ""
    warn(
        f"a date or another formatted cell counts as a plain number in line {min(sent_lines)}{others}, as bankctl "
        f"0.4.0 read it, because the row is on record ({caution or 'check what was recorded'})"
    )

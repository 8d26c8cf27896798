"""Refuse a file that was sent with columns that --ignore drops now. The only I/O is to ask the ledger.

The HASHED columns, such as `memo`, go into the computed ids. Without one of them, all rows would get new ids, and be
paid again. So this module parses the file with each choice of these columns, and looks up the resulting ids.
"""

from collections.abc import Sequence

import attrs

from bankctl.batch.as_hashed import as_hashed
from bankctl.batch.computed_ids import HASHED, Ids, needs_ids
from bankctl.batch.layout import BatchInvalid
from bankctl.batch.ledger import Records
from bankctl.batch.payment import Payment
from bankctl.batch.payment_file import read_batch
from bankctl.batch.sent_before import Spelling, plurals, refuse, subsets_of
from bankctl.batch.source.table import Source


def refuse_ignored_columns(payments: Sequence[Payment], source: Source, batch_id: str | None, ledger: Records) -> None:
    """Raise SentBefore if the file is on record with some of the columns that it ignores now. Raises BankError."""
    ignored = source.naming.ignored
    ignored_hashed = [name for name in HASHED if name in ignored]
    if not ignored_hashed or not needs_ids(payments):
        return
    own = Ids(as_hashed(payments), batch_id)
    for columns in subsets_of(ignored_hashed):
        naming = attrs.evolve(source.naming, ignored=[name for name in ignored if name not in columns])
        try:
            rows = as_hashed(read_batch(attrs.evolve(source, naming=naming)))
        except BatchInvalid:  # An invalid file was never sent.
            continue
        earlier = Ids(rows, batch_id)
        if earlier.first_row_ids() == own.first_row_ids():  # The columns are empty.
            continue
        # A file that was also started without the columns may be resumed.
        if earlier.was_started(ledger) and not own.was_started(ledger):
            resume_hint = f"leave {','.join(columns)} out of --ignore"
            refuse(Spelling(rows, earlier), columns, f"with its {plurals(columns)}", resume_hint)

"""Hide hold extensions (rows of the kind "extend") from clients up to 0.4.0, which fail on unknown kinds (K64).

Lists and watches return only the kinds of rows that a caller asks for, so they are safe. Two cases need more:

- A hold or a transaction comes with all its rows. So extensions are left out unless the request asks for them.
- `bankctl audit` adds up the rows of holds. An older release misses the extensions, and takes the whole amount of each
  capture out of its hold. It would report faults in a sound bank, so it is refused when it reaches such a row.
"""

from collections.abc import Iterable
from typing import Final

import attrs

from bankd.core.ledger.commands import TransferRecord
from bankd.core.ledger.queries import PAGE_RECORDS_MAX, ChangesPage
from bankd.errors import Code, Refusal
from bankd.pb import bank_pb2, ledger_pb2
from bankd.types import LegKind, Reason

ONLY_EXTENSIONS: Final = Refusal(
    Code.FAILED_PRECONDITION,
    "EXTENSIONS_NOT_REQUESTED",
    "this id is recorded, but only for extensions of holds (use a client of 0.5.0 or later, or set with_extensions)",
)
# An older audit aborts on this status code. It counts an error with any other code as a fault of the bank.
_AUDIT_TOO_OLD: Final = Refusal(
    Code.PERMISSION_DENIED,
    "EXTENSIONS_NOT_REQUESTED",
    "this audit cannot judge extended holds and captures beyond a hold: use a bankctl of 0.5.0 or later "
    "(other programs add the kind 'extend' to their request)",
)
_KINDS_OF_OLDER_AUDIT: Final = [LegKind.HOLD, LegKind.CAPTURE, LegKind.RELEASE, LegKind.EXPIRE]


def without_extensions(rows: Iterable[TransferRecord]) -> tuple[TransferRecord, ...]:
    return tuple([row for row in rows if row.kind is not LegKind.EXTEND])


def is_older_audit(request: ledger_pb2.ListChangesRequest) -> bool:
    """Whether this is exactly the request of an older audit.

    Watches and exports use the same call, but a watch sets `wait_ms`, and an export asks for more kinds of rows.
    """
    return (
        request.kinds[:] == _KINDS_OF_OLDER_AUDIT
        and request.read.mode == bank_pb2.AT_LEAST
        and request.limit == PAGE_RECORDS_MAX
        and not (request.wait_ms or request.HasField("account"))
    )


def page_for_older_audit(page: ChangesPage) -> ChangesPage | Refusal:
    """Return the page without refused extensions, or a refusal if it has a row that an older audit would misjudge."""
    kept = []
    for change in page.changes:
        if isinstance(row := change.record, TransferRecord):
            # The column `beyond` is the part of a capture that exceeded its hold.
            if row.reason is Reason.OK and (row.kind is LegKind.EXTEND or "beyond" in row.optional):
                return _AUDIT_TOO_OLD
            if row.kind is LegKind.EXTEND:
                continue
        kept.append(change)
    return attrs.evolve(page, changes=tuple(kept))

"""Make a full page out of parts.

The ledger answers a list with a *part* of a page. A part takes a few milliseconds, and has rows from memory or from
history files, never from both. So it may be short, or empty. The replica then asks for the rest, after other reads have
been answered, and the client gets the joined parts.

All parts show the log index of the first one, as all pages of a list do. Only a page of changes reaches further.
"""

from typing import Final

import attrs

from bankd.core.ledger.queries import (
    AccountsPage,
    Answer,
    ChangesPage,
    GetTurnover,
    ListAccounts,
    ListChanges,
    ListTransfers,
    Query,
    TransfersPage,
    TurnoverPage,
    page_limit,
)
from bankd.types import LogIndex
from bankd.values.copies import evolve

MANY_PARTS: Final = 8  # Only a page that passes over tens of thousands of rows needs so many.


def rest_of(query: Query, part: Answer, index: LogIndex) -> Query | None:
    """Return the query for the rest of a page, or None if this part ends it. The part was read at `index`."""
    match query, part:
        case ListTransfers(has_hints=False), TransfersPage(is_unfinished=True):  # Sifted rows count against no bound.
            found = query.found + len(part.records)
            return evolve(query, position=part.next, mark=None, found=found, scanned=part.scanned)
        case ListChanges(), ChangesPage(is_unfinished=True):
            room = page_limit(query.limit) - len(part.changes)
            return attrs.evolve(query, after=part.position, mark=None, limit=room) if room else None
        case ListAccounts(), AccountsPage(more=True):
            room, at_index = page_limit(query.limit) - len(part.records), part.index or query.at_index or index
            return attrs.evolve(query, after=part.next_after, limit=room, at_index=at_index) if room else None
        case GetTurnover(lists_groups=False), TurnoverPage() if part.next_after:
            room = page_limit(query.limit) - len(part.lines)
            return attrs.evolve(query, after=part.next_after, limit=room, at_index=part.index) if room else None
        case _:
            return None


def may_stop_early(query: Query, parts: int) -> bool:
    """Whether a page may end after so many parts, if half of the caller's time is gone.

    Millions of holds may lie between two payments. If that page timed out, no reader would ever get past them. A
    search by reference or label does time out, because its caller would take an empty page for "not paid".
    """
    if isinstance(query, ListTransfers):
        return parts >= MANY_PARTS and not (query.reference or query.labels)
    return parts >= MANY_PARTS and isinstance(query, ListChanges)


def joined(begun: Answer, part: Answer) -> Answer:
    """Return the beginning of a page together with its next part."""
    match begun, part:
        case TransfersPage(), TransfersPage():
            records, balances = begun.records + part.records, begun.balances + part.balances
            return evolve(part, records=records, balances=balances, balance=begun.balance, rows=())
        case ChangesPage(), ChangesPage():
            return attrs.evolve(part, changes=begun.changes + part.changes, rollback=begun.rollback)
        case AccountsPage(), AccountsPage():
            return attrs.evolve(part, records=begun.records + part.records, provisional=begun.provisional)
        case TurnoverPage(), TurnoverPage():
            return attrs.evolve(begun, lines=begun.lines + part.lines, next_after=part.next_after)
        case _:
            raise AssertionError(f"{part} does not continue {begun}")

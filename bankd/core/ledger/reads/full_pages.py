"""Join the ledger's partial results into a full page of a list. replica/reads.py calls this after each part.

The ledger answers a list query with one part of a page, which may be short or even empty. The replica serves other
reads, asks for the rest, and sends the joined parts to the client.

All parts are read as of the first part's log index, as all pages of a list are. The exception is a page of changes,
whose later parts may include newer entries.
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
    """Return the query for the rest of a page, or None if this part ends it. The part was read at `index`.

    The new query drops the `mark`, which only serves to check that the client's cursor belongs to this bank's history.
    """
    match query, part:
        # A query with hints (the optional prefilters of sieve.py) gets only one part. The rows that a prefilter drops
        # might not count against the limit on scanned rows, so nothing would bound the work for a full page.
        case ListTransfers(has_hints=False), TransfersPage(is_unfinished=True):
            found = query.found + len(part.records)
            return evolve(query, position=part.next, mark=None, found=found, scanned=part.scanned)
        case ListChanges(), ChangesPage(is_unfinished=True):
            remaining = page_limit(query.limit) - len(part.changes)
            return attrs.evolve(query, after=part.position, mark=None, limit=remaining) if remaining else None
        case ListAccounts(), AccountsPage(more=True):
            remaining = page_limit(query.limit) - len(part.records)
            at_index = part.index or query.at_index or index
            return attrs.evolve(query, after=part.next_after, limit=remaining, at_index=at_index) if remaining else None
        case GetTurnover(lists_groups=False), TurnoverPage() if part.next_after:
            remaining = page_limit(query.limit) - len(part.lines)
            return (
                attrs.evolve(query, after=part.next_after, limit=remaining, at_index=part.index) if remaining else None
            )
        case _:
            return None


def may_stop_early(query: Query, parts: int) -> bool:
    """Whether a page may be returned short after this many parts, once half of the caller's timeout has passed.

    Millions of holds may lie between two payments. If that page always timed out, no reader could get past them. A
    search by reference or label never stops early, and times out instead, because its caller could take an empty page
    for "not paid".
    """
    if isinstance(query, ListTransfers):
        return parts >= MANY_PARTS and not (query.reference or query.labels)
    return parts >= MANY_PARTS and isinstance(query, ListChanges)


def joined(so_far: Answer, part: Answer) -> Answer:
    """Return the beginning of a page together with its next part."""
    match so_far, part:
        case TransfersPage(), TransfersPage():
            records, balances = so_far.records + part.records, so_far.balances + part.balances
            return evolve(part, records=records, balances=balances, balance=so_far.balance, rows=())
        case ChangesPage(), ChangesPage():
            return attrs.evolve(part, changes=so_far.changes + part.changes, rollback=so_far.rollback)
        case AccountsPage(), AccountsPage():
            return attrs.evolve(part, records=so_far.records + part.records, provisional=so_far.provisional)
        case TurnoverPage(), TurnoverPage():
            return attrs.evolve(so_far, lines=so_far.lines + part.lines, next_after=part.next_after)
        case _:
            raise AssertionError(f"{part} does not continue {so_far}")

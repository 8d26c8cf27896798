"""Compare the positions that a webhook has stored with the history that the bank has now.

A stored position is that of a change, or the beginning of the bank. Its letters encode the bank and the time of the
change (core/ledger/reads/marks.py). So the bank still has that change only if it has one at the same place, with the
same time. This test finds more than the `rollback` of a page does: also a second restore from the same backup, and an
old copy of a folder that was put back. Both use the log indexes of lost changes again.
"""

from collections.abc import Sequence
from functools import lru_cache
from itertools import takewhile
from typing import Final

from bankd.client import BankClient, Change, ChangesPage
from bankd.core.ledger.queries import PAGE_RECORDS_MAX, ChangePosition, Mark
from bankd.core.ledger.reads.marks import BANK_UNKNOWN, NS_PER_MS, TIME_MS_MAX
from bankd.errors import BankError, Refusal
from bankd.types import INDEX_STEP, LINEARIZABLE, LegKind
from bankd.wire.page_token import decode_position, encode_position, encode_suffix, join_suffix

ALL_KINDS: Final = tuple(LegKind)
_NO_MARK: Final = Mark(BANK_UNKNOWN, TIME_MS_MAX)


def _decode(position: str) -> tuple[ChangePosition, Mark]:
    decoded = decode_position(position)
    if isinstance(decoded, Refusal):
        raise ValueError(decoded.message)
    return decoded[0], decoded[1] or _NO_MARK


@lru_cache(maxsize=16)  # A sender compares the position of each event several times.
def place_of(position: str) -> tuple[int, int]:
    """Return the log index and the place in that entry, by which positions are ordered. Raises ValueError."""
    at, _ = _decode(position)
    return at.index, at.place


def time_after_ns(position: str) -> int:
    """Return a time that is later than that of the change at this position."""
    return (_decode(position)[1].time_ms + 1) * NS_PER_MS


def generation_of(position: str) -> int:
    """Return a number that `bankd restore` raises, because it continues the log at a multiple of INDEX_STEP."""
    return place_of(position)[0] // INDEX_STEP


async def read_page(
    bank: BankClient, after: str | int | None, limit: int = 1, timeout_s: float | None = None
) -> ChangesPage:
    """Read changes of every kind. The read is linearizable, because a node that lags would seem to have lost some."""
    return await bank.list_changes(after=after, limit=limit, kinds=ALL_KINDS, read=LINEARIZABLE, timeout_s=timeout_s)


async def is_same_bank(bank: BankClient, position: str) -> bool:
    """Return whether the position is from this bank. One from before a bank's first account fits every bank."""
    end = await read_page(bank, None)
    return _decode(position)[1].bank in (BANK_UNKNOWN, _decode(end.position)[1].bank)


async def has_survived(bank: BankClient, position: str, timeout_s: float | None = None) -> bool:
    """Return whether the bank has the change at this position."""
    at, mark = _decode(position)
    if not at.place:  # the beginning of the bank
        return True
    try:
        page = await read_page(bank, encode_position(ChangePosition(at.index, at.place - 1)), timeout_s=timeout_s)
    except BankError as error:
        if error.reason == "POSITION_UNKNOWN":  # The log ends before it.
            return False
        raise
    found = [_decode(change.position) for change in page.changes]
    return [(found_at, found_mark.time_ms) for found_at, found_mark in found] == [(at, mark.time_ms)]


async def last_change_up_to(bank: BankClient, position: str) -> str:
    """Return the position of the bank's last change that is neither after this position nor newer than it.

    If there is no such change, return the beginning of the bank.
    """
    limit, (_, mark) = place_of(position), _decode(position)

    def counts(change: Change) -> bool:
        return place_of(change.position) <= limit and change.time_ns // NS_PER_MS <= mark.time_ms

    # Bisect for the last log entry with such a change. Its index is above `low`, and at most `high`.
    end = await read_page(bank, None)
    low, high = 0, min(limit[0], end.index)
    while high - low > 1:
        middle = (low + high) // 2
        if any(map(counts, (await read_page(bank, middle)).changes)):
            low = middle
        else:
            high = middle
    last = join_suffix("0", encode_suffix(_decode(end.position)[1]))
    page = await read_page(bank, low, PAGE_RECORDS_MAX)
    while True:
        counted = [change.position for change in takewhile(counts, page.changes)]
        last = counted[-1] if counted else last
        if len(counted) < len(page.changes) or not page.more:
            return last
        page = await read_page(bank, page.position, PAGE_RECORDS_MAX)


async def restores_up_to(bank: BankClient, position: str) -> list[list[str]]:
    """Return the last change before and the first change after each restore, up to the position of a change."""
    restores: list[list[str]] = []
    while generation := generation_of(position):
        position = await last_change_up_to(bank, str(generation * INDEX_STEP - 1))
        restores.insert(0, [position, (await read_page(bank, position)).changes[0].position])
    return restores


async def last_shared_change(bank: BankClient, restores: Sequence[Sequence[str]], newest: str) -> str:
    """Return the position up to which the bank has the same history that a webhook has read up to `newest`.

    `restores` has the restores in that history, each as the last change before it and the first change after it.

    If the bank lacks the first change after a restore, it comes from a backup of another history. Its changes at later
    positions may then be older than those that the webhook has read, although the webhook has never seen them. So only
    the changes before that restore can be shared.
    """
    for before, after in reversed(restores):
        if await has_survived(bank, after):
            break
        newest = min(newest, before, key=place_of)  # A restore may have been read, but not sent.
    return await last_change_up_to(bank, newest)

"""Fill one page of a list in the web console, such as accounts or holds, within a time limit.

A node ends a scan when it has read many rows, even if none of them matched. So the console repeats the call until the
page is full or the time is up, and returns a cursor for the next page.

A web page may show several lists. Each gets a `time_share`, which is its fraction of SEARCH_S. `start` is the cursor at
which a list continues, or "" for its first page.
"""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from datetime import date
from itertools import accumulate, product
from typing import Final

import anyio
import attrs

from bankd.client import Account, BankClient, Hold
from bankd.client.toolkit.reads import NodeReads, PaymentReader, selected_prefixes
from bankd.errors import InvalidArgument
from bankd.types import AtLeast, LogIndex, Stale

ROWS: Final = 25  # on one page
SCAN_BATCH_ROWS: Final = 1000  # rows per call when the console itself filters them; a node returns no more
SEARCH_S: Final = 0.4  # for one page; the rest of a second is for the last call and the rendering


@attrs.frozen
class Found[T]:
    """One page of search results.

    `next` is the cursor of the next page, or "" at the end. `timed_out` is true if time ran out before the page was
    full.
    """

    rows: Sequence[T]
    next: str
    timed_out: bool
    within: str = ""  # the prefix to which a tenant's list was narrowed
    reached_ns: int = 0  # the time of the last row that a list of payments has read
    index: int = 0  # the log index up to which a list of payments goes


async def fill[T](
    read: Callable[[str, int], Awaitable[tuple[Sequence[T], str]]], start: str, limit: int, time_share: float = 1
) -> Found[T]:
    """Call `read` until the page is full, or this `time_share` of SEARCH_S has passed.

    `read` takes a cursor and the number of missing rows, and returns rows and the next cursor. All those rows are kept.
    """
    deadline = anyio.current_time() + SEARCH_S * time_share
    rows: list[T] = []
    while True:
        more, start = await read(start, limit - len(rows))
        rows += more
        if not start or len(rows) >= limit or anyio.current_time() >= deadline:
            return Found(rows, start, timed_out=bool(start) and len(rows) < limit)


def truncate_page[T](
    rows: Sequence[T], count: int, next_after: str, key: Callable[[T], str]
) -> tuple[Sequence[T], str]:
    """Shorten a page that is sorted by key. Return it, and the key after which the next page begins."""
    if len(rows) > count:
        next_after = key(rows[count - 1])
    return rows[:count], next_after


async def read_prefixes(bank: BankClient) -> tuple[str, ...]:
    """Return the prefixes of the accounts that a tenant may read, or () for all accounts. Any node knows them."""
    return await NodeReads(bank, Stale(), lambda: None).read_prefixes()


async def find_accounts(
    bank: BankClient,
    *,
    prefix: str = "",
    labels: dict[str, str] | None = None,
    expires_before: date | None = None,
    keep: Callable[[Account], bool] | None = None,
    start: str = "",
    limit: int = ROWS,
    time_share: float = 1,
) -> Found[Account]:
    """Return a page of accounts in the order of their ids. The console applies `keep`, and the node the rest."""

    async def read(after: str, count: int) -> tuple[Sequence[Account], str]:
        asked = SCAN_BATCH_ROWS if keep else count
        page = await bank.list_accounts(
            page_token=after, limit=asked, prefix=prefix, labels=labels, system=True, expires_before=expires_before
        )
        rows = [*filter(keep, page.accounts)]
        return truncate_page(rows, count, page.next_after if page.more else "", lambda one: one.account)

    return await fill(read, start, limit, time_share)


def has_name(account: Account, name: str) -> bool:
    """Whether a colon-separated part of the id begins with `name`, ignoring case.

    "ann" matches `wallet:ann` and `wallet:anna`. With a final colon, "ann:" matches only `wallet:ann`.
    """
    return f":{name.casefold()}" in f":{account.account.casefold()}:"


def owner_of(account: Account, name: str) -> str:
    """Return the prefix that all accounts of the person `name` share, such as `wallet:ann:` for `wallet:ann:paid`.

    Return the whole id if it has the name only at its end, as `wallet:ann` does, or has it nowhere as whole parts.
    """
    parts = account.account.split(":")
    for count in range(1, len(parts)):
        prefix = ":".join(parts[:count]) + ":"
        if f":{prefix}".casefold().endswith(f":{name}:".casefold()):
            return prefix
    return account.account


async def find_named(
    bank: BankClient, name: str, keep: Callable[[Account], bool], *, limit: int, time_share: float
) -> Found[Account]:
    """Find accounts by a part of their id, such as `wallet:ann` by `ann`. `keep` filters the accounts.

    It first scans all ids. In a large bank, that scan runs out of time. The function then looks the name up below each
    top-level prefix, such as `wallet:`, and merges both results. Each of the two phases gets the whole `time_share`.
    """
    scanned = await find_accounts(bank, keep=keep, limit=limit, time_share=time_share)
    if not scanned.timed_out:
        return scanned
    looked_up = await _look_up_below_prefixes(bank, name, keep, limit, time_share)
    by_id = {one.account: one for one in (*scanned.rows, *looked_up.rows)}
    return attrs.evolve(scanned, rows=[by_id[account] for account in sorted(by_id)[:limit]])


async def _look_up_below_prefixes(
    bank: BankClient, name: str, keep: Callable[[Account], bool], limit: int, time_share: float
) -> Found[Account]:
    """Find the accounts in which `name` directly follows a prefix, such as `wallet:ann`, without scanning all ids.

    Each round reads a small page of ids, only to learn their prefixes. For each prefix, it then lists the accounts that
    begin with that prefix and the name. The next round skips all ids that have the page's last top-level prefix.
    """
    # Digits sort before the colon, so `ann1`, `ann2` and so on could fill the page before `ann:paid`. That is why the
    # name is also looked up with a colon appended.
    spellings = {name, f"{name}:", name.lower(), f"{name.lower()}:"}
    readable = await read_prefixes(bank)

    async def read(after: str, count: int) -> tuple[Sequence[Account], str]:
        page = await bank.list_accounts(page_token=after, limit=ROWS)
        prefixes = {one.account.partition(":")[0] + ":" for one in page.accounts if ":" in one.account}
        # The ids that the next round skips are never seen, so take the page's last id as a sample of them, and search
        # below all of its prefixes. For example, `shop:credit:42` gives `shop:` and `shop:credit:`.
        prefixes.update(accumulate(f"{part}:" for part in page.next_after.split(":")[:-1]))
        rows: dict[str, Account] = {}
        if not after:
            prefixes.add("")  # An id may begin with the name.
        for prefix, spelling in product(prefixes, spellings):
            if not selected_prefixes(prefix + spelling, readable):
                continue
            with suppress(ValueError, InvalidArgument):  # too long for an id
                listed = await bank.list_accounts(prefix=prefix + spelling, limit=count)
                rows.update((one.account, one) for one in listed.accounts if keep(one))
        if not page.more:
            return [*rows.values()], ""
        top_level, colon, _ = page.next_after.partition(":")
        # ";" sorts directly after ":", so the cursor `wallet;` skips all ids that begin with `wallet:`.
        cursor = f"{top_level};" if colon else page.next_after
        return [*rows.values()], cursor

    return await fill(read, "", limit, time_share)


async def find_holds(
    bank: BankClient,
    account: str | None,
    *,
    start: str = "",
    limit: int = ROWS,
    time_share: float = 1,
    at_least: int | None = None,
) -> Found[tuple[Hold, str]]:
    """Find open holds, each with its memo. `at_least` is a log index that the answering node must have applied."""

    async def read(after: str, count: int) -> tuple[Sequence[tuple[Hold, str]], str]:
        page = await bank.list_holds(account, page_token=after, limit=count, at_least=at_least)
        # Only a hold's row has its memo. Read the rows from a state as new as the page. The last argument supplies the
        # timeout of each call, and None means the client's default.
        reader = PaymentReader(NodeReads(bank, AtLeast(LogIndex(page.index)), lambda: None))
        await reader.read_rows([hold.id for hold in page.holds])
        return [(hold, reader.rows[hold.id].memo) for hold in page.holds], page.next_after

    return await fill(read, start, limit, time_share)

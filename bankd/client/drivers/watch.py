"""Read the bank's change feed by long polling, without gaps or repeats, for the methods `watch` and `watch_pages`.

The only state of a watch is its position, and the client keeps it. No node knows of the watch. So any node can answer
the next call after a lost connection, a failover or a restart.

The watches of a client share a connection, and one transfer can wake them all. If each could get a full page then, the
pages might overflow the node's buffer for that connection. So a watch first asks for a small page. If that is not
enough, it asks for a full one in a call that does not wait. A node takes such calls only as fast as their responses are
read.
"""

from collections.abc import Callable
from typing import Final

import attrs

from bankd.client.core import calls
from bankd.client.drivers.base import WatchDriver
from bankd.client.results import ChangesPage
from bankd.core.ledger.queries import PAGE_RECORDS_MAX
from bankd.errors import BankError
from bankd.types import LegKind, ReadMode

WAIT_S: Final = 10.0  # how long one call waits for a change, so that a watch of an idle bank makes few calls
RETRY_S: Final = 0.5  # the pause after a call has failed
SMALL_PAGE_CHANGES: Final = 16

OnError = Callable[[BankError], object]


@attrs.define(eq=False)
class Watch:
    """One watch in progress."""

    _driver: WatchDriver
    after: str | int | None  # The next page begins after this position or log index. None means the feed's current end.
    _account: str | None  # None means all accounts.
    _read: ReadMode
    _timeout_s: float  # how long a node may take to answer, on top of its wait for changes
    _ends_at: float  # when the watch ends, by the driver's clock
    _on_error: OnError | None
    _kinds: tuple[LegKind, ...] = ()
    _has_first_page: bool = False
    _is_behind: bool = False  # The last page has said that more changes follow.

    async def next_page(self) -> ChangesPage | None:
        """Wait for changes, and return the next page, which may be empty. Return None once the watch has ended.

        After the first page, this retries for as long as no node can answer, and passes each error to `on_error`.

        Raises:
          BankError: the first call failed, or trying again cannot help.
        """
        while True:
            # The first call does not wait for changes, so the caller gets a position or an error at once.
            wait_s, timeout_s = 0.0, self._timeout_s
            if self._has_first_page:
                left_s = self._ends_at - self._driver.now()
                if left_s <= 0.0:
                    return None
                wait_s = min(WAIT_S, left_s)
                timeout_s = min(timeout_s + wait_s, left_s)
            try:
                page = await self._read_page(wait_s, timeout_s)
            except BankError as error:
                if not (self._has_first_page and error.retryable):
                    raise
                left_s = self._ends_at - self._driver.now()
                if left_s > 0.0:  # The last call may time out just because the watch ends. That is not reported.
                    if self._on_error is not None:
                        self._on_error(error)
                    await self._driver.sleep(min(RETRY_S, left_s))
            else:
                self.after, self._has_first_page, self._is_behind = page.position, True, page.more
                return page

    async def _read_page(self, wait_s: float, timeout_s: float) -> ChangesPage:
        """Return a small page if that has all the changes so far, and otherwise a full one from the same position."""
        give_up_at = self._driver.now() + timeout_s
        if not self._is_behind:
            page = await self._list_changes(SMALL_PAGE_CHANGES, wait_s, timeout_s)
            if not page.more:
                return page
        return await self._list_changes(PAGE_RECORDS_MAX, 0.0, give_up_at - self._driver.now())

    async def _list_changes(self, limit: int, wait_s: float, timeout_s: float) -> ChangesPage:
        call = calls.list_changes(self._account, self.after, limit, wait_s, self._read, self._kinds)
        # A watch goes on forever, and each of its calls would be a trace of its own.
        return await self._driver.run(call._replace(traced=not self._has_first_page), timeout_s)

"""Read the bank's change feed by long polling, without gaps or repeats, for the methods `watch` and `watch_pages`.

The only state of a watch is its position, and the client keeps it. No node knows of the watch. So any node can answer
the next call after a lost connection, a failover or a restart.
"""

from collections.abc import Callable
from typing import Final

import attrs

from bankd.client.core import calls
from bankd.client.drivers.base import Driver
from bankd.client.results import ChangesPage
from bankd.core.ledger.queries import PAGE_RECORDS_MAX
from bankd.errors import BankError
from bankd.types import LegKind, ReadMode

WAIT_S: Final = 10.0  # how long one call waits for a change, so that a watch of an idle bank makes few calls
RETRY_S: Final = 0.5  # the pause after a call has failed

OnError = Callable[[BankError], object]


@attrs.define(eq=False)
class Watch:
    """One watch in progress."""

    _driver: Driver
    after: str | int | None  # The next page begins after this position or log index. None means the feed's current end.
    _account: str | None  # None means all accounts.
    _read: ReadMode
    _timeout_s: float  # how long a node may take to answer, on top of its wait for changes
    _ends_at: float  # when the watch ends, by the driver's clock
    _on_error: OnError | None
    _kinds: tuple[LegKind, ...] = ()
    _has_first_page: bool = False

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
            call = calls.list_changes(self._account, self.after, PAGE_RECORDS_MAX, wait_s, self._read, self._kinds)
            try:
                page = await self._driver.run(call, timeout_s)
            except BankError as error:
                if not (self._has_first_page and error.retryable):
                    raise
                left_s = self._ends_at - self._driver.now()
                if left_s > 0.0:  # The last call may time out just because the watch ends. That is not reported.
                    if self._on_error is not None:
                        self._on_error(error)
                    await self._driver.sleep(min(RETRY_S, left_s))
            else:
                self.after, self._has_first_page = page.position, True
                return page

"""Long polling for the change feed: calls to ListChanges with `wait_ms`.

Such a call, as a watch makes it, first runs like any other read. If its page is empty, the caller does not get it.
Instead the call waits here, and is read again when an entry has changed its account, or when its time is over. So
transfers between other accounts cost a watch no read and no answer. A change to its account that its filter excludes
costs a read, but sends no answer.

The calls do not wait in the replica, because any call that waits there changes how it batches: a follower then applies
entries one at a time, and a leader expects more writes. The node checks the calls here once per tick, so a watch of a
busy account gets one page for many changes.
"""

from collections.abc import Callable
from typing import Final

import attrs

from bankd.core.ledger.core import Ledger
from bankd.core.ledger.queries import ChangePosition, ChangesPage, ListChanges
from bankd.core.replica.effects import ReadDone, Result
from bankd.core.replica.events import ReadCall
from bankd.server.node.replica_driver.calls import PendingCall
from bankd.types import AtLeast, Linearizable, LogIndex, ReadMode, Stale

NS_PER_MS: Final = 1_000_000
CALLERS_CHECK_NS: Final = 1000 * NS_PER_MS  # how often to check for callers that left or lost their rights


@attrs.define(eq=False)
class ChangeWait:
    """One waiting call. At `until_ns` it gets its page even if that is empty, and at `deadline_ns` it fails."""

    call: PendingCall
    query: ListChanges
    mode: ReadMode
    until_ns: int
    deadline_ns: int
    has_waited: bool = False
    # Its last read found no match, but stopped before the end of the feed, so it continues at the next tick.
    is_behind: bool = False

    def read(self) -> ReadCall:
        return ReadCall(self, self.query, self.mode, self.deadline_ns)

    def expire(self) -> None:
        """End the wait at the next tick. The call then gets its page, even if that is empty."""
        self.until_ns = 0


@attrs.define(eq=False)
class ChangeWaits:
    """The waiting calls. Invariant: no entry before `_next_index` has a change that one of them asks for."""

    _waits: list[ChangeWait] = attrs.field(factory=list)
    _next_index: LogIndex = LogIndex(0)
    _callers_check_ns: int = 0  # when to check next for callers that left or lost their rights
    _is_closed: bool = False

    @property
    def count(self) -> int:
        return len(self._waits)

    def begin(self, wait: ChangeWait, ledger: Ledger, now_ns: int) -> ReadCall | None:
        """Return the first read of a call, or None if the caller has seen all that is applied, and so waits at once."""
        index = ledger.applied_index
        # (index + 1, 0) is the position just after all changes of the entry `index`.
        if wait.query.after == ChangePosition(LogIndex(index + 1), 0):
            page = ledger.read(wait.query)
            if isinstance(page, ChangesPage) and self.hold(wait, ReadDone(page, index), now_ns):
                return None
        return wait.read()

    def hold(self, wait: ChangeWait, result: Result, now_ns: int) -> bool:
        """Let a call wait if its read found nothing and it has time left. Return False if it must get this result.

        A call without `after` asks only for the newest position of the feed, so it never waits.
        """
        if self._is_closed or not isinstance(result, ReadDone) or wait.query.after is None or wait.until_ns <= now_ns:
            return False
        page = result.answer
        if not isinstance(page, ChangesPage) or page.changes or page.rollback is not None:
            return False
        if page.more and not wait.has_waited:
            return False  # the caller is catching up, which it does faster by itself
        if isinstance(wait.mode, Linearizable) and page.position > ChangePosition(LogIndex(result.index + 1), 0):
            return False  # the position is beyond the log, which the caller must learn now
        wait.query = attrs.evolve(wait.query, after=page.position, mark=page.mark)
        wait.has_waited, wait.is_behind = True, page.more
        self._next_index = min(self._next_index, page.position.index) if self._waits else page.position.index
        self._waits.append(wait)
        wait.call.replies.waiting_polls[wait.call.call_id] = wait.expire
        return True

    def take_due(self, ledger: Ledger, has_leader: bool, now_ns: int) -> list[ReadCall]:
        """Remove the calls whose time is over or that may now find a change, and return their reads."""
        if not self._waits:
            return []
        if not has_leader:
            # End the waits whose read mode needs a leader. Their reads are refused, so their clients move on to another
            # node, which may be connected to the majority.
            self._expire(lambda wait: not isinstance(wait.mode, Stale | AtLeast))
        if now_ns >= self._callers_check_ns:
            self._callers_check_ns = now_ns + CALLERS_CHECK_NS
            self._expire(lambda wait: wait.call.replies.closed or wait.call.check_rights() is not None)
        changed = ledger.accounts_changed_since(self._next_index)
        self._next_index = LogIndex(ledger.applied_index + 1)
        if changed is None:  # The ledger cannot tell, because some of the changes are no longer in memory.
            return self._take(self._waits)
        concerned = {None, *changed} if changed else ()  # a watch without an account asks for every change
        return self._take(
            [
                wait
                for wait in self._waits
                if wait.until_ns <= now_ns or wait.is_behind or wait.query.account in concerned
            ]
        )

    def require(self, index: LogIndex) -> None:
        """Make the waiting calls fail, because this node's disk hangs, and it cannot apply the log up to `index`.

        Their final read needs that index, and is refused. So each watch moves to another node instead of getting empty
        pages. Calls in the read mode `Stale` accept any state, and keep waiting.
        """
        self._expire(lambda wait: not isinstance(wait.mode, Stale))
        for wait in self._waits:
            if isinstance(wait.mode, AtLeast):
                wait.mode = AtLeast(max(wait.mode.index, index))

    def take_all(self) -> list[ReadCall]:
        """Remove all calls, and return their last reads. The node shuts down, so no call waits from now on."""
        self._is_closed = True
        return self._take(self._waits)

    def _expire(self, is_over: Callable[[ChangeWait], bool]) -> None:
        for wait in filter(is_over, self._waits):
            wait.expire()

    def _take(self, due: list[ChangeWait]) -> list[ReadCall]:
        if taken := set(due):
            self._waits = [wait for wait in self._waits if wait not in taken]
        for wait in due:
            wait.call.replies.waiting_polls.pop(wait.call.call_id, None)  # A faulty client may use an id twice.
        return [wait.read() for wait in due]

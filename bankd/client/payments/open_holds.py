"""Find out when the open holds were placed, so that `list_payments(state="held")` can skip the rest of the history.

A node lists open holds quickly from memory, but by id and not by time. So no row can be skipped until all open holds
are known. With a million of them, a plain scan of the history would fill its page sooner. The holds are therefore read
in steps that alternate with that scan.

row_source.py calls `read_some` until `are_known` is true, and then jumps to `period_left`. A node lists the holds of
one account or of the whole bank. So for a prefix, the accounts that have holds are listed first.
"""

from bisect import bisect_left, bisect_right
from typing import Final

import attrs

from bankd.client.core import calls
from bankd.client.payments.node_reads import NodeReads
from bankd.client.payments.selection import Selection
from bankd.client.rules.party import Party
from bankd.core.ledger.queries import PAGE_RECORDS_MAX

STEP_CALLS_MAX: Final = 20  # enough for the accounts of one customer


@attrs.define
class OpenHolds:
    """The open holds of a selection's account, prefix or bank, as far as they have been read."""

    _node: NodeReads
    _selection: Selection  # the conditions of the list
    ids: set[str] = attrs.field(init=False, factory=set)
    index: int = attrs.field(init=False, default=0)  # A hold that was placed after this log index may be missing.
    _times_ns: list[int] = attrs.field(init=False, factory=list)  # ascending once all are read
    _accounts_left: list[str | None] = attrs.field(init=False, factory=list)  # None stands for the whole bank.
    _after_hold: str = attrs.field(init=False, default="")  # the page position in the holds of `_accounts_left[-1]`
    # The page position in the accounts of the prefix: "" at the start, and None if no more accounts are to be listed.
    _after_account: str | None = attrs.field(init=False, default="")

    def __attrs_post_init__(self) -> None:
        if self._selection.account or not self._selection.prefix:
            self._accounts_left = [self._selection.account or None]
            self._after_account = None

    @property
    def are_known(self) -> bool:
        """Whether all of them have been read."""
        return not self._accounts_left and self._after_account is None

    async def read_some(self) -> None:
        """Read about one full page of holds or accounts, unless all are known."""
        calls_made = records_read = 0
        while not self.are_known and calls_made < STEP_CALLS_MAX and records_read < PAGE_RECORDS_MAX:
            records_read += await (self._read_holds() if self._accounts_left else self._read_accounts())
            calls_made += 1
            if self.are_known:
                self._times_ns.sort()

    def period_left(self, reached_ns: int | None) -> range:
        """Return the span of the creation times of the open holds that the scan of the history has not passed yet.

        The scan has got to the time `reached_ns`, or has not started if that is None. A hold that was placed at exactly
        that time is not passed yet.
        """
        times_ns = self._times_ns
        begin, end = 0, len(times_ns)
        if reached_ns is not None and self._selection.newest_first:
            end = bisect_right(times_ns, reached_ns)
        elif reached_ns is not None:
            begin = bisect_left(times_ns, reached_ns)
        return range(times_ns[begin], times_ns[end - 1] + 1) if begin < end else range(0)

    async def _read_accounts(self) -> int:
        """Read a page of the prefix's accounts, and queue those that have open holds.

        Return the length of the page, or 0 if the page is discarded and the whole bank is queued instead.
        """
        after = self._after_account or ""
        prefix = self._selection.prefix
        call = calls.list_accounts(after, PAGE_RECORDS_MAX, system=False, mode=self._node.mode, prefix=prefix)
        page = await self._node.run(call)
        self._note_index(page.index)
        # With many accounts, list the holds of the whole bank instead. That needs a caller who is not limited to
        # certain prefixes.
        if page.more and await self._node.read_prefixes() == ():
            self._accounts_left = [None]
            self._after_account = None
            return 0
        self._accounts_left = [account.account for account in page.accounts if account.held or account.incoming]
        self._after_account = page.next_after if page.more else None
        return len(page.accounts)

    async def _read_holds(self) -> int:
        """Read the next page of holds, and return its length."""
        account = self._accounts_left[-1]
        party = Party(prefix=self._selection.prefix)
        page = await self._node.run(calls.list_holds(account, self._after_hold, PAGE_RECORDS_MAX, self._node.mode))
        self._note_index(page.index)
        for hold in page.holds:
            if (party.owns(hold.source) or party.owns(hold.target)) and self._selection.is_in_period(hold.created_ns):
                self.ids.add(hold.id)
                self._times_ns.append(hold.created_ns)
        self._after_hold = page.next_after
        if not page.next_after:
            self._accounts_left.pop()
        return len(page.holds)

    def _note_index(self, index: int) -> None:
        self.index = self.index or index  # Keep the index of the first page.
        self._node.note_index(index)

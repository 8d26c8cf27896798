"""Find the captures with `beyond_hold` that named a hold after it had ended.

The ledger does not link such a *late capture* to its hold (K63), and has no index for it. It has the accounts of its
hold, so any one of three lists has all that are wanted: the later captures of the holds' sources, those of their
targets, or those of the whole bank. Any of these can be long while another is short. So they are read alternately, and
the first one that ends is used.

A `settle` that pays with transfers after the expiry names its hold in the memo of one leg. It is found in the same way.
"""

from collections.abc import Callable, Sequence
from typing import Final

import attrs

from bankd.client.payments.links import is_capture_of
from bankd.client.payments.node_reads import NodeReads
from bankd.client.results import Transfer
from bankd.client.rules.rows import charged_hold
from bankd.client.toolkit.argument_types import Conditions
from bankd.types import LegKind

CALL_COST_ROWS: Final = 50  # A call takes about as long as so many rows of a page.


@attrs.define
class _Listing:
    """The rows of some accounts that name a hold, each from a time on. The account None stands for the whole bank."""

    since_by_account: dict[str | None, int]  # those that are not read to their end
    _kinds: Sequence[LegKind]
    _hold_of: Callable[[Transfer], str]
    late: list[Transfer] = attrs.field(factory=list)
    _token: str = ""
    _cost_so_far: int = 0

    @property
    def least_cost(self) -> int:
        """The least that the whole list costs, in rows."""
        return self._cost_so_far + CALL_COST_ROWS * len(self.since_by_account)

    async def read_page(self, node: NodeReads) -> None:
        account, since_ns = next(reversed(self.since_by_account.items()))
        page = await node.list_rows(account, Conditions(kinds=self._kinds, since=since_ns), self._token)
        self.late += [attrs.evolve(row, balance=None) for row in page.transfers if self._hold_of(row)]
        self._cost_so_far += CALL_COST_ROWS + len(page.transfers)
        self._token = page.next_page_token
        if not self._token:
            del self.since_by_account[account]


async def find_late_captures(node: NodeReads, holds: Sequence[Transfer], since_ns: int) -> list[Transfer]:
    """Return the late captures of these holds from a time on. `holds` are the rows that placed them."""
    if not holds or (readable := await node.read_prefixes()) is None:  # An older node has no `beyond_hold`.
        return []
    by_id = {hold.tx_id: hold for hold in holds}
    late = await _list_later(node, holds, since_ns, readable, [LegKind.CAPTURE], lambda row: row.named_hold)
    return [row for row in late if row.named_hold in by_id and is_capture_of(row, by_id[row.named_hold])]


async def find_late_charges(node: NodeReads, holds: Sequence[Transfer], prefix: str) -> list[Transfer]:
    """Return a leg of each `settle` that has charged for one of these expired holds with transfers.

    `prefix` is that of the search. It stands for what the caller may read, if the node is too old to say that.
    """
    if not holds:
        return []
    if (readable := await node.read_prefixes()) is None:
        readable = (prefix,) if prefix else ()
    sources = {hold.tx_id: hold.source for hold in holds}
    links = await _list_later(node, holds, 0, readable, [LegKind.EMPTY, LegKind.CHECK], charged_hold)
    return [row for row in links if row.ok and sources.get(charged_hold(row)) == row.source]


async def _list_later(
    node: NodeReads,
    holds: Sequence[Transfer],
    since_ns: int,
    readable: tuple[str, ...],
    kinds: Sequence[LegKind],
    hold_of: Callable[[Transfer], str],
) -> list[Transfer]:
    """Return rows of these kinds that name a hold. They include all later ones between the accounts of `holds`."""

    def listing(accounts: Sequence[str | None]) -> _Listing:
        since_by_account: dict[str | None, int] = {}
        for hold, account in zip(holds, accounts, strict=True):
            begin_ns = max(hold.time_ns, since_ns)
            since_by_account[account] = min(begin_ns, since_by_account.get(account, begin_ns))
        return _Listing(since_by_account, kinds, hold_of)

    def first_readable(account: str, other: str) -> str:
        return account if not readable or account.startswith(readable) else other

    rivals = [listing([first_readable(hold.source, hold.target) for hold in holds])]
    if LegKind.CHECK not in kinds:  # A check has no target.
        rivals.append(listing([first_readable(hold.target, hold.source) for hold in holds]))
    if not readable:
        rivals.append(listing([None] * len(holds)))
    while True:
        cheapest = min(rivals, key=lambda rival: rival.least_cost)
        await cheapest.read_page(node)
        if not cheapest.since_by_account:
            break
    return [*{row.tx_id: row for row in cheapest.late}.values()]  # A row between two listed accounts has come twice.

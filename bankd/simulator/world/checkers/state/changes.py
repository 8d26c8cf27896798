"""Check a ledger's change feed, which clients read with a watch (K21, K35).

The feed must have each account opening and each history row of the requested kinds exactly once, in log order. A client
can resume after any page. The position of a change must not depend on which kinds the client requests.
"""

from collections.abc import Collection, Iterator, Sequence
from typing import Final

from bankd.core.ledger.commands import AccountRecord, TransferRecord
from bankd.core.ledger.core import Ledger
from bankd.core.ledger.queries import ChangePosition, ChangeRecord, ChangesPage, ListChanges, ListTransfers
from bankd.simulator.reference.reads import comparable, first_difference, kinds_to_ask, listed
from bankd.simulator.world.checkers.records import NodeRecord
from bankd.simulator.world.checkers.state.history_files import HistoryFiles
from bankd.simulator.world.checkers.state.invariants import check_invariants
from bankd.types import LegKind, LogIndex

PAGE_CHANGES: Final = 50


def check_changes(
    node: NodeRecord, ledger: Ledger, history: HistoryFiles, rows: Sequence[TransferRecord], created: Collection[str]
) -> None:
    """Page through a ledger's change feed, and compare it with `rows`, the history of the reference bank.

    `created` names the accounts that were opened by `CreateAccount` rather than by a leg of a transaction.
    """
    feeds = {kinds: list(_changes(ledger, history, kinds)) for kinds in kinds_to_ask(rows)}
    full_feed = next(iter(feeds.values()))  # The first filter of `kinds_to_ask` matches every row.
    check_invariants(node, _openings_in(full_feed), _rows_in(full_feed), created)
    for kinds, changes in feeds.items():
        opened = _openings_in(changes)
        decided = _rows_in(changes)
        expected = listed(rows, ListTransfers(kinds=kinds))
        # Within one log entry, account openings come before transfers: False sorts before True.
        order = [(_index(change), isinstance(change.record, TransferRecord)) for change in changes]
        if mistake := first_difference(comparable(decided), expected):
            raise node.violation("K21", f"the changes have {mistake}")
        if len({account.account for account in opened}) != ledger.account_count or order != sorted(order):
            text = f"the changes open {len(opened)} of {ledger.account_count} accounts, or out of order"
            raise node.violation("K21", text)
    # Each change of the default feed, which names no kinds, must have the same position in the full feed.
    by_position = {change.position: change for change in full_feed}
    if moved := next((change for change in feeds[()] if by_position.get(change.position) != change), None):
        raise node.violation(
            "K35", f"a watch of all kinds has {by_position.get(moved.position)}, and another one {moved}"
        )


def _changes(ledger: Ledger, history: HistoryFiles, kinds: tuple[LegKind, ...]) -> Iterator[ChangeRecord]:
    position, more = ChangePosition(LogIndex(1), 0), True
    while more:
        page = history.read(ledger, ListChanges(position, limit=PAGE_CHANGES, kinds=kinds))
        assert isinstance(page, ChangesPage), f"changes were asked for, not {page}"
        yield from page.changes
        position, more = page.position, page.more


def _openings_in(changes: Sequence[ChangeRecord]) -> list[AccountRecord]:
    return [change.record for change in changes if isinstance(change.record, AccountRecord)]


def _rows_in(changes: Sequence[ChangeRecord]) -> list[TransferRecord]:
    return [change.record for change in changes if isinstance(change.record, TransferRecord)]


def _index(change: ChangeRecord) -> LogIndex:
    return change.record.created_index if isinstance(change.record, AccountRecord) else change.record.index

"""K21: a watch gets every opening and every transfer once, in the order of the log, and can resume from any page."""

from collections.abc import Iterator, Sequence
from typing import Final

from bankd.core.ledger.commands import AccountRecord, TransferRecord
from bankd.core.ledger.core import Ledger
from bankd.core.ledger.queries import Change, ChangePosition, ChangesPage, ListChanges
from bankd.simulator.world.judges.records import NodeRecord
from bankd.simulator.world.judges.state.history_files import HistoryFiles
from bankd.types import LogIndex

PAGE_CHANGES: Final = 50


def check_changes(node: NodeRecord, ledger: Ledger, history: HistoryFiles, transfers: Sequence[TransferRecord]) -> None:
    """Page through a ledger's changes, and compare them with `transfers`: all that the log has recorded so far."""
    changes = list(_changes(ledger, history))
    opened = [change.record for change in changes if isinstance(change.record, AccountRecord)]
    decided = [change.record for change in changes if isinstance(change.record, TransferRecord)]
    order = [(_index(change), isinstance(change.record, TransferRecord)) for change in changes]
    if decided != list(transfers):
        raise node.violation(
            "K21", f"the changes have {len(decided)} transfers, and not the {len(transfers)} of the log"
        )
    if len({account.account for account in opened}) != ledger.account_count or order != sorted(order):
        raise node.violation(
            "K21", f"the changes open {len(opened)} of {ledger.account_count} accounts, or out of order"
        )


def _changes(ledger: Ledger, history: HistoryFiles) -> Iterator[Change]:
    position, more = ChangePosition(LogIndex(1), 0), True
    while more:
        page = history.read(ledger, ListChanges(position, limit=PAGE_CHANGES))
        assert isinstance(page, ChangesPage), f"changes were asked for, not {page}"
        yield from page.changes
        position, more = page.position, page.more


def _index(change: Change) -> LogIndex:
    return change.record.created_index if isinstance(change.record, AccountRecord) else change.record.index

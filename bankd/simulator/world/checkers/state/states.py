"""Check that all nodes have the same state at each index as the reference bank (S3, M1, M3, M8).

The reference bank applies the committed log. The ids refer to docs/reference/guarantees.md and docs/reference/rules.md.

The checker works at three levels:

- After every entry that a node applies, the node's digest must equal that of the other nodes. After each batch of
  entries, the node must also have the right numbers of open and of due holds.
- The first node that applies an entry is compared with the reference bank: the accounts that the entry touches, and the
  sum of the balances of each currency. A digest covers the effects of an entry, so later nodes need no such comparison.
- At the end of the run, and when a state comes from a snapshot, everything is compared: currencies, closed periods,
  accounts, holds, rows, and their counts. The same snapshot is often restored many times. After the first time, only
  the sums and the id index are checked, because each node builds that index for itself.
"""

from collections.abc import Iterator
from typing import Final

from bankd.core.ledger.commands import AccountRecord, HoldRecord
from bankd.core.ledger.core import Ledger
from bankd.core.ledger.queries import (
    AccountsPage,
    GetAccount,
    GetBalance,
    GetHold,
    GetTransaction,
    GetTransfer,
    HoldsPage,
    ListAccounts,
    ListClosedPeriods,
    ListCurrencies,
    ListHolds,
    Query,
)
from bankd.core.raft.messages import SnapshotRef
from bankd.core.replica.core import Replica
from bankd.simulator.reference.reads import BankAt, first_difference, sums_of
from bankd.simulator.world.checkers.records import NodeRecord
from bankd.simulator.world.checkers.state.bank import Bank
from bankd.simulator.world.checkers.state.changes import check_changes
from bankd.simulator.world.checkers.state.history_files import HistoryFiles
from bankd.simulator.world.checkers.state.statements import check_closed_statements, check_statements
from bankd.types import OPENING_ACCOUNT, HoldState, LegKind, LogIndex

PAGE_HOLDS: Final = 7  # so that most lists have several pages


class States:
    def __init__(self, bank: Bank, history: HistoryFiles) -> None:
        self._bank = bank
        self._history = history
        self.digests: list[bytes | None] = [None]  # by index: the digest of the first node that applied it
        # The snapshots that `check_whole` has passed, each with the ledger's applied index at that time.
        self._restored: set[tuple[SnapshotRef, LogIndex]] = set()

    def advanced(self, node: NodeRecord, replica: Replica, applied: LogIndex) -> None:
        """Check the entries that a node has newly applied, up to the index `applied`."""
        if not node.applied_index < applied <= node.commit_index:
            text = f"applied {applied} after {node.applied_index}, with {node.commit_index} committed"
            raise node.violation("S4", text)
        digests = self.digests
        first_new_index = len(self.digests)
        for index in range(node.applied_index + 1, applied + 1):
            digest = replica.digest_at(LogIndex(index))
            if index >= first_new_index:
                digests.append(digest)
            elif digest != digests[index]:
                text = f"state digest {_hex(digest)} at {index}, and {_hex(digests[index])} elsewhere"
                raise node.violation("S3", text)
        node.applied_index = applied
        if applied >= first_new_index:
            self._check_touched(node, replica.ledger, first_new_index)
        self._check_due(node, replica.ledger)

    def installed(self, node: NodeRecord, replica: Replica, index: LogIndex) -> None:
        """Check the digest of a node that replaced its state by a snapshot's. It may have applied more since."""
        digest = replica.digest_at(index)
        if digest is None or digest != self.digests[index]:
            raise node.violation("S3", f"installs the snapshot at {index}, and its state there is {_hex(digest)}")
        node.applied_index = index

    def restored(self, node: NodeRecord, snapshot: SnapshotRef, digest: bytes | None, ledger: Ledger) -> None:
        """Check the digest and the state that a node read from a snapshot. `ledger` may have applied more since."""
        index = snapshot.index
        expected = self.digests[index] if index < len(self.digests) else None
        if digest is None or digest != expected:
            text = f"state digest {_hex(digest)} in a snapshot at {index}, and {_hex(expected)} elsewhere"
            raise node.violation("S3", text)
        if (snapshot, ledger.applied_index) in self._restored:
            _check_sums(node, ledger, _accounts(ledger))
            self._history.check_ids(node, ledger)
            return
        self.check_whole(node, ledger)
        if self._history.can_read(ledger):
            self._restored.add((snapshot, ledger.applied_index))

    def check_whole(self, node: NodeRecord, ledger: Ledger) -> None:
        """Compare everything that a node has. It takes some microseconds for each account and row."""
        bank = self._bank.at(ledger.applied_index)
        accounts = _accounts(ledger)
        _check_sums(node, ledger, accounts)
        self._compare(node, "M3", ledger, bank, ListCurrencies())
        self._compare(node, "K45", ledger, bank, ListClosedPeriods())
        for name in self._bank.accounts:
            self._compare(node, "M3", ledger, bank, GetAccount(name))
            self._compare(node, "M3", ledger, bank, GetBalance(name))
        _check_holds(node, ledger, bank, accounts)
        if not self._history.can_read(ledger):
            return
        check_closed_statements(node, ledger, self._history)
        rows = bank.rows()
        for row in (row for row in rows if row.tx_id):
            self._compare(node, "S1", ledger, bank, GetTransfer(row.tx_id))
            if row.kind is LegKind.TRANSACTION:
                self._compare(node, "M5", ledger, bank, GetTransaction(row.tx_id))
            if row.kind is LegKind.HOLD:
                self._compare(node, "K41", ledger, bank, GetHold(row.tx_id))
        customers = [account for account in accounts if account.account != OPENING_ACCOUNT]
        check_statements(node, ledger, self._history, customers, rows)
        check_changes(node, ledger, self._history, rows, self._bank.created)
        expected = len(bank.accounts(ListAccounts())), len(rows)
        if (ledger.account_count, ledger.transfer_count) != expected:
            counts = f"{ledger.account_count} accounts and {ledger.transfer_count} rows"
            raise node.violation("M3", f"{counts}, where the log makes {expected[0]} and {expected[1]}")

    def _check_touched(self, node: NodeRecord, ledger: Ledger, first: int) -> None:
        """Compare the accounts that the entries from index `first` on have touched with the reference bank."""
        touched = self._bank.touched
        bank = self._bank.at(ledger.applied_index)
        accounts = {account for at in range(first, node.applied_index + 1) for account in touched.get(LogIndex(at), ())}
        if accounts:
            _check_sums(node, ledger, _accounts(ledger))
        for account in sorted(accounts):
            self._compare(node, "M3", ledger, bank, GetAccount(account))

    def _check_due(self, node: NodeRecord, ledger: Ledger) -> None:
        """Check the holds that are due. The next entry expires them, so a client's read seldom sees one."""
        counts = self._bank.counts[ledger.applied_index]
        holds_open, holds_due = ledger.open_hold_count, ledger.due_hold_count(ledger.last_time_ns)
        if (holds_open, holds_due) != (counts.holds_open, counts.holds_due):
            expected = f"where the log makes {counts.holds_open} and {counts.holds_due}"
            raise node.violation("K40", f"has {holds_open} open and {holds_due} due holds, {expected}")
        if counts.holds_due and self._history.can_read(ledger):
            bank = self._bank.at(ledger.applied_index)
            _check_holds(node, ledger, bank, _accounts(ledger))
            due = next(hold for hold in bank.open_holds() if hold.state is HoldState.DUE)
            self._compare(node, "K41", ledger, bank, GetHold(due.hold_id))

    def _compare(self, node: NodeRecord, invariant: str, ledger: Ledger, bank: BankAt, query: Query) -> None:
        if mistake := bank.mistake(query, self._history.read(ledger, query)):
            raise node.violation(invariant, f"answers {query} at {ledger.applied_index} with {mistake}")


def _accounts(ledger: Ledger) -> list[AccountRecord]:
    accounts: list[AccountRecord] = []
    while True:
        page = ledger.read(ListAccounts(accounts[-1].account if accounts else "", limit=1_000, system=True))
        assert isinstance(page, AccountsPage), f"accounts were asked for, not {page}"
        accounts += page.records
        if not page.more:
            return accounts


def _holds(ledger: Ledger) -> Iterator[HoldRecord]:
    after = ""
    while True:
        page = ledger.read(ListHolds(after=after, limit=PAGE_HOLDS))
        assert isinstance(page, HoldsPage), f"holds were asked for, not {page}"
        yield from page.records
        if not (after := page.next_after):
            return


def _check_holds(node: NodeRecord, ledger: Ledger, bank: BankAt, accounts: list[AccountRecord]) -> None:
    holds = list(_holds(ledger))
    for account in accounts:
        held = sum(hold.held for hold in holds if hold.source == account.account)
        incoming = sum(hold.held for hold in holds if hold.target == account.account)
        if (account.held, account.incoming) != (held, incoming):
            raise node.violation("M8", f"the holds from and to {account} add up to {held} and {incoming}")
    if mistake := first_difference(holds, bank.open_holds()):
        raise node.violation("K41", f"the list of holds at {ledger.applied_index} has {mistake}")


def _check_sums(node: NodeRecord, ledger: Ledger, accounts: list[AccountRecord]) -> None:
    for total in sums_of(accounts):
        if total.balance:
            balances = f"the balances in {total.currency.code}" if total.currency.code else "all balances"
            raise node.violation("M1", f"{balances} sum up to {total.balance} at {ledger.applied_index}")


def _hex(digest: bytes | None) -> str:
    return digest.hex()[:8] if digest else "none"

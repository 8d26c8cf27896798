"""S3, M1, M2: all nodes have the same state at the same index, and it is the state of the judges' own bank.

The judge compares digests after every entry that a node applies. A digest covers the effects of an entry, so only the
first node that applies an entry is compared with the bank. That comparison covers the balances that the entry touches,
and the sum of all balances. At the end, and whenever a state comes from a snapshot, the judge compares everything:
balances, openings, transfers, and their counts.
"""

from itertools import takewhile

from bankd.core.ledger.core import Ledger
from bankd.core.ledger.queries import AccountFound, BalanceFound, GetAccount, GetBalance, GetTransfer, TransferFound
from bankd.core.replica.core import Replica
from bankd.simulator.world.judges.records import NodeRecord
from bankd.simulator.world.judges.state.bank import Bank
from bankd.simulator.world.judges.state.changes import check_changes
from bankd.simulator.world.judges.state.history_files import HistoryFiles
from bankd.simulator.world.judges.state.statements import check_statements
from bankd.types import OPENING_ACCOUNT, AccountId, LogIndex


class States:
    def __init__(self, bank: Bank, history: HistoryFiles) -> None:
        self._bank = bank
        self._history = history
        self.digests: list[bytes | None] = [None]  # by index: the digest of the first node that applied it

    def advanced(self, node: NodeRecord, replica: Replica, applied: LogIndex) -> None:
        """A node's applied index changed."""
        if not node.applied_index < applied <= node.commit_index:
            text = f"applied {applied} after {node.applied_index}, with {node.commit_index} committed"
            raise node.violation("S4", text)
        digests, known = self.digests, len(self.digests)
        for index in range(node.applied_index + 1, applied + 1):
            digest = replica.digest_at(LogIndex(index))
            if index >= known:
                digests.append(digest)
            elif digest != digests[index]:
                text = f"state digest {_hex(digest)} at {index}, and {_hex(digests[index])} elsewhere"
                raise node.violation("S3", text)
        node.applied_index = applied
        if applied >= known:
            self._check_touched(node, replica.ledger, known)

    def installed(self, node: NodeRecord, replica: Replica, index: LogIndex) -> None:
        """A node replaced its state by that of a snapshot, and may have applied more since."""
        digest = replica.digest_at(index)
        if digest is None or digest != self.digests[index]:
            raise node.violation("S3", f"installs the snapshot at {index}, and its state there is {_hex(digest)}")
        node.applied_index = index

    def restored(self, node: NodeRecord, index: LogIndex, digest: bytes | None, ledger: Ledger) -> None:
        """A node read a state from a snapshot, with this digest. `ledger` may have applied more since."""
        expected = self.digests[index] if index < len(self.digests) else None
        if digest is None or digest != expected:
            text = f"state digest {_hex(digest)} in a snapshot at {index}, and {_hex(expected)} elsewhere"
            raise node.violation("S3", text)
        self.check_whole(node, ledger)

    def check_whole(self, node: NodeRecord, ledger: Ledger) -> None:
        """Compare everything that a node has. It takes some microseconds for each account and transfer."""
        index, bank = ledger.applied_index, self._bank
        self._check_sum(node, ledger)
        for account in bank.accounts:
            self._check_balance(node, ledger, account)
            self._check_opening(node, ledger, account)
        if not self._history.can_read(ledger):
            return
        transfers = list(takewhile(lambda item: item[1].index <= index, bank.transfers.items()))
        for tx_id, _ in transfers:
            record = bank.recorded(tx_id, index)
            found = self._history.read(ledger, GetTransfer(tx_id))
            if record is None or found != TransferFound(record):
                raise node.violation("S1", f"transfer {tx_id} was {record} and is {found}")
        recorded = [record for _, record in transfers]
        check_statements(node, ledger, self._history, recorded)
        check_changes(node, ledger, self._history, recorded)
        accounts = sum(bank.balance(account, index) is not None for account in bank.accounts) - 1
        if (ledger.account_count, ledger.transfer_count) != (accounts, len(transfers)):
            counts = f"{ledger.account_count} accounts and {ledger.transfer_count} transfers"
            raise node.violation("M3", f"{counts}, where the log makes {accounts} and {len(transfers)}")

    def _check_touched(self, node: NodeRecord, ledger: Ledger, first: int) -> None:
        touched = self._bank.touched
        accounts = {account for at in range(first, node.applied_index + 1) for account in touched.get(LogIndex(at), ())}
        if accounts:
            self._check_sum(node, ledger)
        for account in sorted(accounts):
            self._check_balance(node, ledger, account)

    def _check_balance(self, node: NodeRecord, ledger: Ledger, account: AccountId) -> None:
        found = ledger.read(GetBalance(account))
        balance = found.balance if isinstance(found, BalanceFound) else None
        if balance is not None and balance < 0 and account != OPENING_ACCOUNT:
            raise node.violation("M2", f"{account} holds {balance} at {ledger.applied_index}")
        expected = self._bank.balance(account, ledger.applied_index)
        if balance != expected:
            text = f"{account} holds {balance} at {ledger.applied_index}, where the log makes it {expected}"
            raise node.violation("M3", text)

    def _check_opening(self, node: NodeRecord, ledger: Ledger, account: AccountId) -> None:
        found = ledger.read(GetAccount(account))
        if isinstance(found, AccountFound) and account != OPENING_ACCOUNT:
            record, balances = found.record, self._bank.accounts[account]
            if (record.created_index, record.initial_balance) != (balances.indexes[0], balances.amounts[0]):
                text = f"{account} was opened at {balances.indexes[0]} with {balances.amounts[0]}, and is {record}"
                raise node.violation("M3", text)

    def _check_sum(self, node: NodeRecord, ledger: Ledger) -> None:
        if imbalance := ledger.imbalance():
            raise node.violation("M1", f"all balances sum up to {imbalance} at {ledger.applied_index}")


def _hex(digest: bytes | None) -> str:
    return digest.hex()[:8] if digest else "none"

"""M4: the statement of every account has its transfers, and leads from its opening balance to its balance."""

from collections.abc import Iterator, Sequence
from typing import Final

from bankd.core.ledger.commands import AccountRecord, TransferRecord
from bankd.core.ledger.core import Ledger
from bankd.core.ledger.queries import AccountsPage, ListAccounts, ListTransfers, TransfersPage
from bankd.simulator.world.judges.records import NodeRecord
from bankd.simulator.world.judges.state.history_files import HistoryFiles
from bankd.types import AccountId, TransferStatus

PAGE_TRANSFERS: Final = 7  # so that most statements have several pages


def check_statements(
    node: NodeRecord, ledger: Ledger, history: HistoryFiles, transfers: Sequence[TransferRecord]
) -> None:
    """Compare every account's statement with its balance, and with `transfers`: all that the log has recorded."""
    accounts = ledger.read(ListAccounts(limit=1000))
    assert isinstance(accounts, AccountsPage), f"accounts were asked for, not {accounts}"
    for account in accounts.records:
        balance, listed = account.initial_balance, []
        for transfer, after in _statement(ledger, history, account.account):
            change = transfer.amount if transfer.target == account.account else -transfer.amount
            balance += change if transfer.status is TransferStatus.COMMITTED_OK else 0
            listed.append(transfer)
            if balance != after:
                text = f"{account.account} held {after} after {transfer.tx_id}, and {balance} by its transfers"
                raise node.violation("M4", text)
        if balance != account.balance:
            raise node.violation("M4", f"the statement of {account.account} ends with {balance}, not {account.balance}")
        certain = [transfer for transfer in transfers if _is_listed(transfer, account)]
        if [transfer for transfer in listed if _is_listed(transfer, account)] != certain:
            raise node.violation("M4", f"the statement of {account.account} lists {listed}, not {certain}")


def _statement(ledger: Ledger, history: HistoryFiles, account: AccountId) -> Iterator[tuple[TransferRecord, int]]:
    query = ListTransfers(account, limit=PAGE_TRANSFERS)
    while True:
        page = history.read(ledger, query)
        assert isinstance(page, TransfersPage), f"transfers were asked for, not {page}"
        yield from zip(page.records, page.balances, strict=True)
        if page.next is None:
            return
        query = ListTransfers(account, limit=PAGE_TRANSFERS, position=page.next)


def _is_listed(transfer: TransferRecord, account: AccountRecord) -> bool:
    """Whether a transfer certainly belongs in the statement.

    A transfer in the same entry that opened the account may have come before the opening.
    """
    is_party = account.account in (transfer.source, transfer.target)
    return is_party and transfer.index > account.created_index

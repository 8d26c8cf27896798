"""Check that each account's statement lists its transfers, and leads from its opening balance to its balance (M4).

A hold and its capture are one payment: unless a query asks for holds, a statement has only the capture (K35).

Also check that no statement of a closed period changes, by record time or by value date (K46). This check asks only the
ledger, so it also notices a mistake that the reference bank shares.

See docs/reference/guarantees.md for M4, and docs/reference/rules.md for K35 and K46.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Final

import attrs

from bankd.core.ledger.commands import AccountRecord, TransferRecord
from bankd.core.ledger.core import Ledger
from bankd.core.ledger.queries import ClosingsFound, ListClosedPeriods, ListTransfers
from bankd.simulator.reference.limits import day_over_ns
from bankd.simulator.reference.reads import comparable, first_difference, kinds_to_ask, listed
from bankd.simulator.world.checkers.records import NodeRecord
from bankd.simulator.world.checkers.state.history_files import HistoryFiles
from bankd.types import AccountId, TransferStatus

PAGE_TRANSFERS: Final = 7  # so that most statements have several pages


def check_statements(
    node: NodeRecord,
    ledger: Ledger,
    history: HistoryFiles,
    accounts: Sequence[AccountRecord],
    rows: Sequence[TransferRecord],
) -> None:
    """Compare the statement of each of a ledger's accounts with its balance, and with `rows`: all that the log has."""
    for kinds in kinds_to_ask(rows):
        expected: dict[AccountId, list[TransferRecord]] = defaultdict(list)
        for row in listed(rows, ListTransfers(kinds=kinds)):
            for name in dict.fromkeys((row.source, row.target)):
                expected[name].append(row)
        for account in accounts:
            query = ListTransfers(account.account, limit=PAGE_TRANSFERS, kinds=kinds)
            found = _check_running_balance(node, account, _statement(ledger, history, query))
            certain = [row for row in expected[account.account] if _is_certainly_listed(row, account)]
            if mistake := first_difference([row for row in found if _is_certainly_listed(row, account)], certain):
                raise node.violation("M4", f"the statement of {account.account} lists {mistake}")


def check_closed_statements(node: NodeRecord, ledger: Ledger, history: HistoryFiles) -> None:
    """Compare the payments of each closed period with those that it had at the log index of its closing.

    Two queries cover the period's statements in all time zones. One has the payments that were recorded before the
    period's last day had ended at UTC-12, where a day ends last. The other has those with a value date up to that day.
    """
    found = ledger.read(ListClosedPeriods())
    assert isinstance(found, ClosingsFound), f"closed periods were asked for, not {found}"
    paid = ListTransfers(statuses=(TransferStatus.COMMITTED_OK,))
    for closing in found.closings:
        by_time = attrs.evolve(paid, until_ns=day_over_ns(closing.last_day))
        by_value_date = attrs.evolve(paid, value_date_max=closing.last_day)
        for dated_by, query in ("time", by_time), ("value date", by_value_date):
            now = _all_rows(ledger, history, query)
            at_closing = _all_rows(ledger, history, attrs.evolve(query, until_index=closing.index))
            if mistake := first_difference(now, at_closing):
                raise node.violation("K46", f"after {closing}, the payments by {dated_by} have {mistake}")


def _all_rows(ledger: Ledger, history: HistoryFiles, query: ListTransfers) -> list[TransferRecord]:
    return [row for page in history.pages(ledger, query) for row in page.records]


def _check_running_balance(
    node: NodeRecord, account: AccountRecord, statement: Iterator[tuple[TransferRecord, int]]
) -> list[TransferRecord]:
    """Check the balances of a statement, and return its rows."""
    balance, rows = account.initial_balance, []
    for row, balance_after in statement:
        change = row.amount if row.target == account.account else -row.amount
        balance += change if row.status is TransferStatus.COMMITTED_OK else 0
        rows.append(row)
        if balance != balance_after:
            text = f"{account.account} held {balance_after} after {row.tx_id}, and {balance} by its transfers"
            raise node.violation("M4", text)
    if balance != account.balance:
        raise node.violation("M4", f"the statement of {account.account} ends with {balance}, not {account.balance}")
    return rows


def _statement(ledger: Ledger, history: HistoryFiles, query: ListTransfers) -> Iterator[tuple[TransferRecord, int]]:
    """Yield each row of an account's statement, with the balance that the ledger reports after it."""
    for page in history.pages(ledger, query):
        yield from zip(comparable(page.records), page.balances, strict=True)


def _is_certainly_listed(transfer: TransferRecord, account: AccountRecord) -> bool:
    """Whether a transfer certainly belongs in the statement.

    A transfer in the same entry that opened the account may have come before the opening.
    """
    is_party = account.account in (transfer.source, transfer.target)
    return is_party and transfer.index > account.created_index

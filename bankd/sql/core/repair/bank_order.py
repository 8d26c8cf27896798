"""Sort transactions into the order in which the bank has decided them.

A repair needs that order to run the application's handlers again (recording.py). Transactions of one log entry share
their index and their time. Only the change feed shows their order: each change has a *place*, its ordinal number within
the log entry. The place is the same in the feed of every account. So a tenant, which may read only its own accounts and
one at a time, still gets one order across all of them.
"""

import heapq
from typing import Final

import attrs

from bankd.client import Transaction
from bankd.client.rules.rows import transaction_id
from bankd.errors import AccountNotFound, Refusal
from bankd.sql.core.bank import Bank
from bankd.sql.core.database import BATCH_ROWS
from bankd.sql.core.repair.run import Run
from bankd.types import LegKind
from bankd.wire.page_token import decode_position

FIRST_PAGE_ROWS: Final = 16  # Most log entries are small, so a larger page would mostly read later entries.


@attrs.define(eq=False)
class BankOrder:
    """A priority queue of transactions. It reads the change feed only if several share a log entry."""

    _run: Run
    _bank: Bank
    _indexes: list[int] = attrs.field(factory=list)  # a heap of the keys of `_waiting`
    _waiting: dict[int, dict[str, Transaction]] = attrs.field(factory=dict)  # by log index and id
    _places: dict[str, int] = attrs.field(factory=dict)  # of each id within its log entry

    def add(self, tx_id: str, transaction: Transaction) -> None:
        if transaction.index not in self._waiting:
            heapq.heappush(self._indexes, transaction.index)
        self._waiting.setdefault(transaction.index, {})[tx_id] = transaction

    def ids(self) -> list[str]:
        return [tx_id for index in sorted(self._indexes) for tx_id in self._waiting[index]]

    async def pop(self) -> tuple[str, Transaction] | None:
        """Remove and return the earliest transaction with its id, or return None if the queue is empty."""
        if not self._indexes:
            return None
        same_index = self._waiting[self._indexes[0]]
        if len(same_index) == 1:
            index = heapq.heappop(self._indexes)
            del self._waiting[index]
            return same_index.popitem()
        for tx_id, transaction in same_index.items():
            if tx_id not in self._places:
                await self._read_places(transaction)
                # Only a refused transaction can be missing from every account's feed. It then sorts first.
                self._places.setdefault(tx_id, 0)
        first = min(same_index, key=self._places.__getitem__)
        return first, same_index.pop(first)

    async def _read_places(self, transaction: Transaction) -> None:
        """Read the change feed of a transaction's log entry, and remember the place of each transaction in it."""
        account = self._run.own_account(transaction.legs)
        limit = FIRST_PAGE_ROWS
        after: str | int = transaction.index - 1
        while True:
            try:
                page = await self._bank.list_changes(account=account, after=after, limit=limit, kinds=list(LegKind))
            except AccountNotFound:
                return
            for change in page.changes:
                if change.transfer is None:
                    continue
                decoded = decode_position(change.position)
                if not isinstance(decoded, Refusal):
                    position, _ = decoded
                    self._places.setdefault(transaction_id(change.transfer), position.place)
            if not page.more or (page.changes and page.changes[-1].index > transaction.index):
                return
            after, limit = page.position, min(2 * limit, BATCH_ROWS)

"""Reconstruct the state that accounts had when a leg was refused.

explanations.py uses this state to add details to the error. The *refused chain* is the chain of the refused leg, or
that leg alone if it is in no chain.

The reads use the caller's own permissions, so the caller learns nothing that it could not read itself. The bank keeps
no past settings or holds. If those have changed since the refusal, the past state is unknown, and the methods return
None.
"""

from collections.abc import Callable, Sequence
from typing import Final

import attrs

from bankd.client.account_results import Account
from bankd.client.core import calls
from bankd.client.operations import Client, run
from bankd.client.results import Transfer
from bankd.client.rules.rows import transaction_id
from bankd.core.ledger.queries import ListTransfers
from bankd.errors import NotAllowed
from bankd.types import AccountId, AtLeast, LegKind, LogIndex

ACCOUNTS_READ_MAX: Final = 20  # how many accounts explanations.py reads for one refusal, with one call each
ROWS_UNDONE_MAX: Final = 100  # for each account, so that it stays cheap to explain an old refusal on a retry


@attrs.frozen
class PastAccounts:
    """Reads accounts for the refused `leg`, from a node that has applied the log index `_applied`."""

    _client: Client
    leg: Transfer
    # The transaction's legs before the refused chain. The refused leg saw their effects, but no read does, because the
    # refusal rolled them back.
    earlier: Sequence[Transfer]
    _applied: int
    _left_s: Callable[[], float]  # returns the timeout of the next read
    _accounts: dict[str, Account] = attrs.field(factory=dict, init=False)

    async def unchanged(self, name: str) -> Account | None:
        """Return the current account, or None if access is denied or the refused leg may have seen other settings."""
        # An earlier leg with settings and without a target, such as an update, may have changed this account.
        if any(leg.source == name and leg.settings and not leg.target for leg in self.earlier):
            return None
        account = await self.current(name)
        return account if account is not None and account.updated_index < self.leg.index else None

    async def current(self, name: str) -> Account | None:
        """Return the account as it is now, if the caller may read it."""
        if name not in self._accounts:
            call = calls.get_account(name, AtLeast(LogIndex(self._applied)))
            try:
                self._accounts[name] = await run(self._client, call, self._left_s())
            except NotAllowed:
                return None
        return self._accounts[name]

    async def balance_then(self, account: Account) -> int | None:
        """Return the account's balance just before the refused chain, by undoing the rows that were recorded since.

        Return None if an earlier leg of the transaction touched the account, if one of its holds has changed since, or
        if there are too many rows to undo.
        """
        name, balance = account.account, account.balance
        if any(leg.target and name in (leg.source, leg.target) for leg in self.earlier):
            return None
        query = ListTransfers(
            AccountId(name), until_index=account.index, newest_first=True, limit=ROWS_UNDONE_MAX, kinds=tuple(LegKind)
        )
        page = await run(
            self._client, calls.list_transfers(query, "", AtLeast(LogIndex(account.index))), self._left_s()
        )
        for row in page.transfers:
            if row.index < self.leg.index or transaction_id(row) == transaction_id(self.leg):
                return balance  # All rows after the refusal are undone.
            if row.ok and row.held is not None:  # The row placed or changed a hold.
                return None
            if row.ok:
                balance += row.amount if row.source == name else -row.amount
        return None if page.next_page_token else balance

"""Give the async and the blocking client one async interface.

The outbox and the mirror reach the bank only through `Bank`, so their logic is written once, as coroutines.

`Bank` calls only the clients' public methods, so that a wrapper, a subclass or a mock of a client sees every call.
"""

from collections.abc import Sequence
from inspect import isawaitable
from typing import Any, cast

import attrs

from bankd.client import (
    Account,
    AccountsPage,
    ChangesPage,
    Hold,
    Transaction,
    TransactionRequest,
    Transfer,
    TransfersPage,
)
from bankd.client.toolkit.lookups import Sources, as_source
from bankd.client.toolkit.reads import IN_BACKGROUND
from bankd.errors import BankError, Code, HoldNotFound, Refusal, TransferNotFound
from bankd.sql.core.database import BATCH_ROWS
from bankd.types import LINEARIZABLE, Currency


@attrs.frozen(eq=False)
class Bank:
    """A client as the outbox and the mirror use it. With a blocking client, no coroutine suspends."""

    client: Any
    is_background: bool = False  # Its writes take the bank from no other instance.

    async def get_transaction(self, tx_id: str) -> Transaction | None:
        """Return what the bank has under an id. The read is linearizable, whatever the client's read mode is."""
        return cast("Transaction | None", await _result(self.client.get_transaction(tx_id)))

    async def get_transfer_status(self, tx_id: str) -> Transfer | None:
        return cast("Transfer | None", await _result(self.client.get_transfer_status(tx_id)))

    async def get_hold(self, hold_id: str) -> Hold | None:
        return cast("Hold | None", await _result(self.client.get_hold(hold_id, read=LINEARIZABLE)))

    async def list_transfers(self, **options: object) -> TransfersPage:
        return cast("TransfersPage", await _result(self.client.list_transfers(**options)))

    async def try_submit(self, request: TransactionRequest) -> Transaction:
        fields = attrs.asdict(request, recurse=False)
        with IN_BACKGROUND.set(self.is_background):
            return cast("Transaction", await _result(self.client.try_submit(fields.pop("legs"), **fields)))

    async def submit_many(self, requests: Sequence[TransactionRequest]) -> list[Transaction]:
        """Make transactions. They take effect in order if they fit into one request."""
        with IN_BACKGROUND.set(self.is_background):
            return cast("list[Transaction]", await _result(self.client.submit_many(requests, batch_size=1024)))

    async def dry_run(self, requests: Sequence[TransactionRequest]) -> Sequence[Transaction]:
        return cast("Sequence[Transaction]", (await _result(self.client.dry_run(requests, read=LINEARIZABLE))).results)

    async def list_changes(self, **options: object) -> ChangesPage:
        return cast("ChangesPage", await _result(self.client.list_changes(read=LINEARIZABLE, **options)))

    async def list_accounts(self, **options: object) -> list[Account]:
        """Return the accounts of all pages."""
        accounts: list[Account] = []
        page_token = ""
        while True:
            asked = self.client.list_accounts(page_token=page_token, limit=BATCH_ROWS, read=LINEARIZABLE, **options)
            page: AccountsPage = await _result(asked)
            accounts += page.accounts
            if not page.more:
                return accounts
            page_token = page.next_page_token

    # The lookups with which the client's helpers compute the legs of a spend, a settlement or a refund
    # (client/toolkit/lookups.py). Unlike the `get_*` methods, they raise an error if nothing is found.

    async def transaction(self, tx_id: str) -> Transaction:
        if (transaction := await self.get_transaction(tx_id)) is None:
            raise _not_found("transaction", tx_id)
        return transaction

    async def transfer(self, tx_id: str) -> Transfer:
        if (transfer := await self.get_transfer_status(tx_id)) is None:
            raise _not_found("transfer", tx_id)
        return transfer

    async def hold(self, hold_id: str) -> Hold:
        if (hold := await self.get_hold(hold_id)) is None:
            message = f"no hold has the id {hold_id}"
            raise HoldNotFound(Refusal(Code.NOT_FOUND, "HOLD_NOT_FOUND", message, metadata={"hold": hold_id}))
        return hold

    async def account(self, account: str) -> Account:
        return cast("Account", await _result(self.client.get_account(account, read=LINEARIZABLE)))

    async def sources(self, prefix: str) -> Sources:
        return [as_source(account) for account in await self.list_accounts(prefix=prefix)]

    async def currencies(self) -> Sequence[Currency]:
        return cast("Sequence[Currency]", await _result(self.client.list_currencies(read=LINEARIZABLE)))

    async def wait_expiry(self, hold: Hold) -> None:
        """Raise HOLD_DUE instead of waiting. The entry stays pending, and is retried later."""
        message = f"the hold {hold.id} is due, and the bank has not recorded its expiry yet"
        raise BankError(Refusal(Code.FAILED_PRECONDITION, "HOLD_DUE", message))


def _not_found(kind: str, tx_id: str) -> TransferNotFound:
    message, metadata = f"no {kind} has the id {tx_id}", {"client_tx_id": tx_id}
    return TransferNotFound(Refusal(Code.NOT_FOUND, "TRANSFER_NOT_FOUND", message, metadata=metadata))


async def _result(returned: Any) -> Any:
    return await returned if isawaitable(returned) else returned

"""Await the public methods of either client. So a wrapper, a subclass or a mock of the client sees the calls."""

from collections.abc import Sequence
from inspect import isawaitable
from typing import Any, cast

import attrs

from bankd.client import Transaction, TransactionRequest, TransfersPage
from bankd.types import LINEARIZABLE


@attrs.frozen(eq=False)
class Bank:
    """A client as the outbox uses it. With a blocking client, no coroutine suspends."""

    client: Any

    async def get_transaction(self, tx_id: str) -> Transaction | None:
        """Return what the bank has under an id. The read is linearizable, whatever the client's read mode is."""
        return cast("Transaction | None", await _result(self.client.get_transaction(tx_id)))

    async def list_transfers(self, **options: object) -> TransfersPage:
        return cast("TransfersPage", await _result(self.client.list_transfers(**options)))

    async def try_submit(self, request: TransactionRequest) -> Transaction:
        fields = attrs.asdict(request, recurse=False)
        return cast("Transaction", await _result(self.client.try_submit(fields.pop("legs"), **fields)))

    async def submit_many(self, requests: Sequence[TransactionRequest]) -> list[Transaction]:
        """Make transactions. They take effect in order if they fit into one request."""
        return cast("list[Transaction]", await _result(self.client.submit_many(requests, batch_size=1024)))

    async def dry_run(self, requests: Sequence[TransactionRequest]) -> Sequence[Transaction]:
        return cast("Sequence[Transaction]", (await _result(self.client.dry_run(requests, read=LINEARIZABLE))).results)


async def _result(returned: Any) -> Any:
    return await returned if isawaitable(returned) else returned

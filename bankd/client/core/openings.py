"""Build the requests with which `create_accounts` and `dry_run` open many accounts.

Each account gets its own request, the same as `create_account` sends. The requests are pipelined, and a node puts those
that arrive together into one log entry.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final

import attrs

from bankd.client.account_results import Account
from bankd.client.core import calls
from bankd.client.core.batches import Pace
from bankd.client.core.call_errors import with_row_number
from bankd.client.core.pending import ClientCall
from bankd.client.toolkit.argument_types import takes_id, takes_int, takes_text
from bankd.client.toolkit.options import IN_FLIGHT_MAX
from bankd.core.ledger.commands import CreateAccount
from bankd.errors import AccountExists, BankError, InvalidArgument, LimitExceeded
from bankd.types import AccountId, TxId

PACE: Final = Pace(ahead_max=IN_FLIGHT_MAX, written_together=32, stops_at_failure=True)


@attrs.frozen
class AccountRequest:
    """A call of `create_account` without a currency or settings, for `create_accounts` and `dry_run`.

    For many accounts with a currency, a floor or other settings, pass `legs.open` to `submit_many`.
    """

    account: str = attrs.field(converter=takes_text)
    initial_balance: int = attrs.field(default=0, converter=takes_int)
    tx_id: str | None = attrs.field(default=None, converter=takes_id)  # the idempotency key

    # A pickle stores `tx_id` under the name "request_id".
    def __getstate__(self) -> dict[str, object]:
        return {"account": self.account, "initial_balance": self.initial_balance, "request_id": self.tx_id}

    def __setstate__(self, state: dict[str, Any]) -> None:
        AccountRequest.__init__(self, state["account"], state["initial_balance"], state["request_id"])


@attrs.frozen
class Opening:
    """A validated request to open one account. It implements `Batch`, so that `send_batches` can pipeline it.

    A refusal by the ledger is returned as the result, so it does not stop the requests that follow.
    """

    command: CreateAccount
    _single: ClientCall[Account]

    def call(self) -> ClientCall[list[Account | BankError]]:
        single = self._single
        return ClientCall(single.method, single.body, self._decode, single.idempotency_key, write=True)

    def failed(self, error: BankError) -> list[Account | BankError]:
        return [error]

    def _decode(self, body: bytes) -> list[Account | BankError]:
        try:
            return [self._single.decode(body)]
        except (AccountExists, LimitExceeded) as error:
            return [error.with_traceback(None)]


def openings(requests: Iterable[AccountRequest], make_id: Callable[[], str]) -> Iterator[Opening]:
    """Yield the opening of each request. Raises TypeError or InvalidArgument, which name the row."""
    for row, request in enumerate(requests):
        if not isinstance(request, AccountRequest):
            raise TypeError(f"row {row} must be an AccountRequest, not {type(request).__name__}")
        tx_id = make_id() if request.tx_id is None else request.tx_id
        try:
            call = calls.create_account(request.account, request.initial_balance, tx_id)
        except InvalidArgument as error:
            raise with_row_number(error, row) from None
        except TypeError as error:
            raise TypeError(f"row {row}: {error}") from None
        yield Opening(CreateAccount(AccountId(request.account), request.initial_balance, TxId(tx_id)), call)

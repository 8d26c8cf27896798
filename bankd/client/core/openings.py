"""Build the requests with which `create_accounts` and `dry_run` open many accounts.

Each account gets its own request, the same as `create_account` sends, so nodes of every release accept it. The requests
are pipelined, and a node puts those that arrive together into one log entry.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Final

import attrs

from bankd.client.core import calls
from bankd.client.core.batches import Pace
from bankd.client.core.call_errors import with_row_number
from bankd.client.core.pending import ClientCall
from bankd.client.results import Account
from bankd.client.toolkit.argument_types import IntLike, TextLike, takes_id, takes_int, takes_text
from bankd.client.toolkit.arguments import either
from bankd.client.toolkit.options import IN_FLIGHT_MAX
from bankd.core.ledger.commands import CreateAccount
from bankd.errors import AccountExists, BankError, InvalidArgument, LimitExceeded
from bankd.types import AccountId, TxId

PACE: Final = Pace(ahead_max=IN_FLIGHT_MAX, written_together=32, stops_at_failure=True)


@attrs.frozen(init=False)
class AccountRequest:
    """A call of `create_account` without a currency or settings, for `create_accounts` and `dry_run`.

    For many accounts with a currency, a floor or other settings, pass `legs.open` to `submit_many`.
    """

    account: str = attrs.field(converter=takes_text)
    initial_balance: int = attrs.field(default=0, converter=takes_int)
    request_id: str | None = attrs.field(default=None, converter=takes_id)

    def __init__(
        self,
        account: TextLike,
        initial_balance: IntLike = 0,
        request_id: TextLike | None = None,
        *,
        tx_id: TextLike | None = None,
    ) -> None:
        self.__attrs_init__(account, initial_balance, either("tx_id", tx_id, "request_id", request_id))

    @property
    def tx_id(self) -> str | None:
        """The idempotency key. `request_id` is its older name."""
        return self.request_id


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
        request_id = make_id() if request.request_id is None else request.request_id
        try:
            call = calls.create_account(request.account, request.initial_balance, request_id)
        except InvalidArgument as error:
            raise with_row_number(error, row) from None
        except TypeError as error:
            raise TypeError(f"row {row}: {error}") from None
        yield Opening(CreateAccount(AccountId(request.account), request.initial_balance, TxId(request_id)), call)

"""Hold one gRPC call until the node has answered it, and word its error if it gets no result."""

from collections.abc import Callable

import attrs

from bankd.client.core.call_errors import ErrorFor, deadline_error
from bankd.client.core.retry_state import RetryState
from bankd.core.ledger.commands import CreateAccount, SubmitTransactions, SubmitTransfers
from bankd.errors import BankError, OutcomeUnknown, Refusal
from bankd.grpc_api.backend import Answer, opening_unknown, request_id_field
from bankd.grpc_api.errors import to_refusal
from bankd.wire.methods import WRITES, Method
from bankd.wire.requests import Write, decode_request


@attrs.define(eq=False)
class Group:
    """Writes that reached the node together. `count` of them have no answer yet."""

    count: int = 0


@attrs.define(eq=False)
class RetriedCall(RetryState):
    """One call until it is answered. Its times are those of trio's clock."""

    method: Method
    body: bytes
    deadline_s: float
    answer: Answer
    caller: tuple[str, str, bool] = attrs.field(repr=False)  # token, host, and whether it writes
    trace: bytes
    opening: CreateAccount | None = None  # as the caller sent it
    number: int = 0  # identifies the present try
    is_counted: bool = False  # whether its next try was already counted towards its caller's rate
    group: Group | None = None  # the group of a write that the node has

    @property
    def is_write(self) -> bool:
        return self.method in WRITES

    def name_opening(self, make_id: Callable[[], str], id_prefix: str) -> None:
        """Give a CreateAccount a request_id if it has none. Otherwise a retry would find that the account exists."""
        match decode_request(self.method, self.body):
            case Write(command=CreateAccount() as command):
                self.opening = command
                if command.request_id is None:
                    self.body += request_id_field(id_prefix + make_id())

    def explain(self, error_for: ErrorFor) -> Refusal:
        """Return why the call has no result, in the caller's words."""
        error = error_for(self, self._find_id() if self.outcome_unknown else "")
        if self.opening is not None and isinstance(error, OutcomeUnknown):
            error = OutcomeUnknown(opening_unknown(self.opening, error.refusal))
        return to_refusal(error)

    def _find_id(self) -> str:
        """Return the id of the first transfer or transaction, else "". This is slow for a large batch."""
        match decode_request(self.method, self.body):
            case Write(command=SubmitTransfers(tx_ids=tx_ids)):
                return tx_ids[0]
            case Write(command=SubmitTransactions(transactions=transactions)):
                return transactions[0].tx_id
        return ""


def late_error(request: RetryState, idempotency_key: str) -> BankError:
    return deadline_error(request, None, idempotency_key)

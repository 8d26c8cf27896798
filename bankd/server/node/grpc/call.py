"""The state of a node's gRPC calls in flight, for calls.py.

`RetriedCall` tracks one call across its retries. `WriteGroups` batches concurrent writes into few log entries.
"""

from collections import OrderedDict
from collections.abc import Callable
from typing import Final

import attrs

from bankd.client.core.call_errors import ErrorFor, deadline_error
from bankd.client.core.retry_state import RetryState
from bankd.core.ledger.commands import CreateAccount, SubmitTransactions, SubmitTransfers
from bankd.errors import BankError, OutcomeUnknown, Refusal
from bankd.server.grpc.backend import Answer, create_account_unknown, request_id_field
from bankd.server.grpc.errors import to_refusal
from bankd.wire.methods import WRITES, Method
from bankd.wire.requests import Write, decode_request

GROUPS_MAX: Final = 2  # groups in flight: one is being replicated while the leader writes the next
GROUP_WRITES_MAX: Final = 256  # held writes join a group only up to this size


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
    answer: Answer  # the callback that sends the response or the error to the gRPC client
    caller: tuple[str, str, bool] = attrs.field(repr=False)  # token, host, and whether it writes
    trace: bytes  # the encoded trace context, or b"" if the call is not traced
    opening: CreateAccount | None = None  # the original command, if this is a CreateAccount
    number: int = 0  # identifies the current attempt
    is_counted: bool = False  # whether the next attempt has already counted towards the caller's rate limit
    group: Group | None = None  # set while a write is in flight

    @property
    def is_write(self) -> bool:
        return self.method in WRITES

    def ensure_request_id(self, make_id: Callable[[], str], id_prefix: str) -> None:
        """Give a CreateAccount a request_id if it has none. Otherwise a retry would find that the account exists."""
        match decode_request(self.method, self.body):
            case Write(command=CreateAccount() as command):
                self.opening = command
                if command.request_id is None:
                    self.body += request_id_field(id_prefix + make_id())

    def explain(self, error_for: ErrorFor) -> Refusal:
        """Return the gRPC error for a call that ends without a result.

        `error_for` builds the error from the retry state and the idempotency key, as `late_error` does.
        """
        error = error_for(self, self._find_id() if self.outcome_unknown else "")
        if self.opening is not None and isinstance(error, OutcomeUnknown):
            error = OutcomeUnknown(create_account_unknown(self.opening, error.refusal))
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
    """Return the error for a call whose deadline has passed."""
    return deadline_error(request, None, idempotency_key)


class WriteGroups:
    """Lets the writes of many gRPC callers share few log entries.

    Writes that arrive together are a group. While `waiting_max` groups wait for answers, further writes are held,
    and become the next group. A single caller never waits for others.
    """

    def __init__(self) -> None:
        self.next = Group()  # the group that is being filled, and has not been submitted yet
        self.held: OrderedDict[RetriedCall, None] = OrderedDict()  # writes that are in no group yet, the oldest first
        self._waiting = 0  # groups that wait for answers
        self.waiting_max = GROUPS_MAX

    @property
    def must_hold(self) -> bool:
        """Whether a new write has to wait."""
        return bool(self.held) or self._waiting >= self.waiting_max

    @property
    def can_release(self) -> bool:
        """Whether a write that is held may join the next group."""
        return bool(self.held) and self._waiting < self.waiting_max and self.next.count < GROUP_WRITES_MAX

    def join(self, call: RetriedCall) -> None:
        call.group = self.next
        self.next.count += 1

    def close_next(self) -> None:
        """Mark the next group as submitted, and start a new one. The submitted group must not be empty."""
        self._waiting += 1
        self.next = Group()

    def leave(self, call: RetriedCall) -> bool:
        """Remove a call that was answered or given up. Return whether that makes room for writes that are held."""
        group, call.group = call.group, None
        if group is None:
            return False
        group.count -= 1
        if group.count or group is self.next:
            return False
        self._waiting -= 1
        return bool(self.held)

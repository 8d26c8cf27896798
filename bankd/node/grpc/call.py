"""One call of a gRPC client that the node of this process makes, and what its caller is told."""

from collections.abc import Callable
from math import inf

import attrs

from bankd.client.core import pending
from bankd.client.core.call_errors import deadline_error
from bankd.core.ledger.commands import CreateAccount, SubmitTransfers
from bankd.errors import BankError, OutcomeUnknown, Refusal
from bankd.grpc_api.backend import Answer, opening_unknown, request_id_field
from bankd.grpc_api.errors import to_refusal
from bankd.pb import bank_pb2
from bankd.wire.client_codec import without_repeated_opening, without_repeats
from bankd.wire.methods import WRITES, Method
from bankd.wire.requests import Write, decode_request

ErrorFor = Callable[[pending.Request, str], BankError]  # by the rules of the client (call_errors.py)


@attrs.define(eq=False)
class Group:
    """Writes that reached the node together. `count` of them have no answer yet."""

    count: int = 0


@attrs.define(eq=False)
class Call:
    """One call until it is answered. `deadline_s` is of trio's clock.

    `is_on_node`: the node has it, and has not answered. `in_doubt`: a try before this one may have taken effect.
    """

    method: Method
    body: bytes
    deadline_s: float
    answer: Answer
    caller: tuple[str, str, bool]  # token, host, and whether it writes
    trace: bytes
    opening: CreateAccount | None = None  # as the caller sent it
    number: int = 0  # of the present try
    tries: int = 0
    retry_s: float = inf
    is_on_node: bool = False
    in_doubt: bool = False
    is_counted: bool = False  # its next try, for the rate of its caller
    group: Group | None = None  # of a write that is on the node
    refusal: Refusal | None = None  # of the last try

    def name_opening(self, make_id: Callable[[], str]) -> None:
        """Without a request_id, a second try of the same call would find that the account exists."""
        match decode_request(self.method, self.body):
            case Write(command=CreateAccount() as command):
                self.opening = command
                if command.request_id is None:
                    self.body += request_id_field(make_id())

    def as_first_answer(self, body: bytes) -> bytes:
        """What an earlier try has recorded, whose answer was lost, is no repeat to its caller."""
        if self.method is Method.CREATE_ACCOUNT:
            return without_repeated_opening(body)
        if self.method is Method.SUBMIT_TRANSFERS:
            return without_repeats(body)
        if self.method is Method.TRANSFER:
            response = bank_pb2.TransferResponse.FromString(body)
            response.repeated = False
            return response.SerializeToString()
        return body

    def explain(self, error_for: ErrorFor) -> Refusal:
        """Return why the call has no result, in the caller's words."""
        sent = pending.Call(self.method, self.body, bytes, write=self.method in WRITES)
        request = pending.Request(
            sent, (), self.deadline_s, on_wire=self.is_on_node, in_doubt=self.in_doubt, refusal=self.refusal
        )
        error = error_for(request, self._find_id() if request.outcome_unknown else "")
        if self.opening is not None and isinstance(error, OutcomeUnknown):
            error = OutcomeUnknown(opening_unknown(self.opening, error.refusal))
        return to_refusal(error)

    def _find_id(self) -> str:
        """Return the id of a transfer, or of the first one of a batch. Others have none that callers know. It takes long for a large batch."""
        match decode_request(self.method, self.body):
            case Write(command=SubmitTransfers(tx_ids=tx_ids)):
                return tx_ids[0]
        return ""


def late_error(request: pending.Request, idempotency_key: str) -> BankError:
    return deadline_error(request, None, idempotency_key)

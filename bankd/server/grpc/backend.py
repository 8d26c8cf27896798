"""Types and helpers for the two backends that execute gRPC calls: the gateway's and the node's.

Backends use callbacks instead of tasks. Their method `begin` starts a call, takes an `Answer`, and returns a `Forget`.
"""

import logging
from collections.abc import Callable

import attrs

from bankd.core.ledger.commands import CreateAccount
from bankd.errors import Code, Refusal
from bankd.pb import bank_pb2

_log = logging.getLogger("bankd.gateway.service")

Answer = Callable[[bytes | Refusal], None]  # receives the encoded response of a call, or its error
Forget = Callable[[], None]  # stops waiting for a call; a write that was already sent may still take effect


def internal_error() -> Refusal:
    """Log the current exception, and return an INTERNAL error. It does not say whether the call took effect."""
    _log.exception("call_failed")
    return Refusal(Code.INTERNAL, "INTERNAL", "the server that took this call failed; its log says why")


def nothing() -> None:
    """The `Forget` of a call that is already answered."""


def request_id_field(request_id: str) -> bytes:
    """Encode only the field `request_id`. Appending it to an encoded CreateAccountRequest sets the field there."""
    return bank_pb2.CreateAccountRequest(request_id=bank_pb2.ClientTxId(id=request_id)).SerializeToString()


def create_account_unknown(command: CreateAccount, refusal: Refusal) -> Refusal:
    """Reword an unknown outcome for CreateAccount, because the client's advice is meant for a transfer.

    Without a request_id, a second call does not tell which call has opened the account. So it is not retryable then.
    """
    if command.request_id is None:
        advice = "send it again: the account is opened at most once, and GetAccount then shows it"
        metadata = {"account": str(command.account)}
    else:
        advice = "send it again with the same request_id"
        metadata = {"account": str(command.account), "request_id": str(command.request_id)}
    return attrs.evolve(
        refusal,
        message=f"outcome unknown, {advice}",
        metadata=metadata,
        retryable=command.request_id is not None,
    )

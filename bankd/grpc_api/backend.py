"""What the backends of the gRPC services share: that of a gateway, which uses the client, and that of a node."""

import logging
from collections.abc import Callable

import attrs

from bankd.core.ledger.commands import CreateAccount
from bankd.errors import Code, Refusal
from bankd.pb import bank_pb2

_log = logging.getLogger("bankd.gateway.service")

Answer = Callable[[bytes | Refusal], None]
Forget = Callable[[], None]


def our_fault() -> Refusal:
    """For the caller of the one call that met a bug, which must not pass for an outcome. The log gets the exception."""
    _log.exception("call_failed")
    return Refusal(Code.INTERNAL, "INTERNAL", "the gateway failed; its log says why")


def nothing() -> None:
    """There is nothing to forget: the call was answered."""


def request_id_field(request_id: str) -> bytes:
    """The field alone: protobuf messages may be extended by concatenation, so the caller's bytes stay as they are."""
    return bank_pb2.CreateAccountRequest(request_id=bank_pb2.ClientTxId(id=request_id)).SerializeToString()


def opening_unknown(command: CreateAccount, refusal: Refusal) -> Refusal:
    """The client's error in the caller's own words: ids of openings are not those of transfers.

    Without a request_id sending it again is no way to learn what happened, so it is not retryable.
    """
    if command.request_id is None:
        advice, metadata = "ask GetAccount", {"account": str(command.account)}
    else:
        advice = "send it again with the same request_id"
        metadata = {"account": str(command.account), "request_id": str(command.request_id)}
    return attrs.evolve(
        refusal,
        message=f"outcome unknown, {advice}",
        metadata=metadata,
        retryable=command.request_id is not None,
    )

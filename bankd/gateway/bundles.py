"""Make one request to the node for several gRPC calls, a bundle, and cut its answer into theirs. A request costs many times as much as a part of one.

- Transfers become the rows of a batch. The ledger decides rows one after the other, as it does calls.
- Linearizable balances share one such read. It begins after all of them have arrived, so when it is answered the ledger is fresh enough for all.

Whatever is unusual is left to the call on its own: a transfer with unknown fields, another read mode, and whatever gets a refusal. So no
caller can tell whether its call was in a bundle.
"""

from collections.abc import Callable, Sequence
from functools import partial
from itertools import compress
from operator import attrgetter
from typing import Final

import attrs
from google.protobuf.message import DecodeError

from bankd.core.ledger.queries import BalanceFound, GetBalance
from bankd.core.replica.core import Replica
from bankd.pb.bank_pb2 import LINEARIZABLE, GetBalanceRequest, GetBalanceResponse, TransferRequest
from bankd.types import OPENING_ACCOUNT, AccountId, TransferStatus
from bankd.wire.client_codec import decode_submit_transfers
from bankd.wire.commands import submit_transfers_request
from bankd.wire.frequent_calls import encode_latest_balance
from bankd.wire.methods import Method
from bankd.wire.refusal_codec import decode_refusal
from bankd.wire.responses import TRANSFER_MESSAGES, encode_transfer_outcome

BUNDLED: Final = frozenset({Method.TRANSFER, Method.GET_BALANCE})
BUNDLED_BYTES_MAX: Final = 1024  # of one call's request: the longest ids and texts fit in
BUNDLE_CALLS_MAX: Final = 256  # they take a few milliseconds

_ROW: Final = attrgetter("client_tx_id.id", "from.id", "to.id", "amount", "memo", "reference", "reverses")
_ANY_BALANCE: Final = encode_latest_balance(OPENING_ACCOUNT)  # every bank has this account

Parts = list[bytes | None]  # an answer for each call. None: it must ask alone


@attrs.frozen
class Bundle:
    """`has` says for each call whether it is in the bundle. `split` makes their responses of the node's, and raises ProtocolError."""

    has: Sequence[bool]
    method: Method
    body: bytes
    split: Callable[[bytes], Parts]


def make_bundle(method: Method, bodies: Sequence[bytes], replica: Replica) -> Bundle | None:
    """Return the bundle for these requests of one method, or None if each must go alone."""
    try:
        return _of_transfers(bodies) if method is Method.TRANSFER else _of_balances(bodies, replica)
    except DecodeError:
        return None


def split_refusal(body: bytes, calls: int) -> Parts:
    """A refusal that would be the same at every try may be about one call alone."""
    refusal = decode_refusal(body)
    return [body if refusal.retryable or refusal.reason == "OUTCOME_UNKNOWN" else None] * calls


def _of_transfers(bodies: Sequence[bytes]) -> Bundle | None:
    requests = list(map(TransferRequest.FromString, bodies))
    has = list(map(_is_all_known, requests))
    rows = list(map(_ROW, compress(requests, has)))
    if not rows:
        return None
    batch = submit_transfers_request(*[column if any(column) else () for column in zip(*rows, strict=True)])
    return Bundle(has, Method.SUBMIT_TRANSFERS, batch.SerializeToString(), partial(_outcomes, len(rows)))


def _is_all_known(request: TransferRequest) -> bool:
    size = request.ByteSize()
    request.DiscardUnknownFields()
    return request.ByteSize() == size


def _outcomes(rows: int, body: bytes) -> Parts:
    done = decode_submit_transfers(body, rows)
    parts: Parts = [encode_transfer_outcome(done, TransferStatus.COMMITTED_OK, None)] * rows
    for row, outcome in enumerate(done.outcomes):
        if outcome != TransferStatus.COMMITTED_OK or row in done.details:
            is_recorded = outcome in TRANSFER_MESSAGES
            parts[row] = encode_transfer_outcome(done, outcome, done.details.get(row)) if is_recorded else None
    return parts


def _of_balances(bodies: Sequence[bytes], replica: Replica) -> Bundle | None:
    requests = list(map(GetBalanceRequest.FromString, bodies))
    has = [request.read.mode == LINEARIZABLE for request in requests]
    accounts = [AccountId(request.account.id) for request in compress(requests, has)]
    return Bundle(has, Method.GET_BALANCE, _ANY_BALANCE, partial(_balances, replica, accounts)) if accounts else None


def _balances(replica: Replica, accounts: Sequence[AccountId], _body: bytes) -> Parts:
    """Called in the turn that answers the shared read, so from the same state."""
    ledger = replica.ledger
    return [
        GetBalanceResponse(balance=found.balance, index=ledger.applied_index).SerializeToString()
        if isinstance(found, BalanceFound)
        else None
        for found in map(ledger.read, map(GetBalance, accounts))
    ]

"""Make one request to the node for several gRPC calls, a bundle, and cut its answer into theirs. A request costs many times as much as a part of one.

- Transfers become the rows of a batch. The ledger decides rows one after the other, as it does calls.
- Linearizable balances share one such read. It begins after all of them have arrived, so when it is answered the ledger is fresh enough for all.

A call gets the answer that it would get alone. Where the bundle cannot give that, the call goes alone: a transfer with unknown fields, another
read mode, an account that is not found, and all calls of a bundle whose refusal is not retryable.
"""

from collections.abc import Callable, Sequence
from functools import partial
from itertools import compress
from operator import attrgetter
from typing import Final

import attrs
from google.protobuf.message import DecodeError

from bankd.core.columns import BY_NAME
from bankd.core.ledger.bundles import SHARED_READ, join_transfers, split_outcome
from bankd.core.ledger.commands import SubmitTransfers, TransfersDone
from bankd.core.replica.core import Replica
from bankd.errors import Refusal
from bankd.pb.bank_pb2 import LINEARIZABLE, GetBalanceRequest, TransferRequest
from bankd.types import AccountId, Linearizable, TransferStatus, TxId
from bankd.wire.client_codec import decode_submit_transfers, encode_get_balance, encode_submit_transfers
from bankd.wire.methods import Method
from bankd.wire.requests import Write
from bankd.wire.responses import encode_balance, encode_response

BUNDLED: Final = frozenset({Method.TRANSFER, Method.GET_BALANCE})
BUNDLED_BYTES_MAX: Final = 1024  # of one call's request: the longest ids and texts fit in
BUNDLE_CALLS_MAX: Final = 256  # they take a few milliseconds
# In all bundles. One turn may answer them all, while other reads are answered in slices.
BALANCES_WAITING_MAX: Final = 512

_ROW: Final = attrgetter("client_tx_id.id", "from.id", "to.id", "amount", *BY_NAME)
_ACCOUNT: Final = attrgetter("account.id")
_ANY_BALANCE: Final = encode_get_balance(SHARED_READ.account, Linearizable())

Part = bytes | Refusal | None  # the answer to one call. None: it has had no effect, and must ask alone


@attrs.frozen
class Bundle:
    """`has` says for each call whether it is in the bundle. `split` makes their answers of the node's response, and raises ProtocolError."""

    has: Sequence[bool]
    method: Method
    body: bytes
    split: Callable[[bytes], list[Part]]


def make_bundle(method: Method, bodies: Sequence[bytes], replica: Replica) -> Bundle | None:
    """Return the bundle for these requests of one method, or None if each must go alone."""
    try:
        return _of_transfers(bodies) if method is Method.TRANSFER else _of_balances(bodies, replica)
    except DecodeError:
        return None


def _of_transfers(bodies: Sequence[bytes]) -> Bundle | None:
    requests = list(map(TransferRequest.FromString, bodies))
    has = list(map(_is_all_known, requests))
    rows = list(map(_ROW, compress(requests, has)))
    if not rows:
        return None
    batch = join_transfers(rows)
    body = encode_submit_transfers(*batch.columns)
    return Bundle(has, Method.SUBMIT_TRANSFERS, body, partial(_outcomes, batch.tx_ids))


def _is_all_known(request: TransferRequest) -> bool:
    size = request.ByteSize()
    request.DiscardUnknownFields()
    return request.ByteSize() == size


def _outcomes(tx_ids: Sequence[TxId], body: bytes) -> list[Part]:
    done = decode_submit_transfers(body, len(tx_ids))
    if not done.details and done.outcomes.count(TransferStatus.COMMITTED_OK) == len(tx_ids):
        return [_answer_to(tx_ids[0], done)] * len(tx_ids)  # the usual case: all rows get the same bytes
    return list(map(_answer_to, tx_ids, split_outcome(done, [1] * len(tx_ids))))


def _answer_to(tx_id: TxId, done: TransfersDone) -> bytes | Refusal:
    """Encode the outcome of one row as the answer to a Transfer call. A refusal names only the id of its request."""
    return encode_response(Method.TRANSFER, Write(Method.TRANSFER, SubmitTransfers((tx_id,), (), (), ()), b""), done)


def _of_balances(bodies: Sequence[bytes], replica: Replica) -> Bundle | None:
    requests = list(map(GetBalanceRequest.FromString, bodies))
    has = [not request.HasField("read") or request.read.mode == LINEARIZABLE for request in requests]
    accounts = list(map(_ACCOUNT, compress(requests, has)))
    return Bundle(has, Method.GET_BALANCE, _ANY_BALANCE, partial(_balances, replica, accounts)) if accounts else None


def _balances(replica: Replica, accounts: Sequence[AccountId], _body: bytes) -> list[Part]:
    """Called in the turn that answers the shared read, so from the same state."""
    index = replica.ledger.applied_index
    return [
        None if balance is None else encode_balance(balance, index) for balance in replica.ledger.balances(accounts)
    ]

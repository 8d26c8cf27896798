"""Let the client send the transfers, or the transactions, of many gRPC calls in one request.

These rows take the place of the client's own (client/core/batches.py). Their result is the answer to the gRPC call, so
nothing that a node has said is lost on the way through the client's result objects.
"""

from collections.abc import Callable, Sequence
from functools import partial
from itertools import accumulate
from typing import ClassVar, Final, Generic, Self, TypeVar

import attrs

from bankd.client.core.batches import BatchRow
from bankd.client.core.pending import ClientCall
from bankd.client.core.transactions import GATHERED_LEGS_MAX
from bankd.client.core.transfers import needed_features
from bankd.core.ledger.commands import SubmitTransfers, concatenate
from bankd.errors import BankError, Refusal
from bankd.grpc_api.shared_answers import transaction_answers, transfer_answers
from bankd.wire.call_table import RPCS
from bankd.wire.client_codec import decode_submit_transfers, encode_submit_transfers
from bankd.wire.frames import REQUEST_BYTES_MAX
from bankd.wire.methods import Feature, Method

T = TypeVar("T")

GATHERED_BYTES_MAX: Final = REQUEST_BYTES_MAX // GATHERED_LEGS_MAX  # of one call, so that all fit into a request


@attrs.define(eq=False)
class SharedRequest(Generic[T]):
    """The request for some valid rows. `split` makes the answer to each from the response."""

    method: Method
    body: bytes
    split: Callable[[bytes], list[T]]
    features: Feature

    def validate(self) -> None:
        return None

    def call(self) -> ClientCall[list[T]]:
        return ClientCall(self.method, self.body, self.split, write=True, features=self.features)

    def failed(self, error: BankError) -> list[T]:
        raise error


@attrs.define(eq=False, kw_only=True)
class TransferRow(BatchRow[bytes | Refusal]):
    """One Transfer call. `command` has its only row."""

    method: ClassVar[Method] = Method.SUBMIT_TRANSFERS
    command: SubmitTransfers

    @classmethod
    def batch(cls, rows: Sequence[Self]) -> SharedRequest[bytes | Refusal]:
        batch = concatenate([row.command for row in rows])
        body, split = encode_submit_transfers(*batch.columns), partial(_split_transfers, batch)
        return SharedRequest(cls.method, body, split, needed_features(batch))

    def lone_call(self) -> ClientCall[list[bytes | Refusal]]:
        return self.batch([self]).call()


def _split_transfers(batch: SubmitTransfers, body: bytes) -> list[bytes | Refusal]:
    return transfer_answers(batch, decode_submit_transfers(body, len(batch)))


@attrs.define(eq=False, kw_only=True)
class TransactionRow(BatchRow[bytes]):
    """One SubmitTransactions call with a single transaction, which has so many legs."""

    method: ClassVar[Method] = Method.SUBMIT_TRANSACTIONS
    body: bytes
    legs: int

    @classmethod
    def batch(cls, rows: Sequence[Self]) -> SharedRequest[bytes]:
        bodies = [row.body for row in rows]
        split, features = partial(transaction_answers, bodies), RPCS[cls.method].feature
        return SharedRequest(cls.method, b"".join(bodies), split, features)

    @classmethod
    def fitting(cls, rows: Sequence[Self]) -> int:
        return sum([legs <= GATHERED_LEGS_MAX for legs in accumulate([row.legs for row in rows])])

    def lone_call(self) -> ClientCall[list[bytes]]:
        return self.batch([self]).call()

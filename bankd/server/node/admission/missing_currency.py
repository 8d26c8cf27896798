"""Encode what is left of a write without the payments that only lack their currency.

`core/ledger/missing_currency.py` says which payments these are, and why they must not enter the log.
"""

from bankd.core.columns import BY_NAME
from bankd.core.ledger.commands import SubmitTransactions, SubmitTransfers
from bankd.core.versions import Versions
from bankd.errors import Refusal
from bankd.wire.client_codec import encode_submit_transfers
from bankd.wire.methods import Method
from bankd.wire.requests import Request, decode_request
from bankd.wire.transactions import transactions_request


def as_request(others: SubmitTransfers | SubmitTransactions, versions: Versions, origin: bytes) -> Request | Refusal:
    """Return the write that the caller of `origin` would have made with only these payments.

    It is encoded and decoded again, so the leader applies exactly what the other nodes read from the log.
    """
    if isinstance(others, SubmitTransactions):
        body = transactions_request(others.transactions).SerializeToString()
        return decode_request(Method.SUBMIT_TRANSACTIONS, body, versions, origin)
    # The column `caller` is no field of a request. It comes from the origin.
    sent = {name: column for name, column in others.optional.items() if name in BY_NAME}
    body = encode_submit_transfers(others.tx_ids, others.sources, others.targets, others.amounts, sent)
    return decode_request(Method.SUBMIT_TRANSFERS, body, versions, origin)

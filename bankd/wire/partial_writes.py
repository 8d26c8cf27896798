"""Encode what is left of a write after a leader has taken some payments out of it.

`core/ledger/partial_writes.py` says which payments these are.
"""

from bankd.core.columns import BY_NAME
from bankd.core.ledger.commands import SubmitTransactions, SubmitTransfers
from bankd.core.versions import Versions
from bankd.errors import Refusal
from bankd.wire.client_codec import encode_submit_transfers
from bankd.wire.entries import wrap_command
from bankd.wire.methods import Method
from bankd.wire.peers.origins import encode_origin, origin_of
from bankd.wire.requests import Write, decode_request
from bankd.wire.transactions import transactions_request


def as_write(others: SubmitTransfers | SubmitTransactions, versions: Versions) -> Write | Refusal:
    """Return the write that the same caller would have made with only these payments.

    It is encoded and decoded again, so the leader applies exactly what the other nodes read from the log.
    """
    if isinstance(others, SubmitTransfers) and not others:  # No client may send an empty batch, but a log may have one.
        return Write(Method.SUBMIT_TRANSFERS, others, wrap_command(Method.SUBMIT_TRANSFERS, b""))
    if isinstance(others, SubmitTransactions):
        method, origin = Method.SUBMIT_TRANSACTIONS, encode_origin(others.caller, others.unforced)
        body = transactions_request(others.transactions).SerializeToString()
    else:
        # The column `caller` is no field of a request. It comes from the origin, and is equal in all rows.
        method, origin = Method.SUBMIT_TRANSFERS, origin_of(next(iter(others.optional.get("caller", ())), ""))
        sent = {name: column for name, column in others.optional.items() if name in BY_NAME}
        body = encode_submit_transfers(others.tx_ids, others.sources, others.targets, others.amounts, sent)
    write = decode_request(method, body, versions, origin)
    assert isinstance(write, Write | Refusal), f"a write was decoded as {write}"
    return write

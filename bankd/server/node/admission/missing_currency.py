"""Take the payments that only lack their currency out of a write, and put their refusals into its answer.

`core/ledger/missing_currency.py` says which payments these are, and why they must not enter the log.
"""

from bankd.core.ledger.commands import SubmitTransactions, SubmitTransfers, TransactionsDone, TransfersDone
from bankd.core.ledger.missing_currency import MissingCurrencies, complete_transactions, complete_transfers
from bankd.core.replica.effects import Result
from bankd.core.versions import Versions
from bankd.wire.client_codec import encode_submit_transfers
from bankd.wire.methods import Method
from bankd.wire.requests import Write, decode_request
from bankd.wire.transactions import transactions_request


def other_payments(write: Write, missing: MissingCurrencies, versions: Versions, origin: bytes) -> Write | None:
    """Return the write without the payments in `missing`, or None if it has no others."""
    command = write.command
    if isinstance(command, SubmitTransfers):
        if len(missing) == len(command):
            return None
        rows = command.select([row not in missing for row in range(len(command))])
        method, body = Method.SUBMIT_TRANSFERS, encode_submit_transfers(*rows.columns)
    else:
        assert isinstance(command, SubmitTransactions), f"{command} has no payments"
        transactions = [one for position, one in enumerate(command.transactions) if position not in missing]
        if not transactions:
            return None
        method, body = Method.SUBMIT_TRANSACTIONS, transactions_request(transactions).SerializeToString()
    others = decode_request(method, body, versions, origin)
    assert isinstance(others, Write), f"a part of a valid write was refused with {others}"
    return others


def answer_without_log(write: Write, missing: MissingCurrencies) -> TransfersDone | TransactionsDone:
    """Return the answer to a write whose payments are all in `missing`."""
    complete = complete_transfers if isinstance(write.command, SubmitTransfers) else complete_transactions
    return complete(None, missing)


def whole_answer(logged: Result, missing: MissingCurrencies) -> Result:
    """Add the refusals to the answer that the other payments got. If their request has failed, so has the write."""
    if isinstance(logged, TransfersDone):
        return complete_transfers(logged, missing)
    return complete_transactions(logged, missing) if isinstance(logged, TransactionsDone) else logged

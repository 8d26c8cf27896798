"""Decode a client's write request into a command of the ledger, and encode a batch of transfers.

The same bytes are decoded when they arrive, and again on every node that applies the log entry with them. The result
must always be the same. So nothing is checked here: the ledger refuses invalid ids and amounts.

An entry of an older cluster version is read with messages that lack the later fields (see `schemas`). Its transfers
have no value in those columns.
"""

from collections.abc import Sequence
from typing import Final

from bankd.core.columns import BY_NAME, NO_VALUES, OPTIONAL, REQUIRED, ValueColumns
from bankd.core.ledger.commands import CreateAccount, SubmitTransactions, SubmitTransfers
from bankd.pb import bank_pb2, entry_pb2, ledger_pb2
from bankd.types import AccountId, TxId

Signed = SubmitTransfers | SubmitTransactions  # a command whose rows record their caller

# The request's repeated field for each column.
_PLURALS: Final = tuple(column.plural for column in (*REQUIRED, *OPTIONAL))


def create_account(request: bank_pb2.CreateAccountRequest) -> CreateAccount:
    request_id = TxId(request.request_id.id) if request.HasField("request_id") else None
    return CreateAccount(AccountId(request.account.id), request.initial_balance, request_id)


def transfer(request: bank_pb2.TransferRequest) -> SubmitTransfers:
    """A single transfer is a batch of one row."""
    return SubmitTransfers(
        (TxId(request.client_tx_id.id),),
        (AccountId(source_of(request).id),),
        (AccountId(request.to.id),),
        (request.amount,),
        {name: (value,) for name in BY_NAME if (value := getattr(request, name, None))},
    )


def source_of(request: bank_pb2.TransferRequest) -> bank_pb2.AccountId:
    source: bank_pb2.AccountId = getattr(request, "from")  # the field's name is a keyword
    return source


def submit_transfers(request: ledger_pb2.SubmitTransfersRequest) -> SubmitTransfers:
    # A slice of a protobuf column is a new list, and takes half the time of list(). TxId and AccountId are strings.
    return SubmitTransfers(
        request.client_tx_ids[:],  # type: ignore[arg-type]
        request.sources[:],  # type: ignore[arg-type]
        request.targets[:],  # type: ignore[arg-type]
        request.amounts[:],
        # Keep an optional column only if some row has a value in it.
        {column.name: values for column in OPTIONAL if any(values := getattr(request, column.plural, ())[:])},
    )


def with_origin(command: Signed, origin: entry_pb2.Origin) -> Signed:
    """Return the command with the fields of `origin` added (rule K34 in docs/reference/rules.md).

    The node that authorized the caller attaches an *origin* to the request. It has the caller's name, and `unforced`:
    the accounts whose rules this caller may not skip with `force`.
    """
    if isinstance(command, SubmitTransactions):
        return SubmitTransactions(command.transactions, origin.caller, frozenset(map(AccountId, origin.unforced[:])))
    if not (caller := origin.caller):
        return command
    optional = {**command.optional, "caller": [caller] * len(command.tx_ids)}
    return SubmitTransfers(command.tx_ids, command.sources, command.targets, command.amounts, optional)


def count_rows(request: ledger_pb2.SubmitTransfersRequest) -> int:
    """Return the length of the longest column, without making a Python object of each element."""
    return max(len(getattr(request, name, ())) for name in _PLURALS)


def submit_transfers_request(
    tx_ids: Sequence[str],
    sources: Sequence[str],
    targets: Sequence[str],
    amounts: Sequence[int],
    optional: ValueColumns = NO_VALUES,
) -> ledger_pb2.SubmitTransfersRequest:
    """Encode the columns of SubmitTransfers."""
    request = ledger_pb2.SubmitTransfersRequest()
    # For a single row, `extend` takes less time than the constructor.
    for plural, column in zip(_PLURALS, (tx_ids, sources, targets, amounts), strict=False):
        getattr(request, plural).extend(column)
    for name, column in optional.items():
        getattr(request, BY_NAME[name].plural).extend(column)
    return request


def clear_columns(request: ledger_pb2.SubmitTransfersRequest) -> None:
    """Clear all known fields in place, so that the caller can measure the size of the unknown ones."""
    for name in request.DESCRIPTOR.fields_by_name:
        request.ClearField(name)

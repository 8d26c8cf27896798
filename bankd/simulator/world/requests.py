"""Translate the calls of a plan into the requests that nodes receive."""

from collections.abc import Mapping
from typing import Any, Final, assert_never

import attrs

from bankd.core.ledger.commands import SubmitTransfers
from bankd.core.versions import CLUSTER_VERSION_FIRST, TRANSACTIONS_SINCE
from bankd.pb import bank_pb2, entry_pb2, ledger_pb2
from bankd.simulator.history.records import Balance, Open, OutcomeOf
from bankd.simulator.world.plans.plan import Ask, Move, Request, Submit
from bankd.types import AtLeast, LogIndex
from bankd.wire import client_codec
from bankd.wire.methods import Method
from bankd.wire.transactions import message_fields, transactions_request

QUESTIONS: Final[Mapping[str, tuple[Method, Any]]] = {
    "transaction": (Method.GET_TRANSACTION, ledger_pb2.GetTransactionRequest),
    "currencies": (Method.LIST_CURRENCIES, ledger_pb2.ListCurrenciesRequest),
    "account": (Method.GET_ACCOUNT, ledger_pb2.GetAccountRequest),
    "accounts": (Method.LIST_ACCOUNTS, ledger_pb2.ListAccountsRequest),
    "sums": (Method.SUM_BALANCES, ledger_pb2.SumBalancesRequest),
    "rows": (Method.LIST_TRANSFERS, ledger_pb2.ListTransfersRequest),
}


def resolved(request: Request, seen_index: LogIndex) -> Request:
    """Let a read of the client's own writes ask for `seen_index`, the highest index that the client knows."""
    if isinstance(request, Balance | OutcomeOf | Ask) and isinstance(request.mode, AtLeast):
        return attrs.evolve(request, mode=AtLeast(seen_index))
    return request


def version_needed(request: Request) -> int:
    """Return the cluster version that a node's program must read. Real clients learn it from the node's Hello."""
    is_new = isinstance(request, Submit | Ask) or (isinstance(request, Move) and bool(request.currencies))
    return TRANSACTIONS_SINCE if is_new else CLUSTER_VERSION_FIRST


def origin_of(request: Request) -> bytes:
    """Return what a node logs beside a call. The plan says it, because simulated nodes check no rights."""
    if not isinstance(request, Move | Submit):
        return b""
    unforced = sorted(request.unforced) if isinstance(request, Submit) else ()
    return entry_pb2.Origin(caller=request.caller, unforced=unforced).SerializeToString()


def batch_of(move: Move) -> SubmitTransfers:
    present = {name: column for name, column in move.texts.items() if column}
    return SubmitTransfers(move.tx_ids, move.sources, move.targets, move.amounts, present)


def encoded(request: Request) -> tuple[Method, bytes]:
    match request:
        case Open(account=account, balance=balance, request_id=request_id):
            return Method.CREATE_ACCOUNT, client_codec.encode_create_account(account, balance, request_id)
        case Move():
            return Method.SUBMIT_TRANSFERS, client_codec.encode_submit_transfers(*batch_of(request).columns)
        case Submit(transactions=transactions):
            return Method.SUBMIT_TRANSACTIONS, transactions_request(transactions).SerializeToString(deterministic=True)
        case Balance(account=account, mode=mode):
            return Method.GET_BALANCE, client_codec.encode_get_balance(account, mode)
        case OutcomeOf(tx_id=tx_id, mode=mode):
            return Method.GET_TRANSFER_STATUS, client_codec.encode_get_transfer_status(tx_id, mode)
        case Ask():
            return _encoded_question(request)
        case _:
            assert_never(request)


def _encoded_question(ask: Ask) -> tuple[Method, bytes]:
    method, message = QUESTIONS[ask.question]
    fields = message_fields(ask.values)
    if "account" in fields:
        fields["account"] = bank_pb2.AccountId(id=fields["account"])
    if "kinds" in fields:
        fields["kinds"] = fields["kinds"].split(",")
    return method, message(**fields, read=client_codec.encode_read_mode(ask.mode)).SerializeToString(deterministic=True)

"""Translate the calls of a plan into the requests that nodes receive."""

from typing import assert_never

import attrs

from bankd.core.ledger import queries
from bankd.core.ledger.commands import SubmitTransfers
from bankd.core.versions import CLUSTER_VERSION_FIRST, PERIODS_SINCE
from bankd.simulator.history.records import Balance, Open, OutcomeOf
from bankd.simulator.world.plans.plan import Ask, Move, Request, Submit, first_version_with
from bankd.types import AtLeast, LegKind, LogIndex
from bankd.wire import client_codec
from bankd.wire.call_table import RPC_OF
from bankd.wire.methods import Method
from bankd.wire.peers.origins import encode_origin
from bankd.wire.transactions import transactions_request


def resolved(request: Request, seen_index: LogIndex) -> Request:
    """Let a read of the client's own writes ask for `seen_index`, the highest index that the client knows."""
    if isinstance(request, Balance | OutcomeOf | Ask) and isinstance(request.mode, AtLeast):
        return attrs.evolve(request, mode=AtLeast(seen_index))
    return request


def version_needed(request: Request) -> int:
    """Return the cluster version that a node's program must read. Real clients learn it from the node's Hello.

    They take a node to have all that came with versions 7 to 9, or none of it.
    """
    if isinstance(request, Submit):
        return max([PERIODS_SINCE, *map(first_version_with, request.transactions)])
    is_later = isinstance(request, Ask) or (isinstance(request, Move) and request.currencies)
    return PERIODS_SINCE if is_later else CLUSTER_VERSION_FIRST


def origin_of(request: Request) -> bytes:
    """Return what a node logs beside a call. The plan says it, because simulated nodes check no rights."""
    if isinstance(request, Submit):
        return encode_origin(request.caller, request.unforced)
    return encode_origin(request.caller, frozenset()) if isinstance(request, Move) else b""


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
            return Method.GET_TRANSFER_STATUS, client_codec.encode_read(queries.GetTransfer(tx_id), mode)
        case Ask():
            return _encoded_question(request)
        case _:
            assert_never(request)


def _encoded_question(ask: Ask) -> tuple[Method, bytes]:
    values, mode = dict(ask.values), ask.mode
    prefix, labels, system = values.get("prefix", ""), values.get("labels", ""), "system" in values
    query: queries.Query
    match ask.question:
        case "transaction":
            query = queries.GetTransaction(values.get("tx_id", ""))
        case "currencies":
            query = queries.ListCurrencies()
        case "periods":
            query = queries.ListClosedPeriods()
        case "account":
            query = queries.GetAccount(values.get("account", ""))
        case "accounts":
            query = queries.ListAccounts(limit=0, system=system, prefix=prefix, labels=labels)
        case "sums":
            query = queries.SumBalances(prefix, labels, system)
        case "hold":
            query = queries.GetHold(values.get("hold", ""))
        case "holds":
            query = queries.ListHolds(values.get("account"), values.get("after", ""), values.get("limit", 0))
        case _:
            kinds = tuple(map(LegKind, values.pop("kinds").split(","))) if "kinds" in values else ()
            query = queries.ListTransfers(kinds=kinds, **values)
            return Method.LIST_TRANSFERS, client_codec.encode_list_transfers(query, mode)
    return RPC_OF[type(query)].method, client_codec.encode_read(query, mode)

"""Decode a client's read into a query of the ledger and a read mode, or refuse it (K5, K22, K35, K36)."""

from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Final

import attrs

from bankd.core.columns import STORED
from bankd.core.labels import pack_labels
from bankd.core.ledger.queries import (
    GetAccount,
    GetBalance,
    GetHold,
    GetTransaction,
    GetTransfer,
    ListAccounts,
    ListChanges,
    ListClosedPeriods,
    ListCurrencies,
    ListHolds,
    ListTransfers,
    Query,
    ReadBlocks,
    SumBalances,
)
from bankd.core.ledger.validation import (
    texts_well_formed,
    validate_account_id,
    validate_time,
    validate_tx_id,
    validate_value,
)
from bankd.errors import Code, ProtocolError, Refusal
from bankd.pb import bank_pb2, cluster_pb2, ledger_pb2
from bankd.types import (
    ID_BYTES_MAX,
    LINEARIZABLE,
    MEMO_BYTES_MAX,
    OPENING_ACCOUNT,
    AccountId,
    AtLeast,
    Bounded,
    LegKind,
    Linearizable,
    LogIndex,
    ReadMode,
    Stale,
    TransferStatus,
    TxId,
    frozen,
)
from bankd.wire.methods import Method
from bankd.wire.page_token import decode_position, decode_token, join_suffix
from bankd.wire.protobuf import parse

PAGE_ACCOUNTS_DEFAULT: Final = 100
PAGE_ACCOUNTS_MAX: Final = 1000
PAGE_TRANSFERS_DEFAULT: Final = 100
PAGE_TRANSFERS_MAX: Final = 1000
WAIT_MS_MAX: Final = 30_000  # for a change; half of the time that any call gets

_STATUSES: Final = frozenset(int(status) for status in TransferStatus if status is not TransferStatus.UNKNOWN)


@frozen
class Read:
    query: Query
    mode: ReadMode
    wait_ms: int = 0  # for a change, if there is none yet
    with_suffix: bool = False  # positions and page tokens in the answer get one


def decode_read_mode(options: bank_pb2.ReadOptions) -> ReadMode:
    """Raises ProtocolError: a mode of a newer protocol. Guessing one could promise more than it gives."""
    match options.mode:
        case bank_pb2.LINEARIZABLE | bank_pb2.LEASE:  # a quorum gives what a lease promises, and needs no clock
            return LINEARIZABLE
        case bank_pb2.BOUNDED:
            return Bounded(options.max_age_ms)
        case bank_pb2.AT_LEAST:
            return AtLeast(LogIndex(options.index))
        case bank_pb2.STALE:
            return Stale()
        case unknown:
            raise ProtocolError(f"unknown read mode {unknown}")


def _read_account(
    request_class: type[bank_pb2.GetBalanceRequest | ledger_pb2.GetAccountRequest],
    query_class: type[GetBalance | GetAccount],
    body: bytes,
) -> Read | Refusal:
    request = parse(request_class, body)
    account = AccountId(request.account.id)
    refusal = validate_account_id(account, system_allowed=True)
    return refusal or Read(query_class(account), decode_read_mode(request.read))


def _get_transfer_status(body: bytes) -> Read | Refusal:
    request = parse(bank_pb2.GetTransferStatusRequest, body)
    tx_id = TxId(request.client_tx_id.id)
    return validate_tx_id(tx_id) or Read(GetTransfer(tx_id), decode_read_mode(request.read))


def _list_accounts(body: bytes) -> Read | Refusal:
    request = parse(ledger_pb2.ListAccountsRequest, body)
    limit = request.limit or PAGE_ACCOUNTS_DEFAULT
    if limit > PAGE_ACCOUNTS_MAX:
        message = f"a page has at most {PAGE_ACCOUNTS_MAX} accounts, {limit} were asked for"
        return Refusal(Code.INVALID_ARGUMENT, "LIMIT_OUT_OF_RANGE", message)
    if request.after and (refusal := validate_account_id(request.after, system_allowed=True)):
        return refusal
    labels = pack_labels(request.labels)
    query = ListAccounts(request.after, limit, request.system, request.at_index, request.prefix, labels, request.at_ns)
    refusal = _refuse_selection(query.prefix, labels) or validate_time("at_ns", query.at_ns)
    return refusal or Read(query, _mode_of_balances(query, request.read))


def _sum_balances(body: bytes) -> Read | Refusal:
    request = parse(ledger_pb2.SumBalancesRequest, body)
    query = SumBalances(request.prefix, pack_labels(request.labels), request.system, request.at_index, request.at_ns)
    refusal = _refuse_selection(query.prefix, query.labels) or validate_time("at_ns", query.at_ns)
    return refusal or Read(query, _mode_of_balances(query, request.read))


def _mode_of_balances(query: ListAccounts | SumBalances, options: bank_pb2.ReadOptions) -> ReadMode:
    mode = decode_read_mode(options)
    if query.at_index and not isinstance(mode, Linearizable):  # any node that has applied as much has the same answer
        return AtLeast(LogIndex(query.at_index))
    # These take a while, so the age of the state when they are answered says too little about them.
    is_slow = query.at_ns or isinstance(query, SumBalances)
    return LINEARIZABLE if is_slow and isinstance(mode, Bounded) else mode


def _refuse_selection(prefix: str, labels: str) -> Refusal | None:
    """Return why accounts cannot be selected by this prefix and these packed labels, or None."""
    if not texts_well_formed((prefix,), ID_BYTES_MAX):
        message = f"prefix must be at most {ID_BYTES_MAX} bytes without control characters, as an account id"
        return Refusal(Code.INVALID_ARGUMENT, "PREFIX_INVALID", message)
    return validate_value(STORED["labels"], labels)


def _list_currencies(body: bytes) -> Read:
    return Read(ListCurrencies(), decode_read_mode(parse(ledger_pb2.ListCurrenciesRequest, body).read))


def _list_closed_periods(body: bytes) -> Read:
    return Read(ListClosedPeriods(), decode_read_mode(parse(ledger_pb2.ListClosedPeriodsRequest, body).read))


def _get_transaction(body: bytes) -> Read | Refusal:
    request = parse(ledger_pb2.GetTransactionRequest, body)
    tx_id = TxId(request.tx_id)
    return validate_tx_id(tx_id) or Read(GetTransaction(tx_id), decode_read_mode(request.read))


def _get_hold(body: bytes) -> Read | Refusal:
    request = parse(ledger_pb2.GetHoldRequest, body)
    if not request.hold:
        return Refusal(Code.INVALID_ARGUMENT, "HOLD_INVALID", "hold is missing: it is the id of the leg that placed it")
    refusal = validate_value(STORED["hold"], request.hold)
    return refusal or Read(GetHold(TxId(request.hold)), decode_read_mode(request.read))


def _list_holds(body: bytes) -> Read | Refusal:
    request = parse(ledger_pb2.ListHoldsRequest, body)
    account = AccountId(request.account.id) if request.HasField("account") else None
    limit = request.limit or PAGE_TRANSFERS_DEFAULT
    refusal = _refuse_history(account, limit, "holds") or validate_value(STORED["hold"], request.after)
    return refusal or Read(ListHolds(account, request.after, limit), decode_read_mode(request.read))


def _decode_kinds(names: Iterable[str]) -> tuple[LegKind, ...] | Refusal:
    kinds = sorted(set(names))
    if unknown := [name for name in kinds if name not in tuple(LegKind)]:
        message = f"no row has the kind {unknown[0][:40]!r}; the kinds are {', '.join(LegKind)}"
        return Refusal(Code.INVALID_ARGUMENT, "KIND_UNKNOWN", message)
    return tuple(map(LegKind, kinds))


def _list_transfers(body: bytes) -> Read | Refusal:
    request = parse(ledger_pb2.ListTransfersRequest, body)
    account = AccountId(request.account.id) if request.HasField("account") else None
    limit = request.limit or PAGE_TRANSFERS_DEFAULT
    statuses = frozenset(request.statuses)
    if (refusal := _refuse_history(account, limit, "transfers")) is not None:
        return refusal
    if refusal := validate_time("since_ns", request.since_ns) or validate_time("until_ns", request.until_ns):
        return refusal
    if unknown := statuses - _STATUSES:
        return Refusal(Code.INVALID_ARGUMENT, "STATUS_UNKNOWN", f"no transfer has the status {min(unknown)}")
    if not texts_well_formed((request.text,), MEMO_BYTES_MAX):
        message = f"text must be at most {MEMO_BYTES_MAX} bytes without control characters, as a memo"
        return Refusal(Code.INVALID_ARGUMENT, "TEXT_INVALID", message)
    if isinstance(kinds := _decode_kinds(request.kinds), Refusal):
        return kinds
    exact = (
        ("reference", request.reference),
        ("caller", request.caller),
        ("value_date", request.value_date_min),
        ("value_date", request.value_date_max),
    )
    for name, value in exact:
        if (refusal := validate_value(STORED[name], value)) is not None:
            return refusal
    query = ListTransfers(
        account=account,
        since_ns=request.since_ns,
        until_ns=request.until_ns,
        until_index=request.until_index,
        statuses=tuple(sorted(statuses)),
        text=request.text,
        newest_first=request.newest_first,
        limit=limit,
        kinds=kinds,
        reference=request.reference,
        value_date_min=request.value_date_min,
        value_date_max=request.value_date_max,
        caller=request.caller,
    )
    token = join_suffix(request.page_token, request.page_token_suffix)
    if not token:
        return Read(query, decode_read_mode(request.read), with_suffix=request.with_suffix)
    if isinstance(decoded := decode_token(query, token), Refusal):
        return decoded
    position, mark = decoded
    # The first page has fixed what counts, so a node that has applied as much has the same rows.
    query = attrs.evolve(query, position=position, mark=mark)
    return Read(query, AtLeast(position.index), with_suffix=request.with_suffix)


def _refuse_history(account: AccountId | None, limit: int, what: str) -> Refusal | None:
    if account is not None and (refusal := validate_account_id(account, system_allowed=True)):
        return refusal
    if account == OPENING_ACCOUNT:
        message = f"{account} has no transfers: it pays the opening balances, which the list of accounts shows"
        return Refusal(Code.INVALID_ARGUMENT, "SYSTEM_ACCOUNT", message, metadata={"account": account})
    if limit > PAGE_TRANSFERS_MAX:
        message = f"a page has at most {PAGE_TRANSFERS_MAX} {what}, {limit} were asked for"
        return Refusal(Code.INVALID_ARGUMENT, "LIMIT_OUT_OF_RANGE", message)
    return None


def _list_changes(body: bytes) -> Read | Refusal:
    request = parse(ledger_pb2.ListChangesRequest, body)
    account = AccountId(request.account.id) if request.HasField("account") else None
    limit = request.limit or PAGE_TRANSFERS_DEFAULT
    text = join_suffix(request.after, request.after_suffix)
    decoded = decode_position(text) if text else (None, None)
    if (refusal := _refuse_history(account, limit, "changes")) is not None:
        return refusal
    if isinstance(decoded, Refusal):
        return decoded
    if isinstance(kinds := _decode_kinds(request.kinds), Refusal):
        return kinds
    after, mark = decoded
    query = ListChanges(after, account, limit, mark, kinds)
    return Read(query, decode_read_mode(request.read), min(request.wait_ms, WAIT_MS_MAX), request.with_suffix)


def _read_blocks(body: bytes) -> Read:
    request = parse(cluster_pb2.ReadBlocksRequest, body)
    return Read(ReadBlocks(request.of_accounts, request.first), decode_read_mode(request.read))


READERS: Final[Mapping[int, Callable[[bytes], Read | Refusal]]] = {
    Method.GET_BALANCE: partial(_read_account, bank_pb2.GetBalanceRequest, GetBalance),
    Method.GET_TRANSFER_STATUS: _get_transfer_status,
    Method.GET_ACCOUNT: partial(_read_account, ledger_pb2.GetAccountRequest, GetAccount),
    Method.LIST_ACCOUNTS: _list_accounts,
    Method.LIST_TRANSFERS: _list_transfers,
    Method.LIST_CHANGES: _list_changes,
    Method.GET_TRANSACTION: _get_transaction,
    Method.LIST_CURRENCIES: _list_currencies,
    Method.SUM_BALANCES: _sum_balances,
    Method.GET_HOLD: _get_hold,
    Method.LIST_HOLDS: _list_holds,
    Method.READ_BLOCKS: _read_blocks,
    Method.LIST_CLOSED_PERIODS: _list_closed_periods,
}

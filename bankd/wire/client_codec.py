"""The client's side of every call: requests to bytes, response bytes to values.

Encoders take what was checked already (bankd.core.ledger.validation): an id that is not UTF-8 or an amount
outside 64 bits is the caller's bug. Decoders trust nothing: a response that is malformed, or no answer
to what was asked, raises ProtocolError, and the connection that brought it must be closed.
"""

from collections.abc import Iterable
from typing import Any, Final, assert_never

from bankd.core.days import is_day
from bankd.core.labels import unpack_labels
from bankd.core.ledger.commands import AccountCreated, AccountRecord, Closing, RowDetail, TransferRecord, TransfersDone
from bankd.core.ledger.queries import (
    AccountsPage,
    BalanceFound,
    BalanceSum,
    HoldFound,
    HoldsPage,
    ListTransfers,
    SumsFound,
    TransfersPage,
)
from bankd.errors import ProtocolError
from bankd.pb import bank_pb2, cluster_pb2, ledger_pb2
from bankd.types import (
    ROW_ID_CONFLICT,
    ROW_MALFORMED,
    AccountId,
    AtLeast,
    Bounded,
    Currency,
    Lease,
    Linearizable,
    LogIndex,
    NodeId,
    ReadMode,
    Stale,
    TimeNs,
    TxId,
)
from bankd.wire.commands import submit_transfers_request
from bankd.wire.page_token import split_suffix
from bankd.wire.protobuf import known, parse, to_value
from bankd.wire.records import STATUSES, decode_account, decode_currency, decode_hold, decode_outcome, decode_row
from bankd.wire.snapshots.calls import (
    decode_snapshot_part,
    decode_snapshot_taken,
    encode_snapshot_read,
    encode_snapshot_trigger,
)
from bankd.wire.status_codec import (
    decode_cluster_version,
    decode_digest_report,
    decode_leadership_moved,
    decode_membership_report,
    decode_mesh_status,
    decode_node_status,
    encode_change,
    encode_upgrade,
)
from bankd.wire.transactions import decode_reason, decode_use

__all__ = [
    "decode_cluster_version",
    "decode_create_account",
    "decode_digest",
    "decode_get_account",
    "decode_get_balance",
    "decode_get_hold",
    "decode_get_transaction",
    "decode_get_transfer_status",
    "decode_list_accounts",
    "decode_list_changes",
    "decode_list_closed_periods",
    "decode_list_currencies",
    "decode_list_holds",
    "decode_list_transfers",
    "decode_members",
    "decode_membership_report",
    "decode_node_status",
    "decode_snapshot_part",
    "decode_snapshot_taken",
    "decode_submit_transfers",
    "decode_sum_balances",
    "decode_transfer_leadership",
    "encode_change",
    "encode_create_account",
    "encode_digest",
    "encode_get_account",
    "encode_get_balance",
    "encode_get_hold",
    "encode_get_transaction",
    "encode_get_transfer_status",
    "encode_list_accounts",
    "encode_list_changes",
    "encode_list_closed_periods",
    "encode_list_currencies",
    "encode_list_holds",
    "encode_list_transfers",
    "encode_members",
    "encode_node_status",
    "encode_snapshot_read",
    "encode_snapshot_trigger",
    "encode_submit_transfers",
    "encode_sum_balances",
    "encode_transfer_leadership",
    "encode_upgrade",
    "without_repeated_transactions",
    "without_repeats",
]

decode_digest = decode_digest_report
decode_members = decode_mesh_status
decode_transfer_leadership = decode_leadership_moved

ReadChange = tuple[str, AccountRecord | TransferRecord, int | None]  # with its position, and the balance after it

_ROW_OUTCOMES: Final = bytes([*STATUSES, ROW_MALFORMED, ROW_ID_CONFLICT])


# Writes


def encode_create_account(account: str, initial_balance: int = 0, request_id: str | None = None) -> bytes:
    return bank_pb2.CreateAccountRequest(
        account=bank_pb2.AccountId(id=account),
        initial_balance=initial_balance,
        request_id=None if request_id is None else bank_pb2.ClientTxId(id=request_id),
    ).SerializeToString()


def decode_create_account(body: bytes) -> AccountCreated:
    response = parse(bank_pb2.CreateAccountResponse, body)
    return AccountCreated(response.success, LogIndex(response.index), response.limit_exceeded, response.repeated)


def without_repeated_opening(body: bytes) -> bytes:
    """The answer to an opening that was sent again because an answer was lost: the first request may have
    recorded it.
    """
    response = parse(bank_pb2.CreateAccountResponse, body)
    response.repeated = False
    return response.SerializeToString()


def encode_submit_transfers(*columns: Any) -> bytes:
    """Encode the columns of SubmitTransfers, in its order, with at most BATCH_TRANSFERS_MAX rows."""
    return submit_transfers_request(*columns).SerializeToString()


def decode_submit_transfers(body: bytes, rows: int) -> TransfersDone:
    """The outcomes of the `rows` transfers that were sent, one for each."""
    response = parse(ledger_pb2.SubmitTransfersResponse, body)
    outcomes = response.outcomes
    if len(outcomes) != rows:
        raise ProtocolError(f"{len(outcomes)} outcomes for {rows} transfers")
    if strange := outcomes.translate(None, _ROW_OUTCOMES):
        raise ProtocolError(f"a transfer's outcome is {strange[0]}, which is unknown")
    currencies = tuple([to_value(Currency, one) for one in response.currencies]) if response.currencies else ()
    details = _details(response, outcomes)
    return TransfersDone(LogIndex(response.index), TimeNs(response.time_ns), outcomes, details, currencies)


def _details(response: ledger_pb2.SubmitTransfersResponse, outcomes: bytes) -> dict[int, RowDetail]:
    if not response.details:  # nearly always
        return {}
    if (last := max([detail.row for detail in response.details])) >= len(outcomes):
        raise ProtocolError(f"a detail of row {last}, there are {len(outcomes)}")
    return {detail.row: _detail(detail, outcomes[detail.row]) for detail in response.details}


def _detail(detail: ledger_pb2.TransferDetail | bank_pb2.TransferResponse, outcome: int) -> RowDetail:
    return RowDetail(
        index=LogIndex(detail.index),
        time_ns=TimeNs(detail.time_ns),
        available=detail.available if detail.HasField("available") else None,
        differs=tuple(getattr(detail, "differs", ())),
        missing=tuple(map(AccountId, detail.missing)),
        repeated=detail.repeated,
        reason=decode_reason(outcome, detail.reason) if detail.reason and outcome in STATUSES else None,
        exceeded=decode_use(detail.exceeded) if detail.HasField("exceeded") else None,
    )


def decode_transfer(body: bytes) -> TransfersDone:
    """The outcome of a single Transfer call, as that of a batch with one row."""
    one = parse(bank_pb2.TransferResponse, body)
    status = known(STATUSES, one.status, "transfer status")
    currencies = (decode_currency(one),) if one.currency else ()
    return TransfersDone(
        LogIndex(one.index), TimeNs(one.time_ns), bytes([status]), {0: _detail(one, status)}, currencies
    )


def without_repeats(body: bytes) -> bytes:
    """The answer to a batch that was sent again because an answer was lost: its transfers may have been recorded by the
    first request.
    """
    response = parse(ledger_pb2.SubmitTransfersResponse, body)
    for detail in response.details:
        detail.repeated = False
    return response.SerializeToString()


def without_repeated_transactions(body: bytes) -> bytes:
    """Do for the answer to transactions what `without_repeats` does for transfers."""
    response = parse(ledger_pb2.SubmitTransactionsResponse, body)
    for outcome in response.outcomes:
        outcome.repeated = False
    return response.SerializeToString()


# Reads: each answer comes with the index that it reflects and its age in milliseconds


def encode_read_mode(mode: ReadMode) -> bank_pb2.ReadOptions:
    match mode:
        case Linearizable() | Lease():  # nodes up to 0.2.0 refuse LEASE, and later ones treat it as LINEARIZABLE
            return bank_pb2.ReadOptions()
        case Bounded(max_age_ms=max_age_ms):
            return bank_pb2.ReadOptions(mode=bank_pb2.BOUNDED, max_age_ms=max_age_ms)
        case AtLeast(index=index):
            return bank_pb2.ReadOptions(mode=bank_pb2.AT_LEAST, index=index)
        case Stale():
            return bank_pb2.ReadOptions(mode=bank_pb2.STALE)
        case _:
            assert_never(mode)


def encode_get_balance(account: str, mode: ReadMode) -> bytes:
    return bank_pb2.GetBalanceRequest(
        account=bank_pb2.AccountId(id=account), read=encode_read_mode(mode)
    ).SerializeToString()


def decode_get_balance(body: bytes) -> tuple[int, LogIndex, int, BalanceFound]:
    response = parse(bank_pb2.GetBalanceResponse, body)
    if not response.HasField("balance"):
        raise ProtocolError("an answer without a balance")
    found = BalanceFound(response.balance, decode_currency(response), response.held, response.incoming, response.floor)
    return found.balance, LogIndex(response.index), response.age_ms, found


def encode_get_transfer_status(tx_id: str, mode: ReadMode) -> bytes:
    return bank_pb2.GetTransferStatusRequest(
        client_tx_id=bank_pb2.ClientTxId(id=tx_id), read=encode_read_mode(mode)
    ).SerializeToString()


def decode_get_transfer_status(body: bytes, tx_id: str) -> tuple[TransferRecord, LogIndex, int]:
    """`tx_id` is what was asked for: the answer does not repeat it."""
    response = parse(bank_pb2.GetTransferStatusResponse, body)
    source: bank_pb2.AccountId = getattr(response, "from")  # the field's name is a keyword
    reversals = tuple(map(TxId, response.reversals))
    record = decode_outcome(response, tx_id, source.id, response.to.id, reversed=response.reversed, reversals=reversals)
    return record, LogIndex(response.read_index), response.age_ms


def encode_get_transaction(tx_id: str, mode: ReadMode) -> bytes:
    return ledger_pb2.GetTransactionRequest(tx_id=tx_id, read=encode_read_mode(mode)).SerializeToString()


def decode_get_transaction(body: bytes) -> tuple[tuple[TransferRecord, ...], LogIndex, int]:
    response = parse(ledger_pb2.GetTransactionResponse, body)
    rows = response.rows
    if not rows or not min(rows[0].legs, 1) < len(rows) <= rows[0].legs + 1:  # A tenant gets only its own legs.
        raise ProtocolError(f"{len(rows)} rows that are not a whole transaction")
    return tuple(map(decode_row, rows)), LogIndex(response.index), response.age_ms


def encode_get_hold(hold_id: str, mode: ReadMode) -> bytes:
    return ledger_pb2.GetHoldRequest(hold=hold_id, read=encode_read_mode(mode)).SerializeToString()


def decode_get_hold(body: bytes) -> tuple[HoldFound, LogIndex, int]:
    response = parse(ledger_pb2.GetHoldResponse, body)
    found = HoldFound(decode_hold(response.hold), tuple(map(decode_row, response.rows)))
    return found, LogIndex(response.index), response.age_ms


def encode_list_holds(account: str | None, after: str, limit: int, mode: ReadMode) -> bytes:
    return ledger_pb2.ListHoldsRequest(
        account=None if account is None else bank_pb2.AccountId(id=account),
        after=after,
        limit=limit,
        read=encode_read_mode(mode),
    ).SerializeToString()


def decode_list_holds(body: bytes) -> tuple[HoldsPage, LogIndex, int]:
    response = parse(ledger_pb2.ListHoldsResponse, body)
    page = HoldsPage(tuple(map(decode_hold, response.holds)), response.next_after)
    return page, LogIndex(response.index), response.age_ms


def encode_list_closed_periods(mode: ReadMode) -> bytes:
    return ledger_pb2.ListClosedPeriodsRequest(read=encode_read_mode(mode)).SerializeToString()


def decode_list_closed_periods(body: bytes) -> list[Closing]:
    closings = [to_value(Closing, one) for one in parse(ledger_pb2.ListClosedPeriodsResponse, body).periods]
    if not all(is_day(closing.last_day) for closing in closings):
        raise ProtocolError("a closed period has no valid day")
    return closings


def encode_list_currencies(mode: ReadMode) -> bytes:
    return ledger_pb2.ListCurrenciesRequest(read=encode_read_mode(mode)).SerializeToString()


def decode_list_currencies(body: bytes) -> tuple[tuple[Currency, ...], LogIndex, int]:
    response = parse(ledger_pb2.ListCurrenciesResponse, body)
    return tuple([to_value(Currency, one) for one in response.currencies]), LogIndex(response.index), response.age_ms


def encode_sum_balances(
    prefix: str, labels: str, system: bool, mode: ReadMode, at_index: int = 0, at_ns: int = 0
) -> bytes:
    return ledger_pb2.SumBalancesRequest(
        prefix=prefix,
        labels=unpack_labels(labels),
        system=system,
        read=encode_read_mode(mode),
        at_index=at_index,
        at_ns=at_ns,
    ).SerializeToString(deterministic=True)


def decode_sum_balances(body: bytes) -> SumsFound:
    response = parse(ledger_pb2.SumBalancesResponse, body)
    try:
        return SumsFound(tuple(map(_sum, response.sums)), LogIndex(response.index), response.provisional)
    except ValueError:
        raise ProtocolError("a sum that is not a number") from None


def _sum(one: ledger_pb2.BalanceSum) -> BalanceSum:
    currency, positive = to_value(Currency, one.currency), int(one.positive) if one.positive else None
    return BalanceSum(currency, int(one.balance), one.accounts, int(one.held or 0), int(one.incoming or 0), positive)


def encode_get_account(account: str, mode: ReadMode) -> bytes:
    return ledger_pb2.GetAccountRequest(
        account=bank_pb2.AccountId(id=account), read=encode_read_mode(mode)
    ).SerializeToString()


def decode_get_account(body: bytes) -> tuple[AccountRecord, LogIndex, int]:
    response = parse(ledger_pb2.GetAccountResponse, body)
    if not response.HasField("account"):
        raise ProtocolError("an answer without an account")
    return decode_account(response.account), LogIndex(response.index), response.age_ms


def encode_list_accounts(
    after: str,
    limit: int,
    system: bool,
    mode: ReadMode,
    at_index: int = 0,
    prefix: str = "",
    labels: str = "",
    at_ns: int = 0,
) -> bytes:
    return ledger_pb2.ListAccountsRequest(
        after=after,
        limit=limit,
        system=system,
        read=encode_read_mode(mode),
        at_index=at_index,
        prefix=prefix,
        labels=unpack_labels(labels),
        at_ns=at_ns,
    ).SerializeToString(deterministic=True)


def decode_list_accounts(body: bytes) -> tuple[AccountsPage, LogIndex, int]:
    response = parse(ledger_pb2.ListAccountsResponse, body)
    records = tuple(map(decode_account, response.accounts))
    page = AccountsPage(records, response.more, response.next_after, response.holds_index, None, response.provisional)
    return page, LogIndex(response.index), response.age_ms


def encode_list_transfers(query: ListTransfers, page_token: str, mode: ReadMode) -> bytes:
    page_token, suffix = split_suffix(page_token)
    return ledger_pb2.ListTransfersRequest(
        account=None if query.account is None else bank_pb2.AccountId(id=query.account),
        since_ns=query.since_ns,
        until_ns=query.until_ns,
        until_index=query.until_index,
        statuses=[bank_pb2.TransferStatus.Name(status) for status in query.statuses],
        text=query.text,
        kinds=query.kinds,
        reference=query.reference,
        value_date_min=query.value_date_min,
        value_date_max=query.value_date_max,
        caller=query.caller,
        newest_first=query.newest_first,
        limit=query.limit,
        page_token=page_token,
        page_token_suffix=suffix,
        with_suffix=True,
        read=encode_read_mode(mode),
    ).SerializeToString()


def decode_list_transfers(body: bytes) -> tuple[TransfersPage, str, LogIndex, int]:
    """The page, without its `next`, and the token for the next one."""
    response = parse(ledger_pb2.ListTransfersResponse, body)
    page = TransfersPage(
        records=tuple(map(decode_row, response.transfers)),
        next=None,
        balances=tuple(one.balance for one in response.transfers if one.HasField("balance")),
        balance=response.balance if response.HasField("balance") else None,
    )
    if len(page.balances) not in (0, len(page.records)):
        raise ProtocolError(f"{len(page.balances)} balances for {len(page.records)} transfers")
    return page, response.next_page_token, LogIndex(response.index), response.age_ms


def encode_list_changes(
    after: str, account: str | None, limit: int, wait_ms: int, mode: ReadMode, kinds: Iterable[str] = ()
) -> bytes:
    after, suffix = split_suffix(after)
    return ledger_pb2.ListChangesRequest(
        account=None if account is None else bank_pb2.AccountId(id=account),
        after=after,
        after_suffix=suffix,
        with_suffix=True,
        limit=limit,
        wait_ms=wait_ms,
        kinds=kinds,
        read=encode_read_mode(mode),
    ).SerializeToString()


def decode_list_changes(body: bytes) -> tuple[list[ReadChange], str, bool, LogIndex, int]:
    """The changes, the position behind them, and whether there are more."""
    response = parse(ledger_pb2.ListChangesResponse, body)
    changes = [_change(change) for change in response.changes]
    return changes, response.position, response.more, LogIndex(response.index), response.age_ms


def _change(change: ledger_pb2.Change) -> ReadChange:
    if change.HasField("opened"):
        return change.position, decode_account(change.opened), None
    if not change.HasField("transfer"):
        raise ProtocolError("a change of an unknown kind: this program is older than the node")
    transfer = change.transfer
    return change.position, decode_row(transfer), transfer.balance if transfer.HasField("balance") else None


# What operators ask


def encode_node_status() -> bytes:
    return cluster_pb2.GetNodeStatusRequest().SerializeToString()


def encode_members() -> bytes:
    return cluster_pb2.GetMembersRequest().SerializeToString()


def encode_digest(index: LogIndex = LogIndex(0)) -> bytes:
    """0 asks for the digest at the node's applied index."""
    return cluster_pb2.GetDigestRequest(index=index).SerializeToString()


def encode_transfer_leadership(target: NodeId | None = None) -> bytes:
    """None leaves the choice to the leader."""
    return cluster_pb2.TransferLeadershipRequest(target=target or "").SerializeToString()

"""Sound frames of every kind, and what their receivers do with a frame."""

import re
from functools import partial

import pytest

from bankd.client.core.cluster_calls import read_log
from bankd.core.ledger.queries import (
    AccountFound,
    AccountsPage,
    GetAccount,
    GetHold,
    GetRows,
    GetTransfer,
    HoldFound,
    HoldsPage,
    ListAccounts,
    ListChanges,
    ListHolds,
    ListTransfers,
    Position,
    ReadBlocks,
    ReadLog,
    RowsFound,
)
from bankd.core.raft.messages import (
    AppendRequest,
    AppendResponse,
    Entry,
    EntryType,
    HeartbeatRequest,
    HeartbeatResponse,
    ReadIndexRequest,
    ReadIndexResponse,
    TimeoutNow,
    VoteRequest,
    VoteResponse,
)
from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.errors import Code, ProtocolError, Refusal
from bankd.pb import bank_pb2, cluster_pb2, ledger_pb2
from bankd.status import DigestReport, LeadershipMoved, MemberStatus, NodeStatus, SnapshotPart, SnapshotTaken
from bankd.types import LINEARIZABLE, AtLeast, Bounded, Stale
from bankd.wire import client_codec
from bankd.wire.entries import decode_batch, encode_batch_head
from bankd.wire.frames import HEADER_BYTES, FrameDecoder, FrameKind, encode_frame
from bankd.wire.hello import Endpoint, Hello, PeerRole, decode_hello, encode_hello
from bankd.wire.methods import Method
from bankd.wire.operator_calls import (
    GetDigest,
    GetNodeStatus,
    ReadSnapshot,
    TransferLeadership,
    decode_node_status,
    decode_snapshot_part,
    decode_snapshot_taken,
)
from bankd.wire.page_token import encode_token
from bankd.wire.peers.raft_codec import decode_message, encode_message
from bankd.wire.refusal_codec import decode_refusal, encode_refusal
from bankd.wire.requests import Write, decode_request
from bankd.wire.responses import encode_response
from bankd.wire.snapshots.block_reads import decode_blocks_found, encode_blocks_found
from bankd.wire.transactions import transactions_request
from tests.storage.replica.shop import shop
from tests.wire.samples import EVERY_FIELD, OF_HOLDS

SENDER, TO = "n1", "n2"
TERM, INDEX = 5, 9

HISTORY = ListTransfers("alice", 1, 2, 3, (1, 2), "rent", newest_first=True)


def sound_requests():
    codec = client_codec
    rows = [f"t{row}" for row in range(40)]
    return {
        Method.CREATE_ACCOUNT: [codec.encode_create_account("alice", 500, "r1"), codec.encode_create_account("bob")],
        Method.TRANSFER: [
            bank_pb2.TransferRequest(
                to=bank_pb2.AccountId(id="bob"),
                amount=7,
                client_tx_id=bank_pb2.ClientTxId(id="t1"),
                **{"from": bank_pb2.AccountId(id="alice")},
            ).SerializeToString()
        ],
        Method.SUBMIT_TRANSFERS: [
            codec.encode_submit_transfers(["t1"], ["alice"], ["bob"], [7]),
            codec.encode_submit_transfers(rows, ["alice"] * 40, ["bob"] * 40, range(1, 41)),
        ],
        Method.GET_BALANCE: [codec.encode_get_balance("alice", LINEARIZABLE)],
        Method.GET_TRANSFER_STATUS: [codec.encode_read(GetTransfer("t1"), Bounded(500))],
        Method.GET_ACCOUNT: [codec.encode_read(GetAccount("@opening"), AtLeast(INDEX))],
        Method.LIST_ACCOUNTS: [codec.encode_read(ListAccounts("alice", 10, True), Stale())],
        Method.LIST_TRANSFERS: [
            codec.encode_list_transfers(HISTORY, Stale()),
            codec.encode_list_transfers(HISTORY, LINEARIZABLE, encode_token(HISTORY, Position(INDEX, 7, 3))),
        ],
        Method.LIST_CHANGES: [codec.encode_list_changes(ListChanges(None, "alice", 10), Stale(), "9_3", 500)],
        Method.SUBMIT_TRANSACTIONS: [
            transactions_request([one]).SerializeToString() for one in (EVERY_FIELD, OF_HOLDS)
        ],
        Method.GET_ROWS: [codec.encode_read(GetRows(("t", "t#1"), ("t#1",), ("h",)), Stale())],
        Method.GET_HOLD: [codec.encode_read(GetHold("h#1"), Stale())],
        Method.LIST_HOLDS: [codec.encode_read(ListHolds("alice", "h#1", 10), AtLeast(INDEX))],
        Method.GET_NODE_STATUS: [codec.encode_request(GetNodeStatus())],
        Method.GET_DIGEST: [codec.encode_request(GetDigest(INDEX))],
        Method.TRANSFER_LEADERSHIP: [codec.encode_request(TransferLeadership(TO))],
        Method.READ_LOG: [codec.encode_request(ReadLog(INDEX))],
        Method.READ_BLOCKS: [codec.encode_read(ReadBlocks(False, 700), AtLeast(INDEX))],
        Method.READ_SNAPSHOT: [codec.encode_request(ReadSnapshot(INDEX, TERM, 100))],
    }


def sound_responses():
    account = ledger_pb2.Account(account=bank_pb2.AccountId(id="alice"), balance=5, initial_balance=9, created_index=2)
    detail = ledger_pb2.TransferDetail(row=1, index=4, available=3, differs=["amount"])
    member = MemberStatus(TO, "host:1", True, INDEX, 3, 4, True)
    status = NodeStatus(
        "main", 7, SENDER, 8, "leader", TERM, TO, INDEX, INDEX, INDEX, bytes(16), 0, 1, 2, "0.1.0",
        3, 4, 5, (member, member),
    )  # fmt: skip
    record = ledger_pb2.Transfer(
        client_tx_id="t1", source="alice", target="bob", amount=7, status=1, index=9, balance=5
    )
    hold = ledger_pb2.Hold(id="t1", source="alice", target="bob", state="open", amount=7, held=7, expires_ns=9)
    use = {"limit": {"direction": "out", "period": "day", "amount": 5}, "amount": 4, "resets_ns": 9}
    record.MergeFrom(ledger_pb2.Transfer(exceeded=use, velocity={"limits": [use["limit"]]}))
    transfer = {"status": "COMMITTED_OK", "to": bank_pb2.AccountId(id="bob"), "amount": 7, "index": 9}
    return {
        Method.CREATE_ACCOUNT: bank_pb2.CreateAccountResponse(success=True, message="Account created", index=9),
        Method.SUBMIT_TRANSFERS: ledger_pb2.SubmitTransfersResponse(index=9, outcomes=b"\1\2\3", details=[detail]),
        Method.GET_BALANCE: bank_pb2.GetBalanceResponse(balance=0, index=9),
        Method.GET_TRANSFER_STATUS: bank_pb2.GetTransferStatusResponse(**transfer),
        Method.GET_ACCOUNT: ledger_pb2.GetAccountResponse(account=account, index=9),
        Method.LIST_ACCOUNTS: ledger_pb2.ListAccountsResponse(accounts=[account] * 3, more=True, index=9),
        Method.LIST_TRANSFERS: ledger_pb2.ListTransfersResponse(transfers=[record] * 3, next_page_token="x", balance=4),
        Method.LIST_CHANGES: ledger_pb2.ListChangesResponse(
            changes=[{"position": "9_1", "opened": account}, {"position": "9_2", "transfer": record}], position="9"
        ),
        Method.GET_ROWS: cluster_pb2.GetRowsResponse(rows=[record], holds=[{"record": hold, "rows": [record]}]),
        Method.GET_HOLD: ledger_pb2.GetHoldResponse(hold=hold, rows=[record] * 2, index=9),
        Method.LIST_HOLDS: ledger_pb2.ListHoldsResponse(holds=[hold] * 3, next_after="t1", index=9),
        Method.GET_NODE_STATUS: encode_response(Method.GET_NODE_STATUS, None, status),
        Method.GET_DIGEST: encode_response(Method.GET_DIGEST, None, DigestReport(INDEX, bytes(16), 0)),
        Method.TRANSFER_LEADERSHIP: encode_response(Method.TRANSFER_LEADERSHIP, None, LeadershipMoved(TO, TERM)),
        Method.TRIGGER_SNAPSHOT: encode_response(
            Method.TRIGGER_SNAPSHOT, None, SnapshotTaken(INDEX, TERM, 10**6, bytes(16), 15)
        ),
        Method.READ_LOG: encode_response(Method.READ_LOG, None, shop(3).ledger.read(ReadLog(0))),
        Method.READ_BLOCKS: encode_blocks_found(shop(3).ledger.read(ReadBlocks(False, 7))),
        Method.READ_SNAPSHOT: encode_response(
            Method.READ_SNAPSHOT, None, SnapshotPart(INDEX, TERM, 10**6, bytes(16), 100, b"d" * 200)
        ),
    }


RESPONSE_READERS = {
    Method.CREATE_ACCOUNT: client_codec.decode_create_account,
    Method.SUBMIT_TRANSFERS: lambda body: client_codec.decode_submit_transfers(body, 3),
    Method.GET_BALANCE: client_codec.decode_get_balance,
    Method.GET_TRANSFER_STATUS: lambda body: client_codec.decode_get_transfer_status(body, "t1"),
    Method.GET_ACCOUNT: partial(client_codec.decode_answer, AccountFound),
    Method.LIST_ACCOUNTS: partial(client_codec.decode_answer, AccountsPage),
    Method.LIST_TRANSFERS: client_codec.decode_list_transfers,
    Method.LIST_CHANGES: client_codec.decode_list_changes,
    Method.GET_ROWS: partial(client_codec.decode_answer, RowsFound),
    Method.GET_HOLD: partial(client_codec.decode_answer, HoldFound),
    Method.LIST_HOLDS: partial(client_codec.decode_answer, HoldsPage),
    Method.GET_NODE_STATUS: decode_node_status,
    Method.GET_DIGEST: lambda body: client_codec.decode_answer(DigestReport, body)[0],
    Method.TRANSFER_LEADERSHIP: lambda body: client_codec.decode_answer(LeadershipMoved, body)[0],
    Method.TRIGGER_SNAPSHOT: lambda body: decode_snapshot_taken(body, INDEX),
    Method.READ_LOG: read_log(0).decode,
    Method.READ_BLOCKS: lambda body: decode_blocks_found(body, False, 7),
    Method.READ_SNAPSHOT: lambda body: decode_snapshot_part(body, INDEX, TERM, 100),
}


def sound_messages():
    entries = tuple(Entry(10 + at, TERM, EntryType.COMMANDS, bytes([at]) * 50 * at) for at in range(4))
    return [
        AppendRequest(TO, SENDER, TERM, INDEX, 4, INDEX, entries),
        AppendRequest(TO, SENDER, TERM, INDEX, 4, INDEX, ()),
        AppendResponse(TO, SENDER, TERM, True, INDEX, 0, 0),
        VoteRequest(TO, SENDER, TERM, INDEX, 4, True, False),
        VoteResponse(TO, SENDER, TERM, True, False),
        HeartbeatRequest(TO, SENDER, TERM, INDEX, 300),
        HeartbeatResponse(TO, SENDER, TERM, 300),
        ReadIndexRequest(TO, SENDER, TERM, 2**40),
        ReadIndexResponse(TO, SENDER, TERM, 2**40, INDEX, False),
        TimeoutNow(TO, SENDER, TERM),
    ]


def sound_hello():
    """The body."""
    endpoints = tuple(Endpoint(f"n{at}", f"host{at}:7000") for at in range(5))
    hello = Hello(PeerRole.PEER, "main", 7, SENDER, 8, credentials=b"x" * 30, endpoints=endpoints)
    return encode_hello(hello)[HEADER_BYTES:]


def sound_frames():
    refusal = Refusal(Code.UNAVAILABLE, "NO_LEADER", "words", True, {"client_tx_id": "t1"}, 50, "n2", "host:1")
    frames = [
        *((FrameKind.REQUEST, method, body) for method, bodies in sound_requests().items() for body in bodies),
        *(
            (FrameKind.RESPONSE, method, body if isinstance(body, bytes) else body.SerializeToString())
            for method, body in sound_responses().items()
        ),
        *((FrameKind.ITEM, Method.RAFT, encode_message(message)) for message in sound_messages()),
        (FrameKind.ERROR, Method.NONE, encode_refusal(refusal)),
        (FrameKind.PING, Method.NONE, b"12345678"),
    ]
    hello = (FrameKind.HELLO, Method.NONE, sound_hello())
    return frames + [hello] * 4  # drawn often: it is read before the sender is known


FRAMES = sound_frames()


def read(frame):
    """Read a frame as its receiver does, and return what it was.

    Raises ProtocolError, HandshakeRefused: as its readers may.
    """
    match frame.kind:
        case FrameKind.REQUEST:
            request = decode_request(frame.method, frame.body)
            if isinstance(request, Write):
                log_says = decode_batch(encode_batch_head(1, CLUSTER_VERSION_NEWEST) + request.raw).commands
                assert log_says == [request.command], "the log and the request are read differently"
            return "refused" if isinstance(request, Refusal) else "request"
        case FrameKind.RESPONSE:
            reader = RESPONSE_READERS.get(frame.method)
            if reader is not None:
                reader(frame.body)
            return "response"
        case FrameKind.ITEM:
            decode_message(frame.body, sender=SENDER, to=TO)
            return "message"
        case FrameKind.HELLO:
            decode_hello(frame)
            return "hello"
        case FrameKind.ERROR:
            decode_refusal(frame.body)
            decode_hello(frame)
            raise AssertionError("an error passed for a Hello")
        case _:
            assert isinstance(frame.kind, FrameKind)
            return "bare"


def received(parts, frame_bytes_max):
    """Feed a decoder; return the frames, and what broke the stream."""
    decoder = FrameDecoder(frame_bytes_max)
    frames = []
    fed = 0
    for part in parts:
        fed += len(part)
        try:
            frames += decoder.feed(part)
        except ProtocolError as fault:
            with pytest.raises(ProtocolError, match=re.escape(str(fault))):
                decoder.feed(encode_frame(FrameKind.PING, 0, 0))  # there is no way back
            assert decoder.pending_bytes == 0
            return frames, str(fault)
        assert decoder.pending_bytes < frame_bytes_max
        assert sum(HEADER_BYTES + len(frame.body) for frame in frames) + decoder.pending_bytes == fed
    return frames, None

"""Requests as a node reads them: sound ones become calls, all others refusals that burn no id."""

import pytest
from hypothesis import assume, given, settings
from hypothesis import strategies as st

from bankd.core.ledger.commands import CreateAccount, SubmitTransfers
from bankd.core.ledger.queries import GetAccount, GetBalance, GetTransfer, ListAccounts
from bankd.core.versions import Versions
from bankd.errors import Code, Refusal
from bankd.pb import bank_pb2, ledger_pb2
from bankd.status import Newcomer
from bankd.types import BATCH_TRANSFERS_MAX, ID_BYTES_MAX, LINEARIZABLE
from bankd.wire import client_codec, requests
from bankd.wire.entries import decode_batch, encode_batch_head, wrap_command
from bankd.wire.frames import FRAME_BYTES_MAX, HEADER_BYTES, REQUEST_BYTES_MAX
from bankd.wire.methods import Method
from bankd.wire.operator_calls import (
    GetDigest,
    GetNodeStatus,
    ReadSnapshot,
    TransferLeadership,
    TriggerSnapshot,
    encode_change,
)
from bankd.wire.protobuf import varint
from bankd.wire.reads import Read
from bankd.wire.requests import Write, decode_request
from bankd.wire.schemas import UNKNOWN_BYTES_MAX
from tests.wire.strategies import ids, read_modes

A, B = "a" * 40, "b" * 40
LONGEST_ID = "é" * (ID_BYTES_MAX // 2)

customers = ids.filter(lambda account: not account.startswith("@"))


def refused(method, body):
    refusal = decode_request(method, body)
    assert isinstance(refusal, Refusal), f"{refusal} was let in"
    return refusal


def transfer(source, target, amount, tx_id, memo=""):
    return bank_pb2.TransferRequest(
        to=bank_pb2.AccountId(id=target),
        amount=amount,
        client_tx_id=bank_pb2.ClientTxId(id=tx_id),
        memo=memo,
        **{"from": bank_pb2.AccountId(id=source)},
    ).SerializeToString()


def added_at(address):
    return encode_change([Newcomer("n4", address)], (), is_dry=False)


@given(customers, st.integers(0, 2**63 - 1), st.none() | ids)
def test_account_opening_arrives_as_it_was_sent(account, balance, request_id):
    body = client_codec.encode_create_account(account, balance, request_id)
    command = CreateAccount(account, balance, request_id if request_id else None)
    assert decode_request(Method.CREATE_ACCOUNT, body) == Write(
        Method.CREATE_ACCOUNT, command, wrap_command(Method.CREATE_ACCOUNT, body)
    )


@pytest.mark.slow
@given(st.lists(st.tuples(ids, customers, customers, st.integers(1, 2**63 - 1)), min_size=1, max_size=5))
def test_batch_arrives_as_it_was_sent(rows):
    assume(all(source != target for _, source, target, _ in rows))
    tx_ids, sources, targets, amounts = map(list, zip(*rows, strict=True))
    body = client_codec.encode_submit_transfers(tx_ids, sources, targets, amounts)
    assert decode_request(Method.SUBMIT_TRANSFERS, body) == Write(
        Method.SUBMIT_TRANSFERS,
        SubmitTransfers(tx_ids, sources, targets, amounts),
        wrap_command(Method.SUBMIT_TRANSFERS, body),
    )


WITH_MEMO = [
    (Method.TRANSFER, transfer("a", "b", 30, "t1", "rent")),
    (Method.SUBMIT_TRANSFERS, client_codec.encode_submit_transfers(["t1"], ["a"], ["b"], [30], {"memo": ["rent"]})),
]


@pytest.mark.parametrize(("method", "body"), WITH_MEMO)
def test_memo_is_refused_until_the_cluster_has_the_version_that_brings_it(method, body):
    refusal = decode_request(method, body, Versions(1, 2))
    assert (refusal.code, refusal.reason) == (Code.FAILED_PRECONDITION, "CLUSTER_VERSION_TOO_LOW")
    assert "needs cluster version 2, and this cluster has version 1" in refusal.message
    assert "bankctl cluster upgrade" in refusal.message
    write = decode_request(method, body, Versions(2, 2))
    assert list(write.command.optional["memo"]) == ["rent"]


@pytest.mark.parametrize("texts", [{"reference": "inv-7"}, {"reverses": "t0"}])
def test_reference_and_reversal_are_refused_until_the_cluster_has_their_version(texts):
    single = bank_pb2.TransferRequest.FromString(transfer("a", "b", 30, "t1"))
    batch = ledger_pb2.SubmitTransfersRequest(client_tx_ids=["t1"], sources=["a"], targets=["b"], amounts=[30])
    for name, text in texts.items():
        setattr(single, name, text)
        getattr(batch, name.removesuffix("s") + "s").append(text)
    for method, request in ((Method.TRANSFER, single), (Method.SUBMIT_TRANSFERS, batch)):
        refusal = decode_request(method, request.SerializeToString(), Versions(3, 4))
        assert "needs cluster version 4, and this cluster has version 3" in refusal.message
        command = decode_request(method, request.SerializeToString(), Versions(4, 4)).command
        assert command.row(0) == ("t1", "a", "b", 30, texts)


@given(ids, read_modes)
def test_reads_arrive_with_their_mode(name, mode):
    balance = decode_request(Method.GET_BALANCE, client_codec.encode_get_balance(name, mode))
    account = decode_request(Method.GET_ACCOUNT, client_codec.encode_read(GetAccount(name), mode))
    status = decode_request(Method.GET_TRANSFER_STATUS, client_codec.encode_read(GetTransfer(name), mode))
    page = decode_request(Method.LIST_ACCOUNTS, client_codec.encode_read(ListAccounts(name, 7, True), mode))
    assert balance == Read(GetBalance(name), mode)
    assert account == Read(GetAccount(name), mode)
    assert status == Read(GetTransfer(name), mode)
    assert page == Read(ListAccounts(name, 7, True), mode)


def test_lease_read_over_grpc_arrives_as_a_linearizable_one():
    request = bank_pb2.GetBalanceRequest(account={"id": "a"}, read={"mode": bank_pb2.LEASE})
    assert decode_request(Method.GET_BALANCE, request.SerializeToString()) == Read(GetBalance("a"), LINEARIZABLE)


def test_page_has_a_hundred_accounts_unless_the_caller_says():
    assert decode_request(Method.LIST_ACCOUNTS, b"") == Read(ListAccounts("", 100, False), LINEARIZABLE)


@pytest.mark.parametrize(
    ("method", "body", "expected"),
    [
        (Method.GET_NODE_STATUS, client_codec.encode_request(GetNodeStatus()), GetNodeStatus()),
        (Method.GET_DIGEST, client_codec.encode_request(GetDigest(9)), GetDigest(9)),
        (Method.TRANSFER_LEADERSHIP, client_codec.encode_request(TransferLeadership("n2")), TransferLeadership("n2")),
        (Method.TRANSFER_LEADERSHIP, client_codec.encode_request(TransferLeadership(None)), TransferLeadership(None)),
        (Method.READ_SNAPSHOT, client_codec.encode_request(ReadSnapshot(7, 3, 100)), ReadSnapshot(7, 3, 100)),
        (Method.TRIGGER_SNAPSHOT, client_codec.encode_request(TriggerSnapshot(7)), TriggerSnapshot(7)),
    ],
)
def test_what_operators_ask_arrives(method, body, expected):
    assert decode_request(method, body) == expected


@pytest.mark.parametrize(
    ("method", "body", "reason"),
    [
        (Method.TRANSFER, transfer("a", "b", 0, "t"), "AMOUNT_NOT_POSITIVE"),  # K1
        (Method.TRANSFER, transfer("a", "b", -5, "t"), "AMOUNT_NOT_POSITIVE"),  # K1
        (Method.TRANSFER, transfer("a", "a", 5, "t"), "SAME_ACCOUNT"),  # K2
        (Method.TRANSFER, transfer("a", "b", 5, ""), "CLIENT_TX_ID_MISSING"),  # K4
        (Method.TRANSFER, transfer("", "b", 5, "t"), "ACCOUNT_ID_INVALID"),  # K5
        (Method.TRANSFER, transfer("a", "b\n", 5, "t"), "ACCOUNT_ID_INVALID"),  # K5
        (Method.TRANSFER, transfer("a", LONGEST_ID + "x", 5, "t"), "ACCOUNT_ID_INVALID"),  # K5
        (Method.TRANSFER, transfer("@opening", "b", 5, "t"), "SYSTEM_ACCOUNT"),  # K5
        (Method.TRANSFER, b"", "CLIENT_TX_ID_MISSING"),
        (Method.CREATE_ACCOUNT, client_codec.encode_create_account("a", -1), "NEGATIVE_INITIAL_BALANCE"),  # K6
        (Method.CREATE_ACCOUNT, client_codec.encode_create_account("@mine"), "SYSTEM_ACCOUNT"),  # K5
        (Method.CREATE_ACCOUNT, client_codec.encode_create_account("a", 0, ""), "REQUEST_ID_INVALID"),  # K5, K8
        (Method.SUBMIT_TRANSFERS, client_codec.encode_submit_transfers([], [], [], []), "BATCH_EMPTY"),
        (Method.SUBMIT_TRANSFERS, client_codec.encode_submit_transfers(["t"], ["a"], [], [1]), "COLUMNS_UNEQUAL"),
        (Method.GET_BALANCE, client_codec.encode_get_balance("", LINEARIZABLE), "ACCOUNT_ID_INVALID"),
        (Method.GET_ACCOUNT, client_codec.encode_read(GetAccount("a\x00"), LINEARIZABLE), "ACCOUNT_ID_INVALID"),
        (Method.GET_TRANSFER_STATUS, client_codec.encode_read(GetTransfer(""), LINEARIZABLE), "CLIENT_TX_ID_MISSING"),
        (
            Method.LIST_ACCOUNTS,
            client_codec.encode_read(ListAccounts("\x7f", 1, False), LINEARIZABLE),
            "ACCOUNT_ID_INVALID",
        ),
        (
            Method.LIST_ACCOUNTS,
            client_codec.encode_read(ListAccounts("", 1001, False), LINEARIZABLE),
            "LIMIT_OUT_OF_RANGE",
        ),
        (Method.CHANGE_MEMBERS, encode_change((), (), is_dry=False), "CHANGE_MALFORMED"),
        (Method.CHANGE_MEMBERS, added_at("foo"), "ADDRESS_MALFORMED"),
        (Method.CHANGE_MEMBERS, added_at("foo:bar"), "ADDRESS_MALFORMED"),
        (Method.CHANGE_MEMBERS, added_at("a\n:1"), "ADDRESS_MALFORMED"),
    ],
)
def test_what_the_request_alone_shows_wrong_is_refused(method, body, reason):
    refusal = refused(method, body)
    assert (refusal.code, refusal.reason, refusal.retryable) == (Code.INVALID_ARGUMENT, reason, False)


def test_read_mode_unknown_here_is_refused_and_not_guessed():
    newer = bank_pb2.ReadOptions(mode=77)
    body = bank_pb2.GetBalanceRequest(account=bank_pb2.AccountId(id="a"), read=newer).SerializeToString()
    assert refused(Method.GET_BALANCE, body).reason == "REQUEST_MALFORMED"


@pytest.mark.parametrize("method", [Method.NONE, Method.RAFT, 4711])
def test_method_that_is_no_call_is_refused(method):
    refusal = decode_request(method, b"")
    assert (refusal.code, refusal.reason) == (Code.UNIMPLEMENTED, "METHOD_UNKNOWN")


def test_batch_beyond_the_limit_is_refused_naming_the_limit():
    """K16."""
    rows = BATCH_TRANSFERS_MAX + 1
    body = client_codec.encode_submit_transfers(["t"] * rows, ["a"] * rows, ["b"] * rows, [1] * rows)
    refusal = refused(Method.SUBMIT_TRANSFERS, body)
    assert (refusal.reason, str(BATCH_TRANSFERS_MAX) in refusal.message) == ("BATCH_TOO_LARGE", True)


@pytest.mark.parametrize("column", ["client_tx_ids", "sources", "targets", "memos", "references", "reverses"])
def test_rows_are_counted_before_anything_looks_at_them(column):
    """Millions of empty texts are a few kilobytes, compressed."""
    body = ledger_pb2.SubmitTransfersRequest(**{column: [""] * 100_000}).SerializeToString()
    refusal = refused(Method.SUBMIT_TRANSFERS, body)
    assert (refusal.reason, "not 100000" in refusal.message) == ("BATCH_TOO_LARGE", True)


@pytest.mark.parametrize("text", ["", "x", "x" * 8])
def test_a_million_texts_are_refused_before_they_are_parsed(text, monkeypatch):
    """That takes a node a tenth of a second, and a caller a few kilobytes."""
    rows = min(1_000_000, 3_000_000 // (len(text) + 2))
    body = ledger_pb2.SubmitTransfersRequest(references=[text] * rows).SerializeToString()
    monkeypatch.delattr(requests, "parse_wrapped")
    assert refused(Method.SUBMIT_TRANSFERS, body).reason == "BATCH_TOO_LARGE"


def test_largest_batch_with_all_columns_and_short_texts_is_taken():
    columns = [[f"{kind}{row}" for row in range(BATCH_TRANSFERS_MAX)] for kind in "tabmro"]
    columns[3:] = (
        [31 << 56] * BATCH_TRANSFERS_MAX,
        dict(zip(("memo", "reference", "reverses"), columns[3:], strict=True)),
    )
    assert isinstance(decode_request(Method.SUBMIT_TRANSFERS, client_codec.encode_submit_transfers(*columns)), Write)


@pytest.mark.parametrize(
    ("method", "body"),
    [
        (Method.LIST_TRANSFERS, ledger_pb2.ListTransfersRequest(statuses=[1] * 100_000).SerializeToString()),
        (Method.CHANGE_MEMBERS, encode_change((), ("n1",) * 100_000, is_dry=False)),
        (Method.GET_BALANCE, client_codec.encode_get_balance("a" * 100_000, LINEARIZABLE)),
    ],
)
def test_only_a_batch_may_be_large(method, body):
    assert refused(method, body).reason == "REQUEST_TOO_LARGE"


def test_large_batch_with_memos_is_told_which_cluster_version_it_needs():
    rows = 1000
    columns = [f"t{row}" for row in range(rows)], ["a"] * rows, ["b"] * rows, [1] * rows, {"memo": ["x" * 200] * rows}
    body = client_codec.encode_submit_transfers(*columns)
    refusal = decode_request(Method.SUBMIT_TRANSFERS, body, Versions(1, 2))
    assert refusal.reason == "CLUSTER_VERSION_TOO_LOW"
    assert isinstance(decode_request(Method.SUBMIT_TRANSFERS, body, Versions(2, 2)), Write)


@pytest.mark.slow
def test_widest_batch_is_let_in_and_still_fits_in_a_frame():
    """K16: what the row limit allows, the byte limits must not refuse."""
    rows = BATCH_TRANSFERS_MAX
    other = "x" + LONGEST_ID[1:-1] + "yz"
    columns = [LONGEST_ID] * rows, [LONGEST_ID] * rows, [other] * rows, [2**63 - 1] * rows
    body = client_codec.encode_submit_transfers(*columns)
    assert isinstance(decode_request(Method.SUBMIT_TRANSFERS, body), Write)
    assert len(body) <= REQUEST_BYTES_MAX < FRAME_BYTES_MAX - HEADER_BYTES


def test_request_too_large_for_a_log_entry_is_refused_naming_the_limit():
    """K16: padding in fields unknown here would go to the log with the rest."""
    padding = b"\xf2\x06" + b"\x80\x80\xe0\x01" + bytes(REQUEST_BYTES_MAX)
    refusal = refused(Method.TRANSFER, transfer("a", "b", 1, "t") + padding)
    assert (refusal.code, refusal.reason) == (Code.INVALID_ARGUMENT, "REQUEST_TOO_LARGE")
    assert str(REQUEST_BYTES_MAX) in refusal.message


@pytest.mark.parametrize("noise", [b"\xff", b"a\xc3", b"\xc0\x80", b"\xed\xa0\x80", b"\xf4\x90\x80\x80"])
def test_text_that_is_no_utf8_is_refused(noise):
    """C07: cut short, overlong, a surrogate, beyond Unicode."""
    account_id = b"\x0a" + bytes((len(noise),)) + noise
    body = b"\x0a" + bytes((len(account_id),)) + account_id
    assert refused(Method.GET_BALANCE, body).reason == "REQUEST_MALFORMED"


# Writes: what is decoded here is applied by the leader, what the log holds by its followers (S3)

SENT = {
    Method.CREATE_ACCOUNT: client_codec.encode_create_account("a", 5, "r"),
    Method.TRANSFER: transfer("a", "b", 30, "t"),
    Method.SUBMIT_TRANSFERS: client_codec.encode_submit_transfers(["t", "u"], ["a", "b"], ["b", "a"], [1, 2]),
}
KNOWN = [bank_pb2.CreateAccountRequest, bank_pb2.TransferRequest, ledger_pb2.SubmitTransfersRequest]
KNOWN_MAX = max(max(message.DESCRIPTOR.fields_by_number) for message in KNOWN)
unknown_numbers = st.integers(KNOWN_MAX + 1, 2**29 - 1)
harmless = st.one_of(
    st.tuples(unknown_numbers, st.just(0), st.integers(0, 2**64 - 1).map(varint)),
    st.tuples(unknown_numbers, st.just(1), st.binary(min_size=8, max_size=8)),
    st.tuples(unknown_numbers, st.just(2), st.binary(max_size=40).map(lambda raw: varint(len(raw)) + raw)),
    st.tuples(unknown_numbers, st.just(5), st.binary(min_size=4, max_size=4)),
).map(lambda field: varint(field[0] << 3 | field[1]) + field[2])


def group(number, content, *, depth=1):
    """Groups within each other: a kind of field that no schema of ours has."""
    return varint(number << 3 | 3) * depth + content + varint(number << 3 | 4) * depth


groups = st.builds(group, unknown_numbers, st.just(b"") | harmless, depth=st.sampled_from([1, *range(90, 102)]))


def inside(fields):
    """Field 1 of a request holds an account; another one with the same number is merged into it."""
    return b"\x0a" + varint(len(fields)) + fields


@pytest.mark.seeds
@settings(max_examples=300)
@given(st.sampled_from([*SENT]), st.lists(harmless | groups | (harmless | groups).map(inside), max_size=4))
def test_what_is_let_in_is_what_every_node_will_read_in_the_log(method, fields):
    body = SENT[method] + b"".join(fields)
    write = decode_request(method, body)
    if isinstance(write, Refusal):
        return
    assert decode_batch(encode_batch_head(1) + write.raw).commands == [write.command]


@pytest.mark.parametrize("method", SENT)
@pytest.mark.parametrize("depth", [1, 60, *range(90, 102), 5000])
def test_write_that_holds_a_group_is_refused_however_shallow(method, depth):
    """Parsers count nesting from the outermost message, and give up at depths of their own."""
    assert refused(method, SENT[method] + group(15, b"", depth=depth)).reason == "REQUEST_MALFORMED"


@pytest.mark.parametrize(
    ("method", "place"),
    [
        (Method.TRANSFER, b"\x0a"),
        (Method.TRANSFER, b"\x12"),
        (Method.TRANSFER, b"\x22"),
        (Method.CREATE_ACCOUNT, b"\x0a"),
        (Method.CREATE_ACCOUNT, b"\x1a"),
    ],
)
def test_group_is_found_in_every_message_of_a_write(method, place):
    nested = group(15, b"")
    body = SENT[method] + place + varint(len(nested)) + nested
    assert refused(method, body).reason == "REQUEST_MALFORMED"


@pytest.mark.slow
@given(st.sampled_from([*SENT]), st.lists(harmless, max_size=5))
def test_other_fields_of_a_newer_client_reach_the_log_untouched(method, fields):
    body = SENT[method] + b"".join(fields)
    write = decode_request(method, body)
    assert write.raw == wrap_command(method, body)


@pytest.mark.parametrize("method", SENT)
def test_fields_unknown_here_have_a_bound(method):
    """Each is looked at, so a request full of the smallest would delay all others."""
    refusal = refused(method, SENT[method] + b"\x78\x00" * (UNKNOWN_BYTES_MAX // 2 + 1))
    assert (refusal.code, refusal.reason) == (Code.INVALID_ARGUMENT, "REQUEST_TOO_LARGE")
    assert str(UNKNOWN_BYTES_MAX) in refusal.message


@pytest.mark.parametrize("field", ["since_ns", "until_ns"])
@pytest.mark.parametrize(
    ("time_ns", "is_refused"),
    [
        pytest.param(1_790_000_000, True, id="seconds"),
        pytest.param(253_402_300_799, True, id="the year 9999 in seconds"),
        pytest.param(1_790_000_000_000, True, id="milliseconds"),
        pytest.param(1_790_000_000_000_000, True, id="microseconds"),
        pytest.param(1_790_000_000_000_000_000, False, id="nanoseconds"),
        pytest.param(0, False, id="none"),
        pytest.param(1, False, id="what clients send for a time before 1970"),
        pytest.param(5 * 3600 * 10**9, False, id="the beginning of 1970 in New York"),
    ],
)
def test_time_in_another_unit_than_nanoseconds_is_refused(field, time_ns, is_refused):  # K22
    body = ledger_pb2.ListTransfersRequest(**{field: time_ns}).SerializeToString()
    request = decode_request(Method.LIST_TRANSFERS, body)
    if is_refused:
        assert (request.reason, request.metadata) == ("TIME_NOT_NANOSECONDS", {"field": field})
    else:
        assert getattr(request.query, field) == time_ns

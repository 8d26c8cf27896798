"""The bodies of log entries: what clients encoded is what apply reads, and reading is total (K14)."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from bankd.core.ledger.commands import CreateAccount, SubmitTransfers, Unreadable
from bankd.core.raft.messages import Configuration
from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.errors import ProtocolError, UnknownEntryVersion
from bankd.pb import bank_pb2, entry_pb2, ledger_pb2
from bankd.wire.entries import (
    DecodedBatch,
    decode_batch,
    decode_configuration,
    encode_batch_head,
    encode_configuration,
    wrap_command,
)
from bankd.wire.methods import Method
from tests.wire.strategies import configurations, text, u64

NOW = 1_790_000_000_000_000_000
A, B = "a", "b"

CREATE = bank_pb2.CreateAccountRequest(
    account=bank_pb2.AccountId(id="a"), initial_balance=500, request_id=bank_pb2.ClientTxId(id="r1")
).SerializeToString()
TRANSFER = bank_pb2.TransferRequest(
    to=bank_pb2.AccountId(id="b"),
    amount=30,
    client_tx_id=bank_pb2.ClientTxId(id="t1"),
    **{"from": bank_pb2.AccountId(id="a")},
).SerializeToString()
SUBMIT = ledger_pb2.SubmitTransfersRequest(
    client_tx_ids=["t2", "t3"], sources=["a", "b"], targets=["b", "a"], amounts=[1, 2]
).SerializeToString()

SAMPLES = [
    (Method.CREATE_ACCOUNT, CREATE, CreateAccount(A, 500, "r1")),
    (Method.TRANSFER, TRANSFER, SubmitTransfers(("t1",), (A,), (B,), (30,))),
    (Method.SUBMIT_TRANSFERS, SUBMIT, SubmitTransfers(["t2", "t3"], [A, B], [B, A], [1, 2])),
]
UNKNOWN_FIELD = b"\xf2\x06\x05newer"  # field 110, a string: from a client newer than this program
POISON = b"\x0a\x02\x0a\xff"  # its account id ends in the middle


def batch(*wrapped, time_ns=NOW):
    return encode_batch_head(time_ns) + b"".join(wrapped)


@pytest.mark.slow
@given(st.lists(st.sampled_from(SAMPLES), max_size=20), u64)
def test_commands_come_back_in_order_with_the_leaders_stamp(samples, time):
    wrapped = [wrap_command(method, request) for method, request, _ in samples]
    decoded = decode_batch(batch(*wrapped, time_ns=time))
    assert decoded == DecodedBatch(time, [command for _, _, command in samples])


@given(st.integers(1, 2**64 - 1), st.integers(1, 300))
def test_head_is_what_the_published_schema_says(time, version):
    head = entry_pb2.CommandBatch(version=version, time_ns=time).SerializeToString()
    assert encode_batch_head(time, version) == head
    assert decode_batch(head, version_max=300) == DecodedBatch(time, [], version)


@pytest.mark.parametrize(("method", "request_body", "command"), SAMPLES)
def test_wrapped_command_is_what_the_published_schema_says(method, request_body, command):
    parsed = entry_pb2.CommandBatch.FromString(batch(wrap_command(method, request_body)))
    field = method.name.lower()
    assert (parsed.version, parsed.time_ns, len(parsed.commands)) == (1, NOW, 1)
    assert getattr(parsed.commands[0], field).SerializeToString() == request_body


def test_damaged_command_costs_only_itself():
    """K14, C10: the calls around it keep their places and their outcomes."""
    wrapped = [wrap_command(method, request) for method, request, _ in SAMPLES]
    wrapped.insert(1, wrap_command(Method.CREATE_ACCOUNT, POISON))
    commands = [command for _, _, command in SAMPLES]
    assert decode_batch(batch(*wrapped)) == DecodedBatch(NOW, [commands[0], Unreadable(), *commands[1:]])


def test_command_of_a_kind_unknown_here_is_unreadable():
    empty, newer = b"\x1a\x00", b"\x1a\x04\xf2\x06\x01x"
    assert decode_batch(batch(empty, newer)).commands == [Unreadable(), Unreadable()]


@pytest.mark.parametrize(
    ("method", "request_", "memo_field"),
    [(Method.TRANSFER, TRANSFER, b"\x2a\x04"), (Method.SUBMIT_TRANSFERS, SUBMIT, b"\x2a\x00\x2a\x04")],
)
def test_programs_of_version_1_and_this_one_read_the_same_in_an_entry_of_version_1(method, request_, memo_field):
    """Those programs ignore the field of the memo, also if it is no UTF-8.

    Clients of theirs may have put anything there.
    """
    without = decode_batch(encode_batch_head(NOW, 1) + wrap_command(method, request_)).commands
    for memo in (b"rent", b"\xff\xff\xff\xff"):
        wrapped = wrap_command(method, request_ + memo_field + memo)
        assert decode_batch(encode_batch_head(NOW, 1) + wrapped).commands == without
    [command] = decode_batch(encode_batch_head(NOW, 2) + wrap_command(method, request_ + memo_field + b"rent")).commands
    assert [*command.optional["memo"]][-1] == "rent"


@pytest.mark.parametrize("version", [0, CLUSTER_VERSION_NEWEST + 1, 2**32 - 1])
@pytest.mark.parametrize("rest", [b"", wrap_command(Method.CREATE_ACCOUNT, POISON)])
def test_batch_of_an_unknown_version_stops_the_node_and_is_never_skipped(version, rest):
    body = entry_pb2.CommandBatch(version=version, time_ns=NOW).SerializeToString() + rest
    with pytest.raises(UnknownEntryVersion, match=str(version)):
        decode_batch(body)


@pytest.mark.slow
@settings(max_examples=300)
@given(st.binary(max_size=80), st.booleans())
def test_reading_a_body_is_total_but_for_the_version(noise, after_a_head):
    body = batch(noise) if after_a_head else noise
    try:
        decoded = decode_batch(body)
    except UnknownEntryVersion:
        return
    assert decode_batch(body) == decoded, "two readings differ"


@pytest.mark.slow
@given(text, st.integers(-(2**63), 2**63 - 1))
def test_what_no_leader_lets_in_is_still_read(account, amount):
    """Judging is the ledger's; the codec lets any shape through."""
    request = bank_pb2.CreateAccountRequest(account=bank_pb2.AccountId(id=account), initial_balance=amount)
    decoded = decode_batch(batch(wrap_command(Method.CREATE_ACCOUNT, request.SerializeToString())))
    assert decoded.commands == [CreateAccount(account, amount)]


@given(configurations)
def test_configuration_comes_back_as_it_was(configuration):
    members = configuration.voters | configuration.voters_outgoing | configuration.learners
    addresses = {name: f"{name}:7401" for name in members}
    assert decode_configuration(encode_configuration(configuration, addresses)) == (configuration, addresses)


def test_configuration_has_one_encoding():
    """Sets have no order; bytes do, and they are the same on every node."""
    names = [f"n{number}" for number in range(9)]
    encodings = {encode_configuration(Configuration(frozenset(order)), {}) for order in (names, names[::-1])}
    assert len(encodings) == 1


@pytest.mark.parametrize(
    "body",
    [
        b"\xff",
        b"",
        entry_pb2.Configuration(learners=[entry_pb2.Member(node_id="n1")]).SerializeToString(),
        entry_pb2.Configuration(voters=[entry_pb2.Member(address="host:1")]).SerializeToString(),
    ],
)
def test_what_is_no_configuration_is_a_protocol_error(body):
    with pytest.raises(ProtocolError):
        decode_configuration(body)

"""No byte of one call becomes part of another, whatever the requests of a bundle contain."""

from itertools import pairwise

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from bankd.core.ledger.commands import SubmitTransfers
from bankd.core.versions import CLUSTER_VERSION_NEWEST, TRANSACTIONS_SINCE, Versions
from bankd.errors import Refusal
from bankd.pb import bank_pb2, ledger_pb2
from bankd.wire.bundles import BUNDLED_BYTES_MAX, join_items, read_item
from bankd.wire.methods import Method
from bankd.wire.protobuf import varint
from bankd.wire.requests import decode_request

TRANSFERS, TRANSACTIONS = Method.SUBMIT_TRANSFERS, Method.SUBMIT_TRANSACTIONS


def field(number, content):
    return varint(number << 3 | 2) + varint(len(content)) + content


def row(tx_id=b"t", amounts=b"\5", **optional):
    numbers = {"memo": 5, "reference": 6, "reverses": 7, "currency": 8}
    texts = [field(numbers[name], text) for name, text in optional.items()]
    return [field(1, tx_id), field(2, b"from " + tx_id), field(3, b"to " + tx_id), field(4, amounts), *texts]


def transaction(tx_id, legs=1, **notes):
    leg = {"transfer": {"source": f"from {tx_id}", "target": f"to {tx_id}", "amount": len(tx_id)}}
    return field(1, ledger_pb2.Transaction(tx_id=tx_id, legs=[leg] * legs, **notes).SerializeToString())


def rows_of(method, body, versions):
    """Return what the ledger would get, one item for each transfer or transaction, or None for a refusal."""
    write = decode_request(method, body, versions)
    if isinstance(write, Refusal):
        return None
    if isinstance(write.command, SubmitTransfers):
        return [write.command.row(number) for number in range(len(write.command))]
    return list(write.command.transactions)


def check_bundles(method, bodies, version=CLUSTER_VERSION_NEWEST):
    """Join what can be joined, and compare each bundle with its calls. Return how many calls were in valid bundles."""
    versions, bundles, joined = Versions(version, CLUSTER_VERSION_NEWEST), {}, 0
    for body in bodies:
        if (found := read_item(method, body)) is not None:
            bundles.setdefault(found[0], []).append((body, found[1]))
    for calls in bundles.values():
        alone = [rows_of(method, body, versions) for body, _ in calls]
        together = rows_of(*join_items(method, [item for _, item in calls]), versions)
        if together is None:
            assert None in alone, "valid calls were refused together"
        else:
            assert [[one] for one in together] == alone
            joined += len(calls) if len(calls) > 1 else 0
    return joined


def joined(fields):
    return b"".join(fields)


@pytest.mark.parametrize(
    ("first", "second"),
    [
        pytest.param(row(amounts=b"\1\2"), row(b"u", amounts=b""), id="two amounts and none"),
        pytest.param(row(amounts=b"\x81"), row(b"u", amounts=b"\1"), id="half an amount"),
        pytest.param([*row(), b"\x20\x07"], row(b"u")[:3], id="an amount that is not packed"),
        pytest.param([*row(), field(2, b"rich")], [row(b"u")[0], *row(b"u")[2:]], id="two sources and none"),
        pytest.param([*row(memo=b"a"), field(5, b"b")], row(b"u"), id="two memos and none"),
        pytest.param([*row(), b"\x2a\x15"], row(b"u"), id="a memo that swallows the next call"),
        pytest.param([*row(), b"\x2a"], row(b"u"), id="a tag without a length"),
        pytest.param([*row(), b"\x2a\x95"], row(b"u"), id="half a length"),
        pytest.param([*row(), b"\x7b"], [*row(b"u"), b"\x7c"], id="a group around the next call"),
        pytest.param([*row(), field(15, b"new")], row(b"u"), id="an unknown field"),
        pytest.param([*row(), *row(b"v")], row(b"u"), id="two rows"),
        pytest.param(row(memo=b"m" * BUNDLED_BYTES_MAX), row(b"u"), id="too long"),
        pytest.param([], row(b"u"), id="nothing"),
    ],
)
def test_request_that_could_change_the_next_one_goes_alone(first, second):
    assert read_item(TRANSFERS, joined(first)) is None
    assert check_bundles(TRANSFERS, [joined(first), joined(second)]) == 0


def test_calls_are_joined_only_with_those_that_have_the_same_columns():
    kinds = [{}, {"memo": b"m" * 200}, {"reference": b"r"}, {"memo": b"", "currency": b"EUR"}]
    bodies = [joined(row(b"%d" % number, varint(2**number), **kinds[number % 4])) for number in range(60)]
    assert len({read_item(TRANSFERS, body)[0] for body in bodies}) == len(kinds)
    assert check_bundles(TRANSFERS, bodies) == len(bodies)


def transfer(tx_id):
    sides = {"from": {"id": f"from {tx_id}"}, "to": {"id": f"to {tx_id}"}}
    return bank_pb2.TransferRequest(client_tx_id={"id": tx_id}, amount=300, memo="m", **sides).SerializeToString()


VALID = {
    TRANSFERS: lambda tx_id: joined(row(tx_id.encode(), varint(300), memo=b"m")),
    TRANSACTIONS: lambda tx_id: transaction(tx_id, legs=2, memo="m"),
    Method.TRANSFER: transfer,
}


@pytest.mark.slow
@pytest.mark.parametrize("method", VALID)
def test_no_cut_and_no_changed_byte_of_a_request_reaches_its_neighbours(method):
    before, body, after = map(VALID[method], ("a", "b", "c"))
    damaged = [body[:at] for at in range(len(body))] + [body[at:] for at in range(len(body))]
    damaged += [body[:at] + bytes([byte]) + body[at + 1 :] for at in range(len(body)) for byte in range(256)]
    counts = {check_bundles(method, [before, one, after]) for one in damaged}
    assert counts == {0, 2, 3}, "some must spoil the bundle, some go alone, and some stay valid"


# Pieces of requests: whole fields of all columns and wire types, with lengths that are right, wrong, or padded.
CONTENTS = st.sampled_from(
    [b"", b"a", b"b", b"EUR", b"\1\2", b"\x81", b"\x81\1", b"\xff", b"m" * 130, transaction("t")[2:]]
)
TAGS = st.builds(lambda number, wire_type: varint(number << 3 | wire_type), st.integers(1, 17), st.integers(0, 5))
PIECES = st.one_of(
    st.builds(field, st.integers(1, 9), CONTENTS),
    st.builds(lambda tag, length, content: tag + varint(length) + content, TAGS, st.integers(0, 140), CONTENTS),
    st.builds(lambda tag, zeros: tag + b"\x81" + b"\x80" * zeros + b"\0a", TAGS, st.integers(0, 2)),
    st.binary(max_size=3),
)


@st.composite
def edited(draw, valid):
    """A valid list of fields, in which a few are added, replaced or removed."""
    fields = draw(valid)
    for _ in range(draw(st.integers(0, 2))):
        at = draw(st.integers(0, len(fields)))
        fields[at : at + draw(st.integers(0, 1))] = draw(st.lists(PIECES, max_size=1))
    return joined(fields)


IDS = st.sampled_from(["t", "u", "vv"])
AMOUNTS = st.sampled_from([b"\1", b"\7", b"\x81\1", b"", b"\1\2", b"\x81"])
ROWS = st.builds(
    lambda tx_id, amounts, optional: row(tx_id.encode(), amounts, **optional),
    IDS,
    AMOUNTS,
    st.sampled_from([{}, {"memo": b""}, {"memo": b"m"}, {"reference": b"r"}]),
)
LEGS = st.sampled_from(
    [
        {"transfer": {"source": "a", "target": "b", "amount": 1}},
        {"transfer": {"source": "c", "target": "d", "amount": 2, "currency": "EUR"}, "memo": "own"},
        {"transfer": {"source": "e", "amount": 3}},
        {"hold": {"source": "f", "target": "g", "amount": 4}},
        {"capture": {"source": "f", "target": "g", "hold": "h", "rest": True}},
        {"capture": {"source": "i", "target": "j", "hold": "k", "amount": 5}},
        {"open": {"account": "l"}},
    ]
).map(lambda leg: field(2, ledger_pb2.Leg(**leg).SerializeToString()))
INSIDE = st.builds(lambda tx_id, legs: [field(1, tx_id.encode()), *legs], IDS, st.lists(LEGS, min_size=1, max_size=3))
REQUESTS = {TRANSFERS: edited(ROWS), TRANSACTIONS: edited(edited(INSIDE).map(lambda inside: [field(1, inside)]))}


@pytest.mark.slow
@pytest.mark.parametrize("method", REQUESTS)
@settings(max_examples=300)
@given(data=st.data(), version=st.just(CLUSTER_VERSION_NEWEST) | st.integers(TRANSACTIONS_SINCE, 9))
def test_bundle_is_valid_exactly_if_each_call_is_and_then_has_their_rows(method, data, version):
    bodies = data.draw(st.lists(REQUESTS[method], min_size=4, max_size=10))
    check_bundles(method, bodies, version)
    for pair in pairwise(bodies):  # One invalid call hides what its bundle would have done.
        check_bundles(method, pair, version)

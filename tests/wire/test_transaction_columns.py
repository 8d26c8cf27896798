"""A request gives the same transactions whether it is read in columns or message by message, whatever its bytes."""

from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bankd.core.ledger.commands import SubmitTransactions
from bankd.core.ledger.leg_validation import check_together, transactions_well_formed, validate_transaction
from bankd.core.versions import CLUSTER_VERSION_NEWEST, HOLDS_SINCE, TRANSACTIONS_SINCE
from bankd.pb import ledger_pb2 as pb
from bankd.wire.entries import parse_wrapped, wrap_command
from bankd.wire.methods import Method
from bankd.wire.protobuf import bytes_field, bytes_tag
from bankd.wire.transactions import decode_transaction
from bankd.wire.transactions.columns import _merged_columns, decode_transactions

EXTRAS = {
    "transfer": [{"currency": "EUR"}, {"up_to": True}, {"continues": True}, {"reverses": "t1"}],
    "hold": [{"expires_in_ms": 0}, {"expires_in_ms": 5}, {"never_expires": True}],
    "capture": [{"keep_open": True}, {"rest": True}, {"force": True}],
    "release": [{"currency": "JPY"}, {"rest": True}],
}
NOTES = [{"memo": "é" * 200}, {"reference": "r"}, {"value_date": "2026-11-30"}]
UNKNOWN = bytes_field(bytes_tag(99), b"later")


def draw_request(random, transactions_max=5):
    """Return a request as no generated class writes it: with fields that come twice, and with unknown ones."""
    fault_share, lacking = random.choice([0, 0, 0.05]), random.choice(["", "", "amount", "hold", "source"])

    def seldom(choices, usual, share=0.2):
        return random.choice(choices) if random.random() < share else usual

    def leg():
        kind = random.choice([*EXTRAS])
        fields = {"source": f"s{random.random()}", "target": f"t{random.random()}", "amount": random.randint(-3, 999)}
        fields |= {"hold": f"h{random.random()}"} if kind in ("capture", "release") else {}
        fields.pop(seldom([*fields], lacking if kind == "capture" else "", fault_share), None)
        body = pb.Leg(**{kind: fields | seldom(EXTRAS[kind], {})}, **seldom(NOTES, {})).SerializeToString()
        again = [pb.Leg(**{one: {"source": "again"}}).SerializeToString() for one in (kind, "hold")]
        body = seldom([b"", pb.Leg(open={"account": "new"}).SerializeToString()], body, fault_share)
        return bytes_field(bytes_tag(pb.Transaction.LEGS_FIELD_NUMBER), body + seldom([*again, UNKNOWN], b"", 0.04))

    def transaction():
        tx_id, notes = seldom([""], f"id{random.random()}", fault_share), seldom([*NOTES, {"labels": {"k": "v"}}], {})
        legs = b"".join([leg() for _ in range(random.choice([0, 1, 1, 2, 3]))])
        again = seldom([pb.Transaction(tx_id="again").SerializeToString(), UNKNOWN], b"")
        return bytes_field(bytes_tag(1), legs + pb.Transaction(tx_id=tx_id, **notes).SerializeToString() + again)

    return b"".join([transaction() for _ in range(random.randint(1, transactions_max))])


@pytest.mark.slow
@pytest.mark.parametrize("version", [TRANSACTIONS_SINCE, HOLDS_SINCE, CLUSTER_VERSION_NEWEST])
def test_columns_have_the_transactions_that_the_messages_have(version):
    random, merged = Random(version), 0
    for _ in range(500):
        request = parse_wrapped(wrap_command(Method.SUBMIT_TRANSACTIONS, draw_request(random)), version)
        expected = list(map(decode_transaction, request.submit_transactions.transactions))
        if (columns := _merged_columns(request.submit_transactions)) is not None:
            merged += 1
            assert SubmitTransactions(columns) == SubmitTransactions(expected)
            assert columns.row_ids == [id_ for one in expected for id_ in one.row_ids]
    assert 10 < merged < 480


LABEL_TEXTS = st.sampled_from(["", "a", "b", "%s", "\x1e", "\x1f"])


@pytest.mark.slow
@given(st.lists(st.dictionaries(LABEL_TEXTS, LABEL_TEXTS, max_size=2), min_size=1, max_size=3), st.booleans())
def test_labels_in_columns_stay_with_their_transactions_even_if_they_are_invalid(labels, have_same_keys):
    if have_same_keys:
        labels = [{key: one.get(key, "v") for key in labels[0]} for one in labels]
    leg = {"transfer": {"source": "a", "target": "b", "amount": 1}}
    request = pb.SubmitTransactionsRequest(
        transactions=[{"tx_id": "t", "legs": [leg], "labels": one} for one in labels]
    )
    assert _merged_columns(request) == list(map(decode_transaction, request.transactions))


@pytest.mark.slow
@given(st.lists(st.randoms(use_true_random=True), min_size=2, max_size=3))
def test_single_transactions_of_one_entry_are_read_and_judged_as_each_would_be_alone(randoms):
    requests = [pb.SubmitTransactionsRequest.FromString(draw_request(random, 1)) for random in randoms]
    expected = [decode_transaction(request.transactions[0]) for request in requests]
    commands = list(map(decode_transactions, requests))
    assert [command.transactions[0] for command in commands] == expected
    check_together(commands)
    for _ in range(2):
        assert [*map(transactions_well_formed, commands)] == [not validate_transaction(one) for one in expected]

"""Bulk calls work column by column, from the arguments to the results. They must give what single rows give."""

from datetime import date
from random import Random
from uuid import UUID

import attrs
import pytest

from bankd import NO_FLOOR, TransactionRequest, TransferRequest, legs
from bankd.client.core import calls, transactions
from bankd.client.core.transaction_outcomes import one_result
from bankd.client.core.transactions import FastTransaction, transaction_row
from bankd.core.columns import NOTES
from bankd.core.labels import pack_labels
from bankd.core.ledger.commands import SubmitTransactions
from bankd.core.ledger.queries import GetTransfer
from bankd.errors import InvalidArgument
from bankd.pb import ledger_pb2 as pb
from bankd.wire.requests import decode_request
from bankd.wire.responses import encode_response
from bankd.wire.transactions import decode_transaction, transactions_request
from tests.core.ledger.bank import Bank

OPENING = [
    legs.currency("JPY", exponent=0),
    *[legs.open(name, floor=NO_FLOOR) for name in ("a", "éééé", "é" * 64)],
    *[legs.open(name, floor=NO_FLOOR, currency="JPY") for name in ("yen", "yen2")],
    legs.open("poor"),
    legs.close_period("1970-01-01"),
]
LONGEST_LABEL = {"k" * 200: "é" * 156}


def no_ids(count):
    assert count == 0
    return []


def new_bank(*, uses_fast_path):
    bank = Bank()
    bank.ledger.uses_fast_path = uses_fast_path
    [done] = bank.ledger.apply(
        1, 10**18, [SubmitTransactions([row_of(TransactionRequest(OPENING, "opening")).transaction])]
    )
    assert done.outcomes[0].reason == "OK"
    return bank


def row_of(request):
    return transaction_row(*attrs.astuple(request, recurse=False))


def apply(bank, command):
    index = bank.ledger.applied_index + 1
    return bank.ledger.apply(index, 10**18 + index, [command])[0]


def send(bank, call):
    write = decode_request(call.method, call.body)
    return call.decode(encode_response(call.method, write, apply(bank, write.command)))


def send_row_by_row(bank, requests):
    """Use protobuf's classes, no columns, and no fast path."""
    sent = [row_of(request).transaction for request in requests]
    messages = pb.SubmitTransactionsRequest.FromString(transactions_request(sent).SerializeToString()).transactions
    done = apply(bank, SubmitTransactions(list(map(decode_transaction, messages))))
    exponents = {currency.code: currency.exponent for currency in done.currencies}
    return [one_result(one, outcome, exponents) for one, outcome in zip(sent, done.outcomes, strict=True)]


def all_fields(result):
    """Equality of results ignores some fields."""
    fields = attrs.asdict(result, recurse=False)
    fields["error"] = result.error and (type(result.error), result.error.refusal)
    if isinstance(result.legs, tuple):
        fields["legs"] = list(map(all_fields, result.legs))
    return type(result), {name: (type(value), value) for name, value in fields.items()}


class Drawing:
    """Draws the rows of one call. A note is on all of them, on some, or on none."""

    def __init__(self, random, number):
        self.random, self.number = random, number
        self.shares = {name: random.choice([0, 0, 0.5, 1]) for name in ("memo", "reference", "value_date", "labels")}
        self.keys = random.choice([["order"], ["z", "order"]])

    def seldom(self, usual, *others):
        return self.random.choice(others) if self.random.random() < 0.08 else usual

    def notes(self):
        labels = {key: self.random.choice(["7", "ü=%s", UUID(int=self.random.getrandbits(99))]) for key in self.keys}
        values = {
            "memo": self.seldom("rent", "é" * 128),
            "reference": f"ch_{self.random.random()}",
            "value_date": self.seldom(date(2026, 11, 30), "2026-12-01", "1970-01-01"),
            "labels": self.seldom(labels, {"other": "x"}, LONGEST_LABEL),
        }
        return {name: value for name, value in values.items() if self.random.random() < self.shares[name]}

    def payment(self):
        accounts = self.seldom(("a", "é" * 64), ("poor", "a"), ("a", "unknown"), ("yen", "yen2"))
        return (*accounts, self.seldom(5, 128, 2**40)), {"currency": "JPY"} if accounts[0] == "yen" else {}

    def leg(self):
        fields, currency = self.payment()
        of_leg = self.seldom({}, {"memo": "own"}, {"value_date": "2027-01-01"}, {"up_to": True})
        return self.seldom(legs.transfer, legs.hold)(*fields, **currency, **of_leg)

    def tx_id(self, row):
        return self.seldom(f"t{self.number}-{row}", f"t{self.number - 1}-{row}", f"{self.number}-{row}".ljust(123, "x"))


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_transactions_in_columns_have_the_results_and_the_digest_of_single_ones(seed):
    random, bank, model = Random(seed), new_bank(uses_fast_path=True), new_bank(uses_fast_path=False)
    requests = []
    for number in range(40):
        draw, counts = Drawing(random, number), random.choice([[1], [3], [1, 2]])
        requests = requests[: random.choice([0, 2])] + [
            TransactionRequest([draw.leg() for _ in range(random.choice(counts))], draw.tx_id(row), **draw.notes())
            for row in range(random.randint(1, 12))
        ]
        [batch] = transactions.batches(requests, 1000, no_ids)
        assert batch.body == b"".join(row_of(request).body for request in requests)
        assert [*map(all_fields, send(bank, batch.call()))] == [*map(all_fields, send_row_by_row(model, requests))]
        assert bank.ledger.digest == model.ledger.digest


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_transfers_with_notes_have_the_results_and_the_digest_of_transactions_of_one_leg(seed):
    random, bank, model = Random(seed), new_bank(uses_fast_path=True), new_bank(uses_fast_path=False)
    requests = []
    for number in range(40):
        draw = Drawing(random, number)
        requests = [
            *requests[: random.choice([0, 2])],
            TransferRequest("a", "poor", 1, f"l{number}", labels={"k": "v"}),
        ]
        for row in range(random.randint(1, 12)):
            fields, currency = draw.payment()
            reverses = draw.seldom({}, {"reverses": f"l{number}"})
            requests.append(TransferRequest(*fields, draw.tx_id(row), **currency, **reverses, **draw.notes()))
        as_transactions = [
            TransactionRequest(
                [legs.transfer(one.source, one.target, one.amount, currency=one.currency, reverses=one.reverses)],
                *(one.tx_id, one.memo, one.reference, one.value_date, one.labels),
            )
            for one in requests
        ]
        [batch] = calls.batches(requests, 1000, no_ids)
        expected = [result.legs[0] for result in send_row_by_row(model, as_transactions)]
        assert [*map(all_fields, send(bank, batch.call()))] == [*map(all_fields, expected)]
        assert bank.ledger.digest == model.ledger.digest


def test_a_row_records_the_memo_of_its_leg_or_else_that_of_its_transaction():
    bank, own, plain = (
        new_bank(uses_fast_path=True),
        legs.transfer("a", "poor", 1, memo="own"),
        legs.transfer("a", "poor", 1),
    )
    requests = [TransactionRequest([own], "t1"), TransactionRequest([plain, own], "t2", "common")]
    [batch] = transactions.batches([*requests[::-1], TransactionRequest([plain], "t3", "last")], 9, no_ids)
    send(bank, batch.call())
    memos = [bank.ledger.read(GetTransfer(id_)).record.optional["memo"] for id_ in ("t2#1", "t2#2", "t1", "t3")]
    assert memos == ["common", "own", "own", "last"]


@pytest.mark.parametrize("seed", range(2))
def test_a_transaction_of_the_blocking_client_has_the_result_of_any_other(seed):
    random, bank, model = Random(seed), new_bank(uses_fast_path=True), new_bank(uses_fast_path=False)
    accepted = 0
    for number in range(60):
        draw = Drawing(random, number)
        payments = [draw.payment() for _ in range(random.randint(1, 2))]
        parts = tuple(legs.transfer(fields[0], fields[1][:4], 5, **currency) for fields, currency in payments)
        request = TransactionRequest(parts, draw.tx_id(0), **draw.notes())
        sent = row_of(request).transaction
        if call := FastTransaction(sent.tx_id, parts, *[sent.values.get(name, "") for name in NOTES]).call():
            assert [*map(all_fields, send(bank, call))] == [*map(all_fields, send_row_by_row(model, [request]))]
            accepted += 1
    assert accepted > 40


@pytest.mark.parametrize(
    ("notes", "error", "words"),
    [
        ({"labels": {"k": ""}}, InvalidArgument, "a label needs a value"),
        ({"labels": {"a": "", "k": "v"}}, InvalidArgument, "a label needs a value"),
        ({"labels": {"k=": "v"}}, InvalidArgument, "labels must be"),
        ({"labels": {"k": "v\0"}}, InvalidArgument, "labels must be"),
        ({"labels": {"k": "v\x1el\x1fw"}}, InvalidArgument, "labels must be"),
        ({"labels": {"k": "é" * 256}}, InvalidArgument, "labels must be"),
        ({"labels": {"k": 7}}, TypeError, "label 'k' must be str"),
        ({"value_date": "2026-02-30"}, InvalidArgument, "value_date '2026-02-30' must be a day"),
        ({"value_date": 20261130}, TypeError, "value_date must be a date"),
        ({"memo": 7}, TypeError, "memo must be str"),
    ],
)
def test_an_invalid_note_is_named_with_its_row_before_anything_is_sent(notes, error, words):
    of_rows = [{"labels": {"k": "v"}}] * 4 + [notes]
    if error is InvalidArgument:
        texts = notes.get("value_date", ""), pack_labels(notes.get("labels", {}))
        assert FastTransaction("t", (legs.transfer("a", "b", 1),), "", "", *texts).call() is None
    with pytest.raises(error, match=f"^row 4: {words}"):
        calls.batches([TransferRequest("a", "b", 1, "t", **one) for one in of_rows], 3, no_ids)
    with pytest.raises(error, match=f"^row 4: {words}"):
        transactions.batches(
            [TransactionRequest([legs.transfer("a", "b", 1)], "t", **one) for one in of_rows], 3, no_ids
        )


def test_a_generator_may_change_the_legs_and_labels_that_it_has_yielded():
    def requests(make):
        parts, labels = [legs.transfer("a", "poor", 1, memo="0")], {}
        for number in range(1, 4):
            parts[0].amount, parts[0].values["memo"], labels["order"] = number, str(number), str(number)
            yield make(parts, labels, number)

    bank = new_bank(uses_fast_path=True)
    [first] = transactions.batches(
        requests(lambda parts, labels, n: TransactionRequest(parts, f"s{n}", labels=labels)), 9, no_ids
    )
    [second] = calls.batches(
        requests(lambda _, labels, n: TransferRequest("a", "poor", n, f"t{n}", labels=labels)), 9, no_ids
    )
    rows = [one.legs[0] for one in send(bank, first.call())] + send(bank, second.call())
    assert [(row.amount, row.labels["order"]) for row in rows] == [(1, "1"), (2, "2"), (3, "3")] * 2
    assert [row.memo for row in rows[:3]] == ["1", "2", "3"]


def test_transfers_with_notes_are_cut_into_requests_that_a_node_takes():
    requests = [TransferRequest("a", "b", 1, f"t{row}", value_date="2026-11-30") for row in range(2001)]
    assert [len(batch.command) for batch in calls.batches(requests, 8192, no_ids)] == [1000, 1000, 1]

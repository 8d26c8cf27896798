"""Transactions as a node reads them from a client and from its log, and their answers."""

from itertools import cycle, islice, product

import attrs
import pytest

from bankd.core.ledger.commands import Leg, SubmitTransactions, TransactionDone, TransactionsDone
from bankd.core.ledger.leg_validation import validate_transactions
from bankd.core.ledger.queries import GetTransfer
from bankd.core.velocity import DIRECTIONS, PERIODS, pack_limits, unpack_limits
from bankd.core.versions import HOLDS_SINCE, TRANSACTIONS_SINCE, Versions
from bankd.errors import Code
from bankd.pb import entry_pb2, ledger_pb2
from bankd.types import (
    BATCH_LEGS_MAX,
    EXPIRES_IN_MS_MAX,
    LABELS_MAX,
    LINEARIZABLE,
    NO_END,
    NO_FLOOR,
    RECORDED_REASONS,
    VELOCITY_LIMITS_MAX,
    Currency,
    LegKind,
    Reason,
)
from bankd.values.velocity_limits import Limit, LimitUse
from bankd.wire.commands import submit_transfers_request
from bankd.wire.entries import decode_batch, encode_batch_head
from bankd.wire.methods import Method
from bankd.wire.reads import Read
from bankd.wire.requests import decode_request
from bankd.wire.responses import encode_response
from bankd.wire.transactions import (
    decode_transactions_done,
    encode_transactions_done,
    transactions_request,
)
from bankd.wire.transactions.columns import decode_transactions
from tests.core.ledger.bank import Bank
from tests.core.ledger.legs import (
    capture,
    chain,
    check,
    currency,
    hold,
    open_,
    pay,
    release,
    submit,
    transaction,
    update,
)
from tests.wire.samples import EVERY_FIELD, LIMITS, OF_HOLDS

PAY = pay("ann", "shop", 1)
ORIGIN = entry_pb2.Origin(caller="till", unforced=["shop"]).SerializeToString()


def decode(request, *versions, **named):
    return decode_request(Method.SUBMIT_TRANSACTIONS, request.SerializeToString(), *versions, **named)


def logged(write, version=TRANSACTIONS_SINCE):
    [command] = decode_batch(encode_batch_head(1, version) + write.raw).commands
    return command


@pytest.mark.parametrize(
    ("one", "version"), [(EVERY_FIELD, TRANSACTIONS_SINCE), (OF_HOLDS, HOLDS_SINCE)], ids=["7", "8"]
)
def test_the_leader_and_its_followers_read_what_the_client_sent_and_who_it_is(one, version):
    write = decode(transactions_request([one]), Versions(version, HOLDS_SINCE), origin=ORIGIN)
    sent = attrs.evolve(one, legs=list(one.legs))
    assert write.command == logged(write, version) == SubmitTransactions([sent], "till", frozenset({"shop"}))


@pytest.mark.slow
def test_a_request_may_have_the_most_labels_and_limits_in_each_of_the_most_legs():
    """It has many bytes below 32, by which requests with too many legs are refused unread."""
    labels = {f"{number:x}": "x" for number in range(LABELS_MAX)}
    limits = pack_limits([attrs.evolve(limit, amount=1, count=1, utc_offset_minutes=1) for limit in LIMITS])
    texts = {"memo": "m", "reference": "r", "value_date": "2026-11-30"}
    settings = {"floor": 1, "ceiling": 1, "state": "open", "account_labels": labels, "velocity": limits}
    one = transaction("t", open_("a", currency="EUR", exist_ok=True, **settings, **texts), labels=labels, **texts)
    assert decode(transactions_request([one] * BATCH_LEGS_MAX)).command.leg_count == BATCH_LEGS_MAX


def test_a_batch_of_transfers_has_its_caller():
    body = submit_transfers_request(["t"], ["ann"], ["shop"], [1]).SerializeToString()
    write = decode_request(Method.SUBMIT_TRANSFERS, body, origin=ORIGIN)
    assert write.command.optional == logged(write).optional == {"caller": ["till"]}


@pytest.mark.parametrize(
    ("legs", "field"),
    [
        (chain(["ann", "eve"], "shop", 1), "continues"),
        (chain(["ann", "eve"], "shop", 1, hold), "continues"),
        ([open_("ann", floor=-1, spend_until=NO_END - 1)], "spend_until"),
        ([update("ann", ceiling=1, spend_until=NO_END)], "spend_until"),
    ],
)
def test_field_of_a_leg_is_refused_until_the_cluster_has_its_version(legs, field):
    """Version 10 stands in for the next one."""
    request = transactions_request([transaction("t", *legs)])
    assert decode(request, Versions(9, 10)).metadata == {"field": field, "version": "10"}
    assert decode(request, Versions(9, 9)).reason == "FIELD_UNKNOWN"
    assert logged(decode(request, Versions(10, 10)), 10).transactions[0].legs == legs


def test_a_field_that_the_node_does_not_know_refuses_the_request():
    request = transactions_request([transaction("t", PAY)])
    request.transactions[0].legs[0].transfer.MergeFromString(b"\xf8\x01\x01")
    assert decode(request).reason == "FIELD_UNKNOWN"


@pytest.mark.parametrize(
    "body", [b"\x0a\x00" * 1_500_000, b"\x0a\x00" * (BATCH_LEGS_MAX + 1), b"\x0a\x04\x12\x00\x12\x00" * 513], ids=len
)
def test_too_many_transactions_or_legs_are_refused_before_they_are_read(body):
    refusal = decode_request(Method.SUBMIT_TRANSACTIONS, body)
    assert (refusal.reason, refusal.metadata["limit"]) == ("BATCH_TOO_LARGE", str(BATCH_LEGS_MAX))


@pytest.mark.parametrize("limits", [VELOCITY_LIMITS_MAX + 1, 10_000])
def test_too_many_velocity_limits_are_refused_after_one_too_many_was_read(limits):
    """Reading all that fit into a request would stop the node for half a second."""
    request = ledger_pb2.SubmitTransactionsRequest()
    leg = request.transactions.add(tx_id="t").legs.add(update={"account": "ann"})
    for direction, period in islice(cycle(product(DIRECTIONS, PERIODS)), limits):
        leg.update.velocity.limits.add(direction=direction, period=period, count=1)
    assert decode(request).reason == "VELOCITY_INVALID"
    [read] = decode_transactions(request).transactions[0].legs
    assert len(unpack_limits(read.values["velocity"])) == VELOCITY_LIMITS_MAX + 1


def test_a_leg_without_a_kind_is_refused():
    request = ledger_pb2.SubmitTransactionsRequest(transactions=[{"tx_id": "t", "legs": [{"memo": "m"}]}])
    kinds = "transfer, open, update, check, currency, hold, capture, release, close_period, extend"
    assert decode(request).message == f"a leg must have one of the kinds {kinds}"


@pytest.mark.parametrize(
    ("leg", "reason", "words"),
    [
        (pay("ann", "shop", 0), "AMOUNT_NOT_POSITIVE", "amount must be 1"),
        (pay("ann", "ann", 1), "SAME_ACCOUNT", "a transfer needs two different accounts"),
        (pay("@opening", "ann", 1), "SYSTEM_ACCOUNT", "belongs to the system"),
        (update("@opening", floor=1), "SYSTEM_ACCOUNT", "belongs to the system"),
        (open_(""), "ACCOUNT_ID_INVALID", "1 to 128 bytes"),
        (pay("ann", "shop", 1, up_to=True, force=True), "LEG_INVALID", "up_to cannot be combined"),
        (pay("ann", "shop", 1, up_to=True, reverses="x"), "LEG_INVALID", "up_to cannot be combined"),
        (pay("ann", "shop", 1, sweep=True), "LEG_INVALID", "sweep needs up_to"),
        (pay("ann", "shop", 1, force=False), "FORCE_INVALID", "true, or left out"),
        (pay("ann", "shop", 1, caller="admin"), "LEG_INVALID", "has no field caller"),
        (pay("ann", "shop", 1, currency="eur"), "CURRENCY_INVALID", "as in EUR"),
        (pay("ann", "shop", 1, value_date="2026-02-29"), "VALUE_DATE_INVALID", "as in 2026-11-30"),
        (pay("ann", "shop", 1, value_date="20261130"), "VALUE_DATE_INVALID", "as in 2026-11-30"),
        (Leg(LegKind.OPEN, "ann", amount=5), "LEG_INVALID", "moves no money"),
        (open_("ann", floor=2, ceiling=1), "LEG_INVALID", "floor is above the ceiling"),
        (open_("ann", floor=NO_FLOOR - 1), "FLOOR_INVALID", "must be -9223372036854775808 to"),
        (open_("ann", state="shut"), "STATE_INVALID", "one of open, no-debits"),
        (open_("ann", account_labels={"tier": ""}), "ACCOUNT_LABELS_INVALID", "needs a value"),
        (open_("ann", account_labels={"a=b": "c"}), "ACCOUNT_LABELS_INVALID", "have no ="),
        (open_("ann", account_labels={"a": "b\x1ec\x1fd"}), "ACCOUNT_LABELS_INVALID", "control characters"),
        (open_("ann", account_labels={"a": "é" * 256}), "ACCOUNT_LABELS_INVALID", "512 bytes"),
        (open_("ann", account_labels=dict.fromkeys("abcdefghijklmnopq", "x")), "ACCOUNT_LABELS_INVALID", "16 pairs"),
        (hold("ann", "shop", 0), "AMOUNT_NOT_POSITIVE", "amount must be 1"),
        (hold("ann", "ann", 1), "SAME_ACCOUNT", "a hold needs two different accounts"),
        (hold("@opening", "ann", 1), "SYSTEM_ACCOUNT", "belongs to the system"),
        (hold("ann", "shop", 1, up_to=True, force=True), "LEG_INVALID", "up_to cannot be combined"),
        (hold("ann", "shop", 1, expires_in_ms=0), "LEG_INVALID", "set never_expires"),
        (hold("ann", "shop", 1, expires_in_ms=1, never_expires=True), "LEG_INVALID", "not both"),
        (hold("ann", "shop", 1, expires_in_ms=EXPIRES_IN_MS_MAX + 1), "EXPIRES_IN_MS_INVALID", str(EXPIRES_IN_MS_MAX)),
        (Leg(LegKind.CAPTURE, "ann", "shop", 1), "LEG_INVALID", "must name its hold"),
        (capture("h", "ann", "shop", 0), "AMOUNT_NOT_POSITIVE", "amount must be 1"),
        (capture("h", "ann", "shop", 1, rest=True), "LEG_INVALID", "an amount or rest"),
        (capture("h", "ann", "shop", keep_open=True), "LEG_INVALID", "keep_open needs an amount"),
        (release("h" * 129, "ann", "shop"), "HOLD_INVALID", "128 bytes"),
        (release("h", "ann", "shop", force=True), "LEG_INVALID", "has no field force"),
        *[
            (update("ann", velocity=pack_limits(limits)), "VELOCITY_INVALID", "at most 4 limits")
            for limits in (
                [*LIMITS, Limit("out", "month", 1)],
                [Limit("out", "day", 1), Limit("out", "day", count=1)],
                [Limit("out", "day")],
                [Limit("out", "day", -1)],
                [Limit("out", "year", 1)],
                [Limit("out", "day", 1, utc_offset_minutes=841)],
            )
        ],
        (update("ann"), "LEG_INVALID", "an update must name"),
        (check("ann"), "LEG_INVALID", "a check must name"),
        (currency("JPY", 10), "EXPONENT_INVALID", "0 to 9"),
        (currency("JPY", 0, is_default=True), "LEG_INVALID", "keeps the exponent 2"),
        (Leg(LegKind.CURRENCY, values={"currency": "JPY"}), "LEG_INVALID", "needs a code and an exponent"),
    ],
)
def test_an_invalid_leg_is_named_with_its_cause(leg, reason, words):
    refusal = validate_transactions(SubmitTransactions([transaction("t", PAY), transaction("u", PAY, leg)]))
    assert (refusal.code, refusal.reason) == (Code.INVALID_ARGUMENT, reason)
    assert refusal.message.startswith("transaction 1: leg 2: ")
    assert words in refusal.message
    assert refusal.metadata.items() >= {("row", "1"), ("leg", "2"), ("client_tx_id", "u")}


@pytest.mark.parametrize(
    ("tx_id", "legs", "reason"),
    [
        ("t", 0, "LEGS_OUT_OF_RANGE"),
        ("t", 1001, "LEGS_OUT_OF_RANGE"),
        ("", 1, "CLIENT_TX_ID_MISSING"),
        ("t" * 124, 2, "CLIENT_TX_ID_INVALID"),
        ("t" * 128, 1, None),
    ],
)
def test_a_transaction_has_limits_on_its_legs_and_its_id(tx_id, legs, reason):
    refusal = validate_transactions(SubmitTransactions([transaction(tx_id, *[PAY] * legs)]))
    assert (refusal and refusal.reason) == reason


def test_a_client_reads_the_outcomes_that_the_node_wrote():
    refused = [
        TransactionDone(reason, 5, 6, 2, -1, ("ghost",), repeated=True)
        for reason in list(RECORDED_REASONS.values())[1:]
    ]
    others = [TransactionDone(Reason.OK, 1, 2, amounts=(0, 7)), TransactionDone(None, 3, 4, 1, differs=("amount",))]
    others.append(TransactionDone(Reason.VELOCITY_EXCEEDED, 1, 2, 1, exceeded=LimitUse(LIMITS[1], 1, 0, 2**64 - 1)))
    done = TransactionsDone(refused + others, (Currency("JPY", 0),))
    assert decode_transactions_done(encode_transactions_done(done), len(done.outcomes)) == done


@pytest.mark.parametrize(("tx_id", "kind"), [("t", "transaction"), ("t#1", "open"), ("t#3", "empty")])
def test_the_status_of_a_row_that_is_no_transfer_is_neither_paid_nor_not_found(tx_id, kind):
    bank, query = Bank(), GetTransfer(tx_id)
    submit(bank, "t", open_("ann"), open_("shop"), pay("ann", "shop", 1, up_to=True))
    refusal = encode_response(Method.GET_TRANSFER_STATUS, Read(query, LINEARIZABLE), bank.ledger.read(query))
    assert (refusal.code, refusal.reason, refusal.metadata["kind"]) == (
        Code.FAILED_PRECONDITION,
        "NOT_A_TRANSFER",
        kind,
    )


def test_each_outcome_of_an_answer_keeps_its_own_fields_among_equal_ones():
    usual = TransactionDone(Reason.OK, 7, 900)
    others = [{"amounts": (300, 0)}, {"amounts": (2**63 - 1,)}, {"repeated": True}, {"index": 6}, {"time_ns": 800}]
    outcomes = [usual, usual, *[attrs.evolve(usual, **other) for other in others], usual]
    body = encode_transactions_done(TransactionsDone(outcomes))
    assert decode_transactions_done(body, len(outcomes)).outcomes == outcomes
    assert ledger_pb2.SubmitTransactionsResponse.FromString(body).SerializeToString() == body

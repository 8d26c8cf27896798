"""Transactions and currencies through a gateway: gathered calls, lost answers, and nodes that know none of it."""

from threading import Event

import pytest

from bankd.core.ledger.commands import SubmitTransactions, Transaction
from bankd.pb import bank_pb2, ledger_pb2, ledger_pb2_grpc
from bankd.server.grpc import rpc_handlers
from bankd.server.grpc.errors import OUTCOME_UNKNOWN_MESSAGE
from tests.client.fake_server import DropAfter, Hold, NeverAnswer
from tests.server.gateway.harness.calls import DEADLINE_S, Bank, refused, transfer_request
from tests.server.gateway.helpers import PATH
from tests.server.gateway.helpers import channel as channel
from tests.server.gateway.helpers import gateway as gateway
from tests.server.node.grpc.bundles import YEN, move, outcomes, recorded, submit
from tests.storage.replica.shop import pay


def test_transactions_of_many_calls_travel_together_and_get_the_answers_that_they_get_alone(node, gateway, channel):
    call = channel.unary_unary(PATH + "SubmitTransactions")
    call(YEN)
    alone = [outcomes(call(body)) for body in recorded("alone")[:-1]]
    node.requests.clear()
    node.script(Hold(release := Event()), Hold(release))
    futures = [call.future(body, timeout=DEADLINE_S) for body in recorded("together")[:-1]]
    gateway.wait_calls(1 + 2 * len(alone))
    release.set()
    assert [outcomes(future.result()) for future in futures] == alone
    assert len(node.requests) <= 3


def test_a_list_by_caller_has_only_its_rows_and_its_page_token_fits_no_other_caller(node, channel):  # K47
    list_transfers = ledger_pb2_grpc.LedgerServiceStub(channel).ListTransfers
    for number, caller in enumerate(["shop", "", "shop2", "shop"]):
        node.bank.apply(SubmitTransactions([Transaction(f"t{number}", [pay("a", "b", 1)])], caller=caller))

    def page(caller, token=""):
        return list_transfers(ledger_pb2.ListTransfersRequest(caller=caller, limit=1, page_token=token))

    first = page("shop")
    second = page("shop", first.next_page_token)
    assert [row.client_tx_id for row in [*first.transfers, *second.transfers]] == ["t0", "t3"]
    assert not second.next_page_token
    assert refused(lambda: page("shop2", first.next_page_token)).reason == "PAGE_TOKEN_INVALID"
    assert refused(lambda: page("x" * 129)).reason == "CALLER_INVALID"


def test_transfer_has_its_reason_and_only_a_currency_that_the_bank_has(channel):
    channel.unary_unary(PATH + "SubmitTransactions")(YEN)
    answers = []
    for code in ("JPY", "XXX"):
        request = transfer_request("a", "b", 1, code)
        request.currency = code
        answers.append(Bank(channel).bank.Transfer(request))
    found = [(one.reason, one.currency, one.HasField("exponent")) for one in answers]
    assert found == [("CURRENCY_MISMATCH", "JPY", True), ("CURRENCY_MISMATCH", "", False)]


@pytest.mark.parametrize("more", [b"", submit("second", move())], ids=["one", "two"])
def test_transactions_without_an_answer_are_no_repeat_or_else_unknown(node, channel, monkeypatch, more):  # K11
    call = channel.unary_unary(PATH + "SubmitTransactions")
    node.script(DropAfter())
    done = outcomes(call(submit("t", move(), move()) + more)).outcomes[0]
    assert (done.status, done.repeated) == (bank_pb2.COMMITTED_OK, False)
    monkeypatch.setattr(rpc_handlers, "TIMEOUT_S_DEFAULT", 0.5)  # the gateway is connected, so it sends at once
    node.script(NeverAnswer(apply=True))
    refusal = refused(lambda: call(submit("u", move(), move()) + more))
    assert (refusal.message, refusal.metadata) == (OUTCOME_UNKNOWN_MESSAGE, {"client_tx_id": "u"})

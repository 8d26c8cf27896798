"""A dry run in two requests through a gateway, with the published messages."""

from bankd.pb import ledger_pb2, ledger_pb2_grpc
from tests.server.gateway.helpers import channel as channel
from tests.server.gateway.helpers import gateway as gateway


def test_the_second_request_sees_what_the_first_has_changed(node, channel):
    dry_run, index = ledger_pb2_grpc.LedgerServiceStub(channel).DryRun, node.bank.ledger.applied_index
    opening = {"create_account": {"account": {"id": "new"}, "initial_balance": 7}}
    first = dry_run(ledger_pb2.DryRunRequest(calls=[opening], keep=["account new"]))
    check = {"tx_id": "t", "legs": [{"check": {"account": "new", "balance_max": 0}}]}
    calls = [{"submit_transactions": {"transactions": [check]}}]
    second = dry_run(ledger_pb2.DryRunRequest(calls=calls, at_index=first.index, carried=first.carried))
    [outcome] = second.answers[0].submit_transactions.outcomes
    assert (first.answers[0].create_account.success, outcome.reason, outcome.available) == (True, "CHECK_FAILED", 7)
    assert node.bank.ledger.applied_index == second.index == index

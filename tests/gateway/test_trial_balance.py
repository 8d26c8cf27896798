"""A trial balance over gRPC."""

import grpc
import pytest

from bankd.core.versions import TRANSACTIONS_SINCE
from bankd.pb.ledger_pb2 import ListAccountsRequest, SumBalancesRequest
from tests.gateway.harness.calls import Bank, refused
from tests.gateway.harness.threaded import GatewayThread

YEAR_2200_NS = 7_258_118_400 * 10**9


def test_accounts_and_sums_are_those_right_before_the_time(bank, name):
    bank.create(f"{name}:a", 100)
    bank.create(f"{name}:b")
    bank.transfer(f"{name}:a", f"{name}:b", 1, f"{name} before")
    paid = bank.transfer(f"{name}:a", f"{name}:b", 20, f"{name} at")
    bank.create(f"{name}:c", 5)
    page = bank.ledger.ListAccounts(ListAccountsRequest(prefix=f"{name}:", at_ns=paid.time_ns))
    assert [(one.balance, one.HasField("available")) for one in page.accounts] == [(99, False), (1, False)]
    found = bank.ledger.SumBalances(SumBalancesRequest(system=True, at_ns=paid.time_ns))
    assert {one.balance for one in found.sums} == {"0"}
    assert {(one.index, one.at_ns, one.provisional) for one in (page, found)} == {(paid.index - 1, paid.time_ns, False)}
    [own] = bank.ledger.SumBalances(SumBalancesRequest(prefix=f"{name}:b", at_index=paid.index)).sums
    assert (own.balance, own.positive) == ("21", "21")


@pytest.mark.parametrize(("call", "make"), [("ListAccounts", ListAccountsRequest), ("SumBalances", SumBalancesRequest)])
def test_a_future_time_is_marked_and_an_impossible_moment_is_refused(bank, call, make):
    ask = getattr(bank.ledger, call)
    assert ask(make(at_ns=YEAR_2200_NS)).provisional
    assert refused(lambda: ask(make(at_ns=1_790_000_001))).reason == "TIME_NOT_NANOSECONDS"
    assert refused(lambda: ask(make(at_index=2**60))).reason == "NOT_APPLIED"


def test_an_older_node_gets_no_moment_that_it_would_ignore(node):
    node.reads = node.bank.version = TRANSACTIONS_SINCE - 1
    with GatewayThread((node.address,)) as gateway, grpc.insecure_channel(gateway.address) as channel:
        ledger = Bank(channel).ledger
        refusals = [
            refused(lambda: ledger.ListAccounts(ListAccountsRequest(at_ns=YEAR_2200_NS))),
            refused(lambda: ledger.SumBalances(SumBalancesRequest(at_ns=YEAR_2200_NS))),
            refused(lambda: ledger.SumBalances(SumBalancesRequest(at_index=1))),
        ]
    assert ({one.reason for one in refusals}, node.requests) == ({"PROGRAM_TOO_OLD"}, [])

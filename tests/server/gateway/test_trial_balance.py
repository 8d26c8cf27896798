"""A trial balance and a turnover over gRPC."""

from functools import partial

import pytest

from bankd.pb.ledger_pb2 import GetTurnoverRequest, ListAccountsRequest, SubmitTransactionsRequest, SumBalancesRequest
from tests.server.gateway.harness.calls import refused

YEAR_2200_NS = 7_258_118_400 * 10**9
JANUARY = {
    "since": {"time_ns": 1577836800 * 10**9, "date": "2020-01-01"},
    "until": {"time_ns": 1580515200 * 10**9, "date": "2020-02-01"},
    "by_value_date": True,
}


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


def test_turnover_by_value_date_has_what_was_dated_back_and_refuses_what_does_not_fit(bank, name):
    bank.create(f"{name}:a", 100)
    bank.create(f"{name}:b")
    leg = {"transfer": {"source": f"{name}:a", "target": f"{name}:b", "amount": 70}}
    dated = {"tx_id": f"{name} dated", "legs": [leg], "value_date": "2020-01-15"}
    bank.ledger.SubmitTransactions(SubmitTransactionsRequest(transactions=[dated]))

    def ask(**fields):
        return bank.ledger.GetTurnover(GetTurnoverRequest(**{**JANUARY, "prefix": f"{name}:", **fields}))

    assert [(one.debits, one.closing_balance) for one in ask().lines] == [("70", "-70"), ("0", "70")]
    groups, split = [{"name": "B", "patterns": [f"{name}:b"]}], {"time_ns": 1578614400 * 10**9, "date": "2020-01-10"}
    found = ask(groups=groups, splits=[split])
    assert [(one.name, list(one.changes)) for one in found.lines] == [("B", ["0", "70"]), ("", ["0", "-70"])]
    for reason, fields in [
        ("PERIOD_INVALID", {"since": {"time_ns": split["time_ns"]}}),
        ("PERIOD_INVALID", {"since": {"date": "2020-01-01"}}),
        ("PERIOD_INVALID", {"since": JANUARY["until"], "until": JANUARY["since"]}),
        ("PERIOD_INVALID", {"groups": groups, "splits": [split] * 366}),
        ("GROUPS_INVALID", {"splits": [split]}),
        ("GROUPS_INVALID", {"groups": groups, "after": "b"}),
        ("GROUPS_INVALID", {"groups": groups * 2}),
        ("BATCH_TOO_LARGE", {"groups": [{}] * 60_000}),
        ("NOT_APPLIED", {"at_index": 2**60}),
    ]:
        assert refused(partial(ask, **fields)).reason == reason

"""The table of calls agrees with the protocol, with the ledger's queries, and with what released nodes know."""

import subprocess
import sys
from typing import get_args

import attrs
import pytest

from bankd.core.ledger import queries
from bankd.errors import ProtocolError
from bankd.pb import ledger_pb2
from bankd.types import LINEARIZABLE, Currency
from bankd.wire.call_table import RPC_OF, RPCS, Access
from bankd.wire.client_codec import decode_answer, encode_read
from bankd.wire.methods import WRITES, Feature, Method
from bankd.wire.reads import Read
from bankd.wire.requests import decode_request
from bankd.wire.responses import encode_response

each_row = pytest.mark.parametrize("rpc", RPCS.values(), ids=lambda rpc: rpc.method.name)

# The fields that every node with `Feature.BASE` knows. Never add one here: a new field belongs in `later_fields`.
BASE_FIELDS = {
    Method.GET_BALANCE: "account",
    Method.GET_ACCOUNT: "account",
    Method.LIST_ACCOUNTS: "after limit system at_index prefix labels at_ns expires_before_ns",
    Method.SUM_BALANCES: "prefix labels system at_index at_ns expires_before_ns",
    Method.GET_TRANSFER_STATUS: "client_tx_id",
    Method.GET_TRANSACTION: "tx_id with_extensions",
    Method.LIST_TRANSFERS: "account since_ns until_ns until_index statuses text newest_first limit "
    "page_token page_token_suffix with_suffix with_packed_rows kinds reference caller value_date_min value_date_max "
    "labels amount_min amount_max prefix",
    Method.LIST_CHANGES: "account after after_suffix limit wait_ms with_suffix kinds",
    Method.GET_HOLD: "hold with_extensions",
    Method.GET_ROWS: "ids listed hold_ids",
    Method.LIST_HOLDS: "account after limit",
    Method.LIST_CURRENCIES: "",
    Method.LIST_CLOSED_PERIODS: "",
    Method.GET_TURNOVER: "since until by_value_date prefix groups splits group after limit at_index",
}
# Hints only save time. A client gets the same result from a node that ignores them.
HINTS = {Method.LIST_TRANSFERS: "totals only_refunded only_day", Method.LIST_CHANGES: "with_packed_rows"}


def test_every_call_and_every_query_has_a_row():
    assert set(RPCS) == set(Method) - {Method.NONE, Method.RAFT, Method.MESH}
    assert set(get_args(queries.Query)) <= set(RPC_OF)
    assert {method for method, rpc in RPCS.items() if rpc.access is Access.WRITE} == WRITES


@each_row
def test_row_names_only_attributes_that_exist(rpc):
    asked, answered = [set(attrs.fields_dict(kind)) if kind else set() for kind in (rpc.request, rpc.answer)]
    assert asked >= {*rpc.checks, *" ".join([rpc.tenant_fields or "", *rpc.later_fields.values()]).split()}
    assert asked | answered >= set(rpc.renamed)


@each_row
def test_conversion_by_name_drops_no_field(rpc):
    if not (rpc.decode or rpc.complete):
        assert rpc.requests.other_fields <= {"read"}
    if not rpc.encode:
        assert rpc.answers.other_fields <= {"index", "age_ms"}


@pytest.mark.parametrize("method", BASE_FIELDS, ids=lambda method: method.name)
def test_field_that_an_older_node_would_ignore_needs_a_feature(method):
    rpc = RPCS[method]
    later = {rpc.renamed.get(name, name) for names in rpc.later_fields.values() for name in names.split()}
    expected = {"read", *BASE_FIELDS[method].split(), *HINTS.get(method, "").split()}
    assert set(rpc.descriptor.input_type.fields_by_name) - later == expected


def test_read_needs_the_feature_of_its_call_and_those_of_the_later_fields_that_it_sets():
    of_call, of_fields = Feature(1 << 40), Feature(1 << 41)  # as a future release would add them
    rpc = attrs.evolve(RPCS[Method.LIST_ACCOUNTS], feature=of_call, later_fields={of_fields: "prefix at_ns"})
    assert rpc.needed_features(queries.ListAccounts(at_index=7)) == of_call
    assert rpc.needed_features(queries.ListAccounts(prefix="a")) == of_call | of_fields
    assert rpc.needed_features(queries.ListAccounts(at_ns=2**62)) == of_call | of_fields


def test_sum_beyond_64_bits_comes_back_as_it_was():
    sums = (queries.BalanceSum(Currency("JPY", 0), -(2**70), 2, positive=0), queries.BalanceSum(Currency("X", 2), 0, 1))
    read = decode_request(Method.SUM_BALANCES, encode_read(queries.SumBalances(), LINEARIZABLE))
    assert isinstance(read, Read)
    body = encode_response(Method.SUM_BALANCES, read, queries.SumsFound(sums, 9))
    assert decode_answer(queries.SumsFound, body) == (queries.SumsFound(sums, 9), 9, 0)


@pytest.mark.parametrize("digits", ["", "1.5", "1_0", "9" * 41])
def test_sum_that_is_no_number_is_a_protocol_error(digits):
    body = ledger_pb2.SumBalancesResponse(sums=[{"balance": digits}]).SerializeToString()
    with pytest.raises(ProtocolError, match="not a number"):
        decode_answer(queries.SumsFound, body)


@pytest.mark.tools
def test_client_loads_none_of_the_codecs_of_a_node():
    code = "import sys, bankd.client.sync; print(*sys.modules)"
    loaded = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout.split()
    assert "bankd.wire.call_table" in loaded
    assert not {"bankd.wire.requests", "bankd.wire.responses"} & set(loaded)

"""Who may do what at the gateway, with a real node behind it (K17; tests/FAULTS.md, X02)."""

import re
import signal

import attrs
import grpc
import pytest

from bankd.client import SyncBankClient
from bankd.errors import NotAllowed
from bankd.server.auth.roles import ALLOWED, PERMISSION_DENIED, Role
from bankd.server.grpc.errors import TOKEN_NEEDED
from bankd.server.grpc.rpc_handlers import SERVICES
from tests.server.gateway.harness.calls import DEADLINE_S, Bank, refused
from tests.server.gateway.harness.secured import TOKENS, UNKNOWN_TOKEN, run_secured
from tests.server.gateway.helpers import ask
from tests.waiting import wait_for_line, wait_until, whole_log

pytestmark = pytest.mark.processes

# One call of each method, with a request that is valid for a caller who may make it.
CALLS = {
    "CreateAccount": lambda bank, name: bank.create(name),
    "GetBalance": lambda bank, name: bank.balance("mine"),
    "Transfer": lambda bank, name: bank.transfer("mine", "b", 1, name),
    "GetTransferStatus": lambda bank, name: bank.status("t1"),
    "SubmitTransfers": lambda bank, name: bank.submit([(f"{name}-batch", "mine", "b", 1)]),
    "GetAccount": lambda bank, name: bank.account("mine"),
    "ListAccounts": lambda bank, name: bank.accounts(),
    "ListTransfers": lambda bank, name: bank.transfers("mine"),
    "ListChanges": lambda bank, name: bank.changes(account="mine"),
    "SubmitTransactions": lambda bank, name: ask(bank, "SubmitTransactions", **check(name)),
    "GetTransaction": lambda bank, name: ask(bank, "GetTransaction", tx_id="t1"),
    "ListCurrencies": lambda bank, name: ask(bank, "ListCurrencies"),
    "SumBalances": lambda bank, name: ask(bank, "SumBalances"),
    "DryRun": lambda bank, name: ask(bank, "DryRun", calls=[{"submit_transactions": check(name)}]),
    "GetHold": lambda bank, name: ask(bank, "GetHold", hold="h1"),
    "ListHolds": lambda bank, name: ask(bank, "ListHolds"),
    "ListClosedPeriods": lambda bank, name: ask(bank, "ListClosedPeriods"),
    "GetTurnover": lambda bank, name: ask(bank, "GetTurnover"),
}


def check(name):
    return {"transactions": [{"tx_id": f"{name}-check", "legs": [{"check": {"account": "mine", "balance_min": 0}}]}]}


METHODS = {name: method for methods in SERVICES.values() for name, method in methods.items()}


@pytest.fixture(scope="module", autouse=True)
def money(secured):
    with secured.channel(TOKENS[Role.ADMIN]) as channel:
        bank = Bank(channel)
        bank.create("mine", 100)
        bank.create("b")
        bank.transfer("mine", "b", 1, "t1")
        hold = {"hold": {"source": "mine", "target": "b", "amount": 1}}
        ask(bank, "SubmitTransactions", transactions=[{"tx_id": "h1", "legs": [hold]}])


@pytest.mark.tools
@pytest.mark.parametrize("port", ["tls_address", "node_tls_address"])
def test_large_first_request_needs_a_token_and_succeeds_with_one(secured, port):
    """The teller's token is new to the gateway, unless another test has used it."""
    rows = [(f"large-{port}-{row:080}", "mine", "nowhere", 1) for row in range(1000)]
    place = attrs.evolve(secured, tls_address=getattr(secured, port))
    for token in ("", UNKNOWN_TOKEN):
        with place.channel(token) as channel:
            assert seen(lambda: Bank(channel).submit(rows)) == expect(TOKEN_NEEDED)
    with place.channel(TOKENS[Role.TELLER]) as channel:
        assert len(Bank(channel).submit(rows).outcomes) == len(rows)


def expect(refusal):
    """A refusal as a caller sees it: the same for every cause, and with no ids."""
    return grpc.StatusCode[refusal.code.name], refusal.reason, refusal.message, {}, None


def seen(call):
    error = refused(call)
    return error.code, error.reason, error.message, error.metadata, error.retry_delay_ms


@pytest.mark.parametrize("role", Role)
def test_every_role_may_make_its_calls_and_no_others(secured, role, name):
    assert CALLS.keys() == METHODS.keys()
    with secured.channel(TOKENS[role]) as channel:
        bank = Bank(channel)
        for method, call in CALLS.items():
            if role in ALLOWED[METHODS[method]]:
                call(bank, name)
            else:
                assert seen(lambda call=call: call(bank, name)) == expect(PERMISSION_DENIED)


@pytest.mark.parametrize("token", ["", UNKNOWN_TOKEN, "x" * 5000], ids=["none", "unknown", "long"])
def test_caller_without_a_valid_token_may_make_no_call(secured, token, name):
    with secured.channel(token) as channel:
        bank = Bank(channel)
        for call in CALLS.values():
            assert seen(lambda call=call: call(bank, name)) == expect(TOKEN_NEEDED)


def test_teller_pays_from_its_own_accounts_only_also_in_a_batch(secured, name):
    with secured.channel(TOKENS[Role.TELLER]) as channel:
        bank = Bank(channel)
        for source in ("b", "unknown", "mine2"):
            rows = [(f"{name}-1", "mine", "b", 1), (f"{name}-2", source, "mine", 1)]
            assert seen(lambda rows=rows: bank.submit(rows)) == expect(PERMISSION_DENIED)
            assert seen(lambda row=rows[1]: bank.transfer(*row[1:], row[0])) == expect(PERMISSION_DENIED)
        assert refused(lambda: bank.status(f"{name}-1")).code is grpc.StatusCode.NOT_FOUND


def test_token_counts_on_the_plain_address_of_this_machine_too(secured):
    """As long as callers change over to TLS."""
    with grpc.insecure_channel(secured.address) as channel:
        balance = channel.unary_unary("/bank.v1.LedgerService/ListAccounts")
        for word in ("Bearer", "bearer"):
            metadata = [("authorization", f"{word} {TOKENS[Role.READER]}")]
            assert balance(b"", timeout=DEADLINE_S, metadata=metadata)
        both = [("authorization", f"Bearer {TOKENS[role]}") for role in (Role.READER, Role.ADMIN)]
        assert seen(lambda: balance(b"", timeout=DEADLINE_S, metadata=both)) == expect(TOKEN_NEEDED)


def test_caller_accepts_only_a_gateway_with_the_host_name_that_it_meant(secured):
    credentials = grpc.ssl_channel_credentials(secured.ca.read_bytes())
    for host, expected in (("localhost", "UNAUTHENTICATED"), ("bank.example.com", "UNAVAILABLE")):
        options = [("grpc.ssl_target_name_override", host)]
        with grpc.secure_channel(secured.tls_address, credentials, options) as channel:
            accounts = channel.unary_unary("/bank.v1.LedgerService/ListAccounts")
            with pytest.raises(grpc.RpcError) as caught:
                accounts(b"", timeout=DEADLINE_S)
        assert caught.value.code().name == expected


def test_new_certificate_is_shown_without_a_dropped_call(secured):
    with secured.channel(TOKENS[Role.READER]) as channel:
        Bank(channel).balance("b")
        before = secured.shown_certificate()
        secured.renew_certificate()
        secured.process.signal(signal.SIGHUP)  # or wait some seconds
        wait_until("the new certificate is shown", lambda: secured.shown_certificate() != before)
        assert Bank(channel).balance("b")


@pytest.fixture
def unused(tmp_path):
    """A secured bank of its own. In the shared one, earlier denials may have used up the log's lines of this second."""
    with run_secured(tmp_path) as secured:
        yield secured


@pytest.mark.tools
def test_node_and_gateway_log_denials_and_opening_balances_without_the_token(unused, name):
    at_node = attrs.evolve(unused, tls_address=unused.node_tls_address)
    with at_node.channel(TOKENS[Role.OPERATOR]) as channel:
        refused(lambda: Bank(channel).transfer("mine", "b", 1, name))
    with at_node.channel(TOKENS[Role.MANAGER]) as channel:
        Bank(channel).create(name, 7)
    for place in (unused, at_node):
        with place.channel(UNKNOWN_TOKEN) as channel:
            refused(lambda: Bank(channel).account("mine"))
    untrusted = r"audit who=\? host=\S+ call=get_account what=.* result=UNAUTHENTICATED"
    wait_for_line(unused.node, r"audit who=operator host=\S+ call=transfer what=.* result=PERMISSION_DENIED")
    wait_for_line(unused.node, f"audit who=manager .* what='opening balance 7 for {name}' result=OK")
    for process in (unused.node, unused.process):
        wait_for_line(process, untrusted)
        process.terminate()
        assert not any(token in whole_log(process) for token in (UNKNOWN_TOKEN, *TOKENS.values()))


@pytest.mark.tools
def test_probe_of_a_gateway_is_no_refused_caller_but_other_reads_are(tmp_path):
    with (
        run_secured(tmp_path) as secured,  # The gateway is SERVING, so it has probed.
        SyncBankClient.from_url(f"bank://{secured.node_address}/main?ca={secured.ca}") as untrusted,
        pytest.raises(NotAllowed),
    ):
        untrusted.get_account("mine")
    assert re.findall(r"call=(\w+).*UNAUTHENTICATED", whole_log(secured.node)) == ["get_account"]

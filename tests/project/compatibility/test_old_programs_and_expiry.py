"""Release 0.8.0, from git, ignores `expires_before`. No client returns such a list or sum, not even on a later page."""

import subprocess
import sys
from datetime import date

import anyio
import grpc
import httpx
import pytest

from bankd import open_bank
from bankd.client import BankClient, SyncBankClient, legs
from bankd.errors import BankError
from bankd.local import LocalCluster
from bankd.pb import ledger_pb2, ledger_pb2_grpc
from tests.bankctl.harness import bankctl
from tests.contract.helpers import run
from tests.contract.node_js import make
from tests.project.compatibility.program import release_0_8_0 as release_0_8_0

pytestmark = [pytest.mark.processes, pytest.mark.tools]

END, END_NS = date(2100, 1, 1), 4_102_444_800 * 10**9
TOO_OLD = "PROGRAM_TOO_OLD"

# Prints, for each call, how many accounts it has found, or why it has failed.
NODE_JS = """
const { BankClient } = require('bank-cluster');
(async () => {
  const bank = new BankClient(process.env.BANK_GATEWAY, { timeoutMs: 60000 });
  const ending = { expiresBefore: new Date('2100-01-01') }, past = { ...ending, at: new Date('2200-01-01') };
  const listed = ({ accounts }) => accounts.length, added = ({ sums }) => sums[0].accounts;
  for (const call of [
    () => bank.getAccountsPage(ending).then(listed),
    () => bank.sumBalances(ending).then(added),
    () => bank.sumBalancesAt(past).then(added),
    () => bank.trialBalance(past).then(listed),
  ]) console.log(await call().catch((error) => error.reason));
  await bank.close();
})();
"""
SHARE = """
import sys, bankd
with bankd.open_bank(sys.argv[1], shared=True, timeout_s=60) as bank:
    bank.create_account("paid")
    print(flush=True)
    sys.stdin.read()
"""


def fill(cluster, count):
    """Open so many accounts that end, and one that does not."""
    with cluster.client(timeout_s=60) as bank:
        bank.create_account("paid")
        for number in range(0, count, 500):
            bank.submit([legs.open(f"grant:{own:04}", spend_until=END) for own in range(count)[number : number + 500]])


def reason_of(call, *arguments, **options):
    with pytest.raises(BankError) as raised:
        call(*arguments, **options)
    return raised.value.reason


async def list_async(endpoints):
    async with BankClient(endpoints, timeout_s=60) as bank:
        return [one async for one in bank.iter_accounts(expires_before=END)]


@pytest.mark.parametrize(("is_node_old", "is_gateway_old"), [(True, True), (True, False), (False, True)])
def test_no_client_returns_the_unfiltered_accounts(tmp_path, release_0_8_0, is_node_old, is_gateway_old):
    make("typescript")
    with LocalCluster(tmp_path, nodes=1, grpc=True) as cluster:
        [(node_id, node)] = cluster.nodes.items()
        node.prefix, cluster.gateway.prefix = release_0_8_0.prefix * is_node_old, release_0_8_0.prefix * is_gateway_old
        cluster.start()
        cluster.start_gateway()
        fill(cluster, 2)
        for address in cluster.gateway_address, cluster.grpc_addresses[node_id]:
            # An older gateway forwards the bytes, so a new node behind it gives the right answer.
            assert run("node", "-e", NODE_JS, BANK_GATEWAY=address).split() == [TOO_OLD if is_node_old else "2"] * 4
        with grpc.insecure_channel(cluster.gateway_address) as channel:
            ask = ledger_pb2_grpc.LedgerServiceStub(channel).ListAccounts
            request = ledger_pb2.ListAccountsRequest(expires_before_ns=END_NS)
            if is_gateway_old:
                page = ask(request)
                assert (page.expires_before_ns, len(page.accounts)) == ((0, 3) if is_node_old else (END_NS, 2))
            else:
                with pytest.raises(grpc.RpcError, match="does not know all of this call"):
                    ask(request)


@pytest.mark.nightly
def test_a_failover_to_an_older_node_ends_a_list_with_an_error(tmp_path, release_0_8_0, monkeypatch):
    with LocalCluster(tmp_path, nodes=1) as cluster:
        [node] = cluster.nodes.values()
        cluster.start()
        fill(cluster, 1001)
        web = cluster.start_web('[accounts]\n"Liabilities:Customers" = ["*"]')
        first = httpx.get(f"http://{web.address}/v1/accounts?expires_before={END}", timeout=60).json()
        list_accounts = SyncBankClient.list_accounts

        def go_back_after_a_page(client, **options):
            page = list_accounts(client, **options)
            node.terminate()
            node.prefix = release_0_8_0.prefix
            cluster.start()
            return page

        with cluster.client(timeout_s=60) as bank:
            accounts = bank.iter_accounts(expires_before=END)
            assert [next(accounts).account for _ in range(1000)][-1] == "grant:0999"
            monkeypatch.setattr(SyncBankClient, "list_accounts", go_back_after_a_page)
            line = f"account list --expires-before {END} --timeout 120s".split()
            ran = bankctl(*line, environ={"BANKCTL_ENDPOINTS": node.address})
            assert (ran.exit != 0, "grant:0999" in ran.out, "paid" in ran.out) == (True, True, False)
            assert (f"error: {TOO_OLD}" in ran.err, "warning" in ran.err) == (True, False)
            assert reason_of(next, accounts) == reason_of(bank.sum_balances, expires_before=END) == TOO_OLD
        for backend in "asyncio", "trio":
            assert reason_of(anyio.run, list_async, cluster.endpoints, backend=backend) == TOO_OLD
        for path in f"accounts?next={first['next']}", f"sums?expires_before={END}":
            assert httpx.get(f"http://{web.address}/v1/{path}", timeout=60).json()["reason"] == TOO_OLD
        page = httpx.get(f"http://{web.address}/prefix?id=grant:", timeout=60).text
        assert "which credit ends next: the nodes run an older program" in page

        web.terminate()
        web.prefix = release_0_8_0.prefix
        web.start()
        cluster.wait_answers(web)
        for path in f"accounts?next={first['next']}", f"accounts?expires_before={END}", f"sums?expires_before={END}":
            answer = httpx.get(f"http://{web.address}/v1/{path}", timeout=60)
            assert (answer.status_code, answer.json()["detail"]) == (422, "expires_before is not known here")


def test_an_older_process_that_runs_a_shared_bank_is_not_asked(tmp_path, release_0_8_0):
    command = [*release_0_8_0.prefix, sys.executable, "-c", SHARE, tmp_path]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as older:
        assert older.stdout.readline()
        with open_bank(tmp_path, shared=True, timeout_s=60) as bank:
            assert len(bank.list_accounts().accounts) == 1
            for read in bank.list_accounts, bank.sum_balances:
                assert reason_of(read, expires_before=END) == TOO_OLD

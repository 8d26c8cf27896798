"""Version 0.2.0, from git, ignores a search by labels, amounts or a prefix. No client returns such a page (K47)."""

import grpc
import pytest

from bankd.errors import BankError
from bankd.local import LocalCluster
from bankd.pb import ledger_pb2, ledger_pb2_grpc
from tests.contract.helpers import run
from tests.contract.node_js import make
from tests.project.compatibility.program import unpack

pytestmark = [pytest.mark.processes, pytest.mark.tools]

SEARCHES = [{"prefix": "ann:"}, {"labels": {"job": "7"}}, {"amount_min": 2}, {"amount_max": 0}]

# Prints, for each search, the reason for which it has failed by the second page.
SEARCH = """
const { BankClient } = require('bank-cluster');
(async () => {
  const bank = new BankClient(process.env.BANK_GATEWAY);
  for (const search of [{ prefix: 'ann:' }, { labels: { job: '7' } }, { amountMin: 2n }, { amountMax: 9n }, {}]) {
    const second = ({ nextPageToken: pageToken }) => bank.getTransfersPage({ ...search, pageToken });
    const pages = bank.getTransfersPage({ ...search, limit: 1 }).then(second);
    console.log(await pages.then(() => 'listed', (error) => error.reason));
  }
  await bank.close();
})();
"""


@pytest.fixture(scope="module")
def old(tmp_path_factory):
    return unpack(tmp_path_factory.mktemp("old"), "0dc212e365eaca1d34d486517b7d0c69f191703a")


@pytest.mark.parametrize(("is_node_old", "is_gateway_old"), [(True, True), (True, False), (False, True)])
def test_no_client_returns_a_page_whose_conditions_were_ignored(tmp_path, old, is_node_old, is_gateway_old):
    make("typescript")
    with LocalCluster(tmp_path, nodes=1) as cluster:
        [node] = cluster.nodes.values()
        node.prefix, cluster.gateway.prefix = old.prefix * is_node_old, old.prefix * is_gateway_old
        cluster.start()
        cluster.start_gateway()
        with cluster.client() as bank:
            for account in ("ann:a", "bob", "shop"):
                bank.create_account(account, initial_balance=100)
            bank.transfer("bob", "shop", 1)
            for amount in (2, 3):
                bank.transfer("ann:a", "shop", amount, labels={"job": "7"})
            for search in SEARCHES * is_node_old:
                with pytest.raises(BankError) as raised:
                    bank.list_transfers(**search)
                assert raised.value.reason == "PROGRAM_TOO_OLD"
        with grpc.insecure_channel(cluster.gateway_address) as channel:
            ask = ledger_pb2_grpc.LedgerServiceStub(channel).ListTransfers
            for search in SEARCHES:
                if is_gateway_old:
                    page = ask(ledger_pb2.ListTransfersRequest(**search))
                    assert (page.searched, len(page.transfers) == 3) == (not is_node_old, is_node_old)
                else:
                    with pytest.raises(grpc.RpcError, match="does not know all of this call"):
                        ask(ledger_pb2.ListTransfersRequest(**search))
        printed = run("node", "-e", SEARCH, BANK_GATEWAY=cluster.gateway_address)
        assert printed.split() == [*["PROGRAM_TOO_OLD"] * 4, "listed"]

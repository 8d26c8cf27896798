"""Over gRPC and in Node.js, too, a page of an old bank is full, or is the last one, or says that a scan has stopped."""

import subprocess

import grpc
import pytest

from bankd.client import NO_FLOOR, legs
from bankd.core.ledger.reads.plan import SELECTED_ROWS_MAX
from bankd.local import LocalCluster
from bankd.pb.ledger_pb2 import ListTransfersRequest
from tests.ages import aged
from tests.contract.node_js import PACKAGE
from tests.server.gateway.harness.calls import DEADLINE_S, Bank

FIRST_PAGES = """
const { BankClient } = require('bank-cluster');
(async () => {
  const bank = new BankClient(process.argv[1], { timeoutMs: 60000 });
  for (const conditions of [
    { account: 'ann', newestFirst: true, limit: 20 }, { reference: 'INV-1' }, { labels: { order: '1' } },
    { account: 'fees', text: 'tea' },
  ]) {
    const page = await bank.getTransfersPage(conditions);
    console.log(page.transfers.length, page.nextPageToken !== '', page.stoppedEarly);
  }
  await bank.close();
})();
"""

pytestmark = [pytest.mark.tools, pytest.mark.processes]


@pytest.fixture(scope="module")
def address(tmp_path_factory):
    """ann has 30 payments in a history file, and one in memory."""
    folder = tmp_path_factory.mktemp("old")
    with aged(file_rows=2048), LocalCluster(folder, name="main", nodes=1, grpc=True) as cluster:
        cluster.start()
        with cluster.client(timeout_s=60) as bank:
            bank.submit([legs.open("cards", floor=NO_FLOOR), legs.open("ann"), legs.open("fees")])
            bank.transfer_columns("cards", "ann", [10] * 30)
            bank.transfer_columns("cards", "fees", [1] * SELECTED_ROWS_MAX)
            bank.transfer("ann", "fees", 5, memo="tea", reference="INV-1", labels={"order": "1"})
            bank.get_balance("ann")
        assert len(list(folder.rglob("*.rows"))) == 2
        [address] = cluster.grpc_addresses.values()
        yield address


@pytest.mark.parametrize(
    ("conditions", "expected"),
    [
        ({"account": {"id": "ann"}, "newest_first": True, "limit": 20}, (20, True, False)),
        ({"account": {"id": "fees"}}, (100, True, False)),
        ({"reference": "INV-1"}, (1, False, False)),
        ({"labels": {"order": "1"}}, (1, False, False)),
        ({"account": {"id": "fees"}, "text": "tea"}, (0, True, True)),
    ],
    ids=["newest", "without a limit", "reference", "label", "scan"],
)
def test_the_first_page_over_grpc(address, conditions, expected):
    with grpc.insecure_channel(address) as channel:
        page = Bank(channel).ledger.ListTransfers(ListTransfersRequest(**conditions), timeout=DEADLINE_S)
    assert (len(page.transfers), bool(page.next_page_token), page.stopped_early) == expected


@pytest.mark.usefixtures("typescript")
def test_the_first_pages_in_node_js(address):
    printed = subprocess.check_output(["node", "-e", FIRST_PAGES, address], cwd=PACKAGE, text=True, timeout=300)
    assert printed.splitlines() == ["20 true false", "1 false false", "1 false false", "0 true true"]

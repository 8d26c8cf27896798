"""The releases that have holds, from git, beside extended holds and captures beyond a hold (K64)."""

import json
import subprocess

import pytest

from bankd.client import NEVER, legs
from bankd.errors import BankError, Exit
from bankd.local import LocalCluster
from bankd.types import LegKind
from tests.contract.node_js import PACKAGE, make
from tests.project.compatibility.old_clients import bankctl
from tests.project.compatibility.program import TODAY
from tests.project.compatibility.program import release_0_2_0 as release_0_2_0
from tests.project.compatibility.program import release_0_3_0 as release_0_3_0
from tests.project.compatibility.program import release_0_4_0 as release_0_4_0

pytestmark = [pytest.mark.processes, pytest.mark.tools]

H = {"source": "ann", "target": "card"}

CLIENT = """
import sys
from bankd.client import SyncBankClient
from bankd.errors import BankError

with SyncBankClient(sys.argv[1], timeout_s=30) as bank:
    hold = bank.get_hold("stay")
    print(hold.amount, hold.expires_at, [row.tx_id for row in hold.rows], [one.held for one in bank.iter_holds()])
    print([leg.tx_id for leg in bank.get_transaction("both").legs])
    try:
        bank.get_transaction("more")
    except BankError as error:
        print(error.reason)
    print(bank.capture("stay", tx_id="last").amount, bank.reverse("tip").amount, bank.reverse("late").amount)
    for change in bank.watch(after=hold.rows[0].index, kinds=["hold", "capture", "release", "expire"]):
        print(change.transfer.tx_id, end=" ")
        if change.transfer.tx_id == "last":
            break
"""


ALL_KINDS = """
const { BankClient, ROW_KINDS } = require('bank-cluster');
(async () => {
  const bank = new BankClient(process.argv[1], { timeoutMs: 30_000 });
  const { transfers } = await bank.getTransfersPage({ account: 'ann', kinds: ROW_KINDS });
  const { changes } = await bank.getChangesPage({ account: 'ann', after: '0', kinds: ROW_KINDS });
  console.log(transfers.at(-1).txId, changes.at(-1).transfer.txId);
  await bank.close();
})();
"""


@pytest.fixture
def cluster(tmp_path):
    with LocalCluster(tmp_path, nodes=1, settings={"storage": 'min_free = "0B"'}) as cluster:
        yield cluster


def place_holds(bank):
    bank.submit([legs.open("ann", floor=-1000), legs.open("card")])
    bank.hold("ann", "card", 20, tx_id="lunch")
    bank.hold("ann", "card", 450, tx_id="stay")


@pytest.mark.nightly
@pytest.mark.parametrize("release", ["release_0_2_0", "release_0_3_0", "release_0_4_0"])
def test_old_client_reads_captures_watches_and_exports_and_its_audit_refuses_to_judge(cluster, release, request):
    old = request.getfixturevalue(release)
    cluster.start()
    with cluster.client(timeout_s=30.0) as bank:
        place_holds(bank)
        assert not bank.try_submit([legs.extend("stay", 999, **H)]).ok
        assert bankctl(old, cluster, "audit --ended-holds").returncode == Exit.OK
        bank.extend_hold("stay", 60, expires_in=NEVER, tx_id="more")
        bank.submit([legs.transfer("ann", "card", 1), legs.extend("stay", 5, **H)], tx_id="both")
        bank.capture("lunch", 23, beyond_hold=True, tx_id="tip")
        bank.capture("lunch", 7, beyond_hold=True, tx_id="late")
    for command in ("export all.jsonl", "export all.csv", "audit", "hold show stay", "history ann --kind all"):
        ran = bankctl(old, cluster, command)
        assert ran.returncode == Exit.OK, f"{command}: {ran.stderr}"
    rows = map(json.loads, (cluster.directory / "all.jsonl").read_text().splitlines())
    assert [row["amount"] for row in rows if row["change"] in ("transfer", "capture")] == ["1", "23", "7"]
    ran = bankctl(old, cluster, "audit --ended-holds")
    assert (ran.returncode, ran.stdout, "bankctl of 0.5.0 or later" in ran.stderr) == (Exit.NOT_ALLOWED, "", True)

    ran = old.run("-c", CLIENT, cluster.endpoints[0])
    expected = ["515 None ['stay'] [515]", "['both#1']", "EXTENSIONS_NOT_REQUESTED", "515 23 7", "tip late last "]
    assert ran.stdout.splitlines() == expected, ran.stderr
    for file in ("all.jsonl", "all.csv"):
        ran = bankctl(TODAY, cluster, f"export {file}")
        assert "3 changes added" in ran.stdout, ran.stderr


def test_node_of_0_4_0_serves_this_client_and_its_holds_grow_after_the_raise(cluster, release_0_4_0):
    [node] = cluster.nodes.values()
    node.prefix = release_0_4_0.prefix
    cluster.start()
    writes = [legs.extend("stay", 60, **H), legs.capture("lunch", 23, beyond_hold=True, **H)]
    with cluster.client(timeout_s=30.0) as bank:
        place_holds(bank)
        first = bank.list_transfers("ann", kinds=list(LegKind), limit=2)
        assert {bank.try_submit([leg]).error.reason for leg in writes} == {"PROGRAM_TOO_OLD"}
        with pytest.raises(BankError) as raised:
            bank.list_transfers(kinds=["extend"])
        assert raised.value.reason == "PROGRAM_TOO_OLD"
        assert bankctl(TODAY, cluster, "audit --ended-holds").returncode == Exit.OK
        node.terminate()
        node.prefix = TODAY.prefix
        node.start()
        cluster.wait_answers(node)
        second = bank.list_transfers("ann", kinds=list(LegKind), page_token=first.next_page_token)
        assert [row.tx_id for row in second.transfers] == ["stay"]
        assert {bank.try_submit([leg]).error.reason for leg in writes} == {"CLUSTER_VERSION_TOO_LOW"}
        bank.cluster.upgrade()
        assert (bank.submit(writes).legs[1].beyond, bank.get_hold("stay").held) == (3, 510)


@pytest.mark.parametrize("is_gateway_old", [False, True])
def test_node_js_lists_all_kinds_of_rows_of_a_node_of_0_4_0(cluster, release_0_4_0, is_gateway_old):
    make("typescript")
    [node] = cluster.nodes.values()
    node.prefix, cluster.gateway.prefix = release_0_4_0.prefix, (release_0_4_0 if is_gateway_old else TODAY).prefix
    cluster.start()
    cluster.start_gateway()
    with cluster.client(timeout_s=30.0) as bank:
        place_holds(bank)
    command = ["node", "-e", ALL_KINDS, cluster.gateway_address]
    ran = subprocess.run(command, cwd=PACKAGE, capture_output=True, text=True, timeout=120)
    assert ran.stdout == "stay stay\n", ran.stderr

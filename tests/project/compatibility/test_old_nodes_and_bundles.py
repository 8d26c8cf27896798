"""Worker processes and nodes of release 0.12.0 work with today's while leaders join their writes into bundles."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from bankd.client import NO_FLOOR, legs
from bankd.client.toolkit.reads import read_log
from bankd.core.ledger.commands import SubmitTransactions
from bankd.core.raft.messages import EntryType
from bankd.local import LocalCluster
from bankd.wire.entries import decode_batch
from tests.project.compatibility.program import TODAY
from tests.project.compatibility.program import release_0_12_0 as release_0_12_0

pytestmark = [pytest.mark.processes, pytest.mark.tools]

# Each thread has a connection of its own. All pay in the same moment, and all repeat one id.
WORKERS = """
import sys, threading
from concurrent.futures import ThreadPoolExecutor
from bankd.client import SyncBankClient, legs

endpoint, name = sys.argv[1:]
together = threading.Barrier(6, timeout=60)

def work(number):
    firsts = 0
    with SyncBankClient(endpoint, timeout_s=60) as bank:
        for order in range(20):
            together.wait()
            firsts += not bank.transfer("ann", "shop", 1, tx_id=f"{name} {order}", currency="EUR", memo="once").repeated
            together.wait()
            bank.submit([legs.transfer("ann", payee, 2, currency="EUR") for payee in ("shop", "tax")], reference="R")
    return firsts

with ThreadPoolExecutor(6) as threads:
    print(sum(threads.map(work, range(6))))
"""


def bundled_kinds(bank, after):
    """Return the kinds of the commands after this log index that have the writes of several calls."""
    kinds = set()
    while (page := read_log(bank, after, 60)).bodies:
        after += len(page.bodies)
        bodies = [body for kind, body in zip(page.types, page.bodies, strict=True) if kind == EntryType.COMMANDS]
        for command in [command for body in bodies for command in decode_batch(body).commands]:
            if len(command.transactions if isinstance(command, SubmitTransactions) else command) > 1:
                kinds.add(type(command).__name__)
    return kinds


@pytest.mark.nightly
def test_released_and_new_workers_pay_through_either_leader_and_all_nodes_have_one_digest(tmp_path, release_0_12_0):
    old = release_0_12_0
    with LocalCluster(tmp_path / "bank", settings={"storage": 'min_free = "0B"'}) as cluster:
        cluster.nodes["n2"].prefix = cluster.nodes["n3"].prefix = old.prefix
        cluster.start()
        with cluster.client(timeout_s=60) as bank, ThreadPoolExecutor() as threads:
            bank.add_currency("EUR", exponent=2)
            bank.submit([legs.open(name, currency="EUR", floor=NO_FLOOR) for name in ("ann", "shop", "tax")])
            for leader in "n1", "n2":
                if cluster.wait_leader() != leader:
                    bank.cluster.transfer_leader(leader)
                before = bank.get_balance("ann").index
                runs = [
                    threads.submit(program.run, "-c", WORKERS, cluster.addresses[leader], f"{leader} {name}")
                    for name, program in (("old", old), ("new", TODAY))
                ]
                assert [(run.result().stdout, run.result().stderr) for run in runs] == [("20\n", "")] * 2
                assert bundled_kinds(bank, before) >= {"SubmitTransfers", "SubmitTransactions"}
            shop, tax = bank.get_balance("shop"), bank.get_balance("tax")
            assert (shop.balance, tax.balance) == (4 * 20 * (1 + 6 * 2), 4 * 20 * 6 * 2)
            assert len({bank.cluster.digest(tax.index, endpoint=one).digest for one in cluster.endpoints}) == 1

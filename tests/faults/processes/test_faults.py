"""Real processes under load while things go wrong: no acknowledged transfer is lost, and none takes effect twice."""

from pathlib import Path

import attrs
import pytest
import trio

from bankd.client import BankClient, RetryPolicy, SyncBankClient, TransferRequest
from bankd.errors import BankError, Exit, OutcomeUnknown, Overloaded
from bankd.local import LocalCluster
from bankd.server.process.memory import PAGE_BYTES
from tests.faults.processes import episode
from tests.faults.processes.harness.clusters import (
    N1,
    N3,
    SETTINGS,
    edit,
    judged,
    open_accounts,
    start_missing,
    status_of,
)
from tests.faults.processes.harness.load import ACCOUNTS
from tests.faults.processes.harness.tracing import tampered
from tests.waiting import GIVE_UP_S, whole_log

pytestmark = [pytest.mark.processes, pytest.mark.faults]

IN_FLIGHT_MAX = 50  # of a node; ten times as many callers come
CALLERS = 500
REFUSALS = 1000
RESIDENT_BYTES_MAX = 400 * 1024 * 1024  # of a node; at rest one has 60 MiB

BATCHES_MAX = 200
BATCH = 2000


@pytest.fixture
def memory(tmp_path):
    """A limit under which a node refuses writes once it has grown by 12 MiB. A new one uses 60 to 80 MiB."""
    with LocalCluster(tmp_path / "measured", nodes=1, settings=SETTINGS) as cluster:
        cluster.start()
        resident_pages = int(Path(f"/proc/{cluster.nodes[N1].pid}/statm").read_text().split()[1])
    return f"{((resident_pages * PAGE_BYTES >> 20) + 12) * 3 // 2}MiB"


def test_nodes_killed_together_under_load_come_back_with_every_acknowledged_transfer(cluster):  # P01, D20
    with judged(cluster, seed=2) as load:
        for node in cluster.nodes.values():
            node.kill()
        start_missing(cluster)
        load.wait_answered(100)


def test_every_fault_after_every_other_under_one_load_loses_nothing(tmp_path):
    """`make faults SEED=1` does the same, and continues with other seeds."""
    episode.check_machine()
    episode.run(tmp_path, 1, print)


@pytest.mark.parametrize(
    ("rule", "reason"), [("fdatasync:error=EIO:when=1", "DISK_FAILED"), ("pwrite64:error=ENOSPC:when=1", "DISK_FULL")]
)
def test_only_node_with_a_failing_disk_acknowledges_nothing_and_keeps_what_it_did(tmp_path, rule, reason):  # D14, D15
    with LocalCluster(tmp_path, nodes=1, settings=SETTINGS) as cluster:
        node = cluster.nodes[N1]
        cluster.start()
        with cluster.client() as client:
            open_accounts(client)
            client.transfer("acct0", "acct1", 100, tx_id="before")
        once = SyncBankClient(cluster.endpoints, cluster=cluster.name, retry=RetryPolicy(tries_max=1))
        with tampered(node, rule) as trace, once as client:
            with pytest.raises(OutcomeUnknown):
                client.transfer("acct0", "acct1", 10, tx_id="during")
            assert node.wait() == Exit.UNHEALTHY
            assert trace.used_again() == []
        assert f"error: {reason}: " in node.log_tail()
        cluster.start()
        with cluster.client() as client:
            balance = client.get_balance("acct1").balance
            assert balance == (1100 if client.get_transfer_status("during") is None else 1110)
            client.transfer("acct0", "acct1", 10, tx_id="during")
            assert client.get_balance("acct1").balance == 1110


def test_node_that_runs_out_of_memory_refuses_writes_and_starts_again_with_what_it_has(tmp_path, memory):  # K13
    settings = {**SETTINGS, "limits": f'memory = "{memory}"'}
    once = RetryPolicy(tries_max=1)
    with LocalCluster(tmp_path, nodes=1, settings=settings) as cluster:
        cluster.start()
        with SyncBankClient(cluster.endpoints, cluster=cluster.name, retry=once) as client:
            open_accounts(client)
            for batch in range(BATCHES_MAX):
                rows = [TransferRequest("acct0", "acct1", 1, f"{batch}-{row}-{'x' * 100}") for row in range(BATCH)]
                results = client.transfer_many(rows)
                if isinstance(results[-1].error, Overloaded):  # others have no funds, and take memory, too
                    break
            assert results[-1].error.reason == "OUT_OF_MEMORY"
            balance = client.get_balance("acct1").balance
        assert cluster.nodes[N1].terminate() == Exit.OK
        assert "memory_space enough=True" in whole_log(cluster.nodes[N1])
        cluster.start()
        with cluster.client() as client:
            assert client.get_balance("acct1").balance == balance
        assert cluster.nodes[N1].terminate() == Exit.OK
        edit(cluster.nodes[N1], memory, "1GiB")
        cluster.start()
        with cluster.client() as client:
            client.transfer("acct1", "acct0", 1)


@pytest.mark.nightly
def test_follower_that_runs_out_of_memory_starts_again_with_what_it_has_and_catches_up_with_more(
    tmp_path, memory
):  # K13
    storage = f"{SETTINGS['storage']}\nsnapshot_every = 20"  # the others soon have no entries for it any more
    with LocalCluster(tmp_path, settings={**SETTINGS, "storage": storage}) as cluster:
        small = cluster.nodes[N3]
        with small.config_path.open("a") as config:
            config.write(f'\n[limits]\nmemory = "{memory}"\n')
        cluster.start()
        with cluster.client(timeout_s=GIVE_UP_S) as client:
            open_accounts(client)
            for batch in range(BATCHES_MAX):
                rows = [TransferRequest("acct0", "acct1", 1, f"{batch}-{row}-{'x' * 100}") for row in range(BATCH)]
                client.transfer_many(rows)
                status = status_of(cluster, N3)
                if status and any("stores no more writes" in shortage.text for shortage in status.shortages):
                    break
            client.transfer_many([attrs.evolve(row, tx_id=f"last {row.tx_id}"[:128]) for row in rows])
        assert status_of(cluster, N3).applied_index < status_of(cluster, N1).applied_index
        assert small.terminate() == Exit.OK
        start_missing(cluster)
        assert small.terminate() == Exit.OK
        edit(small, memory, "1GiB")
        start_missing(cluster)
        cluster.wait_ready(N3)


@pytest.mark.nightly
def test_ten_times_the_callers_are_refused_in_bounds_and_the_cluster_recovers(tmp_path):  # X05, B1
    settings = {**SETTINGS, "limits": f"max_in_flight = {IN_FLIGHT_MAX}"}
    with LocalCluster(tmp_path, settings=settings) as cluster, judged(cluster, seed=70):
        trio.run(burst, cluster)
        assert all(node.running for node in cluster.nodes.values())
        assert max(resident_bytes_peak(node.pid) for node in cluster.nodes.values()) < RESIDENT_BYTES_MAX


async def burst(cluster):
    """Call without end from everywhere, until so many calls were refused."""
    refusals = 0

    async def call(client, scope):
        nonlocal refusals
        while refusals < REFUSALS:
            try:
                await client.get_balance(ACCOUNTS[0])
            except Overloaded:
                refusals += 1
            except BankError:
                pass  # a leader that was too busy to lead
        scope.cancel()

    once = RetryPolicy(tries_max=1)
    with trio.fail_after(GIVE_UP_S):
        async with (
            BankClient(cluster.endpoints, retry=once, max_in_flight=CALLERS) as client,
            trio.open_nursery() as nursery,
        ):
            for _ in range(CALLERS):
                nursery.start_soon(call, client, nursery.cancel_scope)


def resident_bytes_peak(pid):
    status = Path(f"/proc/{pid}/status").read_text()
    return next(int(line.split()[1]) * 1024 for line in status.splitlines() if line.startswith("VmHWM:"))

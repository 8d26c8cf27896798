"""Many times the calls that a cluster can serve: they are refused, while it leads, serves others,
and keeps its memory bounded.
"""

import time
from itertools import cycle
from pathlib import Path

import pytest

from bankd.client import SyncBankClient
from bankd.client.retry import RetryPolicy
from bankd.local import LocalCluster
from tests.faults.processes.flood import Flood
from tests.faults.processes.harness.clusters import SETTINGS, encrypt, open_accounts
from tests.faults.processes.harness.verdict import check_digests
from tests.waiting import wait_until

pytestmark = [pytest.mark.processes, pytest.mark.faults]

IN_FLIGHT_MAX = 50  # of a node; each of the connections has ten times as many calls
REFUSALS = 1000
TRANSFERS = 20
FLOOD_S = 15.0  # several election timeouts, and longer than a connection may leave answers unread
RESIDENT_BYTES_MAX = 400 * 1024 * 1024  # of a node; at rest one has 60 MiB
RAFT = 'heartbeat = "100ms"\nelection_timeout = "2s"'  # a busy machine alone causes no election


def resident_bytes_peak(pid):
    status = Path(f"/proc/{pid}/status").read_text()
    return next(int(line.split()[1]) * 1024 for line in status.splitlines() if line.startswith("VmHWM:"))


@pytest.mark.parametrize(
    ("through", "encrypted", "seconds"),
    [
        ("leader", True, 0.0),
        ("gRPC", False, 0.0),
        ("leader", True, FLOOD_S),
        ("follower", False, FLOOD_S),
    ],
)
# X05, N09, B1.
def test_flood_is_refused_and_neither_raft_nor_other_callers_suffer(tmp_path, seconds, through, encrypted):
    settings = {**SETTINGS, "raft": RAFT, "limits": f"max_in_flight = {IN_FLIGHT_MAX}"}
    with LocalCluster(tmp_path, settings=settings, grpc=through == "gRPC") as cluster:
        credentials = encrypt(cluster) if encrypted else None
        cluster.start()
        leader = cluster.wait_leader()
        flooded = cluster.addresses[next(node for node in cluster.nodes if (node == leader) is (through != "follower"))]
        if through == "gRPC":
            flooded = cluster.grpc_addresses[leader]
        with cluster.client(timeout_s=30.0) as client:
            open_accounts(client)
            before = client.cluster.node_status(cluster.addresses[leader])
            with Flood(flooded, credentials, grpc=through == "gRPC") as flood:
                ends_at = time.monotonic() + seconds
                wait_until("calls are refused", lambda: flood.answers["OVERLOADED"] > REFUSALS)
                for count, pair in enumerate(cycle([("acct0", "acct1"), ("acct1", "acct0")])):
                    if count >= TRANSFERS and time.monotonic() >= ends_at:
                        break
                    client.transfer(*pair, 1)
            assert set(flood.answers) <= {"", "ACCOUNT_EXISTS", "OVERLOADED", "RATE_LIMITED"}
            wait_until("calls succeed at the first try", lambda: serves(cluster))
            after = client.cluster.node_status(cluster.addresses[leader])
            assert (after.role, after.term) == ("leader", before.term)
            assert max(resident_bytes_peak(node.pid) for node in cluster.nodes.values()) < RESIDENT_BYTES_MAX
            check_digests(client, cluster.endpoints)


def serves(cluster):
    """Whether each of some transfers takes little time, without a second try."""
    once = RetryPolicy(tries_max=1)
    with SyncBankClient(cluster.endpoints, cluster=cluster.name, timeout_s=1.0, retry=once) as client:
        outcomes = [client.try_transfer("acct0", "acct1", 1) for _ in range(TRANSFERS)]
    return all(outcome.error is None for outcome in outcomes)

"""Steps that several scenarios take: pay, wait for history files, install a program."""

import trio

from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.simulator.history.records import Moved, Opened
from bankd.testing.in_process.world import ELECTION_TIMEOUT_S
from bankd.types import NodeId

FILE_ROWS = 8
# The newest cluster version of this release, and of a pretend next one with the same formats.
OLD, NEW = CLUSTER_VERSION_NEWEST, CLUSTER_VERSION_NEWEST + 1


def spilled_rows(node):
    spilled = node.replica.ledger._transfers.spilled
    return 0 if spilled is None else spilled.rows


async def pay(client, count, first=0):
    for number in range(first, first + count):
        assert isinstance(await client.move("a", "b", 1, tx_id=f"t{number}"), Moved)


async def wait_spilled(cluster, rows):
    await cluster.wait_until(
        lambda: all(spilled_rows(node) >= rows and not node.replica.snapshots.can_forget for node in cluster.running())
    )


async def works(client, account):
    return isinstance(await client.open(account, 100, timeout_s=10.0), Opened)


N1, N2, N3, N4 = map(NodeId, ("n1", "n2", "n3", "n4"))


async def install(cluster, reads, *names):
    """Stop one node after the other, and start it with another program."""
    for name in names or cluster.node_ids:
        host = cluster.hosts[name]
        await host.shut_down()
        host.reads = reads
        await cluster.start(name)
        await trio.sleep(ELECTION_TIMEOUT_S)

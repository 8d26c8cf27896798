"""Report when a node that has started is ready to serve.

It is ready when a leader has confirmed a read, and the node has applied all that was committed by then. `/readyz`,
`bankctl cluster health` and systemd wait for that, so a rolling restart does not stop the next node too early.

Without a leader, systemd waits for LEADER_S_MAX at most: `systemctl start` on the first node of a cluster must return
before the other nodes are started.
"""

import logging
from typing import Final

import trio

from bankd.core.ledger.queries import GetBalance
from bankd.core.raft.quorum import has_quorum, majority
from bankd.core.replica.effects import ReadDone
from bankd.core.replica.events import ReadCall
from bankd.server.node.replica_driver.calls import InternalCall
from bankd.server.node.replica_driver.loop import monotonic_ns
from bankd.server.node.replica_driver.node import Node
from bankd.server.process.service_manager import STARTED, ServiceManager
from bankd.types import LINEARIZABLE, OPENING_ACCOUNT

log = logging.getLogger("bankd.node.readiness")

READ_S_MAX: Final = 1.0  # the deadline of one read, which a shutdown waits for
PAUSE_S: Final = 0.05  # between two attempts to read
LEADER_S_MAX: Final = 10.0  # an election takes 1 to 2 s
CONNECT_S: Final = 3.0  # before the first warning about missing voters; nodes that start together connect sooner
REMIND_S: Final = 60.0  # between further warnings


async def report_readiness(node: Node, service_manager: ServiceManager) -> None:
    """Set `node.has_caught_up` as soon as the node is ready, and tell systemd and the log."""
    has_notified = False
    notify_anyway_at_s = trio.current_time() + LEADER_S_MAX
    warn_at_s = trio.current_time() + CONNECT_S
    while not await can_read(node):
        if node.draining:
            return
        if not has_notified and node.replica.raft.leader_id is None and trio.current_time() >= notify_anyway_at_s:
            service_manager.notify(STARTED)
            has_notified = True
        if node.replica.raft.leader_id is None and trio.current_time() >= warn_at_s:
            warn_of_missing_voters(node)
            warn_at_s = trio.current_time() + REMIND_S
        await trio.sleep(PAUSE_S)
    node.has_caught_up = True
    log.info("node_ready node=%s applied_index=%d", node.identity.node_id, node.replica.ledger.applied_index)
    if not has_notified:
        service_manager.notify(STARTED)


def warn_of_missing_voters(node: Node) -> None:
    """Log which nodes must start, if this one reaches too few voters to elect a leader."""
    configuration = node.replica.raft.configuration
    node_id = node.identity.node_id
    reached = {node_id, *(peer for peer, link in node.links.items() if link.connected)}
    if (missing := configuration.voters - reached) and not has_quorum(configuration, reached):
        voters = len(configuration.voters)
        why = f"the bank serves once {majority(voters)} of its {voters} voters are connected: start the missing nodes"
        log.warning("waits_for_quorum node=%s missing=%s why=%r", node_id, ",".join(sorted(missing)), why)


async def can_read(node: Node) -> bool:
    """Make a linearizable read, and return whether it was answered."""
    if node.replica.raft.leader_id is None:
        return False
    read = InternalCall(quiet=True)
    deadline_ns = monotonic_ns() + int(READ_S_MAX * 1e9)
    call = ReadCall(read, GetBalance(OPENING_ACCOUNT), LINEARIZABLE, deadline_ns)
    node.submit(messages=[], calls=(call,))
    await read.wait_answered()
    return isinstance(read.result, ReadDone)

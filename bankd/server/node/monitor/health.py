"""A node's liveness and readiness checks, for /livez, /readyz, gRPC health and systemd's watchdog.

The reasons are served without authentication, so they must contain nothing secret.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

import attrs
import trio
from trio_util import periodic

from bankd.base.config import Config
from bankd.errors import Code, Refusal
from bankd.server.node.replica_driver.loop import monotonic_ns
from bankd.server.node.replica_driver.node import Node
from bankd.server.node.tasks.progress import LongSteps
from bankd.server.process.service_manager import PINGS_PER_WATCHDOG, WORKS, ServiceManager
from bankd.storage.replica.start import tick_s
from bankd.wire.tls.chain import why_expired

STARTING: Final = Refusal(
    Code.UNAVAILABLE, "STARTING", "the node is still loading its data (try again later)", retryable=True
)

# The main loop counts as stuck after this long without an iteration ("turn"). It normally takes at least two turns per
# election timeout, and mostly several per second.
TURN_S_MAX: Final = 5.0
WRITE_S_MAX: Final = 30.0  # far beyond any fsync of a disk that works


@attrs.define
class Health:
    """The health of the process.

    `node` is None while the process starts, which may take minutes, and while the node restarts within it.
    `is_stopping` says that the process was asked to end. `waiting` says what a node without data waits for.
    """

    _config: Config
    node: Node | None = None
    is_stopping: bool = False
    long_steps: LongSteps = attrs.field(factory=LongSteps)  # the progress of slow work, such as loading a snapshot
    waiting: Refusal | None = None

    @property
    def absence(self) -> Refusal:
        """The answer to a call while there is no `node`."""
        return self.waiting or STARTING

    def why_stuck(self) -> str:
        """Return why only a restart can help, or "" if the process works."""
        node = self.node
        if node is None:
            return ""
        turn_s_max = max(TURN_S_MAX, 2 * self._config.raft.election_timeout_s)
        if monotonic_ns() - node.loop.turns.last_turn_ns > turn_s_max * 1e9:
            return f"the replica has done nothing for {turn_s_max:.0f} s"
        if node.replica.raft.is_disk_stalled(int(WRITE_S_MAX / tick_s(self._config))):
            return f"the disk has not finished a write for {WRITE_S_MAX:.0f} s"
        return ""

    def why_not_ready(self) -> str:
        """Return why clients should use another node, or ""."""
        node = self.node
        if node is None:
            return "the node is still loading its data" if self.waiting is None else self.waiting.message
        raft = node.replica.raft
        link = node.leader_link
        if node.draining or self.is_stopping:
            return "the node is shutting down"
        if expired := why_expired(node.encryption.first_expiry()):
            return expired
        # A `Shortage` is a status that says why a node refuses writes. The write gate's is not about disk or memory: it
        # is set only if another copy of the bank, such as one restored from a backup, has replaced this one.
        replaced_status = node.write_gate.shortage
        if replaced_status is not None:
            return f"the node {replaced_status.text}"
        if node.access.read_hangs:
            return "the node cannot check callers, because its read of auth.tokens hangs"
        if raft.is_refilling:
            return "the node lost data, and is fetching it from a leader again"
        if not raft.configuration.members:
            return "the node is waiting to be added to the cluster"
        if node.copy_guard.is_paused:
            return "the node is paused, because a copy of it is running"
        if raft.leader_id is None:
            return "there is no leader"
        if link is not None and not link.connected:
            return "the node is not connected to the leader"
        if not node.has_caught_up:
            return "the node is still applying its log"
        if not node.resources.takes_writes and node.stalls.leader_applied_index > node.replica.ledger.applied_index:
            return "the node has no room for new writes, so its data is old"
        if node.replica.is_stuck:
            return "the node applies no writes, because it cannot read a history file"
        stall = node.stalls.own or node.stalls.hung_read  # set if it has stopped storing or applying the log
        return self.why_stuck() or ("" if stall is None else f"the node {stall.text}")


@asynccontextmanager
async def reporting_health(health: Health, to: ServiceManager) -> AsyncIterator[None]:
    """While the block runs, tell systemd that the process works, unless only a restart can help."""
    if to.watchdog_s is None:
        yield
        return
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_report, health, to, to.watchdog_s / PINGS_PER_WATCHDOG)
        yield
        nursery.cancel_scope.cancel()


async def _report(health: Health, to: ServiceManager, interval_s: float) -> None:
    async for _ in periodic(interval_s):
        if not health.why_stuck():
            to.notify(WORKS)

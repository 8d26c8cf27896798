"""The faults that can be injected into a simulated cluster (`World`), with one method for each.

`end_all` ends the faults that these methods have begun. Only a `cut` or `flip` that has not happened yet stays pending.

A group is a set of hosts: nodes, or clients by the names of their processes. If the second group is left out, it means
all other nodes. So a fault affects a client's links only if a group names that client.

See docs/reference/guarantees.md for D2.
"""

from collections.abc import Sequence

import trio

from bankd.errors import DiskFailed
from bankd.server.auth.limits import CallLimiter
from bankd.testing.in_process.host import FREE_BYTES
from bankd.testing.in_process.network import Path
from bankd.testing.in_process.world import World
from bankd.types import NodeId
from bankd.wire.methods import Method

EXIT_S_MAX = 1.0  # the time within which a process must exit after its disk has failed

Group = Sequence[str] | str


class Faults:
    """Injects faults, and remembers them so that it can end them. A `Path` is one direction between two hosts."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._blocked: list[Path] = []
        self._stalled: list[Path] = []
        self._delayed: list[Path] = []
        self._suspended: list[NodeId] = []  # nodes that `freeze` or `keep_busy` has suspended
        self._hanging: list[NodeId] = []
        self._taken_slots: list[tuple[CallLimiter, str]] = []
        self._failing: list[NodeId] = []  # nodes given to `fail_disk`, whose failure may still be pending

    # Links

    def partition(self, group: Group, others: Group = ()) -> None:
        """Block all traffic between the groups in both directions, without closing any connection."""
        self.partition_one_way(group, others)
        self.partition_one_way(self._other_side(group, others), group)

    def partition_one_way(self, senders: Group, receivers: Group = ()) -> None:
        """Block all traffic from the senders to the receivers."""
        for path in self._paths(senders, receivers):
            path.blocked += 1
            self._blocked.append(path)

    def heal(self) -> None:
        """End every partition. Data that was sent in the meantime arrives late."""
        blocked, self._blocked = self._blocked, []
        for path in blocked:
            path.blocked -= 1
        self._world.network.release(*blocked)

    def stall(self, senders: Group, receivers: Group = ()) -> None:
        """Hold back all data from the senders to the receivers. Unlike in a partition, new connections succeed."""
        for path in self._paths(senders, receivers):
            path.stalled += 1
            self._stalled.append(path)

    def unstall(self) -> None:
        """End every stall, and deliver the data that was held back."""
        stalled, self._stalled = self._stalled, []
        for path in stalled:
            path.stalled -= 1
        self._world.network.release(*stalled)

    def delay(self, senders: Group, receivers: Group = (), *, by_s: float) -> None:
        """Add `by_s` to the latency from the senders to the receivers."""
        for path in self._paths(senders, receivers):
            path.added_s = by_s
            self._delayed.append(path)

    def end_delays(self) -> None:
        """Restore the normal latency of all paths."""
        delayed, self._delayed = self._delayed, []
        for path in delayed:
            path.added_s = 0.0

    def drop(self, group: Group, others: Group = ()) -> None:
        """Break every connection between the groups."""
        for one in _names(group):
            for other in self._other_side(group, others):
                self._world.network.reset(one, other)

    def cut(self, sender: str, receiver: str, *, after_bytes: int) -> None:
        """Break a connection after `after_bytes` more bytes have passed from the sender to the receiver."""
        self._world.network.path(sender, receiver).cut_after = after_bytes

    def flip(self, sender: str, receiver: str, *, after_bytes: int) -> None:
        """Flip one bit after `after_bytes` more bytes have passed from the sender to the receiver."""
        self._world.network.path(sender, receiver).flip_after = after_bytes

    # Processes

    async def kill(self, *node_ids: NodeId) -> None:
        """Kill these nodes, as SIGKILL does."""
        for node_id in node_ids:
            await self._world.hosts[node_id].kill()

    async def lose_power(self, *node_ids: NodeId) -> None:
        """Cut the power of these nodes' machines at the same moment.

        All processes are stopped before the first `await`, so that no node runs on while another is already down.
        """
        for node_id in node_ids:
            self._world.hosts[node_id].process.kill()
        for node_id in node_ids:
            await self._world.hosts[node_id].lose_power()

    def freeze(self, *node_ids: NodeId) -> None:
        """Stop these nodes, as SIGSTOP does."""
        for node_id in node_ids:
            self._world.hosts[node_id].process.stop()
            self._suspended.append(node_id)

    def keep_busy(self, *node_ids: NodeId) -> None:
        """Block the event loops of these nodes. Their disk threads keep running."""
        for node_id in node_ids:
            self._world.hosts[node_id].process.block()
            self._suspended.append(node_id)

    async def thaw(self) -> None:
        """End `freeze` and `keep_busy` for all nodes."""
        suspended, self._suspended = self._suspended, []
        for node_id in suspended:
            await self._world.hosts[node_id].process.resume()

    def overload(self, *node_ids: NodeId) -> None:
        """Take all slots for in-flight calls, so that these nodes refuse reads and writes as overloaded."""
        for node_id in node_ids:
            node = self._world.node(node_id)
            methods = (Method.TRANSFER, Method.GET_BALANCE, Method.DRY_RUN)
            for limiter in (*map(node.limiter_for, methods), node.poll_limiter):
                # One caller may take only a share of the slots, so invent a new caller for each slot.
                while True:
                    caller = f"other {len(self._taken_slots)}"
                    refusal = limiter.check(caller)
                    if refusal is not None:
                        break
                    limiter.take(caller)
                    self._taken_slots.append((limiter, caller))

    def end_overload(self) -> None:
        while self._taken_slots:
            limiter, caller = self._taken_slots.pop()
            limiter.give_back(caller)

    # Disks

    def hang_disk(self, node_id: NodeId) -> None:
        """Make the node's syncs block until `release_disk`."""
        self._world.hosts[node_id].committer.hang()
        self._hanging.append(node_id)

    async def release_disk(self) -> None:
        """End `hang_disk` for all nodes."""
        hanging, self._hanging = self._hanging, []
        for node_id in hanging:
            self._world.hosts[node_id].committer.release()
            await self._world.hosts[node_id].process.resume()

    def slow_disk(self, node_id: NodeId, *, by_s: float) -> None:
        """Add `by_s` to every operation of the node's disk. 0 restores the normal speed."""
        self._world.hosts[node_id].disk.added_ns = int(by_s * 1e9)

    def slow_syncs(self, node_id: NodeId, *, by_s: float) -> None:
        """Add `by_s` to every sync of the node's disk. Writes to the page cache stay fast."""
        self._world.hosts[node_id].disk.sync_added_ns = int(by_s * 1e9)

    def fail_disk(self, node_id: NodeId, operation: str = "sync", error: DiskFailed | None = None) -> None:
        """Make the next disk operation of this name fail, which ends the node."""
        host = self._world.hosts[node_id]
        host.may_fail = True
        host.disk.fail_next(operation, error)
        self._failing.append(node_id)

    def fill_disk(self, node_id: NodeId, *, noticed: bool) -> None:
        """Make every operation that needs disk space fail. With `noticed`, the node's check of free space sees it."""
        host = self._world.hosts[node_id]
        host.may_fail = True
        host.disk.full = True
        host.free_bytes = 0 if noticed else FREE_BYTES

    def empty_disk(self, node_id: NodeId) -> None:
        """End `fill_disk` for this node."""
        self._world.hosts[node_id].disk.full = False
        self._world.hosts[node_id].free_bytes = FREE_BYTES

    # Ending all faults

    async def end_all(self) -> None:
        """End the lasting faults, and start every node that is down, except those in `World.lost`."""
        self.heal()
        self.unstall()
        self.end_delays()
        self.end_overload()
        self._world.network.slow_links.clear()
        await self.thaw()
        await self.release_disk()
        await self._assert_exit_after_disk_failure()
        await self.kill(*self._failing)  # Killing the process also discards a disk failure that is still pending.
        for node_id, host in self._world.hosts.items():
            host.disk.added_ns = host.disk.sync_added_ns = 0
            self._world.network.heal(node_id)
            self.empty_disk(node_id)
            if host.shutdown.is_set():
                await host.stopped.wait()  # The node is shutting down. It cannot be started until it has stopped.
            if node_id not in self._world.lost:
                await self._world.start(node_id)

    async def _assert_exit_after_disk_failure(self) -> None:
        """Assert that every process whose disk has failed exits within EXIT_S_MAX, as guarantee D2 requires."""
        for node_id, host in self._world.hosts.items():
            if host.runs_on_a_failed_disk:
                with trio.move_on_after(EXIT_S_MAX):
                    await host.stopped.wait()
            assert not host.runs_on_a_failed_disk, f"D2: {node_id} runs on, and its disk failed"

    def _paths(self, senders: Group, receivers: Group) -> list[Path]:
        network = self._world.network
        receiver_names = self._other_side(senders, receivers)
        return [network.path(sender, receiver) for sender in _names(senders) for receiver in receiver_names]

    def _other_side(self, group: Group, others: Group) -> Sequence[str]:
        """Return `others`, or if that is empty, all nodes outside `group`."""
        return _names(others) or [node_id for node_id in self._world.node_ids if node_id not in _names(group)]


def _names(group: Group) -> list[str]:
    return [group] if isinstance(group, str) else list(group)

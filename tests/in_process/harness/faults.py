"""What can go wrong in a world, one method each.

What is begun here is ended by `end_all`, whatever else happened meanwhile.

Groups are of hosts: nodes, and clients by the names of their processes. Where a second group is left out, it is
all other nodes: clients reach all nodes unless they are named.
"""

from collections.abc import Callable, Sequence

import trio

from tests.in_process.harness.host import FREE_BYTES

END_S_MAX = 1.0  # from the failure of its disk to the end of a process

Group = Sequence[str] | str
Fault = Callable[..., None]


class Faults:
    def __init__(self, world):
        self._world = world
        self._blocked = []
        self._stalled = []
        self._delayed = []
        self._standing = []
        self._hanging = []
        self._failing = []  # perhaps not yet

    # Links

    def partition(self, group, others=()):
        """Nothing passes between the groups, either way, and no connection closes."""
        self.partition_one_way(group, others)
        self.partition_one_way(self._rest(group, others), group)

    def partition_one_way(self, senders, receivers=()):
        """Nothing passes from the one group to the other."""
        for path in self._paths(senders, receivers):
            path.blocked += 1
            self._blocked.append(path)

    def heal(self):
        """End every partition; what was sent meanwhile comes late."""
        blocked, self._blocked = self._blocked, []
        for path in blocked:
            path.blocked -= 1
        self._world.network.release(*blocked)

    def stall(self, senders, receivers=()):
        """Connections stand and can be made, but what the one group sends never reaches the other."""
        for path in self._paths(senders, receivers):
            path.stalled += 1
            self._stalled.append(path)

    def unstall(self):
        """Everything that was held back arrives together."""
        stalled, self._stalled = self._stalled, []
        for path in stalled:
            path.stalled -= 1
        self._world.network.release(*stalled)

    def delay(self, senders, receivers=(), *, by_s):
        """What is sent from now on takes longer."""
        for path in self._paths(senders, receivers):
            path.added_s = by_s
            self._delayed.append(path)

    def end_delays(self):
        """Everything takes its own time again."""
        delayed, self._delayed = self._delayed, []
        for path in delayed:
            path.added_s = 0.0

    def drop(self, group, others=()):
        """Break every connection between the groups."""
        for one in _names(group):
            for other in self._rest(group, others):
                self._world.network.reset(one, other)

    def cut(self, sender, receiver, *, after_bytes):
        """Break the connection that carries this byte, counted from now, in front of it."""
        self._world.network.path(sender, receiver).cut_after = after_bytes

    def flip(self, sender, receiver, *, after_bytes):
        """Turn over a bit of this byte, counted from now."""
        self._world.network.path(sender, receiver).flip_after = after_bytes

    # Processes

    async def kill(self, *node_ids):
        """SIGKILL."""
        for node_id in node_ids:
            await self._world.hosts[node_id].kill()

    async def lose_power(self, *node_ids):
        """Their machines lose power together."""
        for node_id in node_ids:
            self._world.hosts[node_id].process.kill()
        for node_id in node_ids:
            await self._world.hosts[node_id].lose_power()

    def freeze(self, *node_ids):
        """SIGSTOP."""
        for node_id in node_ids:
            self._world.hosts[node_id].process.stop()
            self._standing.append(node_id)

    def keep_busy(self, *node_ids):
        """Their event loops are held up; their disks' threads go on."""
        for node_id in node_ids:
            self._world.hosts[node_id].process.block()
            self._standing.append(node_id)

    async def thaw(self):
        """SIGCONT, and the end of what held the loops up."""
        standing, self._standing = self._standing, []
        for node_id in standing:
            await self._world.hosts[node_id].process.resume()

    # Disks

    def hang_disk(self, node_id):
        """Its syncs do not return."""
        self._world.hosts[node_id].committer.hang()
        self._hanging.append(node_id)

    async def release_disk(self):
        """Disks that hung go on."""
        hanging, self._hanging = self._hanging, []
        for node_id in hanging:
            self._world.hosts[node_id].committer.release()
            await self._world.hosts[node_id].process.resume()

    def slow_disk(self, node_id, *, by_s):
        """Every operation takes so much longer; 0.0: no more."""
        self._world.hosts[node_id].disk.added_ns = int(by_s * 1e9)

    def fail_disk(self, node_id, operation="sync", error=None):
        """The next operation of that name fails, and with it the node."""
        host = self._world.hosts[node_id]
        host.may_fail = True
        host.disk.fail_next(operation, error)
        self._failing.append(node_id)

    def fill_disk(self, node_id, *, noticed):
        """Whatever needs room fails. `noticed`: the node is told in time."""
        host = self._world.hosts[node_id]
        host.may_fail = True
        host.disk.full = True
        host.free_bytes = 0 if noticed else FREE_BYTES

    def empty_disk(self, node_id):
        """There is room again."""
        self._world.hosts[node_id].disk.full = False
        self._world.hosts[node_id].free_bytes = FREE_BYTES

    # The end of it all

    async def end_all(self):
        """End whatever was begun, and start every node that does not run."""
        self.heal()
        self.unstall()
        self.end_delays()
        await self.thaw()
        await self.release_disk()
        await self._see_failed_end()
        await self.kill(*self._failing)  # whatever is still to fail does so with its process
        for node_id, host in self._world.hosts.items():
            host.disk.added_ns = 0
            self._world.network.heal(node_id)
            self.empty_disk(node_id)
            if host.shutdown.is_set():
                await host.stopped.wait()  # it was asked to end: without this it would not be started again
            if node_id not in self._world.lost:
                await self._world.start(node_id)

    async def _see_failed_end(self):
        """D2: a disk that failed, or was full, ends its process."""
        for node_id, host in self._world.hosts.items():
            if host.runs_on_a_failed_disk:
                with trio.move_on_after(END_S_MAX):
                    await host.stopped.wait()
            assert not host.runs_on_a_failed_disk, f"D2: {node_id} runs on, and its disk failed"

    def _paths(self, senders, receivers):
        network, there = self._world.network, self._rest(senders, receivers)
        return [network.path(sender, receiver) for sender in _names(senders) for receiver in there]

    def _rest(self, group, others):
        return _names(others) or [node_id for node_id in self._world.node_ids if node_id not in _names(group)]


def _names(group):
    return [group] if isinstance(group, str) else list(group)

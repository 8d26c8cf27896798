"""Somebody who changes the members all the time, whatever else goes wrong: one change after the other,
drawn from a stream.

Nodes come, go, take the place of others, and come back with an empty disk. What is refused, or takes too long, is left
half done, and the next change meets that. No second disk is emptied before the first node votes again.
"""

from collections.abc import Awaitable, Callable

import attrs
import trio

from bankd.base.config.settings import ClusterSection
from bankd.client.aio import ClusterAdmin
from bankd.errors import BankError, NodeRemoved
from bankd.status import MembershipReport
from bankd.testing.in_process.world import CLUSTER, address_of
from bankd.types import NodeId

GAP_MS_MAX = 3_000
TRY_S = 4.0
TRIES_MAX = 5
VOTERS_MIN = 3
VOTERS_MAX = 5
SETTLED_S = 30.0

Change = Callable[[ClusterAdmin], Awaitable[MembershipReport]]


class Operator:
    """`done` counts the changes that came to their end."""

    def __init__(self, world, stream):
        self.done = 0
        self._world = world
        self._stream = stream
        self._last_number = len(world.node_ids)
        self._wiped = None  # and not back yet

    async def run(self):
        """Until cancelled."""
        while True:
            await trio.sleep(self._stream.below(GAP_MS_MAX) / 1000)
            if (now := self._configuration()) is None:
                continue
            kinds = [self._replace, self._wipe]
            if len(now.voters) < VOTERS_MAX:
                kinds.append(self._add)
            if len(now.voters) > VOTERS_MIN:
                kinds.append(self._remove)
            kind = self._bring_back if self._wiped is not None else self._stream.pick(kinds)
            self._world.trace.note("change", kind.__name__)
            await kind(now)

    async def settle(self):
        """All is fixed: finish what is half done, and tell the world who is a member,
        of whom something is expected.
        """
        with trio.fail_after(SETTLED_S):
            while self._wiped is not None:
                await self._bring_back(None)
            while (now := self._configuration()) is None or now.voters_outgoing or now.learners:
                for learner in sorted(now.learners if now is not None else ()):
                    await self._promote(learner)
                await self._world.pause()
        for name in self._world.node_ids:
            if name not in now.voters:
                self._world.let_go(name)

    # Changes

    async def _add(self, now):
        name = await self._join()
        await self._try(lambda admin: admin.add_node(name, timeout_s=TRY_S))

    async def _promote(self, learner):
        await self._try(lambda admin: admin.promote(learner, timeout_s=TRY_S))

    async def _remove(self, now):
        name = self._leaving(now)
        await self._try(lambda admin: admin.remove_node(name, timeout_s=TRY_S))

    async def _replace(self, now):
        old, new = self._leaving(now), await self._join()
        await self._try(lambda admin: admin.replace_node(old, new, timeout_s=TRY_S))

    async def _wipe(self, now):
        """A disk is lost.

        Who the node was, the others must know: until the first change is done, they may have forgotten it.
        """
        name = self._leaving(now)
        if name not in dict(now.directory_ids):
            return
        host = self._world.hosts[name]
        await host.kill()
        host.disk.wipe()
        host.config = attrs.evolve(host.config, cluster=self._seeds(name))  # whom it was first told of may be gone
        self._wiped = name
        await self._bring_back(now)

    async def _bring_back(self, now):
        name = self._wiped
        assert name is not None, "no disk was lost"
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._start, name)
            if await self._try(lambda admin: admin.replace_node(name, name, timeout_s=2 * TRY_S)):
                self._wiped = None
            nursery.cancel_scope.cancel()

    # Parts

    async def _start(self, name):
        """As a supervisor would, who starts it again whenever it ends, and empties a disk with which it was removed."""
        host = self._world.hosts[name]
        while True:
            if host.down and isinstance(host.failure, NodeRemoved):
                host.disk.wipe()
            await self._world.start(name)
            await trio.sleep(0.5)

    def _seeds(self, name):
        return ClusterSection(name=CLUSTER, join=tuple(address_of(one) for one in self._world.node_ids if one != name))

    def _configuration(self):
        """That of a leader, if it is committed."""
        for name in self._world.leaders():
            raft = self._world.node(name).replica.raft
            if raft.can_serve and raft.configuration_index <= raft.commit_index:
                return raft.configuration
        return None

    def _leaving(self, now):
        name = self._stream.pick(sorted(now.voters))
        self._world.hosts[name].may_fail = True
        return name

    async def _join(self):
        """Start a new node. If it finds no seed, it keeps looking."""
        self._last_number += 1
        name = NodeId(f"n{self._last_number}")
        with trio.move_on_after(TRY_S):
            await self._world.join(name, *self._world.node_ids, may_fail=True)
        self._world.took_in(name)
        return name

    async def _try(self, change):
        for _ in range(TRIES_MAX):
            try:
                async with self._world.client() as client:
                    await change(client.bank.cluster)
            except BankError as error:
                self._world.trace.note("refused", error.reason)
            else:
                self.done += 1
                return True
        return False

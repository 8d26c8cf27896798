"""Inject random faults into a simulated cluster (`World`), one after another.

A seeded random `Stream` chooses each kind, victim and duration. Probabilities are in parts per million.

Each kind of fault is a private method here, which usually starts the fault, waits, and ends it. The names of these
methods appear in traces and in the fault log of `FaultPlan`. "c1" and "c2" are the hosts of clients.
"""

from collections.abc import Awaitable, Callable

import trio

from bankd.simulator.world.random import Stream
from bankd.testing.in_process.faults import Faults
from bankd.testing.in_process.world import World
from bankd.types import NodeId

DURATION_MS_MAX = 5_000
GAP_MS_MAX = 1_500  # between two faults
BYTES_MAX = 4_000  # bytes that pass before a connection is cut or a bit is flipped
DELAY_MS_MAX = 400  # added network latency
SLOW_MS_MAX = 300  # added to each disk operation
JUMP_MS_MAX = 10_000  # of a wall clock, in either direction
FLAPS = 4  # how often `_flap` and `_harm_bytes` repeat their fault
OPERATIONS = ("sync", "pwrite")  # the disk operations that may fail


class FaultSequence:
    """One sequence of faults. Several may run together, each with `Faults` of its own."""

    def __init__(self, world: World, stream: Stream, *, clocks_jump: bool = True) -> None:
        self._world = world
        self._stream = stream
        self._faults = Faults(world)
        self.spans_s: list[tuple[float, float]] = []  # when each fault began and ended
        all_kinds = (
            self._split, self._isolate_leader, self._one_way, self._bridge, self._clog, self._delay, self._flap,
            self._harm_bytes, self._lose_client, self._kill, self._power_loss, self._blackout, self._freeze,
            self._busy, self._hang_disk, self._slow_disk, self._fail_disk, self._fill_disk, self._terminate,
            *([self._jump_clock] if clocks_jump else []),
        )  # fmt: skip
        # Each run uses a random subset of the kinds. A blackout is always included, because no other fault reveals data
        # that was not durable.
        self._kinds = [*(kind for kind in all_kinds if stream.chance(400_000)), self._blackout]

    async def run(self) -> None:
        """Inject faults until cancelled. The caller ends the last fault with `Faults.end_all`."""
        while True:
            await trio.sleep(self._stream.below(GAP_MS_MAX) / 1000)
            await self.inject(self.draw())

    def draw(self) -> Callable[[], Awaitable[None]]:
        """Return the next kind of fault."""
        return self._stream.pick(self._kinds)

    async def inject(self, kind: Callable[[], Awaitable[None]]) -> None:
        """Begin a fault, let it last, and end it."""
        self._world.trace.note("fault", kind.__name__)
        began_s = trio.current_time()
        try:
            await kind()
        finally:
            self.spans_s.append((began_s, trio.current_time()))

    async def end_all(self) -> None:
        await self._faults.end_all()

    # Links

    async def _split(self) -> None:
        group = self._stream.shuffled(self._world.node_ids)[: self._stream.between(1, len(self._world.node_ids) // 2)]
        self._faults.partition(group)
        await self._wait_fault_duration()
        self._faults.heal()

    async def _isolate_leader(self) -> None:
        if leaders := self._world.leaders():
            self._faults.partition(leaders[0])
            await self._wait_fault_duration()
            self._faults.heal()

    async def _one_way(self) -> None:
        if self._stream.chance(500_000):
            self._faults.partition_one_way(self._random_node())
        else:
            receiver = self._random_node()
            self._faults.partition_one_way([node for node in self._world.node_ids if node != receiver], receiver)
        await self._wait_fault_duration()
        self._faults.heal()

    async def _bridge(self) -> None:
        """Split the nodes into two halves, except for one node that still reaches both."""
        _, *rest = self._stream.shuffled(self._world.node_ids)
        half = len(rest) // 2
        self._faults.partition(rest[:half], rest[half:])
        await self._wait_fault_duration()
        self._faults.heal()

    async def _clog(self) -> None:
        """Hold back all data that one node sends to the other nodes."""
        self._faults.stall(self._random_node())
        await self._wait_fault_duration()
        self._faults.unstall()

    async def _delay(self) -> None:
        self._faults.delay(self._random_node(), by_s=self._stream.below(DELAY_MS_MAX) / 1000)
        await self._wait_fault_duration()
        self._faults.end_delays()

    async def _flap(self) -> None:
        one, other = self._stream.shuffled(self._world.node_ids)[:2]
        for _ in range(FLAPS):
            self._faults.drop(one, other)
            self._faults.partition(one, other)
            await trio.sleep(self._stream.below(1000) / 1000)
            self._faults.heal()
            await trio.sleep(self._stream.below(1000) / 1000)

    async def _harm_bytes(self) -> None:
        """Cut connections in the middle of their data, or flip a bit in that data."""
        for _ in range(FLAPS):
            one, other = self._stream.shuffled([*self._world.node_ids, "c1", "c2"])[:2]
            harm = self._faults.cut if self._stream.chance(500_000) else self._faults.flip
            harm(one, other, after_bytes=self._stream.below(BYTES_MAX))
            await trio.sleep(self._stream.below(500) / 1000)

    async def _lose_client(self) -> None:
        self._faults.partition(self._stream.pick(("c1", "c2")), self._random_node())
        await self._wait_fault_duration()
        self._faults.heal()

    # Processes

    async def _kill(self) -> None:
        victim = self._random_node()
        await self._faults.kill(victim)
        await self._wait_fault_duration()
        await self._world.start(victim)

    async def _power_loss(self) -> None:
        victim = self._random_node()
        await self._faults.lose_power(victim)
        await self._wait_fault_duration()
        await self._world.start(victim)

    async def _blackout(self) -> None:
        """Cut the power of all nodes at once, and restart them."""
        await self._faults.lose_power(*self._world.node_ids)
        await trio.sleep(self._stream.below(1000) / 1000)
        await self._world.start()

    async def _freeze(self) -> None:
        self._faults.freeze(self._random_node())
        await self._wait_fault_duration()
        await self._faults.thaw()

    async def _busy(self) -> None:
        self._faults.keep_busy(self._random_node())
        await self._wait_fault_duration()
        await self._faults.thaw()

    async def _terminate(self) -> None:
        host = self._world.hosts[self._random_node()]
        if host.running:
            with trio.move_on_after(DURATION_MS_MAX / 1000):
                await host.shut_down()
            await trio.sleep(self._stream.below(1000) / 1000)
            if host.down:
                await self._world.start(host.name)

    # Disks and clocks

    async def _hang_disk(self) -> None:
        if (node := self._random_node()) and self._world.hosts[node].running:
            self._faults.hang_disk(node)
            await self._wait_fault_duration()
            await self._faults.release_disk()

    async def _slow_disk(self) -> None:
        node = self._random_node()
        self._faults.slow_disk(node, by_s=self._stream.below(SLOW_MS_MAX) / 1000)
        await self._wait_fault_duration()
        self._faults.slow_disk(node, by_s=0.0)

    async def _fail_disk(self) -> None:
        node = self._random_node()
        self._faults.fail_disk(node, self._stream.pick(OPERATIONS))
        await self._wait_fault_duration()
        await self._world.start(node)

    async def _fill_disk(self) -> None:
        node = self._random_node()
        self._faults.fill_disk(node, noticed=self._stream.chance(700_000))
        await self._wait_fault_duration()
        self._faults.empty_disk(node)
        await self._world.start(node)

    async def _jump_clock(self) -> None:
        jump_ms = self._stream.between(-JUMP_MS_MAX, JUMP_MS_MAX)
        self._world.hosts[self._random_node()].wall_offset_ns += jump_ms * 1_000_000

    def _random_node(self) -> NodeId:
        return self._stream.pick(self._world.node_ids)

    async def _wait_fault_duration(self) -> None:
        """Let the current fault last for a random time."""
        await trio.sleep(self._stream.below(DURATION_MS_MAX) / 1000)

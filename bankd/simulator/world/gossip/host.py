"""One simulated machine and its process, which drives a `Mesh` as a node does.

`Mesh` is bankd's implementation of SWIM, a state machine without I/O. In each turn of its event loop, the process
handles all waiting messages, fires the timers that are due, and sends what the mesh returns. After a pause, either
messages or timers may come first, because an operating system promises no order between them.
"""

from collections.abc import Mapping, Sequence
from typing import Final

import attrs

from bankd.core.gossip.core import Mesh
from bankd.core.gossip.messages import Claim, GossipMessage, MemberRole, MemberState
from bankd.core.gossip.options import MeshOptions
from bankd.core.gossip.ready import Member, MeshReady
from bankd.simulator.world.clocks import Clock, EventQueue
from bankd.simulator.world.gossip.network import GossipNetwork
from bankd.simulator.world.gossip.plan import Fault
from bankd.simulator.world.plans.plan import NodeTraits
from bankd.simulator.world.random import PPM, Stream
from bankd.types import ClusterId, DirectoryId, NodeId

CLUSTER: Final = ClusterId(0x5EED)
WAITING_MAX: Final = 1_000  # The socket buffers of a suspended process hold this many messages.
VOTERS: Final = 5  # the first members vote, the others observe


class Watcher:
    """Receives the events of a run. A subclass overrides the methods that it needs."""

    def fault_began(self, now_ns: int, fault: Fault) -> None: ...
    def process_started(self, now_ns: int, host: "Host") -> None: ...
    def process_ended(self, now_ns: int, host: "Host") -> None: ...
    def turned(self, now_ns: int, host: "Host", ready: MeshReady) -> None: ...


@attrs.define(eq=False)
class Context:
    """What all hosts share."""

    queue: EventQueue
    network: GossipNetwork
    options: MeshOptions
    seeds: Sequence[str]
    watchers: Sequence[Watcher] = ()


class Host:
    """A simulated machine of the mesh. `mesh` is None while the process is down."""

    def __init__(self, name: NodeId, address: str, seed: int, drift_ppm_max: int, context: Context) -> None:
        self.name = name
        self.address = address
        self.mesh: Mesh | None = None
        self.directory_id = DirectoryId(0)
        # Members are named "n1", "n2" and so on.
        self.role = MemberRole.VOTER if int(name[1:]) <= VOTERS else MemberRole.OBSERVER
        self._seed = seed
        self._context = context
        self._stream = Stream(seed, f"member {name} {address}")
        self._clock = Clock(NodeTraits(drift_ppm=self._stream.between(-drift_ppm_max, drift_ppm_max)))
        self._starts = 0
        self._absences = 0  # faults that keep the process down; they may overlap
        self._pauses = 0  # faults that suspend the process; they may overlap, too
        self._turns_ns: list[int] = []  # the delay of a turn under each active `Busy` fault
        self._waiting: list[GossipMessage] = []
        self._turn_is_due = False
        self._timer_at_ns = 0  # 0: no timer is set
        self.wipe()  # This draws the id of the first data directory.

    @property
    def runs(self) -> bool:
        return self.mesh is not None

    @property
    def claim(self) -> Claim:
        """What the running process says about itself."""
        return self.known[self.name].claim

    @property
    def known(self) -> Mapping[NodeId, Member]:
        """What the running process knows about all members."""
        assert self.mesh is not None, f"{self.name} is down"
        return self.mesh.members

    # Start and end

    def start(self) -> None:
        """Start a process, unless one runs or a fault keeps it down."""
        if self._absences or self.mesh is not None:
            return
        self._starts += 1
        context = self._context
        local = Claim(
            node_id=self.name,
            directory_id=self.directory_id,
            incarnation=0,
            address=self.address,
            state=MemberState.ALIVE,
            role=self.role,
            version="0.1.0",
            labels=(("zone", f"z{int(self.name[1:]) % 3}"),),
        )
        self.mesh = Mesh(
            local=local,
            cluster_id=CLUSTER,
            seeds=context.seeds,
            options=context.options,
            random=Stream(self._seed, f"mesh {self.name} {self.address} {self._starts}"),
            now_ns=self._clock.monotonic_ns(context.queue.now_ns),
        )
        context.network.listen(self.address, self)
        for watcher in context.watchers:
            watcher.process_started(context.queue.now_ns, self)
        self._turn(self.mesh)

    def end(self, for_ns: int) -> None:
        """Kill the process, and start it after `for_ns` unless another fault keeps it down."""
        self._stop()
        self._absences += 1
        self._context.queue.after(for_ns, self._end_absence)

    def _stop(self) -> None:
        if self.mesh is None:
            return
        self.mesh = None
        self._waiting.clear()
        self._turn_is_due = False
        self._timer_at_ns = 0
        self._context.network.close(self.address)
        for watcher in self._context.watchers:
            watcher.process_ended(self._context.queue.now_ns, self)

    def _end_absence(self) -> None:
        self._absences -= 1
        self.start()

    def leave(self, for_ns: int) -> None:
        """Shut the process down gracefully. It announces that it leaves, and ends after its last message."""
        if self.mesh is not None:
            self.mesh.leave(self._clock.monotonic_ns(self._context.queue.now_ns))
            self._turn(self.mesh)
        self.end(for_ns)

    # Changes

    def wipe(self) -> None:
        """Give the next process a new data directory."""
        self.directory_id = DirectoryId(self._stream.u64())

    def move(self, address: str) -> None:
        """Give the next process another address."""
        assert self.mesh is None, "a process keeps its address"
        self.address = address

    def change_role(self) -> None:
        self.role = MemberRole.VOTER if self.role is MemberRole.OBSERVER else MemberRole.OBSERVER
        if self.mesh is not None:
            self.mesh.update(role=self.role)

    def pause(self, for_ns: int) -> None:
        self._pauses += 1
        self._context.queue.after(for_ns, self._resume)

    def _resume(self) -> None:
        self._pauses -= 1
        if self.mesh is not None and not self._pauses:
            self._turn(self.mesh, time_first=self._stream.chance(PPM // 2))

    def keep_busy(self, turn_ns: int, for_ns: int) -> None:
        self._turns_ns.append(turn_ns)
        self._context.queue.after(for_ns, self._turns_ns.remove, turn_ns)

    # Turns

    def receive(self, message: GossipMessage) -> None:
        if len(self._waiting) < WAITING_MAX:
            self._waiting.append(message)
        self._turn_soon()

    def _turn_soon(self) -> None:
        """Take a turn now, or after a random delay under a `Busy` fault. A paused process waits until it resumes."""
        mesh = self.mesh
        if mesh is None or self._pauses or self._turn_is_due:
            return
        if self._turns_ns:
            self._turn_is_due = True
            self._context.queue.after(self._stream.below(max(self._turns_ns) + 1), self._turn_late, mesh)
        else:
            self._turn(mesh)

    def _turn_late(self, mesh: Mesh) -> None:
        """Take a turn that a `Busy` fault has delayed, unless the process has ended or is paused."""
        if self.mesh is mesh:
            self._turn_is_due = False
            if not self._pauses:
                self._turn(mesh)

    def _turn(self, mesh: Mesh, *, time_first: bool = False) -> None:
        """Take one turn. With `time_first`, the timers also fire before the waiting messages are handled."""
        context = self._context
        now_ns = self._clock.monotonic_ns(context.queue.now_ns)
        if time_first:
            mesh.tick(now_ns)
        messages, self._waiting = self._waiting, []
        for message in messages:
            mesh.step(message, now_ns)
        if mesh.due_ns <= now_ns:
            mesh.tick(now_ns)
        ready = mesh.ready()
        for envelope in ready.envelopes:
            context.network.send(self.name, envelope)
        for watcher in context.watchers:
            watcher.turned(context.queue.now_ns, self, ready)
        self._set_timer(mesh, now_ns)

    def _set_timer(self, mesh: Mesh, now_ns: int) -> None:
        """Wake the process when the mesh is due, unless a timer is already set for that time or an earlier one."""
        delay_ns = self._clock.in_world_ns(max(mesh.due_ns - now_ns, 1))
        wakes_ns = self._context.queue.now_ns + delay_ns
        if not self._timer_at_ns or wakes_ns < self._timer_at_ns:
            self._timer_at_ns = wakes_ns
            self._context.queue.after(delay_ns, self._wake, mesh, wakes_ns)

    def _wake(self, mesh: Mesh, wakes_ns: int) -> None:
        """Handle a timer, unless its process has ended or an earlier timer has replaced it."""
        if self.mesh is mesh and wakes_ns == self._timer_at_ns:
            self._timer_at_ns = 0
            self._turn_soon()

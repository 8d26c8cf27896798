"""Carry out the faults of a plan: when each begins, what it does, and when it ends.

All faults end with the safety phase, the first phase of a run. Only the nodes in `Plan.stays_down` stay down.

`plans/plan.py` defines and explains each kind of fault. `cluster.py` calls `Faults.schedule` once, before the run
begins.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import Final, assert_never

from bankd.simulator.world.context import Context
from bankd.simulator.world.machine import Machine
from bankd.simulator.world.operators import MemberOperator, VersionOperator
from bankd.simulator.world.plans.plan import (
    NEW_VERSION,
    OLD_VERSION,
    AddNode,
    ClockJump,
    Clog,
    Crash,
    Downgrade,
    FailingDisk,
    Fault,
    Freeze,
    FullDisk,
    HungDisk,
    LastingFault,
    LeadershipTransfer,
    NodeFault,
    OlderCopy,
    Partition,
    Plan,
    RaiseVersion,
    RemoveNode,
    ReplaceNode,
    Rot,
    SlowDisk,
    Storm,
    Upgrade,
    Wipe,
)
from bankd.simulator.world.random import Stream
from bankd.types import NodeId

FaultOnMachine = (
    Crash | Freeze | SlowDisk | HungDisk | FullDisk | FailingDisk | Rot | OlderCopy | Wipe | Upgrade | Downgrade
)  # fmt: skip
# A node that notices low space does so a quarter of the fault's duration before its disk is full.
NOTICED_DIVISOR: Final = 4


class Faults:
    def __init__(self, plan: Plan, nodes: Mapping[NodeId, Machine], context: Context) -> None:
        self._plan = plan
        self._nodes = nodes
        self._context = context
        self._queue = context.queue

    def schedule(self) -> None:
        for fault in self._plan.faults:
            if fault.at_ns < self._plan.safety_ns:
                # An `OlderCopy` begins when the copy is taken. The copy replaces the directory later, at `at_ns`.
                begins_ns = fault.taken_ns if isinstance(fault, OlderCopy) else fault.at_ns
                self._queue.at(begins_ns, self._begin, fault)

    def _begin(self, fault: Fault) -> None:
        for watcher in self._context.watchers:
            watcher.fault_began(self._queue.now_ns, fault)
        network = self._context.network
        match fault:
            case ClockJump(node=node, by_ns=by_ns):
                self._nodes[node].clock.jump(by_ns)
            case LeadershipTransfer(node=target):
                for leader in [node for node in self._nodes.values() if node.leads]:
                    leader.transfer_leadership(target, self._length_ns(fault))
            case AddNode() | RemoveNode() | ReplaceNode():
                MemberOperator(fault, self._queue.now_ns + self._length_ns(fault), self._nodes, self._queue).ask()
            case RaiseVersion():
                VersionOperator(self._queue.now_ns + self._length_ns(fault), self._nodes, self._queue).ask()
            case Partition(links=links):
                network.cut(links)
                self._queue.after(self._length_ns(fault), network.mend, links)
            case Clog(links=links):
                network.clog(links)
                self._queue.after(self._length_ns(fault), network.unclog, links)
            case Storm():
                network.begin_storm(fault)
                self._queue.after(self._length_ns(fault), network.end_storm, fault)
            case _:
                self._begin_on(self._nodes[fault.node], fault, self._length_ns(fault))

    def _begin_on(
        self,
        node: Machine,
        fault: FaultOnMachine,
        for_ns: int,
    ) -> None:
        match fault:
            case Crash(operations=0, power=power):
                node.end("power lost" if power else "killed", power=power, for_ns=for_ns)
            case Crash(operations=operations, power=power):
                node.crash_in(operations, power=power, for_ns=for_ns)
            case Freeze():
                node.freeze(for_ns)
            case SlowDisk(added_ns=added_ns):
                _slow_down(node, added_ns)
                self._queue.after(for_ns, _slow_down, node, -added_ns)
            case HungDisk():
                node.hang_disk(for_ns)
            case FullDisk(noticed=noticed):
                self._fill_up(node, for_ns, noticed=noticed)
            case FailingDisk(operation=operation):
                node.fail_next(operation, for_ns=for_ns)
            case Rot(at_ns=at_ns):
                node.end("killed", power=False, for_ns=for_ns)
                self._flip_bit(node, Stream(self._plan.seed, f"rot {node.name} {at_ns}"))
            case OlderCopy(at_ns=at_ns):
                self._queue.at(at_ns, _replace_files, node, node.disk.copy(), for_ns)
            case Wipe(joins=joins):
                node.end("killed", power=False, for_ns=for_ns)
                node.disk.wipe()
                if joins:
                    node.join_from_now_on()
            case Upgrade():
                node.install(NEW_VERSION, for_ns)
            case Downgrade():
                node.install(OLD_VERSION, for_ns)
            case _:
                assert_never(fault)

    def _flip_bit(self, node: Machine, stream: Stream) -> None:
        flip = node.disk.flip_durable_bit(stream)
        if flip is not None:
            for watcher in self._context.watchers:
                watcher.bit_flipped(self._queue.now_ns, node.name, flip)

    def _length_ns(self, fault: LastingFault) -> int:
        """Return the duration of a fault, cut off at the end of the safety phase unless its node stays down."""
        if isinstance(fault, NodeFault) and fault.node in self._plan.stays_down:
            return fault.for_ns
        return min(fault.for_ns, self._plan.safety_ns - fault.at_ns)

    def _fill_up(self, node: Machine, for_ns: int, *, noticed: bool) -> None:
        if noticed:
            node.report_space(enough=False)
        self._queue.after(for_ns // NOTICED_DIVISOR if noticed else 0, _set_full, node, True)
        self._queue.after(for_ns, _set_full, node, False)
        self._queue.after(for_ns, node.report_space, True)


def _slow_down(node: Machine, by_ns: int) -> None:
    node.disk.added_ns += by_ns


def _set_full(node: Machine, full: bool) -> None:
    node.disk.full = full


def _replace_files(node: Machine, files: Mapping[Path, bytes], for_ns: int) -> None:
    node.end("killed", power=False, for_ns=for_ns)
    node.disk.restore(files)

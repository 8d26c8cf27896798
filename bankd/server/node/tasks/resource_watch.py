"""Check the node's free disk space and memory once a second, and apply the limits in admission/resources.py.

The node warns, refuses writes, and hands its leadership to a node that has room. A node is *short* of a resource if it
has too little left to accept writes. A leader that cannot read a history file which the next entry needs (`is_stuck`)
is treated like one without room, because the others have that file. One whose read hangs hands over, too,
whether it reads a history file or its callers.
"""

import logging
from contextlib import aclosing
from typing import Final

import trio
from trio_util import periodic

from bankd.base.config import Config
from bankd.core.replica import refusals
from bankd.core.replica.events import RoomForWrites
from bankd.errors import Refusal
from bankd.server.node.admission.resources import REFUSALS, Resource, refusal_of_writes, spare_bytes
from bankd.server.node.io.environment import Environment
from bankd.server.node.io.sender import AutoResetEvent
from bankd.server.node.replica_driver.node import Node
from bankd.server.node.replica_driver.timeline import EventKind
from bankd.server.process.heap import return_free_memory
from bankd.server.process.memory import Memory
from bankd.storage.replica.kept_amounts import KeptAmounts
from bankd.types import NodeId

log = logging.getLogger("bankd.node.supply_watch")

CHECK_INTERVAL_S: Final = 1.0
TRANSFER_INTERVAL_S: Final = 10.0  # the shortest time between two leadership transfers for lack of room


async def watch_resources(config: Config, environment: Environment, node: Node) -> None:
    """Watch until cancelled.

    The question for the free space may hang with the disk. So it has a task of its own, for which no other task waits.

    Raises:
      DiskFailed: the file system does not say how much is free.
    """
    measured = AutoResetEvent()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_measure_disk, config, environment, node, measured)
        nursery.start_soon(_measure_memory, config, environment, node, measured)
        nursery.start_soon(_react, config, node, measured)


async def _measure_disk(config: Config, environment: Environment, node: Node, measured: AutoResetEvent) -> None:
    resources = node.resources
    async with aclosing(periodic(CHECK_INTERVAL_S)) as checks:
        async for _ in checks:
            free_bytes = await environment.read_free_bytes(config.node.data_dir)
            # Each `update_` method returns whether there is a change to report.
            if resources.update_disk(free_bytes, node.snapshot_manager.due_history_bytes(node.replica.ledger)):
                log.warning(
                    "disk_space enough=%s min_free_bytes=%d free_bytes=%d why=%r", *_log_arguments(resources.disk)
                )
                _add_to_timeline(node, resources.disk)
            measured.set()


async def _measure_memory(config: Config, environment: Environment, node: Node, measured: AutoResetEvent) -> None:
    resources = node.resources
    async with aclosing(periodic(CHECK_INTERVAL_S)) as checks:
        async for _ in checks:
            memory = environment.read_memory(config.limits.memory_bytes)
            if memory is not None:
                memory = _limit_kept_amounts(node.snapshot_manager.history.kept_amounts, memory)
            if memory is not None and resources.update_memory(memory):
                log.warning(
                    "memory_space enough=%s min_free_bytes=%d free_bytes=%d why=%r", *_log_arguments(resources.memory)
                )
                _add_to_timeline(node, resources.memory)
            if resources.memory.is_low:
                return_free_memory()  # Otherwise a node that has freed its old rows could refuse writes forever.
            measured.set()


async def _react(config: Config, node: Node, measured: AutoResetEvent) -> None:
    """After each measurement, limit the writes. If this node leads but is unfit to, try the fit voters in turn."""
    raft = node.replica.raft
    successor = config.node.id  # the target of the last leadership transfer
    last_transfer_s = -TRANSFER_INTERVAL_S
    while True:
        await measured.wait()
        _limit_writes(node)
        unfit = members_unfit_to_lead(node)
        raft.set_unfit_to_lead(unfit)
        candidates = sorted((raft.configuration.voters & node.links.keys()) - unfit)
        now_s = trio.current_time()
        is_due = now_s - last_transfer_s >= TRANSFER_INTERVAL_S
        if why_unfit_to_lead(node) and node.replica.leads and candidates and is_due:
            last_transfer_s = now_s
            # Go round the candidates in the order of their names, so that each one gets its turn.
            successor = next((peer for peer in candidates if peer > successor), candidates[0])
            await node.transfer_leadership(config.raft.election_timeout_s, successor)


def _limit_writes(node: Node) -> None:
    node_id, resources = node.identity.node_id, node.resources
    connected = {peer for peer, link in node.links.items() if link.connected}
    if node.replica.is_stuck:
        refusal: Refusal | None = refusals.history_damaged(node_id)
    else:
        refusal = refusal_of_writes(node_id, node.replica.raft.configuration, connected, members_short_of(node))
    node.write_gate.set_room(RoomForWrites(refusal, resources.takes_writes, resources.catches_up))


def _limit_kept_amounts(kept: KeptAmounts, memory: Memory) -> Memory:
    """Let searches keep only what the node can spare before its memory is low, and return the corrected measurement.

    What they keep counts as free, because the node drops it when it needs it. So it never causes a refusal of writes.
    """
    memory = Memory(memory.used_bytes - kept.size_bytes, memory.left_bytes + kept.size_bytes)
    kept.limit(spare_bytes(memory))
    return memory


def _log_arguments(resource: Resource) -> tuple[bool, int, int, str]:
    return not resource.is_short, resource.min_bytes, resource.left_bytes, f"this node {resource.text}"


def _add_to_timeline(node: Node, resource: Resource) -> None:
    kind = EventKind.FAILURE if resource.is_low else EventKind.NOTE
    node.timeline.add(kind, f"{node.identity.node_id} {resource.text}")


def why_unfit_to_lead(node: Node) -> str:
    """Return what this node lacks to lead, as it tells the others by gossip, or "" if it is fit."""
    if node.resources.short_of:
        return node.resources.short_of
    if node.stalls.cannot_apply:
        return "history"
    return "callers" if node.access.read_hangs else ""


def members_unfit_to_lead(node: Node) -> set[NodeId]:
    """Return the nodes that report to be unfit, are disconnected, shut down, or have stopped storing the log."""
    reported = {node_id for node_id, member in node.mesh.members.items() if member.claim.short_of}
    leaving = {peer for peer, link in node.links.items() if not link.connected or link.peer_shuts_down}
    return reported | leaving | node.stalls.followers


def members_short_of(node: Node) -> dict[NodeId, str]:
    """Return the resource that each node reports to be short of. Nodes that have enough are left out."""
    reported = {node_id: member.claim.short_of for node_id, member in node.mesh.members.items()}
    reported[node.identity.node_id] = node.resources.short_of
    return {node_id: name for node_id, name in reported.items() if name in REFUSALS}

"""Check the node's free disk space and memory once a second, and apply the limits in admission/resources.py.

The node warns, refuses writes, and hands its leadership to a node that has room. A node is *short* of a resource if it
has too little left to accept writes. A leader that cannot read a history file which the next entry needs (`is_stuck`)
is treated like one without room, because the others have that file. One whose read hangs hands over, too.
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

    A leader that is short, or lacks a history file, transfers its leadership to a voter that is not short. It tries
    these voters in turn.

    Raises:
      DiskFailed: the file system does not say how much is free.
    """
    node_id, resources, raft = config.node.id, node.resources, node.replica.raft
    successor = node_id  # the target of the last leadership transfer
    last_transfer_s = -TRANSFER_INTERVAL_S
    async with aclosing(periodic(CHECK_INTERVAL_S)) as checks:
        async for _ in checks:
            free_bytes, memory = await environment.read_resources(config.node.data_dir, config.limits.memory_bytes)
            if memory is not None:
                memory = _limit_kept_amounts(node.snapshot_manager.history.kept_amounts, memory)
            # Each `update_` method returns whether there is a change to report.
            if resources.update_disk(free_bytes, node.snapshot_manager.due_history_bytes(node.replica.ledger)):
                log.warning(
                    "disk_space enough=%s min_free_bytes=%d free_bytes=%d why=%r", *_log_arguments(resources.disk)
                )
                _add_to_timeline(node, resources.disk)
            if memory is not None and resources.update_memory(memory):
                log.warning(
                    "memory_space enough=%s min_free_bytes=%d free_bytes=%d why=%r", *_log_arguments(resources.memory)
                )
                _add_to_timeline(node, resources.memory)
            if resources.memory.is_low:
                return_free_memory()  # Otherwise a node that has freed its old rows could refuse writes forever.
            shortages = members_short_of(node)
            connected = {peer for peer, link in node.links.items() if link.connected}
            if node.replica.is_stuck:
                refusal: Refusal | None = refusals.history_damaged(node_id)
            else:
                refusal = refusal_of_writes(node_id, raft.configuration, connected, shortages)
            node.write_gate.set_room(RoomForWrites(refusal, resources.takes_writes, resources.catches_up))
            candidates = sorted((raft.configuration.voters & connected) - members_unfit_to_lead(node))
            now_s = trio.current_time()
            is_due = now_s - last_transfer_s >= TRANSFER_INTERVAL_S
            cannot_write = bool(resources.short_of) or node.stalls.cannot_apply
            if cannot_write and node.replica.leads and candidates and is_due:
                last_transfer_s = now_s
                # Go round the candidates in the order of their names, so that each one gets its turn.
                successor = next((peer for peer in candidates if peer > successor), candidates[0])
                await node.transfer_leadership(config.raft.election_timeout_s, successor)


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


def members_unfit_to_lead(node: Node) -> set[NodeId]:
    """Return the other nodes that report to lack disk space or memory, or to be unable to read their history."""
    return {node_id for node_id, member in node.mesh.members.items() if member.claim.short_of}


def members_short_of(node: Node) -> dict[NodeId, str]:
    """Return the resource that each node reports to be short of. Nodes that have enough are left out."""
    reported = {node_id: member.claim.short_of for node_id, member in node.mesh.members.items()}
    reported[node.identity.node_id] = node.resources.short_of
    return {node_id: name for node_id, name in reported.items() if name in REFUSALS}

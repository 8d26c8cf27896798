"""The broadcast queue: membership changes are piggybacked on messages that are sent anyway (SWIM, 4.1).

A member sends each change a number of times that grows with the logarithm of the member count, then drops it. By then
almost all others have it; push/pull brings it to the rest. The change that was sent least goes first, so a large group
that joins together does not delay the news of a dead member. Each change is a claim, and the queue holds only the
latest claim about each member.
"""

from collections.abc import Container

import attrs

from bankd.core.gossip.messages import Claim, claim_bytes_max
from bankd.types import NodeId


@attrs.define(eq=False)
class _Broadcast:
    claim: Claim
    size_bytes: int
    transmits: int = 0  # how often it was sent so far


class Broadcasts:
    __slots__ = ("_queue",)

    def __init__(self) -> None:
        self._queue: dict[NodeId, _Broadcast] = {}

    def __len__(self) -> int:
        return len(self._queue)

    def add(self, claim: Claim) -> None:
        """Queue a claim. It replaces an earlier one about the same member."""
        self._queue.pop(claim.node_id, None)
        self._queue[claim.node_id] = _Broadcast(claim, claim_bytes_max(claim))

    def clear(self) -> None:
        self._queue.clear()

    def remove(self, node_id: NodeId) -> None:
        self._queue.pop(node_id, None)

    def take(self, room_bytes: int, transmits_max: int, excluded: Container[NodeId | None]) -> list[Claim]:
        """Return the claims for the next message: at most `room_bytes`, and none about `excluded` members."""
        taken = []
        for node_id, broadcast in sorted(self._queue.items(), key=_transmits):
            if node_id in excluded:
                continue
            room_bytes -= broadcast.size_bytes
            if room_bytes < 0:
                break
            taken.append(broadcast.claim)
            broadcast.transmits += 1
            if broadcast.transmits >= transmits_max:
                del self._queue[node_id]
        return taken


def _transmits(entry: tuple[NodeId, _Broadcast]) -> int:
    return entry[1].transmits

"""Ask the other nodes for their status, over this node's links to them.

The dashboard uses this. The requests go through `PeerLink.forward`, as if this node forwarded a client's call, so they
need no connection or token of their own.
"""

from typing import Final

import trio

from bankd.errors import ProtocolError, Refusal
from bankd.server.node.peers.links import PeerLink
from bankd.server.node.replica_driver.node import Node
from bankd.status import NodeStatus
from bankd.wire.frames import Frame, FrameKind
from bankd.wire.methods import Method
from bankd.wire.operator_calls import decode_node_status

ANSWER_S_MAX: Final = 0.5  # a running node answers immediately

REQUEST: Final = Frame(
    FrameKind.REQUEST, flags=0, method=Method.GET_NODE_STATUS, deadline_ms=int(ANSWER_S_MAX * 1000), call_id=0, body=b""
)


class ThisNode:
    """Stands in for a client's connection (the protocol `Caller`) in calls that this node makes itself.

    It discards the answer. The node gets that through the callback that it passes to `PeerLink.forward` as `note`.
    """

    caller = ""
    calls = 1
    forwarded_calls = 0

    def push_refusal(self, method: int, call_id: int, refusal: Refusal) -> None:
        pass

    def push_forwarded(self, method: int, call_id: int, answer: Frame) -> None:
        pass

    def flush(self) -> None:
        pass


async def peer_statuses(node: Node) -> list[NodeStatus]:
    """Return the status of each node that answers within ANSWER_S_MAX."""
    answers: list[object] = []
    all_answered = trio.Event()
    asked: list[PeerLink] = []

    def take(answer: object) -> None:
        answers.append(answer)
        if len(answers) == len(asked):
            all_answered.set()

    deadline_s = trio.current_time() + ANSWER_S_MAX
    for link in node.links.values():
        refusal = link.forward(REQUEST, ThisNode(), deadline_s, note=take)
        if refusal is None:
            asked.append(link)
    for link in asked:
        link.flush()
    if asked:
        with trio.move_on_after(ANSWER_S_MAX):
            await all_answered.wait()
    return [status for answer in answers if (status := _status_in(answer)) is not None]


def _status_in(answer: object) -> NodeStatus | None:
    """Return the status in an answer, or None if the node refused, as in a shutdown, or the answer is malformed."""
    if not isinstance(answer, Frame):
        return None
    try:
        return decode_node_status(answer.body)
    except ProtocolError:
        return None

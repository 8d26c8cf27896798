"""Handle what arrives on one accepted connection: requests of a client or a peer, and Raft messages of a peer.

Messages are handled immediately, and calls in turn (fair_queue.py). The receiver submits them to the loop, together with those of other
connections. Answers leave through the connection's `FrameSender`. While that is congested the connection accepts no more requests,
so a connection that does not read its answers cannot ask for more. From a client the node stops reading. From a peer it reads on and refuses requests, because the Raft messages
that complete the peer's calls arrive on the same connection.

If a client's connection is congested by writes alone, and none is answered within STALL_S, the writes are waiting for a quorum.
Then the node reads on: it refuses further writes, and answers reads (docs/guarantees.md, K13).

Limits: while the node does not read from a client, it does not answer the client's pings.
"""

from collections import deque
from typing import Final

import attrs
import trio

from bankd.auth.limits import Places
from bankd.auth.roles import ADMINISTRATIVE, UNAUTHENTICATED, Rights, Role, check_call
from bankd.core.replica import refusals
from bankd.core.replica.events import (
    DigestCall,
    ReadCall,
    Received,
    SnapshotCall,
    TransferLeadershipCall,
    UpgradeCall,
    WriteCall,
)
from bankd.driver.forwarding import LEADER_ONLY, check_forwarding
from bankd.errors import ProtocolError, Refusal
from bankd.node.admission.access import PresentRights
from bankd.node.admission.audit import AuditTrail, Note
from bankd.node.driver.calls import PendingCall, answer_bytes
from bankd.node.driver.node import SHUTTING_DOWN, Node
from bankd.node.driver.view import mesh_status, node_status
from bankd.node.io.receiver import Reader
from bankd.node.io.sender import FrameSender
from bankd.types import NodeId
from bankd.wire.frames import FLAG_HOPPED, FLAG_SKIPPED, ITEM, REQUEST, Frame, FrameDecoder, FrameKind, encode_frame
from bankd.wire.hello import Hello, PeerRole
from bankd.wire.methods import RAFT, WRITES, Method
from bankd.wire.raft_codec import decode_message
from bankd.wire.requests import (
    ChangeMembers,
    GetDigest,
    GetMembers,
    GetNodeStatus,
    Read,
    ReadSnapshot,
    Request,
    TransferLeadership,
    TriggerSnapshot,
    UpgradeCluster,
    Write,
    decode_request,
)

DEADLINE_S_DEFAULT: Final = 60.0  # for calls that name none, and the most that any gets

TURN_REQUESTS_MAX: Final = 64  # then others have their turn; most calls take some 20 microseconds
FORWARDED_BYTES_MAX: Final = 8 * 1024 * 1024  # of calls from one node that wait for their turn

STALL_S: Final = 0.5  # many times what a write takes, and less than PING_AFTER_S of client/core/connection.py

NO_ROOM_FOR_REQUEST: Final = attrs.evolve(
    refusals.overloaded(), message="too many large requests are arriving at this node; nothing was written"
)


class Connection:
    """`hello` is a peer's, None for a client. `heard` and `idle_checks` are for `Connections`."""

    def __init__(
        self,
        node: Node,
        sender: FrameSender,
        decoder: FrameDecoder,
        hello: Hello | None,
        rights: PresentRights | None = None,
        audit: AuditTrail | None = None,
    ) -> None:
        """`rights` are a client's, if its calls are checked. `audit` is a client's, too."""
        self.role = PeerRole.CLIENT if hello is None else PeerRole.PEER
        self.sender = sender
        self.decoder = decoder
        self.hello = hello
        self.peer: NodeId | None = None if hello is None else hello.node_id
        self.heard = True
        self.idle_checks = 0
        self._node = node
        self._rights = rights
        self._audit = audit
        self._spans = node.spans_of_connection()
        self._received = node.receiver
        self._reader = Reader(node.receiver, sender, decoder, is_client=hello is None)
        self._requests: deque[Frame] = deque()  # that wait for their turn, with their traces
        self.request_bytes = 0  # of them
        self._nursery: trio.Nursery | None = None

    @property
    def is_client(self) -> bool:
        return self.peer is None

    @property
    def has_rights(self) -> bool:
        return self._rights is None or self._rights() is not None

    @property
    def is_busy(self) -> bool:
        is_sending = self.decoder.pending_bytes > 0 and not self.idle_checks  # a large batch
        return is_sending or self._reader.is_waiting or self.sender.busy

    async def run(self) -> None:
        """Handle frames until one side ends the connection.

        Raises:
          ProtocolError: the other side broke the protocol.
        """
        async with trio.open_nursery() as self._nursery:
            await self._reader.run(self._take_frames)
            self._nursery.cancel_scope.cancel()

    def _take_frames(self, frames: list[Frame]) -> None:
        """Handle what one read brought."""
        self.heard = True
        were_waiting = bool(self._requests)
        for frame in frames:
            if frame.kind is ITEM and frame.method == RAFT and self.peer is not None:
                message = decode_message(frame.body, sender=self.peer, to=self._node.identity.node_id)
                self._received.messages.append(Received(message))
            elif frame.kind is not REQUEST and (frame.kind is not FrameKind.TRACE or self._spans is None):
                self._take_other(frame)
            elif self.request_bytes <= FORWARDED_BYTES_MAX:
                self._requests.append(frame)
                self.request_bytes += len(frame.body)
            elif frame.kind is REQUEST:
                self._refuse(frame, refusals.overloaded())
        self._received.unsent[self.sender] = None
        if self.peer is None:  # it is read at its turn
            self._take_requests()
        elif self._requests and not were_waiting and not self._received.turns.do_now(self._take_requests):
            self._reader.post(self._take_requests)

    def _take_other(self, frame: Frame) -> None:
        match frame.kind:
            case FrameKind.PING:
                self.sender.push(encode_frame(FrameKind.PONG, Method.NONE, frame.call_id, frame.body))
            case FrameKind.CANCEL | FrameKind.PONG | FrameKind.GOAWAY:
                pass  # a cancelled call is still answered; the caller drops the answer
            case _:
                raise ProtocolError(f"an unexpected {frame.kind.name} frame")

    def _take_requests(self) -> None:
        """Handle the requests of one turn, or fewer if the connection of a client is congested. A client is read again when all are handled."""
        for _ in range(min(len(self._requests), TURN_REQUESTS_MAX)):
            if self.peer is None and self.sender.congested and self._has_no_room:
                break
            frame = self._requests.popleft()
            self.request_bytes -= len(frame.body)
            if frame.kind is REQUEST:
                self._take_request(frame)
            elif self._spans is not None:
                self._spans.receive(frame)
        self._received.unsent[self.sender] = None
        if not self._requests:
            self._reader.resume()
            return
        if self.peer is None:
            self._reader.pause()
        if self.peer is None and self._has_no_room and self._nursery is not None:
            self._nursery.start_soon(self._wait_room)
        else:
            self._reader.post(self._take_requests)

    async def _wait_room(self) -> None:
        """Sleep while no more requests are taken."""
        sender = self.sender
        while self._has_no_room:
            with trio.move_on_after(STALL_S) as patience:
                await sender.wait_uncongested()
            sender.writes_stall = patience.cancelled_caught and sender.congested_by_writes
        self._reader.post(self._take_requests)

    @property
    def _has_no_room(self) -> bool:
        """Whether the connection is congested, unless that is because writes stall."""
        sender = self.sender
        return sender.congested and not (sender.writes_stall and sender.congested_by_writes)

    def _take_request(self, frame: Frame, *, is_counted: bool = False) -> None:
        """`is_counted`: for the rate of its caller, already."""
        node = self._node
        request: Request | Refusal | None
        if frame.flags & FLAG_SKIPPED:
            request = NO_ROOM_FOR_REQUEST if self.has_rights else UNAUTHENTICATED
        else:
            request = None if self._rights is None else self._authorize(frame, self._rights())
        if self.peer is not None and self.peer not in node.book.addresses:
            # It has a node's certificate, and is no member: what it forwards was checked by no member.
            self._refuse(frame, refusals.not_leader(node.replica.raft.leader_id))
        elif isinstance(request, Refusal):
            # It names the leader, as the Hello does: a gateway without rights reports its health by that.
            self._refuse(frame, attrs.evolve(request, leader_id=node.replica.raft.leader_id or ""))
        elif node.draining:
            self._refuse(frame, SHUTTING_DOWN)
        elif self.sender.congested and (frame.method in WRITES or not self.sender.congested_by_writes):
            self._refuse(frame, refusals.overloaded())
        elif (
            self.peer is None
            and not is_counted
            and not node.rates.count(self.sender.caller, self._received.turns.now_s)
        ):
            self._refuse(frame, node.rates.refusal)
        elif frame.method in LEADER_ONLY and not node.replica.leads:
            self._forward(frame)
        elif (refusal := (places := node.places_for(frame.method)).check(self.sender.caller)) is not None:
            self._refuse(frame, refusal)
        else:
            self._take_call(frame, request, places)

    def _authorize(self, frame: Frame, rights: Rights | None) -> Request | Refusal | None:
        """Return why a client may not make this call. If its request was decoded for that, return the request, otherwise None."""
        if rights is None or rights.role is not Role.TELLER or frame.method not in WRITES:
            return check_call(rights, frame.method)
        request = decode_request(frame.method, frame.body, self._node.replica.versions)
        return check_call(rights, frame.method, request.command) or request if isinstance(request, Write) else request

    def _forward(self, frame: Frame) -> None:
        """Forward a call to the leader, or refuse it if that is not possible."""
        link, note = self._node.leader_link, self._follow(frame)
        leader, was_forwarded = None if link is None else link.peer_hello, bool(frame.flags & FLAG_HOPPED)
        refusal = check_forwarding(self._node.replica, leader, frame.method, frame.body, was_forwarded=was_forwarded)
        if refusal is None and link is not None:
            trace = b"" if self._spans is None else self._spans.trace
            refusal = link.forward(frame, self.sender, trio.current_time() + _deadline_s(frame), note, trace)
            self._received.unsent[link] = None
        if refusal is not None:
            self._refuse(frame, refusal, note)

    def _take_call(self, frame: Frame, decoded: Request | None, places: Places) -> None:
        versions = self._node.replica.versions
        request = decoded or decode_request(frame.method, frame.body, versions)
        if isinstance(request, Refusal):
            self._refuse(frame, request)
            return
        note = self._follow(frame)
        room = answer_bytes(request)
        self.sender.expect_answer(room, frame.method in WRITES)
        places.take(self.sender.caller)
        # A call that may have changed something always gets its outcome: a refusal would say that it had no effect.
        rights = None if frame.method in LEADER_ONLY else self._rights
        call = PendingCall(self.sender, frame.call_id, frame.method, request, room, note, rights)
        deadline_ns = int((self._node.receiver.turns.now_s + _deadline_s(frame)) * 1e9)
        match request:
            case Write():
                self._received.calls.append(WriteCall(call, request.command, request.raw, deadline_ns, versions.now))
            case Read():
                if not request.wait_ms:
                    self._received.calls.append(ReadCall(call, request.query, request.mode, deadline_ns))
                elif (read := self._node.wait_for_change(call, request, deadline_ns)) is not None:
                    self._received.calls.append(read)
            case GetDigest():
                self._received.calls.append(DigestCall(call, request.index, deadline_ns))
            case TransferLeadership():
                self._received.calls.append(TransferLeadershipCall(call, request.target, deadline_ns))
            case ChangeMembers():
                change = self._node.members.make_change_call(call, request, deadline_ns)
                if isinstance(change, Refusal):
                    self._node.answer(call, change)
                else:
                    self._received.calls.append(change)
            case UpgradeCluster():
                self._received.calls.append(UpgradeCall(call, deadline_ns))
            case TriggerSnapshot():
                self._received.calls.append(SnapshotCall(call, request.at_least, deadline_ns))
            case ReadSnapshot():
                self._node.read_snapshot(call, request)
            case GetNodeStatus():
                self._node.answer(call, node_status(self._node))
            case GetMembers():
                self._node.answer(call, mesh_status(self._node))

    def _follow(self, frame: Frame) -> Note | None:
        """Return what else takes the answer to a call: the log of operators' actions, the call's span, or both."""
        note = None if self._audit is None or frame.method not in ADMINISTRATIVE else self._audit.follow(frame)
        return note if self._spans is None else self._spans.follow(frame, note)

    def _refuse(self, frame: Frame, refusal: Refusal, note: Note | None = None) -> None:
        """`note`: what `_follow` returned, if the call is followed already."""
        note = note or self._follow(frame)
        if note is not None:
            note(refusal)
        self._node.refuse(self.sender, frame.call_id, frame.method, refusal)


def _deadline_s(frame: Frame) -> float:
    deadline_s = frame.deadline_ms / 1000
    return deadline_s if 0 < deadline_s < DEADLINE_S_DEFAULT else DEADLINE_S_DEFAULT

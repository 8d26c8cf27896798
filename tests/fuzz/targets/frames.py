"""Frames and the hello, with the decoding of their bodies by nodes and clients.

An input is a zero and a stream of frames, or one byte each for the kind and the method of a frame, and then its body.
"""

from functools import partial

from bankd.core.gossip.messages import (
    Ack,
    Claim,
    GossipMessage,
    MemberRole,
    MemberState,
    Nack,
    Ping,
    PingRequest,
    PushPull,
)
from bankd.errors import HandshakeRefused, ProtocolError
from bankd.pb import bank_pb2
from bankd.types import Start
from bankd.wire import client_codec, fast_path, hello
from bankd.wire.call_table import RPCS
from bankd.wire.dry_run import decode_dry_response, encode_dry_request
from bankd.wire.frames import HELLO_BYTES_MAX, FrameKind, encode_frame, sole_response
from bankd.wire.methods import Method
from bankd.wire.peers.gossip_codec import decode_gossip_message, encode_gossip_message
from bankd.wire.peers.origins import encode_origin, join_checked, split_checked
from bankd.wire.requests import decode_request
from bankd.wire.responses import encode_response
from bankd.wire.transactions import decode_transactions_done, transactions_request
from tests.fuzz.targets import MIB
from tests.storage.replica import hotel
from tests.wire import sound_frames

COVERED = ("bankd.wire", "bankd.core.ledger.validation", "bankd.core.ledger.leg_validation", "bankd.core.velocity")
MEMORY_BYTES_MAX = 4 * MIB

OUR_HELLO = hello.Hello(hello.PeerRole.PEER, "main", 7, sound_frames.TO, 9, boots=3, nonces=(5, 6))
KNOWN_START = Start(8, 2, 5)
MORE_RESPONSE_READERS = {
    **{
        method: partial(client_codec.decode_answer, rpc.answer)
        for method, rpc in RPCS.items()
        if rpc.answer and not rpc.encode and method not in sound_frames.RESPONSE_READERS
    },
    Method.TRANSFER: client_codec.decode_transfer,
    Method.SUBMIT_TRANSACTIONS: partial(decode_transactions_done, transactions=1),
    Method.DRY_RUN: partial(decode_dry_response, methods=[Method.SUBMIT_TRANSACTIONS]),
}


def seeds():
    frames = [*sound_frames.FRAMES, *gossip(), *calls_of_the_hotel()]
    frames += [(FrameKind.REQUEST, method, b"") for method in RPCS]
    stream = b"".join(encode_frame(kind, method, 1, body) for kind, method, body in frames[:2])
    return [b"\0" + stream, *[bytes([kind, method]) + body for kind, method, body in frames]]


def gossip():
    claim = Claim("n1", 8, 2, "host:1", MemberState.ALIVE, MemberRole.VOTER, 3, 9, bytes(16), "1.0", (("zone", "a"),))
    for body in (Ping(1, "n2"), PingRequest(1, "n3"), Ack(1), Nack(1), PushPull((claim,), True)):
        yield FrameKind.ITEM, Method.MESH, encode_gossip_message(GossipMessage(7, "n1", (claim,), body))


def calls_of_the_hotel():
    """Yield a checked write and its response, and a dry run that carries what an earlier one has kept."""
    ledger, method = hotel.hotel(5), Method.SUBMIT_TRANSACTIONS
    body = transactions_request([hotel.hold("new", 5)]).SerializeToString()
    keep, carried = ["currencies", "account ann", "hold new", "row new", "request open ann"], {}
    for _ in range(2):
        dry_run = encode_dry_request([(method, body)], bank_pb2.ReadOptions(), 0, keep, carried)
        request = decode_request(Method.DRY_RUN, dry_run)
        response = encode_response(Method.DRY_RUN, request, ledger.read(request.query))
        carried = decode_dry_response(response, [method]).carried
    yield FrameKind.REQUEST, Method.DRY_RUN, dry_run
    yield FrameKind.RESPONSE, Method.DRY_RUN, response
    yield FrameKind.CHECKED, method, join_checked(encode_origin("till", ["ann"]), body)
    write = decode_request(method, body)
    [outcome] = hotel.apply_next(ledger, [write.command])
    yield FrameKind.RESPONSE, method, encode_response(method, write, outcome)


def read(data):
    kind, method = data.ljust(2, b"\0")[:2]
    if kind:
        stream = encode_frame(kind, method, 1, data[2:])
        frames, fault = sound_frames.received([stream], len(stream))
    else:
        stream, half = data[1:], len(data) // 2
        sole_response(stream, 1)
        frames, fault = sound_frames.received([stream[:half], stream[half:]], HELLO_BYTES_MAX)
    try:
        for frame in frames:
            read_frame(frame)
    except ProtocolError:
        return False
    except HandshakeRefused as refused:
        for ask in (hello.boots_in_refusal, hello.has_bootstrapped_again, hello.is_removal):
            ask(refused.refusal, OUR_HELLO)
        hello.copy_in_refusal(refused.refusal)
    return fault is None


def read_frame(frame):
    match frame.kind:
        case FrameKind.HELLO:
            hello.check_hello(OUR_HELLO, hello.decode_hello(frame), known=KNOWN_START)
        case FrameKind.ITEM if frame.method == Method.MESH:
            decode_gossip_message(frame.body)
        case FrameKind.CHECKED:
            origin, body = split_checked(frame.body)
            decode_request(frame.method, body, origin=origin)
        case FrameKind.RESPONSE:
            fast_path.decode_committed(frame.body)
            fast_path.decode_committed_transaction(frame.body)
            fast_path.decode_latest_balance(frame.body)
            if reader := (sound_frames.RESPONSE_READERS | MORE_RESPONSE_READERS).get(frame.method):
                reader(frame.body)
        case _:
            sound_frames.read(frame)

"""Frames that were sound once, and bytes that never were, against everything that reads from a connection (N08).

Twenty thousand streams from a seed: bodies are damaged inside frames that are sound, so that every decoder is
reached, and streams are damaged as a whole. Nothing but the wire's own errors comes out, whatever the splits,
and nothing is kept beyond the bound. A failure names the stream's number; `drawn_stream(number)` makes it again.
"""

import tracemalloc
from collections import Counter
from itertools import pairwise

import pytest

from bankd.errors import HandshakeRefused, ProtocolError
from bankd.simulator.world.random import Stream
from bankd.wire.frames import FRAME_BYTES_MAX, HELLO_BYTES_MAX, FrameKind, encode_frame
from bankd.wire.methods import Method
from tests.wire.sound_frames import FRAMES, read, received

SEED = 1
STREAMS = 20_000
MEASURED_EVERY = 20  # of the streams, for what they allocate: measuring is slow
KEPT_PER_BYTE_MAX = 64  # of Python's memory for each byte received: the smallest row of a batch makes objects
KEPT_MAX = 32 * 1024  # and in addition

BODIES = [body for _, _, body in FRAMES]


# Damage


def replaced(data, start, end, by):
    return data[:start] + by + data[end:]


def flip_a_bit(data, stream):
    at = stream.below(len(data))
    return replaced(data, at, at + 1, bytes([data[at] ^ 1 << stream.below(8)]))


def set_a_byte(data, stream):
    at = stream.below(len(data))
    return replaced(data, at, at + 1, bytes([stream.pick([0, 1, 0x0B, 0x7F, 0x80, 0xFF, stream.below(256)])]))


def cut_off(data, stream):
    return data[: stream.below(len(data))]


def take_out(data, stream):
    start = stream.below(len(data))
    return replaced(data, start, start + stream.between(1, 8), b"")


def put_in(data, stream):
    at = stream.below(len(data) + 1)
    return replaced(data, at, at, garbage(stream, 12))


def repeat(data, stream):
    start = stream.below(len(data))
    end = start + stream.between(1, 40)
    return replaced(data, start, end, data[start:end] * stream.between(2, 30))


def splice(data, stream):
    other = stream.pick(BODIES)
    return data[: stream.below(len(data) + 1)] + other[stream.below(len(other) + 1) :]


def claim_a_length(data, stream):
    """A number of up to ten bytes, where a length or a count may stand."""
    at = stream.below(len(data))
    return replaced(data, at, at + 1, b"\xff" * stream.between(1, 9) + b"\x7f")


def nest(data, stream):
    """Groups in groups, or messages in messages, deeper than any parser goes."""
    opening, closing = stream.pick([(b"\x0b", b"\x0c"), (b"\x0a\x7f", b""), (b"\x53", b"\x54"), (b"\x53", b"")])
    depth = stream.between(1, 300)
    return data + opening * depth + closing * depth


DAMAGES = (flip_a_bit, set_a_byte, cut_off, take_out, put_in, repeat, splice, claim_a_length, nest)


def garbage(stream, bytes_max):
    return bytes(stream.below(256) for _ in range(stream.between(1, bytes_max)))


def damaged(data, stream):
    for _ in range(stream.between(1, 3)):
        data = stream.pick(DAMAGES)(data or b"\0", stream)
    return data


def drawn_frame(stream):
    kind, method, body = stream.pick(FRAMES)
    if stream.chance(750_000):
        body = damaged(body, stream)
    if stream.chance(50_000):
        kind, method = stream.pick(list(FrameKind)), stream.pick([*Method, 999])
    if stream.chance(10_000):
        kind = stream.below(256)
    return encode_frame(
        kind, method, stream.below(2**64), body, flags=stream.below(256), deadline_ms=stream.below(2**32)
    )


def drawn_stream(number):
    """Return the bytes, and the random numbers that follow."""
    stream = Stream(SEED, f"frames {number}")
    if stream.chance(50_000):
        return garbage(stream, 300), stream
    data = b"".join(drawn_frame(stream) for _ in range(stream.between(1, 4)))
    return (damaged(data, stream) if stream.chance(300_000) else data), stream


# The judge


class Fuzzer:
    def __init__(self):
        self.answers = Counter()

    def judge(self, number):
        data, stream = drawn_stream(number)
        frame_bytes_max = stream.pick([100, 300, HELLO_BYTES_MAX, FRAME_BYTES_MAX])
        cuts = sorted(stream.below(len(data) + 1) for _ in range(stream.below(6)))
        frames, fault = received([data[start:end] for start, end in pairwise([0, *cuts, len(data)])], frame_bytes_max)
        whole, same_fault = received([data], frame_bytes_max)
        assert fault == same_fault, "another verdict for other splits"
        assert fault or frames == whole, "other frames for other splits"
        self.answers["broken" if fault else "unbroken"] += 1
        for frame in frames:
            self._judge_frame(frame)

    def _judge_frame(self, frame):
        try:
            self.answers[read(frame)] += 1
        except ProtocolError as error:
            self.answers[f"{frame.kind.name} {type(error).__name__}"] += 1
        except HandshakeRefused:
            self.answers["handshake refused"] += 1


def allocated_by(judge, number):
    """Return the bytes that were in use at most, above those before."""
    tracemalloc.start()
    try:
        judge(number)
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


@pytest.mark.nightly
@pytest.mark.seeds
def test_damaged_and_made_up_frames_end_in_the_wires_own_errors_and_keep_little():
    fuzzer = Fuzzer()
    for number in range(STREAMS):
        try:
            if number % MEASURED_EVERY:
                fuzzer.judge(number)
            else:
                kept_max = KEPT_MAX + KEPT_PER_BYTE_MAX * len(drawn_stream(number)[0])
                if allocated_by(fuzzer.judge, number) >= kept_max:  # or did a table of the interpreter's own grow?
                    assert allocated_by(Fuzzer().judge, number) < kept_max
        except BaseException as error:
            error.add_note(f"stream {number}")
            raise
    assert fuzzer.answers["broken"] + fuzzer.answers["unbroken"] == STREAMS
    reached = {"broken", "request", "refused", "response", "message", "hello", "handshake refused"}
    assert min(fuzzer.answers[answer] for answer in reached) > STREAMS // 200, fuzzer.answers

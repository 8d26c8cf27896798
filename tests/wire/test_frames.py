"""The frame decoder against every way in which a stream can be cut, broken or made up."""

from itertools import pairwise

import attrs
import pytest
from hypothesis import given
from hypothesis import strategies as st

from bankd.errors import ProtocolError
from bankd.wire.frames import (
    FLAG_HOPPED,
    FLAG_SKIPPED,
    FRAME_BYTES_MAX,
    HEADER_BYTES,
    HELLO_BYTES_MAX,
    Frame,
    FrameDecoder,
    FrameKind,
    encode_frame,
)
from tests.wire.strategies import frames

SAMPLE = Frame(FrameKind.REQUEST, FLAG_HOPPED, 5, 1500, 42, b"five rows of money")


def encoded(frame):
    return encode_frame(
        frame.kind, frame.method, frame.call_id, frame.body, flags=frame.flags, deadline_ms=frame.deadline_ms
    )


def header(length):
    """A header, sound in itself, that claims `length`."""
    return length.to_bytes(4, "little") + encode_frame(FrameKind.PING, 0, 0)[4:]


@pytest.mark.slow
@given(st.lists(frames, max_size=6), st.data())
def test_any_split_of_a_stream_gives_the_same_frames(sent, data):
    stream = b"".join(map(encoded, sent))
    cuts = sorted(data.draw(st.lists(st.integers(0, len(stream)))))
    decoder = FrameDecoder()
    received = []
    for start, end in pairwise([0, *cuts, len(stream)]):
        is_too_little = end - start < decoder.missing_bytes
        whole = decoder.feed(stream[start:end])
        assert not (is_too_little and whole)
        received += whole
    assert received == sent
    assert decoder.pending_bytes == 0


def test_every_flipped_bit_is_noticed():
    """As soon as there are as many bytes as the damaged frame claims to have."""
    stream = encoded(SAMPLE)
    for bit in range(len(stream) * 8):
        damaged = bytearray(stream)
        damaged[bit // 8] ^= 1 << bit % 8
        claimed = int.from_bytes(damaged[:4], "little") + 4
        enough = min(max(claimed, HEADER_BYTES), HELLO_BYTES_MAX)
        with pytest.raises(ProtocolError):
            FrameDecoder().feed(bytes(damaged[:enough].ljust(enough, b"\0")))


@pytest.mark.parametrize("bytes_max", [HELLO_BYTES_MAX, FRAME_BYTES_MAX])
def test_oversized_frame_is_refused_on_its_header_alone(bytes_max):
    """N08, D03: no room is made for a body that is not allowed to come."""
    decoder = FrameDecoder(bytes_max)
    assert FrameDecoder(bytes_max).feed(header(bytes_max - 4)) == []  # the largest that is allowed
    with pytest.raises(ProtocolError, match=f"{bytes_max} are allowed"):
        decoder.feed(header(bytes_max - 4 + 1))
    assert decoder.pending_bytes == 0


def test_frame_of_an_unknown_kind_is_refused():
    strange = encode_frame(200, 0, 0)
    with pytest.raises(ProtocolError, match="unknown kind 200"):
        FrameDecoder().feed(strange)


def test_bound_raised_after_the_handshake_lets_larger_frames_in():
    large = attrs.evolve(SAMPLE, body=bytes(HELLO_BYTES_MAX))
    with pytest.raises(ProtocolError):
        FrameDecoder().feed(encoded(large))
    decoder = FrameDecoder()
    decoder.feed(encoded(SAMPLE))
    decoder.frame_bytes_max = FRAME_BYTES_MAX
    assert decoder.feed(encoded(large)) == [large]


@pytest.mark.parametrize("cut", [HEADER_BYTES, 10_000, 20_000])
def test_skipped_request_comes_without_its_body_and_the_next_frame_whole(cut):
    stream = encode_frame(FrameKind.REQUEST, 5, 7, bytes(20_000)) + encode_frame(FrameKind.PING, 0, 8, b"next")
    decoder = FrameDecoder(FRAME_BYTES_MAX)
    decoder.feed(stream[:cut])
    assert decoder.skip_request()
    assert (decoder.feed(stream[cut:20_010]), decoder.pending_bytes) == ([], HEADER_BYTES)
    frames = decoder.feed(stream[20_010:])
    assert [(one.flags, one.call_id, one.body) for one in frames] == [(FLAG_SKIPPED, 7, b""), (0, 8, b"next")]


def test_skipped_request_with_a_damaged_call_id_breaks_the_stream():
    stream = bytearray(encode_frame(FrameKind.REQUEST, 5, 7, bytes(20_000)))
    stream[HEADER_BYTES - 8] ^= 1
    decoder = FrameDecoder(FRAME_BYTES_MAX)
    decoder.feed(bytes(stream[:100]))
    assert decoder.skip_request()
    with pytest.raises(ProtocolError, match="checksum"):
        decoder.feed(bytes(stream[100:]))

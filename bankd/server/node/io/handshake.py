"""Exchange Hellos, the first frames of a connection.

In a Hello, each side states its role, its cluster and its versions (wire/hello.py). The side that connects sends first,
with `exchange_hellos`. The side that accepts reads that Hello with `receive_first_frames`.
"""

import trio

from bankd.errors import HandshakeRefused
from bankd.server.node.io.tls_stream import check_certificate
from bankd.wire.frames import HELLO_BYTES_MAX, Frame, FrameDecoder
from bankd.wire.hello import Hello, decode_hello, encode_hello


async def receive_first_frames(stream: trio.abc.Stream, decoder: FrameDecoder, data: bytes = b"") -> list[Frame]:
    """Return the first frame and all complete frames that arrived with it, or none if the stream ends first.

    `data` holds bytes that were received before this call.

    Raises:
      ProtocolError: the bytes are not frames.
    """
    if data and (frames := decoder.feed(data)):
        return frames
    while data := bytes(await stream.receive_some(HELLO_BYTES_MAX)):
        if frames := decoder.feed(data):
            return frames
    return []


async def exchange_hellos(stream: trio.abc.Stream, decoder: FrameDecoder, ours: Hello) -> Hello:
    """Send our Hello and return the other side's, which the caller must check.

    Frames that arrive with it are dropped, because this side has not asked anything yet.

    Raises:
      HandshakeRefused: the other side refused our Hello, or its certificate is for another node.
      ProtocolError, trio.BrokenResourceError: it does not speak our protocol, or closed the connection.
    """
    await stream.send_all(encode_hello(ours))
    frames = await receive_first_frames(stream, decoder)
    if not frames:
        raise trio.BrokenResourceError("closed during the handshake")
    theirs = decode_hello(frames[0])
    if (refusal := check_certificate(stream, theirs)) is not None:
        raise HandshakeRefused(refusal)
    return theirs

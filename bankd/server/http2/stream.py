"""The base class of an HTTP/2 stream: its flow-control state, and the callbacks that its connection invokes."""

from typing import Final

from bankd.server.http2.header_fields import Fields

STREAM_WINDOW_BYTES: Final = 4 * 2**20
REQUEST_S_MAX: Final = 60  # for a request to arrive whole


class Stream:
    """One stream of a connection. The subclass `Call` (calls.py) implements the callbacks for gRPC."""

    __slots__ = (
        "began_s",
        "client_ended",
        "closed",
        "credit",
        "is_watch",
        "missing_bytes",
        "number",
        "receive_window",
        "trailers",
        "unsent",
    )

    def __init__(self, number: int, began_s: int) -> None:
        self.number = number  # the stream id
        self.began_s = began_s  # the age of the connection when the stream began
        self.client_ended = False  # The client has half-closed the stream.
        self.closed = False  # nothing can be sent any more
        self.credit = 0  # The stream's send window is the client's initial window size plus this.
        self.is_watch = False  # Its handler sets this if the call follows the change feed, and so mostly waits.
        self.missing_bytes: int | None = None  # the bytes still due by the content-length, if the request has one
        self.receive_window = STREAM_WINDOW_BYTES
        self.unsent = bytearray()  # response data that is blocked by flow control
        self.trailers: bytes | None = None  # sent after `unsent`, to end the stream

    def count_content(self, size: int, is_last: bool) -> bool:
        """Count received bytes, and return whether they agree with the content-length (RFC 9113, 8.1.1)."""
        assert self.missing_bytes is not None, "the request has no content-length"
        self.missing_bytes -= size
        return self.missing_bytes == 0 if is_last else self.missing_bytes >= 0

    def begin(self, fields: Fields) -> None:
        """Handle the headers of the request. Raises Malformed."""
        raise NotImplementedError

    def receive(self, data: bytes) -> None:
        """Handle a part of the request's body. `client_ended` says whether more can come."""
        raise NotImplementedError

    def cancel(self) -> None:
        """Called when the stream is reset or the connection is lost. Nothing more can be sent."""
        raise NotImplementedError

    def unsent_drained(self) -> None:
        """Called when `unsent` has drained and the stream stays open."""

    def release(self) -> None:
        """Free the memory of a stream that has closed."""

    def check(self, age_s: int) -> None:
        """End the stream if it has timed out. Called once a second.

        `age_s` is the stream's age, and may be up to a second too high.
        """
        raise NotImplementedError

    @property
    def is_long_lived(self) -> bool:
        """Whether this is a long-lived stream, such as a watch. A shutdown ends it instead of waiting for it."""
        raise NotImplementedError

    def leave(self) -> None:
        """End a long-lived stream gracefully, because the connection shuts down."""
        raise NotImplementedError

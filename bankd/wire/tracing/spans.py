"""What spans of clients and nodes have in common: names, outcomes, and how a trace travels.

A TRACE frame has the W3C trace context of the caller's span. If the calls of several callers share a request, it has
those of the others as well: the node's span belongs to the first trace, and links to the other ones.

Attributes follow the semantic conventions for remote procedure calls. Spans never contain an account, an id, a memo or
a token. For an error, a span records only the reason, and not the message.
"""

from collections.abc import Sequence
from typing import Final

from opentelemetry.context import Context
from opentelemetry.trace import (
    Link,
    Span,
    Status,
    StatusCode,
    Tracer,
    get_current_span,
    get_tracer,
    set_span_in_context,
)
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from bankd import __version__
from bankd.errors import Code, ProtocolError
from bankd.pb import wire_pb2 as pb
from bankd.wire.methods import METHODS, Method
from bankd.wire.protobuf import parse

SYSTEM: Final = "bankd"
CALLERS_MAX: Final = 127  # further callers in one TRACE frame; the SDK keeps at most 128 links of a span
TRACESTATE_CHARS_MAX: Final = 512  # as much as every participant should pass on (W3C Trace Context, 3.3.1.5)
TRACE_BYTES_MAX: Final = 16 * 1024  # twice what a client sends

# Only these codes mark a server span as failed. All other errors are the caller's fault.
SERVER_ERRORS: Final = frozenset(
    {Code.UNKNOWN, Code.DEADLINE_EXCEEDED, Code.UNIMPLEMENTED, Code.INTERNAL, Code.UNAVAILABLE, Code.DATA_LOSS}
)

_W3C: Final = TraceContextTextMapPropagator()


def make_tracer() -> Tracer:
    return get_tracer("bankd", __version__)


def name_of(method: int) -> str:
    """Return the name of a method, such as "SubmitTransfers".

    A newer client may call a method that this node does not know. That method gets the name of the system.
    """
    return Method(method).name.title().replace("_", "") if method in METHODS else SYSTEM


def attributes_of(method: int) -> dict[str, str]:
    if method in METHODS:
        return {"rpc.system.name": SYSTEM, "rpc.method": name_of(method)}
    return {"rpc.system.name": SYSTEM, "rpc.method": "_OTHER", "rpc.method_original": str(method)}


def set_outcome(span: Span, code: Code, reason: str, *, is_server: bool) -> None:
    """Record a call's status in its span, and for an error also its `reason`."""
    span.set_attribute("rpc.status_code", code.name)
    if code is not Code.OK:
        span.set_attribute("error.type", reason)
        if not is_server or code in SERVER_ERRORS:
            span.set_status(Status(StatusCode.ERROR))


def encode_trace(span: Span, others: Sequence[Span] = ()) -> bytes:
    """The body of a TRACE frame for a request of these spans."""
    first = _headers(span)
    state = first.get("tracestate", "")
    return pb.TraceContext(
        traceparent=first["traceparent"],
        tracestate=state if len(state) <= TRACESTATE_CHARS_MAX else "",
        callers=[_headers(other)["traceparent"] for other in others[:CALLERS_MAX]],
    ).SerializeToString()


def decode_trace(body: bytes) -> tuple[Context, list[Link]] | None:
    """Return the parent of a node's span and its links; None if there is no valid parent.

    Raises:
      ProtocolError: the body is too long, or not a TraceContext.
    """
    if len(body) > TRACE_BYTES_MAX:
        raise ProtocolError(f"a trace context of {len(body)} bytes, {TRACE_BYTES_MAX} are allowed")
    message = parse(pb.TraceContext, body)
    parent = _W3C.extract({"traceparent": message.traceparent, "tracestate": message.tracestate})
    if not get_current_span(parent).get_span_context().is_valid:
        return None
    others = [
        get_current_span(_W3C.extract({"traceparent": caller})).get_span_context()
        for caller in message.callers[:CALLERS_MAX]
    ]
    return parent, [Link(other) for other in others if other.is_valid]


def _headers(span: Span) -> dict[str, str]:
    headers: dict[str, str] = {}
    _W3C.inject(headers, set_span_in_context(span, Context()))
    return headers

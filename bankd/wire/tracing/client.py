"""Client spans. Each call gets one span, which covers all its retries."""

from collections.abc import Sequence

from opentelemetry.trace import Span, SpanKind

from bankd.errors import Code, Refusal
from bankd.wire.tracing.spans import attributes_of, encode_trace, make_tracer, name_of, set_outcome


class CallSpan:
    """The span of one client call. `end` takes the call's refusal, or None if it has succeeded."""

    def __init__(self, span: Span) -> None:
        self._span = span

    def end(self, refusal: Refusal | None) -> None:
        if refusal is None:
            set_outcome(self._span, Code.OK, "", is_server=False)
        else:
            set_outcome(self._span, refusal.code, refusal.reason, is_server=False)
        self._span.end()

    def encode_with(self, others: "Sequence[CallSpan]") -> bytes:
        """Return the body of the TRACE frame for one request that batches this call with the `others`."""
        return encode_trace(self._span, [other._span for other in others])


class CallSpans:
    """Starts the spans of one client."""

    def __init__(self) -> None:
        self._tracer = make_tracer()

    def begin(self, method: int) -> CallSpan | None:
        """Start a child of the current span. Return None if the trace is not recorded."""
        span = self._tracer.start_span(name_of(method), kind=SpanKind.CLIENT, attributes=attributes_of(method))
        return CallSpan(span) if span.is_recording() else None

"""OpenTelemetry spans for gRPC calls. A span continues the trace in the caller's metadata, or starts a new one.

OpenTelemetry's own gRPC instrumentation is not used, because it records error messages, which contain account ids.
"""

import logging
from collections.abc import Callable, Mapping

from opentelemetry.propagators.textmap import TextMapPropagator
from opentelemetry.trace import SpanKind, get_current_span, use_span
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from bankd.errors import Code
from bankd.server.http2.calls import Call, Method
from bankd.wire.tracing.spans import encode_trace, make_tracer, set_outcome

_log = logging.getLogger("bankd.tracing.gateway")


def encode_present_trace() -> bytes:
    """Return the body of a TRACE frame for the current span, or b"" if the span is not being recorded."""
    span = get_current_span()
    return encode_trace(span) if span.is_recording() else b""


def traced(methods: Mapping[str, Method]) -> Mapping[str, Method]:
    """Wrap the methods so that each call gets a span."""
    tracer = make_tracer()
    propagator = _propagator()

    def in_span(name: str, handle: Callable[[Call, bytes], None]) -> Callable[[Call, bytes], None]:
        def handle_in_span(call: Call, body: bytes) -> None:
            headers = {key.decode("latin-1"): value.decode("latin-1") for key, value in call.fields.items()}
            attributes = {"rpc.system.name": "grpc", "rpc.method": name}
            span = tracer.start_span(name, propagator.extract(headers), SpanKind.SERVER, attributes)

            def end(code: Code) -> None:
                set_outcome(span, code, code.name, is_server=True)
                span.end()

            call.on_end = end
            with use_span(span, record_exception=False, set_status_on_exception=False):
                handle(call, body)

        return handle_in_span

    return {path: Method(in_span(path.removeprefix("/"), method.handle)) for path, method in methods.items()}


def _propagator() -> TextMapPropagator:
    """Return the propagators in OTEL_PROPAGATORS, or W3C Trace Context if one of them cannot be loaded."""
    try:
        from opentelemetry.propagate import get_global_textmap  # The import loads the propagators.
    except Exception as error:
        _log.warning("propagators_ignored why=%r", f"OTEL_PROPAGATORS: {error} (only traceparent is read)")
        return TraceContextTextMapPropagator()
    return get_global_textmap()

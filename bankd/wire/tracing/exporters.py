"""Make the tracer provider for bankd's own commands, with the exporters that OTEL_TRACES_EXPORTER names.

The SDK itself does this only for programs that are started by `opentelemetry-instrument`.
"""

import atexit
import os
from collections.abc import Sequence
from importlib.metadata import entry_points
from threading import Thread
from typing import Final

from opentelemetry import trace
from opentelemetry.sdk.resources import SERVICE_NAME, OTELResourceDetector, Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor, SpanExporter

PROTOCOL_VARIABLES: Final = ("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "OTEL_EXPORTER_OTLP_PROTOCOL")
OTLP_EXPORTERS: Final = {"http/protobuf": "otlp_proto_http", "grpc": "otlp_proto_grpc"}
LAST_SPANS_S_MAX: Final = 2.0  # the SDK itself would wait for a silent collector for up to 30 s


def export_spans(service: str, names: Sequence[str]) -> None:
    """Set up the export of spans.

    Raises ValueError if an exporter is not installed, or a variable has an invalid value.
    """
    exporters = [_exporter(name) for name in names]
    # OTEL_SERVICE_NAME overrides our default name.
    resource = Resource.create({SERVICE_NAME: service}).merge(OTELResourceDetector().detect())
    provider = TracerProvider(resource=resource, shutdown_on_exit=False)
    for exporter in exporters:
        provider.add_span_processor(BatchSpanProcessor(exporter))
    trace.set_tracer_provider(provider)
    atexit.register(_send_last_spans, provider)


def _send_last_spans(provider: TracerProvider) -> None:
    """Flush the remaining spans. A thread does so, because an unresponsive collector must not block the exit."""
    sending = Thread(target=provider.shutdown, daemon=True)
    sending.start()
    sending.join(LAST_SPANS_S_MAX)


def _exporter(name: str) -> SpanExporter:
    if name == "otlp":
        configured = [os.environ[variable] for variable in PROTOCOL_VARIABLES if os.environ.get(variable)]
        protocol = configured[0] if configured else "http/protobuf"
        name = OTLP_EXPORTERS.get(protocol, protocol)
    found = entry_points(group="opentelemetry_traces_exporter", name=name)
    if not found:
        raise ValueError(f"the exporter {name!r} is not installed")
    exporter_class = next(iter(found)).load()
    exporter: SpanExporter = exporter_class()
    return exporter

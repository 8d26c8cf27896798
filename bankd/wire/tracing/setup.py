"""Say whether this process traces, and set OpenTelemetry up for our own programs.

Tracing is on if the process has a tracer provider. A program that uses the client makes one itself. `bankd serve`,
`bankd gateway` and `bankctl` make one if OTEL_TRACES_EXPORTER names an exporter. The SDK reads the other
variables OTEL_*.
"""

import os
import sys
from typing import Final

from bankd.base.extras import install_command

EXPORTERS_VARIABLE: Final = "OTEL_TRACES_EXPORTER"


def is_on() -> bool:
    api = sys.modules.get("opentelemetry.trace")  # without it the process has no provider
    if api is None:
        return False
    try:
        provider = api.get_tracer_provider()
    except Exception:  # OTEL_PYTHON_TRACER_PROVIDER names one that cannot be loaded.
        return False
    return not isinstance(provider, (api.ProxyTracerProvider, api.NoOpTracerProvider))


def start_as_environment_says(service: str) -> str:
    """Make a tracer provider if the environment asks for one. Return why that failed, or an empty string.

    After a failure the process runs without tracing, because the variables may be meant for other software on the same
    machine.
    """
    names = [name.strip() for name in os.environ.get(EXPORTERS_VARIABLE, "").split(",")]
    names = [name for name in names if name not in ("", "none")]
    if not names or os.environ.get("OTEL_SDK_DISABLED", "").strip().lower() == "true" or is_on():
        return ""
    try:
        from bankd.wire.tracing.exporters import export_spans

        export_spans(service, names)
    except Exception as error:  # OpenTelemetry reads some variables when it is imported, and raises errors of any kind.
        # If our module has been imported, OpenTelemetry is installed, and an ImportError came from `export_spans`.
        if isinstance(error, ImportError) and "bankd.wire.tracing.exporters" not in sys.modules:
            return f"{EXPORTERS_VARIABLE} is set, and OpenTelemetry is not installed ({install_command('otel')})"
        return f"{EXPORTERS_VARIABLE} is set, and cannot be followed: {str(error) or repr(error)}"
    return ""

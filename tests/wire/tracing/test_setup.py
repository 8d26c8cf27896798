"""When a process traces, and what it says if it cannot."""

import socket
import subprocess
import sys

import pytest

from bankd.wire.tracing.setup import is_on, start_as_environment_says
from tests.wire.tracing.recorded import spans as spans


def run(program):
    return subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout.strip()


@pytest.mark.tools
def test_no_program_loads_opentelemetry_while_tracing_is_off():
    modules = "bankctl.cli, bankd.cli.main, bankd.client, bankd.server.gateway.serve, bankd.server.node.serve"
    modules += ", bankd.server.node.monitor.pages"
    assert run(f"import sys, {modules}; print([name for name in sys.modules if 'opentelemetry' in name])") == "[]"


def test_tracing_is_on_while_the_process_has_a_provider(request):
    assert not is_on()
    request.getfixturevalue("spans")
    assert is_on()


@pytest.mark.parametrize(
    ("variables", "why"),
    [
        ({}, ""),
        ({"OTEL_TRACES_EXPORTER": "none"}, ""),
        ({"OTEL_TRACES_EXPORTER": "otlp", "OTEL_SDK_DISABLED": "true"}, ""),
        ({"OTEL_TRACES_EXPORTER": "jaeger"}, "the exporter 'jaeger' is not installed"),
        ({"OTEL_TRACES_EXPORTER": "otlp", "OTEL_EXPORTER_OTLP_PROTOCOL": "http/xml"}, "'http/xml' is not installed"),
    ],
)
def test_environment_that_starts_no_tracing(monkeypatch, variables, why):
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    said = start_as_environment_says("tests")
    assert (why in said) if why else said == ""
    assert not is_on()


@pytest.mark.slow
def test_program_without_the_extra_says_what_to_install():
    """The variable may be meant for other programs, so this one runs."""
    said = run(
        "import os, sys; sys.modules['opentelemetry'] = None; os.environ['OTEL_TRACES_EXPORTER'] = 'otlp'\n"
        "from bankd.wire.tracing.setup import start_as_environment_says; print(start_as_environment_says('tests'))"
    )
    assert "opentelemetry-sdk>=" in said


@pytest.mark.tools
@pytest.mark.parametrize(
    ("name", "value", "said"),
    [
        ("OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT", "-1", "cannot be followed: OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT must be"),
        ("OTEL_PROPAGATORS", "tracecontext,b3", "propagators_ignored"),
    ],
)
def test_variable_that_fails_an_import_of_opentelemetry_ends_no_program(monkeypatch, name, value, said):
    monkeypatch.setenv("OTEL_TRACES_EXPORTER", "console")
    monkeypatch.setenv(name, value)
    assert said in run(
        "import logging, sys; logging.basicConfig(stream=sys.stdout)\n"
        "from bankd.wire.tracing.setup import is_on, start_as_environment_says\n"
        "print(start_as_environment_says('tests'))\n"
        "if is_on(): from bankd.server.grpc.tracing import traced; traced({})"
    )


def test_tracing_is_off_while_the_environment_names_a_provider_that_is_not_installed(monkeypatch):
    monkeypatch.setenv("OTEL_PYTHON_TRACER_PROVIDER", "of_another_program")
    assert not is_on()


@pytest.mark.tools
def test_collector_that_does_not_answer_does_not_keep_a_program(monkeypatch):
    """The SDK waits for 30 seconds."""
    with socket.create_server(("127.0.0.1", 0)) as silent:
        monkeypatch.setenv("OTEL_TRACES_EXPORTER", "otlp")
        monkeypatch.setenv("OTEL_EXPORTER_OTLP_ENDPOINT", f"http://127.0.0.1:{silent.getsockname()[1]}")
        monkeypatch.setenv("OTEL_EXPORTER_OTLP_TIMEOUT", "3600")
        program = (
            "from bankd.wire.tracing.setup import start_as_environment_says; start_as_environment_says('tests')\n"
            "from opentelemetry import trace; trace.get_tracer('tests').start_span('call').end(); print('done')"
        )
        done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=25)
    assert (done.stdout, done.returncode) == ("done\n", 0)

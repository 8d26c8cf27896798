"""Real processes that trace, or do not, in release 0.12.0 or this one."""

import re
import subprocess
import sys

import pytest
from opentelemetry.trace import format_trace_id

from bankd.local import LocalCluster
from tests import ROOT
from tests.faults.processes.harness.clusters import N1, SETTINGS
from tests.project.compatibility.program import release_0_12_0 as release_0_12_0
from tests.waiting import whole_log
from tests.wire.tracing.collector import collecting
from tests.wire.tracing.recorded import spans as spans

PAGE = ROOT / "docs/operate/monitor.md"

pytestmark = [pytest.mark.processes, pytest.mark.tools]

PAY_RENT = """
import sys
from opentelemetry import trace
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor

from bankd import SyncBankClient

provider = TracerProvider()
provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter()))
trace.set_tracer_provider(provider)

with SyncBankClient(sys.argv[1]) as bank:
    with trace.get_tracer("shop").start_as_current_span("pay rent"):
        bank.transfer("alice", "bob", 3000)
"""

PAY = """
import sys
from bankd.client import SyncBankClient

with SyncBankClient(sys.argv[1]) as bank:
    bank.create_account("a", initial_balance=10)
    bank.create_account("b")
    bank.transfer("a", "b", 1)
    print(bank.get_balance("b").balance)
"""


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    """One node that writes its spans to its log."""
    monkeypatch.setenv("OTEL_TRACES_EXPORTER", "console")
    with LocalCluster(tmp_path / "cluster", nodes=1, settings=SETTINGS) as cluster:
        yield cluster


def test_released_client_pays_through_a_node_that_traces(cluster, release_0_12_0):
    cluster.start()
    done = release_0_12_0.run("-c", PAY, cluster.endpoints[0])
    assert (done.stdout, done.stderr) == ("1\n", "")


@pytest.mark.parametrize("node_is_released", [True, False])
def test_client_that_traces_pays_through_a_node_of_either_version(spans, cluster, release_0_12_0, node_is_released):
    node = cluster.nodes[N1]
    if node_is_released:
        node.prefix = release_0_12_0.prefix
    cluster.start()
    with spans.tracer.start_as_current_span("rent") as rent, cluster.client() as client:
        client.create_account("a", initial_balance=10)
        client.create_account("b")
        client.transfer("a", "b", 1)
    assert len(spans.below(spans.named("rent"))) == 3
    assert node.terminate() == 0
    in_trace = format_trace_id(rent.get_span_context().trace_id)
    assert in_trace in whole_log(node)


def test_payment_gives_the_trace_of_the_page(tmp_path, monkeypatch):
    section = PAGE.read_text().partition("## Traces")[2].partition("\n## ")[0]
    [tree] = re.findall(r"^```text\n(.*?)^```", section, re.DOTALL | re.MULTILINE)
    with collecting() as collector, LocalCluster(tmp_path / "cluster", settings=SETTINGS) as cluster:
        monkeypatch.setenv("OTEL_TRACES_EXPORTER", "otlp")
        monkeypatch.setenv("OTEL_EXPORTER_OTLP_ENDPOINT", collector.url)
        cluster.start()
        with cluster.client() as client:
            client.create_account("alice", initial_balance=3000)
            client.create_account("bob")
        subprocess.run([sys.executable, "-c", PAY_RENT, cluster.endpoints[0]], check=True, timeout=60)
        cluster.stop()  # the nodes send what they still have
        assert [*collector.tree()] == [
            ((len(line) - len(line.lstrip())) // 2, re.split(r"  +", line.strip())[0]) for line in tree.splitlines()
        ]

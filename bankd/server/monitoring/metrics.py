"""Render the page /metrics in the Prometheus text format.

This module keeps no counters. It collects the current values at each scrape.
"""

from collections.abc import Callable, Iterable, Iterator
from itertools import accumulate
from typing import Final

from prometheus_client import Metric, ProcessCollector, generate_latest
from prometheus_client.core import GaugeMetricFamily, HistogramMetricFamily, InfoMetricFamily
from prometheus_client.registry import Collector

from bankd.server.monitoring.histogram import BOUNDS_S, Histogram
from bankd.server.monitoring.pages import Page, Request, Response
from bankd.wire.tls.chain import Certificate

PIECE_METRICS: Final = 5  # how many metrics are rendered in one step of 0.1 to 0.4 ms
CONTENT_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"


class _FixedCollector(Collector):
    """A collector that returns a fixed list of metrics."""

    def __init__(self, metrics: Iterable[Metric]) -> None:
        self._metrics = metrics

    def collect(self) -> Iterable[Metric]:
        return self._metrics


def metrics_page(collect: Callable[[], Iterable[Metric]]) -> Page:
    """Return a page with the metrics from `collect`, plus the process's memory, CPU time and open files."""
    process = ProcessCollector(registry=None)

    def page(request: Request) -> Response:
        metrics = [*collect(), *process.collect()]
        # Render in chunks, between which other tasks run. All at once would block the event loop for some 3 ms.
        pieces = (metrics[start : start + PIECE_METRICS] for start in range(0, len(metrics), PIECE_METRICS))
        return Response((generate_latest(_FixedCollector(piece)) for piece in pieces), CONTENT_TYPE)

    return page


def histogram_family(name: str, help_text: str, histogram: Histogram) -> Metric:
    """Convert a histogram to a metric for Prometheus. `name` ends in `_seconds`."""
    totals = accumulate(histogram.counts)
    buckets = [(str(bound), float(total)) for bound, total in zip([*BOUNDS_S, "+Inf"], totals, strict=True)]
    return HistogramMetricFamily(name, help_text, buckets=buckets, sum_value=histogram.sum_s)


def certificate_metrics(first: Certificate | None) -> Iterator[Metric]:
    """Describe the certificate that expires first in the chain of a process, if there is one."""
    if first is None:
        return
    yield GaugeMetricFamily(
        "bank_certificate_expiry_timestamp_seconds",
        "When the certificate of this process expires, or one of its CAs if that is earlier, since 1970.",
        first.expires_s,
    )
    yield InfoMetricFamily(
        "bank_certificate_expiry",
        "The certificate that expires first: the own one of this process, or that of a CA.",
        {"kind": "ca" if first.is_ca else "own", "subject": first.subject},
    )

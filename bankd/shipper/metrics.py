"""Serve a shipper's metrics to Prometheus. They contain no account, amount or key, so the port needs no token."""

import time
from collections.abc import Iterator
from contextlib import contextmanager

from prometheus_client import CollectorRegistry, Metric, start_http_server
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily
from prometheus_client.registry import Collector

from bankd.base.text.address import join_address
from bankd.errors import AddressUnusable
from bankd.shipper.threads import RunningShipper


class ShipperMetrics(Collector):
    def __init__(self, shipper: RunningShipper) -> None:
        self._shipper = shipper
        self._started_ns = time.time_ns()

    def collect(self) -> Iterator[Metric]:
        core = self._shipper.core
        restorable = core.restorable
        shipment = core.shipment
        counters = core.counters
        # If nothing can be restored, count the age from the start of this process, or from the loss of the backup.
        since_ns = max(self._started_ns, core.lost_ns) if restorable is None else restorable.seen_ns
        age_s = (time.time_ns() - since_ns) / 1e9
        index = 0 if restorable is None else restorable.index
        timeline, buffered = (0, 0) if shipment is None else (shipment.timeline, shipment.buffer.size_bytes)
        yield GaugeMetricFamily("bank_backup_age_seconds", "Writes that are older can be restored.", age_s)
        yield GaugeMetricFamily("bank_backup_index", "The last log index that can be restored.", index)
        yield GaugeMetricFamily("bank_backup_timeline", "The timeline that is shipped to, or 0.", timeline)
        yield GaugeMetricFamily("bank_backup_buffer_bytes", "Entries that are read, and not stored yet.", buffered)
        yield CounterMetricFamily("bank_backup_log_objects", "Log objects stored.", counters.log_objects)
        yield CounterMetricFamily("bank_backup_bases", "Bases stored.", counters.bases)
        yield CounterMetricFamily("bank_backup_stored_bytes", "Bytes stored.", counters.stored_bytes)
        failures = CounterMetricFamily("bank_backup_failures", "Tries that failed.", labels=["work"])
        for job in ("read", "ship", "save_base"):
            failures.add_metric([job], self._shipper.health.failure_counts[job])
        yield failures


@contextmanager
def serving_metrics(shipper: RunningShipper, host: str, port: int) -> Iterator[None]:
    """Serve the metrics in a thread. Raises AddressUnusable."""
    registry = CollectorRegistry()
    registry.register(ShipperMetrics(shipper))
    try:
        server, _ = start_http_server(port, host, registry)
    except OSError as error:
        why = f"{error.strerror} (choose another address with --metrics)"
        raise AddressUnusable(f"cannot listen on {join_address(host, port)}: {why}") from error
    with server:
        try:
            yield
        finally:
            server.shutdown()

"""The simulated delays reach both systems, and the benchmark has the rows of the manual."""

import struct
import subprocess
import sys
from pathlib import Path

import pytest

from bench.compare.peers.system import SystemFailed
from bench.compare.zones import network, tables
from bench.compare.zones.tables import FAR_MS, NEAR_MS, SYNC_MS
from bench.harness import page
from tests import ROOT
from tests.requirements import lacks, needs, needs_postgres, needs_root

TIME_A_SYNC = """
import os, tempfile, timeit
with tempfile.TemporaryFile() as file:
    print(min(timeit.timeit(lambda: sync(file), number=1) for sync in (os.fsync, os.fdatasync)))
"""


def test_each_direction_gets_half_of_a_round_trip():
    layout = network.Layout("", client_ms=(2, 4, 6), peers_ms=(8, 10, 12), sync_ms=7)
    assert [delay_ns / 1e6 for delay_ns in struct.unpack("20q", layout.encode())] == [
        7, 7, 7, 7,
        0, 1, 2, 3,
        1, 0, 4, 5,
        2, 4, 0, 6,
        3, 5, 6, 0,
    ]  # fmt: skip


def test_another_user_is_told_to_run_it_as_root(tmp_path, monkeypatch):
    monkeypatch.setattr(network.os, "geteuid", lambda: 1000)
    with pytest.raises(SystemFailed, match="run it as root"), network.simulated(tmp_path):
        pass


def needs_hosts():
    needs_root()
    for program, package in network.PACKAGES.items():
        needs(program, package=package)
    if not Path("/dev/net/tun").exists():
        lacks("this machine has no /dev/net/tun")


@pytest.mark.nightly
@pytest.mark.tools
def test_syncs_of_a_server_take_the_time_of_the_layout(tmp_path):
    needs_hosts()
    with network.simulated(tmp_path) as hosts:
        hosts.apply(network.Layout("slow disks", sync_ms=300))
        took_s = float(subprocess.check_output([*hosts.servers[2].prefix, sys.executable, "-c", TIME_A_SYNC]))
    assert took_s >= 0.3


def median_of(cell):
    return float(cell.split()[0].replace(",", ""))


@pytest.mark.nightly
@pytest.mark.tools
def test_a_short_run_has_the_rows_of_the_manual_and_no_write_is_faster_than_its_delays():
    """A busy machine only makes calls slower, so the lower bounds hold there, too."""
    needs_hosts()
    needs_postgres()
    command = [sys.executable, "-m", "bench.compare.zones", "--rounds=1", "--seconds=1", "--accounts=1000"]
    loads, calls = page.tables_of(subprocess.check_output(command, cwd=ROOT, text=True))

    manual = (ROOT / "docs/reference/performance.md").read_text()
    shown_loads, shown_calls = page.tables_of(page.figures_in(manual, tables.COMMAND))
    assert [row[:2] for row in loads] == [row[:2] for row in shown_loads]
    assert [row[0] for row in calls] == [row[0] for row in shown_calls]

    _, _, ours, theirs, _ = next(row for row in loads if row[0] == tables.REGIONS.name)
    assert min(median_of(ours), median_of(theirs)) >= NEAR_MS + FAR_MS + SYNC_MS
    transfers_ms = {layout: median_of(transfer) for layout, transfer, *_ in calls[1:]}
    assert transfers_ms["two regions, far leader"] >= 2 * FAR_MS + SYNC_MS

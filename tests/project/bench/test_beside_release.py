"""The comparison with a release runs both programs, and pairs their rounds."""

import os
import subprocess
import sys

import pytest

from bench.compare import beside_release, calls_beside_release
from bench.harness import page


def test_each_ratio_is_of_two_runs_of_one_round_and_the_first_program_changes():
    asked, rates = [], iter([100, 300, 200, 50])

    def worker(name):
        return lambda work: asked.append((name, work)) or [next(rates), 9, 8, 7]

    [line] = beside_release.compare(worker("old"), worker("new"), beside_release.BATCHES[1:2], rounds=2)
    assert asked == [("old", "many"), ("new", "columns"), ("new", "columns"), ("old", "many")]
    assert line[3] == "3.50 (3.00 .. 4.00)"


@pytest.mark.tools
def test_the_workers_can_be_imported_with_the_released_program(tmp_path):
    beside_release.unpack(beside_release.RELEASE, tmp_path)
    environment = os.environ | {"PYTHONPATH": f"{tmp_path}{os.pathsep}{beside_release.ROOT}"}
    subprocess.run(
        [sys.executable, "-P", "-c", "import bench.compare.calls_beside_release"], env=environment, check=True
    )


@pytest.mark.nightly
@pytest.mark.tools
def test_the_workloads_still_run_with_the_released_program(capsys, monkeypatch):
    monkeypatch.setattr(beside_release, "SHORT_ROUNDS", 1)
    assert beside_release.main(["--accounts=200", "--rows=1000", "--rounds=1", "--worker-seconds=1"]) == 0
    [(_head, *lines), (_, *with_labels)] = page.tables_of(capsys.readouterr().out)
    loads = *beside_release.BATCHES, *beside_release.CALLS, *beside_release.LONG
    assert [line[0] for line in lines] == [load.title for load in loads]
    assert [line[0] for line in with_labels] == [load.title for load in beside_release.LABELS]


@pytest.mark.nightly
@pytest.mark.tools
def test_batches_and_the_payment_file_still_run_with_the_released_program(capsys):
    assert calls_beside_release.main(["--only", "batches", "file", "--file-rows=20", "--rounds=1"]) == 0
    batches, file = page.tables_of(capsys.readouterr().out)
    assert (len(batches), len(file)) == (9, 2)

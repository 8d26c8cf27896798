"""Seeds of whole clusters under faults of all kinds, the same ones each time; and each is the same run anywhere.

`python -m tests.faults.in_process SEED` replays one, `make campaign IN_PROCESS=1` draws others.
"""

import os
import re
import subprocess
import sys

import pytest

from bankd.cli.main import main as bankd
from tests.faults.in_process.drawn import run_seed
from tests.faults.in_process.harness.verdict import DRIFT_PPM_MAX

FIRST = 1000
SEEDS = 12
SECONDS = 8  # of faults in each: many short runs find more than few long ones
ACKNOWLEDGED_MIN = 4  # calls for each second of faults, on average
DISTURBED_MIN = 2  # likewise: calls that were under way during a fault
JUDGED_MIN = 0.5  # of the operations
CHANGING = range(205, 208)  # seeds in which nodes come and go as well
CHANGING_S = 12


def run(*words, seconds=SECONDS, hash_seed="0"):
    """The lines that the command prints."""
    command = [sys.executable, "-m", "tests.faults.in_process", *map(str, words), "--seconds", str(seconds)]
    environment = {**os.environ, "PYTHONHASHSEED": hash_seed}
    ran = subprocess.run(command, env=environment, stdout=subprocess.PIPE, text=True)
    assert ran.returncode == 0, ran.stdout
    return ran.stdout.splitlines()


@pytest.mark.seeds
def test_seeds_break_no_promise():
    total = {name: int(number) for name, number in re.findall(r"(\w+)=(\d+)(?= |$)", run(FIRST, SEEDS)[-1])}
    assert total["seeds"] == SEEDS
    faults_s = SEEDS * SECONDS
    assert total["acknowledged"] > ACKNOWLEDGED_MIN * faults_s, "so few calls were answered that little was checked"
    assert total["disturbed"] > DISTURBED_MIN * faults_s, "so few calls met a fault that little was checked"
    judged = total["operations"] - total["unjudged"]
    assert judged > JUDGED_MIN * total["operations"], "the witness gave up on so much that little was checked"


@pytest.mark.nightly
@pytest.mark.seeds
def test_no_promise_breaks_while_nodes_come_and_go():  # R06 to R14, N10
    """Replay one with `python -m tests.faults.in_process SEED --members --seconds 12`."""
    outcomes = [run_seed(seed, seconds=CHANGING_S, members_change=True) for seed in CHANGING]
    assert [f"seed {outcome.seed}: {outcome.failure}" for outcome in outcomes if outcome.failure] == []
    assert sum(outcome.changes for outcome in outcomes) > len(CHANGING), "hardly any node came or went"


@pytest.mark.nightly
@pytest.mark.seeds
def test_a_seed_is_the_same_run_in_every_process_and_check_history_reads_its_history(tmp_path, capsys):
    history = tmp_path / "history"
    [trace, _], [again, _] = (run(FIRST, "--history", history, seconds=3, hash_seed=seed) for seed in ("1", "4321"))
    assert trace == again
    assert bankd(["check-history", str(history), "--drift", str(DRIFT_PPM_MAX)]) == 0
    assert capsys.readouterr().out.startswith("witness: nothing wrong in ")

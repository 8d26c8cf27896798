"""The campaign: what is run, what is reported, and how it ends. Most runs are made up here."""

import io
import os
import signal
from collections import Counter
from functools import partial

import pytest

from bankd.simulator.campaign.many import Campaign, CampaignOptions, Failure, Progress, continued, summary, table
from bankd.simulator.campaign.run import Broken, Result, Seed

pytestmark = pytest.mark.tools

S = 10**9
COUNTS = {
    "simulated_ns": 60 * S,
    "events": 1_000,
    "acknowledged": 100,
    "elections": 5,
    "operations": 200,
    "unjudged": 30,
    "letters": 0,
}


def fine(seed):
    return Result(3 + seed.number % 2, Counter(crash=2, clog=1), COUNTS)


def faulty(seed):
    """Seed 12 loses a write, and the process of seed 13 dies."""
    if seed.number == 13:
        os._exit(9)
    broken = Broken("S1", "tx-7 was acknowledged and is gone", 12_345_000_000, 99, "the last events\n")
    return Result(3, Counter(crash=2), COUNTS, broken if seed.number == 12 else None)


def interrupting(seed, number):
    """Seed 12 does to the parent what Ctrl-C on a terminal does, or a supervisor."""
    if seed.number == 12:
        os.kill(os.getppid(), number)
    return fine(seed)


def carried_out(run, failures, *, count=5, hours=None, jobs=1, stream=None):
    campaign = Campaign(CampaignOptions(10, count, hours, jobs, failures), run)
    campaign.carry_out(Progress(stream or io.StringIO()))
    return campaign


def test_every_seed_of_the_range_is_run_and_summed_up(tmp_path):
    campaign = carried_out(fine, tmp_path / "f.txt", jobs=2)
    assert (campaign.runs, campaign.counts["simulated_ns"], campaign.counts["events"]) == (5, 300 * S, 5_000)
    assert (campaign.faults, campaign.sizes) == ({"crash": 10, "clog": 5}, {3: 3, 4: 2})
    assert (campaign.resume_at, campaign.interrupted, campaign.failures) == (15, False, [])
    assert not (tmp_path / "f.txt").exists()


def test_failing_and_lost_seeds_are_saved_before_they_are_reported(tmp_path):
    class Listener(io.StringIO):
        def write(self, text):
            assert "--seed 12" not in text or "--seed 12" in (tmp_path / "f.txt").read_text()
            return super().write(text)

    stream = Listener()
    campaign = carried_out(faulty, tmp_path / "f.txt", stream=stream)
    assert sorted(campaign.failures, key=lambda failure: failure.seed.number) == [
        Failure(Seed(12), "S1", 12_345_000_000, "tx-7 was acknowledged and is gone"),
        Failure(Seed(13), "LOST", None, "its process died"),
    ]
    assert "the last events\nbankd sim --seed 12\n" in stream.getvalue()
    assert sorted((tmp_path / "f.txt").read_text().splitlines()) == [
        "bankd sim --seed 12  # S1: tx-7 was acknowledged and is gone",
        "bankd sim --seed 13  # LOST: its process died",
    ]
    assert campaign.runs == 4  # the lost one is not a run


def test_failures_file_that_cannot_be_written_loses_no_failure(tmp_path):
    stream = io.StringIO()
    campaign = carried_out(faulty, tmp_path / "missing" / "f.txt", count=3, stream=stream)
    assert [failure.seed.number for failure in campaign.failures] == [12]
    assert not campaign.all_saved
    assert "f.txt cannot be written: No such file or directory\n" in stream.getvalue()


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_ctrl_c_sigterm_and_sighup_end_the_campaign_and_the_rest_can_be_run_later(number, tmp_path):
    campaign = carried_out(partial(interrupting, number=number), tmp_path / "f.txt", count=1000)
    assert campaign.interrupted
    assert 1 <= campaign.runs < 1000  # a result that was on its way may be left
    first = campaign.resume_at
    assert first == 10 + campaign.runs
    assert continued(campaign) == f"bankd sim --from {first} --count {1010 - first} --jobs 1"


def test_no_seed_is_begun_when_the_time_is_up(tmp_path):
    campaign = carried_out(fine, tmp_path / "f.txt", count=None, hours=0.0)
    assert continued(campaign) == "bankd sim --from 10 --hours 0.00 --jobs 1"
    assert table(campaign).endswith("\nNothing was run.")


TABLE = """\
runs: 3 of 3 nodes
3,000 events  300 calls acknowledged  15 leaders elected
600 operations in histories, 85.0 % of them checked for consistency

FAULT  DRAWN
crash      6

SEED  BROKE       AT  WHAT
  12  S1     12.345s  tx-7 was acknowledged and is gone

To see one of them again:
  bankd sim --seed 12"""


def test_table_and_json_say_what_was_run_and_what_broke(tmp_path):
    campaign = carried_out(faulty, tmp_path / "f.txt", count=3)
    head, _, rest = table(campaign).partition("\n")
    assert head.startswith("3 seeds in ")
    assert rest == TABLE
    found = summary(campaign)
    assert isinstance(found.pop("elapsed_s"), float)
    totals = {name: str(3 * count) for name, count in COUNTS.items()}
    violation = {"seed": "12", "invariant": "S1", "at_ns": "12345000000", "replay": "bankd sim --seed 12"}
    assert found == totals | {
        "first_seed": "10",
        "next_seed": "13",
        "runs": 3,
        "faults": {"crash": 6},
        "violations": [violation | {"message": "tx-7 was acknowledged and is gone"}],
    }


def test_progress_is_a_line_now_and_then(tmp_path):
    stream, now_s = io.StringIO(), [0.0]
    progress = Progress(stream, lambda: now_s[0])
    campaign = Campaign(CampaignOptions(10, 5, None, 1, tmp_path / "f.txt"), fine)
    progress.show(campaign)
    now_s[0] = 30.0
    progress.show(campaign)
    progress.show(campaign)
    assert stream.getvalue().count("0 seeds  0 violations  ") == 1

"""Seeded histories of callers who wait, in several processes of one bank, while the store fails.

What a shipper confirms or calls restorable, a restore gives (K59).
"""

from collections import Counter

import pytest

from bankd.storage.archive import fetching
from bankd.storage.archive.check import check_archive
from tests.markers import marked
from tests.shipper.harness import HOUR_S
from tests.shipper.world import HANG_S_MAX, World, new_notes, run_seeds, shrink_limits

POLL_S = 0.2
EVENTS = {"pay": 6, "wait": 6, "kill": 1, "pause": 1}


def check_claims(world, waits):
    """`waits` has, for each shipper, the bank's index at each of its tickets."""
    restored = world.restore()[0] if any(timeline.bases for timeline in world.timelines()) else 0
    for shipper, indexes in waits.items():
        assert indexes[shipper.answer.ticket] <= restored, "a wait has returned too early"
        if (covered := shipper.covered) is not None:
            assert indexes[shipper.answer.ticket] <= covered.index <= restored
            assert all(state.time_ns > covered.seen_ns for n, state in world.bank.log.items() if n > covered.index)
        assert covered is not None or not shipper.answer.ticket


def run_history(seed):
    world = World(seed)
    random, notes = world.random, new_notes() if seed % 3 else None  # The processes of a folder share their notes.
    world.fault_rate = random.choice([0, 0.03])
    waits = {world.start_shipper(interval_s=HOUR_S, notes=notes): [0] for _ in range(2)}
    for event in random.choices([*EVENTS], [*EVENTS.values()], k=40):
        shipper, paused = random.choice([*waits]), []
        if event == "pay":
            for _ in range(random.choice([1, 1, 9])):
                world.bank.append()
        elif event == "wait":
            shipper.request()
            waits[shipper].append(world.bank.index)
        elif event == "kill":
            world.kill(shipper)
            del waits[shipper]
            waits[world.start_shipper(interval_s=HOUR_S, notes=notes)] = [0]
        else:
            paused = [job for job in world.jobs if job.owner is shipper]
        world.jobs = [job for job in world.jobs if job not in paused]
        world.run(2 if paused else random.choice([0.02, 0.1, 0.3]), POLL_S)
        world.jobs += paused
        check_claims(world, waits)
    world.fault_rate = 0
    world.run(HANG_S_MAX + 3, poll_s=1)
    assert all(shipper.answer.ticket == len(indexes) - 1 for shipper, indexes in waits.items()), "a wait hangs"
    assert (len(world.check()), check_archive(world.catalog).faults, world.warnings) == (1, [], [])
    return Counter(confirmed=sum(shipper.answer.ticket for shipper in waits))


@pytest.mark.parametrize("seeds", [range(8), *marked(pytest.mark.seeds, [range(8, 100)])], ids=str)
def test_a_restore_gives_all_that_was_confirmed(seeds, monkeypatch):
    shrink_limits(monkeypatch, base_objects=6)
    monkeypatch.setattr(fetching, "REQUESTS_AT_ONCE", 1)
    assert run_seeds(run_history, seeds)["confirmed"] > len(seeds)

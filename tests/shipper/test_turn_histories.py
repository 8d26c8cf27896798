"""Seeded histories of instances that take turns on one timeline, while they are killed, closed and frozen.

Clients send writes, repeats and fresh reads to all instances. At every moment:

- The archive has each write that an answer has shown, exactly once, and has no fork.
- The answers of all instances are linearizable: each shows at least what any answer had shown before its call began.
- A write that was refused never appears.

When the faults have ended, each history checks one of the `ENDINGS`, which say who goes on.

`python -m tests.shipper.test_turn_histories 0 5000` runs more seeds.
"""

import sys

import pytest

from tests.shipper.turn_history import DEPLOYS, ENDS, History, run_history, store_bases_often
from tests.shipper.world import HANG_S_MAX, run_seeds

COMMON = {"ok", "OUTCOME_UNKNOWN", "BACKUP_BEHIND", "BANK_REPLACED", "late", "answer lost", "read at once", "deleted"}
COMMON |= {"claim for a read", "claim for a write", "claim lost to a put", "put lost", "second process", "clean close"}
COMMON |= {"standby answers a read", "standby answers a repeat", "start on an empty disk", "running bank replaced"}
RARE = {"claim under a pruned name", "claim of a killed process", "replaced instance pays again", "CANNOT_FOLLOW"}
RARE |= {"seal", "put lost to a seal", "gap", "folder replaced at its opening", "NO_BACKUP"}
RARE |= {"put under a pruned name", "put of a killed process"}


def test_instances_take_turns_without_a_loss_or_a_stale_answer(monkeypatch):
    store_bases_often(monkeypatch)
    assert COMMON - run_seeds(run_history, range(9)).keys() == set()


@pytest.mark.parametrize(
    ("event", "path"), [("overlap_with_reader", "read at once"), ("sleep_through_prune", "put under a pruned name")]
)
def test_an_owner_gives_no_outdated_answer_after_a_takeover(event, path, monkeypatch):
    """These histories are short, and have only the event in which a lease or a put matters most."""

    def run_takeover(seed):
        history = History(seed)
        history.world.end_faults()
        history.wait_paying(history.instances[0])
        history.happen(event)
        history.world.pass_time(1)
        return history.world.seen

    store_bases_often(monkeypatch)
    assert run_seeds(run_takeover, range(10))[path]


@pytest.mark.seeds
def test_shipper_that_another_one_overtakes_while_it_compares_begins_no_second_timeline(monkeypatch):
    events = DEPLOYS | {"add_process": 8, "start_copy": 0} | ENDS | {"close_process": 5, "close": 4}
    events |= {"freeze": 1, "freeze_process": 3}

    def run_workers(seed):
        history = History(seed)
        assert history.world.run_until(lambda: history.world.model.promised is not None, 30 * HANG_S_MAX)
        for event in history.random.choices([*events], [*events.values()], k=25):
            history.happen(event)
        assert [timeline.origin.reason for timeline in history.world.timelines()] == ["first"]
        return history.world.seen

    store_bases_often(monkeypatch)
    run_seeds(run_workers, (582, 705))


@pytest.mark.seeds
@pytest.mark.nightly
def test_further_turns_lose_no_payment(monkeypatch):
    store_bases_often(monkeypatch)
    run_seeds(run_history, range(9, 60))


@pytest.mark.seeds
@pytest.mark.nightly
def test_no_rare_race_between_instances_loses_a_payment_or_stops_the_bank(monkeypatch):
    store_bases_often(monkeypatch)
    assert RARE - run_seeds(run_history, range(60, 800)).keys() == set()


if __name__ == "__main__":
    store_bases_often(pytest.MonkeyPatch())
    print(dict(run_seeds(run_history, range(*map(int, sys.argv[1:])))))

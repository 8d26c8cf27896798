"""What an operator learns about a backup, and when: its status, its log and its metrics."""

from types import SimpleNamespace

import pytest

from bankd.errors import ArchiveForked, ArchiveUnreachable, BankReplaced, Code, Refusal, Unavailable
from bankd.shipper import metrics
from bankd.shipper.health import BEHIND_S, HANG_S, WARN_AFTER_S, WARN_AGAIN_S, Health
from bankd.shipper.source import Clocks
from bankd.storage.archive import objects
from tests.shipper.world import S, World

INTERVAL_S = 1
STORE_DOWN = ArchiveUnreachable("the store is down")
ELECTION = Unavailable(Refusal(Code.UNAVAILABLE, "NO_LEADER", "there is no leader"))


@pytest.fixture
def world():
    """A shipper has just stored everything. It does no more until the world runs."""
    world = World()
    world.shipper, world.log = world.start_shipper(), []
    clocks = Clocks(lambda: world.now_ns / S, lambda: world.now_ns)
    world.health = Health(world.shipper, "the store", INTERVAL_S, clocks, world.log.append, world.log.append)
    world.health.working_since_s = 0
    world.run(2)
    world.now_ns = world.shipper.covered.seen_ns
    return world


def problem_after(world, seconds):
    world.now_ns += int(seconds * S)
    return world.health.progress().problem


def logged_after(world, seconds):
    world.now_ns += int(seconds * S)
    world.log.clear()
    world.health.report()
    return world.log


@pytest.mark.parametrize(
    ("error", "after_s", "words"),
    [
        pytest.param(STORE_DOWN, 0, "ARCHIVE_UNREACHABLE: the store is down", id="the store"),
        pytest.param(KeyError(7), 0, "KeyError(7) (this is a bug", id="a bug"),
        pytest.param(ELECTION, WARN_AFTER_S - 0.1, None, id="an election"),
        pytest.param(ELECTION, WARN_AFTER_S + 0.1, "NO_LEADER", id="an outage of the bank"),
        pytest.param(None, INTERVAL_S + BEHIND_S, None, id="a little behind"),
        pytest.param(None, INTERVAL_S + BEHIND_S + 0.1, "check the speed of the store", id="far behind"),
    ],
)
def test_the_status_names_a_problem_once_it_has_lasted(world, error, after_s, words):
    world.health.note_round("ship", error)
    problem_after(world, after_s)
    world.health.note_round("ship", error)
    problem = problem_after(world, 0)
    assert words in problem if words else problem is None


def test_a_request_that_hangs_is_a_problem(world):
    world.health.asked_at_s = world.now_ns / S
    assert problem_after(world, HANG_S - 0.1) is None
    assert "has had no answer" in problem_after(world, 0.2)


def test_the_time_before_it_has_the_lock_is_no_lag_of_a_shipper(world):
    assert problem_after(world, 3600) is not None
    world.health.working_since_s = world.now_ns / S
    assert problem_after(world, 1) is None


def test_lag_counts_only_from_the_end_of_a_conflict(world):
    world.shipper.joiner.conflict = ArchiveForked("a fork")
    logged_after(world, 3600)
    world.shipper.joiner.conflict = None
    assert logged_after(world, 1) == ["the backup to the store works again"]
    assert "check the speed" in problem_after(world, INTERVAL_S + BEHIND_S)


def test_a_repair_counts_the_lag_from_the_loss(world):
    shipper = world.shipper
    world.jobs = [job for job in world.jobs if job.begin != shipper.save_base]
    world.store.delete(objects.base_name(1, shipper.shipment.base))
    shipper.request()
    world.run(2)
    assert (world.health.progress().covered, problem_after(world, 0)) == (None, None)
    assert "the last 22 s (its base is still on the way)" in problem_after(world, 20)
    shipper.shipment = None
    assert "check the speed" in problem_after(world, 0)


def test_the_log_has_each_change_once_and_repeats_a_warning_rarely(world):
    health, joiner = world.health, world.shipper.joiner
    assert (logged_after(world, 0).copy(), logged_after(world, 0)) == (["shipping to timeline 1 of the store"], [])
    health.note_round("ship", STORE_DOWN)
    for after_s, warnings in [(1, 0), (WARN_AFTER_S, 1), (WARN_AGAIN_S - 1, 0), (2, 1)]:
        assert ["falling behind" in line for line in logged_after(world, after_s)] == [True] * warnings
    for joiner.conflict in ArchiveForked("a fork"), BankReplaced("replaced"):
        assert "may not give this bank" in logged_after(world, 0)[0]
        assert joiner.conflict.reason in problem_after(world, 0)
    joiner.conflict = None
    world.run(2)
    health.note_round("ship", None)
    health.note_round("read", ELECTION)
    assert logged_after(world, 0) == []
    health.note_round("read", None)
    world.shipper.shipment = None
    assert (logged_after(world, 0).copy(), logged_after(world, 0)) == (["the backup to the store works again"], [])


def test_the_metrics_give_the_age_of_what_can_be_restored(world, monkeypatch):
    def figures():
        samples = [sample for metric in collector.collect() for sample in metric.samples if not sample.labels]
        return {sample.name.removeprefix("bank_backup_"): sample.value for sample in samples}

    shipper = world.shipper
    monkeypatch.setattr(metrics, "time", SimpleNamespace(time_ns=lambda: world.now_ns))
    collector = metrics.ShipperMetrics(SimpleNamespace(core=shipper, health=world.health))
    world.now_ns = shipper.restorable.seen_ns + 30 * S
    assert figures().items() >= {"age_seconds": 30, "index": world.bank.index, "timeline": 1, "bases_total": 1}.items()
    shipper.restorable, shipper.shipment, shipper.lost_ns = None, None, world.now_ns - 5 * S
    assert figures().items() >= {"age_seconds": 5, "index": 0, "timeline": 0}.items()

"""Seeded histories in which the archive loses objects, goes back in time, or gets a second bank.

The rule: once the bank has shipped again, `check` fails, or a restore gives its newest state. A check that always
failed would keep that rule, too. So a repair must then make the check pass.

`python -m tests.shipper.test_first_rule 0 5000` runs more seeds.
"""

import sys
from collections import Counter
from copy import copy

import pytest

from bankd.backup.changes import keep_timeline
from bankd.backup.inspection import verdict_of
from bankd.errors import ArchiveDamaged, ArchiveUnusable, BankReplaced
from bankd.storage.archive import fetching
from bankd.storage.archive.check import check_archive
from bankd.storage.archive.objects import log_name
from bankd.storage.replica.jobs import run_steps
from tests.markers import marked
from tests.shipper.world import HANG_S_MAX, S, World, new_notes, run_seeds, shrink_limits

POLL_S = 1.0
MISHAPS = ["nothing", "remove an object", "remove an object", "put an older copy back", "start a copy"]


class History:
    def __init__(self, seed):
        self.world = world = World(seed)
        world.expected_errors = ArchiveDamaged, ArchiveUnusable, BankReplaced
        world.store.lists_ranges = bool(seed % 2)
        self.random, self.bank = world.random, world.bank
        self.notes = self.random.choice([None, new_notes()])  # The shippers of a folder share theirs.
        self.shippers = [world.start_shipper(notes=self.notes) for _ in range(self.random.choice([1, 2]))]
        self.older_archives, self.older_banks, self.copies = [], [], {}

    def live(self):
        """Let the banks and their shippers work for a while, with faults."""
        world, random = self.world, self.random
        world.fault_rate = random.choice([0, 0.02, 0.1])
        for event in random.choices(["writes", "snapshot", "restart", "kill"], [10, 1, 1, 1], k=random.randint(1, 8)):
            self.older_archives.append(dict(world.store.objects))
            self.older_banks.append((self.bank.copy(), copy(self.notes)))
            bank = random.choice([self.bank, *self.copies.values()])
            match event:
                case "writes":
                    for _ in range(random.randint(1, 8)):
                        bank.append()
                case "snapshot":
                    bank.take_snapshot()
                case "restart":
                    bank.restart()
                case "kill":
                    world.kill(self.shippers.pop(0))
                    self.shippers.append(world.start_shipper(notes=self.notes))
            world.run(random.choice([0.05, 2, 5]), POLL_S)

    def suffer(self, mishap):
        store = self.world.store
        match mishap:
            case "remove an object":
                store.delete(self.random.choice([name for name in store.objects if name != "PROBE"] or ["BANK"]))
            case "put an older copy back":
                store.objects = dict(self.random.choice(self.older_archives))
            case "start a copy":
                bank, notes = self.older_banks.pop(self.random.randrange(len(self.older_banks)))
                self.copies[self.world.start_shipper(bank, notes=notes)] = bank

    def ship_again(self, shipper):
        """Write without faults, and wait as `bank.backup.wait` does. Return the answer, or None if none comes."""
        self.bank.append()
        self.written_ns = self.world.now_ns
        self.world.run(0.1, POLL_S)  # A read that is on its way may have the first write, under an earlier time.
        self.bank.append()
        ticket = shipper.request()
        for _ in range(30):
            self.world.run(1, POLL_S)
            if shipper.answer.ticket >= ticket:
                return shipper.answer
        return None

    def check(self):
        """Check with the age of the last writes."""
        now_ns = self.world.now_ns
        return verdict_of(check_archive(self.world.catalog), now_ns, (now_ns - self.written_ns) / S)

    def assert_restorable(self):
        assert self.world.restore() == (self.bank.index, self.bank.log[self.bank.index].digest)

    def repair(self):
        """Do as the manual says: stop the wrong bank, store a new base, and keep the bank's timeline."""
        while self.copies:
            self.world.kill(self.copies.popitem()[0])
        shipper = self.world.start_shipper(notes=self.notes, repair=True)
        if self.ship_again(shipper).conflict is not None or self.world.forked():
            keep_timeline(self.world.catalog, shipper.shipment.timeline, self.world.now_ns)
        self.world.kill(shipper)


def run_history(seed):
    history, seen = History(seed), Counter()
    world, mishaps = history.world, set()
    for mishap in history.random.choices(MISHAPS, k=3):
        mishaps.add(mishap)
        history.live()
        history.suffer(mishap)
        history.live()
        world.fault_rate = 0
        world.run(HANG_S_MAX, POLL_S)
        answer = history.ship_again(history.shippers[0])
        has_passed = history.check().ok
        seen[mishap, "passes" if has_passed else "fails"] += 1
        if has_passed:
            history.assert_restorable()
            continue
        assert mishaps != {"nothing"}, history.check()
        if mishaps <= {"nothing", "start a copy"}:
            assert answer.conflict is not None, "a wait has missed a fork"
        history.repair()
        assert history.ship_again(history.shippers[0]).conflict is None
        assert history.check().ok, history.check()
        history.assert_restorable()
    return seen


def prepare(monkeypatch):
    shrink_limits(monkeypatch, base_objects=6)
    monkeypatch.setattr(fetching, "REQUESTS_AT_ONCE", 1)


@pytest.mark.nightly
@pytest.mark.parametrize("seeds", [range(12), *marked(pytest.mark.seeds, [range(12, 160)])], ids=str)
def test_a_check_that_passes_means_that_a_restore_gives_the_newest_state(seeds, monkeypatch):
    prepare(monkeypatch)
    assert run_seeds(run_history, seeds).keys() >= {
        ("remove an object", "fails"),
        ("remove an object", "passes"),
        ("put an older copy back", "passes"),
        ("start a copy", "fails"),
    }


def test_a_lost_object_that_a_second_shipper_refills_with_other_bounds_is_no_hole():
    world = World()
    bank, _ = world.bank, world.start_shipper()
    world.run(3)
    lagging_jobs, world.jobs, first = world.jobs, [], bank.index + 1
    world.start_shipper()
    for _ in range(2):
        bank.append()
        world.run(3)
    del world.store.objects[log_name(1, first)]
    world.jobs += lagging_jobs
    world.run(3)
    assert run_steps(world.catalog.summary(1, first)).end.index == first + 1  # It overlaps the next object.
    bank.append()
    world.run(3)
    assert not check_archive(world.catalog).faults
    assert world.restore() == (bank.index, bank.log[bank.index].digest)


if __name__ == "__main__":
    prepare(pytest.MonkeyPatch())
    print(dict(run_seeds(run_history, range(*map(int, sys.argv[1:])))))

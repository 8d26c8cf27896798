"""Seeded histories of banks with `backup_wait`, whose instances overlap, die and are rolled back while the store fails.

After each answer and each change of the archive, a restore of the newest moment must have all that a client was shown
(wait_model.py). When the faults end, one instance must go on, and the start code of the manual must need no person.

`python -m tests.shipper.test_wait_histories 0 5000` runs more seeds.
"""

import sys
from functools import partial
from itertools import count

import pytest

from bankd.errors import BankReplaced
from bankd.shipper.joining import PATIENCE_S
from tests.shipper.wait_instances import READ, STALE_READ, Instance, WaitFolder
from tests.shipper.wait_world import WaitWorld
from tests.shipper.world import HANG_S_MAX, KEEP_S, run_seeds, shrink_limits

INSTANCES_MAX = 3  # that run at the same time
EVENTS = 20
OVERLAPS = {"overlap": 4, "restore_twice": 1, "start_copy": 1.5, "save_folder": 1, "start_old_folder": 2}
OVERLAPS |= {"overlap_after_gap": 2}
MISHAPS = {"change_load": 3, "freeze": 1.5, "outage": 1, "snapshot": 1, "gap": 2, "expire_hold": 1, "prune": 1}
MISHAPS |= {"add_process": 1.5, "idle_and_prune": 0.5}
KILLS = {"restart": 2, "deploy": 3, "kill": 1, "kill_process": 1.5, "lose_power": 0.5, "roll_back": 1}
KILLS |= {"roll_back_in_outage": 1}


class History:
    def __init__(self, seed):
        self.world = world = WaitWorld(seed)
        self.random, self.steps = world.random, []
        world.fault_rate = self.random.choice([0, 0.01, 0.05])
        world.slow_put_rate = self.random.choice([0, 0.1, 0.3])
        self.instances = [Instance(world, WaitFolder(world.bank))]
        self.instances[0].start()
        self.old_folders = []
        self.load = 0.5  # the chance that a node gets a call in one tick
        self.attempts, self.ids = count(1), [0]
        world.repeat(self.call_nodes)

    @property
    def running(self):
        return [instance for instance in self.instances if instance.node is not None]

    def happen(self, event):
        self.instances = [instance for instance in self.instances if not instance.is_down or self.retire(instance)]
        if not self.instances:
            event = self.random.choice(["overlap", "start_old_folder"] if self.old_folders else ["overlap"])
        instance = self.random.choice(self.running) if self.running else None
        self.steps.append(f"{event} {instance and instance.folder.site.folder}")
        if instance is not None or event in ("overlap", "start_old_folder"):
            getattr(self, event)(instance)
        self.world.pass_time(self.random.random() * self.random.choice([0.3, 2, 5]))

    def retire(self, instance):
        if instance.folder is not None:
            self.old_folders.append(instance.folder)

    # What clients do

    def call_nodes(self):
        for instance in self.running:
            if self.random.random() < self.load:
                self.world.later(self.random.random() * 0.2, partial(self.call, instance.node), owner=instance.node)

    def call(self, node):
        match self.random.choice(["pay", "pay", "pay", "pay again", "read", "read at once", "stale read"]):
            case "pay":
                self.pay(node)
            case "pay again":
                node.pay((self.random.choice(self.ids[-3:]), next(self.attempts)))
            case "read at once":
                node.read_at_once()
            case kind:
                node.read(READ if kind == "read" else STALE_READ)

    def pay(self, node):
        self.ids.append(attempt := next(self.attempts))
        node.pay((attempt, attempt))

    def change_load(self, _):
        self.load = self.random.choice([0, 0.1, 0.5, 1])

    def idle_and_prune(self, _):
        self.load = 0
        self.world.pass_time(KEEP_S)
        self.load = 1
        self.world.later(1, self.world.start_prune)

    # What deploys do

    def start(self, folder=None):
        live = [instance for instance in self.instances if not instance.is_down]
        if len(live) >= INSTANCES_MAX:
            replaced = [instance for instance in live if instance.folder is not None and instance.folder.note]
            if not replaced:
                return
            replaced[0].kill()
        self.instances.append(instance := Instance(self.world, folder))
        instance.start()

    def overlap(self, _):
        self.start()

    def overlap_after_gap(self, instance):
        """Restore while the timeline that follows a gap may still lack its base."""
        self.gap(instance)
        self.world.pass_time(PATIENCE_S + self.random.random() * 1.5)
        self.start()

    def restore_twice(self, _):
        self.start()
        self.start()

    def start_copy(self, instance):
        self.world.seen["copy"] += 1
        self.start(instance.folder.copy())

    def save_folder(self, instance):
        self.old_folders.append(instance.folder.copy())

    def start_old_folder(self, _):
        if self.old_folders:
            self.start(self.old_folders.pop(self.random.randrange(len(self.old_folders))))

    def restart(self, instance):
        instance.kill()
        instance.start()

    def deploy(self, instance):
        instance.kill()
        self.start()

    def roll_back(self, instance):
        instance.kill()
        self.start_old_folder(None)

    def roll_back_in_outage(self, instance):
        self.outage(None)
        self.roll_back(instance)

    def add_process(self, instance):
        if len(instance.processes) < 3:
            instance.add_process()

    # What happens to machines, and to the store

    def kill(self, instance):
        instance.kill()

    def kill_process(self, instance):
        instance.kill_process(self.random.choice(instance.processes))

    def lose_power(self, instance):
        instance.kill()
        instance.folder.lose_power()
        instance.start()

    def freeze(self, instance):
        seconds, process = self.random.random() * HANG_S_MAX, self.random.choice(instance.processes)
        self.world.freeze(process, seconds)
        if process is instance.processes[0] and self.random.random() < 0.5:
            self.world.freeze(instance.node, seconds)

    def outage(self, _):
        self.world.take_store_down(self.random.random() * HANG_S_MAX)

    def snapshot(self, instance):
        instance.folder.bank.take_snapshot()

    def gap(self, instance):
        """Pay, and drop the log before a shipper has read it."""
        bank = instance.folder.bank
        self.pay(instance.node)
        self.world.pass_time(0.01)
        bank.take_snapshot()
        bank.take_snapshot()

    def expire_hold(self, instance):
        self.world.append(instance.folder.bank, commands=())

    def prune(self, _):
        self.world.start_prune()

    # When the faults have ended

    def check_one_goes_on(self, *, has_kills):
        world = self.world
        world.end_faults()
        self.load = 0.3
        world.pass_time(HANG_S_MAX)
        assert world.run_until(self.is_decided), f"the instances answer {self.last_answers()}"
        if "ok" not in self.last_answers():
            sites = [instance.folder.site for instance in self.running]
            is_winner_killed = has_kills and world.last_writer.notes.site not in sites
            assert is_winner_killed, "each instance has given way to another"
            world.seen["the winner was killed"] += 1
        elif len(self.running) > 1:
            world.seen["one of several goes on"] += 1

    def last_answers(self):
        return [(instance.node.write_answers or ["nothing"])[-1] for instance in self.running]

    def is_decided(self):
        """Pay at each instance. Return whether at most one answers, and all others say that they are replaced."""
        if any(instance.is_starting for instance in self.instances):
            return False
        for instance in self.running:
            instance.node.write_answers.clear()
            self.pay(instance.node)
        self.world.pass_time(1.5)
        return [answer for answer in self.last_answers() if answer != BankReplaced.reason] in ([], ["ok"])

    def check_start_needs_no_person(self):
        """Stop all instances, and start any folder that there has been, or none."""
        world = self.world
        for instance in self.instances:
            instance.kill()
            self.retire(instance)
        # After a power loss, a folder cannot know that it has given no early answer. It may need a person.
        folders = [folder for folder in self.old_folders if folder.is_clean or not folder.has_lost_power]
        self.instances = []
        self.start(folder := self.random.choice([None, *folders]))
        self.steps.append(f"start {folder and folder.site.folder}")
        (instance,) = self.instances
        assert world.run_until(lambda: not instance.is_starting)
        assert instance.failure is None, f"the start needs a person: {instance.failure}"
        assert world.run_until(self.is_decided)
        assert self.last_answers() == ["ok"]


def run_history(seed):
    history = History(seed)
    world = history.world
    has_kills = seed % 3 > 0
    events = OVERLAPS | MISHAPS | (KILLS if has_kills else {})
    try:
        assert world.run_until(lambda: world.model.promised is not None, 30 * HANG_S_MAX)
        for event in history.random.choices([*events], [*events.values()], k=EVENTS):
            history.happen(event)
        history.check_one_goes_on(has_kills=has_kills)
        history.check_start_needs_no_person()
        assert not world.forked()
        world.seen.update(timeline.origin.reason for timeline in world.timelines())
    except Exception as error:
        error.add_note(", ".join(history.steps))
        raise
    return +world.seen


COMMON = {"ok", "OUTCOME_UNKNOWN", "BACKUP_BEHIND", "BANK_REPLACED", "held read", "repeat", "late", "answer lost"}
COMMON |= {"seal", "seal lost to a put", "put lost to a seal", "copy", "folder set aside", "outdated folder refuses"}
COMMON |= {"one of several goes on", "replay beyond the survey", "gap"}
RARE = {"put of a killed process", "late base before the seal", "late base after the seal", "deleted", "restart"}
RARE |= {"outdated folder refuses without its store", "the winner was killed", "NO_BACKUP"}


def test_a_restore_has_all_that_a_client_was_shown_and_one_instance_goes_on(monkeypatch):
    shrink_limits(monkeypatch, base_objects=6)
    assert COMMON - run_seeds(run_history, range(8)).keys() == set()


@pytest.mark.seeds
@pytest.mark.nightly
def test_no_rare_race_loses_a_payment_or_stops_the_bank(monkeypatch):
    shrink_limits(monkeypatch, base_objects=6)
    assert RARE - run_seeds(run_history, range(28, 300)).keys() == set()


@pytest.mark.nightly
@pytest.mark.seeds
def test_further_histories_lose_no_payment(monkeypatch):
    shrink_limits(monkeypatch, base_objects=6)
    run_seeds(run_history, range(8, 28))


if __name__ == "__main__":
    shrink_limits(pytest.MonkeyPatch(), base_objects=6)
    print(dict(run_seeds(run_history, range(*map(int, sys.argv[1:])))))

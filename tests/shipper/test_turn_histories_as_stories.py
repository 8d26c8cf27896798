"""The faults that the histories of test_turn_histories.py have found, each told without random events."""

import pytest

from bankd.shipper import succession
from bankd.shipper.ownership import RENEW_S
from tests.shipper.turn_history import History, store_bases_often
from tests.shipper.turn_world import Payment

SLEEP_S = 20


class Story(History):
    def __init__(self):
        super().__init__(seed=0)
        self.world.end_faults()
        self.hold_rate = 0
        (self.first,) = self.instances
        self.wait_paying(self.first)
        self.send("none", self.first)
        self.world.pass_time(1)

    def pay(self, instance, times=1):
        for _ in range(times):
            self.send("none", instance)
            self.call(instance, "pay")
            assert self.world.run_until(lambda: self.outcomes[instance])
            assert self.last_outcomes(instance) == ["ok"]

    def bases(self):
        return {name: data for name, data in self.world.store.objects.items() if "/base/" in name}

    def fall_asleep_in_next_put(self, instance):
        instance.on_put = lambda: instance.freeze(SLEEP_S, stops_clock=True)

    def go_on(self):
        """Let a new instance pay until it has stored bases, and return it."""
        successor = self.start_and_wait("none")
        self.pay(successor, times=12)
        return successor

    def prune_and_wake(self, late_objects=()):
        """Delete all before the newest base, and then store these objects again. Wait until no instance sleeps."""
        self.world.start_prune(keep_s=0)
        self.world.pass_time(2)
        self.world.store.objects.update(late_objects)
        self.world.pass_time(SLEEP_S - 2)


@pytest.fixture
def story(monkeypatch):
    store_bases_often(monkeypatch)
    return Story()


def test_a_standby_does_not_claim_for_an_expiry_that_it_has_just_copied(story):
    world = story.world
    story.first.node.pay(Payment(-1, -1, hold_s=3))
    world.pass_time(0.5)
    reader = story.start_and_wait("none")
    reader.kill()
    assert world.holds_of(reader.folder.bank)
    world.pass_time(6)
    reader.start()
    world.pass_time(0.001)
    story.call(reader, "read")
    world.pass_time(3)
    assert (story.last_outcomes(reader), world.claims) == (["ok"], [])


def test_a_seal_under_a_name_that_a_prune_has_freed_begins_no_timeline(story):
    world, bank = story.world, story.first.folder.bank
    story.fall_asleep_in_next_put(story.first)
    world.append(bank, commands=())
    bank.take_snapshot()
    bank.take_snapshot()
    assert world.run_until(lambda: story.first.is_frozen)
    story.go_on()
    story.prune_and_wake()
    assert world.seen["seal"] == 1
    world.check_archive()
    assert len(world.timelines()) == 1


def test_a_base_that_arrives_after_a_prune_does_not_keep_a_replaced_instance_from_paying_again(story):
    world, old_bases = story.world, story.bases()
    story.first.freeze(SLEEP_S, stops_clock=False)
    world.append(story.first.folder.bank, Payment(-1, -1))
    story.go_on().kill()
    story.prune_and_wake(old_bases)
    story.wait_paying(story.first)


@pytest.mark.parametrize("is_following", [False, True], ids=["at its start", "while it follows"])
@pytest.mark.parametrize("late_entries", [1, 40], ids=["short object", "object beyond the end of the log"])
def test_a_standby_follows_no_object_that_has_arrived_after_a_prune(story, late_entries, is_following, monkeypatch):
    monkeypatch.setattr(succession, "INSTANCE_OBJECTS", 1000)
    monkeypatch.setattr("tests.shipper.world.PAGE_ENTRIES", 1000)
    world, old_bases = story.world, story.bases()
    standby = story.start_and_wait("none")
    standby.kill()
    story.fall_asleep_in_next_put(story.first)
    for number in range(-late_entries, 0):
        world.append(story.first.folder.bank, Payment(number, number))
    assert world.run_until(lambda: story.first.is_frozen)
    story.go_on().kill()
    if is_following:  # It has found the log complete, and sleeps before it fetches the first object.
        standby.start()
        while not (standby.processes and standby.processes[0].core.follower):
            world.pass_time(0.001)
        standby.freeze(SLEEP_S + 1, stops_clock=True)
    story.prune_and_wake(old_bases)
    assert world.seen["put under a pruned name"] == 1
    story.first.kill()
    if not is_following:
        standby.start()
    story.wait_paying(standby)
    world.check_archive()


def test_a_standby_whose_claim_has_arrived_after_a_prune_fetches_the_bank(story, monkeypatch):
    monkeypatch.setattr(succession, "INSTANCE_OBJECTS", 1000)
    standby = story.start_and_wait("none")
    story.fall_asleep_in_next_put(standby)
    story.call(standby, "pay")
    assert story.world.run_until(lambda: standby.is_frozen)
    story.go_on().kill()
    story.prune_and_wake()
    assert story.world.seen["claim under a pruned name"] == 1
    story.wait_paying(standby)


def test_a_standby_gets_past_an_interrupted_prune_that_has_left_its_next_two_objects(story):
    world, standby = story.world, story.start_and_wait("none")
    standby.freeze(SLEEP_S, stops_clock=False)
    known = set(world.store.objects)
    story.pay(story.first, times=12)
    next_two = sorted(name for name in world.store.objects.keys() - known if "/log/" in name)[:2]
    story.first.kill()
    story.prune_and_wake({name: world.store.objects[name] for name in next_two})
    story.wait_paying(standby)


def test_a_folder_that_cannot_prove_that_the_last_object_is_its_own_fetches_the_bank_and_makes_no_fork(story):
    """The object ends within a burst, the process dies before it notes that, and a snapshot hides the digest."""
    world, bank = story.world, story.first.folder.bank
    known = set(world.store.objects)
    for number in range(-200, 0):
        world.append(bank, Payment(number, number))
    while not any("/log/" in name for name in world.store.objects.keys() - known):
        world.pass_time(0.0001)
    story.first.kill()
    bank.take_snapshot()
    story.first.start()
    story.wait_paying(story.first)
    assert len(world.timelines()) == 1


def test_two_standbys_with_an_overdue_expiry_do_not_claim_from_each_other_forever(story):
    world = story.world
    story.first.node.pay(Payment(-1, -1, hold_s=20))
    world.pass_time(0.5)
    readers = [story.start_and_wait("none") for _ in range(2)]
    story.first.kill()
    world.pass_time(25)
    for _ in range(40):
        for reader in readers:
            story.call(reader, "read")
        world.pass_time(0.2)
    assert len(world.claims) == 1
    assert not any(world.holds_of(reader.folder.bank) for reader in readers)


def test_a_worker_that_once_stood_in_for_the_shipper_goes_on_two_hosts_later(story):
    world, instance = story.world, story.first
    for _ in range(2):
        instance.add_process()
        world.pass_time(2)
    first, second, third = instance.processes
    world.freeze(first, 4)
    story.pay(instance)
    world.pass_time(4)
    assert third.core.shipment is not None
    story.pay(instance, times=2)
    world.pass_time(RENEW_S)
    for host in first, second:
        instance.kill_process(host)
        story.pay(instance)

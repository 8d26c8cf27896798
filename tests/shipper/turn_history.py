"""One random history of instances that take turns. test_turn_histories.py says what it demands."""

from functools import partial
from itertools import count

from bankd.errors import BankReplaced
from bankd.shipper import bases, following, succession
from bankd.shipper.ownership import ARRIVING_S, SILENT_S, TURNS_S
from tests.shipper.turn_world import Payment, TurnInstance, TurnWorld
from tests.shipper.wait_instances import WaitFolder
from tests.shipper.wait_world import CALL_S
from tests.shipper.world import HANG_S_MAX, shrink_limits

INSTANCES_MAX = 3  # that run at the same time
EVENTS = 14
DEPLOYS = {"overlap": 4, "overlap_with_reader": 2, "start_old_folder": 2, "start_copy": 0.5, "add_process": 2}
DEPLOYS |= {"change_traffic": 5}
ENDS = {"kill": 1.5, "restart": 2, "close": 2, "kill_process": 1, "close_process": 1, "kill_in_put": 1}
MISHAPS = {"freeze": 2, "freeze_process": 1, "sleep_through_prune": 1.5, "outage": 0.7, "prune": 2, "snapshot": 0.5}
MISHAPS |= {"gap": 0.3, "lose_power": 0.3}
# What an instance's clients send. One of these calls is drawn in each tick.
TRAFFIC = {
    "none": [None],
    "reads": ["read", "read at once"],
    "reads and repeats": ["read", "read at once", "repeat", None],
    "few writes": ["pay", "read", "read at once", "read at once", None, None, None, None],
    "all": ["pay", "pay", "pay again", "repeat", "read", "read at once"],
    "writes": ["pay"],
}
ENDINGS = "check_survivor_pays", "check_one_of_two_gives_way", "check_reader_leaves_the_owner_alone"
ENDINGS += ("check_bank_follows_traffic_back",)
TAKEOVER_S_MAX = SILENT_S + ARRIVING_S + 2 * CALL_S


class History:
    def __init__(self, seed):
        self.world = world = TurnWorld(seed)
        self.random, self.steps = world.random, []
        world.fault_rate = self.random.choice([0, 0, 0.005, 0.02])
        world.slow_put_rate = self.random.choice([0, 0.05, 0.2])
        self.hold_rate = self.random.choice([0, 0, 0.1])
        self.instances, self.old_folders = [], []
        self.traffic, self.outcomes = {}, {}  # by instance; the outcomes are pairs of a kind of call and its end
        self.attempts, self.ids = count(1), [0]
        self.start(WaitFolder(world.bank), "all")
        world.repeat(self.call_nodes)

    @property
    def running(self):
        return [instance for instance in self.instances if instance.node is not None]

    def happen(self, event):
        self.retire_stopped()
        if not self.instances:
            event = self.random.choice(["overlap", "start_old_folder"])
        instance = self.random.choice(self.running) if self.running else None
        if instance is not None or event in ("overlap", "start_old_folder"):
            self.note(event, instance)
            getattr(self, event)(instance)
        self.world.pass_time(self.random.random() * self.random.choice([0.3, 2, 4]))
        self.world.check_archive()

    def note(self, step, instance):
        self.steps.append(f"{self.world.now_ns / 1e9:.1f} {step} {instance.folder.site.folder if instance else ''}")

    def retire_stopped(self):
        self.old_folders += [instance.folder for instance in self.instances if instance.is_down and instance.folder]
        self.instances = [instance for instance in self.instances if not instance.is_down]

    # What clients do

    def call_nodes(self):
        for instance in self.running:
            kind = self.random.choice(TRAFFIC[self.traffic[instance]])
            if kind is not None and not self.world.is_frozen(instance):
                self.world.later(self.random.random() * 0.2, partial(self.call, instance, kind), owner=instance.node)

    def call(self, instance, kind):
        node, attempt, promised = instance.node, next(self.attempts), self.world.model.promised

        def on_end(outcome):
            self.outcomes[instance].append((kind, outcome))
            if (kind, outcome) == ("pay", "ok"):  # This is the most likely moment for a stale answer.
                for other in self.running:
                    other.node.read_at_once()

        match kind:
            case "pay":
                self.ids.append(attempt)
                hold_s = self.random.random() * 5 if self.random.random() < self.hold_rate else 0
                node.pay(Payment(attempt, attempt, hold_s), on_end)
            case "pay again":  # The earlier attempt may be on its way in another instance.
                node.pay(Payment(self.random.choice(self.ids[-3:]), attempt), on_end)
            case "repeat" if promised:
                node.pay(Payment(self.random.choice(promised[-3:]).id, attempt), on_end)
            case "read":
                node.read(on_end)
            case "read at once":
                node.read_at_once()

    def change_traffic(self, instance):
        self.traffic[instance] = self.random.choice([*TRAFFIC])

    # What deploys do

    def start(self, folder=None, traffic=None):
        if len(self.instances) >= INSTANCES_MAX:
            self.instances[0].kill()
            self.retire_stopped()
        self.instances.append(instance := TurnInstance(self.world, folder))
        self.traffic[instance], self.outcomes[instance] = traffic or self.random.choice([*TRAFFIC]), []
        instance.start()
        return instance

    def overlap(self, _):
        self.start()

    def overlap_with_reader(self, instance):
        """Move the writes to a new instance, while the owner renews its lease for reads, or sleeps with one."""
        owner = self.owner_or(instance)
        self.traffic[owner] = "reads"
        self.world.pass_time(1)
        if self.random.random() < 0.4:
            owner.freeze(4, stops_clock=True)
        self.start(traffic="writes")
        self.world.pass_time(4)

    def owner_or(self, instance):
        return next((one for one in self.running if self.world.last_writer in one.processes), instance)

    def start_old_folder(self, _):
        self.start(self.old_folders.pop(self.random.randrange(len(self.old_folders))) if self.old_folders else None)

    def start_copy(self, instance):
        self.start(instance.folder.copy())

    def add_process(self, instance):
        if len(instance.processes) < 2 and not instance.is_frozen:
            self.world.seen["second process"] += 1
            instance.add_process()

    def close(self, instance):
        for process in instance.processes:
            instance.close(process)

    def close_process(self, instance):
        instance.close(self.random.choice(instance.processes))

    # What happens to machines, and to the store

    def kill(self, instance):
        instance.kill()

    def kill_in_put(self, instance):
        instance.on_put = partial(self.world.later, 0.01, instance.kill)

    def kill_process(self, instance):
        if not self.world.is_frozen(instance):
            instance.kill_process(self.random.choice(instance.processes))

    def restart(self, instance):
        instance.kill()
        instance.start()

    def lose_power(self, instance):
        instance.kill()
        instance.folder.lose_power()
        instance.start()

    def freeze(self, instance):
        instance.freeze(self.random.random() * HANG_S_MAX, stops_clock=self.random.random() < 0.5)

    def freeze_process(self, instance):
        seconds, process = self.random.random() * HANG_S_MAX, self.random.choice(instance.processes)
        if not instance.is_frozen:
            self.world.freeze(process, seconds)
            if process is instance.processes[0]:
                self.world.freeze(instance.node, seconds)

    def sleep_through_prune(self, instance):
        """Freeze the owner in a put, while a new instance pays and stores bases, and a prune frees that name."""
        instance = self.owner_or(instance)
        self.traffic[instance] = self.random.choice(["none", "none", "all"])
        self.world.pass_time(1)
        instance.on_put = partial(instance.freeze, HANG_S_MAX, stops_clock=self.random.random() < 0.8)
        if instance.node is not None:
            self.call(instance, "pay")
        self.start(traffic="writes")
        self.world.pass_time(HANG_S_MAX - 2)
        self.world.start_prune(keep_s=0)
        self.world.pass_time(2)

    def outage(self, _):
        self.world.take_store_down(self.random.random() * HANG_S_MAX)

    def prune(self, _):
        self.world.start_prune(keep_s=self.random.choice([0, 0.5, 3]))

    def snapshot(self, instance):
        instance.folder.bank.take_snapshot()

    def gap(self, instance):
        """Pay, and drop the log before a shipper has read it."""
        instance = self.owner_or(instance)
        if not instance.is_frozen:
            for process in instance.processes:
                self.world.freeze(process, 0.5)
        self.call(instance, "pay")
        self.world.pass_time(0.3)
        self.snapshot(instance)
        self.snapshot(instance)

    # When the faults have ended

    def end_faults(self):
        self.world.end_faults()
        for instance in self.instances:
            instance.on_put, self.traffic[instance] = None, "none"
        self.world.pass_time(HANG_S_MAX)
        assert self.world.run_until(lambda: not any(one.is_frozen or one.is_closing for one in self.running))
        self.restart_writer_without_base()

    def restart_writer_without_base(self):
        """After a gap, only the folder that has begun the new timeline can store its first base.

        If that instance has died before, all others refuse to go on until it is back, or a person restores the bank.
        """
        newest = self.world.timelines()[-1]
        self.retire_stopped()
        if not newest.bases and (folders := [one for one in self.old_folders if one.site == newest.origin.site]):
            self.world.seen["timeline without a base"] += 1
            self.start(folders[0], "none")
            self.world.pass_time(HANG_S_MAX)

    def keep(self, number):
        """Stop or start instances until so many run, and return them."""
        for instance in self.running:
            # After a power loss, a folder cannot know that it has given no early answer. It may need a person.
            if instance.folder.has_lost_power and not instance.folder.is_clean:
                instance.kill()
        self.retire_stopped()
        for instance in self.random.sample(self.instances, max(len(self.instances) - number, 0)):
            stop = self.random.choice([self.kill, self.close])
            (stop if instance.processes else self.kill)(instance)  # One that is still fetching has nothing to close.
        assert self.world.run_until(lambda: not any(one.is_closing or one.is_starting for one in self.instances), 90)
        self.retire_stopped()
        while len(self.instances) < number:
            self.start_and_wait("none")
        for instance in self.instances:
            self.note("keep", instance)
        return list(self.instances)

    def start_and_wait(self, traffic):
        instance = self.start(traffic=traffic)
        assert self.world.run_until(lambda: not instance.is_starting)
        assert instance.failure is None, f"the start needs a person: {instance.failure}"
        return instance

    def send(self, traffic, *instances):
        for instance in instances:
            self.traffic[instance] = traffic
            self.outcomes[instance].clear()

    def last_outcomes(self, *instances):
        return sorted(self.outcomes[instance][-1][1] if self.outcomes[instance] else "" for instance in instances)

    def wait_paying(self, instance):
        self.send("writes", instance)
        has_paid = self.world.run_until(lambda: self.last_outcomes(instance) == ["ok"], TAKEOVER_S_MAX)
        assert has_paid, f"the instance with the writes answers {self.last_outcomes(instance)}"

    def check_survivor_pays(self):
        (survivor,) = self.keep(1)
        self.wait_paying(survivor)
        self.world.seen["replaced instance pays again"] += ("pay", BankReplaced.reason) in self.outcomes[survivor]

    def check_one_of_two_gives_way(self):
        world, both = self.world, self.keep(2)
        self.send("writes", *both)

        def is_decided():
            return self.last_outcomes(*both) == [BankReplaced.reason, "ok"]

        claims = len(world.claims)
        assert world.run_until(is_decided, TAKEOVER_S_MAX), f"the instances answer {self.last_outcomes(*both)}"
        self.send("few writes", *both)
        world.pass_time(self.random.choice([5, 5, 5, 2 * TURNS_S + 15]))  # Each rule against turns ends by then.
        self.send("writes", *both)
        assert world.run_until(is_decided, 2 * ARRIVING_S), f"the instances answer {self.last_outcomes(*both)}"
        # An instance may have to claim again after a fetch. Once it has paid, it takes the bank from a payer only once.
        returns = [claim.name for claim in world.claims[claims:] if claim.has_returned]
        is_settled = len(world.claims) - claims - len(returns) <= 4 and len(returns) == len(set(returns))
        assert is_settled, f"the bank goes on changing hands: {world.claims[claims:]}"

    def check_bank_follows_traffic_back(self):
        blue, green = self.keep(2)
        for idle, busy in (blue, green), (green, blue), (blue, green):
            self.send("reads", idle)
            self.wait_paying(busy)

    def check_reader_leaves_the_owner_alone(self):
        world, (owner,) = self.world, self.keep(1)
        self.wait_paying(owner)
        world.pass_time(1)
        self.send(traffic := self.random.choice(["none", "few writes", "all"]), owner)
        claims = len(world.claims)
        reader = self.start_and_wait("reads and repeats")
        self.send("reads and repeats", reader)
        world.pass_time(self.random.choice([5, SILENT_S + 5]) if traffic == "none" else 5)
        assert world.claims[claims:] == [], "an instance without new writes has claimed the bank"
        assert {outcome for _, outcome in self.outcomes[owner]} <= {"ok"}
        assert "ok" in {outcome for _, outcome in self.outcomes[reader]}


def run_history(seed):
    history = History(seed)
    world, events = history.world, DEPLOYS | ENDS | MISHAPS
    try:
        assert world.run_until(lambda: world.model.promised is not None, 30 * HANG_S_MAX)
        for event in history.random.choices([*events], [*events.values()], k=EVENTS):
            history.happen(event)
        history.end_faults()
        getattr(history, ENDINGS[seed % len(ENDINGS)])()
        world.check_archive()
        assert not world.forked()
        world.seen.update(timeline.origin.reason for timeline in world.timelines())
    except Exception as error:
        error.add_note(", ".join(history.steps))
        raise
    return +world.seen


def store_bases_often(monkeypatch):
    shrink_limits(monkeypatch, base_objects=100)
    monkeypatch.setattr(bases, "INSTANCE_OBJECTS", 5)
    monkeypatch.setattr(succession, "INSTANCE_OBJECTS", 15)
    monkeypatch.setattr(following, "BATCH_OBJECTS", 6)

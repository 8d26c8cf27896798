"""Seeded histories of a cluster whose clients call `bank.backup.wait`, while leaders change and shippers fail.

A `wait` that has returned means that a restore gives all payments that were acknowledged before the call. The cluster
has one log, and each node has a gate. An old leader goes on for a while, so waits and confirmations reach wrong nodes.

`python -m tests.shipper.test_cluster_wait_histories 0 5000` runs more seeds.
"""

import sys
from functools import partial
from itertools import count

import pytest

from bankd.core.raft.messages import EntryType
from bankd.core.replica import refusals
from bankd.errors import ArchiveForked, BankReplaced, Refusal
from bankd.storage.archive.timelines import forks
from bankd.storage.replica.jobs import run_steps
from bankd.values.backup_tickets import WaitForBackup
from tests.shipper.wait_world import CALL_S, Node, Process, WaitWorld
from tests.shipper.world import HANG_S_MAX, KEEP_S, REPEAT, Folder, S, new_notes, run_seeds, shrink_limits

EVENTS = {"elect": 4, "restart_node": 2, "kill_shipper": 2, "freeze_shipper": 1, "outage": 1, "change_load": 2}
EVENTS |= {"snapshot": 1, "gap": 1.5, "prune": 1.5, "idle": 0.3}
WITH_RIVAL = EVENTS | {"restore_rival": 2, "pay_in_rival": 2}


class ClusterNode(Node):
    """Does as `BackupMode` does with `cluster.backed_up`."""

    leads_until_ns = 0  # when it learns that another node leads

    @property
    def leads(self):
        return self.world.now_ns < self.leads_until_ns

    def tick(self):
        if self.leads:
            self.gate.tick()
        else:
            self.gate.refuse_all(refusals.not_leader(None))

    def confirm(self, call):
        if not self.leads:
            self.answer(call, refusals.not_leader(None))
            return
        self.world.seen["confirmation at another node"] += self.is_foreign(call.request.confirmed)
        super().confirm(call)

    def is_foreign(self, ticket):
        return bool(ticket) and not 0 < ticket - self.first_ticket < 10**6


class ClusterWorld(WaitWorld):
    rival = None  # a bank that was restored from the archive while the cluster runs

    def newest_history(self):
        """A rival that pays may fork the archive. A restore then fails, and a person can choose the cluster's side."""
        if self.rival is None or "rival" not in self.history_of(self.rival):
            return super().newest_history()
        try:
            return super().newest_history()
        except ArchiveForked:
            self.seen["fork"] += 1
            return max((self.history_in(one) for one in self.timelines() if one.bases and not one.generation), key=len)


class History:
    def __init__(self, seed):
        self.world = world = ClusterWorld(seed)
        self.random, self.steps = world.random, []
        world.fault_rate = self.random.choice([0, 0.01, 0.05])
        world.slow_put_rate = self.random.choice([0, 0.1, 0.3])
        self.nodes = [ClusterNode(world, world.bank) for _ in range(3)]
        self.leader = self.nodes[0]
        self.elect()
        self.shippers = [self.new_shipper() for _ in range(self.random.choice([1, 2]))]
        self.load = 0.5  # the chance of a call in one tick
        self.payments, self.rival_folder = count(1), None
        world.repeat(self.call_soon)

    def happen(self, event):
        self.steps.append(event)
        getattr(self, event)()
        self.world.pass_time(self.random.random() * self.random.choice([0.3, 2, 5]))

    def find_leader(self):
        """Return any node that takes itself for the leader."""
        return self.random.choice([node for node in self.nodes if node.leads])

    def new_shipper(self):
        return Process(self.world, self.world.bank, new_notes(), self.find_leader)

    # What clients do

    def call_soon(self):
        if self.random.random() < self.load:
            action = self.random.choice([self.pay, self.pay_and_wait, self.pay_and_wait, self.wait, self.repeat])
            self.world.later(self.random.random() * 0.2, action)

    def pay(self):
        self.world.append(self.world.bank, next(self.payments))

    def repeat(self):
        self.world.append(self.world.bank, commands=REPEAT)

    def pay_and_wait(self):
        self.pay()
        return self.wait()

    def wait(self):
        """Return the list that gets the outcome. The client tries again at another node until its time is up."""
        world, outcomes = self.world, []
        acknowledged, end_ns = world.history_of(world.bank), world.now_ns + CALL_S * S
        was_forked = world.rival is not None and bool(forks(world.timelines()))

        def send():
            node = self.find_leader()
            node.gate.wait(node.new_call(WaitForBackup(), partial(on_answer, node)))

        def on_answer(node, result):
            if isinstance(result, Refusal) and result.retryable and world.now_ns < end_ns:
                world.seen["wait sent again"] += 1
                world.later(0.05, send)
                return
            outcomes.append(result.reason if isinstance(result, Refusal) else "ok")
            world.seen[outcomes[0]] += 1
            if outcomes == ["ok"]:
                world.seen["ok at an old leader"] += node is not self.leader
                assert not was_forked, "a wait has returned although a restore fails"
                world.promise(acknowledged)
            elif outcomes[0] in (ArchiveForked.reason, BankReplaced.reason):
                assert world.rival is not None, f"{outcomes[0]} without another bank"

        send()
        return outcomes

    def change_load(self):
        self.load = self.random.choice([0, 0.1, 0.5, 1])

    def idle(self):
        self.load = 0
        self.world.pass_time(KEEP_S)
        self.load = 0.5

    # What happens to the cluster, to its shippers and to the store

    def elect(self):
        self.leader.leads_until_ns = self.world.now_ns + int(self.random.choice([0, 0.5, 3]) * S)
        self.leader = self.random.choice(self.nodes)
        self.leader.leads_until_ns = float("inf")
        self.world.bank.append(EntryType.NOOP)

    def restart_node(self):
        self.leader.kill()
        self.nodes[self.nodes.index(self.leader)] = ClusterNode(self.world, self.world.bank)
        self.world.bank.restart()
        self.elect()

    def kill_shipper(self):
        self.shippers.pop(self.random.randrange(len(self.shippers))).kill()
        self.shippers.append(self.new_shipper())

    def freeze_shipper(self):
        self.world.freeze(self.random.choice(self.shippers), self.random.random() * HANG_S_MAX)

    def outage(self):
        self.world.take_store_down(self.random.random() * HANG_S_MAX)

    def snapshot(self):
        self.world.bank.take_snapshot()

    def gap(self):
        self.pay_and_wait()
        self.snapshot()
        self.snapshot()

    def prune(self):
        self.world.start_prune()

    def restore_rival(self):
        """Open a restored folder with the cluster's archive, as in a careless drill."""
        world = self.world
        if world.rival is None and world.newest_history() is not None:
            world.rival, note = world.restore_bank(run_steps(world.catalog.survey(for_last_moment=True))[0])
            self.rival_folder = folder = Folder(world.rival)
            folder.restore_note = note
            world.rival.restart()
            world.start_shipper(world.rival, notes=folder)

    def pay_in_rival(self):
        if self.world.rival is not None and self.rival_folder.note is None:
            self.world.append(self.world.rival, "rival")

    def check_wait_ends_well(self):
        world = self.world
        world.end_faults()
        self.load = 0.1
        world.pass_time(2 * HANG_S_MAX)
        outcomes = self.pay_and_wait()
        assert world.run_until(lambda: outcomes)
        has_rival_paid = world.rival is not None and "rival" in world.history_of(world.rival)
        assert outcomes[0] in ({"ok", ArchiveForked.reason, BankReplaced.reason} if has_rival_paid else {"ok"})


def run_history(seed):
    history = History(seed)
    events = WITH_RIVAL if seed % 3 == 0 else EVENTS
    try:
        for event in history.random.choices([*events], [*events.values()], k=20):
            history.happen(event)
        history.check_wait_ends_well()
        history.world.seen.update(timeline.origin.reason for timeline in history.world.timelines())
    except Exception as error:
        error.add_note(", ".join(history.steps))
        raise
    return +history.world.seen


COMMON = {"ok", "BACKUP_BEHIND", "wait sent again", "ok at an old leader", "confirmation at another node", "gap"}
RARE = {"ARCHIVE_FORKED", "fork", "restore", "deleted", "put of a killed process"}


@pytest.mark.parametrize(
    "seeds", [range(6), pytest.param(range(6, 300), marks=[pytest.mark.seeds, pytest.mark.nightly])], ids=str
)
def test_a_wait_that_returns_has_all_earlier_payments_in_the_archive(seeds, monkeypatch):
    shrink_limits(monkeypatch, base_objects=6)
    assert (COMMON | RARE if seeds.start else COMMON) - run_seeds(run_history, seeds).keys() == set()


if __name__ == "__main__":
    shrink_limits(pytest.MonkeyPatch(), base_objects=6)
    print(dict(run_seeds(run_history, range(*map(int, sys.argv[1:])))))

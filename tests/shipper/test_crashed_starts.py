"""Seeded histories of a bank that is restored at each start, while instances overlap, freeze and die at any moment.

The model is the list of payments that a `wait` has confirmed. Whenever a restore succeeds, it has all of them, and if
nothing else happens, its folder opens.

`python -m tests.shipper.test_crashed_starts 0 5000` runs more seeds.
"""

import sys
from collections import Counter
from functools import partial
from string import ascii_letters

import pytest

from bankd.errors import ArchiveForked
from bankd.storage.archive import fetching
from tests.markers import marked
from tests.shipper.stories import POLL_S, Story
from tests.shipper.world import run_seeds

EVENTS = {"start": 3, "pay": 5, "repeat": 1, "crash": 3, "freeze": 1, "stall_base": 3, "thaw": 3, "start_alone": 1.5}
ROLLBACKS = {"roll_back": 6, "pay_during_start": 2, "pay": 3, "start": 1, "crash": 0.5, "stall_base": 0.5, "thaw": 1}


class Deploys:
    def __init__(self, seed):
        self.story = story = Story()
        self.world, self.seen = story.world, Counter()
        self.world.random.seed(seed)
        self.names, self.steps = iter(ascii_letters[1:]), []
        self.frozen_jobs, self.waits, self.confirmed = [], [], {"a"}
        assert story.run("a") is None
        self.running = []

    def happen(self, event):
        if not self.running and not event.startswith("start"):
            event = "start"
        name = next(self.names) if event.startswith("start") else self.world.random.choice(self.running)
        self.steps.append(f"{event} {name}")
        getattr(self, event)(name)
        self.world.run(self.world.random.choice([0.03, 0.1, 0.3, 1.5]), POLL_S / 5)
        for shipper, ticket, history in list(self.waits):
            if shipper.answer.ticket >= ticket:
                self.waits.remove((shipper, ticket, history))
                self.confirmed |= {history} if shipper.answer.conflict is None else set()

    def restore(self, name):
        try:
            self.story.restore(name)
        except ArchiveForked:
            return False
        history = self.story._history(self.story.folders[name].bank)
        assert all(map(history.startswith, self.confirmed)), f"{history} lacks a payment of {self.confirmed}"
        self.seen["a timeline without a base"] += not all(one.has_had_base for one in self.world.timelines())
        return True

    def start(self, name):
        if self.restore(name):
            self.story.folders[name].bank.restart()
            self.story._start(name)
            self.running.append(name)
            if self.world.random.random() < 0.5:
                self.stall_base(name)

    def start_alone(self, name):
        others, self.world.jobs = self.world.jobs, []
        if self.restore(name):
            assert self.story.open(name) is None, "a restored folder was refused"
            self.running.append(name)
        self.world.jobs += others

    def roll_back(self, _):
        if self.restore(new := next(self.names)) and self.story.open(new) is None:
            self.story.close(new)

    def pay_during_start(self, name):
        """An instance pays and dies while the next one is frozen somewhere in its start. Then the next one pays."""
        self.start(new := next(self.names))
        if new in self.running:
            self.world.run(self.world.random.uniform(0.05, 0.5))
            self.freeze(new)
            self.pay(name)
            self.world.run(1.5)
            self.crash(name)
            self.thaw(new)
            self.pay(new)

    def pay(self, name):
        folder = self.story.folders[name]
        if folder.note is None:
            self.story.pay(name)
            self.waits.append((folder.shipper, folder.shipper.request(), self.story._history(folder.bank)))

    def repeat(self, name):
        self.story.repeat(name)

    def crash(self, name):
        self.thaw(name)
        self.story.crash(name)
        self.running.remove(name)

    def freeze(self, name, is_meant=lambda job: True):
        jobs = [job for job in self.world.jobs if job.owner is self.story.folders[name].shipper and is_meant(job)]
        self.world.jobs = [job for job in self.world.jobs if job not in jobs]
        self.frozen_jobs += jobs

    def stall_base(self, name):
        self.freeze(name, lambda job: job.begin.__name__ == "save_base")

    def thaw(self, name):
        jobs = [job for job in self.frozen_jobs if job.owner is self.story.folders[name].shipper]
        self.frozen_jobs = [job for job in self.frozen_jobs if job not in jobs]
        self.world.jobs += jobs


def run_history(seed, events=EVENTS, count=20):
    deploys = Deploys(seed)
    try:
        for event in [*deploys.world.random.choices([*events], [*events.values()], k=count), "start_alone"]:
            deploys.happen(event)
    except AssertionError as error:
        error.add_note(", ".join(deploys.steps))
        raise
    return deploys.seen


# In 380 a restore pays before it ships. In 608 one side of a fork has no base.
@pytest.mark.parametrize("seeds", [(380, 608), *marked(pytest.mark.seeds, [range(100)])], ids=str)
def test_a_restore_has_each_confirmed_payment_and_its_folder_opens(seeds, monkeypatch):
    monkeypatch.setattr(fetching, "REQUESTS_AT_ONCE", 1)
    assert run_seeds(run_history, seeds)["a timeline without a base"]


@pytest.mark.seeds
def test_a_restore_has_a_payment_that_was_confirmed_during_a_start_after_rollbacks(monkeypatch):
    monkeypatch.setattr(fetching, "REQUESTS_AT_ONCE", 1)
    run_seeds(partial(run_history, events=ROLLBACKS, count=10), range(40))


if __name__ == "__main__":
    fetching.REQUESTS_AT_ONCE = 1
    print(dict(run_seeds(run_history, range(*map(int, sys.argv[1:])))))

"""Seeded histories that copy, move, restore, pause, crash and open banks in any order, while the store fails.

Faults decide which payments reach the archive. The test reads that from the stored objects, and tells the model
(copy_model.py). The model then says which folder opens, how `wait` ends, whether there is a fork, and what a restore
gives.

`python -m tests.shipper.test_copy_histories 0 5000` runs more seeds.
"""

import sys
from collections import Counter
from contextlib import suppress
from copy import copy
from functools import partial

import attrs
import pytest

from bankd.backup.changes import keep_timeline
from bankd.errors import ArchiveForked, BankReplaced, MomentNotFound
from bankd.shipper.notes import RestoreNote
from bankd.storage.archive import fetching
from bankd.storage.archive.objects import Point, Site
from bankd.storage.archive.timelines import Target, choose, ends_of, forks
from bankd.storage.replica.jobs import run_steps
from bankd.types import INDEX_STEP
from tests.markers import marked
from tests.shipper.copy_model import CopyModel, begins_with
from tests.shipper.world import HANG_S_MAX, REPEAT, Folder, World, new_notes, run_seeds, shrink_limits

POLL_S = 1.0
ALONE = {"open": 4, "pay": 3, "pay_and_wait": 5, "wait": 2, "expire_hold": 2, "close": 2, "kill": 2, "lose_power": 1}
ALONE |= {"pause": 1, "idle": 0.3, "open_in_outage": 1, "open_without_backup": 1, "move": 1, "keep": 0.5}
ALONE |= {"replace_by_restore": 1, "repeat": 2}
WITH_COPIES = ALONE | {"copy": 2, "restore": 2, "pay_together": 1, "open_together": 1}
OF_CLUSTERS = {"pay": 3, "pay_and_wait": 4, "wait": 3, "expire_hold": 2, "close": 1, "kill": 1, "pause": 1, "open": 2}
OF_CLUSTERS |= {"idle": 0.3, "restore": 1.5, "pay_together": 1, "repeat": 2}
FORGETFUL = WITH_COPIES | {"copy": 4, "close": 4, "forget": 5, "pay_without_backup": 3, "crash": 3, "file": 2}


class History:
    def __init__(self, seed, *, is_of_clusters=False, has_right_clock=False):
        self.world = world = World(seed)
        world.expected_errors, world.store.lists_ranges = (BankReplaced,), seed % 4 < 2
        self.random, self.seen, self.model = world.random, Counter(), CopyModel()
        self.fault_rate, self.is_of_clusters = self.random.choice([0, 0.05]), is_of_clusters
        self.folders, self.steps = [Folder(world.bank)], []
        self.has_right_clock, self.has_chosen = has_right_clock, False  # The choice is a restore or a `keep`.
        self.payments_at = {world.bank.log[world.bank.index].digest: ()}  # the history that each digest stands for

    def payments(self, folder):
        return self.payments_at[folder.bank.log[folder.bank.index].digest]

    def append(self, folder, *, is_payment, otherwise=()):
        history = self.payments(folder) + ((len(self.payments_at),) if is_payment else ())
        folder.bank.append(commands=(b"",) if is_payment else otherwise)
        self.payments_at[folder.bank.log[folder.bank.index].digest] = history

    def observe(self):
        """Tell the model what has reached the archive, and return the timelines."""
        timelines = self.world.timelines()
        for timeline in timelines:
            self.model.store(self.payments_at[timeline.end.digest])
        return timelines

    def run_until(self, is_reached):
        for _ in range(8 * HANG_S_MAX):
            if is_reached():
                return True
            self.world.run(0.5, POLL_S)
        return False

    def settle(self):
        """Let late requests arrive, and let each shipper that runs store what it has."""
        self.world.run(HANG_S_MAX + 3 if self.fault_rate else 3, POLL_S)
        return self.observe()

    def happen(self, event):
        folder = self.random.choice(self.folders)
        self.steps.append(f"{event} {folder.site.folder}")
        self.resume(folder)
        self.world.fault_rate = 0
        getattr(self, event)(folder)
        self.world.fault_rate = self.fault_rate
        self.world.run(self.random.choice([0.05, 1, 3]), POLL_S)
        assert len(self.folders) > 1 or self.folders[0].note is None, "a bank without a copy was refused"
        sides = forks(self.observe())
        assert self.model.is_forked or not sides, "a fork without two writers"

    def check_archive(self):
        """With all shippers at work, the archive has a fork if the model has. Otherwise a restore gives the head."""
        self.world.fault_rate = 0
        for folder in self.folders:
            self.resume(folder)
        timelines = self.settle()
        assert bool(forks(timelines)) == self.model.is_forked
        if not self.model.is_forked and all(timeline.has_had_base for timeline in timelines):
            recent, _ = run_steps(self.world.catalog.survey(for_last_moment=True))
            assert {self.payments_at[choose(recent, Target()).end.digest]} == self.model.heads

    # What programs do

    def start(self, folder):
        """A cluster runs on while its shipper restarts, and that shipper remembers nothing."""
        if not self.is_of_clusters:
            folder.bank.restart()
        if (folder.restore_note or folder.restored_point) and folder.position() is None:
            self.has_chosen = True
            for other in self.folders:
                other.may_yield |= other is not folder
        folder.shipper = self.world.start_shipper(folder.bank, notes=new_notes() if self.is_of_clusters else folder)
        return folder.shipper

    def open(self, folder):
        self.open_all([folder])

    def open_together(self, _):
        self.open_all(self.folders)

    def open_all(self, folders):
        if not (closed := [folder for folder in folders if folder.shipper is None]):
            return
        self.settle()
        current_before = [self.model.is_current(self.payments(folder)) or not self.model.stored for folder in closed]
        for folder in closed:
            folder.may_yield |= folder.note is not None
            self.start(folder)
        for folder, was_current in zip(closed, current_before, strict=True):
            self.judge_opening(folder, was_current)

    def judge_opening(self, folder, was_current):
        shipper = folder.shipper
        assert self.run_until(lambda: shipper.is_prepared or shipper.joiner.conflict)
        if folder.note is None:
            assert was_current or self.is_of_clusters, "a folder that lacks a payment has opened"
            self.run_until(lambda: folder.restore_note is None or folder.position() or shipper.joiner.dormant_at)
            return
        self.observe()
        assert folder.may_yield or not self.model.is_current(self.payments(folder)), "a current folder was refused"
        self.seen["refused"] += 1
        self.kill(folder)

    def open_in_outage(self, folder):
        """The bank opens and pays while the store is down. The first answer may then stop it."""
        if folder.shipper is None and folder.note is None:
            self.start(folder)
            self.append(folder, is_payment=True)

    def open_without_backup(self, folder):
        if folder.shipper is not None:
            return
        bank, left_at, is_alone = folder.bank, folder.position(), len(self.folders) == 1
        bank.restart()
        if is_alone and self.random.random() < 0.5:
            self.append(folder, is_payment=True)
        if is_alone or (left_at is not None and left_at.end.digest == bank.log[bank.index].digest):
            bank.take_snapshot()

    def pay_without_backup(self, folder):
        if folder.shipper is None and folder.note is None:
            folder.bank.restart()
            self.append(folder, is_payment=True)

    def forget(self, folder):
        """Repeat until the log is longer than any other, and take a snapshot. No digest is then left to compare."""
        if folder.shipper is None and folder.note is None:
            entries_max = max(bank.index % INDEX_STEP for bank in self.world.banks)
            while folder.bank.index % INDEX_STEP <= entries_max:
                self.append(folder, is_payment=False, otherwise=REPEAT)
            folder.bank.take_snapshot()
            folder.bank.restart()

    def pay(self, folder):
        self.open(folder)
        if folder.note is None:
            self.append(folder, is_payment=True)

    def expire_hold(self, folder):
        if folder.shipper is not None and folder.note is None:
            self.append(folder, is_payment=False)

    def repeat(self, folder):
        """The program starts, and sends its set-up again."""
        self.open(folder)
        if folder.note is None:
            self.append(folder, is_payment=False, otherwise=REPEAT)

    def pay_and_wait(self, folder):
        self.pay(folder)
        return self.wait(folder)

    def pay_together(self, _):
        """All running banks pay and wait at the same moment. At most one of them may hear that all is well."""
        running = [folder for folder in self.folders if folder.shipper is not None and folder.note is None]
        for folder in running:
            self.resume(folder)
            self.append(folder, is_payment=True)
        tickets = [folder.shipper.request() for folder in running]
        answers = [self.answer(folder, ticket) for folder, ticket in zip(running, tickets, strict=True)]
        assert answers.count("ok") <= 1, "two banks have paid in silence"

    def answer(self, folder, ticket):
        shipper = folder.shipper
        assert self.run_until(lambda: shipper.answer.ticket >= ticket or folder.note), "a wait hangs"
        if folder.note is not None:
            return "BankReplaced"
        return "ok" if shipper.answer.conflict is None else type(shipper.answer.conflict).__name__

    def wait(self, folder):
        if folder.shipper is None or folder.note is not None:
            return None
        self.settle()
        answer, history = self.answer(folder, folder.shipper.request()), self.payments(folder)
        self.observe()
        self.seen[answer] += 1
        if folder.note is not None:
            assert folder.may_yield or not self.model.is_current(history), "a current folder was stopped"
            return answer
        assert any(begins_with(stored, history) for stored in self.model.stored), "a payment was not shipped"
        assert answer in self.model.answers_to_wait(history)
        return answer

    def close(self, folder):
        if (shipper := folder.shipper) is not None:
            shipper.finish()
            self.run_until(lambda: shipper.is_finished or folder.note)
            self.kill(folder)

    def idle(self, _):
        self.world.run(35, POLL_S)

    # What happens to machines

    def kill(self, folder):
        if folder.shipper is not None:
            self.world.kill(folder.shipper)
        folder.shipper, folder.paused_jobs = None, []

    def crash(self, folder):
        """Confirm a payment, and lose the note of that. The note of a new timeline is synced."""
        self.open(folder)
        before = folder.position()
        self.pay_and_wait(folder)
        self.kill(folder)
        if before is not None and before.timeline == folder.position().timeline:
            folder.note_position(before)

    def lose_power(self, folder):
        self.kill(folder)
        folder.lose_power()

    def pause(self, folder):
        folder.paused_jobs = [job for job in self.world.jobs if job.owner and job.owner is folder.shipper]
        self.world.jobs = [job for job in self.world.jobs if job not in folder.paused_jobs]

    def resume(self, folder):
        self.world.jobs += folder.paused_jobs
        folder.paused_jobs = []

    # What operators do

    def copy(self, folder):
        other = copy(folder)
        other.bank, other.shipper = folder.bank.copy(), None
        other.site = Site("another host", f"folder-{len(self.world.banks)}")
        self.folders.append(other)

    def move(self, folder):
        self.kill(folder)
        self.copy(folder)
        self.folders.remove(folder)

    def restore(self, _):
        # A cluster is restored from a file, which gives up what the old cluster ships before the new one does.
        timelines = self.settle() if self.is_of_clusters else self.observe()
        if forks(timelines) or not any(timeline.has_had_base for timeline in timelines):
            return False
        end = choose(timelines, Target()).end
        if any(not one.has_had_base and one.end.last_write != end.last_write for one in timelines):
            return False  # The model would count payments that no restore gives. test_crashed_starts.py has this case.
        source = next(
            bank for bank in self.world.banks if end.index in bank.log and bank.log[end.index].digest == end.digest
        )
        folder = Folder(source.restored(end.index, max(timeline.generation for timeline in timelines) + 1))
        start = attrs.evolve(end, index=folder.bank.index)
        folder.restore_note = RestoreNote(start.index, ends_of(timelines), is_of_last_moment=True, start=start)
        self.folders.append(folder)
        if self.is_of_clusters:
            folder.restore_note = None
            self.open(folder)
            self.wait(folder)
        return True

    def file(self, folder):
        """Save a current folder in a file, and restore that file. The new folder knows nothing of the archive."""
        for other in self.folders:
            self.resume(other)
        self.settle()
        if self.model.is_forked or not self.model.is_current(self.payments(folder)):
            return
        new = Folder(folder.bank.restored(folder.bank.index, step=0))
        new.restored_point = Point(new.bank.index, new.bank.log[new.bank.index].digest, seen_ns=self.world.now_ns)
        new.may_yield = self.has_chosen
        self.folders.append(new)
        self.seen["file"] += 1

    def replace_by_restore(self, folder):
        self.kill(folder)
        self.settle()
        if self.restore(folder):
            self.folders.remove(folder)

    def keep(self, folder):
        """Do as the refusal says: stop the other banks, and keep this folder."""
        for other in self.folders:
            self.kill(other)
        self.settle()
        shipper = self.start(folder)
        shipper.joiner.is_kept = True
        shipper.finish()
        assert self.run_until(lambda: shipper.is_finished)
        self.kill(folder)
        now_ns, self.has_chosen = self.world.now_ns if self.has_right_clock else 1, True
        keep_timeline(self.world.catalog, shipper.answer.timeline, now_ns, is_by_folder=True)
        self.observe()
        self.model.keep(self.payments(folder))
        for other in self.folders:
            other.may_yield = other is not folder
        self.seen["lifted"] += folder.note is not None
        assert self.pay_and_wait(folder) == "ok", "a kept folder does not work"


def run_history(seed, events=None):
    events = events or (ALONE, WITH_COPIES, WITH_COPIES, WITH_COPIES, OF_CLUSTERS)[seed % 5]
    # Only a restore from a file depends on clocks.
    history = History(seed, is_of_clusters=events is OF_CLUSTERS, has_right_clock="file" in events)
    try:
        for event in ["pay_and_wait", *history.random.choices([*events], [*events.values()], k=25)]:
            history.happen(event)
        history.check_archive()
    except AssertionError as error:
        error.add_note(", ".join(history.steps))
        raise
    return history.seen


def prepare(monkeypatch):
    shrink_limits(monkeypatch, base_objects=6)
    monkeypatch.setattr(fetching, "REQUESTS_AT_ONCE", 1)


@pytest.mark.nightly
@pytest.mark.parametrize("seeds", [range(12), *marked(pytest.mark.seeds, [range(12, 200)])], ids=str)
def test_openings_waits_forks_and_restores_agree_with_the_model(seeds, monkeypatch):
    prepare(monkeypatch)
    rare = {"BankReplaced", "lifted"} if seeds.start else set()
    assert run_seeds(run_history, seeds).keys() >= {"ok", "refused", "ArchiveForked", *rare}


WITH_PAUSES = {"open": 4, "pay": 3, "pay_and_wait": 5, "expire_hold": 2, "repeat": 2, "close": 4, "kill": 2, "move": 1}
WITH_PAUSES |= {"open_in_outage": 2, "open_without_backup": 1, "open_together": 1, "copy": 2, "keep": 0.2}
WITH_PAUSES |= {"restore": 2, "replace_by_restore": 4}


def check_random_pauses(seed):
    """Ask for the times between the events of a history. The right answer follows from the times of the payments."""
    history, times_ns = History(seed), []
    for event in ["pay_and_wait", *history.random.choices([*WITH_PAUSES], [*WITH_PAUSES.values()], k=15)]:
        history.happen(event)
        times_ns.append(history.world.now_ns)
    timelines, seen = history.settle(), Counter()
    states = [state for bank in history.world.banks for state in bank.log.values() if state.time_ns]
    for time_ns in times_ns:
        with suppress(ArchiveForked, MomentNotFound):
            if (end := choose(timelines, Target(time_ns)).end).time_ns < time_ns:
                [head] = history.model.heads
                made = [history.payments_at[state.digest] for state in states if state.time_ns <= time_ns]
                assert history.payments_at[end.digest] == max((one for one in made if begins_with(head, one)), key=len)
                seen["pause"] += 1
    return seen


@pytest.mark.nightly
@pytest.mark.parametrize("seeds", [range(4), *marked(pytest.mark.seeds, [range(4, 300)])], ids=str)
def test_a_pause_has_exactly_the_payments_that_the_bank_made_before_it(seeds, monkeypatch):
    prepare(monkeypatch)
    assert run_seeds(check_random_pauses, seeds)["pause"]


@pytest.mark.nightly
@pytest.mark.parametrize("seeds", [range(8), *marked(pytest.mark.seeds, [range(8, 200)])], ids=str)
def test_they_also_agree_if_banks_forget_their_digests_and_notes_or_come_from_files(seeds, monkeypatch):
    prepare(monkeypatch)
    assert run_seeds(partial(run_history, events=FORGETFUL), seeds).keys() >= {"ok", "refused", "file"}


if __name__ == "__main__":
    prepare(pytest.MonkeyPatch())
    for events in None, FORGETFUL:
        print(dict(run_seeds(partial(run_history, events=events), range(*map(int, sys.argv[1:])))))

"""Seeded histories that copy, move, restore, pause, crash and open folders in any order, while the store fails.

Three properties hold:

- A bank without a copy is never refused, and none of its waits reports a conflict.
- Two banks never both pay in silence: if a wait has confirmed a write, no bank that lacks it gets one confirmed.
- Unless the archive has a fork, a closed folder that lacks a confirmed write does not open.

A person who keeps a folder gives up the writes that it lacks, and that folder then works.

`python -m tests.server.shipper.test_copy_histories 0 5000` runs more seeds.
"""

import sys
from collections import Counter
from copy import copy

import pytest

from bankd.backup.changes import keep_timeline
from bankd.errors import BankReplaced
from bankd.server.shipper.notes import Notes, RestoreNote
from bankd.storage.archive import fetching
from bankd.storage.archive.objects import Earlier, Site
from bankd.storage.archive.timelines import newest_of
from tests.markers import marked
from tests.server.shipper.world import HANG_S_MAX, World, run_seeds, shrink_limits

POLL_S = 1.0
ALONE = {"open": 4, "pay": 3, "pay_and_wait": 5, "close": 2, "crash": 2, "lose_power": 1, "pause": 1, "idle": 0.3}
ALONE |= {"open_in_outage": 1, "open_without_backup": 1, "move": 1, "replace_by_restore": 1, "keep": 0.5}
WITH_COPIES = ALONE | {"copy": 2, "restore": 2}


class Folder(Notes):
    """The files of a folder, and the process that has it open."""

    def __init__(self, bank):
        super().__init__(Site("the host", f"folder-{len(bank.world.banks)}"))
        self.bank, self.shipper, self.paused_jobs = bank, None, []
        self.note = self.synced_position = None

    def is_running(self):
        return False

    def replacement(self):
        return self.note

    def note_replacement(self, replacement):
        self.note = replacement

    def note_position(self, position):
        if self._position is not None and self._position.timeline != position.timeline:
            self.synced_position = position
        super().note_position(position)

    def lose_power(self):
        self._position = self.synced_position


class History:
    def __init__(self, seed):
        self.world = world = World(seed)
        world.expected_errors, world.store.lists_ranges = (BankReplaced,), seed % 4 < 2
        self.random, self.seen = world.random, Counter()
        self.fault_rate = self.random.choice([0, 0.05])
        self.folders = [Folder(world.bank)]
        self.inherited = {world.bank: set()}  # the digests of each bank from before its restore
        self.confirmed = None  # the digest after the last write for which a wait has returned

    def digests(self, bank):
        return self.inherited[bank] | {state.digest for state in bank.log.values()}

    def lacks_confirmed(self, folder):
        return self.confirmed is not None and self.confirmed not in self.digests(folder.bank)

    def run_until(self, is_reached):
        for _ in range(8 * HANG_S_MAX):
            if is_reached():
                return True
            self.world.run(0.5, POLL_S)
        return False

    def happen(self, event):
        folder = self.random.choice(self.folders)
        self.world.jobs += folder.paused_jobs
        folder.paused_jobs, self.world.fault_rate = [], 0
        getattr(self, event)(folder)
        self.world.fault_rate = self.fault_rate
        self.world.run(self.random.choice([0.05, 1, 3]), POLL_S)
        assert len(self.folders) > 1 or self.folders[0].note is None, "a bank without a copy was refused"

    # What programs do

    def start(self, folder):
        folder.bank.restart()
        folder.shipper = self.world.start_shipper(folder.bank, notes=folder)
        return folder.shipper

    def open(self, folder):
        if folder.shipper is not None:
            return
        shipper = self.start(folder)
        assert self.run_until(lambda: shipper.is_prepared or shipper.joiner.conflict)
        if folder.note is not None:
            self.seen["refused"] += 1
            self.crash(folder)
            return
        assert not self.lacks_confirmed(folder) or self.world.forked(), "an outdated folder has opened"
        self.run_until(lambda: folder.restore is None or folder.position() or folder.note)

    def open_in_outage(self, folder):
        if folder.shipper is None and folder.note is None:
            self.start(folder)
            folder.bank.append()

    def open_without_backup(self, folder):
        """An outdated folder that writes and then forgets its digests is undetectable, so that is left out."""
        if folder.shipper is not None:
            return
        bank, left_at, is_alone = folder.bank, folder.position(), len(self.folders) == 1
        bank.restart()
        if is_alone and self.random.random() < 0.5:
            bank.append()
        if is_alone or (left_at is not None and left_at.end.digest == bank.log[bank.index].digest):
            bank.take_snapshot()

    def pay(self, folder):
        self.open(folder)
        if folder.note is None:
            folder.bank.append()

    def pay_and_wait(self, folder):
        self.pay(folder)
        if folder.note is not None:
            return False
        shipper, ticket = folder.shipper, folder.shipper.request()
        assert self.run_until(lambda: shipper.answer.ticket >= ticket or folder.note), "a wait hangs"
        if shipper.answer.ticket < ticket or shipper.answer.conflict is not None:
            assert len(self.folders) > 1, "a bank without a copy has a conflict"
            self.seen["stopped" if folder.note else "forked"] += 1
            return False
        assert not self.lacks_confirmed(folder), "two banks have paid in silence"
        self.confirmed = folder.bank.log[folder.bank.index].digest
        return True

    def expire_hold(self, folder):
        if (shipper := folder.shipper) is not None and folder.note is None:
            folder.bank.append(commands=())
            ticket = shipper.request()
            assert self.run_until(lambda: shipper.answer.ticket >= ticket or shipper.joiner.conflict), "a wait hangs"

    def close(self, folder):
        if (shipper := folder.shipper) is not None:
            shipper.finish()
            self.run_until(lambda: shipper.is_finished or folder.note)
            self.crash(folder)

    def idle(self, _):
        self.world.run(35, POLL_S)

    # What happens to machines

    def crash(self, folder):
        if folder.shipper is not None:
            self.world.kill(folder.shipper)
        folder.shipper = None

    def lose_power(self, folder):
        self.crash(folder)
        folder.lose_power()

    def pause(self, folder):
        folder.paused_jobs = [job for job in self.world.jobs if job.owner and job.owner is folder.shipper]
        self.world.jobs = [job for job in self.world.jobs if job not in folder.paused_jobs]

    # What operators do

    def copy(self, folder):
        other = copy(folder)
        other.bank, other.shipper = folder.bank.copy(), None
        other.site = Site("another host", f"folder-{len(self.world.banks)}")
        self.inherited[other.bank] = self.inherited[folder.bank]
        self.folders.append(other)

    def move(self, folder):
        self.crash(folder)
        self.copy(folder)
        self.folders.remove(folder)

    def restore(self, _):
        timelines = self.world.timelines()
        if self.world.forked() or (newest := newest_of(timelines)) is None:
            return False
        end = newest.end
        source = next(
            bank for bank in self.world.banks if end.index in bank.log and bank.log[end.index].digest == end.digest
        )
        folder = Folder(source.restored(end.index, max(timeline.generation for timeline in timelines) + 1))
        ends = tuple(Earlier(each.number, each.end.index, each.end.digest, differs=False) for each in timelines)
        folder.restore = RestoreNote(folder.bank.index, ends, is_of_last_moment=True)
        earlier = {state.digest for index, state in source.log.items() if index <= end.index}
        self.inherited[folder.bank] = self.inherited[source] | earlier
        self.folders.append(folder)
        return True

    def replace_by_restore(self, folder):
        self.crash(folder)
        self.world.run(HANG_S_MAX, POLL_S)  # Its last requests arrive.
        if self.restore(folder):
            self.folders.remove(folder)

    def keep(self, folder):
        """Do as the refusal says: stop the other banks, and keep this folder."""
        for other in self.folders:
            self.crash(other)
            other.paused_jobs = []
        self.world.run(HANG_S_MAX, POLL_S)
        shipper = self.start(folder)
        shipper.joiner.is_kept = True
        shipper.finish()
        assert self.run_until(lambda: shipper.is_finished)
        self.crash(folder)
        keep_timeline(self.world.catalog, shipper.answer.timeline, now_ns=1)  # The operator's clock is wrong.
        self.seen["lifted"] += folder.note is not None
        self.confirmed = None
        assert self.pay_and_wait(folder), "a kept folder does not work"


def run_history(seed):
    history, events = History(seed), WITH_COPIES if seed % 3 else ALONE
    if seed % 2 == 0:
        events = events | {"expire_hold": 3}
    for event in ["pay_and_wait", *history.random.choices([*events], [*events.values()], k=25)]:
        history.happen(event)
    return history.seen


def prepare(monkeypatch):
    shrink_limits(monkeypatch, base_objects=6)
    monkeypatch.setattr(fetching, "REQUESTS_AT_ONCE", 1)


@pytest.mark.parametrize("seeds", [range(12), *marked(pytest.mark.seeds, [range(12, 200)])], ids=str)
def test_a_lone_bank_is_never_refused_and_two_never_pay_in_silence(seeds, monkeypatch):
    prepare(monkeypatch)
    assert run_seeds(run_history, seeds).keys() >= {"refused", "forked"} | ({"lifted"} if seeds.start else set())


def test_a_later_timeline_with_a_lower_index_still_refuses_an_outdated_folder(monkeypatch):
    prepare(monkeypatch)
    assert run_history(619)["refused"]


if __name__ == "__main__":
    prepare(pytest.MonkeyPatch())
    print(dict(run_seeds(run_history, range(*map(int, sys.argv[1:])))))

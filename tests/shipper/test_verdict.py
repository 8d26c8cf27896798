"""Each row of the rule, first as a table, and then as a shipper meets it."""

import itertools

import pytest

from bankd.backup.changes import keep_timeline
from bankd.errors import ArchiveUnreachable
from bankd.shipper.evidence import compare
from bankd.shipper.notes import Notes
from bankd.shipper.verdict import Verdict, may_open, verdict_of
from bankd.storage.archive.objects import Site
from bankd.storage.archive.timelines import Target, choose
from bankd.storage.replica.jobs import run_steps
from tests.shipper.world import PAGE_ENTRIES, World

ANY, YES, NO = (False, True), (True,), (False,)


@pytest.mark.parametrize(
    ("is_replaced", "has_a_head", "has_unshipped_write", "verdict"),
    [
        (YES, ANY, ANY, Verdict.REPLACED),
        (NO, YES, ANY, Verdict.CURRENT),
        (NO, NO, NO, Verdict.OUTDATED),
        (NO, NO, YES, Verdict.DIVERGED),
    ],
)
def test_the_facts_give_the_verdict(is_replaced, has_a_head, has_unshipped_write, verdict):
    for replaced, head, write in itertools.product(is_replaced, has_a_head, has_unshipped_write):
        assert verdict_of(is_replaced=replaced, has_a_head=head, has_unshipped_write=write) is verdict


@pytest.mark.parametrize(
    ("verdict", "is_taken_over", "is_new_rewind", "opens"),
    [
        (Verdict.CURRENT, NO, ANY, True),
        (Verdict.CURRENT, YES, ANY, False),
        (Verdict.OUTDATED, ANY, ANY, False),
        (Verdict.DIVERGED, ANY, NO, False),
        (Verdict.DIVERGED, ANY, YES, True),
        (Verdict.REPLACED, ANY, ANY, False),
    ],
)
def test_the_verdict_says_whether_a_folder_opens(verdict, is_taken_over, is_new_rewind, opens):
    for taken_over, rewind in itertools.product(is_taken_over, is_new_rewind):
        assert may_open(verdict, is_taken_over=taken_over, is_new_rewind=rewind) is opens


def ship(world, bank, notes=None, **options):
    shipper = world.start_shipper(bank, notes=notes, **options)
    world.run(3)
    world.kill(shipper)
    return shipper


@pytest.fixture
def world():
    world = World()
    world.notes = Notes(Site("the host"))
    ship(world, world.bank, world.notes)
    return world


def verdict(world):
    return run_steps(compare(world.bank, world.catalog, world.notes, None)).verdict


def start_and_expire(bank):
    for _ in range(2 * PAGE_ENTRIES):
        bank.restart()
        bank.append(commands=())


def test_only_the_writes_of_clients_change_the_verdict(world):
    bank, copy = world.bank, world.bank.copy()
    start_and_expire(copy)
    ship(world, copy)
    start_and_expire(bank)
    assert verdict(world) is Verdict.CURRENT
    copy.append()
    ship(world, copy)
    assert verdict(world) is Verdict.OUTDATED
    bank.append()
    assert verdict(world) is Verdict.DIVERGED
    ship(world, bank, world.notes)
    assert (verdict(world), world.forked()) == (Verdict.CURRENT, [1, 2])
    keep_timeline(world.catalog, 1, world.now_ns)
    assert verdict(world) is Verdict.REPLACED


def test_an_outdated_cluster_is_told_how_to_keep_its_own_history_and_not_its_copy(world):
    (copy := world.bank.copy()).append()
    ship(world, copy)
    assert "--once --new-base" in str(ship(world, world.bank, world.notes).joiner.conflict)
    ship(world, world.bank, repair=True)
    keep_timeline(world.catalog, 2, world.now_ns)
    assert world.restore()[1] == world.bank.log[world.bank.index].digest
    assert ship(world, world.bank, world.notes).joiner.conflict is None


def test_a_write_that_ends_a_rest_is_not_called_restorable_while_the_store_is_down(world):
    bank = world.bank
    shipper = world.start_shipper(notes=world.notes)
    ship(world, bank.restored(bank.index, 0))
    shipper.request()
    world.run(3)
    assert shipper.joiner.dormant_at is not None

    def is_down(*arguments):
        raise ArchiveUnreachable("the store is down")

    world.store.get = is_down
    bank.append()
    world.run(3)
    assert shipper.restorable.index < bank.index


def restart_from_archive(world, bank, times):
    for _ in range(times):
        bank = bank.restored(bank.index, 0)
        bank.append()
        ship(world, bank)
    return bank


def recent(world):
    return run_steps(world.catalog.survey(for_last_moment=True))[0]


def test_a_restore_reads_no_more_timelines_after_more_starts(world):
    bank = restart_from_archive(world, world.bank, 5)
    early = recent(world)
    bank = restart_from_archive(world, bank, 5)
    assert (len(recent(world)), choose(recent(world), Target()).end.index) == (len(early), bank.index)


def test_a_restore_sees_a_fork_with_a_bank_from_many_starts_ago(world):
    restart_from_archive(world, world.bank, 7)
    world.bank.append()
    ship(world, world.bank, world.notes)
    assert (len(recent(world)), world.forked()) == (8, [1, 8])

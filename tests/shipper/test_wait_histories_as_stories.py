"""The faults that the histories of test_wait_histories.py have found, each told as a story (stories.py)."""

import attrs
import pytest

from bankd.storage.archive import objects
from bankd.storage.archive.timelines import forks
from tests.shipper.stories import stories, tell
from tests.shipper.world import Folder

A_COPY_HAS_GONE_ON = "run a; copy a b; run b; restore c; run c"


@pytest.fixture
def backup_wait(monkeypatch):
    monkeypatch.setattr(Folder, "has_backup_wait", lambda _: True)
    monkeypatch.setattr(Folder, "has_no_early_answer", lambda _: True)


@stories(
    a_copy_has_continued_its_timeline=f"{A_COPY_HAS_GONE_ON}; can_restore a -> yes",
    it_has_lost_its_notes="run a; lose_notes a; restore b; run b; pay a; can_restore a -> yes",
    the_archive_has_lost_its_last_write="""
        run a; save_archive; run a; run a; put_archive_back; restore b; run b; can_restore a -> no""",
    the_head_has_lost_its_base=f"{A_COPY_HAS_GONE_ON}; lose 2/base; can_restore a -> no",
    a_person_has_chosen_another_bank=f"{A_COPY_HAS_GONE_ON}; keep c; can_restore a -> no",
)
def test_a_folder_without_early_answers_gives_way_unless_the_archive_shows_a_loss(story, backup_wait):
    tell(story)


def test_a_folder_that_may_have_answered_early_still_needs_the_proof(backup_wait, monkeypatch):
    monkeypatch.setattr(Folder, "has_no_early_answer", lambda _: False)
    tell(f"{A_COPY_HAS_GONE_ON}; can_restore a -> no")


def test_a_restore_that_has_replayed_more_than_it_had_surveyed_gives_way(backup_wait, monkeypatch):
    monkeypatch.setattr(Folder, "has_no_early_answer", lambda _: False)  # No shipper has confirmed it yet.
    teller = tell("run a; restore surveyed; run a; restore b; run a")
    surveyed, restored = teller.folders["surveyed"], teller.folders["b"]
    restored.restore_note = attrs.evolve(restored.restore_note, ends=surveyed.restore_note.ends)
    assert teller.can_restore("b") == "yes"


def test_a_prune_that_deletes_a_seal_during_a_survey_shows_no_fork(backup_wait):
    teller = tell("run a; restore b; run b")
    world = teller.world
    seal, get = objects.log_name(1, world.timelines()[0].last_object), world.store.get

    def get_after_the_prune(name, bytes_max):
        if name == seal:
            teller.lose("1/(base|log|CURRENT)")
        return get(name, bytes_max)

    world.store.get = get_after_the_prune
    assert forks(world.timelines()) == []

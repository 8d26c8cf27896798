"""What one process notes in a bank's folder, the next one finds."""

import os
from contextlib import ExitStack, closing

import attrs
import pytest

from bankd.shipper import folder_notes
from bankd.shipper.folder_notes import FolderNotes
from bankd.shipper.notes import Position, Progress, RestoreNote
from bankd.storage.archive.objects import Point

END = Point(7, b"digest")
RESTORE = RestoreNote(7, (), origins=(100, 200), start=END)
POSITION = Position(timeline=1, end=END, last_object=5, serial=2, base=3)
PROGRESS = Progress(END, None, noted_ns=9)
BUCKET = "s3://acme/bank"


@pytest.fixture
def notes(tmp_path):
    """A function that opens the notes, as a new process does."""
    with ExitStack() as stack:
        yield lambda location=BUCKET: stack.enter_context(closing(FolderNotes(str(location), tmp_path)))


def open_bank(notes):
    notes.note_opening()
    notes.lock_path.touch()


@pytest.mark.parametrize(
    ("steps", "has_shipped", "is_certain"),
    [
        pytest.param([], False, False, id="nothing"),
        pytest.param([open_bank], False, False, id="an opening while the store is down"),
        pytest.param([FolderNotes.note_archive, open_bank], True, True, id="an opening"),
        pytest.param([lambda notes: notes.note_restore(RESTORE)], True, True, id="a restore"),
        pytest.param([lambda notes: notes.lock_path.touch(), open_bank], True, False, id="version 0.4"),
    ],
)
def test_a_folder_knows_whether_it_has_shipped(notes, steps, has_shipped, is_certain):
    for step in steps:
        step(notes())
    assert (notes().has_shipped, notes().has_certainly_shipped) == (has_shipped, is_certain)
    assert not notes("s3://acme/other").has_shipped


def test_an_opening_does_not_undo_what_another_process_has_just_noted(notes):
    late = notes()
    notes().note_archive()
    late.note_opening()
    assert notes().has_certainly_shipped


def test_a_hint_outlasts_its_process_unless_it_is_torn(notes, tmp_path):
    first = notes()
    first.note_progress(PROGRESS)
    assert list(tmp_path.iterdir()) == []  # A first try that fails leaves no file.
    first.note_opening()
    for problem, noted in [("no folder caf\udce9", "no folder caf\\udce9"), (None, None)]:
        first.note_progress(attrs.evolve(PROGRESS, problem=problem))
        assert notes().progress() == attrs.evolve(PROGRESS, problem=noted)
    first.note_position(POSITION)
    notes().note_position(later := attrs.evolve(POSITION, serial=3))
    assert first.position() == notes().position() == later
    first.lock_path.with_suffix(".position").write_bytes(b"torn")
    assert (first.position(), notes().position()) == (POSITION, None)


def test_the_position_is_synced_only_when_it_joins_a_timeline(notes, monkeypatch):
    synced = []
    monkeypatch.setattr(folder_notes, "sync_file", lambda _: synced.append(notes().position().timeline))
    for timeline in 1, 1, 2, 2, 3:
        notes().note_position(attrs.evolve(POSITION, timeline=timeline))
    assert synced == [1, 2, 3]


@pytest.mark.parametrize(("origins", "found"), [((200, 300), RESTORE), ((300,), None)])
def test_the_note_of_a_restore_counts_by_any_path_to_its_archive_and_for_no_other(notes, origins, found):
    notes().note_restore(RESTORE)
    notes("s3://acme/earlier").note_archive()
    mirror = notes("s3://mirror/bank")
    mirror.find_restore(origins)
    assert (mirror.restore_note, notes().restore_note) == (found, RESTORE)
    mirror.note_restore(own := attrs.evolve(RESTORE, index=8, origins=()))
    mirror.find_restore(origins)
    assert mirror.restore_note == own


def test_the_notes_of_version_0_5_are_found_through_a_link(notes, tmp_path):
    (tmp_path / "link").symlink_to(tmp_path / "archive")
    notes(os.path.realpath(tmp_path / "archive")).note_restore(old := RestoreNote(7, ()))
    linked = notes(tmp_path / "link")
    linked.find_restore(())
    assert linked.restore_note == old


def test_notes_under_another_name_count_if_they_name_the_archive(notes, tmp_path):
    notes().note_restore(RESTORE)
    notes().lock_path.with_suffix(".archive").rename(tmp_path / "SHIPPER-00000000.archive")
    assert notes().restore_note == RESTORE


def test_a_folder_remembers_the_mount_of_its_archive(notes, tmp_path, monkeypatch):
    disk = tmp_path / "disk"
    monkeypatch.setattr(folder_notes, "mount_above", lambda path: disk)
    notes().note_archive()
    notes(disk / "archive").note_archive()
    assert notes(disk / "archive").missing_mount() is None
    monkeypatch.setattr(folder_notes, "mount_above", lambda path: tmp_path)
    assert (notes(disk / "archive").missing_mount(), notes().missing_mount()) == (str(disk), None)

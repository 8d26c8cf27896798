"""A folder follows its archive to another place by itself, but leaves it for a spare one only after asking it."""

import re
import shlex
import shutil
from contextlib import closing
from datetime import timedelta
from functools import partial
from pathlib import Path
from threading import Event

import attrs
import pytest

from bankd import open_bank
from bankd.backup import Archive
from bankd.embedded import former_archive
from bankd.errors import ArchiveUnusable, BankReplaced, Unavailable
from bankd.shipper.folder_notes import FolderNotes
from bankd.storage.files import awaited_archive
from tests.bankctl.harness import bankctl
from tests.embedded.archive_changes import assert_pays, follow, move, start_server
from tests.embedded.helpers import config_of, free_address, not_waiting, start, waiting
from tests.shipper.harness import ends, pay, python
from tests.waiting import GIVE_UP_S

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def _shipped(folder, archive):
    with waiting(folder, archive) as bank:
        pay(bank)


def ship(folder, location, *flags):
    assert bankctl("--data", str(folder), "backup", "run", location, "--once", *flags).exit == 0


@pytest.fixture
def spare(folder, tmp_path):
    ship(folder, location := str(tmp_path / "spare"))
    return location


def assert_unread(folder, location):
    with pytest.raises(ArchiveUnusable, match="cannot be read"):
        waiting(folder, location)


def replace(archive, tmp_path):
    Archive(archive).restore(new := tmp_path / "new")
    with waiting(new, archive) as bank:
        pay(bank)
    return new


def unmark(folder):
    """Leave the notes of a folder that has never waited under 0.12.0."""
    for marker in [*folder.glob("SHIPPER-*.start"), *folder.glob("SHIPPER-*.wait")]:
        marker.unlink()


def prune_first_timeline(folder, location, bank):
    ship(folder, location, "--new-base")
    pay(bank)
    ship(folder, location)
    Archive(location).prune(keep=timedelta(microseconds=1))
    assert not list(Path(location).glob("timelines/000001/*/*"))


# Moves


@pytest.mark.parametrize("hangs", [False, True])
def test_move_needs_no_answer_from_the_former_place(folder, archive, spare, monkeypatch, hangs):
    def compare(*_):
        if hangs:
            may_end.wait()
        raise ArchiveUnusable("the bucket does not exist")

    def ask_briefly_if_it_hangs(question):
        is_hanging = hangs and getattr(question, "func", None) is compare
        monkeypatch.setattr(former_archive, "FORMER_S", 0.1 if is_hanging else GIVE_UP_S)
        return ask(question)

    moved, may_end, ask = move(archive), Event(), former_archive._ask
    monkeypatch.setattr(former_archive, "_compare", compare)
    monkeypatch.setattr(former_archive, "_ask", ask_briefly_if_it_hangs)
    try:
        assert_unread(folder, spare)
        assert_pays(folder, moved)
    finally:
        may_end.set()


def test_archive_moves_there_and_back(folder, archive):
    for name in "moved", "archive", "moved":
        assert_pays(folder, archive := move(archive, name))


def test_another_process_may_ship_to_the_moved_archive_first(folder, archive):
    ship(folder, moved := move(archive))
    assert_pays(folder, moved)


def test_move_is_known_if_the_position_has_the_time_of_a_process_that_lost_the_last_put(folder, archive):
    with closing(FolderNotes(archive, folder)) as notes:
        left_at = notes.position()
        notes.note_position(attrs.evolve(left_at, end=attrs.evolve(left_at.end, write_seen_ns=1)))
    assert_pays(folder, move(archive))


def test_spare_that_has_moved_is_still_a_spare(folder, archive, spare):
    shutil.rmtree(archive)
    assert_unread(folder, move(spare))


def test_spare_with_the_same_entries_in_its_last_object_is_no_move(folder, tmp_path):
    main, spare = str(tmp_path / "main"), str(tmp_path / "spare")
    with not_waiting(folder, main, shared=True) as bank:
        for _ in range(2):
            pay(bank)
            bank.backup.wait()
            ship(folder, spare, "--no-backup-wait")
    first, second = (FolderNotes(location, folder).position() for location in (main, spare))
    assert (first.timeline, first.last_object, first.end.index) == (1, second.last_object, second.end.index)
    shutil.rmtree(main)
    assert_unread(folder, spare)


def test_lost_archive_is_left_for_an_empty_place_as_the_first_error_says(folder, archive, tmp_path):
    shutil.rmtree(archive)
    with pytest.raises(ArchiveUnusable, match="begins no new one by itself") as raised:
        waiting(folder, empty := str(tmp_path / "empty"))
    assert follow(raised.value) == [0, 0]
    assert_pays(folder, empty)


# An archive that `backup keep` has left


def keep(folder, location):
    assert bankctl("--data", str(folder), "backup", "keep", location).exit == 0


def assert_left(folder, location, opener=waiting):
    with pytest.raises(ArchiveUnusable, match="`backup keep` has changed the archive") as raised:
        opener(folder, location).close()
    return raised.value


@pytest.mark.parametrize("shared", [False, True])
@pytest.mark.parametrize("opener", [waiting, not_waiting])
def test_job_with_the_former_archive_is_refused_until_a_keep_goes_back(folder, archive, spare, opener, shared):
    keep(folder, spare)
    assert_pays(folder, spare)
    before = ends(archive)
    error = assert_left(folder, archive, partial(opener, shared=shared))
    assert (ends(archive), awaited_archive.location_of(folder)) == (before, spare)
    assert_pays(folder, spare)
    assert follow(error) == [0]
    assert_pays(folder, archive)
    assert_left(folder, spare)


def test_former_archive_stays_left_while_the_new_one_is_lost(folder, archive, spare):
    keep(folder, spare)
    shutil.rmtree(spare)
    assert_left(folder, archive)


def test_former_archive_still_takes_a_second_copy(folder, archive, spare):
    keep(folder, spare)
    ship(folder, archive)
    assert_left(folder, archive)


def test_kept_move_is_rolled_back_by_moving_the_archive_back(folder, archive, spare):
    keep(folder, moved := move(archive))
    assert_pays(folder, moved)
    assert_left(folder, archive, not_waiting)
    assert not Path(archive).exists()
    assert_pays(folder, move(moved, Path(archive).name))
    for location in spare, archive:  # The folder has forgotten that it once left the archive.
        assert_pays(folder, location)


def test_original_of_a_kept_copy_is_no_move(folder, archive, tmp_path):
    keep(folder, mirror := str(shutil.copytree(archive, tmp_path / "mirror")))
    shutil.copytree(mirror, archive, dirs_exist_ok=True)
    assert_left(folder, archive)


def test_change_without_a_keep_is_rolled_back_without_one(folder, archive, spare):
    for location in spare, archive:
        assert_pays(folder, location)


def test_unmarked_folder_leaves_its_other_archives_by_a_keep(folder, archive, spare):
    unmark(folder)
    keep(folder, spare)
    assert_left(folder, archive)
    assert_pays(folder, spare)


# A folder of 0.12.0 that does not say which archive is its main one


def test_unmarked_folder_asks_its_other_archives(folder, archive, spare, tmp_path):
    unmark(folder)
    replace(archive, tmp_path)
    with pytest.raises(BankReplaced, match=f"backup keep {archive}`"):
        waiting(folder, spare)


def test_unmarked_folder_that_is_the_bank_opens(folder, archive, spare):
    unmark(folder)
    assert_pays(folder, archive)


def test_unmarked_folder_needs_no_single_copy_that_is_deleted(folder, archive, spare):
    unmark(folder)
    shutil.rmtree(spare)
    start_server(folder, archive)
    assert_pays(folder, archive)


@pytest.mark.parametrize("cause", ["nothing is mounted", "cannot be read"])
def test_unmarked_folder_needs_a_single_copy_that_is_only_out_of_reach(folder, archive, spare, monkeypatch, cause):
    unmark(folder)
    if cause == "cannot be read":
        Path(spare, "BANK").write_bytes(b"damaged")
    else:
        shutil.rmtree(spare)
        monkeypatch.setattr(FolderNotes, "missing_mount", lambda notes: spare if notes._location == spare else None)
    with pytest.raises(ArchiveUnusable):
        start_server(folder, archive)
    with pytest.raises(ArchiveUnusable, match=cause):
        waiting(folder, archive)


def test_unmarked_folder_still_asks_a_single_copy(folder, archive, spare, tmp_path):
    unmark(folder)
    replace(spare, tmp_path)
    with pytest.raises(BankReplaced, match=f"backup keep {spare}`"):
        waiting(folder, archive)


def test_unmarked_folder_leaves_a_lost_archive_as_the_error_says(folder, archive, spare):
    unmark(folder)
    shutil.rmtree(archive)
    with pytest.raises(ArchiveUnusable, match="cannot be read") as raised:
        waiting(folder, spare)
    assert follow(raised.value) == [0, 0]
    assert_pays(folder, spare)


def test_unmarked_folder_that_two_archives_refuse_is_kept_as_the_error_says(folder, archive, spare, tmp_path):
    unmark(folder)
    ship(replace(archive, tmp_path), spare)
    with pytest.raises(BankReplaced) as raised:
        not_waiting(folder, archive)  # An opening that waits would fetch the restored bank.
    [command] = re.findall("`bankctl (.*?)`", str(raised.value))
    kept = bankctl(*shlex.split(command))
    assert (kept.exit, f"{spare} is not asked, so make sure" in kept.err) == (0, True)
    assert_pays(folder, archive)


@pytest.mark.parametrize("is_pruned", [False, True])
def test_unmarked_folder_opens_after_an_earlier_move(folder, archive, is_pruned):
    with waiting(folder, moved := move(archive), shared=True) as bank:
        pay(bank)
        if is_pruned:
            prune_first_timeline(folder, moved, bank)
    unmark(folder)
    assert_pays(folder, moved)


def test_pruned_spare_is_no_move(folder, archive, tmp_path):
    with waiting(folder, archive, shared=True) as bank:
        ship(folder, spare := str(tmp_path / "spare"))
        prune_first_timeline(folder, spare, bank)
        pay(bank)
    assert FolderNotes(archive, folder).position().timeline == 1
    shutil.rmtree(archive)
    assert_unread(folder, spare)


def test_spare_that_is_pruned_past_the_last_note_of_the_main_archive_is_no_move(folder, archive, tmp_path):
    """The notes of a served folder stay behind, because its shippers reach it over the network."""
    with waiting(folder, archive, shared=True) as bank:
        ship(folder, spare := str(tmp_path / "spare"))
        pay(bank)
        left_at = FolderNotes(archive, folder).position()
        pay(bank)
        prune_first_timeline(folder, spare, bank)
    with closing(FolderNotes(archive, folder)) as notes:
        notes.note_position(left_at)
    shutil.rmtree(archive)
    assert_unread(folder, spare)


# The note of a refusal


def test_folder_that_its_former_archive_has_refused_takes_no_writes(folder, archive, spare, tmp_path):
    mirror = str(shutil.copytree(archive, tmp_path / "mirror"))
    replace(archive, tmp_path)
    with open_bank(folder, shared=True, backup_wait=False) as running:
        with pytest.raises(BankReplaced):
            waiting(folder, spare, shared=True)
        with pytest.raises(Unavailable, match="has been replaced"):
            pay(running)
    shutil.rmtree(archive)
    with pytest.raises(BankReplaced):
        waiting(folder, mirror)


def test_opening_with_a_spare_does_not_stop_a_bank_that_runs_beside_a_drill(folder, archive, spare, tmp_path):
    with not_waiting(folder, archive, shared=True) as running:
        Archive(archive).restore(drill := tmp_path / "drill")
        not_waiting(drill, archive).close()
        with pytest.raises(BankReplaced):
            not_waiting(folder, spare, shared=True)
        pay(running)


def test_folder_does_not_change_to_a_spare_while_another_instance_owns_its_archive(folder, archive, spare, tmp_path):
    with waiting(tmp_path / "new", archive) as new:
        with pytest.raises(BankReplaced, match="stop that instance"):
            waiting(folder, spare).close()
        assert "BANK_REPLACED" in bankctl("--data", str(folder), "backup", "keep", spare).err
        assert new.get_balance("bob").balance == 1
    assert_pays(folder, spare)


# bankd serve


@pytest.mark.parametrize("is_replaced", [False, True])
def test_server_changes_to_a_spare_only_as_the_error_says(folder, archive, spare, tmp_path, is_replaced):
    start_server(folder, archive)
    if is_replaced:
        replace(archive, tmp_path)
    with pytest.raises(ArchiveUnusable, match=r"cluster\.backed_up names") as raised:
        start_server(folder, spare)
    assert (follow(raised.value) == [0, 0]) != is_replaced
    assert awaited_archive.location_of(folder) == (archive if is_replaced else spare)
    start_server(folder, archive if is_replaced else spare)


def test_server_takes_no_copy_for_a_move_while_the_archive_is_there(folder, archive, tmp_path):
    with pytest.raises(ArchiveUnusable):
        start_server(folder, shutil.copytree(archive, tmp_path / "mirror"))


def test_server_must_name_its_archive_as_the_folder_does(folder, archive, tmp_path):
    """A shipper is known by that name, so with a link the server would start, and take no payments."""
    (link := tmp_path / "link").symlink_to(archive)
    with pytest.raises(ArchiveUnusable, match=f"was backed up to {archive}"):
        start_server(folder, str(link))
    start_server(folder, archive)


def test_server_follows_a_move_and_then_starts_without_the_store(folder, archive, spare):
    start_server(folder, moved := move(archive))
    move(moved, "away")
    start_server(folder, moved)
    with pytest.raises(ArchiveUnusable, match=f"was backed up to {moved}"):
        start_server(folder, spare)


@pytest.mark.processes
def test_real_server_is_refused_with_a_spare(folder, spare, tmp_path):
    words = "-m", "bankd", "serve", folder, "--set", f"cluster.backed_up={spare}"
    with python(tmp_path / "serve.log", *words, "--set", f"listen.address={free_address()}") as server:
        assert server.popen.wait(GIVE_UP_S) != 0
    assert "error: ARCHIVE_UNUSABLE: cluster.backed_up names" in (tmp_path / "serve.log").read_text()


def test_node_with_peers_may_name_any_archive(folder, spare, tmp_path):
    """The first node of a bank that has grown still has the notes of its folder."""
    (node := tmp_path / "n1").mkdir()
    peers = "cluster.bootstrap=n1=127.0.0.1:7401,n2=127.0.0.1:7411,n3=127.0.0.1:7421"
    start(config_of(node, peers))
    for note in folder.glob("SHIPPER-*"):
        shutil.copy(note, node)
    start_server(node, spare, peers)

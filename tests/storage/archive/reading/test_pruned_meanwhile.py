"""A restore tells a prune that runs beside it from damage."""

import shutil
from itertools import count
from pathlib import Path

import pytest

from bankd.base.text.times import rfc3339
from bankd.errors import Exit
from bankd.storage.archive import objects
from bankd.storage.archive.replay import Replay
from tests.storage.archive.reading.archives import in_both_stores, index_in
from tests.storage.archive.reading.banks import go_on_in_a_second_timeline, shipped_bank

pytestmark = pytest.mark.slow

PRUNED = "error: MOMENT_NOT_FOUND: a prune has just deleted that moment of timeline 1"


def prune(archive):
    assert archive.run("prune --keep 1m").exit is Exit.OK


def restore_while(archive, flags, action, *, before="run"):
    """Restore, call `action` once before this method of the replay, and return the error."""
    with pytest.MonkeyPatch.context() as patch:

        def interrupted(*arguments):
            patch.undo()
            action()
            return getattr(Replay, before)(*arguments)

        patch.setattr(Replay, before, interrupted)
        ran = archive.restore(f"then {flags}")
    assert not Path("then").exists()
    return ran.err


@in_both_stores
@pytest.mark.parametrize("before", ["__init__", "run"])
def test_a_moment_that_a_prune_takes_away_is_not_found(archive, moments, before):
    flags = f"--until {rfc3339(moments[3].time_ns)}"
    assert restore_while(archive, flags, lambda: prune(archive), before=before).startswith(PRUNED)


def test_the_last_moment_can_be_restored_again_after_a_new_base_and_a_prune(archive, old_bank):
    def go_on():
        with shipped_bank(old_bank, archive, minute=60) as shipped:
            for number in range(4):
                shipped.pay(f"meanwhile-{number}")
                shipped.ship(base=True)
        prune(archive)

    assert restore_while(archive, "", go_on).startswith(PRUNED)
    assert archive.restore("then").exit is Exit.OK


@pytest.mark.faults
@in_both_stores
@pytest.mark.parametrize("asked", ["index", "time", "time of a whole timeline", "whole timeline"])
def test_a_prune_may_run_before_any_request_of_a_restore(archive, moments, asked, monkeypatch):
    moment = moments[-1] if asked == "whole timeline" else moments[3]
    by_time = f"--until {rfc3339(moment.time_ns)}"
    flags = {"index": f"--index {moment.log_index}", "whole timeline": "--timeline 1"}.get(asked, by_time)
    if "whole" in asked:
        go_on_in_a_second_timeline(archive)
    names = [objects.current_name(1), *archive.bases(), *archive.log()]
    saved = {name: archive.store.get(name) for name in names}
    prune(archive)
    doomed = [name for name in names if archive.store.get(name) is None]
    monkeypatch.setattr("bankd.storage.archive.fetching.REQUESTS_AT_ONCE", 1)
    outcomes = set()
    for number in count():
        for name in doomed:
            archive.store.create(name, saved[name])
        with pytest.MonkeyPatch.context() as patch:
            requests = delete_before_request(patch, archive, number, doomed)
            ran = archive.run(f"extract {number}.snap -o json {flags}")
        assert ran.exit is Exit.NOT_FOUND or ran.json["digest"] == moment.digest, ran.err
        outcomes.add("pruned" if "a prune has" in ran.err else ran.exit)
        if next(requests) <= number:
            break
    assert outcomes == {Exit.NOT_FOUND, "pruned", Exit.OK}


def delete_before_request(patch, archive, number, names):
    """Delete objects before the reading request with this number. Return the counter of the requests."""
    requests = count()

    def watched(request):
        def call(*arguments):
            for name in names if next(requests) == number else ():
                archive.store.delete(name)
            return request(*arguments)

        return call

    for method in ("get", "get_end", "listing"):
        patch.setattr(type(archive.store), method, watched(getattr(type(archive.store), method)))
    return requests


@in_both_stores
@pytest.mark.parametrize("how", ["missing", "changed"])
def test_damage_that_no_prune_explains_is_damage_also_beside_a_prune(archive, how):
    name = archive.log()[-2]

    def prune_and_spoil():
        prune(archive)
        archive.spoil(name, how)

    error = restore_while(archive, "", prune_and_spoil)
    assert (error.startswith("error: ARCHIVE_DAMAGED: "), str(index_in(name)) in error) == (True, True)


@pytest.mark.parametrize("lost", ["timelines/000001/base", "timelines", "files"])
def test_a_folder_that_is_lost_during_a_restore_is_damage(archive, lost):
    error = restore_while(archive, "", lambda: shutil.rmtree(archive.store.root / lost), before="__init__")
    assert error.startswith("error: ARCHIVE_DAMAGED: ")

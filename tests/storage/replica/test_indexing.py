"""The id index finds every id of the history files, through merges, starts, damage and a full disk."""

import random
from array import array
from contextlib import closing

import attrs
import numpy as np
import pytest

from bankd.core.ledger.state.blocks import EntryRows, TransferRows
from bankd.errors import DiskFull
from bankd.storage.history import id_segment
from bankd.storage.history.format import file_name
from bankd.storage.history.id_filter import BLOCK_BYTES, Filter, encode_shard, possible_matches
from bankd.storage.history.id_index import Found, filter_bits
from bankd.storage.history.id_segment import SegmentUnusable
from bankd.storage.history.store import HistoryStore
from bankd.storage.replica import indexing
from bankd.storage.replica.indexing import Indexer
from bankd.storage.replica.jobs import long_pause, next_step, run_steps
from bankd.types import Reason
from tests.storage.crashes import every_interruption
from tests.storage.histories import flips, new_disk
from tests.storage.history.samples import HIST, OK, UUID7, uuid_of, write

pytestmark = pytest.mark.slow

ROWS = 40


@pytest.fixture(autouse=True)
def small(monkeypatch):
    """A few files fill several buckets and shards."""
    monkeypatch.setattr(id_segment, "BUCKET_RECORDS_MIN", 8)
    monkeypatch.setattr(id_segment, "SHARD_BUCKETS", 2)


@attrs.define(eq=False, slots=False)
class History:
    """History files on a simulated disk, and the index of a node that has written them."""

    disk: object = attrs.field(factory=new_disk)
    files: list = attrs.field(factory=list)
    ids: list = attrs.field(factory=list)  # by row

    def __attrs_post_init__(self):
        self.store = HistoryStore(self.disk, HIST)
        self.indexer = Indexer(self.store)

    def write(self, ids=(), amounts=None, refused=(), **optional):
        """Add a file that begins with these ids."""
        first, draw = len(self.ids), random.Random(len(self.ids))
        ids = [*ids, *[uuid_of(draw) for _ in range(ROWS - len(ids))]]
        ones, twos = array("I", [1] * ROWS), array("I", [2] * ROWS)
        statuses = bytes([Reason.HOLD_NOT_OPEN.number if row in refused else OK for row in range(ROWS)])
        rows = TransferRows(ids, ones, twos, array("q", amounts or [1] * ROWS), statuses, array("q"), [], optional)
        entries = EntryRows(*[array("Q", [first])] * 3)
        self.files.append(write(self.store, [(entries, rows)], len(self.files), first, opening=2**62))
        self.ids += ids

    def grow(self, files=1, **content):
        """Write, index and merge, as snapshots do."""
        for _ in range(files):
            self.write(**content)
            spilled = self.add()
            self.compact()
        return spilled.ids

    def add(self, files=None):
        return run_steps(self.indexer.add(self.files[:files]))

    def compact(self):
        run_steps(self.indexer.compact(self.files))

    def restarted(self):
        return History(self.disk, self.files, self.ids)

    def segments(self):
        """The first and the last file of each segment on the disk."""
        return [(int(name[:10]), int(name[11:21])) for name in self.store.segment_names()]

    def require_all_found(self, index):
        assert list(index.in_doubt(self.ids)) == self.ids
        assert all(index.in_doubt([id_]) for id_ in self.ids)
        assert [found.rows for found in index.find(self.ids, len(self.ids))] == [[row] for row in range(len(self.ids))]


def test_segments_merge_as_a_binary_counter_carries_and_every_id_stays_found():  # K3
    history, seen = History(), []
    for _ in range(7):
        history.require_all_found(history.grow())
        seen.append([last - first + 1 for first, last in history.segments()])
    assert seen == [[1], [2], [2, 1], [4], [4, 1], [4, 2], [4, 2, 1]]


@pytest.fixture
def merging_long(monkeypatch):
    """A history whose first 8 files have just begun to be merged, two for each new one."""
    monkeypatch.setattr(indexing, "LONG_MERGE_FILES_MIN", 8)
    monkeypatch.setattr(indexing, "SHARE_FILES_MIN", 2)
    history = History()
    history.grow(8)
    assert history.segments() == [(0, 3), (4, 7)]
    return history


def drafts(history):
    return [name for name in history.disk.listdir(HIST) if not name.endswith((".rows", ".ids"))]


def test_a_long_merge_is_spread_over_the_next_files_while_short_ones_go_on(merging_long):  # K3
    history, seen = merging_long, []
    for _ in range(3):
        history.require_all_found(history.grow())
        seen.append([last - first + 1 for first, last in history.segments()])
    assert seen == [[4, 4, 1], [4, 4, 2], [8, 2, 1]]
    assert drafts(history) == []


@pytest.mark.seeds
def test_the_share_of_long_merges_grows_with_the_history(monkeypatch):
    monkeypatch.setattr(indexing, "LONG_MERGE_FILES_MIN", 2)
    history = History()
    for _ in range(160):
        history.grow()
    assert history.segments()[0] == (0, 127)


def test_only_merges_that_nothing_waits_for_pause():
    def pauses(work):
        return sum([step is long_pause or (step or int)() or 0 for step in work])

    history = History()
    history.grow()
    history.write()
    assert pauses(history.indexer.add(history.files)) == 0
    assert pauses(history.indexer.compact(history.files)) > 1
    history.store.delete_segments(history.store.segment_names())
    assert pauses(history.restarted().indexer.add(history.files)) == 0


def test_a_long_merge_ends_without_new_files_and_keeps_up_with_many_at_once(merging_long):
    history = merging_long
    for _ in range(3):
        history.compact()
    assert history.segments() == [(0, 7)]
    for _ in range(8):
        history.write()
    history.add()
    history.compact()
    assert history.segments() == [(0, 15)]


def test_a_long_merge_begins_again_after_a_start(merging_long):
    again = merging_long.restarted()
    index = again.add().ids
    while run_steps(again.indexer.compact(again.files)):
        again.require_all_found(index)
    assert (again.segments(), drafts(again)) == ([(0, 7)], [])


@pytest.mark.parametrize("finder", ["look-up", "merge"])
def test_a_long_merge_begins_again_when_one_of_its_segments_is_lost(merging_long, finder):
    history = merging_long
    index = history.add().ids
    history.store.delete_segments(history.store.segment_names()[:1])
    with pytest.raises(SegmentUnusable):
        history.compact() if finder == "merge" else index.find(history.ids, len(history.ids))
    while run_steps(history.indexer.compact(history.files)):
        history.require_all_found(index)
    assert (history.segments(), drafts(history)) == ([(0, 7)], [])


def test_a_long_merge_that_finds_no_room_leaves_nothing_and_is_tried_again(merging_long, monkeypatch):
    history = merging_long

    def no_room(*_):
        raise DiskFull("no room")

    with monkeypatch.context() as patch:
        patch.setattr("bankd.storage.files.pending_file.require_room", no_room)
        history.compact()
    assert drafts(history) == []
    history.require_all_found(history.grow(4))
    assert history.segments() == [(0, 7), (8, 11)]


def test_new_ids_are_seldom_in_doubt_and_never_found():
    index = History().grow(7)
    new = [*[f"new {number}" for number in range(2000)], "\ud800"]
    assert len(index.in_doubt(new)) < 10
    assert list(index.in_doubt(new)) == [id_ for id_ in new if index.in_doubt([id_])]
    assert not any(found.rows for found in index.find(new, 7 * ROWS))


def test_all_buckets_of_a_look_up_are_asked_for_before_the_first_is_read(monkeypatch):
    history = History()
    index, calls = history.grow(3), []
    with closing(history.store.open_segment(history.store.segment_names()[0])) as opened:
        file, pread = type(opened), type(opened).pread
    monkeypatch.setattr(file, "read_ahead", lambda _, *where: calls.append(("ahead", where)))
    monkeypatch.setattr(file, "pread", lambda own, *where: calls.append(("read", where)) or pread(own, *where))
    index.find([history.ids[0], history.ids[1], history.ids[-1]], 3 * ROWS)
    assert calls == [(kind, where) for kind in ("ahead", "read") for _, where in calls[:3]]


def test_rows_that_a_ledger_still_has_in_memory_are_not_found():
    history = History()
    index = history.grow(2)
    assert [found.rows for found in index.find(history.ids[ROWS - 1 : ROWS + 1], ROWS)] == [[ROWS - 1], []]


def test_a_uuid7_that_is_greater_than_all_recorded_ones_needs_no_filter():
    history = History()
    history.grow(2, ids=["x"])
    greatest = max(id_ for id_ in history.ids if id_[14:15] == "7")
    index = history.grow(ids=[UUID7])
    for segment in index.segments:
        segment.filter = None
    greater = "fffffff0" + UUID7[8:]
    assert list(index.in_doubt([greater])) == []
    assert list(index.in_doubt([greater, greatest, UUID7])) == [greatest, UUID7]
    assert "y" in index.in_doubt([greater, "y"])


def test_recorded_ids_are_found_next_to_one_that_only_looks_like_a_uuid():  # K3
    """Ids that count as new are paid again."""
    history = History()
    history.require_all_found(history.grow(ids=[UUID7, "é" + UUID7[1:], "é" + UUID7[1:-1] + "8"]))


def test_reversals_are_listed_under_their_original_in_all_later_segments():  # K20
    history, original, most = History(), "fffffff0" + UUID7[8:], 2**60
    history.grow(ids=[original, "other"])
    history.grow(reverses={3: original, 4: "other"}, amounts=[most] + [7] * (ROWS - 1))
    index = history.grow(reverses={0: original}, amounts=[most // 2] + [7] * (ROWS - 1))
    [found] = index.find([original], 3 * ROWS)
    assert (found.rows, found.reversals) == ([0], {ROWS + 3: 7, 2 * ROWS: most // 2})
    assert [found.reversals for found in index.find([original, "other"], 2 * ROWS)] == [{ROWS + 3: 7}, {ROWS + 4: 7}]


@pytest.mark.parametrize("hold", ["stay", "fffffff0" + UUID7[8:]], ids=["a text", "the greatest UUIDv7"])
def test_the_rows_that_changed_a_hold_are_listed_under_its_id_in_all_later_segments(hold):  # K41
    history = History()
    history.grow(ids=[hold, "other"], hold={5: hold})
    history.grow(hold={3: hold, 4: "other", 6: hold}, refused=[6], reverses={7: "other"})
    index = history.grow(ids=[""], hold={0: hold})
    assert index.find([hold, "other"], 3 * ROWS) == [
        Found([0], {}, [5, ROWS + 3, 2 * ROWS]),
        Found([1], {ROWS + 7: 1}, [ROWS + 4]),
    ]
    assert index.find([hold], 2 * ROWS) == [Found([0], {}, [5, ROWS + 3])]


def test_rows_without_an_id_are_found_only_by_their_hold_even_if_a_file_has_no_others():
    history = History()
    history.grow()
    holds = list(history.ids)
    index = history.grow(ids=[""] * ROWS, hold=dict(enumerate(holds)))
    index = history.grow(ids=["", "after", ""], hold={0: "x", 2: "y"})
    assert index.find(holds, 3 * ROWS) == [Found([row], {}, [ROWS + row]) for row in range(ROWS)]
    assert index.find(["", "after"], 3 * ROWS) == [Found(), Found([2 * ROWS + 1])]
    assert list(index.rows_with_equal_hashes()) == []


def test_a_start_reads_no_history_file_and_writes_nothing():
    history = History()
    history.grow(5)
    for path in history.disk.copy():
        if path.suffix == ".rows":
            history.disk.unlink(path)
    before = history.disk.copy()
    history.require_all_found(history.restarted().add().ids)
    assert history.disk.copy() == before


def test_a_start_from_an_older_snapshot_uses_a_segment_that_has_more_files():
    history = History()
    history.grow(4)
    before, again = history.disk.copy(), history.restarted()
    assert again.add(3).rows == 3 * ROWS
    history.require_all_found(again.add().ids)
    assert history.disk.copy() == before


def test_a_segment_with_more_files_is_not_used_without_these():
    """As after the restore of an older snapshot. Once it is damaged, it could not be made again."""
    history = History()
    history.grow(4)
    history.disk.unlink(HIST / file_name(history.files[3]))
    assert history.restarted().add(3).ids.files == tuple(history.files[:3])


def test_a_merge_does_not_begin_if_it_would_leave_too_little_room_for_writes(monkeypatch):  # K13
    history = History()
    history.grow()
    history.write()
    history.add()
    history.store._reserve_bytes = 10_000
    monkeypatch.setattr(history.disk, "free_bytes", lambda _path: 20_100)
    history.compact()
    assert history.segments() == [(0, 0), (1, 1)]


def test_an_index_that_is_made_at_once_is_merged_before_its_filters_take_memory():
    history = History()
    for _ in range(7):
        history.write()
    index = history.add().ids
    assert [len(segment.contents.files) for segment in index.segments] == [4, 2, 1]
    history.require_all_found(index)


def test_segments_of_other_history_files_are_not_used():  # K3
    """All ids of the right files would count as new."""
    history = History()
    history.grow(2)
    old_index, old_ids = history.grow(ids=["wrong"]), [*history.ids]
    del history.files[2:], history.ids[2 * ROWS :]
    history.write(["right"])
    history.require_all_found(history.restarted().add().ids)
    history.require_all_found(history.add().ids)
    assert list(old_index.in_doubt(old_ids)) == old_ids, "the ledger of the other state keeps what it had"


@pytest.mark.seeds
def test_no_flipped_bit_in_a_segment_makes_a_recorded_id_count_as_new(monkeypatch):  # K3
    monkeypatch.setattr(id_segment, "BUCKET_RECORDS_MIN", 20)
    history = History()
    history.grow()
    [path] = [path for path in history.disk.copy() if path.suffix == ".ids"]
    sound, found_late = history.disk.copy(), 0
    for flipped in [*flips(sound[path])][::13]:
        history.disk.restore(sound | {path: flipped})
        again = history.restarted()
        index = again.add().ids
        try:
            history.require_all_found(index)
        except SegmentUnusable:
            found_late += 1
            again.compact()
            history.require_all_found(index)
        assert history.disk.copy() == sound
    assert found_late


@pytest.mark.parametrize("finder", ["check", "merge"])
def test_damage_in_a_large_segment_is_found_without_a_look_up_and_repaired(finder):
    history = History()
    index = history.grow(3)
    history.disk._names[HIST / history.store.segment_names()[0]].flip(100)
    history.write()
    history.add()
    with pytest.raises(SegmentUnusable, match=r"0000000000-0000000001\.rows\.ids: a wrong checksum"):
        history.compact() if finder == "merge" else [history.indexer.check(file) for file in history.files]
    history.compact()
    assert history.segments() == [(0, 3)]
    history.require_all_found(index)


def test_an_index_that_is_deleted_under_a_node_is_made_again():
    history = History()
    index = history.grow(3)
    history.store.delete_segments(history.store.segment_names())
    for _ in index.segments:
        with pytest.raises(SegmentUnusable):
            index.find(history.ids, 3 * ROWS)
        history.compact()
    history.require_all_found(index)


def test_without_room_the_index_is_in_memory_until_there_is_some(monkeypatch):
    history = History()
    for _ in range(4):
        history.write()

    def no_room(*_):
        raise DiskFull("no room")

    with monkeypatch.context() as patch:
        patch.setattr("bankd.storage.files.pending_file.require_room", no_room)
        index = history.add().ids
        history.compact()
    history.require_all_found(index)
    assert [name for name in history.disk.listdir(HIST) if not name.endswith(".rows")] == []
    history.compact()
    assert history.segments() == [(0, 3)]


@pytest.mark.seeds
@pytest.mark.parametrize("seed", range(5))
def test_files_are_added_twice_at_once_and_during_a_merge(seed):
    """A snapshot is taken and another one received, while ids are looked up."""
    history, draw = History(), random.Random(seed)
    index = history.grow(3)
    history.write()
    history.add()
    known = [*history.ids]
    for _ in range(4):
        history.write()
    indexer = history.indexer
    works = [indexer.compact(history.files[:4]), indexer.add(history.files[:6]), indexer.add(history.files)]
    while works:
        work = draw.choice(works)
        try:
            (next_step(work) or int)()
        except StopIteration:
            works.remove(work)
        assert all(found.rows for found in index.find(known, len(known)))
    history.require_all_found(index)
    history.compact()
    assert history.segments() == [(0, 7)]


def test_a_crash_at_any_point_of_a_merge_leaves_an_index_that_needs_no_history_file():  # D12
    history = History()
    history.grow(1)
    history.write()
    history.add()
    written = {path: data for path, data in history.disk.copy().items() if path.suffix == ".ids"}

    def begin(seed):
        disk = new_disk(seed)
        disk.restore(written)
        return disk

    def merge(disk):
        node = History(disk, history.files)
        node.add()
        node.compact()

    found = set()
    for stopped in every_interruption(begin, merge):
        disk = stopped(1)
        disk.lose_power()
        again = History(disk, history.files)
        index = again.add().ids
        history.require_all_found(index)
        found.add(len(index.segments))
    assert found == {1, 2}


@pytest.mark.parametrize(("bits", "named_max"), [(8, 330), (13, 40), (24, 4)])
def test_a_filter_names_each_hash_that_was_added_and_as_few_others_as_its_table_says(bits, named_max):
    draw = np.random.default_rng(3)
    added, others = (draw.integers(0, 2**64, 10_000, dtype=np.uint64) for _ in range(2))
    blocks = len(added) * bits // (8 * BLOCK_BYTES * 4) * 4
    shards = [encode_shard(added[added >> np.uint64(62) == shard], shard, 4, blocks) for shard in range(4)]
    filter_ = Filter(blocks)
    filter_.data[:] = b"".join(shards)
    assert possible_matches([filter_], added) == [[*range(len(added))]]
    [named] = possible_matches([filter_], others)
    assert len(named) <= named_max
    assert named == [place for place in range(len(others)) if possible_matches([filter_], others[place : place + 1])[0]]


def test_filters_of_a_hundred_million_ids_stay_below_182_mb():  # B1
    @attrs.frozen
    class File:
        number: int

    for count in range(1, 383):
        first = bits = 0
        for size in (1 << power for power in range(8, -1, -1) if count & 1 << power):
            bits += size * 262_144 * filter_bits([File(number) for number in range(first, first + size)])
            first += size
        assert bits / 8 < 182e6

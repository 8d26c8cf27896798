"""Receiving a snapshot in pieces, which may be repeated, misplaced, damaged or interrupted."""

import attrs
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from bankd.errors import DiskFull
from bankd.storage.files.damage import SnapshotDamaged
from tests.storage.histories import new_disk
from tests.storage.snapshots.samples import (
    SNAP,
    content_of,
    disk_with,
    indexes,
    name_of,
    names,
    newest_index,
    open_store,
    read_file,
    save,
)


class Sent:
    """A snapshot on the leader, and its bytes."""

    def __init__(self, index=9):
        disk = new_disk()
        store = open_store(disk)
        self.ref = save(store, index)
        self.reader = store.open_snapshot(self.ref)
        self.data = self.reader.pread(self.ref.size_bytes, 0)


def transfer(sent, incoming, *, piece_bytes=100):
    """Send what is missing, as the receiver asks for it."""
    while not incoming.is_complete:
        at = incoming.received_bytes
        assert incoming.write(sent.reader.pread(piece_bytes, at), at) > at


def install(incoming):
    for _ in incoming.chunks():
        pass
    incoming.seal()


def test_verifying_takes_one_step_for_each_chunk():  # P05
    sent = Sent()
    incoming = open_store(new_disk()).receive(sent.ref)
    transfer(sent, incoming)
    assert len(list(incoming.chunks())) == len(content_of(9))


@pytest.mark.slow
@settings(deadline=None, max_examples=60)
@given(cuts=st.lists(st.tuples(st.integers(0, 800), st.integers(0, 300)), max_size=30))
def test_pieces_in_any_order_end_in_the_sent_snapshot(cuts):
    sent, disk = Sent(), new_disk()
    incoming = open_store(disk).receive(sent.ref)
    for start, size in cuts:
        offset = min(start, len(sent.data))
        before, piece = incoming.received_bytes, sent.data[offset : offset + size]
        received = incoming.write(piece, offset)
        assert received == (max(before, offset + len(piece)) if offset <= before else before)
    transfer(sent, incoming)
    install(incoming)
    assert disk.copy()[SNAP / name_of(9)] == sent.data


def test_transfer_continues_when_another_leader_has_the_same_snapshot():
    first, second, store = Sent(), Sent(), open_store(new_disk())
    store.receive(first.ref).write(first.data[:300], 0)
    incoming = store.receive(second.ref)
    assert incoming.received_bytes == 300
    transfer(second, incoming)
    install(incoming)


OTHERS = [
    lambda ref: attrs.evolve(ref, content_id=b"other content id"),
    lambda ref: attrs.evolve(ref, index=(ref.index + 1)),
    lambda ref: attrs.evolve(ref, term=(ref.term + 1)),
    lambda ref: attrs.evolve(ref, size_bytes=ref.size_bytes + 1),
]


@pytest.mark.parametrize("other", OTHERS)
def test_transfer_of_another_snapshot_starts_at_0(other):
    sent, disk = Sent(), new_disk()
    store = open_store(disk)
    store.receive(sent.ref).write(sent.data[:300], 0)
    incoming = store.receive(other(sent.ref))
    assert incoming.received_bytes == 0
    assert disk.copy() == {SNAP / "receiving.tmp": b""}


def test_restarted_receiver_begins_at_0():
    """What an earlier process wrote may never have reached the disk, though it reads well (ATC'20)."""
    sent, disk = Sent(), new_disk()
    open_store(disk).receive(sent.ref).write(sent.data[:300], 0)
    disk.end_process()
    assert open_store(disk).receive(sent.ref).received_bytes == 0


def test_own_snapshot_is_written_while_another_one_is_received():
    sent, disk = Sent(12), disk_with(5)
    store = open_store(disk)
    incoming = store.receive(sent.ref)
    incoming.write(sent.data[:300], 0)
    save(store, 9)
    transfer(sent, incoming)
    install(incoming)
    assert indexes(store) == [12, 9]
    assert read_file(disk, SNAP / name_of(12)) == content_of(12)


def test_damaged_transfer_never_becomes_a_snapshot():
    sent, disk = Sent(), disk_with(5)
    store = open_store(disk)
    for at in range(0, len(sent.data), 5):
        incoming = store.receive(sent.ref)
        damaged = bytearray(sent.data)
        damaged[at] ^= 1
        incoming.write(bytes(damaged), 0)
        with pytest.raises(SnapshotDamaged):
            install(incoming)
        with pytest.raises(AssertionError, match="before it was verified"):
            incoming.seal()
        incoming.abandon()
        assert names(disk) == [name_of(5)]
    install_whole(store, sent)


def install_whole(store, sent):
    incoming = store.receive(sent.ref)
    transfer(sent, incoming)
    install(incoming)
    assert newest_index(store) == sent.ref.index


def test_sound_snapshot_that_is_not_the_announced_one_is_refused():
    sent, other = Sent(9), Sent(8)
    assert sent.ref.size_bytes == other.ref.size_bytes
    for announced in (sent.ref, attrs.evolve(other.ref, content_id=sent.ref.content_id)):
        incoming = open_store(new_disk()).receive(announced)
        incoming.write(other.data, 0)
        with pytest.raises(SnapshotDamaged, match=r"expected SnapshotRef\("):
            install(incoming)


def test_more_than_announced_is_refused_before_it_is_written():
    sent, disk = Sent(), new_disk()
    incoming = open_store(disk).receive(attrs.evolve(sent.ref, size_bytes=100))
    with pytest.raises(SnapshotDamaged, match="at byte 100: expected the end of the snapshot, not 101 bytes"):
        incoming.write(sent.data[:101], 0)
    assert disk.copy() == {SNAP / "receiving.tmp": b""}


def test_full_disk_costs_the_transfer_and_nothing_else():
    sent, disk = Sent(), disk_with(5)
    store = open_store(disk)
    incoming = store.receive(sent.ref)
    incoming.write(sent.data[:300], 0)
    disk.full = True
    with pytest.raises(DiskFull):
        incoming.write(sent.data[300:], 300)
    incoming.abandon()
    disk.full = False
    assert names(disk) == [name_of(5)]
    install_whole(store, sent)

"""History files: every transfer reads back as it was recorded, by row and by account. Their bytes never change."""

import random
from array import array
from contextlib import suppress

import attrs
import numpy as np
import pytest

from bankd.core.ledger.commands import TransferRecord
from bankd.core.ledger.spilled import RecordedRequest, RowKind, SpilledTransfer
from bankd.core.ledger.state.blocks import ROWS_MAX, EntryRows, RequestRows, TransferRows
from bankd.errors import DiskFailed, DiskFull
from bankd.storage.files.damage import SnapshotDamaged
from bankd.storage.files.disk import BytesFile
from bankd.storage.history.account_table import encode_array
from bankd.storage.history.columns import ColumnReader, encode_ids, encode_numbers, encode_texts
from bankd.storage.history.format import file_name
from bankd.storage.history.reader import HistoryReader, HistoryUnreadable
from bankd.storage.history.store import HistoryStore
from bankd.storage.history.writer import HistoryWriter
from tests.storage.crashes import every_interruption, every_power_loss
from tests.storage.histories import flips, new_disk
from tests.storage.history.samples import HIST, OK, UUID7, drawn, read_all, status, transfers, write

NO_FUNDS = status("COMMITTED_INSUFFICIENT_FUNDS")
NO_ACCOUNT = status("COMMITTED_INVALID_ACCOUNT")
NO_REVERSAL = status("COMMITTED_INVALID_REVERSAL")


def eventful(first_row=0):
    """Seven transfers of two entries, with everything that one can have."""
    rows = TransferRows(
        ids=[UUID7, "pay-1", "Größe", UUID7.upper(), UUID7[:-1] + "8", "x" * 128, "back"],
        sources=array("I", [1, 2, 1, 0, 3, 2, 2]),
        targets=array("I", [2, 1, 0, 0, 1, 3, 1]),
        amounts=array("q", [5, 1_000_000, 1, 1, 2**63 - 1, 7, 3]),
        statuses=bytes([OK, NO_FUNDS, NO_ACCOUNT, NO_ACCOUNT, NO_FUNDS, OK, OK]),
        available=array("q", [55, 0]),
        unknown_pairs=[("alice", "bill"), ("x", "y")],
        optional={"memo": {0: "rent", 5: "Übertrag"}, "reference": {5: "RF18"}, "reverses": {6: UUID7}},
    )
    entries = EntryRows(
        array("Q", [first_row, first_row + 3]), array("Q", [12, 14]), array("Q", [1_766_000_000_000_000_000, 2**63])
    )
    return entries, rows


def crowded(first_row):
    """A full block in which many transfers have each thing that one can have, and entries are of any length."""
    draw = random.Random(5)
    [(_, rows)] = drawn(ROWS_MAX)
    statuses = bytes(draw.choices([OK, NO_FUNDS, NO_ACCOUNT, NO_REVERSAL], k=ROWS_MAX))
    texts = [
        {row: draw.choice("aß€") * draw.randint(1, 99) for row in range(ROWS_MAX) if draw.random() < 0.4}
        for _ in range(2)
    ]
    rows = attrs.evolve(
        rows,
        sources=array("I", [0 if status == NO_ACCOUNT else 3 for status in statuses]),
        statuses=statuses,
        available=array("q", [draw.randint(0, 10**9) for status in statuses if status in (NO_FUNDS, NO_REVERSAL)]),
        unknown_pairs=[(f"from {row}", f"to {row}") for row in range(statuses.count(NO_ACCOUNT))],
        optional={
            "memo": texts[0],
            "reference": texts[1],
            "reverses": {row: rows.ids[row - 1] for row in range(1, ROWS_MAX, 3)},
        },
    )
    firsts = [first_row, *sorted(draw.sample(range(first_row + 1, first_row + ROWS_MAX), 40))]
    moments = sorted(draw.sample(range(10**6), len(firsts)))
    return EntryRows(array("Q", firsts), array("Q", moments), array("Q", [10**18 + at for at in moments])), rows


def test_bytes_of_a_history_file_are_those_of_every_version():
    """Its name follows from them, and files outlive programs."""
    disk = new_disk()
    file = write(HistoryStore(disk, HIST), [eventful()])
    assert (file.size_bytes, file.content_id.hex()) == (859, "8082edbfbb22125b526f394509b8212d")
    assert encode_numbers([300, 301, 556]).hex() == "03000000022c01000000000000000001000001"
    assert encode_texts(["a", "ß"]).hex() == "0200000001010000000000000000010300000061c39f"
    uuid = encode_ids([UUID7])
    assert uuid.hex() == "00" * 13 + "00" * 13 + "00" * 4 + "10000000" + UUID7.replace("-", "")


def test_every_field_of_a_transfer_is_read_back():
    disk, first_row = new_disk(), 70
    store = HistoryStore(disk, HIST)
    entries, rows = eventful(first_row)
    file = write(store, [(entries, rows)], first_row=first_row)
    reader = store.reader(file)
    block = reader.block(first_row + 6)
    assert (block.entries(), block.rows()) == (entries, rows)
    read = [block.transfer(first_row + row) for row in range(7)]
    assert read[5] == SpilledTransfer(
        2, 3, TransferRecord("x" * 128, "", "", 7, OK, 14, 2**63, optional={"memo": "Übertrag", "reference": "RF18"})
    )
    assert [one.record.available for one in read] == [None, 55, None, None, 0, None, None]
    assert [(one.record.source, one.record.target) for one in read[1:5]] == [
        ("", ""),
        ("alice", "bill"),
        ("x", "y"),
        ("", ""),
    ]
    assert read[6].record.reverses == UUID7


@pytest.mark.slow
@pytest.mark.parametrize(
    "blocks", [[eventful(70)], list(drawn(700, 70)), [crowded(70)]], ids=["eventful", "drawn", "crowded"]
)
def test_row_that_is_read_alone_is_that_of_the_decoded_block(blocks):
    store = HistoryStore(new_disk(), HIST)
    file = write(store, blocks, first_row=70)
    reader, row = store.reader(file), 70
    for entries, rows in blocks:
        for expected in transfers(entries, rows):
            assert reader.block(row).transfer(row) == expected
            row += 1
    assert row == reader.end_row


def test_transfers_and_balances_of_an_account_are_found_in_both_directions():
    store, first_row, opening = HistoryStore(new_disk(), HIST), 5000, 10**6
    blocks = list(drawn(3000, first_row))
    file = write(store, blocks, first_row=first_row, opening=opening)
    reader = store.reader(file)
    balances, history = dict.fromkeys(range(1, 10), opening), {account: [] for account in range(1, 10)}
    for entries, rows in blocks:
        for row, source, target, amount in zip(
            entries.first_rows, rows.sources, rows.targets, rows.amounts, strict=True
        ):
            balances[source] -= amount
            balances[target] += amount
            history[source].append((row, balances[source]))
            history[target].append((row, balances[target]))
    for account, expected in history.items():
        for begin, end in ((first_row, first_row + 3000), (5300, 7000), (6000, 6000), (6001, 6002)):
            inside = [found for found in expected if begin <= found[0] < end]
            assert list(reader.balances_of(account, begin, end, newest_first=False)) == inside
            assert list(reader.balances_of(account, begin, end, newest_first=True)) == inside[::-1]
    assert list(reader.balances_of(77, first_row, 9000, newest_first=False)) == []


def test_rows_are_found_by_time_and_log_index():
    store = HistoryStore(new_disk(), HIST)
    file = write(store, drawn(1500, 200), first_row=200)
    reader = store.reader(file)
    for row in (200, 201, 711, 712, 713, 1699):
        assert reader.first_row_at(1000 * row) == row
        assert reader.first_row_at(1000 * row + 1) == row + 1
        assert reader.first_row_after(10 + row) == row + 1
    assert (reader.first_row_at(0), reader.first_row_after(0)) == (200, 200)


def test_numpy_makes_the_same_columns():
    for values in ([5], [7, 7, 7], [1, 200], [0, 70_000], [2**62, 3]):
        assert encode_array(np.array(values, np.int64)) == encode_numbers(values)


@pytest.mark.seeds
def test_any_flipped_bit_is_found_when_it_is_read():
    disk = new_disk()
    file = write(HistoryStore(disk, HIST), [eventful()])
    [data] = disk.copy().values()
    for flipped in flips(data):
        with pytest.raises(SnapshotDamaged):
            read_all(HistoryReader(HIST, BytesFile(flipped)), file)


def test_columns_of_another_program_are_refused_without_allocating_what_they_claim():
    for data in (b"", b"\xff\xff\xff\xff\0" + bytes(8), b"\2\0\0\0\3" + bytes(40), b"\2\0\0\0\1" + bytes(8)):
        with pytest.raises((ValueError, OSError)):
            ColumnReader(data, 1000).numbers()


def test_no_history_file_stays_open(monkeypatch):
    """A node with many of them would have no descriptors left for its log."""
    disk, opened = new_disk(), []
    store = HistoryStore(disk, HIST)
    file = write(store, [eventful()])
    open_file = disk.open
    monkeypatch.setattr(disk, "open", lambda path: opened.append(open_file(path)) or opened[-1])
    read_all(store.reader(file), file)
    assert len(opened) > 3
    assert [one for one in opened if one._is_open] == []


def test_a_file_that_cannot_be_read_now_is_not_taken_for_damaged(monkeypatch):
    disk = new_disk()
    store = HistoryStore(disk, HIST)
    file = write(store, [eventful()])
    failure = DiskFailed("open failed: Too many open files")
    for use in (store.reader, lambda *which: list(store.check(*which))):
        disk.fail_next("open", failure)
        with pytest.raises(HistoryUnreadable, match="Too many open files"):
            use(file)
    read_all(store.reader(file), file)


def test_a_check_that_fails_takes_back_what_an_earlier_one_found(monkeypatch):
    """A leader would send bytes that it knows to be wrong."""
    disk = new_disk()
    store = HistoryStore(disk, HIST)
    file = write(store, [eventful()])
    assert list(store.check(file))
    assert store.is_checked(file)
    [path] = disk.copy()
    disk._names[path].flip(800)
    with pytest.raises(SnapshotDamaged):
        list(store.check(file))
    assert not store.is_checked(file)


def test_a_damaged_file_that_an_operator_has_deleted_need_not_be_set_aside():
    disk = new_disk()
    store = HistoryStore(disk, HIST)
    file = write(store, [eventful()])
    [path] = disk.copy()
    disk.unlink(path)
    store.set_aside(path)
    assert not store.has(file)


def test_requests_read_back_and_their_bytes_are_those_of_every_version():
    store = HistoryStore(new_disk(), HIST)
    accounts, balances = ["alice", "Größe", UUID7], array("q", [0, 2**63 - 1, 5])
    rows = RequestRows([UUID7, "open-1", "x" * 128], accounts, balances, array("Q", [7, 7, 900]), bytes([1, 3, 2]))
    writer = HistoryWriter(store, RowKind.REQUESTS, 6, 3)
    writer.encode_requests(rows)
    file = writer.seal(2)
    assert (file_name(file), file.size_bytes) == ("0000000002-ee99a08688fbd17df32cf9de20b6b19a.requests", 470)
    block = store.reader(file).requests_block(8)
    assert block.rows() == rows
    assert block.request(7) == ("open-1", RecordedRequest("Größe", 2**63 - 1, 3, 7))


# Crashes


@pytest.mark.seeds
def test_history_file_is_there_as_a_whole_or_not_at_all():  # D12 D13
    def begin(seed):
        disk = new_disk(seed)
        disk.mkdir(HIST)
        disk.fsync_dir(HIST.parent)
        return disk

    def act(disk):
        write(HistoryStore(disk, HIST), [eventful()])

    found = set()
    for stopped in every_interruption(begin, act):
        for disk in every_power_loss(stopped):
            names = HistoryStore(disk, HIST) and disk.listdir(HIST)
            found.add(len(names))
            file = write(HistoryStore(disk, HIST), [eventful()])
            read_all(HistoryStore(disk, HIST).reader(file), file)
            assert len(disk.listdir(HIST)) == 1
    assert found == {0, 1}


@pytest.mark.parametrize("error", [DiskFull("no room"), DiskFailed("the disk says no")])
def test_failure_of_any_operation_leaves_no_part_of_a_history_file(error):
    for operation in range(1, 100):
        disk = new_disk()
        store = HistoryStore(disk, HIST)
        disk.fail_in(operation, error)
        with suppress(DiskFailed):
            write(store, [eventful()])
            break
        assert [name for name in (disk.listdir(HIST) if HIST in disk._names else []) if name.endswith(".tmp")] == []
    assert operation > 4


def test_file_that_is_made_again_replaces_a_damaged_one_of_the_same_length():
    disk = new_disk()
    store = HistoryStore(disk, HIST)
    write(store, [eventful()])
    [path] = disk.copy()
    disk._names[path].flip(800)
    file = write(store, [eventful()])
    read_all(store.reader(file), file)


def test_new_file_stays_until_a_snapshot_has_listed_it():
    """Another snapshot may become durable before the one that needs it."""
    disk = new_disk()
    store = HistoryStore(disk, HIST)
    file = write(store, [eventful()])
    for listed, there in (([], 1), ([file], 1), ([], 0)):
        store.delete_others(listed)
        assert len(disk.listdir(HIST)) == there

"""History files of format 2: what rows gained from cluster version 7 on reads back, and only that needs it."""

from array import array

import attrs
import numpy as np
import pytest

from bankd.core.columns import STORED, Kind
from bankd.core.ledger.state.blocks import ROWS_MAX, EntryRows, TransferRows
from bankd.storage.files.damage import SnapshotDamaged
from bankd.storage.files.disk import BytesFile
from bankd.storage.history.account_table import encode_array
from bankd.storage.history.columns import ColumnReader, encode_bitmap, encode_numbers, encode_repeated
from bankd.storage.history.directory import BLOCK_BYTES_MAX
from bankd.storage.history.format import decode_block, encode_block
from bankd.storage.history.one_row import decode_row
from bankd.storage.history.reader import HistoryReader
from bankd.storage.history.store import HistoryStore
from bankd.types import BALANCE_MAX, BALANCE_MIN, Reason
from tests.storage.histories import flips, new_disk
from tests.storage.history.samples import HIST, UUID7, drawn, read_all, transfers, write
from tests.storage.rows import largest_rows

NEW_COLUMNS = [column for column in STORED.values() if column.since >= 7]
SAMPLES = {Kind.FLAG: True, Kind.NUMBER: 0, Kind.TIME: 2**62, Kind.SIGNED: 0, Kind.DATE: "2026-11-30"}


def one_entry(rows):
    return EntryRows(array("Q", [0]), array("Q", [12]), array("Q", [10**18])), rows


def plain(*amounts, **changes):
    """Return a block of transfers between the accounts 1 and 2. A negative amount goes from 2 to 1."""
    rows = TransferRows(
        ids=[f"t{row}" for row in range(len(amounts))],
        sources=array("I", [1 if amount > 0 else 2 for amount in amounts]),
        targets=array("I", [2 if amount > 0 else 1 for amount in amounts]),
        amounts=array("q", map(abs, amounts)),
        statuses=bytes([Reason.OK.number] * len(amounts)),
        available=array("q"),
        unknown_pairs=[],
    )
    return one_entry(attrs.evolve(rows, **changes))


def two_transactions():
    """Return the rows of a transaction that took effect, and of one that a check refused after it opened an account."""
    other = Reason.OTHER_LEG_REFUSED.number
    rows = TransferRows(
        ids=["a", "a#1", "a#2", "b", "b#1", "b#2", "b#3"],
        sources=array("I", [0, 1, 1, 0, 0, 1, 1]),
        targets=array("I", [0, 0, 2, 0, 0, 0, 0]),
        amounts=array("q", [0, 0, 7, 0, 0, 3, 0]),
        statuses=bytes([Reason.OK.number] * 3 + [other] * 3 + [Reason.CHECK_FAILED.number]),
        available=array("q", [-10]),
        unknown_pairs=[("", ""), ("new", ""), ("ann", "new"), ("ann", "")],
        optional={
            "memo": {2: "rent"},
            "currency": {2: "JPY", 4: "JPY", 5: "JPY"},
            "kind": {0: "transaction", 1: "update", 3: "transaction", 4: "open", 6: "check"},
            "leg": {1: 1, 2: 2, 4: 1, 5: 2, 6: 3},
            "legs": {0: 2, 1: 2, 2: 2, 3: 3, 4: 3, 5: 3, 6: 3},
            "value_date": {2: "2026-11-30", 5: "0001-01-01"},
            "force": {2: True},
            "floor": {1: BALANCE_MIN, 4: 0},
            "balance_min": {6: 0},
        },
    )
    return one_entry(rows)


def ended_holds():
    """Return the rows of an expiry, a hold, a capture of a part of it, and a release that is refused."""
    rows = TransferRows(
        ids=["", UUID7, "night", "rest"],
        sources=array("I", [1] * 4),
        targets=array("I", [2] * 4),
        amounts=array("q", [0, 0, 3, 0]),
        statuses=bytes([Reason.OK.number] * 3 + [Reason.HOLD_NOT_OPEN.number]),
        available=array("q"),
        unknown_pairs=[],
        optional={
            "kind": dict(enumerate(["expire", "hold", "capture", "release"])),
            "asked": {1: 9, 3: 7},
            "hold": {0: "stay", 2: UUID7, 3: UUID7},
            "held": {0: 0, 1: 9, 2: 6},
            "released": {0: 5},
            "keep_open": {2: True},
            "expires_in_ms": {1: 60_000},
        },
    )
    return one_entry(rows)


def written(*blocks, opening=0):
    store = HistoryStore(new_disk(), HIST)
    return store.reader(write(store, blocks, opening=opening))


def test_bytes_of_format_2_are_those_of_every_version():
    file = write(HistoryStore(new_disk(), HIST), [two_transactions()], opening=0)
    assert (file.size_bytes, file.content_id.hex()) == (872, "6104f79bca51cc464112d69cb6555ef8")
    assert encode_numbers([-2, 1]).hex() == "02000000" + "81" + "0200000000000000" + "0003"
    assert encode_bitmap([0, 9]).hex() == "02000000" + "0102"
    assert encode_repeated(["b", "a", "b"]).endswith(b"ba" + encode_numbers([0, 1, 0]))


def test_bytes_of_the_rows_of_holds_are_those_of_every_version():
    file = write(HistoryStore(new_disk(), HIST), [ended_holds()], opening=9)
    assert (file.size_bytes, file.content_id.hex()) == (787, "f8051136860330e20083bb949cedd538")
    assert UUID7.encode() not in encode_block(*ended_holds()), "a UUID takes 16 bytes"


@pytest.mark.slow
@pytest.mark.parametrize(
    "block", [two_transactions(), ended_holds(), one_entry(largest_rows())], ids=["transactions", "holds", "largest"]
)
def test_rows_read_back_together_and_alone(block):
    found = written(block).block(0)
    assert (found.entries(), found.rows()) == block
    assert [found.transfer(row) for row in range(len(found))] == list(transfers(*block))
    data = encode_block(*block)
    for row, transfer in enumerate(transfers(*block)):
        assert decode_row(row, data, 0, {}) == (transfer if transfer.record.reason is Reason.OK else None)


def test_the_largest_block_stays_below_its_bound():
    assert BLOCK_BYTES_MAX * 3 // 4 < len(encode_block(*one_entry(largest_rows()))) < BLOCK_BYTES_MAX


@pytest.mark.parametrize("column", NEW_COLUMNS, ids=lambda column: column.name)
def test_one_value_in_a_new_column_needs_format_2_and_reads_back_even_if_it_is_zero(column):
    value = SAMPLES.get(column.kind, "x")
    reader = written(plain(1, 1, optional={column.name: {1: value}}), opening=2)
    found = [reader.block(0).transfer(row).record.optional for row in (0, 1)]
    assert (reader.format, repr(found)) == (2, repr([{}, {column.name: value}]))
    [data] = reader.stored_blocks(0, 1)
    assert repr([decode_row(row, data, 0, {}).record.optional for row in (0, 1)]) == repr(found)


@pytest.mark.parametrize(
    ("block", "format_"),
    [
        (plain(5), 1),
        (plain(6), 2),
        (plain(6, -6), 2),
        (plain(5, optional={"memo": {0: "rent"}, "caller": {}}), 1),
        (plain(5, statuses=bytes([Reason.LIMIT_EXCEEDED.number])), 1),
        (plain(5, statuses=bytes([Reason.ACCOUNT_CLOSED.number])), 2),
    ],
    ids=["down to 0", "below 0", "below 0 for a moment", "an empty new column", "an old reason", "a new reason"],
)
def test_a_file_has_format_1_whenever_its_content_fits_it(block, format_):
    assert written(block, opening=5).format == format_


def test_the_order_of_the_columns_in_memory_does_not_change_the_bytes():
    entries, rows = two_transactions()
    turned = attrs.evolve(rows, optional=dict(reversed(rows.optional.items())))
    assert encode_block(entries, turned) == encode_block(entries, rows)


def test_balances_at_both_limits_of_64_bits_read_back():
    most = BALANCE_MAX
    block = plain(most, 1, -most, -most, -1, targets=array("I", [2, 3, 1, 1, 1]), sources=array("I", [1, 1, 2, 4, 3]))
    found = written(block).balances_of(1, 0, 9, newest_first=False)
    assert [held for _, held in found] == [-most, BALANCE_MIN, -1, most - 1, most]


@pytest.mark.parametrize("values", [[-5], [-5, -5], [-1, 200], [BALANCE_MIN, BALANCE_MAX, 0], [BALANCE_MIN]])
def test_negative_numbers_are_read_only_where_they_may_be(values):
    encoded = encode_numbers(values)
    assert encode_array(np.array(values, np.int64)) == encoded
    assert ColumnReader(encoded, 9).numbers(signed=True).values() == values
    with pytest.raises(ValueError, match=r"numbers of 1\d\d bytes"):
        ColumnReader(encoded, 9).numbers()


def test_a_text_that_all_rows_have_takes_two_bits_a_row():
    [(entries, rows)] = drawn(ROWS_MAX)
    called = attrs.evolve(rows, optional={"caller": dict.fromkeys(range(ROWS_MAX), "checkout")})
    assert len(encode_block(entries, called)) - len(encode_block(entries, rows)) < ROWS_MAX // 4


@pytest.mark.parametrize(
    ("date_min", "date_max", "expected"),
    [
        ("2026-11-30", "", [True, False, True]),
        ("2026-12-01", "", [False, False, True]),
        ("", "0999-12-31", [False, False, True]),
        ("", "2026-11-01", [True, False, True]),
        ("9999-12-31", "9999-12-31", [False, False, True]),
        ("", "0001-01-01", [False, False, False]),
    ],
)
def test_the_directory_knows_the_range_of_value_dates_of_each_block(date_min, date_max, expected):
    dates = [{3: "2026-11-30", 9: "2026-11-01"}, {}, {0: "9999-12-31", 1: "0001-01-02"}]
    blocks = [
        (entries, attrs.evolve(rows, optional={"value_date": values}))
        for (entries, rows), values in zip(drawn(2 * ROWS_MAX + 2), dates, strict=True)
    ]
    reader = written(*blocks)
    assert [reader.may_have_value_date(block * ROWS_MAX + 1, date_min, date_max) for block in range(3)] == expected


def test_the_fast_path_reads_each_row_that_took_effect_of_a_full_block():
    [block] = drawn(ROWS_MAX)
    data, expected = encode_block(*block), transfers(*block)
    found = [decode_row(row, data, 0, {}) for row in range(ROWS_MAX)]
    assert found == [one if one.record.reason is Reason.OK else None for one in expected]


def test_a_column_of_a_later_program_is_refused():
    data = encode_block(*plain(1)) + encode_numbers([99]) + encode_bitmap([0])
    assert decode_row(0, data, 0, {}) is None
    with pytest.raises(ValueError, match="the column 99, which this program does not know"):
        decode_block(data, 0)


@pytest.mark.seeds
def test_any_flipped_bit_is_found_when_it_is_read():
    disk = new_disk()
    file = write(HistoryStore(disk, HIST), [plain(1, optional={"value_date": {0: "2026-11-30"}})], opening=0)
    [data] = disk.copy().values()
    for flipped in flips(data):
        with pytest.raises(SnapshotDamaged):
            read_all(HistoryReader(HIST, BytesFile(flipped)), file)

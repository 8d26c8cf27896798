"""A column of texts gives the same answers whether or not its chunks are compressed, and takes few bytes."""

import tracemalloc
from operator import contains
from random import Random

import pytest

from bankd.core.columns import STORED
from bankd.core.ledger.state import sparse_column
from bankd.core.ledger.state.sparse_column import SparseColumn
from bankd.core.ledger.state.text_list import CHUNK


@pytest.mark.parametrize("seed", range(6))
def test_a_column_answers_like_a_dict_while_it_grows_and_forgets(seed, monkeypatch):
    monkeypatch.setattr(sparse_column, "SEARCHED_AT_ONCE", 50)
    random = Random(seed)
    column, model, first, end = SparseColumn(STORED[random.choice(["memo", "labels"])]), {}, 0, 0
    for _ in range(40):
        count, filler = random.choice([1, CHUNK - 1, CHUNK, 5 * CHUNK]), random.choice(["", "x" * 250, "😀\ud800" * 30])
        values = {offset: f"{end + offset}{filler}" for offset in range(count) if random.random() < 0.9}
        column.extend(end, values)
        model |= {end + offset: value for offset, value in values.items()}
        end += count
        if random.random() < 0.3:
            first = random.randint(first, end)
            column.forget(first)
        begin, stop = sorted([random.randint(first, end), random.randint(first, end)])
        rows = range(begin, stop)
        assert [column.at(row) for row in rows] == [model.get(row) for row in rows]
        assert column.block(begin, stop) == {row - begin: model[row] for row in rows if row in model}
        for ordered in (rows, rows[::-1]):
            assert [*column.rows_with("7", ordered, contains)] == [row for row in ordered if "7" in model.get(row, "")]


@pytest.mark.parametrize("start", ["", "€", "😀"])
def test_a_long_memo_takes_no_more_memory_than_its_bytes_and_none_once_it_is_forgotten(start):
    random, column, rows = Random(0), SparseColumn(STORED["memo"]), 100 * CHUNK
    tracemalloc.start()
    try:
        column.extend(0, {row: start + random.randbytes(125).hex() for row in range(rows)})
        filled, _ = tracemalloc.get_traced_memory()
        column.forget(rows // 3)
        forgotten, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert filled < 200 * rows  # 250 hex digits have 125 bytes of information.
    assert forgotten < 0.75 * filled

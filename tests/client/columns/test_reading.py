"""What `transfer_columns` takes as a column. Each gives the right rows, or an error before anything is sent."""

from array import array
from decimal import Decimal
from importlib import import_module
from itertools import repeat
from math import nan
from types import SimpleNamespace
from uuid import UUID

import pytest

from bankd.client.core.columns.batches import batches
from bankd.client.core.columns.reading import read_columns
from bankd.errors import InvalidArgument
from tests import ROOT
from tests.project.manual.examples import python_of, run_checked

BIG = 2**53 + 1  # no float has this value
ROWS = {"sources": ["ann", "bob"], "targets": ["é", "007"], "amounts": [5, BIG], "tx_ids": ["t1", "t2"]}


@pytest.fixture
def use():
    """The libraries. They take seconds to load, so only long tests do it."""
    names = {"np": "numpy", "pd": "pandas", "pl": "polars", "pa": "pyarrow"}
    return SimpleNamespace(**{short: import_module(name) for short, name in names.items()})


def sent(**given):
    """Return the columns of the requests, which have one row each, joined again."""
    commands = [batch.transfers.command for batch in batches(read_columns(ROWS | given), 1, None)]
    columns = {name: [getattr(command, name)[0] for command in commands] for name in ROWS}
    assert {type(value) for column in columns.values() for value in column} == {str, int}
    memos = [command.optional.get("memo", [""])[0] for command in commands]
    return columns | ({"memos": memos} if any(memos) else {})


@pytest.mark.parametrize(
    ("name", "given", "read"),
    [
        ("sources", "firm", ["firm", "firm"]),
        ("sources", b"firm", ["firm", "firm"]),
        ("sources", {"x": 1, "y": 2}.keys(), ["x", "y"]),
        ("amounts", 7, [7, 7]),
        ("amounts", range(1, 3), [1, 2]),
        ("amounts", array("Q", [1, 2**63 - 1]), [1, 2**63 - 1]),
        ("tx_ids", (UUID(int=1), "é".encode()), [str(UUID(int=1)), "é"]),
        ("memos", [None, "rent"], ["", "rent"]),
        ("memos", ["rent", nan], ["rent", ""]),
        ("memos", "rent", ["rent", "rent"]),
    ],
)
def test_plain_values_are_read(name, given, read):
    assert sent(**{name: given}) == ROWS | {name: read}


@pytest.mark.parametrize(
    ("name", "given", "message"),
    [
        ("amounts", [1, 12.0], r"row 1 of amounts must be an int of minor units, not float \(12.0 could mean"),
        ("amounts", [1, Decimal(12)], "row 1 of amounts must be an int of minor units, not Decimal .*to_minor"),
        ("amounts", [1, True], "row 1 of amounts must be an int of minor units, not bool$"),
        ("amounts", [1, "12"], "row 1 of amounts must be an int of minor units, not str"),
        ("amounts", [1.0, nan], "row 1 of amounts has no value: it is nan"),
        ("amounts", b"ab", "amounts must be an int of minor units, not bytes"),
        ("amounts", bytearray(b"ab"), "amounts must be one column"),
        ("amounts", memoryview(b"ab"), "amounts must be one column"),
        ("amounts", {1, 2}, "amounts must be one column .*, not set"),
        ("sources", repeat("ann"), "sources must be one column .*, not repeat"),
        ("sources", None, "sources must be str or UUID, not NoneType"),
        ("targets", ["x", 7], "row 1 of targets must be str or UUID, not int .*007"),
        ("targets", ["x", b"\xe9"], "row 1 of targets has bytes that are not UTF-8"),
        ("tx_ids", ["t1", None], "row 1 of tx_ids has no value"),
        ("tx_ids", "t1", "tx_ids must be a column with an id for each row, not str"),
        ("memos", ["x", 0], "row 1 of memos must be str"),
    ],
)
def test_value_of_another_type_is_named(name, given, message):
    with pytest.raises(TypeError, match=message):
        sent(**{name: given})


@pytest.mark.parametrize(
    ("name", "given", "reason"),
    [
        ("sources", ["x", ""], "ACCOUNT_ID_INVALID"),
        ("sources", ["x", "@opening"], "SYSTEM_ACCOUNT"),
        ("targets", ["x", "a\n"], "ACCOUNT_ID_INVALID"),
        ("targets", ["x", "bob"], "SAME_ACCOUNT"),
        ("targets", ["x"], "COLUMNS_UNEQUAL"),
        ("amounts", [1, 0], "AMOUNT_NOT_POSITIVE"),
        ("amounts", [1, 2**63], "AMOUNT_OUT_OF_RANGE"),
        ("tx_ids", ["x", ""], "CLIENT_TX_ID_MISSING"),
        ("tx_ids", ["x", "x" * 129], "CLIENT_TX_ID_INVALID"),
        ("memos", ["x", "\ud800"], "MEMO_INVALID"),
        ("currencies", ["EUR", "€"], "CURRENCY_INVALID"),
    ],
)
def test_invalid_value_in_a_later_request_is_named_and_nothing_is_sent(client, server, name, given, reason):
    with pytest.raises(InvalidArgument, match=f"row 1 of {name}: |{name} has 1") as raised:
        client.transfer_columns(**ROWS | {name: given}, batch_size=1)
    assert (raised.value.reason, raised.value.metadata["column"], raised.value.metadata["row"]) == (reason, name, "1")
    assert not server.requests


def test_single_values_alone_are_no_columns():
    with pytest.raises(TypeError, match="no argument is a column"):
        read_columns({"sources": "ann", "targets": "bob", "amounts": 5})


KINDS = {
    "numpy": lambda use, values: use.np.array(values),
    "numpy objects": lambda use, values: use.np.array(values, dtype=object),
    "numpy scalars": lambda use, values: list(use.np.array(values)),
    "pandas": lambda use, values: use.pd.Series(values, index=[9, 0]),
    "pandas nullable": lambda use, values: use.pd.array(values),
    "pandas category": lambda use, values: use.pd.Series(values, dtype="category"),
    "pandas Arrow": lambda use, values: use.pd.Series(use.pd.arrays.ArrowExtensionArray(use.pa.array(values))),
    "pandas index": lambda use, values: use.pd.Index(values),
    "Polars": lambda use, values: use.pl.Series(values),
    "Arrow": lambda use, values: use.pa.array(values),
    "Arrow chunks": lambda use, values: use.pa.chunked_array([values[:1], values[1:]], use.pa.array(values).type),
    "Arrow dictionary": lambda use, values: use.pa.chunked_array([use.pa.array(values).dictionary_encode()]),
}


@pytest.mark.slow
@pytest.mark.parametrize("make", KINDS.values(), ids=KINDS)
def test_columns_of_each_library_are_read_exactly_and_may_lack_only_optional_values(use, make):
    assert sent(**{name: make(use, values) for name, values in ROWS.items()}) == ROWS
    assert sent(memos=make(use, [None, "rent"]))["memos"] == ["", "rent"]
    for name in ROWS:
        with pytest.raises(TypeError, match=f"row 1 of {name} has no value"):
            sent(**{name: make(use, [ROWS[name][0], None])})
    for wrong in ([1.0, 2.0], [True, True], [Decimal(1), Decimal(2)]):
        with pytest.raises(TypeError, match="row 0 of amounts must be an int"):
            sent(amounts=make(use, wrong))
    with pytest.raises(TypeError, match="row 0 of sources must be str"):
        sent(sources=make(use, [1, 2]))


@pytest.mark.slow
def test_other_types_of_text_are_read(use):
    np, pl, pa, names = use.np, use.pl, use.pa, ROWS["targets"]
    raw = [name.encode() for name in names]
    for column in (
        np.array(raw),
        pa.array(raw),
        pa.array(names, pa.large_string()),
        pl.Series(names, dtype=pl.Categorical),
    ):
        assert sent(targets=column) == ROWS
    assert sent(sources=np.str_("x"), amounts=np.int8(3)) == ROWS | {"sources": ["x", "x"], "amounts": [3, 3]}


@pytest.mark.slow
def test_what_only_looks_like_a_column_of_amounts_is_refused(use):
    np, pd, pl, pa = use.np, use.pd, use.pl, use.pa
    for column in (
        np.array([1, 2], "m8[ns]"),
        np.array([1, 2], "M8[ns]"),
        pa.array([1, 2], pa.duration("ns")),
        np.array([[1], [2]]),
        np.ma.array([1, 2], mask=[False, True]),
        pd.DataFrame({1: [1, 2], 2: [1, 2]}),
        pl.DataFrame({"amount": [1, 2]}),
        pa.table({"amount": [1, 2]}),
        pl.col("amount"),
    ):
        with pytest.raises(TypeError, match="amounts"):
            sent(amounts=column)
    with pytest.raises(InvalidArgument, match="row 1 of amounts: amount must be at most"):
        sent(amounts=np.array([1, 2**63], np.uint64))


@pytest.mark.slow
def test_series_with_different_indexes_are_refused(use):
    frame = use.pd.DataFrame(ROWS)
    with pytest.raises(InvalidArgument, match="targets and amounts have different pandas indexes"):
        sent(targets=frame["targets"], amounts=frame["amounts"].sort_values(ascending=False))


@pytest.mark.slow
def test_results_go_into_a_table_of_each_library(use, client):
    pd, pl, pa = use.pd, use.pl, use.pa
    rows, expected = {"to": ["b", "b"], "amount": [1, 5000]}, ["COMMITTED_OK", "COMMITTED_INSUFFICIENT_FUNDS"]
    frame = pd.DataFrame(rows, index=[1, 0])
    frame["status"] = client.transfer_columns("a", frame["to"], frame["amount"]).statuses
    assert frame["status"].tolist() == expected
    frame = pl.DataFrame(rows)
    done = client.transfer_columns("a", frame["to"], frame["amount"])
    assert frame.with_columns(status=pl.Series(done.statuses))["status"].to_list() == expected
    table = pa.table(rows)
    done = client.transfer_columns("a", table["to"], table["amount"])
    assert table.append_column("status", [done.statuses])["status"].to_pylist() == expected
    for make in (pd.DataFrame, pl.DataFrame, pa.table):
        assert make(done.to_dict()).shape == (2, 4)


@pytest.mark.slow
def test_examples_of_the_manual_print_what_their_comments_say(capsys):
    run_checked(python_of((ROOT / "docs/recipes/migrate.md").read_text().partition("\n## Bulk loads")[2]), {}, capsys)

"""What is read back is what was written, and nothing else passes."""

import io
import json

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from bankd.errors import Exit
from bankd.simulator.history.json_lines import (
    LINE_BYTES_MAX,
    ROW_STATUSES,
    HistoryMalformed,
    line_of,
    lines_of,
    read_history,
)
from bankd.simulator.history.records import (
    Balance,
    BalanceFound,
    Conflict,
    Move,
    Moved,
    NotFound,
    Open,
    Opened,
    Operation,
    OutcomeFound,
    OutcomeOf,
    Record,
    Refused,
    Result,
    Transact,
    Transacted,
)
from bankd.simulator.history.witness import check
from bankd.simulator.reference.values import Leg
from bankd.types import (
    LINEARIZABLE,
    RECORDED_REASONS,
    AccountId,
    AccountState,
    AtLeast,
    Bounded,
    LegKind,
    LogIndex,
    Stale,
    TxId,
)
from tests import ROOT

numbers = st.integers(min_value=-(2**70), max_value=2**70)
indexes = st.integers(min_value=1, max_value=2**63).map(LogIndex)
clients = st.integers(min_value=1 - 2**127, max_value=2**127 - 1)
accounts = st.text(max_size=5).map(AccountId)
tx_ids = st.text(max_size=5).map(TxId)
modes = st.sampled_from([LINEARIZABLE, Stale(), Bounded(250), AtLeast(LogIndex(7))])
rows = st.lists(st.tuples(tx_ids, accounts, accounts, numbers), min_size=1, max_size=4)
fields_differing = st.lists(st.sampled_from(["from", "to", "amount"]), unique=True).map(tuple)
reasons = st.sampled_from(list(RECORDED_REASONS.values()))
legs = st.builds(
    Leg,
    st.sampled_from([LegKind.TRANSFER, LegKind.OPEN, LegKind.CHECK]),
    accounts,
    amount=numbers,
    up_to=st.booleans(),
    floor=st.none() | numbers,
    state=st.none() | st.sampled_from(AccountState),
    account_labels=st.dictionaries(accounts, accounts, max_size=2),
)


def move_of(rows: list[tuple[TxId, AccountId, AccountId, int]]) -> Move:
    ids, sources, targets, amounts = zip(*rows, strict=True)
    return Move(ids, sources, targets, amounts)


operations: st.SearchStrategy[Operation] = st.one_of(
    st.builds(Open, accounts, numbers, st.none() | tx_ids),
    rows.map(move_of),
    st.builds(Transact, tx_ids, st.lists(legs, min_size=1, max_size=2).map(tuple)),
    st.builds(Balance, accounts, modes),
    st.builds(OutcomeOf, tx_ids, modes),
)


def results_of(operation: Operation) -> st.SearchStrategy[Result]:
    refused = st.builds(Refused, st.text(max_size=5))
    match operation:
        case Open():
            opened = st.builds(Opened, st.booleans(), st.none() | indexes, st.booleans())
            return refused | opened | st.builds(Conflict, fields_differing)
        case Move(tx_ids=ids):
            row = st.integers(0, len(ids) - 1)
            statuses = st.lists(st.sampled_from(sorted(ROW_STATUSES)), min_size=len(ids), max_size=len(ids)).map(bytes)
            decided, available = st.dictionaries(row, indexes), st.dictionaries(row, numbers)
            differs, causes = st.dictionaries(row, fields_differing), st.dictionaries(row, reasons)
            return refused | st.builds(Moved, statuses, decided, available, differs, causes)
        case Transact(legs=asked):
            amounts = st.tuples(*[numbers] * len(asked))
            done = st.builds(Transacted, reasons, st.none() | indexes, st.integers(0, 2), st.none() | numbers, amounts)
            return refused | done | st.builds(Conflict, fields_differing)
        case Balance():
            return refused | st.just(NotFound()) | st.builds(BalanceFound, numbers)
        case OutcomeOf():
            statuses_recorded = st.integers(1, 4)
            fields = (accounts, accounts, numbers, statuses_recorded, indexes, st.none() | numbers, st.none() | reasons)
            return refused | st.just(NotFound()) | st.builds(OutcomeFound, *fields)


@st.composite
def any_record(draw: st.DrawFn) -> Record:
    operation, call_ns = draw(operations), draw(numbers)
    if draw(st.booleans()):
        return Record(draw(clients), operation, call_ns)
    return_ns = call_ns + draw(st.integers(min_value=0, max_value=2**40))
    return Record(draw(clients), operation, call_ns, return_ns, draw(results_of(operation)), draw(st.none() | indexes))


@pytest.mark.nightly
@pytest.mark.seeds
@given(st.lists(any_record(), min_size=1, max_size=4))
@settings(deadline=None, max_examples=100)
def test_history_reads_back_equal_from_its_lines(history: list[Record]) -> None:
    lines = [line_of(record) for record in history]
    assert list(read_history(lines, "h")) == history
    assert list(read_history([f"{line}\n".encode() for line in lines], "h")) == history


READ = {"kind": "balance", "account": "a", "read": "stale"}
MOVE = {"kind": "move", "tx_ids": ["t"], "sources": ["a"], "targets": ["b"], "amounts": [1]}
GOOD = {"client": 1, "operation": READ, "call_ns": 5, "return_ns": 6, "result": {"balance": 3}, "index": 9}
MOVED = GOOD | {"operation": MOVE, "result": {"statuses": [1]}}
ASKED = GOOD | {"operation": {"kind": "outcome", "tx_id": "t", "read": "linearizable"}}
SWEEP = {"kind": "transfer", "source": "a", "target": "b", "amount": 9, "up_to": True}


def transacted(*legs: object, **result: object) -> dict[str, object]:
    operation = {"kind": "transaction", "tx_id": "t", "legs": legs}
    return GOOD | {"operation": operation, "result": {"reason": "OK"} | result}


def test_the_examples_are_good_before_they_are_spoilt() -> None:
    for example in (GOOD, MOVED, transacted(SWEEP, amounts=[4]), ASKED | {"result": {"found": False}}):
        assert len(list(read_history([json.dumps(example)], "h"))) == 1


WRONG: list[tuple[object, str]] = [
    ([], "the line must be an object"),
    ({}, "operation is missing"),
    (GOOD | {"client": "1"}, "client must be a whole number"),
    (GOOD | {"call_ns": 5.0}, "call_ns must be a whole number"),
    (GOOD | {"client": 2**127}, "client must have an absolute value below 2**127"),
    (GOOD | {"index": -1}, "index must not be negative"),
    (GOOD | {"color": 1}, "color is not known"),
    (GOOD | {"return_ns": 4}, "return_ns lies before call_ns"),
    ({**GOOD, "operation": {}}, "operation.kind is missing"),
    (GOOD | {"operation": {"kind": "pay"}},
     "operation.kind is 'pay', which is none of open, move, transaction, balance, outcome"),
    (GOOD | {"operation": READ | {"at_least": 3}}, "operation.at_least is not known"),
    (GOOD | {"operation": READ | {"read": "fresh"}},
     "operation.read is 'fresh', which is none of linearizable, stale, bounded, at_least"),
    (GOOD | {"operation": READ | {"read": "bounded"}}, "operation.max_age_ms is missing"),
    (GOOD | {"\x1b[2J\ud800": 1}, r"\u001b[2J\ud800 is not known"),
    (GOOD | {"result": {"found": True}}, "result.found can only be false: for what was found, give its fields instead"),
    (GOOD | {"result": {"balance": 3, "found": False}}, "result.balance is not known"),
    (GOOD | {"result": {"statuses": [1]}}, "result.balance is missing"),
    (MOVED | {"operation": MOVE | {"amounts": [1, 2]}},
     "operation.tx_ids and the other columns must be equally long, and not empty"),
    (MOVED | {"operation": MOVE | {"sources": [1]}}, "operation.sources[0] must be a text"),
    (MOVED | {"result": {"statuses": [1, 1]}}, "result.statuses has 2 rows and not 1"),
    (MOVED | {"result": {"statuses": [9]}}, "result.statuses[0] is 9, which is not an outcome of a row"),
    (MOVED | {"result": {"statuses": [1], "decided": {"1": 4}}},
     "result.decided names '1', which is not the number of a row"),
    (MOVED | {"result": {"statuses": [1], "decided": {"0": -4}}}, "result.decided.0 must not be negative"),
    (MOVED | {"operation": MOVE | {"amounts": [2**127]}},
     "operation.amounts[0] must have an absolute value below 2**127"),
    (MOVED | {"result": {"statuses": [255], "differs": {"0": [1]}}}, "result.differs.0[0] must be a text"),
    (ASKED | {"result": {"status": 255, "source": "a", "target": "b", "amount": 1, "decided": 1}},
     "result.status is 255, which is not a recorded outcome"),
    (MOVED | {"operation": MOVE | {"currencies": ["JPY", ""]}},
     "operation.tx_ids and the other columns must be equally long, and not empty"),
    (MOVED | {"result": {"statuses": [4], "reasons": {"0": 8}}}, "result.reasons.0 must be a text"),
    (transacted(), "operation.legs must have 1 to 1,000 legs"),
    (transacted(*[SWEEP] * 1001), "operation.legs must have 1 to 1,000 legs"),
    (transacted(7), "operation.legs[0] must be an object"),
    (transacted(SWEEP | {"memo": "rent"}), "operation.legs[0].memo is not known"),
    (transacted({"kind": "empty"}), "operation.legs[0].kind is 'empty', which only a recorded row can have"),
    (transacted({"kind": "update", "state": "iced"}),
     "operation.legs[0].state is 'iced', which is none of open, no-debits, no-credits, frozen, closed"),
    (transacted({"kind": "update", "account_labels": {"k": 1}}), "operation.legs[0].account_labels.k must be a text"),
    (transacted({"kind": "capture", "rest": True}), "result.amounts has 0 amounts, and not one for each of 1 legs"),
    (transacted({"kind": "expire"}), "operation.legs[0].kind is 'expire', which only a recorded row can have"),
    (transacted({"kind": "update", "velocity": [{"period": "day"}]}),
     "operation.legs[0].velocity[0].direction is missing"),
    (MOVED | {"times": {"last": 1}}, "times names 'last', which is not a log index"),
    (MOVED | {"times": {"7": -1}}, "times.7 must be nanoseconds since 1970, from 0 to 2**64 - 1"),
    ({"client": 1, "operation": MOVE, "call_ns": 1, "times": {"7": 1}},
     "times come from an answer: an unknown outcome has none"),
    (transacted(SWEEP), "result.amounts has 0 amounts, and not one for each of 1 legs"),
]  # fmt: skip


@pytest.mark.parametrize(("value", "sentence"), WRONG)
def test_malformed_line_is_refused_with_file_and_line(value: object, sentence: str) -> None:
    with pytest.raises(HistoryMalformed) as caught:
        list(read_history([json.dumps(GOOD), "\n", json.dumps(value)], "run.jsonl"))
    assert str(caught.value) == f"run.jsonl:3: {sentence}"
    assert caught.value.exit_code is Exit.USAGE


@pytest.mark.parametrize("gone", ["return_ns", "result"])
def test_half_an_unknown_outcome_is_refused(gone: str) -> None:
    line = json.dumps({name: value for name, value in GOOD.items() if name != gone})
    with pytest.raises(HistoryMalformed, match="return_ns and result belong together: an unknown outcome has neither"):
        list(read_history([line], "h"))


@pytest.mark.parametrize("line", ["{", "x", "{} {}", "[" * 100_000, b"{\x00"])
def test_what_is_no_json_is_refused(line: str | bytes) -> None:
    with pytest.raises(HistoryMalformed, match=r"^h:1: not JSON: "):
        list(read_history([line], "h"))


@pytest.mark.parametrize(
    "line", [b"\xff", json.dumps(GOOD).encode("utf-16"), "\ud800".encode("utf-8", "surrogatepass")]
)
def test_what_is_not_utf_8_is_refused_as_such(line: bytes) -> None:
    with pytest.raises(HistoryMalformed, match=r"^h:1: not UTF-8$"):
        list(read_history([line], "h"))


@pytest.mark.slow
def test_a_line_that_is_too_long_is_refused_before_all_of_it_is_read() -> None:
    longest = json.dumps(GOOD).encode().ljust(LINE_BYTES_MAX - 1) + b"\n"
    file = io.BytesIO(longest + b" " * 2 * LINE_BYTES_MAX)
    with pytest.raises(HistoryMalformed, match=r"^h:2: the line is longer than 16 MiB; write one call on each line$"):
        list(read_history(lines_of(file), "h"))
    assert file.tell() == 2 * LINE_BYTES_MAX + 1


def test_a_row_number_of_thousands_of_digits_is_no_row() -> None:
    line = json.dumps(MOVED | {"result": {"statuses": [1], "decided": {"9" * 5000: 4}}})
    with pytest.raises(
        HistoryMalformed, match=r"^h:1: result\.decided names '9{5000}', which is not the number of a row$"
    ):
        list(read_history([line], "h"))


def test_a_number_of_thousands_of_digits_is_refused_in_our_words() -> None:
    line = json.dumps(GOOD).replace("9", "9" * 5000)
    with pytest.raises(
        HistoryMalformed, match=r"^h:1: a number is too large: its absolute value must be below 2\*\*127$"
    ):
        list(read_history([line], "h"))


@pytest.mark.parametrize(("once", "name"), [('"client": 1', "client"), ('"balance": 3', "balance")])
def test_a_name_that_appears_twice_in_one_object_is_refused(once: str, name: str) -> None:
    line = json.dumps(GOOD)
    assert once in line
    with pytest.raises(HistoryMalformed, match=rf"^h:1: the key {name} appears twice in one object$"):
        list(read_history([line.replace(once, f"{once}, {once}")], "h"))


@pytest.mark.parametrize("lines", [[], ["\n"], [b" \n", b"\r\n"]])
def test_a_history_of_no_call_is_refused(lines: list[str | bytes]) -> None:
    with pytest.raises(HistoryMalformed, match=r"^h holds no call$"):
        list(read_history(lines, "h"))


def test_the_example_is_a_right_history_and_has_the_line_of_the_docs() -> None:
    root = ROOT
    lines = (root / "examples" / "history.jsonl").read_text().splitlines()
    wrapped = (root / "docs/internals/testing.md").read_text().partition("```json\n")[2].partition("```")[0]
    assert "".join(wrapped.split()) in lines
    records = list(read_history(lines, "history.jsonl"))
    assert [line_of(record) for record in records] == lines
    assert check(records) == []

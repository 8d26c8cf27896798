"""Positions and page tokens as text: what a suffix looks like, who gets one, and which banks accept it."""

import attrs
import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from bankctl.printing.columns import exactly_for_spreadsheet
from bankd.core.ledger.core import Ledger
from bankd.core.ledger.queries import ChangePosition, Mark
from bankd.core.ledger.reads.marks import BANK_MAX, TIME_MS_MAX
from bankd.errors import Refusal
from bankd.pb import ledger_pb2
from bankd.wire.methods import Method
from bankd.wire.page_token import decode_position, encode_position, encode_suffix, join_suffix
from bankd.wire.requests import decode_request
from bankd.wire.responses import encode_response
from tests.core.ledger.bank import batch, create, restored

DAY_NS = 86_400 * 10**9
BEGAN_NS = 20_000 * DAY_NS
RESTORED_AT = 10**12


def grow(ledger, day, *commands):
    """Apply an entry for each command, a millisecond apart."""
    for number, command in enumerate(commands):
        ledger.apply(ledger.applied_index + 1, BEGAN_NS + day * DAY_NS + number * 10**6, [command])
    return ledger


def payments(name, count):
    return [batch((f"{name}{number}", "a", "b", 1)) for number in range(count)]


def bank(day=0, transfers=4):
    """Two accounts at the indexes 1 and 2, and a transfer at each one after them."""
    return grow(Ledger(), day, create("a", 100), create("b"), *payments("t", transfers))


def restore(ledger):
    head, *rows = ledger.freeze().blocks()
    return restored([attrs.evolve(head, applied_index=RESTORED_AT), *rows])


def ask(ledger, method, request, response_class):
    """Return the response, or the reason of the refusal."""
    answer = read = decode_request(method, request.SerializeToString())
    if not isinstance(read, Refusal):
        answer = encode_response(method, read, ledger.read(read.query), index=ledger.applied_index)
    return answer.reason if isinstance(answer, Refusal) else response_class.FromString(answer)


def changes(ledger, after, **fields):
    request = ledger_pb2.ListChangesRequest(after=after, **{"with_suffix": True, **fields})
    return ask(ledger, Method.LIST_CHANGES, request, ledger_pb2.ListChangesResponse)


def transfers(ledger, token="", **fields):
    request = ledger_pb2.ListTransfersRequest(page_token=token, limit=1, **{"with_suffix": True, **fields})
    return ask(ledger, Method.LIST_TRANSFERS, request, ledger_pb2.ListTransfersResponse)


def positions(ledger, after="0", **fields):
    """Those of all changes, and that of the page."""
    page = changes(ledger, after, **fields)
    return [*[change.position for change in page.changes], page.position]


def ids(page):
    return [change.transfer.client_tx_id for change in page.changes]


@given(st.integers(1, 10**17), st.integers(0, 8192), st.integers(0, BANK_MAX), st.integers(0, TIME_MS_MAX))
def test_a_position_with_a_suffix_is_read_back_and_is_no_number(index, place, bank_number, time_ms):
    position, mark = ChangePosition(index, place), Mark(bank_number, time_ms)
    text = join_suffix(encode_position(position), encode_suffix(mark))
    assert decode_position(text) == (position, mark)
    assert yaml.safe_load(text) == exactly_for_spreadsheet(text) == text
    for number in (int, float, complex):
        with pytest.raises(ValueError, match=r"literal|convert|malformed"):
            number(text)


def test_only_a_request_that_asks_for_it_gets_a_suffix():
    """Programs store these texts, so the same log must give the same letters in every later version."""
    ledger = bank(transfers=1)
    assert positions(ledger, with_suffix=False) == ["1_1", "2_1", "3_1", "3"]
    assert positions(ledger) == [
        "1_1-cujuaqihdtsfhto",
        "2_1-cujuaqihdtsfhtp",
        "3_1-cujuaqihdtsfhtq",
        "3-cujuaqihdtsfhtq",
    ]
    assert positions(ledger, positions(ledger)[1], with_suffix=False) == ["3_1", "3"]
    assert "-" not in transfers(bank(), with_suffix=False).next_page_token


@pytest.mark.parametrize(
    "fields",
    [
        {"after": "3_1-abc"},
        {"after": "3_1-"},
        {"after": "3_1-" + "A" * 15},
        {"after": "3", "after_suffix": "1"},
        {"after": "", "after_suffix": "a" * 15},
        {"after": "3-" + "a" * 15, "after_suffix": "a" * 15},
    ],
)
def test_a_damaged_suffix_is_refused(fields):
    assert changes(bank(), **fields) == "POSITION_INVALID"


def test_a_wrong_position_is_reported_before_an_unknown_kind():
    assert changes(bank(), after="x", kinds=["y"]) == "POSITION_INVALID"
    assert changes(bank(), after="3", kinds=["y"]) == "KIND_UNKNOWN"


def test_a_position_stays_the_same_and_valid_while_the_bank_grows():
    ledger = Ledger()
    ledger.skip(1)
    stored = positions(ledger)  # the bank has no account yet
    stored += positions(grow(ledger, 0, create("a", 100), create("b"), *payments("t", 2)))
    grow(ledger, 1, *payments("later", 2))
    assert positions(ledger)[:4] == stored[1:5]
    assert [len(changes(ledger, position).changes) for position in stored] == [6, 5, 4, 3, 2, 2]
    assert changes(ledger, "0", limit=2).position == stored[2]


@pytest.mark.parametrize("day", [-1, 1], ids=["older", "younger"])
def test_another_bank_refuses_positions_and_page_tokens(day):
    """It has the same accounts and transfers, and more of them."""
    own, other = bank(), bank(day, transfers=9)
    for position in positions(own):
        bare, _, suffix = position.partition("-")
        assert changes(other, position) == changes(other, bare, after_suffix=suffix) == "POSITION_UNKNOWN"
        assert ids(changes(other, bare))[-1] == "t8"
    token = transfers(own).next_page_token
    bare, _, suffix = token.partition("-")
    assert transfers(own, token).transfers[0].client_tx_id == "t1"
    assert transfers(other, token) == transfers(other, bare, page_token_suffix=suffix) == "PAGE_TOKEN_INVALID"


def test_a_restored_bank_accepts_all_earlier_positions_also_those_of_lost_changes():
    stored = positions(bank(transfers=4))
    again = grow(restore(bank(transfers=2)), 1, *payments("new", 1))
    assert [ids(changes(again, position)) for position in stored[2:]] == [["t1", "new0"], *[["new0"]] * 4]
    assert positions(again)[:4] == stored[:4]


def test_a_page_token_does_not_take_transfers_after_a_restore_for_the_lost_ones():
    token = transfers(bank(transfers=4)).next_page_token
    assert transfers(restore(bank(transfers=4)), token).transfers[0].client_tx_id == "t1"
    assert transfers(grow(restore(bank(transfers=2)), 1, *payments("new", 2)), token) == "PAGE_TOKEN_INVALID"


@pytest.mark.parametrize("later", [payments("second", 5), [create(name) for name in "cdefg"]])
def test_a_second_restore_of_a_backup_refuses_the_positions_of_the_first(later):
    """Both logs use the same indexes, so the reader would skip the first changes of the second one."""
    first, second = grow(restore(bank()), 1, *payments("first", 2)), grow(restore(bank()), 2, *later)
    assert {changes(second, position) for position in positions(first, str(RESTORED_AT))} == {"POSITION_UNKNOWN"}


@pytest.mark.parametrize("applied", [0, 1])
def test_a_node_that_is_behind_the_reader_returns_a_position_that_the_others_accept(applied):
    ahead, behind, stale = bank(), grow(Ledger(), 0, *[create("a", 100)][:applied]), {"mode": "STALE"}
    position = positions(ahead)[3]
    assert changes(behind, position, read=stale).position == position
    assert ids(changes(ahead, changes(behind, "4", read=stale).position)) == ["t2", "t3"]

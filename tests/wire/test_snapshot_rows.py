"""The blocks of a frozen state as bytes: equal states are equal bytes, and no bytes end in anything but blocks
or StateInvalid.
"""

import re
from array import array

import attrs
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from bankd.core.columns import STORED, Kind
from bankd.core.ledger.restore import LedgerBuilder
from bankd.core.ledger.state.blocks import (
    ROWS_MAX,
    AccountRows,
    EntryRows,
    HoldRows,
    OpenHold,
    RequestRows,
    SettingsRows,
    StateHead,
    StateInvalid,
    StateNewer,
    TransferRows,
    Usage,
)
from bankd.pb import snapshot_pb2 as pb
from bankd.storage.snapshots.format import CHUNK_BYTES_MAX
from bankd.types import BALANCE_MAX, BALANCE_MIN, DEFAULT_CURRENCY, NO_END, AccountState, Currency
from bankd.values.velocity_limits import Limit
from bankd.wire.snapshots.rows import BLOCK_BYTES_MAX, decode_blocks, encode_block
from tests.core.ledger.bank import eventful_bank
from tests.storage.rows import largest_rows
from tests.wire.strategies import money, text, u32, u64

UNKNOWN_FIELD = b"\xf2\x06\x05newer"  # field 110, a string
LONGEST_ID = "x" * 128

# The frozen state of eventful_bank.
GOLDEN = (
    "0a340a320801100619701700000000000022100c18bc54856316b28f1fbd95e17e81b828ffffffffffffffffff0130043803"
    "400348060a3c123a0a01610a01620a01630a0472696368120c5a0000a6ffffffffffffff7f1a0c643200eafeffffffffffff"
    "7f2204010001012a07e80700e807e8070a291a270a0272310a0272320a02723312016112016112046c6174651a0364070122"
    "030100042a030102030a1322110a0300030112030200011a05d00f00e8070a4f2a4d0a0274310a0274320a0274330a027434"
    "0a0274350a02743612060101010002011a0602020000040422070ae80701013c5a2a0601020303010432015a3a01613a0178"
    "42066e6f626f6479420179"
)


def column(typecode, values):
    return st.lists(values, max_size=4).map(lambda drawn: array(typecode, drawn))


ascending = st.lists(u64, max_size=4).map(lambda drawn: array("Q", sorted(drawn)))
ids = st.lists(text, max_size=4)
amounts = st.lists(money, max_size=4)
currencies = st.lists(st.builds(Currency, text, u32, st.booleans()), min_size=1, max_size=3).map(tuple)
states = st.lists(st.sampled_from(AccountState), max_size=4)
ends = st.lists(st.integers(0, NO_END - 1), min_size=1, max_size=4)
account_settings = st.builds(
    SettingsRows, column("H", st.integers(0, 999)), amounts, amounts, states, ids, ascending, ends
)
LIMITS = (Limit("in", "week", count=0), Limit("out", "day", 5, 2, -720), Limit("out", "month", BALANCE_MAX))
usages = st.tuples(*[st.builds(Usage, st.just(limit), u64, u64, u64, u64) for limit in LIMITS])
velocity = st.dictionaries(u32, st.builds(lambda own, count: own[:count], usages, st.integers(1, 3)), max_size=3)
holds = st.builds(
    OpenHold, text, text, u64, u64, u32, u32, money, money, money, u64, u32, st.booleans(), st.booleans(), u32
)


def values_by_row(name):
    kind = STORED[name].kind
    values = st.just(True) if kind is Kind.FLAG else money if kind.is_number else text
    return st.tuples(st.just(name), st.dictionaries(u32, values, min_size=1, max_size=3))


blocks = st.one_of(
    st.builds(
        StateHead,
        u64,
        u64,
        st.binary(max_size=16),
        money,
        u64,
        u64,
        u64,
        u64,
        st.just((DEFAULT_CURRENCY,)) | currencies,
        u64,
        u64,
        u64,
    ),
    st.builds(
        AccountRows, ids, amounts, column("q", money), ascending, ascending, st.none() | account_settings, velocity
    ),
    st.builds(HoldRows, st.lists(holds, max_size=4)),
    st.builds(RequestRows, ids, ids, column("q", money), ascending, st.binary(max_size=4)),
    st.builds(EntryRows, ascending, ascending, ascending),
    st.builds(
        TransferRows,
        ids,
        column("I", u32),
        column("I", u32),
        column("q", money),
        st.binary(max_size=4),
        column("q", money),
        st.lists(st.tuples(text, text), max_size=2),
        st.lists(st.sampled_from(list(STORED)).flatmap(values_by_row), max_size=4).map(dict),
    ),
)


def state_bytes():
    return [encode_block(block) for block in eventful_bank().ledger.freeze().blocks()]


def sealed(message):
    return pb.Blocks(blocks=[message]).SerializeToString()


@pytest.mark.seeds
@given(st.lists(blocks, max_size=4))
def test_blocks_come_back_as_they_were_in_their_order(drawn):
    assert list(decode_blocks(b"".join(map(encode_block, drawn)))) == drawn


@pytest.mark.slow
@given(blocks)
def test_an_encoded_block_is_what_the_published_schema_says(block):
    [message] = pb.Blocks.FromString(encode_block(block)).blocks
    assert sealed(message) == encode_block(block)


def test_a_frozen_state_has_the_same_bytes_in_every_process_and_release():
    """What this program wrote yesterday, and another node writes now. Bytes that differ are another format."""
    assert b"".join(state_bytes()).hex() == GOLDEN
    assert list(decode_blocks(bytes.fromhex(GOLDEN))) == list(eventful_bank().ledger.freeze().blocks())


def test_the_largest_block_of_each_kind_stays_below_its_bound():
    """Every id and every number as long as it gets, every transfer refused for unknown accounts."""
    tx_ids, accounts = [LONGEST_ID] * ROWS_MAX, [LONGEST_ID] * ROWS_MAX
    most = array("q", [BALANCE_MAX]) * ROWS_MAX
    rising = array("Q", [n << 52 for n in range(ROWS_MAX)])
    number = array("I", [2**32 - 1]) * ROWS_MAX
    rows, least = attrs.evolve(largest_rows(), sources=number, targets=number), [BALANCE_MIN] * ROWS_MAX
    labels, states = list(rows.optional["labels"].values()), [AccountState.NO_CREDITS] * ROWS_MAX
    of_accounts = SettingsRows(
        array("H", [999]) * ROWS_MAX, least, least, states, labels, rising, [NO_END - 1] * ROWS_MAX
    )
    limits = {row: (Usage(Limit("out", "month", BALANCE_MAX, row, -720), *[2**64 - 1] * 4),) * 4 for row in range(512)}
    hold = OpenHold(LONGEST_ID, "", *[2**64 - 1] * 2, *number[:2], *most[:4], 100, True, True, 100)
    largest = [
        AccountRows(accounts, least, most, rising, rising, of_accounts, limits),
        HoldRows([hold._replace(caller=str(row).ljust(128)) for row in range(ROWS_MAX)]),
        RequestRows(tx_ids, accounts, most, rising, bytes(ROWS_MAX)),
        EntryRows(rising, rising, rising),
        rows,
    ]
    sizes = [len(encode_block(block)) for block in largest]
    assert max(sizes) < BLOCK_BYTES_MAX <= CHUNK_BYTES_MAX
    assert max(sizes) > BLOCK_BYTES_MAX * 3 // 4, "the bound says nothing"


def test_fields_unknown_here_are_left_unread():
    bodies = []
    for body in state_bytes():
        [message] = pb.SealedBlocks.FromString(body).blocks
        kind = pb.Block.FromString(message)
        inner = getattr(kind, kind.WhichOneof("kind") or "")
        inner.MergeFromString(UNKNOWN_FIELD)
        bodies.append(sealed(kind) + UNKNOWN_FIELD)
        assert len(bodies[-1]) > len(body) + len(UNKNOWN_FIELD)
    assert list(decode_blocks(b"".join(bodies))) == list(decode_blocks(b"".join(state_bytes())))


def test_a_newer_version_is_told_apart_from_damage():
    with pytest.raises(StateNewer, match="version 2"):
        list(decode_blocks(sealed(pb.Block(head=pb.Head(version=2)))))


def with_columns(*columns):
    return sealed(pb.Block(transfers=pb.Transfers(columns=columns)))


def with_settings(**fields):
    return sealed(pb.Block(accounts=pb.Accounts(settings=pb.Settings(**fields))))


def with_velocity(limits, rows=(0,), counters=(1,)):
    figures = dict.fromkeys(["amounts", "payments", "resets_ns", "first_holds"], counters)
    velocity = pb.Velocity(rows=rows, limits=pb.Texts(distinct=[limits], places=[0]), **figures)
    return sealed(pb.Block(accounts=pb.Accounts(velocity=velocity)))


def test_each_field_of_a_hold_has_the_column_of_its_name():
    hold = OpenHold("stay-4", "desk", *range(1, 10), counts_out=True, counts_in=False, extensions=10)
    [block] = pb.Blocks.FromString(encode_block(HoldRows([hold]))).blocks
    plurals = {"hold_id": "ids", "number": "numbers", "source": "sources", "target": "targets", "amount": "amounts"}
    columns = {plurals.get(name, name): [value] for name, value in hold._asdict().items() if name != "caller"}
    assert block.holds == pb.Holds(callers=pb.Texts(distinct=["desk"], places=[0]), **columns)


def test_a_column_of_a_later_program_is_never_left_unread():
    with pytest.raises(StateNewer, match="column with the number 99"):
        list(decode_blocks(with_columns(pb.Column(number=99, rows=[0], numbers=[1]))))


@pytest.mark.parametrize(
    ("body", "words"),
    [
        (with_columns(pb.Column(number=10, rows=[0, 1], numbers=[1])), "legs that do not fit their rows"),
        (with_columns(pb.Column(number=10), pb.Column(number=10)), "the column leg twice"),
        (
            with_columns(pb.Column(number=9, rows=[0], texts=pb.Texts(places=[0]))),
            "a text column that refers to a missing text",
        ),
        (with_settings(currencies=[2**16]), "does not fit in 16 bits"),
        (with_settings(states=pb.Texts(distinct=["ajar"], places=[0])), "unknown state of an account ajar"),
        (with_velocity("out,year,0,5,"), "velocity limits that are not valid"),
        (with_velocity("out,day,0,5,", counters=[1, 2]), "counters that do not fit their velocity limits"),
        (with_velocity("out,day,0,5,", rows=[0, 1]), "velocity limits that do not fit their rows"),
        (with_velocity("none", counters=[]), "velocity limits that do not fit their rows"),
        (sealed(pb.Block(holds=pb.Holds(ids=["h"]))), "holds whose columns have different lengths"),
        (b"\xff\xff", "2 bytes that are not a valid SealedBlocks"),
        (b"\x0a\x02\x0a\xff", "2 bytes that are not a valid Block"),
        (sealed(pb.Block()), "unknown kind of block None"),
        (pb.SealedBlocks(blocks=[UNKNOWN_FIELD]).SerializeToString(), "unknown kind of block None"),
        (sealed(pb.Block(head=pb.Head())), "version 0"),
        (sealed(pb.Block(entries=pb.Entries(index_steps=[2**64 - 1, 1]))), "does not fit in 64 bits"),
        (sealed(pb.Block(transfers=pb.Transfers(unknown_sources=["x"]))), "not in pairs"),
        (sealed(pb.Block(transfers=pb.Transfers(memo_rows=[1]))), "do not fit their rows"),
        (sealed(pb.Block(transfers=pb.Transfers(memo_rows=[1, 1], memos=["x", "y"]))), "do not fit their rows"),
    ],
)
def test_what_is_no_block_is_refused_in_words(body, words):
    with pytest.raises(StateInvalid, match=re.escape(words)) as refused:
        list(decode_blocks(body))
    assert not isinstance(refused.value, StateNewer)


@pytest.mark.seeds
@settings(deadline=None, max_examples=300)
@given(st.integers(0), st.binary(max_size=3), st.integers(0, 3))
@example(0, b"", 0)
def test_damaged_bytes_are_refused_or_give_a_ledger_that_holds_them(at, noise, cut):
    body = b"".join(state_bytes())
    at %= len(body)
    damaged = body[:at] + noise + body[at + cut :]
    builder = LedgerBuilder()
    taken = []
    try:
        for block in decode_blocks(damaged):
            builder.add(block)
            taken.append(block)
        ledger = builder.finish()
    except StateInvalid:
        return
    assert list(ledger.freeze().blocks()) == taken
    assert ledger.imbalance() == 0

"""Equal logs give equal digests, and nothing may differ unseen (S3, C04)."""

import attrs
import pytest

from bankd.core.ledger.commands import Command, SubmitTransfers, Unreadable
from bankd.core.ledger.core import Ledger
from bankd.core.ledger.state.blocks import RequestAnswer
from tests.core.ledger.bank import Bank, batch, create

START = [create("a", 100, "r1"), create("b", 100), create("c", 100)]
ENTRY = [
    create("d", 5, "r"),
    batch(("t1", "a", "b", 10), ("t2", "b", "nobody", 20), ("t3", "c", "a", 300), ("t4", "a", "b", 0)),
    batch(("t1", "a", "b", 10)),
]


def digest_after(entry, *, index=2, time_ns=2_000):
    ledger = Ledger()
    ledger.apply(1, 1_000, START)
    for skipped in range(2, index):
        ledger.skip(skipped)
    ledger.apply(index, time_ns, entry)
    return ledger.digest


@pytest.mark.parametrize(
    "other",
    [
        pytest.param([create("d", 6, "r"), *ENTRY[1:]], id="an opening balance"),
        pytest.param([create("e", 5, "r"), *ENTRY[1:]], id="an account id"),
        pytest.param([create("d", 5, "s"), *ENTRY[1:]], id="a request id"),
        pytest.param([create("d", 5), *ENTRY[1:]], id="no request id"),
        pytest.param([ENTRY[0], batch(("t0", "a", "b", 10)), ENTRY[2]], id="a transfer id"),
        pytest.param(ENTRY[:2], id="one outcome less"),
        pytest.param([*ENTRY, batch(("t9", "a", "b", 0))], id="one malformed row more"),
        pytest.param([*ENTRY, batch(("t1", "a", "b", 10))], id="one retry more"),
        pytest.param([*ENTRY, create("@e")], id="one malformed opening more"),
        pytest.param([*ENTRY, Unreadable()], id="one unreadable command more"),
        pytest.param([*ENTRY[:2], batch(("t1", "a", "b", 11))], id="a conflict for a retry"),
        pytest.param([ENTRY[0], batch(("t1", "a", "b", 11)), ENTRY[2]], id="an amount"),
        pytest.param([ENTRY[0], batch(("t1", "a", "c", 10)), ENTRY[2]], id="a target"),
        pytest.param([*ENTRY, batch(("t9", "a", "b", 0, "rent"))], id="one malformed row with a memo more"),
    ],
)
def test_any_difference_in_commands_shows(other):
    assert digest_after(ENTRY) == digest_after(ENTRY)
    assert digest_after(other) != digest_after(ENTRY)


@pytest.mark.parametrize(
    ("one", "other"),
    [
        pytest.param(("t", "b", "nobody", 1), ("t", "b", "no-one", 1), id="an unknown account's id"),
        pytest.param(("t", "b", "nobody", 1), ("t", "b", "nobody", 2), id="a refused amount"),
        pytest.param(("t", "b", "c", 900), ("t", "a", "c", 900), id="a refused source of equal balance"),
    ],
)
def test_a_difference_in_a_refused_transfer_shows(one, other):
    assert digest_after([batch(one)]) != digest_after([batch(other)])


def test_a_memo_shows_and_so_does_the_row_that_has_it():
    row, other = ("t", "a", "b", 1), ("u", "a", "b", 1)
    digests = {
        digest_after([batch(*rows)])
        for rows in ([row, other], [(*row, "rent"), other], [(*row, "rest"), other], [row, (*other, "rent")])
    }
    assert len(digests) == 4


def test_equal_texts_in_different_fields_are_different():
    texts = [("x", "", ""), ("", "x", ""), ("", "", "x"), ("x", "x", "")]
    assert len({digest_after([batch(("t", "b", "nobody", 1, *fields))]) for fields in texts}) == len(texts)


def test_a_transfer_without_a_memo_has_the_digest_of_programs_that_know_no_memos():
    """Those programs run in the same cluster until the end of an upgrade. This value comes from one of them."""
    assert digest_after(ENTRY).hex() == "7ce4c10f2d15cbf5c742d2700ed6e8ab"
    with_empty_memos = [
        attrs.evolve(one, optional={"memo": [""] * len(one)}) if isinstance(one, SubmitTransfers) else one
        for one in ENTRY
    ]
    assert digest_after(with_empty_memos) == digest_after(ENTRY)


def test_a_difference_in_a_refused_opening_shows():
    assert digest_after([create("a", 5, "r")]) != digest_after([create("a", 6, "r")])


def test_index_and_time_show():
    transfers = ENTRY[1:]
    assert digest_after(transfers, index=3) != digest_after(transfers)
    assert digest_after(transfers, time_ns=2_001) != digest_after(transfers)


def test_ids_cannot_be_cut_otherwise_unseen():
    assert digest_after([create("de", 5, "f")]) != digest_after([create("d", 5, "ef")])
    one = digest_after([batch(("ab", "a", "b", 1), ("c", "a", "b", 1))])
    assert one != digest_after([batch(("a", "a", "b", 1), ("bc", "a", "b", 1))])


def damage_balance(ledger):
    ledger._accounts.balances[1] += 1


def damage_opening(ledger):
    ledger._accounts.balances[0] -= 1


def damage_request(ledger):
    ledger._openings._answers[0] = RequestAnswer.EXISTED


def damage_digest(ledger):
    ledger.digest = bytes(16)


@pytest.mark.parametrize(
    ("damage", "entry"),
    [
        pytest.param(damage_balance, [batch(("t", "a", "b", 1))], id="as a source"),
        pytest.param(damage_balance, [batch(("t", "b", "a", 1))], id="as a target"),
        pytest.param(damage_balance, [batch(("t", "a", "nobody", 1))], id="though refused"),
        pytest.param(damage_balance, [create("a", 100)], id="though it exists"),
        pytest.param(damage_opening, [create("z")], id="the opening account"),
        pytest.param(damage_request, [create("a", 100, "r1")], id="a recorded answer"),
        pytest.param(damage_digest, list[Command](), id="the chain"),
    ],
)
def test_a_damaged_state_shows_once_it_is_used(damage, entry):
    sound, damaged = Bank(), Bank()
    for bank in (sound, damaged):
        bank.apply(*START)
    damage(damaged.ledger)
    for bank in (sound, damaged):
        bank.apply(*entry)
    assert sound.ledger.digest != damaged.ledger.digest

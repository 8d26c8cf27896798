"""A snapshot with one impossible value about legs, holds, limits or periods gives no ledger.

`test_restore.py` does the same for plain accounts and transfers.
"""

from copy import copy
from functools import cache

import attrs
import pytest

from bankd.core.ledger.commands import Closing
from bankd.core.ledger.state.blocks import StateInvalid
from bankd.core.velocity import pack_limits
from bankd.types import (
    BALANCE_MAX,
    DEFAULT_CURRENCY,
    HOLD_EXTENSIONS_MAX,
    HOLD_PARTS_MAX,
    NO_FLOOR,
    Currency,
    Reason,
)
from bankd.values.velocity_limits import Limit
from tests.core.ledger.bank import Bank, batch, create, restored
from tests.core.ledger.legs import (
    capture,
    check,
    close_period,
    currency,
    extend,
    hold,
    open_,
    pay,
    release,
    submit,
    update,
)
from tests.core.ledger.timed_bank import MS, moment, town

HEAD, ACCOUNTS, ENTRIES, ROWS, HOLDS = range(5)
ANN, YEN, CLOSED = 1, 7, 8  # account numbers
END_OF_OCTOBER = moment("2026-11-01T12:00")
EXPIRY = ""  # Its row has no id.


@cache
def sound_blocks():
    bank, stay = town(), ("stay", "ann", "shop")
    limits = pack_limits([Limit("in", "day", 500), Limit("out", "day", 500)])
    for tx_id, *legs in [
        ("JPY", currency("JPY", 0)),
        ("more", open_("yen", currency="JPY"), open_("closed", state="closed"), update("ann", velocity=limits)),
        ("october", close_period("2026-10-31")),
        ("stay", hold("ann", "shop", 50)),
        ("longer", extend(*stay, 10)),
        ("part", capture(*stay, 5, keep_open=True)),
        ("less", release(*stay, 5)),
        ("meal", hold("ann", "shop", 10)),
        ("tip", capture("meal", "ann", "shop", 12, beyond_hold=True)),
        ("late", capture("meal", "ann", "shop", 3, beyond_hold=True)),
        ("too much", capture("meal", "ann", "shop", 900, beyond_hold=True)),
        ("ended", capture("meal", "ann", "shop")),
        ("paid", pay("ext", "shop", 7)),
        ("back", pay("shop", "ext", 7, reverses="paid")),
        ("short", check("ext", balance_min=1)),
        ("unknown", check("nobody", balance_min=1)),
        ("no such code", open_("new", currency="CHF")),
        ("undone", open_("new"), pay("new", "shop", 1), hold("ann", "shop", 1), capture(*stay, 1, beyond_hold=True)),
        ("brief", hold("ext", "shop", 1, expires_in_ms=1)),
    ]:
        submit(bank, tx_id, *legs)
    bank.wait(MS)
    return tuple(bank.ledger.freeze().blocks())


def with_fields(at, **fields):
    blocks = list(sound_blocks())
    blocks[at] = attrs.evolve(blocks[at], **fields)
    return blocks


def replaced(column, place, value):
    column = copy(column)
    column[place] = value
    return column


def fault_of(blocks):
    with pytest.raises(StateInvalid) as refused:
        restored(blocks)
    return str(refused.value)


@pytest.mark.parametrize(
    "closings", [(), (Closing("1970-01-01", 3, END_OF_OCTOBER), Closing("2026-10-31", 3, END_OF_OCTOBER))]
)
def test_a_state_with_rows_of_every_kind_is_restored_as_it_was(closings):
    blocks = with_fields(HEAD, closings=closings)
    assert list(restored(blocks).freeze().blocks()) == blocks


@pytest.mark.parametrize(
    ("fields", "words"),
    [
        ({"other_rows": 99}, "rows are no transfers"),
        ({"holds_placed": 0}, "1 of 0 holds open"),
        ({"closings": (Closing("2026-02-30", 3, END_OF_OCTOBER),)}, "a malformed day"),
        ({"closings": (Closing("1969-12-31", 3, END_OF_OCTOBER),)}, "a malformed day"),
        ({"closings": (Closing("2026-10-31", 3, END_OF_OCTOBER),) * 2}, "closed periods out of order"),
        ({"closings": (Closing("2026-10-31", 99, END_OF_OCTOBER),)}, "log indexes out of order"),
        ({"closings": (Closing("2026-10-31", 3, END_OF_OCTOBER - 1),)}, "a period closed early"),
        ({"currencies": (Currency("EUR", 2, True), Currency("", 0))}, "a malformed currency code"),
        ({"currencies": (Currency("EUR", 2), Currency("JPY", 0))}, "no default currency"),
        ({"currencies": (Currency("EUR", 3, True), Currency("JPY", 0))}, "no default currency"),
        ({"currencies": (DEFAULT_CURRENCY, Currency("JPY", 0, True))}, "a malformed currency"),
    ],
)
def test_an_impossible_head_is_refused(fields, words):
    assert words in fault_of(with_fields(HEAD, **fields))


@pytest.mark.parametrize(
    ("name", "place", "value", "words"),
    [
        ("spend_untils", slice(1), [], "unequal length"),
        ("spend_untils", 0, 1, "a malformed spend_until"),
        ("floors", 0, NO_FLOOR - 1, "a bound outside"),
        ("states", 0, "", "an unknown state"),
        ("currencies", 0, 1, "an opening balance in another currency"),
    ],
)
def test_an_impossible_setting_is_refused(name, place, value, words):
    settings = sound_blocks()[ACCOUNTS].settings
    settings = attrs.evolve(settings, **{name: replaced(getattr(settings, name), place, value)})
    assert words in fault_of(with_fields(ACCOUNTS, settings=settings))


def test_impossible_velocity_limits_are_refused():
    first, second = sound_blocks()[ACCOUNTS].velocity[0]
    for velocity, words in [
        ({8: (first,)}, "velocity limits out of order"),
        ({0: ()}, "malformed velocity limits"),
        ({0: (second, first)}, "malformed velocity limits"),
        ({0: (first._replace(limit=Limit("out", "year", 1)),)}, "malformed velocity limits"),
        ({0: (first._replace(amount=-1),)}, "a malformed use"),
        ({0: (first._replace(resets_ns=0),)}, "a malformed use"),
        ({0: (first._replace(first_hold=4),)}, "a malformed use"),
    ]:
        assert words in fault_of(with_fields(ACCOUNTS, velocity=velocity)), velocity


@pytest.mark.parametrize(
    ("tx_id", "name", "value", "words"),
    [
        (EXPIRY, "ids", "x", "an expiry with an id"),
        (EXPIRY, "ids", "x\n", "a malformed id"),
        ("stay", "ids", "", "a malformed id"),
        ("back", "amounts", 8, "a reversal that was not possible"),
        ("JPY", "sources", ANN, "do not fit the statuses"),
        ("more#1", "targets", ANN, "do not fit the statuses"),
        ("stay", "targets", 0, "do not fit the statuses"),
        ("stay", "targets", ANN, "do not fit the statuses"),
    ],
)
def test_an_impossible_field_of_a_row_is_refused(tx_id, name, value, words):
    rows = sound_blocks()[ROWS]
    assert words in fault_of(with_fields(ROWS, **{name: replaced(getattr(rows, name), rows.ids.index(tx_id), value)}))


@pytest.mark.parametrize(
    ("tx_id", "name", "value", "words"),
    [
        ("JPY", "exponent", None, "half a currency"),
        ("october", "last_day", None, "a malformed row of a closed period"),
        ("part", "hold", None, "a malformed row of a hold"),
        ("part", "held", None, "a malformed row of a hold"),
        ("less", "released", None, "a malformed row of a hold"),
        ("stay", "released", 1, "a malformed row of a hold"),
        ("paid", "beyond_hold", True, "a malformed capture beyond"),
        ("part", "beyond", 1, "a malformed capture beyond"),
        ("tip", "beyond", 13, "a malformed capture beyond"),
        ("tip", "beyond", 12, "a malformed capture beyond"),
        ("late", "beyond", 2, "a malformed capture beyond"),
        ("back", "reverses", "nothing", "a reversal that was not possible"),
        ("back", "reverses", "stay", "a reversal that was not possible"),
        ("paid", "reverses", "back", "a reversal that was not possible"),
    ],
)
def test_an_optional_value_that_is_missing_or_impossible_is_refused(tx_id, name, value, words):
    rows = sound_blocks()[ROWS]
    column = replaced(rows.optional[name], rows.ids.index(tx_id), value)
    optional = {**rows.optional, name: {row: column[row] for row in sorted(column) if column[row] is not None}}
    assert words in fault_of(with_fields(ROWS, optional={key: values for key, values in optional.items() if values}))


def test_a_leg_with_one_account_cannot_name_a_second_one():
    pairs = sound_blocks()[ROWS].unknown_pairs
    pairs = replaced(pairs, pairs.index(("nobody", "")), ("nobody", "other"))
    assert "do not fit the account numbers" in fault_of(with_fields(ROWS, unknown_pairs=pairs))


def test_a_plain_transfer_from_an_account_to_itself_is_refused():
    bank = Bank()
    bank.apply(create("a", 1), create("b"), batch(("t", "a", "b", 1)))
    *blocks, rows = bank.ledger.freeze().blocks()
    assert "do not fit the statuses" in fault_of([*blocks, attrs.evolve(rows, targets=rows.sources)])


@pytest.mark.parametrize(
    ("fields", "words"),
    [
        ({"hold_id": "a\n"}, "a malformed id"),
        ({"expires_ns": -1}, "the expiry of a hold"),
        ({"created_ns": moment("2027-01-01T00:00")}, "the time of a hold"),
        ({"parts": HOLD_PARTS_MAX + 1}, "the parts of a hold"),
        ({"extensions": HOLD_EXTENSIONS_MAX + 1}, "the extensions of a hold"),
        ({"target": CLOSED + 1}, "an account's number"),
        ({"target": CLOSED}, "a closed account's hold"),
        ({"target": YEN}, "accounts do not fit"),
    ],
)
def test_an_impossible_hold_is_refused(fields, words):
    [stay] = sound_blocks()[HOLDS].holds
    assert words in fault_of(with_fields(HOLDS, holds=[stay._replace(**fields)]))


@pytest.mark.parametrize("legs", [[pay("ext", "shop", 3)], [pay("ann", "fees", 2)]], ids=["source", "target"])
def test_a_hold_may_bring_an_account_to_the_limit_of_64_bits_but_not_beyond(legs):
    bank = town()
    assert submit(bank, "t", *legs, hold("ext", "fees", BALANCE_MAX - 2)).reason is Reason.OK
    *blocks, last = bank.ledger.freeze().blocks()
    assert restored([*blocks, last]).open_hold_count == 1
    larger = last.holds[0]._replace(amount=BALANCE_MAX - 1, held=BALANCE_MAX - 1)
    assert "pass 64 bits" in fault_of([*blocks, attrs.evolve(last, holds=[larger])])

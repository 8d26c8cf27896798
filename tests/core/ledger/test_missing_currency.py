"""A leader keeps exactly those payments out of the log that only lack their currency (K67)."""

from random import Random

import attrs
import pytest

from bankd.core.ledger.commands import SubmitTransactions, SubmitTransfers
from bankd.core.ledger.missing_currency import whole_outcome
from bankd.core.ledger.partial_writes import other_payments
from bankd.types import NO_FLOOR, Reason
from tests.core.ledger.bank import Bank
from tests.core.ledger.legs import currency, hold, open_, pay, submit, transaction

CURRENCIES = {"e1": "", "e2": "", "y1": "JPY", "y2": "JPY", "d1": "USD", "d2": "USD"}


def new_bank():
    bank = Bank()
    openings = [
        open_(name, floor=NO_FLOOR, **({"currency": code} if code else {})) for name, code in CURRENCIES.items()
    ]
    assert submit(bank, "setup", currency("JPY", 0), currency("USD", 2), *openings).reason is Reason.OK
    return bank


def draw_payment(random):
    source, target = random.sample([*CURRENCIES, "ghost"], 2)
    if random.random() < 0.6 and source != "ghost":  # Most payments are within one currency.
        target = source[0] + "12"[source[1] == "1"]
    return source, target, random.choice(["", "", "JPY", "USD"])


def lacking(source, target, named):
    """The model: the currency that a payment only lacks, or ""."""
    code = CURRENCIES.get(source, "")
    return code if not named and code == CURRENCIES.get(target) else ""


def as_leader(bank, command):
    missing = bank.ledger.missing_currencies(command)
    others = other_payments(command, missing)
    return whole_outcome(command, others and bank.apply(others)[0], missing)


def balances(bank):
    return bank.balances(list(CURRENCIES))


@pytest.mark.parametrize("seed", range(5))
def test_batch_gets_the_outcomes_of_a_ledger_that_logs_every_row(seed):
    random, screened, plain = Random(seed), new_bank(), new_bank()
    for number in range(30):
        payments = [draw_payment(random) for _ in range(random.randint(1, 6))]
        sources, targets, codes = zip(*payments, strict=True)
        ids = [f"{number}-{row}" for row in range(len(payments))]
        batch = SubmitTransfers(ids, sources, targets, [5] * len(ids), {"currency": codes} if any(codes) else {})
        missing = screened.ledger.missing_currencies(batch)
        expected = {row: code for row, payment in enumerate(payments) if (code := lacking(*payment))}
        assert {row: found.code for row, found in missing.items()} == expected

        done = as_leader(screened, batch)
        [logged] = plain.apply(batch)
        assert done.outcomes == logged.outcomes
        assert {row: one.reason for row, one in done.details.items()} == {
            row: one.reason for row, one in logged.details.items()
        }
        assert {row: one.needed_currency for row, one in done.details.items() if one.needed_currency} == expected
        assert [screened.status(tx_id) is None for tx_id in ids] == [row in expected for row in range(len(ids))]
        assert balances(screened) == balances(plain)


@pytest.mark.parametrize("seed", range(5))
def test_transactions_succeed_exactly_as_in_a_ledger_that_logs_all_of_them(seed):
    random, screened, plain = Random(seed), new_bank(), new_bank()
    for number in range(30):
        drawn = [[draw_payment(random) for _ in range(random.randint(1, 3))] for _ in range(random.randint(1, 4))]
        sent = [
            transaction(
                f"{number}-{position}",
                *[random.choice([pay, hold])(*pair, 5, **({"currency": code} if code else {})) for *pair, code in legs],
            )
            for position, legs in enumerate(drawn)
        ]
        missing = screened.ledger.missing_currencies(SubmitTransactions(sent))
        faults = [[(code, leg) for leg, one in enumerate(legs, 1) if (code := lacking(*one))] for legs in drawn]
        assert {position: one[:2] for position, one in missing.items()} == {
            position: found[0] for position, found in enumerate(faults) if found
        }

        done = as_leader(screened, SubmitTransactions(sent))
        [logged] = plain.apply(SubmitTransactions(sent))
        assert set(done.currencies) == set(logged.currencies)
        for position, (ours, theirs) in enumerate(zip(done.outcomes, logged.outcomes, strict=True)):
            if position in missing:
                assert (ours.reason, ours.needed_currency, ours.leg) == (
                    Reason.CURRENCY_MISMATCH,
                    *missing[position][:2],
                )
                assert theirs.reason is not Reason.OK
            else:
                assert attrs.evolve(ours, index=theirs.index, time_ns=theirs.time_ns) == theirs
        assert balances(screened) == balances(plain)


def missing_in(bank, tx_id, *legs):
    missing = bank.ledger.missing_currencies(SubmitTransactions([transaction(tx_id, *legs)]))
    return {position: (one.code, one.leg) for position, one in missing.items()}


def test_account_that_an_earlier_leg_opens_counts():
    assert missing_in(new_bank(), "t", open_("y3", currency="JPY"), pay("y1", "y3", 1)) == {0: ("JPY", 2)}


def test_code_that_may_still_become_the_default_currency_proves_nothing():
    bank = new_bank()
    legs = currency("EUR", 2, is_default=True), open_("a", currency="EUR", floor=-1), open_("b", currency="EUR")
    legs += (pay("a", "b", 1),)
    assert missing_in(bank, "t", *legs) == {}
    assert submit(bank, "t", *legs).reason is Reason.OK


@pytest.mark.parametrize("recorded", [pay("y1", "y2", 1), pay("y1", "y2", 1, currency="JPY")])
def test_recorded_id_is_left_to_the_ledger(recorded):
    """It gets the refusal that an earlier release has recorded, or a conflict with what was paid."""
    bank = new_bank()
    submit(bank, "t", recorded)
    assert missing_in(bank, "t", pay("y1", "y2", 1)) == {}
    assert missing_in(bank, "u", pay("y1", "y2", 1)) == {0: ("JPY", 1)}


def test_id_that_another_row_of_the_batch_uses_is_left_to_the_ledger():
    batch = SubmitTransfers(["t", "t", "u", "u"], ["y1"] * 4, ["y2"] * 4, [7] * 4, {"currency": ["", "JPY", "", ""]})
    assert list(new_bank().ledger.missing_currencies(batch)) == [2, 3]

"""Each argument of a call survives being stored, and the outbox stores only legs that the bank accepts."""

from unittest.mock import patch

import attrs
import pytest

from bankd import Prefix, errors, legs
from bankd.sql import calls
from bankd.sql.core.bank import Bank
from tests.sql.apps import balances_of, move, once, reason_of, reserve_from, spend_from
from tests.sql.repair.support import DAY, lost_by_database

pytestmark = once


def test_refund_goes_to_the_payer_and_the_part_that_the_call_names(app, ledger):
    ledger.submit([*move("ann", "bob", 10), *move("cy", "bob", 10, force=True)], tx_id="sale")
    table = [
        ({"payer": ["ann", "cy"], "pro_rata": True}, {"ann": 1, "cy": 1}),
        ({"payer": "ann"}, {"ann": 2}),
        ({"payer": Prefix("ann")}, {"ann": 2}),
        ({"account": "ann", "payer": "ann"}, {"ann": 2}),
        ({"legs": ["sale#2"]}, {"cy": 2}),
    ]
    for number, (arguments, expected) in enumerate(table):
        refund = app.pay(f"r{number}", calls.reverse_transaction("sale", amount=2, **arguments))
        assert {leg.target: leg.amount for leg in refund.legs} == expected
    for number, arguments in enumerate([{}, {"pro_rata": True}, {"account": "ann"}]):
        call = calls.reverse_transaction("sale", amount=2, **arguments)
        assert reason_of(errors.InvalidArgument, app.pay, f"no-payer{number}", call) == "PAYER_NEEDED"
    with pytest.raises(ValueError, match="payer needs an amount"):
        calls.reverse_transaction("sale", payer="ann")


def test_only_the_refund_of_a_part_is_stored_under_a_name_that_0_12_0_does_not_know(app, ledger):
    parts = [{"amount": 1}, {"account": "bob"}, {"prefix": "bob"}, {"amount": 1, "payer": "ann"}, {"legs": ["sale#1"]}]
    table = [(calls.reverse_transaction("sale", **part), "reverse_by_rule") for part in parts]
    table += [(calls.reverse_transaction("sale", force=force), "reverse_transaction") for force in (False, True)]
    table += [(spend_from("a", "bob", 1), "spend"), (calls.settle("job", 1), "settle")]
    for number, (call, _) in enumerate(table):
        app.promise(f"r{number}", call)
    stored = app.query("SELECT json_extract(request, '$.call.name') FROM bankd_outbox ORDER BY tx_id")
    assert stored == [(name,) for _, name in table]


def test_refused_refund_says_that_its_correction_needs_a_new_id(app, ledger):
    ledger.submit([*move("ann", "bob", 10), *move("bob", "ann", 2)], tx_id="sale")
    unclear = calls.reverse_transaction("sale", amount=4, payer="ann")
    advice = "^this id is used up, so a corrected call needs a new tx_id: a part of sale needs its legs named"
    with lost_by_database(app):
        for _ in ("planned", "stored"):
            with pytest.raises(errors.InvalidArgument, match=f"{advice}.*give only legs=.*sale#2") as refused:
                app.pay("r1", unclear)
            assert (refused.value.reason, refused.value.metadata["reverses"]) == ("LEGS_NEEDED", "sale")
    with pytest.raises(errors.InvalidArgument, match=advice):  # Now only the tombstone has it.
        app.pay("r1", unclear)
    corrected = calls.reverse_transaction("sale", legs={"sale#1": 5, "sale#2": 1})
    assert reason_of(errors.IdConflict, app.pay, "r1", corrected) == "ID_CONFLICT"
    assert [leg.amount for leg in app.pay("r2", corrected).legs] == [1, 5]


def test_prefix_pays_in_the_currency_of_the_call_and_reserves_for_its_time(app, ledger):
    ledger.add_currency("EUR", exponent=2, default=True)
    ledger.add_currency("PTS", exponent=0)
    ledger.submit([legs.open(name, currency="PTS", floor=-9) for name in ("amy", "prizes")])
    assert app.pay("points", spend_from("a", "prizes", 1, currency="PTS")).legs[0].source == "amy"
    for tx_id, lifetime in {"day": DAY, "never": legs.NEVER}.items():
        assert app.pay(tx_id, reserve_from("a", "bob", 1, expires_in=lifetime)).legs[0].source == "ann"
    ledger.clock.advance(400 * DAY)
    assert [ledger.get_hold(tx_id).state for tx_id in ("day", "never")] == ["expired", "open"]


def test_adopted_payment_is_not_resent_from_the_legs_that_a_tenant_sees(app, ledger, restored):
    for tx_id, seen in {"whole": 2, "part": 1}.items():
        paid = ledger.submit(move("ann", "bob", 5) * 2, tx_id=tx_id, labels={"bankd.outbox": "shop"})
        view = {"whole": ledger.get_transaction("whole"), tx_id: attrs.evolve(paid, legs=paid.legs[:seen])}
        with patch.object(Bank, "get_transaction", side_effect=view.get):
            app.outbox.adopt(tx_id)
    app.client = restored
    with pytest.raises(errors.BankError, match="part cannot be resent: it was adopted without its legs"):
        app.outbox.resend()
    assert balances_of(restored)["bob"] == 10
    app.outbox.dismiss("part")
    assert reason_of(errors.IdConflict, app.promise, "part", 7) == "ID_CONFLICT"


@pytest.mark.parametrize("beyond_hold", [False, True])
def test_lost_settlement_repeats_its_legs_although_its_holds_look_different_now(app, ledger, beyond_hold):
    ledger.submit([legs.hold("ann", "bob", 10)] * 2, tx_id="job")
    ledger.release("job#1", 4)
    with lost_by_database(app):
        app.pay("a", call := calls.settle("job", 8, beyond_hold=beyond_hold))
    assert (app.pay("a", call).repeated, balances_of(ledger)["bob"]) == (True, 8)


def test_adopted_capture_is_not_resent_as_a_transfer(app, ledger, restored):
    ledger.capture(ledger.hold("ann", "bob", 5), tx_id="a", labels={"bankd.outbox": "shop"})
    app.outbox.adopt("a")
    app.client = restored
    assert (reason_of(errors.BankError, app.outbox.resend), balances_of(restored)["bob"]) == ("RESEND_DIFFERS", 0)

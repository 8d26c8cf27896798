"""A `settle` with `beyond_hold` in the outbox, if something comes between its stored legs and their sending."""

from datetime import timedelta

import pytest

from bankd import errors
from bankd.sql import Pending, calls
from bankd.sql.core import requests
from tests.sql.apps import balances_of, once


@once
def test_a_charge_whose_share_was_spent_meanwhile_is_paid_once_under_a_new_id(app, ledger, monkeypatch):
    async def fail(*_):
        raise errors.Unavailable(errors.Refusal(errors.Code.UNAVAILABLE, "NO_LEADER", "there is no leader"))

    ledger.reserve(["ann", "cy"], "bob", 10, tx_id="job", expires_in=timedelta(hours=1))
    charge = calls.settle("job", 150, beyond_hold=True, force=True)
    with monkeypatch.context() as patch:
        patch.setattr(requests, "submit", fail)
        with pytest.raises(Pending):
            app.pay("cost:1", charge)
    ledger.transfer("ann", "cy", 5)
    with pytest.raises(errors.CheckFailed):
        app.outbox.send("cost:1")
    app.pay("cost:2", charge)
    with pytest.raises(errors.HoldNotOpen):
        app.pay("cost:3", charge)
    assert balances_of(ledger) == {"ann": 0, "bob": 150, "cy": -50}

"""Charges in the outbox: something comes between the stored legs and their sending, or no account can pay."""

from datetime import timedelta

import pytest

from bankd import Prefix, errors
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


@once
def test_a_prefix_without_an_open_account_is_a_lack_of_funds_and_stored_under_its_parent_class(app, ledger):
    ledger.create_account("gone:1")
    ledger.close_account("gone:1")
    for prefix, kind in ("new:", errors.InvalidArgument), ("gone:", errors.AccountClosed):
        app.promise(prefix, calls.spend(Prefix(prefix), "bob", 60))
        for _ in range(2):
            with pytest.raises(errors.InsufficientFunds) as caught:
                app.outbox.send(prefix)
            assert (isinstance(caught.value, kind), caught.value.shortfall) == (True, 60)
        assert requests.encode_error(caught.value).startswith(f'["{kind.__name__}"')

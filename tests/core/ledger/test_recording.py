"""Nodes of different releases record the same rows, so that their digests agree during an upgrade (S3)."""

import attrs
import pytest

from bankd.core.velocity import pack_limits
from bankd.values.velocity_limits import Limit
from tests.core.ledger.bank import batch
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
from tests.core.ledger.timed_bank import DAY, town


@pytest.mark.parametrize("uses_fast_path", [False, True])
def test_every_kind_of_row_has_the_digest_of_release_0_10_0(uses_fast_path):
    bank, stay = town(), ("stay", "ann", "shop")
    bank.ledger.uses_fast_path = uses_fast_path
    bank.run(currency("EUR", 2, is_default=True), close_period("2026-10-31"))
    bank.run(
        open_("grant", spend_until=bank.time_ns + DAY), update("ext", velocity=pack_limits([Limit("out", "day", 9)]))
    )
    bank.apply(attrs.evolve(batch(("plain", "ann", "shop", 1)), optional={"currency": ["EUR"]}))
    submit(bank, "stay", hold("ann", "shop", 20, currency="EUR"), caller="till", labels={"k": "v"})
    bank.run(extend(*stay, 5), release(*stay, 1), capture(*stay, 4, keep_open=True))
    bank.run(capture(*stay, 20))
    bank.run(capture(*stay, 3, beyond_hold=True), pay("grant", "shop", 5, up_to=True), hold("ext", "shop", 9))
    assert bank.run(pay("ext", "shop", 1)) == "VELOCITY_EXCEEDED"
    assert bank.run(open_("new"), check("new", balance_min=1)) == "CHECK_FAILED"
    assert submit(bank, "stay", pay("ann", "shop", 1)).differs
    bank.wait(7 * DAY)
    assert bank.ledger.digest.hex() == "3f6eaa5dcfd87e327790ccf754963fe3"

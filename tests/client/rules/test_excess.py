"""Charges beyond a hold at their limits: the number of legs, which is lowered to 2, and the cap of a source."""

from datetime import timedelta

from bankd import AtMost
from bankd.client.rules import excess


def test_link_to_the_expired_hold_is_left_out_if_it_has_no_room(bank, monkeypatch):
    monkeypatch.setattr(excess, "LEGS_MAX", 2)
    for account in "plan", "paid", "shop":
        bank.create_account(account, initial_balance=5)
    job = bank.reserve(["plan", "paid"], "shop", 1, expires_in=timedelta(hours=1))
    bank.clock.advance(timedelta(hours=2))
    assert [leg.amount for leg in bank.settle(job, 7, beyond_hold=True, tx_id="excess").legs] == [5, 2]


def test_earlier_capture_counts_against_the_cap_of_a_source(bank):
    for account in "plan", "paid", "shop":
        bank.create_account(account, initial_balance=20)
    job = bank.reserve([AtMost("plan", 6), "paid"], "shop", 4)
    bank.capture(job.legs[0].tx_id, 2, final=False)
    bank.settle(job, 10, beyond_hold=True, tx_id="excess")
    assert [bank.get_account(account).balance for account in ("plan", "paid", "shop")] == [14, 14, 32]

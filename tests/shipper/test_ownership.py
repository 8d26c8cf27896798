"""The rules by which instances take the bank from each other. test_turn_histories.py tries them together."""

import attrs
import pytest

from bankd.shipper.notes import Tenure
from bankd.shipper.ownership import (
    GRACE_S,
    PROBATION_RENEW_S,
    PROBATION_SILENT_S,
    RENEW_S,
    SILENT_S,
    Holder,
    denial_of_claim,
    holder_of,
    must_claim,
    new_owner,
    renewal_s,
)
from bankd.storage.archive.objects import OWNER_NAME_BYTES_MAX, Site
from bankd.values.backup_tickets import LEASE_S, Standing

S = 10**9
BLUE, GREEN, RED = (Site(host, "/data") for host in ("blue", "green", "red"))


def paid(owner):
    return attrs.evolve(owner, has_paid=True)


def taken_by(site, owner, at_s):
    return paid(new_owner(owner.id + 1, site, at_s * S, after=owner, is_taken=True, wants_to_pay=True))


READER = new_owner(1, BLUE, 0)
WRITER = new_owner(1, BLUE, 0, wants_to_pay=True)
PAYER = paid(WRITER)
SUCCESSOR = taken_by(GREEN, PAYER, 0)


@pytest.mark.parametrize(
    ("owner", "seen_s", "now_s", "holder"),
    [
        (None, 0, 0, Holder.NOBODY),
        (READER, 0, 1, Holder.READER),
        (WRITER, 0, 9, Holder.ARRIVING),
        (WRITER, 0, 11, Holder.READER),
        (PAYER, 0, 1, Holder.PAYER),
        (PAYER, 100, 165, Holder.PAYER),
        (PAYER, 100, 166, Holder.NOBODY),
        (PAYER, 100, 0, Holder.PAYER),  # The owner's clock is ahead.
        (SUCCESSOR, 100, 110, Holder.PAYER),
        (SUCCESSOR, 100, 111, Holder.NOBODY),
        (SUCCESSOR, 299, 331, Holder.PAYER),  # Its probation has ended, so its next sign comes after 30 s.
        (new_owner(1, BLUE, 100 * S), 0, 101, Holder.READER),  # A claim carries the time of the entry before it.
    ],
)
def test_an_owner_holds_the_bank_until_it_falls_silent(owner, seen_s, now_s, holder):
    assert holder_of(owner, is_closed=False, seen_ns=seen_s * S, now_ns=now_s * S, own=Tenure()) is holder


def test_a_closed_owner_and_an_earlier_start_of_the_same_folder_hold_nothing():
    assert holder_of(PAYER, is_closed=True, seen_ns=0, now_ns=0, own=Tenure()) is Holder.NOBODY
    assert holder_of(PAYER, is_closed=False, seen_ns=0, now_ns=0, own=Tenure(PAYER.id)) is Holder.NOBODY


@pytest.mark.parametrize(
    ("holder", "claims_for"),
    [
        (Holder.NOBODY, {Standing.READS, Standing.EXPIRES, Standing.WRITES}),
        (Holder.READER, {Standing.EXPIRES, Standing.WRITES}),
        (Holder.ARRIVING, set()),
        (Holder.PAYER, {Standing.EXPIRES, Standing.WRITES}),
    ],
)
def test_a_standby_claims_only_for_the_calls_that_need_it(holder, claims_for):
    assert {standing for standing in Standing if must_claim(standing, holder)} == claims_for


def test_an_owner_renews_often_for_five_minutes_after_it_has_taken_the_bank_from_a_payer():
    after_reader = taken_by(GREEN, READER, 0)
    after_close = new_owner(2, GREEN, 0, after=PAYER)
    assert [renewal_s(owner, 0) for owner in (None, PAYER, after_reader, after_close)] == [30] * 4
    assert [renewal_s(SUCCESSOR, now_s * S) for now_s in (299, 300)] == [3, 30]


def test_a_third_turn_within_a_minute_is_denied_to_the_same_two_instances():
    assert denial_of_claim(SUCCESSOR, BLUE, 1 * S) is None
    back = taken_by(BLUE, SUCCESSOR, 5)
    message = str(denial_of_claim(back, GREEN, 59 * S))
    assert "the instance on blue:/data" in message
    assert "this one on green:/data" in message
    assert denial_of_claim(back, RED, 6 * S) is None
    assert denial_of_claim(back, GREEN, 60 * S) is None


def test_a_long_name_keeps_its_host_and_its_last_folder():
    name = new_owner(1, Site("blue", "/ü" * 200 + "/bank"), 0).name
    assert (name[:5], name[-5:]) == ("blue:", "/bank")
    assert len(name.encode()) <= OWNER_NAME_BYTES_MAX


def test_a_lease_ends_before_the_grace_and_one_lost_renewal_is_no_silence():
    assert GRACE_S > LEASE_S
    assert SILENT_S > 2 * RENEW_S
    assert PROBATION_SILENT_S > 2 * PROBATION_RENEW_S

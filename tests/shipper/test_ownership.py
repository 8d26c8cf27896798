"""The rules by which instances take the bank from each other. test_turn_histories.py tries them together."""

import attrs
import pytest

from bankd.core.ledger.queries import Stamp
from bankd.shipper.notes import Tenure
from bankd.shipper.ownership import (
    FORMERS,
    GRACE_S,
    PROBATION_RENEW_S,
    PROBATION_SILENT_S,
    RENEW_S,
    SILENT_S,
    Holder,
    Watch,
    denial_of_claim,
    holder_of,
    must_claim,
    new_owner,
    renewal_s,
)
from bankd.storage.archive.objects import (
    OWNER_NAME_BYTES_MAX,
    SUMMARY_BYTES_MAX,
    Former,
    LogSummary,
    Owner,
    Point,
    Site,
    encode,
)
from bankd.values.backup_tickets import LEASE_S, Standing

S = 10**9
BLUE, GREEN, RED = (Site(host, "/data") for host in ("blue", "green", "red"))


def paid(owner):
    return attrs.evolve(owner, has_paid=True)


def taken_by(site, owner, at_s):
    return paid(new_owner(owner.id + 1, site, at_s * S, owner.rank + 1, after=owner, is_taken=True, wants_to_pay=True))


READER = new_owner(1, BLUE, 0, 1)
WRITER = new_owner(1, BLUE, 0, 1, wants_to_pay=True)
PAYER = paid(WRITER)
SUCCESSOR = taken_by(GREEN, PAYER, 0)
BACK = attrs.evolve(taken_by(BLUE, SUCCESSOR, 70), rank=PAYER.rank, has_returned=True)
AGAIN = attrs.evolve(taken_by(GREEN, BACK, 80), rank=SUCCESSOR.rank, has_returned=True)


def holder_at(owner, now_s, *, seen_s=0, paid_s=0, is_closed=False, own_id=0, rank=0):
    end = Point(1, b"", seen_ns=seen_s * S)
    owner = owner and attrs.evolve(owner, called_ns=paid_s * S)
    return holder_of(owner, end, is_closed=is_closed, now_ns=now_s * S, own=Tenure(own_id, rank))


@pytest.mark.parametrize(
    ("owner", "seen_s", "now_s", "holder"),
    [
        (None, 0, 0, Holder.NOBODY),
        (READER, 0, 1, Holder.READER),
        (WRITER, 0, 9, Holder.ARRIVING),
        (WRITER, 0, 11, Holder.READER),
        (PAYER, 0, 1, Holder.PAYER),
        (PAYER, 100, 165, Holder.PAYER),
        (PAYER, 100, 166, Holder.SILENT),
        (PAYER, 100, 0, Holder.PAYER),  # The owner's clock is ahead.
        (SUCCESSOR, 10, 20, Holder.PAYER),
        (SUCCESSOR, 10, 21, Holder.SILENT),
        (SUCCESSOR, 59, 91, Holder.PAYER),  # Its probation has ended, so its next sign comes after 30 s.
        (new_owner(1, BLUE, 100 * S, 1), 0, 101, Holder.READER),  # A claim carries the time of the entry before it.
    ],
)
def test_an_owner_holds_the_bank_until_it_falls_silent(owner, seen_s, now_s, holder):
    assert holder_at(owner, now_s, seen_s=seen_s) is holder


@pytest.mark.parametrize(
    ("owner", "other", "paid_s", "now_s", "holder"),
    [
        (SUCCESSOR, PAYER, 1, 59, Holder.KEEPER),  # The old instance may still be finishing its work.
        (SUCCESSOR, PAYER, 60, 60, Holder.PAYER),
        (BACK, SUCCESSOR, 71, 71, Holder.PAYER),  # A late write of the old instance never locks the new one out.
        (AGAIN, PAYER, 900, 959, Holder.KEEPER),
        (AGAIN, PAYER, 900, 960, Holder.PAYER),
    ],
)
def test_only_a_newer_instance_keeps_another_one_out(owner, other, paid_s, now_s, holder):
    assert holder_at(owner, now_s, seen_s=now_s, paid_s=paid_s, rank=other.rank) is holder
    assert holder_at(owner, now_s, seen_s=now_s, paid_s=paid_s) is Holder.PAYER


def test_a_closed_owner_and_an_earlier_start_of_the_same_folder_hold_nothing():
    assert holder_at(PAYER, 0, is_closed=True) is holder_at(PAYER, 0, own_id=PAYER.id) is Holder.NOBODY


@pytest.mark.parametrize(
    ("outage", "last_sign_s", "gone_s"), [(range(0), 0, 66), (range(0), 30, 96), (range(50, 60), 0, 126)]
)
def test_an_owner_is_seen_to_be_gone_only_while_the_store_works(outage, last_sign_s, gone_s):
    watch = Watch()

    def is_gone(now_s):
        watch.note_look(now_s)
        return watch.is_gone(now_s >= last_sign_s)

    assert next(now_s for now_s in range(200) if now_s not in outage and is_gone(now_s)) == gone_s


@pytest.mark.parametrize(
    ("holder", "claims_for"),
    [
        (Holder.NOBODY, {Standing.READS, Standing.EXPIRES, Standing.WRITES}),
        (Holder.SILENT, {Standing.EXPIRES, Standing.WRITES}),
        (Holder.READER, {Standing.EXPIRES, Standing.WRITES}),
        (Holder.ARRIVING, set()),
        (Holder.KEEPER, set()),
        (Holder.PAYER, {Standing.EXPIRES, Standing.WRITES}),
    ],
)
def test_a_standby_claims_only_for_the_calls_that_need_it(holder, claims_for):
    assert {standing for standing in Standing if must_claim(standing, holder)} == claims_for


def test_an_owner_renews_often_for_a_minute_after_it_has_taken_the_bank_from_a_payer():
    after_reader = taken_by(GREEN, READER, 0)
    after_close = new_owner(2, GREEN, 0, 2, after=PAYER)
    assert [renewal_s(owner, 0) for owner in (None, PAYER, after_reader, after_close)] == [30] * 4
    assert [renewal_s(SUCCESSOR, now_s * S) for now_s in (59, 60)] == [3, 30]


def test_a_third_turn_within_a_minute_is_denied_to_the_same_two_instances():
    assert denial_of_claim(SUCCESSOR, BLUE, 1 * S) is None
    back = taken_by(BLUE, SUCCESSOR, 5)
    message = str(denial_of_claim(back, GREEN, 59 * S))
    assert "the instance on blue:/data" in message
    assert "this one on green:/data" in message
    assert denial_of_claim(back, RED, 6 * S) is None
    assert denial_of_claim(back, GREEN, 60 * S) is None


def test_a_long_name_keeps_its_host_and_its_last_folder():
    name = new_owner(1, Site("blue", "/ü" * 200 + "/bank"), 0, 1).name
    assert (name[:5], name[-5:]) == ("blue:", "/bank")
    assert len(name.encode()) <= OWNER_NAME_BYTES_MAX


def test_the_largest_owner_fits_into_a_summary():
    most = 2**63 - 1
    point = Point(most, bytes(16), most, most, most, bytes(16), Stamp(most, bytes(8), bytes(16), True), most)
    owner = Owner(
        most, "x" * OWNER_NAME_BYTES_MAX, most, True, True, (Former(2**32 - 1, most),) * FORMERS, most, True, most
    )
    summary = LogSummary(point, attrs.evolve(point, index=most - 1), most, 2**32 - 1, most, True, owner)
    assert len(encode(summary)) <= SUMMARY_BYTES_MAX


def test_a_lease_ends_before_the_grace_and_one_lost_renewal_is_no_silence():
    assert GRACE_S > LEASE_S
    assert SILENT_S > 2 * RENEW_S
    assert PROBATION_SILENT_S > 2 * PROBATION_RENEW_S

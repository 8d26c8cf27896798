"""Extensions of holds and captures beyond them, through the client and against the real ledger (K61 to K64)."""

from datetime import timedelta

import pytest

from bankd import errors
from bankd.client import NEVER, NO_FLOOR, Limit, SyncBankClient, TransactionRequest, legs
from bankd.types import BALANCE_MAX, LegKind
from tests.client.every_client import every_client
from tests.client.fake_server import FakeServer

H = {"source": "ann", "target": "card"}
DAY_NS = 86_400 * 10**9


@pytest.fixture
def server():
    """Ann has 1000, of which "h" holds 450 for the card. The card takes 600 a day, in one payment."""
    with FakeServer() as server, SyncBankClient(server.address) as client:
        server.bank.open_account("ann", 1000)
        client.submit([legs.open("card", velocity=[Limit("in", "day", amount=600, count=1)]), legs.open("shop")])
        client.hold("ann", "card", 450, tx_id="h")
        yield server


def beyond(hold, amount, target="card", **options):
    return legs.capture(hold, amount, source="ann", target=target, beyond_hold=True, **options)


def used(client):
    [use] = client.get_account("card").velocity
    return use.amount, use.count


@every_client
async def test_hold_grows_is_captured_with_a_tip_and_is_refunded_as_one_payment(client, server):
    more = await client.extend_hold("h", 60, expires_in=timedelta(days=30), tx_id="more")
    grown = await client.get_hold("h")
    assert (grown.amount, grown.held, grown.expires_ns) == (510, 510, more.time_ns + 30 * DAY_NS)
    assert (await client.list_holds()).holds == (grown,)
    paid = await client.capture("h", 530, beyond_hold=True, tx_id="paid")
    assert (paid.amount, paid.beyond, paid.hold) == (530, 20, "h")
    ended = await client.get_hold("h")
    assert (ended.state, ended.amount, ended.captured, ended.rows[1:]) == ("captured", 510, 510, (more, paid))
    assert (await client.reverse("paid")).amount == 530
    assert (await client.get_balance("ann")).available == 1000


@pytest.mark.parametrize(
    "steps",
    [
        [legs.extend("h", 5, **H)],
        [legs.extend("h", expires_in=NEVER, **H), legs.extend("h", 5, **H), legs.capture("h", **H)],
        [legs.extend("h", 551, expires_in=timedelta(days=7), **H)],
        [beyond("h", 449)],
        [beyond("h", 450, final=False)],
        [beyond("h", 451, final=False), beyond("h", 7, force=True)],
        [beyond("h", 1001)],
        [beyond("h", 451), beyond("h", 7)],
        [beyond("never", 7, "shop")],
    ],
)
def test_dry_run_answer_retry_and_record_all_agree(client, steps):
    [dry] = client.dry_run([TransactionRequest(steps, "t")]).results
    first, again = client.try_submit(steps, tx_id="t"), client.try_submit(steps, tx_id="t")
    assert first == again == client.get_transaction("t")
    assert [(leg.reason, leg.beyond) for leg in dry.legs] == [(leg.reason, leg.beyond) for leg in first.legs]


@pytest.mark.parametrize(("expires_in", "days"), [(None, 7), (timedelta(days=2), 7), (timedelta(days=7), 10)])
def test_expiry_counts_from_the_extension_and_never_comes_earlier(client, server, expires_in, days):
    server.bank.clock_ns += 3 * DAY_NS
    client.extend_hold("h", 1, expires_in=expires_in)
    hold = client.get_hold("h")
    assert (hold.expires_at - hold.created_at).days == days


@pytest.mark.parametrize(
    ("steps", "error", "words"),
    [
        ([legs.extend("h", 551, **H)], errors.InsufficientFunds, "ann had 550 available, 551 needed beyond"),
        ([beyond("h", 1001)], errors.InsufficientFunds, "ann had 550 available, 551 needed beyond"),
        ([legs.extend("h", 151, **H)], errors.VelocityExceeded, "450 of its incoming limit of 600 a day, 151 needed"),
        ([beyond("h", 601)], errors.VelocityExceeded, "450 of its incoming limit of 600 a day, 151 needed"),
        ([beyond("never", 1)], errors.VelocityExceeded, "1 of its limit of 1 incoming payments"),
        ([legs.update("card", ceiling=455), beyond("h", 456)], errors.CeilingExceeded, "room for 5 .* 6 needed"),
        ([legs.extend("never", 1, **H)], errors.HoldNotOpen, "hold never was not open"),
        (
            [legs.extend("h", 1, **H)] * 101,
            errors.TooManyHoldExtensions,
            "leg 101 of 101: after the earlier legs, hold h had 100 extensions",
        ),
        ([legs.extend("h", 1, source="ann", target="nobody")], errors.InvalidAccount, "nobody"),
        ([legs.extend("h", **H)], errors.InvalidArgument, "an amount, an expiry, or both"),
        ([legs.extend("h", -1, expires_in=NEVER, **H)], errors.InvalidArgument, "amount"),
    ],
)
def test_refusal_is_about_the_added_part_and_changes_nothing(client, steps, error, words):
    before = client.list_holds().holds
    with pytest.raises(error, match=words):
        client.submit(steps, tx_id="t")
    assert (client.list_holds().holds, used(client)) == (before, (450, 1))


def test_hold_takes_a_hundred_extensions_beside_its_hundred_parts(client):
    client.submit([legs.extend("h", 1, **H), legs.release("h", 1, **H)] * 100)
    assert client.capture("h", 5, final=False, beyond_hold=True, tx_id="excess", force=True).beyond == 5
    assert client.capture("h").amount == 450
    assert len(client.get_hold("h").rows) == 202


def test_next_day_counts_only_the_added_amount_and_gets_no_release_back(client, server):
    server.bank.clock_ns += DAY_NS
    client.extend_hold("h", 200)
    assert used(client) == (200, 0)
    client.release("h")
    assert used(client) == (200, 0)


def test_forced_part_is_counted_without_a_test_and_the_sum_saturates(client):
    client.submit([beyond("h", 1100, force=True)], tx_id="first")
    assert (used(client), client.get_balance("ann").balance) == ((1100, 1), -100)
    half = BALANCE_MAX // 2
    client.submit([beyond("h", half, force=True), legs.transfer("card", "ann", half)] * 3, tx_id="second")
    assert used(client) == (BALANCE_MAX, 4)


def test_amount_of_a_hold_stays_within_64_bits(client):
    client.submit([legs.update("ann", floor=NO_FLOOR), legs.update("card", velocity=[])])
    client.submit([legs.extend("h", BALANCE_MAX - 450, **H), legs.release("h", 1000, **H)])
    with pytest.raises(errors.LimitExceeded):
        client.extend_hold("h", 1)


def test_capture_with_other_accounts_is_not_linked_to_the_hold_but_a_retry_must_name_it(client):
    client.submit([beyond("h", 7, "shop")], tx_id="t")
    row = client.get_transfer_status("t")
    assert (row.kind, row.beyond, row.hold, row.named_hold, row.held) == ("capture", 7, "", "h", None)
    assert [one.tx_id for one in client.get_hold("h").rows] == ["h"]
    assert client.try_submit([beyond("other", 7, "shop")], tx_id="t").error.differs == ("hold",)


def test_capture_beyond_needs_an_amount_and_by_id_a_known_hold(client):
    with pytest.raises(ValueError, match="beyond_hold needs an amount"):
        client.capture("h", beyond_hold=True, tx_id="excess")
    with pytest.raises(errors.HoldNotFound):
        client.capture("never", 5, beyond_hold=True, tx_id="excess-2")


def test_lists_have_extensions_only_on_request(client):
    client.extend_hold("h", 1, tx_id="more")
    assert [row.tx_id for row in client.iter_transfers("ann", kinds=["hold", "capture"])] == ["h"]
    assert [row.tx_id for row in client.iter_transfers("ann", kinds=list(LegKind))] == ["h", "more"]


def test_later_page_of_accounts_leaves_out_an_extension_that_came_after_the_first(client, monkeypatch):
    monkeypatch.setattr("bankd.client.account_operations.PAGE_RECORDS_MAX", 1)
    accounts = client.iter_accounts()
    assert next(accounts).held == 450
    client.extend_hold("h", 60)
    assert next(accounts).incoming == 450

"""Holds and velocity limits, against the real ledger."""

import json
import pickle
from datetime import timedelta

import anyio
import pytest

from bankd import errors
from bankd.client import NEVER, NO_FLOOR, BankClient, Limit, LimitUse, TransferRequest, legs
from bankd.types import HoldState, LegKind, Reason
from bankd.wire.methods import Method
from bankd.wire.refusal_codec import to_error
from tests.client.every_client import async_client, every_client
from tests.client.fake_server import DropAfter, FakeServer

H = {"source": "a", "target": "b"}  # the accounts of the hold "h"
DAILY = Limit("out", "day", amount=100, count=20)
MIDNIGHT_NS = 1_700_006_400 * 10**9  # the first one of the server's clock


@pytest.fixture
def server():
    """Account a has 1000, and b and fees nothing."""
    with FakeServer() as server:
        for account, balance in {"a": 1000, "b": 0, "fees": 0}.items():
            server.bank.open_account(account, balance)
        yield server


@pytest.fixture
def bank(client):
    """The hold "h" reserves 300 of a for b."""
    client.hold("a", "b", 300, tx_id="h")
    return client


def figures(found):
    return found.balance, found.held, found.incoming, found.available


def survives(result):
    return result == pickle.loads(pickle.dumps(result)) and json.loads(json.dumps(dict(result))) == result.to_dict()


@every_client
async def test_card_payment_is_held_captured_with_its_fee_and_refunded_last_first(client, server):
    hold = await client.hold("a", "b", 300, tx_id="h", expires_in=timedelta(days=3))
    assert hold == await client.get_hold("h")
    assert (hold.state, hold.held, hold.expires_ns - hold.created_ns) == (HoldState.OPEN, 300, 3 * 86_400 * 10**9)
    assert figures(await client.get_balance("a")) == figures(await client.get_account("a")) == (1000, 300, 0, 700)
    assert figures(await client.get_balance("b")) == (0, 0, 300, 0)
    await client.submit([legs.capture(hold, 200), legs.transfer("b", "fees", 6)], tx_id="paid")
    ended = await client.get_hold("h")
    assert (ended.state, ended.captured, ended.released) == (HoldState.CAPTURED, 200, 100)
    assert [row.tx_id for row in ended.rows] == ["h", "paid#1"]
    again = await client.hold("a", "b", 300, tx_id="h", expires_in=timedelta(days=3))
    assert (again, again.repeated, hold.repeated) == (hold, True, False)
    assert [leg.reverses for leg in (await client.reverse_transaction("paid")).legs] == ["paid#2", "paid#1"]
    assert figures(await client.get_balance("a")) == (1000, 0, 0, 1000)


@pytest.mark.parametrize(
    "steps",
    [
        [legs.hold("a", "b", 5, expires_in=NEVER, force=True, memo="own")],
        [legs.hold("a", "b", 5000, up_to=True, expires_in=timedelta(hours=1)), legs.hold("a", "b", 1, up_to=True)],
        [legs.capture("h", **H)],
        [legs.capture("h", 1, **H), legs.transfer("b", "fees", 1)],
        [legs.capture("h", 1, final=False, **H), legs.release("h", 2, **H), legs.release("h", **H)],
        [legs.hold("a", "b", 5), legs.capture("h", **H), legs.release("h", 7, **H)],
        [legs.open("c", velocity=[DAILY, Limit("in", "week", count=0)]), legs.update("c", velocity=[])],
        [legs.update("a", velocity=[DAILY]), legs.hold("a", "b", 101)],
    ],
)
def test_answer_to_a_write_equals_what_is_read_later_and_survives_pickle_and_json(bank, steps):
    done = bank.try_submit(steps, tx_id="t", memo="common")
    read = bank.get_transaction("t")
    assert (done, hash(done)) == (read, hash(read))
    for sent, row in zip(done.legs, read.legs, strict=True):
        assert sent.held in (None, row.held)
        assert sent.released in (None, row.released)
    assert survives(done)


@pytest.mark.parametrize(
    ("call", "said"),
    [
        (lambda bank, **id_: bank.capture("h", **id_), (300, 0, 0)),
        (lambda bank, **id_: bank.capture("h", 100, **id_), (100, 0, None)),
        (lambda bank, **id_: bank.capture("h", 100, final=False, **id_), (100, None, 0)),
        (lambda bank, **id_: bank.release("h", **id_), (0, 0, 300)),
        (lambda bank, **id_: bank.release("h", 100, **id_), (0, None, 100)),
    ],
)
def test_retry_by_id_gets_the_first_answer_even_after_the_hold_has_ended(bank, call, said):
    first = call(bank, tx_id="t")
    bank.try_submit([legs.release("h", **H)])
    again = call(bank, tx_id="t")
    assert (again, again.repeated) == (first, True)
    assert (first.amount, first.held, first.released) == (again.amount, again.held, again.released) == said


def test_capture_whose_answer_is_lost_moves_money_once(bank, server):
    hold = bank.get_hold("h")
    server.script(DropAfter())
    assert (bank.capture(hold).amount, bank.get_balance("b").balance) == (300, 300)


def test_hold_has_the_currency_of_its_accounts_and_may_find_nothing(client):
    client.add_currency("JPY", exponent=0)
    client.submit([legs.open("x", currency="JPY", floor=NO_FLOOR), legs.open("y", currency="JPY")])
    hold = client.hold("x", "y", 5, currency="JPY", expires_in=NEVER)
    assert (hold.exponent, hold.expires_ns, client.get_balance("x").available) == (0, None, None)
    empty = client.hold("y", "x", 5, currency="JPY", up_to=True)
    assert (empty.state, empty.amount, empty) == (HoldState.EMPTY, 0, client.get_hold(empty.id))
    assert client.capture(hold.id).currency == "JPY"


def test_capture_is_read_and_reversed_like_a_transfer_and_a_hold_is_not(bank):
    with pytest.raises(errors.InvalidReversal, match="a hold is released"):
        bank.reverse("h")
    done = bank.capture("h", 200, tx_id="c")
    read = bank.get_transfer_status("c")
    assert (read, read.kind, read.hold, read.released) == (done, LegKind.CAPTURE, "h", 100)
    assert [bank.reverse("c", 50).amount, bank.reverse("c").amount] == [50, 150]
    assert [row.kind for row in bank.iter_transfers()] == ["capture", "transfer", "transfer"]


def test_expiry_is_watched_and_has_no_id(client):
    hold = client.hold("a", "b", 5, expires_in=timedelta(microseconds=1001), tx_id="h")
    assert hold.expires_ns - hold.created_ns == 2_000_000
    row = next(client.watch(after=hold.index, kinds=["expire"], duration_s=30)).transfer
    assert (row.tx_id, row.hold, row.released, row.ok, row.expires_ns) == ("", "h", 5, True, None)
    assert "tx_id" not in row.to_dict()
    assert client.get_hold("h").rows[-1] == row


def test_both_clients_list_all_open_holds_over_several_pages(bank, server, monkeypatch):
    async def listed():
        async with BankClient(server.address) as client:
            return [hold async for hold in client.iter_holds("fees")]

    monkeypatch.setattr("bankd.client.hold_operations.PAGE_RECORDS_MAX", 2)
    holds = [bank.hold("a", "fees", 1, tx_id=f"f{number}") for number in range(5)]
    assert list(bank.iter_holds("fees")) == anyio.run(listed) == holds
    page = bank.list_holds(page_token="f3")
    assert ([hold.id for hold in page.holds], page.next_after, survives(page)) == (["f4", "h"], "", True)


def test_json_has_holds_and_limits_only_where_there_are_some(bank):
    bank.update_account("a", velocity=[DAILY])
    reserved = {"held": "300", "incoming": "0", "available": "700"}
    assert bank.get_balance("a").to_dict().items() > reserved.items() < bank.get_account("a").to_dict().items()
    assert not reserved.keys() & {*bank.get_balance("fees").to_dict(), *bank.get_account("fees").to_dict()}
    assert bank.get_account("a").to_dict()["velocity"][0]["resets_at"] == "2023-11-15T00:00:00.000000000Z"
    assert bank.sum_balances(prefix="a").sums[0].to_dict()["held"] == "300"
    assert bank.list_holds().holds[0].to_dict() == {
        "id": "h",
        "from": "a",
        "to": "b",
        "state": "open",
        "amount": "300",
        "held": "300",
        "index": "5",
        **dict.fromkeys(["captured", "released", "expired"], "0"),
        "created_at": "2023-11-14T22:13:24.000000000Z",
        "expires_at": "2023-11-21T22:13:24.000000000Z",
    }
    assert all(map(survives, [bank.get_hold("h"), bank.get_account("a"), bank.get_balance("a")]))


@async_client
async def test_concurrent_card_payments_travel_together(client, server):
    async def pay():
        hold = await client.hold("a", "b", 10)
        await client.submit([legs.capture(hold, 8), legs.transfer("b", "fees", 1)])

    async with anyio.create_task_group() as tasks:
        for _ in range(64):
            tasks.start_soon(pay)
    assert len(server.requests) < 32
    assert figures(await client.get_balance("a")) == (1000 - 64 * 8, 0, 0, 1000 - 64 * 8)


# Refusals


@pytest.mark.parametrize(
    ("steps", "kind", "message"),
    [
        ([legs.hold("a", "b", 701)], errors.InsufficientFunds, "a had 700 that no other hold had reserved, 701 needed"),
        (
            [legs.update("b", ceiling=305), legs.hold("a", "b", 6)],
            errors.CeilingExceeded,
            "5 below its ceiling, 6 need",
        ),
        ([legs.capture("other", **H)], errors.HoldNotOpen, "hold other was not open"),
        ([legs.capture("h", 301, **H)], errors.HoldExceeded, "hold h had 300 left, 301 needed"),
        ([legs.release("h", 301, **H)], errors.HoldExceeded, "hold h had 300 left, 301 needed"),
        (
            [legs.release("h", 1, **H)] * 101,
            errors.TooManyHoldParts,
            "leg 101 of 101: after the earlier legs, hold h had 100 partial",
        ),
        ([legs.update("b", state="closed")], errors.AccountNotEmpty, "or it had an open hold"),
        (
            [legs.update("b", velocity=[Limit("in", "week", amount=9, count=1)]), *[legs.hold("a", "b", 1)] * 2],
            errors.VelocityExceeded,
            "b had used 1 of its limit of 1 incoming payments a week; the limit starts again at 2023-11-20T00:00:00Z",
        ),
    ],
)
def test_refusal_says_why_now_and_when_it_is_read_later(bank, steps, kind, message):
    with pytest.raises(kind, match=message) as refused:
        bank.submit(steps, tx_id="t")
    assert bank.get_transaction("t").error.refusal == refused.value.refusal


def test_every_reason_of_holds_has_a_class_of_its_own():
    reasons = [reason.name for reason in Reason if reason.number >= Reason.HOLD_NOT_OPEN.number]
    kinds = [type(to_error(errors.Refusal(errors.Code.FAILED_PRECONDITION, name, ""))) for name in reasons]
    assert [kind.__name__ for kind in kinds] == [name.title().replace("_", "") for name in reasons]
    assert all(issubclass(kind, errors.TransferRefused) for kind in kinds)


@pytest.mark.parametrize(
    "pay",
    [
        lambda bank: bank.try_transfer("a", "b", 40, tx_id="t"),
        lambda bank: bank.transfer_many([TransferRequest("a", "b", 40, "t")])[0],
        lambda bank: bank.try_submit([legs.transfer("a", "b", 40)], tx_id="t"),
    ],
)
def test_refusal_by_a_limit_names_the_account_the_limit_its_use_and_its_end(client, pay):
    client.update_account("a", velocity=[DAILY])
    client.transfer("a", "b", 70)
    for refused in (pay(client), client.get_transfer_status("t")):
        error = pickle.loads(pickle.dumps(refused.error))
        assert error.exceeded == refused.exceeded == LimitUse(DAILY, 70, 1, MIDNIGHT_NS)
        assert (error.account, str(error)) == (
            "a",
            "a had used 70 of its outgoing limit of 100 a day, 40 needed (minor units); "
            "the limit starts again at 2023-11-15T00:00:00Z "
            "(to try again, use a new id; only this refused payment needs one)",
        )


def test_account_is_opened_with_limits_and_an_empty_list_removes_them(client):
    opened = client.create_account("c", velocity=[DAILY, Limit("in", "month", count=3, utc_offset_minutes=-300)])
    assert (len(opened.velocity), opened) == (2, client.get_account("c"))
    client.update_account("c", velocity=[])
    assert client.get_account("c").velocity == ()


def test_closing_says_which_holds_are_in_the_way(bank):
    with pytest.raises(errors.AccountNotEmpty, match="open holds reserve 300 from it and 0 for it"):
        bank.close_account("a", sweep_to="fees")


def test_unknown_hold_is_none_and_its_capture_is_not_sent(client, server):
    assert client.get_hold("h") is None
    with pytest.raises(errors.HoldNotFound):
        client.capture("h")
    assert {method for method, _body in server.requests} == {Method.GET_HOLD}


def limited(*limits):
    return lambda bank: bank.update_account("a", velocity=limits)


@pytest.mark.parametrize(
    ("call", "kind", "message"),
    [
        (lambda bank: bank.submit([legs.capture("h", 0, **H)]), errors.InvalidArgument, "amount must be 1 or more"),
        (lambda bank: bank.submit([legs.release("h", 0, **H)]), errors.InvalidArgument, "amount must be 1 or more"),
        (lambda _: legs.capture("h", False, **H), TypeError, "amount must be an int of minor units, not bool"),
        (lambda _: legs.capture("h", final=False, **H), ValueError, "is not final needs an amount"),
        (lambda _: legs.capture("h", 1, final="no", **H), TypeError, "final must be True or False"),
        (lambda _: legs.capture("h", 1), ValueError, "needs its source and its target"),
        (lambda bank: bank.capture(None), TypeError, "the id of a hold must be str"),
        (lambda bank: bank.capture("", tx_id="c"), errors.InvalidArgument, "the id of the hold is empty"),
        (lambda bank: bank.hold("a", "b", 1, expires_in=None), TypeError, "a timedelta, or NEVER"),
        (lambda bank: bank.hold("a", "b", 1, expires_in=60), TypeError, "a timedelta, or NEVER"),
        (lambda bank: bank.hold("a", "b", 1, expires_in=timedelta(0)), ValueError, "more than 0"),
        (lambda bank: bank.hold("a", "b", 1, expires_in=timedelta.max), ValueError, "at most 3660 days"),
        (lambda bank: bank.list_holds(limit=0), errors.InvalidArgument, "1 to 1000 holds"),
        (lambda bank: bank.update_account("a", velocity=DAILY), TypeError, "velocity must be a list"),
        (limited(("out", "day", 5)), TypeError, "must be a Limit, not tuple"),
        (limited(Limit("out", "daily", 5)), ValueError, "one of day, week, month, not 'daily'"),
        (limited(Limit("day", "out", 5)), ValueError, "one of out, in, not 'day'"),
        (limited(Limit("out", "day", 5.0)), TypeError, "amount of a limit must be an int of minor units, not float"),
        (limited(Limit("out", "day", count=True)), TypeError, "count of a limit must be an int, not bool"),
        (limited(Limit("out", "day", -1)), ValueError, "amount of a limit must be 0 to"),
        (limited(Limit("out", "day")), ValueError, "needs an amount, a count or both"),
        (limited(Limit("out", "day", 5, utc_offset_minutes=3600)), ValueError, "must be -720 to 840"),
        (limited(DAILY, DAILY), ValueError, "same direction and period"),
        (limited(*[DAILY] * 5), ValueError, "at most 4"),
    ],
)
def test_wrong_argument_gets_a_clear_error_and_nothing_is_sent(client, server, call, kind, message):
    with pytest.raises(kind, match=message):
        call(client)
    assert server.requests == []


def test_leg_refuses_accounts_that_are_not_those_of_its_hold(bank):
    with pytest.raises(ValueError, match="another source, target or currency"):
        legs.capture(bank.get_hold("h"), target="fees")

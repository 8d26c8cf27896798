"""What a receiver gets for each kind of write."""

import json
import random
from datetime import timedelta

import attrs
import pytest
import trio

from bankctl.commands.webhook import add_webhook
from bankd import AccountRequest, TransactionRequest, legs, open_bank, open_bank_async
from bankd.client import ChangesPage
from bankd.client.core import calls
from bankd.types import LINEARIZABLE, LegKind
from bankd.web import create_app
from bankd.webhooks import Webhook
from bankd.webhooks.events import TYPES, EventReader
from tests import ROOT
from tests.web.checked_api import api_of
from tests.web.everyone import READERS
from tests.webhooks.receivers import name_of, running, send_all, until

PAID, CAPTURED, OPENED = "payment.succeeded", "hold.captured", "account.opened"
H1 = {"source": "ann", "target": "shop"}
# The legs of each transaction, and the types of its event.
STORY = {
    "pay": ([legs.transfer("ann", "shop", 100)], [PAID]),
    "split": ([legs.transfer("ann", "shop", 100), legs.transfer("shop", "fees", 3)], [PAID]),
    "too-much": ([legs.transfer("ann", "shop", 10**6)], ["payment.refused"]),
    "half-good": (
        [legs.open("eve"), legs.transfer("ann", "eve", 1), legs.check("ann", balance_max=0)],
        ["payment.refused"],
    ),
    "no-hold": ([legs.hold("ann", "shop", 10**6)], ["payment.refused"]),
    "no-update": ([legs.update("missing", floor=0)], []),
    "no-opening": ([legs.open("ann")], []),
    "check": ([legs.check("ann", balance_min=0)], []),
    "checks": ([legs.check("ann", balance_min=0), legs.check("shop", balance_min=0)], []),
    "failed-check": ([legs.check("ann", balance_max=0)], []),
    "refund": ([legs.transfer("shop", "ann", 10, reverses="pay")], ["refund.succeeded"]),
    "refund-fee": (
        [legs.transfer("ann", "fees", 1), legs.transfer("shop", "ann", 5, reverses="pay")],
        ["refund.succeeded", PAID],
    ),
    "no-refund": ([legs.transfer("shop", "ann", 99, reverses="pay")], ["payment.refused"]),
    "h1": ([legs.hold("ann", "shop", 50)], ["hold.placed"]),
    "more": ([legs.extend("h1", 10, **H1)], ["hold.extended"]),
    "part": ([legs.capture("h1", 20, final=False, **H1)], [CAPTURED, PAID]),
    "part-fee": ([legs.capture("h1", 5, final=False, **H1), legs.transfer("shop", "fees", 1)], [PAID, CAPTURED]),
    "rest": ([legs.release("h1", **H1)], ["hold.released"]),
    "late": ([legs.capture("h1", 1, **H1)], ["payment.refused"]),
    "dan": ([legs.open("dan")], [OPENED]),
    "bob": ([legs.open("bob", labels={"status": "new", "to": "x"})], [OPENED]),
    "welcome": ([legs.open("cy", exist_ok=True), legs.transfer("ann", "cy", 1)], [PAID, OPENED]),
    "again": ([legs.open("cy", exist_ok=True), legs.transfer("ann", "cy", 1)], [PAID]),
    "exists": ([legs.open("cy", exist_ok=True)], []),
    "nothing": ([legs.transfer("bob", "ann", 5, up_to=True)], []),
    "nothing-held": ([legs.hold("bob", "ann", 5, up_to=True)], []),
    "freeze": ([legs.update("bob", state="frozen")], ["account.updated"]),
    "yen": ([legs.currency("JPY", exponent=0)], ["currency.added"]),
    "close": ([legs.close_period("2001-01-31")], ["period.closed"]),
}
REQUESTS = [TransactionRequest(the_legs, tx_id, memo='é"') for tx_id, (the_legs, _) in STORY.items()]
ACCOUNTS = [AccountRequest("ann", 1000), AccountRequest("shop", 0), AccountRequest("fees", 0)]
EXPECTED = [(one.account, [OPENED]) for one in ACCOUNTS] + [(name, of) for name, (_, of) in STORY.items() if of]


async def tell_story(bank, *, in_one_entry=False):
    for one in ACCOUNTS:
        await bank.create_account(one.account, initial_balance=one.initial_balance)
    for requests in [REQUESTS] if in_one_entry else [[request] for request in REQUESTS]:
        await bank.submit_many(requests)


@pytest.mark.parametrize("in_one_entry", [False, True])
@pytest.mark.usefixtures("age")
async def test_each_transaction_is_one_event_with_the_types_of_its_legs(add, receiver, tmp_path, in_one_entry):
    async with open_bank_async(tmp_path / "bank") as bank:
        await tell_story(bank, in_one_entry=in_one_entry)
        await send_all(await add(bank), bank)
        assert receiver.balances() == {one.account: one.balance async for one in bank.iter_accounts()}
    events = [*receiver.events.values()]
    assert [(name_of(event), event["types"]) for event in events] == EXPECTED
    assert all(event["type"] == event["types"][0] for event in events)
    assert len(receiver.requests) == len(events)
    with_account = [event["data"]["account"] for event in events if "account" in event["data"]]
    assert with_account == ["ann", "shop", "fees", "dan", "bob"]


@pytest.mark.parametrize("types", [[PAID], [OPENED, "hold.placed"], ["payment.refused", "bank.restored"]])
async def test_a_type_selects_the_transactions_with_such_a_leg(add, receiver, async_bank, types):
    await tell_story(async_bank, in_one_entry=True)
    await send_all(await add(async_bank, types=types), async_bank)
    assert receiver.names == [name for name, of in EXPECTED if {*of} & {*types}]


@pytest.mark.slow
def test_data_is_what_the_http_api_shows(add, receiver, tmp_path):
    async def send():
        async with open_bank_async(tmp_path / "bank") as bank:
            await tell_story(bank)
            await bank.hold("ann", "shop", 7, tx_id="seat", expires_in=timedelta(milliseconds=1), labels={"seat": "4"})
            while (await bank.get_hold("seat")).state != "expired":
                pass
            await send_all(await add(bank), bank)

    trio.run(send)
    *others, expiry = receiver.events.values()
    for api in api_of(create_app(tmp_path / "bank", **READERS)):
        changes = api.get("changes", after=0)["changes"]
        opened = {one["account"]["account"]: one["account"] for one in changes if "account" in one}
        for event in others:
            data = event["data"]
            shown = api.get("transactions", id=data["tx_id"]) if "tx_id" in data else {}
            for leg in shown.get("legs", ()):  # These tell what happened later.
                leg.pop("reversed", None), leg.pop("reversals", None)
            assert data == shown | opened.get(data.get("account"), {})
            assert event["timestamp"] == data.get("time", data.get("created_at"))
        assert expiry["type"] == "hold.expired"
        assert expiry["data"] == api.get("holds", id="seat") | {"index": expiry["position"].partition("_")[0]}
        assert (expiry["data"]["expired"], expiry["data"]["rows"][0]["labels"]) == ("7", {"seat": "4"})


async def test_each_expiry_is_an_event_with_the_same_body_in_each_try(add, receiver, async_bank, short_pauses):
    await tell_story(async_bank, in_one_entry=True)
    await async_bank.submit([legs.hold("ann", "shop", 1), legs.hold("ann", "shop", 2)], tx_id="seats")
    webhook = await add(async_bank, "now")
    await async_bank.clock.advance(timedelta(days=8))
    receiver.answer = lambda event: 500
    async with running(webhook, async_bank):
        await until(lambda: receiver.requests)
    await async_bank.transfer("ann", "shop", 1, tx_id="later")
    receiver.answer = lambda event: 204
    await send_all(webhook, async_bank)
    assert receiver.names == ["seats#1", "seats#2", "later"]
    assert len({request.body for request in receiver.requests}) == 3


async def expire_holds(bank, add, count):
    """Return a webhook for which the expiries of the holds seats#1, seats#2 and so on wait."""
    await bank.create_account("ann", initial_balance=10**6)
    await bank.create_account("shop")
    await bank.submit([legs.hold("ann", "shop", number + 1) for number in range(count)], tx_id="seats")
    webhook = await add(bank, "now")
    await bank.clock.advance(timedelta(days=8))
    return webhook


async def test_many_expiries_have_their_own_holds(add, receiver, async_bank):
    await send_all(await expire_holds(async_bank, add, 70), async_bank)
    holds = {event["data"]["id"]: event["data"]["rows"][0]["tx_id"] for event in receiver.events.values()}
    assert holds == {f"seats#{number + 1}": f"seats#{number + 1}" for number in range(70)}


async def test_an_expiry_is_not_sent_without_its_hold(add, receiver, async_bank, short_pauses, monkeypatch):
    webhook, get_hold, lost = await expire_holds(async_bank, add, 2), async_bank.get_hold, {"seats#2": "missing"}
    monkeypatch.setattr(async_bank, "get_hold", lambda name, **options: get_hold(lost.pop(name, name), **options))
    await send_all(webhook, async_bank)
    assert [event["data"].get("id") for event in receiver.events.values()] == ["seats#1", "seats#2"]


async def test_no_read_of_the_changes_accepts_a_node_that_lags(add, receiver, async_bank, monkeypatch):
    """Such a node would seem to have lost events, and `skip` would then make the receiver undo real payments."""
    webhook, list_changes, modes = await expire_holds(async_bank, add, 1), calls.list_changes, set()
    monkeypatch.setattr(calls, "list_changes", lambda *given: modes.add(given[4]) or list_changes(*given))
    await send_all(webhook, async_bank)
    assert (receiver.names, modes) == (["seats"], {LINEARIZABLE})


def test_no_end_of_a_page_and_no_start_changes_the_events():
    with open_bank(":memory:") as bank:
        bank.create_accounts(ACCOUNTS)
        bank.submit_many(REQUESTS[:20])
        bank.submit_many(REQUESTS[20:])
        changes = bank.list_changes(after=0, limit=1000, kinds=list(LegKind)).changes
    whole = EventReader("0", ()).read(ChangesPage(changes, "", False, 0, 0))
    assert [event.types for event in whole] == [types for _, types in EXPECTED]
    draw = random.Random(1)
    for passed, start in enumerate(changes, 1):
        reader, events = EventReader(start.position, ()), []
        rest = [change for change in changes if change.index > reader.first_after]
        while rest:
            size = draw.randrange(5)
            page, rest = rest[:size], rest[size:]
            events += reader.read(ChangesPage(page, "", bool(rest), 0, 0))
        later = {change.position for change in changes[passed:]}
        assert events == [event for event in whole if event.position in later]
        assert reader.position == changes[-1].position


def test_an_opening_balance_is_reported_although_a_leg_of_its_entry_finds_the_account():
    with open_bank(":memory:") as bank:
        bank.create_account("ann", initial_balance=5)
        bank.submit([legs.open("ann", exist_ok=True)])
        opening, leg = bank.list_changes(after=0, kinds=list(LegKind)).changes
    leg = attrs.evolve(leg, transfer=attrs.evolve(leg.transfer, index=opening.index))
    [event] = EventReader("0", ()).read(ChangesPage((opening, leg), "", False, 0, 0))
    assert json.loads(event.message().body)["data"] == opening.account.to_dict()


async def test_ids_differ_between_banks_and_stay_if_a_webhook_is_added_again(receiver, tmp_path):
    async def ids_of(bank, name):
        receiver.requests.clear()
        webhook = Webhook(tmp_path / name)
        receiver.secret = await webhook.add(bank, receiver.url, start="start")
        await send_all(webhook, bank)
        return [request.id for request in receiver.requests]

    async with open_bank_async(":memory:") as bank, open_bank_async(":memory:") as other:
        for one in bank, other:
            await one.add_currency("JPY", exponent=0, tx_id="yen")
        before_an_account = await ids_of(bank, "first")
        for one in bank, other:
            await one.create_account("ann", tx_id="ann")
        ids, other_ids = await ids_of(bank, "second"), await ids_of(other, "third")
    assert (ids[:1], len({*ids, *other_ids})) == (before_an_account, 4)


def test_the_guide_and_the_help_name_every_type():
    table = [line for line in (ROOT / "docs/guide/webhooks.md").read_text().splitlines() if line.startswith("| `")]
    assert tuple(line.split("`")[1] for line in table) == TYPES
    [flag] = [flag for flag in add_webhook.flags if flag.word == "--type"]
    assert [name for name in TYPES if name not in flag.help] == []

"""Refund, release and freeze in the console, without a browser."""

import html
import random
import re
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import date, timedelta
from urllib.parse import parse_qs, urlsplit

import pytest

from bankd import SyncBankClient, open_bank
from bankd.client import NO_FLOOR, BankClient, Transaction, legs
from bankd.errors import Code, OutcomeUnknown, Refusal, Unavailable
from bankd.types import TransferStatus
from tests.waiting import wait_until
from tests.web.conftest import TOKENS, secured_node
from tests.web.console.browsing import HOME, console, follow, lines, links, sign_in, text_of

ACCOUNTS = ("ann", "bob", "shop", "cafe", "fees")
STAFF = {
    "roles": {
        role: lambda request, role=role: request.headers.get("x-role", "teller") == role
        for role in ("reader", "teller", "manager")
    },
    "caller": lambda request: request.headers.get("x-name", "maria@shop.example"),
}


@pytest.fixture
def bank(tmp_path):
    with open_bank(tmp_path, shared=True, timeout_s=60) as bank:
        bank.submit([legs.open("cards", floor=NO_FLOOR), *map(legs.open, ACCOUNTS)])
        bank.submit([legs.transfer("cards", name, 100_00) for name in ("ann", "bob")])
        bank.submit([legs.transfer("ann", "shop", 40_00), legs.transfer("shop", "fees", 4_00)], tx_id="order")
        yield bank


@pytest.fixture
def web(bank, tmp_path):
    with console(tmp_path, timeout_s=60, **STAFF) as web:
        yield web


def balances(bank):
    return {name: balance for name in ACCOUNTS if (balance := bank.get_account(name).balance)}


PAID = {"ann": 60_00, "bob": 100_00, "shop": 36_00, "fees": 4_00}


def form_of(web, action, subject):
    """Open a form, and return its address."""
    return str(web.get(f"/{action}", params={"id": subject}).url)


def preview(web, form, reason="broken mug", **fields):
    query = parse_qs(urlsplit(form).query) | fields | {"reason": reason, "preview": "1"}
    return web.get(urlsplit(form).path, params=query)


def target_of(answer):
    found = re.findall(r'<form [^>]*method="post" action="\.(/[^"]*)"', answer.text.partition("<main")[2])
    assert found, text_of(answer)
    return html.unescape(found[0])


def confirm(web, answer, origin=HOME, **headers):
    return web.post(target_of(answer), headers={"origin": origin, **headers} if origin else headers)


def buttons(web, page, subject, **headers):
    answer = web.get(f"/{page}", params={"id": subject}, headers=headers)
    assert answer.status_code == 200, text_of(answer)
    return [text for address, text in links(answer) if re.match("/(refund|release|freeze|unfreeze)", address)]


def test_whole_refund_is_previewed_then_sent_and_the_payment_shows_who_when_and_why(bank, web):
    form = str(follow(web, web.get("/transaction?id=order"), "Refund").url)
    shown = preview(web, form, extent="whole")
    assert "ann gets 40.00 fees pays 4.00 shop pays 36.00 Reason: broken mug" in text_of(shown)
    assert balances(bank) == PAID
    done = text_of(confirm(web, shown))
    assert re.search(r"Recorded as order:refund-\w+ by maria@shop.example on .* UTC: broken mug ann gets 40.00", done)
    assert balances(bank) == {"ann": 100_00, "bob": 100_00}
    later = text_of(web.get("/transaction?id=order", headers={"x-role": "reader"})).partition("What followed")[2]
    assert re.search(r"broken mug order:refund-\w+ \d+ \w+ \d{4}, [\d:]+ .* by maria@shop.example", later)
    assert buttons(web, "transaction", "order") == []


def test_amount_asks_who_gets_it_and_who_bears_it(bank, web):
    order = [legs.transfer(payer, seller, 10_00) for payer in ("ann", "bob") for seller in ("shop", "cafe")]
    bank.submit(order, tx_id="dinner")
    form = form_of(web, "refund", "dinner")
    assert " checked" not in web.get(form).text
    amount = {"extent": "amount", "amount": "5"}
    assert "Choose who gets the amount" in text_of(preview(web, form, **amount))
    assert "Choose who bears it" in text_of(preview(web, form, **amount, payer="bob"))
    assert "Choose one account that bears it" in text_of(preview(web, form, **amount, payer="bob", bearer="@shared"))
    assert "bob gets 5.00 cafe pays 5.00" in text_of(preview(web, form, **amount, payer="bob", bearer="cafe"))
    shared = preview(web, form, extent="amount", amount="8", payer=["ann", "bob"], bearer="@shared")
    assert "ann gets 4.00 bob gets 4.00 cafe pays 4.00 shop pays 4.00" in text_of(confirm(web, shared))


@pytest.mark.parametrize(
    ("fields", "words"),
    [
        ({"extent": "amount", "amount": "10,00", "payer": "ann"}, "ann gets 10.00 fees pays 1.00 shop pays 9.00"),
        ({"extent": "legs", "leg1": "5.00", "leg2": ""}, "ann gets 5.00 shop pays 5.00"),
        ({"extent": "legs", "leg1": "5", "leg2": "2"}, "ann gets 5.00 fees pays 2.00 shop pays 3.00"),
        ({}, "Choose how much"),
        ({"extent": "whole", "amount": "5"}, "under a choice that is not selected"),
        ({"extent": "amount", "amount": "5", "payer": "ann", "leg1": "1"}, "under a choice that is not selected"),
        ({"extent": "amount", "amount": "21.6o", "payer": "ann"}, "This is no amount"),
        ({"extent": "amount", "amount": "1.000", "payer": "ann"}, "This is no amount"),
        ({"extent": "amount", "amount": "-5", "payer": "ann"}, "This is no amount"),
        ({"extent": "amount", "amount": "0", "payer": "ann"}, "above 0"),
        ({"extent": "amount", "amount": "40.01", "payer": "ann"}, "Only 40.00 of order is left"),
        ({"extent": "amount", "amount": "5", "payer": "bob"}, "bob paid nothing"),
        ({"extent": "legs", "leg2": "4.01"}, "Only 4.00 of order#2 is left"),
        ({"extent": "legs", "leg1": "40"}, "Insufficient funds: shop had 36.00 available"),
        ({"extent": "legs"}, "at least one leg"),
        ({"extent": "whole", "reason": " "}, "Give a reason"),
        ({"extent": "whole", "reason": "ü" * 129}, "at most 256 bytes"),
    ],
)
def test_form_previews_or_says_what_is_wrong_and_stays(web, fields, words):
    answer = preview(web, form_of(web, "refund", "order"), **fields)
    assert words in text_of(answer)
    assert ('name="reason"' in answer.text) is (" gets " not in words or "Choose" in words)


def test_payment_with_a_top_up_asks_for_its_legs(bank, web):
    bank.submit([legs.transfer("cards", "bob", 5_00), legs.transfer("bob", "shop", 30_00)], tx_id="topped")
    form = form_of(web, "refund", "topped")
    assert re.findall(r'name="payer" value="(\w+)"( checked)?', web.get(form).text) == [("cards", ""), ("bob", "")]
    assert "Give an amount for each leg" in text_of(preview(web, form, extent="amount", amount="3", payer="bob"))


def test_double_click_back_and_reload_refund_once(bank, web):
    form = form_of(web, "refund", "order")
    shown = preview(web, form, extent="amount", amount="10", payer="ann")
    with ThreadPoolExecutor(4) as pool:
        answers = [*pool.map(lambda _: confirm(web, shown), range(4)), confirm(web, shown)]
    assert all("Recorded as" in text_of(answer) for answer in answers)
    for address in (form, str(shown.url)):
        assert "This form was already sent" in text_of(web.get(address))
    assert balances(bank) == {"ann": 70_00, "bob": 100_00, "shop": 27_00, "fees": 3_00}
    confirm(web, preview(web, form_of(web, "refund", "order"), extent="amount", amount="10", payer="ann"))
    assert balances(bank)["ann"] == 80_00


def test_second_person_with_the_same_form_is_told_of_the_first_refund(bank, web):
    shown = [preview(web, form_of(web, "refund", "order"), extent="legs", leg1=amount) for amount in ("5", "7")]
    confirm(web, shown[0])
    second = confirm(web, shown[1], **{"x-name": "tom"})
    assert (second.status_code, balances(bank)["ann"]) == (409, 65_00)
    assert re.search("already sent.* by maria@shop.example .* ann gets 5.00", text_of(second))


def test_form_sends_nothing_after_a_refund_by_other_means(bank, web):
    shown = preview(web, form_of(web, "refund", "order"), extent="legs", leg1="5")
    bank.reverse("order#1", 5_00)
    assert "out of date" in text_of(confirm(web, shown))
    assert balances(bank)["ann"] == 65_00


def test_only_what_the_preview_has_shown_is_sent(bank, web):
    shown = preview(web, form_of(web, "refund", "order"), extent="legs", leg1="5")
    changed = web.post(target_of(shown).replace("leg1=5", "leg1=6"), headers={"origin": HOME})
    assert "Nothing was sent. The preview no longer fits" in text_of(changed)
    bank.transfer("shop", "cards", 36_00)
    assert "Nothing was sent. Insufficient funds" in text_of(confirm(web, shown))
    assert balances(bank)["ann"] == 60_00


@contextmanager
def around_writes(before):
    real = BankClient.try_submit

    async def try_submit(*arguments, **options):
        before()
        return await real(*arguments, **options)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(BankClient, "try_submit", try_submit)
        yield


def test_new_form_tries_again_after_the_ledger_has_refused(bank, web):
    shown = preview(web, form_of(web, "refund", "order"), extent="whole")
    with around_writes(before=lambda: bank.transfer("shop", "cards", 1_00)):
        refused = confirm(web, shown)
    assert "The bank refused this, and nothing moved. Insufficient funds" in text_of(refused)
    bank.transfer("cards", "shop", 1_00)
    assert "The bank refused this" in text_of(confirm(web, shown))
    confirm(web, preview(web, str(follow(web, refused, "Open a new form").url), extent="whole"))
    assert balances(bank) == {"ann": 100_00, "bob": 100_00}


@contextmanager
def losing(moment):
    """Lose the request "before" the bank has it, or its answer "after". `try_submit` returns that as its error."""
    real = BankClient.try_submit
    error = OutcomeUnknown(Refusal(Code.UNKNOWN, "OUTCOME_UNKNOWN", "no answer", retryable=True))

    async def try_submit(*arguments, **options):
        if moment == "after":
            await real(*arguments, **options)
        return Transaction(options["tx_id"], TransferStatus.UNKNOWN, 0, 0, (), error)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(BankClient, "try_submit", try_submit)
        yield


def test_try_after_an_unknown_outcome_does_not_say_that_nothing_was_sent(bank, web):
    shown = preview(web, form_of(web, "refund", "order"), extent="legs", leg1="5")
    with losing("before"):
        unknown = confirm(web, shown)
    bank.transfer("shop", "cards", 36_00)
    again = text_of(confirm(web, unknown))
    assert ("may still take effect" in again, "Nothing was sent" in again) == (True, False)


def test_form_that_opens_during_a_refund_gets_that_refunds_id(bank, web, monkeypatch):
    shown = preview(web, form_of(web, "refund", "order"), extent="legs", leg1="5")
    as_read_before = bank.get_transaction("order")
    confirm(web, shown)
    real = BankClient.get_transaction

    async def get_transaction(client, tx_id):
        return as_read_before if tx_id == "order" else await real(client, tx_id)

    monkeypatch.setattr(BankClient, "get_transaction", get_transaction)
    assert "This form was already sent" in text_of(web.get("/refund?id=order"))


def test_release_frees_no_more_than_shown_if_the_hold_grows_at_the_last_moment(bank, web):
    hold = bank.hold("bob", "cafe", 30_00, tx_id="tab")
    shown = preview(web, form_of(web, "release", "tab"))
    with around_writes(before=lambda: bank.submit([legs.extend(hold, 5_00)])):
        confirm(web, shown)
    assert bank.get_hold("tab").held == 5_00


def test_payment_with_a_hold_has_a_button_for_each_and_says_that_a_refund_leaves_the_hold(bank, web):
    bank.submit([legs.transfer("bob", "cafe", 9_00), legs.hold("bob", "cafe", 21_00)], tx_id="stay")
    assert buttons(web, "transaction", "stay") == ["Release the hold", "Refund"]
    assert "A refund ends no hold" in text_of(preview(web, form_of(web, "refund", "stay"), extent="whole"))
    done = confirm(web, preview(web, form_of(web, "release", "stay#2")))
    assert ("Recorded as" in text_of(done), buttons(web, "transaction", "stay")) == (True, ["Refund"])


def test_released_hold_shows_its_late_capture_and_refunds_it(bank, web):
    bank.release(bank.hold("bob", "cafe", 51_00, tx_id="taxi"))
    bank.capture("taxi", 48_00, beyond_hold=True, tx_id="bill")
    page = web.get("/transaction?id=taxi")
    assert re.search("48.00 was captured after the hold had ended.* What followed .* bill", text_of(page))
    assert [tx_id for tx_id, _ in lines(web.get("/payments?show=released&to=2200-01-01"))] == ["taxi"]
    confirm(web, preview(web, str(follow(web, page, "Refund").url), extent="whole"))
    assert balances(bank) == PAID


def test_each_page_of_a_batch_of_holds_refunds_its_own_captures(bank, web):
    bank.submit([legs.hold("bob", "cafe", 1)] * 27, tx_id="batch")
    for number in (1, 26, 27):
        bank.capture(f"batch#{number}", tx_id=f"cap{number}")
    offered = [text for _, text in links(web.get("/transaction?id=batch&page=25")) if text.startswith("Refund")]
    assert offered == ["Refund cap26", "Refund cap27"]


@pytest.mark.parametrize(
    ("force", "words"), [(True, "70.00 was captured after"), (False, "settled after it had expired")]
)
def test_expired_reservation_shows_its_late_settlement(bank, web, force, words):
    sources, amount = (["ann", "cafe"], 60_00) if force else (["ann", "bob"], 70_00)
    bank.reserve(sources, "shop", amount, tx_id="job", expires_in=timedelta(milliseconds=1))
    wait_until("it has expired", lambda: bank.get_hold("job#1").state == "expired")
    bank.settle("job", 70_00, beyond_hold=True, force=force, tx_id="bill")
    assert re.search(f"{words}.* What followed .*bill", text_of(web.get("/transaction?id=job")))


def test_page_of_a_partial_capture_releases_the_rest(bank, web):
    bank.capture(bank.hold("bob", "cafe", 50_00, tx_id="tab"), 10_00, final=False, tx_id="round")
    assert buttons(web, "transaction", "round") == ["Release the hold", "Refund"]


def test_purchase_and_fee_in_doubt_need_separate_refunds(bank, web):
    moves = [("cards", "bob", 50_00), ("bob", "shop", 30_00), ("shop", "fees", 3_00)]
    bank.submit([legs.transfer(*move) for move in moves], tx_id="topped")
    asked = preview(web, form_of(web, "refund", "topped"), extent="legs", leg2="1", leg3="3", purpose="purchase")
    assert "Refund each of them separately" in text_of(asked)


def test_account_with_the_longest_id_can_be_frozen(bank, web):
    bank.create_account("x" * 128)
    web.headers["x-role"] = "manager"
    confirm(web, preview(web, form_of(web, "freeze", "x" * 128)))
    assert bank.get_account("x" * 128).state == "frozen"


def test_reservation_is_released_as_a_whole(bank, web):
    bank.reserve(["ann", "bob"], "cafe", 70_00, tx_id="job")
    bank.submit([legs.hold("bob", "cafe", 1_00), legs.hold("bob", "shop", 2_00)], tx_id="two")
    assert buttons(web, "transaction", "job") == ["Release the holds"]
    assert buttons(web, "transaction", "two") == ["Release two#1", "Release two#2"]
    for hold in ("job#2", "two#1"):
        assert "Recorded as" in text_of(confirm(web, preview(web, form_of(web, "release", hold))))
    assert [hold.id for hold in bank.list_holds()] == ["two#2"]


@pytest.mark.parametrize(("purpose", "state"), [("purchase", "partly refunded"), ("fee", "paid")])
def test_leg_to_an_account_that_got_money_asks_whether_it_is_a_purchase(bank, web, purpose, state):
    bank.submit([legs.transfer("cards", "bob", 50_00), legs.transfer("bob", "shop", 30_00)], tx_id="topped")
    form = form_of(web, "refund", "topped")
    assert 'name="purpose"' in preview(web, form, extent="legs", leg2="30").text
    confirm(web, preview(web, form, extent="legs", leg2="30", purpose=purpose))
    assert bank.get_payment("topped").state == state


def test_preview_says_what_its_amounts_do_not_show(bank, web):
    yen = [legs.open(name, currency="JPY", floor=NO_FLOOR) for name in ("fx:yen", "ann:yen")]
    bank.submit([legs.currency("JPY", exponent=0), *yen])
    bank.submit(
        [legs.transfer("ann", "cafe", 1_00), legs.transfer("fx:yen", "ann:yen", 160, currency="JPY")], tx_id="fx"
    )
    form = form_of(web, "refund", "fx")
    assert "Nothing goes back in JPY" in text_of(preview(web, form, extent="legs", leg1="1"))
    assert "notice" not in preview(web, form, extent="whole").text
    bank.update_account("ann", spend_until=date(2020, 1, 1))
    assert "The credit of ann has ended" in text_of(preview(web, form, extent="whole"))
    web.headers["x-role"] = "manager"
    stay = ["stay as they are" in preview(web, form_of(web, "freeze", name)).text for name in ("ann", "bob")]
    assert stay == [True, False]


def test_refusal_in_the_preview_has_amounts_as_people_write_them(bank, web):
    bank.update_account("ann", ceiling=61_00)
    words = text_of(preview(web, form_of(web, "refund", "order"), extent="whole"))
    assert ("Ceiling exceeded" in words, "1.00" in words, "minor units" in words) == (True, True, False)


def test_notice_of_success_is_only_for_an_action_on_this_subject(bank, web):
    done = confirm(web, preview(web, form_of(web, "refund", "order"), extent="whole")).url.params["done"]
    bank.transfer("bob", "cafe", 1, tx_id="other")
    for page, subject, tx_id in [
        ("account", "cafe", "other"),
        ("account", "ann", done),
        ("transaction", "other", done),
    ]:
        assert 'id="done"' not in web.get(f"/{page}", params={"id": subject, "done": tx_id}).text


@pytest.mark.parametrize("moment", ["before", "after"])
def test_unknown_outcome_offers_the_same_id_until_the_bank_answers(bank, web, monkeypatch, moment):
    async def is_down(*_, **__):
        raise Unavailable(Refusal(Code.UNAVAILABLE, "NO_LEADER", "no leader"))

    shown = preview(web, form_of(web, "refund", "order"), extent="legs", leg1="5")
    with losing(moment):
        unknown = confirm(web, shown)
    with monkeypatch.context() as patch:
        patch.setattr(BankClient, "list_currencies", is_down)
        still_unknown = confirm(web, unknown)
    for answer in (unknown, still_unknown):
        assert ("The outcome is unknown" in text_of(answer), target_of(answer)) == (True, f"{target_of(shown)}&again=1")
    assert "Recorded as" in text_of(confirm(web, still_unknown))
    assert balances(bank)["ann"] == 65_00


@pytest.mark.parametrize(
    ("origin", "site", "is_sent"),
    [
        ("https://evil.example", "cross-site", False),
        ("http://localhost:8000", "same-site", False),
        ("null", "cross-site", False),
        ("null", None, False),
        (None, None, False),
        ("null", "same-origin", True),  # The host application has set Referrer-Policy: no-referrer.
    ],
)
def test_form_from_another_site_is_refused(bank, web, origin, site, is_sent):
    shown = preview(web, form_of(web, "refund", "order"), extent="whole")
    headers = {"sec-fetch-site": site, "sec-fetch-dest": "document"} if site else {}
    assert confirm(web, shown, origin, **headers).status_code == (200 if is_sent else 403)
    assert (balances(bank) != PAID) is is_sent


def test_buttons_and_writes_follow_the_role(bank, web):
    bank.hold("bob", "cafe", 5_00, tx_id="tab")
    pages = [("transaction", "order"), ("transaction", "tab"), ("account", "ann")]
    offered = {role: [buttons(web, *page, **{"x-role": role}) for page in pages] for role in STAFF["roles"]}
    assert offered == {
        "reader": [[], [], []],
        "teller": [["Refund"], ["Release the hold"], []],
        "manager": [["Refund"], ["Release the hold"], ["Freeze"]],
    }
    assert "nothing here that you may freeze" in text_of(web.get("/freeze?id=ann"))
    web.headers["x-role"] = "manager"
    freeze, refund = (
        preview(web, form_of(web, "freeze", "ann")),
        preview(web, form_of(web, "refund", "order"), extent="whole"),
    )
    assert "You may not send this" in text_of(confirm(web, freeze, **{"x-role": "teller"}))
    assert confirm(web, refund, **{"x-role": "reader"}).status_code == 403
    assert (bank.get_account("ann").state, balances(bank)) == ("open", PAID)


def test_release_frees_what_the_preview_has_shown_or_nothing(bank, web):
    hold = bank.hold("bob", "cafe", 30_00, tx_id="tab")
    shown = preview(web, form_of(web, "release", "tab"))
    assert "bob can spend again 30.00 cafe can no longer capture 30.00" in text_of(shown)
    bank.capture(hold, 10_00, final=False, tx_id="round-1")
    assert "out of date" in text_of(confirm(web, shown))
    shown = preview(web, form_of(web, "release", "tab"), reason="guest has left")
    for _ in range(2):
        assert re.search(
            "by maria@shop.example .*: guest has left bob can spend again 20.00", text_of(confirm(web, shown))
        )
    assert (bank.get_hold("tab").state, bank.get_account("bob").available) == ("released", 90_00)
    refund = follow(web, web.get("/transaction?id=tab"), "Refund")
    confirm(web, preview(web, str(refund.url), extent="whole"))
    assert balances(bank) == PAID


@pytest.mark.parametrize("before", ["open", "no-debits"])
def test_unfreezing_goes_back_to_the_state_before_the_freeze(bank, web, before):
    web.headers["x-role"] = "manager"
    if before != "open":
        bank.update_account("ann", state=before)
    for _ in range(2):
        freeze = preview(web, form_of(web, "freeze", "ann"), reason="stolen card")
        assert "Changed by maria@shop.example state frozen" in text_of(confirm(web, freeze))
        assert "nothing here that you may freeze" in text_of(web.get("/freeze?id=ann"))
        bank.update_account("ann", labels={"case": "7"})
        confirm(web, preview(web, form_of(web, "unfreeze", "ann")))
        confirm(web, freeze)  # An old form does not freeze it again.
        assert bank.get_account("ann").state == before


@pytest.mark.parametrize("tx_id", ["ü" * 60, "a&b=c/../?", "order 7", "-o'$(false)<b>"])
def test_any_id_can_be_refunded(bank, web, tx_id):
    bank.submit([legs.transfer("bob", "cafe", 1_00)] * 2, tx_id=tx_id)
    confirm(web, preview(web, form_of(web, "refund", f"{tx_id}#2"), extent="whole"))
    assert balances(bank) == PAID


@pytest.mark.parametrize("seed", range(3))
def test_forms_that_open_in_one_state_refund_at_most_once_and_exactly_as_shown(bank, web, seed):
    """The model counts the refunds. A form pays only if none was made since it opened."""
    chance, forms, refunds, expected = random.Random(seed), [], 0, Counter(PAID)
    for _ in range(30):
        step = chance.choice(["open", "open", "confirm", "confirm", "confirm", "elsewhere"])
        cents = chance.randint(1, 99)
        if step == "open" or not forms:
            shown = preview(web, form_of(web, "refund", "order"), extent="legs", leg1=f"0.{cents:02}")
            forms.append((shown, refunds, cents))
            continue
        if step == "elsewhere":
            bank.reverse("order#1", cents)
        else:
            shown, seen, cents = chance.choice(forms[-3:])
            confirm(web, shown)
            cents = cents if seen == refunds else 0
        refunds += bool(cents)
        expected.update(ann=cents, shop=-cents)
        assert balances(bank) == expected
    assert refunds > 2


@pytest.mark.processes
@pytest.mark.tools
def test_tenant_acts_under_its_token_with_its_id_prefix_and_logs_no_denial(tmp_path):
    with secured_node(tmp_path) as url, SyncBankClient.from_url(url, token=TOKENS["admin"]) as bank:
        bank.submit([legs.open("cards", floor=NO_FLOOR), legs.open("acme:till"), legs.open("fees")])
        bank.submit([legs.transfer("cards", "acme:till", 9_00), legs.transfer("acme:till", "fees", 1_00)], tx_id="sale")
        bank.transfer("acme:till", "fees", 1_00, tx_id="rent")
        with console(url, "acme") as web:
            assert [buttons(web, "transaction", name) for name in ("sale", "rent")] == [["Refund"], []]
            assert buttons(web, "account", "acme:till") == []
            assert "/account?id=cards" not in web.get("/transaction?id=sale").text
            form = form_of(web, "refund", "sale")
            assert "Leave out the legs that accounts of others" in text_of(preview(web, form, extent="whole"))
            done = confirm(web, preview(web, form, extent="legs", leg1="2"))
            assert re.search(r"Recorded as acme-sale:refund-\w+ by acme ", text_of(done))
            bank.submit([legs.transfer("cards", "acme:till", 3_00), legs.transfer("cards", "fees", 1)], tx_id="cart")
            done = confirm(
                web, preview(web, form_of(web, "refund", "cart"), extent="amount", amount="3", payer="cards")
            )
            assert bank.get_transaction(done.url.params["done"]).labels == {"bankd.refund": "payer"}
            bank.transfer("cards", "acme:till", 7_77, tx_id="rope")
            bank.transfer("fees", "acme:till", 1, tx_id="other", memo="postcards")
            bank.transfer("cards", "acme:till", 1, tx_id="cent")
            found = [
                [tx_id for tx_id, _ in lines(web.get("/search", params={"q": q}))]
                for q in ("cards 7.77", "Cards, 0.01")
            ]
            assert found == [["rope"], ["cent"]]
            assert web.get("/search", params={"q": "x" * 300 + " 7.77"}).status_code == 200
            bank.reserve(["fees", "cards"], "acme:till", 50_00, tx_id="job")
            form = form_of(web, "release", "job#2")
            assert "Choose which holds" in text_of(preview(web, form))
            assert text_of(preview(web, form, extent="one")).count("can spend again") == 1
            confirm(web, preview(web, form, extent="all"))
            assert list(bank.list_holds()) == []
            sign_in(web, TOKENS["reader"])
            assert buttons(web, "transaction", "sale") == []
        assert bank.get_account("acme:till").balance == 5_00 + 7_79
    assert "call=dry_run" not in "".join(path.read_text() for path in tmp_path.rglob("*.log"))


def test_button_on_a_hold_names_a_transaction_that_also_captured_other_holds(bank, web):
    holds = [bank.hold(payer, "shop", 11_00, tx_id=f"stay-{payer}") for payer in ("ann", "bob")]
    bank.submit([*map(legs.capture, holds)], tx_id="night")
    bank.capture(bank.hold("ann", "shop", 5_00, tx_id="alone"))
    assert [buttons(web, "transaction", hold) for hold in ("stay-ann", "alone")] == [
        ["Refund all of night"],
        ["Refund"],
    ]


def test_heading_of_a_reservation_names_what_was_settled_beyond_it(bank, web):
    bank.reserve(["ann", "bob"], "shop", 10_00, tx_id="job")
    bank.settle("job", 45_00, beyond_hold=True, tx_id="done")
    assert "35.00 more was charged by done" in text_of(web.get("/transaction?id=job"))

"""Each action of the console takes effect once in Chromium: after a double click, a lost answer, a reload, or Back."""

import json
from contextlib import closing, nullcontext

import attrs
import pytest
import websocket
from selenium.webdriver.common.by import By
from selenium.webdriver.support.select import Select

from bankd import open_bank
from bankd.client import NO_FLOOR, legs
from bankd.types import LegKind
from bankd.web.clients import Lent
from bankd.web.console import page
from tests.faults.processes.browser import chromium
from tests.markers import marked
from tests.waiting import GIVE_UP_S, wait_until
from tests.web.console.hosting import PERSON, click, control, hosting

pytestmark = pytest.mark.tools

REASON = "Ann called us"


@attrs.frozen
class Books:
    """What the actions can change. The defaults are the state before any action."""

    ann: int = 70_00
    shop: int = 27_00
    fees: int = 3_00
    held: int = 20_00
    state: str = "open"
    rows: int = 0  # of Ann, with the reason as their memo


@attrs.frozen
class Action:
    address: str
    button: str
    confirm: str
    effect: str
    after: Books


# The refund is of a part, so that the ledger would have room for a second one.
REFUND = Action(
    "transaction?id=order-1", "Refund", "Refund now", "wallet:ann gets 5.00 EUR", Books(ann=75_00, shop=22_00, rows=1)
)
RELEASE = Action(
    "transaction?id=deposit", "Release the hold", "Release now", "can spend again 20.00 EUR", Books(held=0, rows=1)
)
FREEZE = Action(
    "account?id=wallet:ann", "Freeze", "Freeze now", "can neither pay nor be paid", Books(state="frozen", rows=1)
)
each_action = pytest.mark.parametrize(
    "action", [REFUND, *marked(pytest.mark.nightly, [RELEASE, FREEZE])], ids=["refund", "release", "freeze"]
)


def open_shop(bank):
    accounts = [legs.open("cards", floor=NO_FLOOR), *map(legs.open, ("wallet:ann", "shop", "fees"))]
    bank.submit([legs.currency("EUR", exponent=2, default=True), *accounts])
    bank.transfer("cards", "wallet:ann", 100_00)
    bank.submit(
        [legs.transfer("wallet:ann", "shop", 27_00), legs.transfer("wallet:ann", "fees", 3_00)], tx_id="order-1"
    )
    bank.hold("wallet:ann", "shop", 20_00, tx_id="deposit")


def books_of(bank):
    ann, shop, fees = map(bank.get_account, ("wallet:ann", "shop", "fees"))
    rows = [row for row in bank.iter_transfers("wallet:ann", kinds=[*LegKind]) if row.memo == REASON]
    return Books(ann.balance, shop.balance, fees.balance, ann.held, ann.state, len(rows))


@pytest.fixture(scope="module")
def tab():
    with chromium() as opened:
        yield opened


@pytest.fixture
def shared(tmp_path):
    with open_bank(tmp_path / "bank", shared=True) as bank:
        open_shop(bank)
        yield bank


@pytest.fixture
def host(shared, tmp_path):
    with hosting(tmp_path / "bank") as host:
        yield host


def preview(tab, host, action):
    tab.browser.get(f"{host.url}/{action.address}")
    click(tab, action.button)
    if action is REFUND:
        control(tab, "An amount").click()
        tab.browser.find_element(By.NAME, "amount").send_keys("5")
        Select(tab.browser.find_element(By.NAME, "bearer")).select_by_value("shop")
    tab.browser.find_element(By.NAME, "reason").send_keys(REASON)
    click(tab, "Preview")
    assert action.effect in tab.text("#preview")


def double_click(tab, host, text):
    """Click, and click again when the first POST has taken effect but has no answer yet.

    The mouse events bypass the driver, which would wait for the next page after the first click.
    """
    browser = tab.browser
    box = browser.execute_script("return arguments[0].getBoundingClientRect()", control(tab, text))
    mouse = {"x": box["x"] + box["width"] / 2, "y": box["y"] + box["height"] / 2, "button": "left"}
    address = browser.capabilities["goog:chromeOptions"]["debuggerAddress"]
    url = f"ws://{address}/devtools/page/{browser.current_window_handle}"
    host.posts_before_answer = 2
    with closing(websocket.create_connection(url, GIVE_UP_S, suppress_origin=True)) as devtools:
        for count in (1, 2):
            for kind in ("mousePressed", "mouseReleased"):
                event = mouse | {"type": kind, "clickCount": count}
                devtools.send(json.dumps({"id": count, "method": "Input.dispatchMouseEvent", "params": event}))
            wait_until("the console has handled the POST", lambda count=count: host.posts == count)


def assert_done(tab, action, by=PERSON):
    tab.wait("body", "Recorded as")
    assert all(text in tab.text("#done") for text in (action.effect, f"by {by} on", REASON)), tab.text("#done")
    assert tab.errors() == []


@each_action
def test_a_double_click_acts_once(tab, host, shared, action):
    preview(tab, host, action)
    assert books_of(shared) == Books()
    double_click(tab, host, action.confirm)
    assert_done(tab, action)
    assert books_of(shared) == action.after


@pytest.mark.nightly
@each_action
def test_a_reload_after_a_cut_connection_acts_once(tab, host, shared, action):
    preview(tab, host, action)
    host.cuts_connections = True
    click(tab, action.confirm)
    assert "ERR_" in tab.text("body")  # the error page of Chromium
    assert books_of(shared) == action.after
    host.cuts_connections = False
    posts = host.posts  # Chromium may have repeated the POST by itself.
    tab.browser.refresh()
    assert_done(tab, action)
    assert host.posts > posts
    assert books_of(shared) == action.after


@pytest.mark.nightly
@each_action
@pytest.mark.parametrize("fault", ["lose_answer", pytest.param("lose_request", marks=pytest.mark.nightly)])
def test_sending_again_after_an_unknown_outcome_acts_once(
    tab, faulty_bank, async_faulty_bank, monkeypatch, action, fault
):
    open_shop(faulty_bank)
    monkeypatch.setattr(page, "client_for", lambda *_, **__: nullcontext(Lent(async_faulty_bank, may_write=True)))
    with hosting(":memory:") as host:
        preview(tab, host, action)
        getattr(faulty_bank.faults, fault)()
        click(tab, action.confirm)
        assert "The outcome is unknown" in tab.text("main")
        assert books_of(faulty_bank) == (action.after if fault == "lose_answer" else Books())
        tx_id = tab.text("#unknown code")
        click(tab, "Send it again")
        assert_done(tab, action, by="a caller without a token")
        assert tx_id in tab.text("#done")
    assert books_of(faulty_bank) == action.after


@pytest.mark.nightly
def test_back_after_a_refund_leads_to_no_second_one_but_a_new_form_does(tab, host, shared):
    preview(tab, host, REFUND)
    click(tab, "Refund now")
    assert_done(tab, REFUND)
    tab.browser.back()
    if "Refund now" in tab.text("main"):  # Chromium restores the old preview, unless it is short of memory.
        click(tab, "Refund now")
        assert_done(tab, REFUND)
        tab.browser.back()
    for _ in ("the preview", "the form"):
        tab.browser.refresh()
        assert "This form was already sent" in tab.text("main")
        assert tab.browser.find_elements(By.CSS_SELECTOR, "main form") == []
        tab.browser.back()
    assert books_of(shared) == REFUND.after
    preview(tab, host, REFUND)
    click(tab, "Refund now")
    assert books_of(shared) == Books(ann=80_00, shop=17_00, rows=2)

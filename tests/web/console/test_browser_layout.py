"""The layout of the console in Chromium, with large amounts and long names."""

from datetime import date

import pytest
from selenium.webdriver.common.by import By

from bankd import open_bank
from bankd.books import Chart
from bankd.client import NO_FLOOR, Limit, legs
from bankd.errors import Code, Refusal, Unavailable
from bankd.web.console import page
from tests.faults.processes.browser import chromium
from tests.web.console.hosting import (
    FIND_LAYOUT_FAULTS,
    FIND_VIOLATIONS,
    axe,  # noqa: F401
    click,
    control,
    hosting,
    set_screen,
)

pytestmark = pytest.mark.tools

BUYER = "wallet:maximiliane-schwarzenberger-oberhausen"
SELLER = "shop:internationale_maschinenbau_gesellschaft"
ORDER = "order-7f3c2a9e-51d4-4b7a-9c1e-2f6d8a0b3e45"
MEMO = "Two excavators with delivery and assembly"
CHART = {
    "Assets:Receivables:Card processors": ["cards", "usd:*"],
    "Liabilities:Customers:Prepayments": ["wallet:*"],
    "Liabilities:Marketplace sellers": ["shop:*"],
    "Income:Commissions:International": ["fees"],
}
ADDRESSES = [
    *("", "accounts", "payments", "holds", "totals", "turnover", "time-zone", "no-such-page", "payments?amount=21.6o"),
    *(f"{report}?currency=default" for report in ("balance-sheet", "income-statement")),
    *(f"{path}?id={BUYER}" for path in ("account", "statement", "settings", "prefix")),
    *("account?id=wallet:ann", "prefix?id=wallet:", "search?q=excavators", "search?q=nothing", "release?id=ended"),
    *(f"transaction?id={tx_id}" for tx_id in (ORDER, "small", "back", "refused", "short", "deposit", "ended", "mixed")),
]
FORMS = (f"refund?id={ORDER}", "release?id=deposit", f"freeze?id={BUYER}", f"unfreeze?id={BUYER}")


def fill(bank):
    accounts = [legs.open("cards", floor=NO_FLOOR), *map(legs.open, (SELLER, "fees", "wallet:ann"))]
    limits = [Limit("out", "month", amount=900_000_000_00, count=1000)]
    accounts.append(legs.open(BUYER, labels={"contract": ORDER}, velocity=limits, spend_until=date(2100, 1, 1)))
    accounts += [legs.open("usd:in", currency="USD", floor=NO_FLOOR), legs.open("usd:out", currency="USD")]
    bank.submit([legs.currency("EUR", exponent=2, default=True), legs.currency("USD", exponent=2), *accounts])
    bank.transfer("cards", BUYER, 987_654_321_00)
    bank.transfer("cards", "wallet:ann", 1_234_567_89)
    bank.transfer("wallet:ann", SELLER, 21_60, tx_id="small")
    bank.reverse("small", 10_00)
    bank.try_transfer("wallet:ann", SELLER, 7_654_321_00, tx_id="refused")
    shares = [legs.transfer(BUYER, SELLER, 123_456_789_00), legs.transfer(BUYER, "fees", 12_345_678_90)]
    bank.submit(shares, tx_id=ORDER, memo=MEMO, reference=ORDER, labels={"contract": ORDER})
    bank.reverse(f"{ORDER}#1", 1_000_000_00, tx_id="back", memo=MEMO)
    bank.try_spend(["wallet:ann", "fees"], SELLER, 99_999_999_00, tx_id="short")
    bank.hold(BUYER, SELLER, 234_567_890_00, tx_id="deposit", memo=MEMO)
    bank.capture(bank.hold(BUYER, SELLER, 3_456_789_00, tx_id="ended"), 2_456_789_00)
    mixed = [legs.transfer(BUYER, SELLER, 1_234_567_00), legs.hold(BUYER, SELLER, 7_654_321_00)]
    bank.submit([*mixed, legs.transfer("usd:in", "usd:out", 1_345_678_00, currency="USD")], tx_id="mixed")


@pytest.fixture(scope="module")
def tab():
    with chromium() as opened:
        yield opened


@pytest.fixture
def home(tmp_path):
    with open_bank(tmp_path / "bank", shared=True) as bank:
        fill(bank)
        with hosting(tmp_path / "bank", chart=Chart(CHART)) as host:
            yield host.url


def find_no_node(*_, **__):
    raise Unavailable(Refusal(Code.UNAVAILABLE, "UNAVAILABLE", "no node answers", retryable=True))


def visit_pages(tab, home, forms=FORMS):
    """Open each kind of page, and each step from each of these forms on. Yield a name for each."""
    browser = tab.browser
    for address in ADDRESSES:
        browser.get(f"{home}/{address}")
        yield address
    for address in forms:
        action = address.partition("?")[0]
        browser.get(f"{home}/{address}")
        browser.find_element(By.NAME, "reason").send_keys(MEMO)
        if action == "refund":
            control(tab, "An amount").click()
            browser.find_element(By.NAME, "amount").send_keys("1000000")
            click(tab, "Preview")
            assert "Choose who bears it" in tab.text("[role=alert]")
            yield "refund: question"
            control(tab, "All that is left").click()  # The typed amount stays visible, so that it can be cleared.
            browser.find_element(By.NAME, "amount").clear()
            control(tab, "An amount for each leg").click()
            yield "refund: legs"
            control(tab, "All that is left").click()
        yield f"{action}: form"
        click(tab, "Preview")
        address_of_preview = browser.current_url
        yield f"{action}: preview"
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(page, "client_for", find_no_node)
            click(tab, f"{action.capitalize()} now")
        yield f"{action}: unknown"
        click(tab, "Send it again")
        assert "Recorded" in tab.text("#done")
        yield f"{action}: done"
        browser.get(address_of_preview)
        assert "This form was already sent" in tab.text("main")
        yield f"{action}: used"


@pytest.mark.nightly
@pytest.mark.parametrize(
    ("width", "forms"),
    [(390, FORMS[:1]), *(pytest.param(width, FORMS, marks=pytest.mark.nightly) for width in (390, 1280))],
    ids=["390-refund", "390", "1280"],
)
def test_no_text_is_over_other_text_or_cut_off_or_broken_within_a_word(tab, home, width, forms):
    set_screen(tab, width)
    faults = {name: tab.browser.execute_script(FIND_LAYOUT_FAULTS) for name in visit_pages(tab, home, forms)}
    assert not any(faults.values()), "\n".join(f"{name}: {found}" for name, found in faults.items() if found)


def test_the_first_payment_of_an_account_shows_on_a_laptop_without_scrolling(tab, home):
    set_screen(tab, 1280, 720)
    tab.browser.get(f"{home}/account?id=wallet:ann")
    row = tab.browser.find_element(By.CSS_SELECTOR, "#activity tbody tr").rect
    assert row["y"] + row["height"] <= 720


@pytest.mark.nightly
@pytest.mark.parametrize(("width", "scheme"), [(390, "dark"), (1280, "light")])
def test_pages_and_each_step_of_each_action_are_accessible(tab, home, axe, width, scheme):  # noqa: F811
    browser = tab.browser
    set_screen(tab, width)
    browser.execute_cdp_cmd(
        "Emulation.setEmulatedMedia", {"features": [{"name": "prefers-color-scheme", "value": scheme}]}
    )
    violations = {}
    for name in visit_pages(tab, home):
        browser.execute_script(axe)
        violations[name] = browser.execute_async_script(FIND_VIOLATIONS)
    assert {name: found for name, found in violations.items() if found} == {}

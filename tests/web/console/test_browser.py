"""The console in Chromium, as `bankd web` serves it."""

from itertools import cycle
from urllib.parse import urlencode

import pytest
from selenium.webdriver.common.by import By
from selenium.webdriver.common.keys import Keys
from selenium.webdriver.support.select import Select

from bankd.cli.demo import marketplace
from tests.ages import AGES
from tests.faults.processes.browser import (
    PHONE,
    page,  # noqa: F401
)
from tests.web.conftest import TOKENS
from tests.web.console.conftest import EVIL, HTML
from tests.web.console.hosting import (
    FIND_LAYOUT_FAULTS,
    FIND_VIOLATIONS,
    axe,  # noqa: F401
    click,
    set_screen,
)
from tests.web.server import serving

pytestmark = [
    pytest.mark.processes,
    pytest.mark.tools,
    pytest.mark.parametrize("kind_of_bank", AGES, indirect=True, scope="session"),
]

DESKTOP = {"width": 1360, "height": 900, "deviceScaleFactor": 1, "mobile": False}
LOOKS = [(DESKTOP, "light"), (PHONE, "dark"), (DESKTOP, "dark"), (PHONE, "light")]  # in turn, to save time
ADDRESSES = [
    *("", "accounts", "payments", "holds", "totals", "turnover", "balance-sheet", "account?id=wallet:ann"),
    *("prefix?id=wallet:", "search?q=ann"),
    *(f"transaction?id={tx_id}" for tx_id in ("order-1001", "acme-2", "rental-1", "reserved", "none")),
    *(f"{path}?{urlencode({'id': EVIL})}" for path in ("account", "statement")),
    f"search?{urlencode({'q': HTML})}",
]


@pytest.fixture(scope="module")
def home(bank_url, tmp_path_factory):
    """Two workers, so that a session must be valid in both."""
    folder = tmp_path_factory.mktemp("console")
    (folder / "chart.toml").write_text(marketplace.CHART)
    with serving(folder, bank_url, "--chart", folder / "chart.toml", "--workers", 2) as server:
        yield server.url


@pytest.fixture
def tab(page, home):  # noqa: F811
    page.browser.get(home)
    return page


def sign_in(tab, caller):
    tab.browser.find_element(By.NAME, "token").send_keys(TOKENS[caller], Keys.ENTER)
    tab.wait("body", "Latest payments")


@pytest.mark.nightly
def test_pages_are_accessible_and_fit_a_phone_and_run_no_html_of_users(tab, home, axe):  # noqa: F811
    browser = tab.browser
    browser.execute_cdp_cmd("Page.addScriptToEvaluateOnNewDocument", {"source": axe})
    browser.refresh()
    assert browser.execute_async_script(FIND_VIOLATIONS) == []
    sign_in(tab, "reader")
    for address, (screen, scheme) in zip(ADDRESSES, cycle(LOOKS)):
        browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", screen)
        features = [{"name": "prefers-color-scheme", "value": scheme}]
        browser.execute_cdp_cmd("Emulation.setEmulatedMedia", {"features": features})
        browser.get(f"{home}/{address}")
        assert browser.find_elements(By.CSS_SELECTOR, "main img, script") == [], address
        assert "onerror" not in address or HTML in tab.text("main")
        assert browser.execute_async_script(FIND_VIOLATIONS) == [], (address, scheme)
        browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", PHONE)
        assert browser.execute_script("return document.documentElement.scrollWidth") <= PHONE["width"], address
    assert tab.errors() == []


def test_tenant_finds_its_refusal_by_keyboard_and_nothing_of_others(tab, home):
    sign_in(tab, "acme")
    assert "wallet:" not in tab.text("main")
    tab.press(Keys.TAB * 3, "acme-2", Keys.ENTER)
    tab.wait("body", "The transaction with this id")
    assert tab.press(Keys.TAB, Keys.ENTER) == "main"
    assert "99.00" not in tab.text("main")
    tab.browser.find_element(By.TAG_NAME, "summary").send_keys(Keys.ENTER)
    tab.wait("main", "99.00")
    tab.browser.find_element(By.LINK_TEXT, "acme-2").send_keys(Keys.ENTER)
    tab.wait("body", "Leg 2 of 2", f"because after the earlier legs, {EVIL} had 61.77 EUR")
    assert tab.browser.execute_script("return document.cookie") == ""
    tab.browser.get(f"{home}/account?id=wallet:ann")
    tab.wait("body", "You may not see this")
    tab.browser.find_element(By.XPATH, "//button[.='Sign out']").click()
    tab.wait("body", "Sign in to the console")


@pytest.mark.nightly
def test_every_menu_item_works_for_a_tenant_on_a_phone(tab):
    browser = tab.browser
    set_screen(tab, 390)
    assert browser.execute_script(FIND_LAYOUT_FAULTS) == []
    sign_in(tab, "acme")
    shown = {
        "Overview": "acme-1",
        "Accounts": "acme:till",
        "Payments": "acme-2",
        "Open holds": "5.00 EUR",
        "Totals": "EUR",
        "Trial balance": "acme:till",
        "Balance sheet": "Total Assets",
        "Income statement": "Net income",
        "Times in UTC": "Time zone",
    }
    assert [item.text for item in browser.find_elements(By.CSS_SELECTOR, ".menu a")] == [*shown]
    for item, text in shown.items():
        click(tab, item)
        assert tab.text(".menu [aria-current]") == item
        assert text in tab.text("main"), item
        assert "wallet:" not in tab.text("main"), item
        assert "JPY" not in tab.text("main"), item
        assert browser.find_elements(By.ID, "failure") == [], item
        assert browser.execute_script(FIND_LAYOUT_FAULTS) == [], item
    Select(browser.find_element(By.NAME, "zone")).select_by_visible_text("Asia/Tokyo")
    click(tab, "Save")
    assert tab.text(".menu [aria-current]") == "Income statement"
    assert "Times in Asia/Tokyo" in tab.text(".menu")
    assert tab.errors() == []


@pytest.mark.nightly
def test_a_figure_with_nine_decimals_stays_on_one_line(tab, home):
    sign_in(tab, "reader")
    tab.browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", DESKTOP | {"width": 1280})
    tab.browser.get(f"{home}/prefix?id=wallet:")
    figure = tab.browser.find_element(By.CSS_SELECTOR, ".figure dd")
    count_lines = """
        const number = arguments[0].firstChild, range = new Range();
        number.data = "1,234,937.998456789";
        range.selectNode(number);
        return range.getClientRects().length;
    """
    assert tab.browser.execute_script(count_lines, figure) == 1
    assert tab.browser.execute_script(
        "const card = arguments[0].parentNode; return card.scrollWidth <= card.clientWidth", figure
    )

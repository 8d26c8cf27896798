"""A page in Chromium."""

from contextlib import contextmanager

import pytest
from selenium import webdriver
from selenium.webdriver.support.wait import WebDriverWait

from tests.requirements import needs
from tests.waiting import GIVE_UP_S

PHONE = {"width": 360, "height": 700, "deviceScaleFactor": 2, "mobile": True}


class Page:
    """What a page shows. Texts are read in one step, because the page changes all the time."""

    def __init__(self, browser):
        self.browser = browser

    def open(self, address, scheme="http"):
        self.browser.get(f"{scheme}://{address}/")

    def text(self, selector):
        text = self.browser.execute_script("return document.querySelector(arguments[0]).innerText", selector)
        return " ".join(text.split())

    def wait(self, selector, *texts):
        """Wait until an element shows all of these texts."""
        seen = WebDriverWait(self.browser, GIVE_UP_S, poll_frequency=0.1)
        seen.until(
            lambda _: all(text in self.text(selector) for text in texts), f"{selector} does not show {', '.join(texts)}"
        )

    def press(self, *keys):
        """Press keys, and return the id of the element that has the focus."""
        webdriver.ActionChains(self.browser).send_keys(*keys).perform()
        # One command, because the keys may load another page between two.
        return self.browser.execute_script("return document.activeElement?.id")

    def errors(self):
        """What the browser complains about, besides lost connections."""
        return [entry for entry in self.browser.get_log("browser") if "Failed to load" not in entry["message"]]


@contextmanager
def chromium():
    options = webdriver.ChromeOptions()
    options.binary_location = needs("chromium")
    for argument in ("--headless=new", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage"):
        options.add_argument(argument)
    options.accept_insecure_certs = True  # the CA of the tests
    options.set_capability("goog:loggingPrefs", {"browser": "ALL"})
    service = webdriver.ChromeService(needs("chromedriver", package="chromium-driver"))
    with webdriver.Chrome(options, service) as browser:
        yield Page(browser)


@pytest.fixture
def page():
    with chromium() as opened:
        yield opened

"""Use the console in Chromium, and serve it from an application that can lose the answers to forms."""

import asyncio
import socket
import subprocess
import threading
from contextlib import contextmanager
from pathlib import Path

import pytest
import uvicorn
from selenium.webdriver.common.by import By

from bankd.web import create_app
from tests.requirements import needs
from tests.waiting import POLL_S, wait_until
from tests.web.everyone import everyone

PERSON = "maria.lindqvist@example.com"
FIND_LAYOUT_FAULTS = Path(__file__).with_name("layout_faults.js").read_text()
AXE = "axe-core@4.14.1"
FIND_VIOLATIONS = """
axe.run({resultTypes: ["violations"]}).then(result => arguments[0](
    result.violations.map(one => `${one.impact} ${one.id}: ${one.nodes[0].html}`)))
"""


class Host:
    """An ASGI application around the console. The console handles each POST to its end before a fault begins."""

    def __init__(self, app, url):
        self.url = url
        self.posts = 0  # that the console has handled
        self.posts_before_answer = 0  # No POST is answered until the console has handled this many.
        self.cuts_connections = False  # in place of the answer to a POST
        self.server = uvicorn.Server(uvicorn.Config(self, log_config=None, ws="none", timeout_graceful_shutdown=5))
        self._app = app

    async def __call__(self, scope, receive, send):
        if scope.get("method") != "POST":
            await self._app(scope, receive, send)
            return
        answer = []

        async def keep(message):
            answer.append(message)

        await self._app(scope, receive, keep)
        self.posts += 1
        while self.posts < self.posts_before_answer:  # noqa: ASYNC110
            await asyncio.sleep(POLL_S)
        if self.cuts_connections:
            for connection in [*self.server.server_state.connections]:
                connection.transport.abort()
        for message in answer:
            await send(message)


@contextmanager
def hosting(bank, **options):
    """Yield the `Host` of a console in which everyone is PERSON, and a manager."""
    app = create_app(bank, roles={"manager": everyone}, caller=lambda _: PERSON, **options)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        host = Host(app, f"http://127.0.0.1:{listener.getsockname()[1]}")
        thread = threading.Thread(target=host.server.run, args=([listener],))
        thread.start()
        try:
            wait_until("it serves or ends", lambda: host.server.started or not thread.is_alive())
            yield host
        finally:
            host.server.should_exit = True
            thread.join()


@pytest.fixture(scope="module")
def axe(tmp_path_factory):
    folder = tmp_path_factory.mktemp("axe")
    install = [needs("npm"), "install", "--no-audit", "--no-fund", "--ignore-scripts", "--prefix", folder, AXE]
    subprocess.run(install, check=True, capture_output=True, timeout=300)
    return (folder / "node_modules/axe-core/axe.min.js").read_text()


def set_screen(tab, width, height=800):
    screen = {"width": width, "height": height, "screenWidth": width, "screenHeight": height}
    tab.browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", screen | {"deviceScaleFactor": 1, "mobile": True})


def control(tab, text):
    """Return the link, the button or the label with this text. Scroll to it, so that the header does not cover it."""
    path = f"//*[self::a or self::button or self::label][normalize-space()='{text}']"
    element = tab.browser.find_element(By.XPATH, path)
    tab.browser.execute_script("arguments[0].scrollIntoView({block: 'center'})", element)
    return element


def click(tab, text):
    """Click a link or a button, and wait for the next page."""
    tab.browser.execute_script("window.isOldPage = true")
    control(tab, text).click()
    is_loaded = "return !window.isOldPage && document.readyState == 'complete'"
    wait_until("the next page is loaded", lambda: tab.browser.execute_script(is_loaded))

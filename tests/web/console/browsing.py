"""Read the pages of the console without a browser."""

import html
import re
from contextlib import contextmanager

from starlette.testclient import TestClient

from bankd.web import create_app
from tests.web.conftest import TOKENS

HOME = "http://localhost"


def sign_in(web, token, origin=HOME, path="/sign-in", **form):
    return web.post(path, data={"token": token, **form}, headers={"origin": origin}, follow_redirects=False)


@contextmanager
def console(url, signed_in_as=None, home=HOME, **options):
    with TestClient(create_app(url, **options), home) as web:
        if signed_in_as:
            assert sign_in(web, TOKENS[signed_in_as]).status_code == 303
        yield web


def text_of(answer):
    return " ".join(html.unescape(re.sub(r"<[^>]*>", " ", answer.text.partition("<main")[2])).split())


def read(web, path, status=200, **query):
    answer = web.get(path, params=query or None)
    assert answer.status_code == status, text_of(answer)
    return text_of(answer)


def links(answer):
    """Return the address and the text of each link."""
    found = re.findall(r'<a [^>]*?href="\.(/[^"]*)"[^>]*>(.*?)</a>', answer.text, re.DOTALL)
    return [(html.unescape(address), html.unescape(text)) for address, text in found]


def follow(web, answer, text):
    return web.get(next(address for address, shown in links(answer) if shown == text))


def lines(answer):
    """Return the id of each listed payment, with the text of its state and its figures."""
    assert answer.status_code == 200, text_of(answer)
    found = re.findall(
        r'<td class="lead"><a class="title" href="./transaction\?id=([^"]*)"(.*?)</td>(.*?)</tr>',
        answer.text,
        re.DOTALL,
    )
    return [(tx_id, " ".join(re.sub(r"<[^>]*>", " ", rest).split())) for tx_id, lead, rest in found if "<time>" in lead]

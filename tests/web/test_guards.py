"""Who gets a client, and which requests never reach a route."""

import pytest
from fastapi import Request
from fastapi.testclient import TestClient

from bankd.client.toolkit.tokens import Token
from bankd.errors import BankError, Code, Refusal
from bankd.web import clients, create_app
from bankd.web.clients import Clients
from bankd.web.guard import BODY_BYTES_MAX
from bankd.web.roles import Person
from tests.client.fake_server import FakeServer
from tests.web.conftest import TOKENS
from tests.web.everyone import READERS

pytestmark = pytest.mark.slow


PEOPLE = {None: clients.BANK_UNPROTECTED, "read": Person(may_write=False), "write": Person(may_write=True)}


def lender_of(url):
    return Clients(url, {}, serves_without_token=False)


async def reason_of(lender, token="", writes=False, person=PEOPLE[None]):
    try:
        async with lender.use(Token(token), person, writes=writes) as lent:
            await lent.bank.list_accounts()
    except BankError as error:
        return error.reason
    return "OK"


@pytest.mark.parametrize("token", ["", "made-up"])
@pytest.mark.parametrize(
    ("anonymous", "reasons"),
    [(None, ["BANK_UNPROTECTED"] * 2), ("read", ["OK", "WRITES_NOT_ALLOWED"]), ("write", ["OK", "OK"])],
)
async def test_a_bank_without_tokens_is_served_only_as_far_as_allowed(open_url, anonymous, reasons, token):
    lender = lender_of(open_url)
    assert [await reason_of(lender, token, writes, PEOPLE[anonymous]) for writes in (False, True)] == reasons
    await lender.aclose()


@pytest.mark.parametrize("anonymous", [None, "read", "write"])
async def test_a_bank_with_tokens_decides_by_itself(secured_url, anonymous):
    lender = lender_of(secured_url)
    for token in ("", "made-up", "a b", "x" * 9000):
        assert await reason_of(lender, token, True, PEOPLE[anonymous]) == "UNAUTHENTICATED"
    for token in TOKENS.values():
        assert await reason_of(lender, token, True, PEOPLE[anonymous]) == "OK"
    await lender.aclose()


async def test_another_user_gets_no_anonymous_access_but_may_use_a_token(open_url, secured_url):
    not_owner = Refusal(Code.PERMISSION_DENIED, "NOT_OWNER", "")
    expected = {open_url: ["NOT_OWNER"] * 3, secured_url: ["UNAUTHENTICATED", "UNAUTHENTICATED", "OK"]}
    for url, reasons in expected.items():
        lender = lender_of(url)
        tokens = ("", "made-up", TOKENS["reader"])
        assert [await reason_of(lender, token, person=not_owner) for token in tokens] == reasons
        await lender.aclose()


@pytest.mark.parametrize("required", [True, False])
async def test_a_token_is_served_only_while_the_nodes_have_tokens(required):
    with FakeServer() as node:
        node.restart_with_tokens({b"valid"}, required=required)
        lender = lender_of(f"bank://{node.address}")
        reasons = [await reason_of(lender, token) for token in ("", "made-up", "valid")]
        assert reasons == ["UNAUTHENTICATED", "UNAUTHENTICATED", "OK"]
        node.restart_with_tokens(None)
        assert await reason_of(lender, "valid") == "BANK_UNPROTECTED"
        node.restart_with_tokens({b"valid"}, required=required)
        assert await reason_of(lender, "valid") == "OK"
        await lender.aclose()


async def test_a_new_token_takes_the_place_of_an_unused_one_only(secured_url, monkeypatch):
    monkeypatch.setattr(clients, "CLIENTS_MAX", 1)
    lender = lender_of(secured_url)
    async with lender.use(Token(TOKENS["admin"]), PEOPLE[None]) as first:
        assert await reason_of(lender, TOKENS["reader"]) == "OVERLOADED"
    assert await reason_of(lender, "made-up") == "UNAUTHENTICATED"
    await first.bank.list_accounts()
    assert await reason_of(lender, TOKENS["reader"]) == "OK"
    with pytest.raises(BankError, match="closed"):
        await first.bank.list_accounts()
    await lender.aclose()


@pytest.mark.parametrize(
    ("bank", "arguments", "message"),
    [
        (":memory:", {}, "pass roles="),
        (":memory:", {"roles": True}, "roles must map"),
        (":memory:", {**READERS, "allowed_hosts": "bank.example"}, "must be a list"),
        ("bank://127.0.0.1:1", {"token": "t"}, "takes no token"),
        ("bank://127.0.0.1:1?ca=a&certificate=b&key=c", {}, "takes no certificate"),
    ],
)
def test_wrong_arguments_are_refused_at_once(bank, arguments, message):
    with pytest.raises(ValueError, match=message):
        create_app(bank, **arguments)


@pytest.fixture
def http():
    app = create_app(":memory:", **READERS, allowed_hosts=["Bank.example"])

    @app.post("/length")
    async def length(request: Request):
        return len(await request.body())

    with TestClient(app, "http://localhost") as http:
        yield http


@pytest.mark.parametrize(
    ("host", "status"),
    [("localhost:7480", 200), ("[::1]", 200), ("bank.example.:8", 200), ("other.example", 403), ("a b", 403)],
)
def test_host_must_be_an_allowed_name(http, host, status):
    answer = http.post("/length", headers={"host": host, "origin": "http://other.example"})
    assert answer.status_code == status
    assert answer.headers["content-security-policy"].startswith("default-src 'none'")
    assert "access-control-allow-origin" not in answer.headers


@pytest.mark.parametrize("path", ["/v1/accounts", "/accounts"])
@pytest.mark.parametrize(
    ("site", "destination", "status"),
    [
        ("cross-site", "image", 403),
        ("cross-site", "object", 403),
        ("same-site", "empty", 403),  # a script at another port of localhost
        ("cross-site", "document", 200),  # a link in a ticket
        ("same-origin", "empty", 200),
        ("none", "empty", 200),
    ],
)
def test_a_page_of_another_site_may_only_link_here(http, path, site, destination, status):
    answer = http.get(path, headers={"sec-fetch-site": site, "sec-fetch-dest": destination})
    assert (answer.status_code, answer.headers["cross-origin-resource-policy"]) == (status, "same-origin")


@pytest.mark.parametrize("send", [bytes, lambda size: iter([bytes(size)])], ids=["with a length", "chunked"])
def test_a_body_is_limited(http, send):
    assert http.post("/length", content=send(BODY_BYTES_MAX)).json() == BODY_BYTES_MAX
    answer = http.post("/length", content=send(BODY_BYTES_MAX + 1))
    assert (answer.status_code, answer.json()["reason"]) == (413, "BODY_TOO_LARGE")

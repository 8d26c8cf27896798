"""The host application says who may do what, and the node enforces and records it."""

import re
import subprocess
import sys
import threading
from contextlib import contextmanager

import anyio
import pytest
from fastapi import FastAPI, HTTPException
from starlette.testclient import TestClient

from bankd import open_bank
from bankd.client import BankClient, SyncBankClient
from bankd.web import create_app
from bankd.wire.methods import Feature
from docs.generators.routes_table import PAGE
from tests.client.fake_server import FakeServer
from tests.project.pages import blocks
from tests.web.conftest import TOKENS, running_node, secured_node
from tests.web.everyone import READERS, WRITERS

ROLES = ("reader", "operator", "teller", "manager", "admin")
BY_HEADERS = {
    "roles": {role: lambda request, role=role: role in request.headers.get("x-roles", "").split() for role in ROLES},
    "caller": lambda request: request.headers.get("x-name"),
}
JWT = f"eyJ{'h' * 60}.eyJ{'p' * 490}.{'s' * 342}"
PAYMENT = {"source": "ann", "target": "shop", "amount": 1}
WRITES = {
    "pay": ("POST", "transfers", PAYMENT),
    "hold": ("POST", "holds", PAYMENT),
    "open": ("POST", "accounts", {"account": "new-{key}"}),
    "open with money": ("POST", "accounts", {"account": "rich-{key}", "initial_balance": 5}),
    "label": ("PATCH", "accounts/ann", {"labels": {"a": "b"}}),
    "lower a floor": ("PATCH", "accounts/ann", {"floor": -1}),
    "force": ("POST", "transactions", {"legs": [{"kind": "transfer", **PAYMENT, "force": True}]}),
    "add a currency": ("POST", "transactions", {"legs": [{"kind": "currency", "code": "USD", "exponent": 2}]}),
}
TELLER_MAY = {"pay", "hold", "open", "label"}
MAY = {
    "reader": set(),
    "operator": set(),
    "teller": TELLER_MAY,
    "manager": TELLER_MAY | {"lower a floor", "force"},
    "admin": set(WRITES),
}


def fill(bank):
    bank.create_account("ann", initial_balance=100_00)
    bank.create_account("shop")


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with open_bank("my-bank") as bank:
        fill(bank)
    return "my-bank"


@pytest.fixture(params=["folder", pytest.param("node", marks=pytest.mark.processes)])
def where(request, tmp_path):
    if request.param == "folder":
        yield request.getfixturevalue("folder")
        return
    with running_node(tmp_path) as url:
        with SyncBankClient.from_url(url) as bank:
            fill(bank)
        yield url


@contextmanager
def mounted(bank, host=None, home="http://localhost"):
    host = host or FastAPI()
    host.mount("/bank", bank)
    with TestClient(host, home) as http:
        yield http
        http.portal.call(bank.state.clients.aclose)


def write(http, name, key, **headers):
    method, path, body = WRITES[name]
    body = {field: value.format(key=key) if field == "account" else value for field, value in body.items()}
    headers = {name.replace("_", "-"): value for name, value in headers.items()}
    return http.request(method, f"/bank/v1/{path}", json=body, headers={"Idempotency-Key": key, **headers})


def recorded_caller(http, answer):
    """Read the row of a write back, with the same headers."""
    headers = {name: value for name, value in answer.request.headers.items() if name.startswith(("x-", "auth"))}
    return http.get(f"/bank/v1/transactions/{answer.json()['tx_id']}", headers=headers).json()["caller"]


def test_role_allows_what_it_allows_a_token_that_owns_all_but_the_opening_account(where):
    with mounted(create_app(where, **BY_HEADERS)) as http:
        for role in ROLES:
            answers = {
                name: write(http, name, f"{role}{number}", x_roles=f"reader {role}", x_name=f"{role}@shop.example")
                for number, name in enumerate(WRITES)
            }
            assert {name for name, answer in answers.items() if answer.is_success} == MAY[role]
            assert {answer.status_code for answer in answers.values() if not answer.is_success} <= {403}
        rows = http.get("/bank/v1/transfers?limit=100", headers={"x-roles": "reader"}).json()["transfers"]
        assert {row["tx_id"][:-1]: row["caller"] for row in rows} == {
            role: f"{role}@shop.example" for role in ROLES[2:]
        }


def test_audit_log_names_the_person(folder, caplog):
    caplog.set_level("INFO")
    with mounted(create_app(folder, **BY_HEADERS)) as http:
        write(http, "open with money", "a", x_roles="admin", x_name="Maria Rossi")
        write(http, "force", "b", x_roles="teller", x_name="tom")
    who = [re.match("audit who=(.*) host=", line)[1] for line in caplog.messages if line.startswith("audit ")]
    assert who == ["'Maria Rossi'", "'tom'"]


def test_any_name_that_a_row_can_store_is_recorded_and_survives_a_restart(folder):
    names = ["Zoë O'Neil <zoe@shop.example>", "李", "x" * 128]
    given = iter(names)
    with mounted(create_app(folder, **WRITERS | {"caller": lambda _: next(given)})) as http:
        assert all(write(http, "pay", f"k{number}").is_success for number in range(3))
    with open_bank(folder) as bank:
        assert [bank.list_transfers(caller=name).transfers[0].tx_id for name in names] == ["k0", "k1", "k2"]


@pytest.mark.parametrize("name", [None, "", " ", 7, "x" * 129, "x" * 10_000, "a\nb", "a\0b", "\ud800"], ids=ascii)
def test_writer_without_a_usable_name_is_refused(folder, name):
    with mounted(create_app(folder, **WRITERS | {"caller": lambda _: name})) as http:
        answer = write(http, "pay", "k")
    assert (answer.status_code, answer.json()["reason"]) == (403, "CALLER_INVALID")


async def says_no(_):
    return False


@pytest.mark.parametrize(
    "check",
    [says_no, lambda request: says_no(request), *(lambda _, no=no: no for no in (None, 1, "reader", object()))],
)
def test_only_true_grants_a_role_and_a_request_without_one_is_refused_everywhere(folder, check):
    bank = create_app(folder, roles={"admin": check}, caller=lambda _: "eve")
    with mounted(bank) as http:
        paths = {route.path.replace("{id:path}", "ann") for route in bank.routes} - {"/livez", "/readyz"}
        for path in paths:
            for accept in ("text/html", "*/*"):
                assert http.get(f"/bank{path}", headers={"accept": accept}).status_code == 403, path
        assert write(http, "pay", "k").json()["reason"] == "NO_ROLE"
        assert [http.get(f"/bank/{path}").status_code for path in ("readyz", "static/console.css")] == [200, 200]


def test_check_sees_the_host_application_runs_off_the_event_loop_and_may_redirect(folder):
    host = FastAPI()
    host.state.staff = {"ann"}
    threads = []

    def is_staff(request):
        threads.append(threading.get_ident())
        if "x-name" not in request.headers:
            raise HTTPException(303, headers={"Location": "/login"})
        return request.headers["x-name"] in request.app.state.staff

    with mounted(create_app(folder, roles={"reader": is_staff}), host) as http:
        assert http.get("/bank/", follow_redirects=False).headers["location"] == "/login"
        assert [http.get("/bank/", headers={"x-name": name}).status_code for name in ("ann", "eve")] == [200, 403]
        assert http.portal.call(threading.get_ident) not in threads


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ({"roles": {"teller": says_no}}, "needs caller"),
        ({"roles": {"teller": says_no}, "caller": "ann"}, "needs caller"),
        ({"roles": {"support": says_no}}, "'support' is no role"),
        ({"roles": {"reader": True}}, "a function of the request"),
        ({"roles": {}}, "a function of the request"),
        ({"caller": says_no}, "needs roles"),
        ({"anonymous": "read"}, "pass roles="),
    ],
)
def test_wrong_set_up_is_refused_at_the_start(folder, options, words):
    with pytest.raises(ValueError, match=words):
        create_app(folder, **options)


def test_host_applications_bearer_token_is_ignored_and_lends_no_rights(where):
    with mounted(create_app(where, **BY_HEADERS)) as http:
        for token in (JWT, "short"):
            headers = {"authorization": f"Bearer {token}", "x_name": "ann"}
            assert recorded_caller(http, write(http, "pay", token[:5], x_roles="teller", **headers)) == "ann"
            assert write(http, "force", "f", x_roles="teller", **headers).status_code == 403
            assert write(http, "pay", "r", x_roles="reader", **headers).status_code == 403


@pytest.mark.processes
@pytest.mark.tools
def test_cluster_with_tokens_asks_each_person_for_theirs(tmp_path):
    with secured_node(tmp_path) as url, mounted(create_app(url, **BY_HEADERS)) as http:
        with SyncBankClient.from_url(url, token=TOKENS["admin"]) as bank:
            fill(bank)
        as_admin = {"x_roles": "admin", "x_name": "eve"}
        assert write(http, "pay", "a", **as_admin).status_code == 401
        assert write(http, "pay", "b", authorization=f"Bearer {TOKENS['reader']}", **as_admin).status_code == 403
        assert write(http, "pay", "c", authorization=f"Bearer {TOKENS['admin']}").json()["reason"] == "NO_ROLE"
        paid = write(http, "pay", "d", authorization=f"Bearer {TOKENS['admin']}", **as_admin)
        assert recorded_caller(http, paid) == "admin"


@pytest.mark.processes
@pytest.mark.tools
def test_name_of_a_token_needs_that_token_while_tokens_are_optional(tmp_path):
    with secured_node(tmp_path, required=False) as url, mounted(create_app(url, **BY_HEADERS)) as http:
        assert write(http, "open", "a", x_roles="teller", x_name="eve").is_success
        assert write(http, "open with money", "b", x_roles="teller", x_name="eve").status_code == 403
        assert write(http, "open", "c", x_roles="teller", x_name="acme").status_code == 401


@pytest.mark.processes
@pytest.mark.tools
def test_next_user_of_a_browser_does_not_inherit_a_sign_in(tmp_path):
    with secured_node(tmp_path) as url, mounted(create_app(url, **BY_HEADERS)) as http:
        nora, rita = ({"x-roles": "reader", "x-name": name, "origin": "http://localhost"} for name in ("nora", "rita"))
        http.post("/bank/sign-in", data={"token": TOKENS["admin"]}, headers=nora)
        statuses = [http.get("/bank/", headers=user).status_code for user in (nora, rita, nora | {"x-roles": "teller"})]
        assert statuses == [200, 401, 200]
        split = [*nora.items(), ("cookie", "sid=1"), ("cookie", f"bankd_session={http.cookies['bankd_session']}")]
        assert http.get("/bank/", headers=split).status_code == 200  # as HTTP/2 may send cookies
        of_other_process = http.get("/bank/", headers=nora | {"cookie": "bankd_session=abc"})
        assert ("session_key" in of_other_process.text, "session_key" in http.get("/bank/", headers=rita).text) == (
            True,
            False,
        )


def test_node_that_would_ignore_the_role_gets_no_write():
    with FakeServer() as node:
        node.features = Feature.BASE
        with mounted(create_app(f"bank://{node.address}", **BY_HEADERS)) as http:
            assert write(http, "pay", "a", x_roles="teller", x_name="ann").json()["reason"] == "PROGRAM_TOO_OLD"
            assert write(http, "pay", "b", x_roles="reader").status_code in (401, 403)
            assert http.get("/bank/v1/accounts", headers={"x-roles": "reader"}).is_success
        assert node.tx_id_counts == {}


def test_long_poll_of_a_mount_waits_at_most_3_seconds(folder, monkeypatch):
    real, waits = BankClient.list_changes, []

    async def list_changes(client, wait_s):
        waits.append(wait_s)
        return await real(client)

    monkeypatch.setattr(BankClient, "list_changes", list_changes)
    with mounted(create_app(folder, **READERS)) as http:
        assert [http.get(f"/bank/v1/changes?wait_s={wait_s}").status_code for wait_s in (1, 30)] == [200, 200]
    assert waits == [1, 3]


def test_caller_that_leaves_a_poll_gets_a_response_for_the_hosts_middleware(folder):
    bank, sent = create_app(folder, **READERS), []
    scope = {"type": "http", "method": "GET", "path": "/v1/changes", "query_string": b"wait_s=30", "headers": []}

    async def receive():
        return {"type": "http.disconnect"}

    async def send(message):
        sent.append(message.get("status"))

    async def poll():
        await bank(scope, receive, send)
        await bank.state.clients.aclose()

    anyio.run(poll)
    assert sent == [499, None]


def example_with(word):
    [code] = [code for code in blocks(PAGE, "python") if word in code]
    return code


def test_guides_first_example_lets_staff_only_read_and_its_second_lets_support_pay(folder):
    def has(role):
        async def check(request):
            return request.headers.get("x-roles") == role

        return check

    names = {"is_staff": has("staff"), "is_support": has("support"), "is_risk_officer": has("risk")}
    names["name_of_user"] = lambda _: "maria@shop.example"
    for word, paid in (("app.mount", [403, 403, 403]), ("is_risk_officer", [403, 403, 201])):
        exec(example_with(word), names)
        with mounted(names["bank"], home="http://shop.example") as http:
            assert [write(http, "pay", "k", x_roles=role).status_code for role in ("", "staff", "support")] == paid
            assert [http.get("/bank/", headers={"x-roles": role}).status_code for role in ("", "staff")] == [403, 200]


DJANGO_SET_UP = """
from django.conf import settings
settings.configure(
    SECRET_KEY="x", INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes", "django.contrib.sessions"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db"}},
)
"""
DJANGO_USE = """
from django.contrib.auth.models import Group, User
from django.core.management import call_command
from django.db.backends.signals import connection_created
from django.test import Client
from starlette.testclient import TestClient

call_command("migrate", verbosity=0)
maria = User.objects.create(username="maria", is_staff=True)
maria.groups.add(Group.objects.create(name="support"))
opened = []  # by the threads that run the checks
connection_created.connect(lambda connection, **_: opened.append(connection), weak=False)

def use(http, name, cookie):
    headers = {"Cookie": f"sessionid={cookie}", "Idempotency-Key": name}
    paid = http.post("/bank/v1/transfers", json={"source": "ann", "target": "shop", "amount": 1}, headers=headers)
    row = http.get(f"/bank/v1/transfers/{name}", headers=headers).json()
    print(name, http.get("/bank/", headers=headers).status_code, row.get("caller", paid.status_code))

with TestClient(application, "http://shop.example") as http:
    use(http, "stranger", "none")
    for user in (User.objects.create(username="customer"), User.objects.create(username="tom", is_staff=True), maria):
        browser = Client()
        browser.force_login(user)
        cookie = browser.cookies["sessionid"].value
        use(http, user.username, cookie)
    User.objects.update(is_staff=False)
    use(http, "dismissed", cookie)
    print(http.get("/bank", follow_redirects=False).headers["location"], any(one.connection for one in opened))
"""


@pytest.mark.processes
def test_guides_example_for_django_follows_djangos_login(folder):
    code = DJANGO_SET_UP + example_with("get_asgi_application") + DJANGO_USE
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, timeout=120, check=False)
    assert done.stdout.splitlines() == [
        *("stranger 403 403", "customer 403 403", "tom 200 403", "maria 200 maria", "dismissed 403 403", "/bank/ False")
    ], done.stderr

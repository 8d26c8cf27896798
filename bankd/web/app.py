"""Build the ASGI application from the JSON API, the console and the health probes."""

from collections.abc import AsyncIterator, Collection, Mapping
from contextlib import asynccontextmanager
from math import inf
from typing import Any, Final

from fastapi import FastAPI
from starlette.types import Receive, Scope, Send

from bankd import __version__
from bankd.base.text.address import host_name
from bankd.books import Chart
from bankd.client.toolkit.options import FilePath
from bankd.client.toolkit.tokens import hide_token_in
from bankd.embedded import MEMORY, WAIT_IF_ARCHIVED
from bankd.web.api.routes import add_routes
from bankd.web.clients import Clients
from bankd.web.console import add_console
from bankd.web.console.page import refuse
from bankd.web.console.session import Sessions
from bankd.web.guard import Guard
from bankd.web.probes import add_probes
from bankd.web.roles import HOST_APP_KEY, Admission, Asked, Person, Roles

# A server such as uvicorn waits for open requests when it stops, and tells a mounted application nothing.
POLL_S_MAX: Final = 3.0


class _App(FastAPI):
    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        scope[HOST_APP_KEY] = scope.get("app", self)  # Starlette is about to replace "app".
        await super().__call__(scope, receive, send)


def create_app(
    bank: FilePath,
    *,
    roles: Mapping[str, Asked[bool]] | None = None,
    caller: Asked[str] | None = None,
    allowed_hosts: Collection[str] = (),
    chart: Chart | FilePath | None = None,
    session_key: str | None = None,
    create: bool = False,
    backup_wait: bool = WAIT_IF_ARCHIVED,
    **options: Any,
) -> FastAPI:
    """Return the web server of a bank as an ASGI application, which can be mounted below any path.

    It opens the bank at its first request, and closes it when its lifespan ends. A mounted application gets no
    lifespan: there the bank closes with the process, or with `await app.state.clients.aclose()`.

    Args:
      bank: a URL such as "bank://h1:7401/main", a folder, which is shared as with `shared=True`, or ":memory:".
      roles: a function for each role, such as "reader", "teller" or "manager". It gets Starlette's `Request`, may be
        async, and grants the role only by returning True. A request without any role is refused. A role allows what
        it allows a token that owns every account except `@opening`, so "admin" allows everything. If the bank has
        tokens, the token decides instead. A bank without tokens is refused without `roles`.
      caller: a function like those, which returns the name to record on each row. Any role that writes needs it.
        It also ties a sign-in with a token to that user, so it is called for a reader who signs in.
      allowed_hosts: the names under which the application is reached, besides IP addresses and localhost. "*" allows
        every name.
      chart: a chart of accounts, or its file. The balance sheet and the income statement need it.
      session_key: a secret of at least 32 random characters, which encrypts the cookies of the console. Several
        processes need the same one. By default each application makes its own.
      create: whether a missing or empty folder becomes a new bank. That also needs a role that writes, and never
        happens after the application has seen a bank there. While there is no bank, requests fail with 503.
      backup_wait: as for `open_bank`. A folder that has an archive needs another process that ships it, or False.
      options: the arguments of `BankClient`, such as `ca` and `timeout_s`, but no token and no certificate.

    Raises:
      ValueError: an argument is invalid, or a folder is given without `roles`.
      NodeError: the folder belongs to another user, or does not hold a bank of one node.
    """
    hide_token_in(options)
    if roles is None and caller is not None:
        raise ValueError('caller needs roles, as in roles={"teller": is_support}')
    people = None if roles is None else Roles(roles, caller)
    app = build_app(bank, people, Sessions(session_key), allowed_hosts, chart, create, backup_wait, **options)
    app.state.poll_s_max = POLL_S_MAX
    return app


def build_app(
    bank: FilePath,
    people: Roles | Person | None,
    sessions: Sessions,
    allowed_hosts: Collection[str],
    chart: Chart | FilePath | None,
    create: bool,
    backup_wait: bool = WAIT_IF_ARCHIVED,
    /,
    **options: Any,
) -> FastAPI:
    """Build the application of `create_app` or of `bankd web`. `people` says who may use a bank without tokens."""
    if isinstance(allowed_hosts, str):
        raise ValueError(f"allowed_hosts must be a list of names, such as [{allowed_hosts!r}]")
    names = [name if name == "*" else host_name(name) for name in allowed_hosts]
    # A read-only server must not create a folder's bank: the empty bank would look as if all accounts were gone.
    may_create = bank == MEMORY or (create and people is not None and people.may_write)
    clients = Clients(
        bank, options, serves_without_token=people is not None, create=may_create, backup_wait=backup_wait
    )

    @asynccontextmanager
    async def lifespan(_: FastAPI) -> AsyncIterator[None]:
        try:
            yield
        finally:
            await clients.aclose()

    app = _App(title="bank-cluster", version=__version__, lifespan=lifespan, openapi_url=None)
    app.state.clients = clients
    app.state.poll_s_max = inf
    if people is not None:
        app.add_middleware(Admission, people=people, refuse=refuse)
    app.add_middleware(Guard, allowed_hosts=names)  # The last one runs first.
    add_routes(app)
    add_probes(app)
    add_console(app, chart if chart is None or isinstance(chart, Chart) else Chart.load(chart), sessions)
    return app

"""Serve a page of the console: get the caller's client, show a notice while the page is slow, and render errors.

A page is top.html, which has the menu and needs no data, followed by the page's own template. So the top can be
streamed to the browser while the data is still being read.
"""

from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Final

import anyio
import attrs
from starlette.datastructures import QueryParams
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import HTMLResponse, RedirectResponse, Response
from starlette.types import Receive, Scope, Send

from bankd.books import Chart
from bankd.client import Account, BankClient
from bankd.client.toolkit.reads import NodeReads, selected_prefixes
from bankd.client.toolkit.tokens import Token
from bankd.errors import BankError, Code, Refusal
from bankd.types import AtLeast, Currency, LogIndex, ReadMode, Stale
from bankd.web.clients import Lent, client_for
from bankd.web.console.downloads import StreamedCsv
from bankd.web.console.notation import ZONE
from bankd.web.console.rendering import render
from bankd.web.console.session import OTHER_ORIGIN, is_own_origin, sign_in_form
from bankd.web.console.zones import zone_of
from bankd.web.places import while_connected
from bankd.web.problems import RETRYABLE_STATUSES, problem, status_of
from bankd.web.roles import PERSON_KEY, own_path

# A slower page sends its top first, with a note that it is working. Its status is then 200.
WORKING_AFTER_S: Final = 0.7
HISTORY_S: Final = 300.0  # the timeout of a call that may read the whole history, as after the start of a node
LOOK_S: Final = 10.0  # for a lookup that only adds detail, and so need not wait that long

Values = Mapping[str, object]  # for a template

_HEADINGS: Final = {403: "You may not see this", 404: "Not found", 422: "This cannot be shown"}
# nginx would otherwise hold the note back until the page is complete.
_STREAMING_HEADERS: Final = [(b"content-type", b"text/html; charset=utf-8"), (b"x-accel-buffering", b"no")]


class NotFound(Exception):
    """The URL names something that does not exist."""


@attrs.frozen
class Visit:
    """The context of one page request. Its methods read query parameters, and raise ValueError for invalid ones."""

    bank: BankClient
    may_write: bool  # If so, the node still decides about each write.
    query: QueryParams
    currencies: tuple[Currency, ...]  # the default one first
    chart: Chart | None  # the chart of accounts, if the server has one
    readable: tuple[str, ...] = ()  # the prefixes of the accounts that a tenant may read; () for all accounts
    account: Account | None = None  # only for a page with `is_of_account`

    def may_read(self, account: str) -> bool:
        """Ask this or `may_list` before a read that may be denied, because a node logs each denial."""
        return account.startswith(self.readable or "")

    def may_list(self, prefix: str) -> bool:
        return bool(selected_prefixes(prefix, self.readable))

    @property
    def without_quorum(self) -> ReadMode:
        """The mode for a read that only asks what the caller may do, which any node knows."""
        return Stale() if self.account is None else AtLeast(LogIndex(self.account.index))

    def text(self, name: str) -> str:
        return self.query.get(name, "")

    def id(self) -> str:
        if not self.text("id"):
            raise ValueError("the address has no id (check that you copied all of it)")
        return self.text("id")

    def whole(self, name: str) -> int | None:
        """Return a query parameter as a non-negative integer, or None if it is missing or empty."""
        text = self.text(name)
        if text and not (text.isascii() and text.isdigit() and len(text) < 19):  # 18 digits always fit in 64 bits
            raise ValueError(f"{name} must be a whole number")
        return int(text) if text else None


@attrs.frozen
class Page:
    """One page of the console, as an ASGI application.

    `read` fetches the values for `template`. Without a template, `read` returns a file to download. The page of an
    action also has `write`, which answers a POST.
    """

    title: str
    read: Callable[[Visit], Awaitable[Values | Response | StreamedCsv]]
    template: str = ""
    menu: str = ""  # the entry of the menu that it belongs to, if that is not its title
    is_of_account: bool = False  # The id in its address names an account, which is read first.
    form: str = ""  # the macro in forms.html that stays on the page after an error
    write: Callable[[Visit], Awaitable[Values | Response]] | None = None

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        request = Request(scope)
        with ZONE.set(zone_of(request)):
            await self._serve(request, receive, send)

    async def _serve(self, request: Request, receive: Receive, send: Send) -> None:
        scope = request.scope
        has_sent_top = False
        token = request.app.state.sessions.token_of(request)
        top = partial(_top, request, self.title, self.menu or self.title, token)

        async def send_working_notice() -> None:
            nonlocal has_sent_top
            await anyio.sleep(WORKING_AFTER_S)
            with anyio.CancelScope(shield=True):
                has_sent_top = True
                await send({"type": "http.response.start", "status": 200, "headers": _STREAMING_HEADERS})
                note = top() + render("working.html", request)
                await send({"type": "http.response.body", "body": note.encode(), "more_body": True})

        async with while_connected(receive), anyio.create_task_group() as tasks:
            if self.template and self.write is None:  # An action may answer with a redirect.
                tasks.start_soon(send_working_notice)
            answer = await self._answer(request, token, send)
            tasks.cancel_scope.cancel()
        if answer is None:
            return
        if isinstance(answer, Response):  # a download or a redirect
            await answer(scope, receive, send)
            return
        status, html = answer
        if has_sent_top:  # The status 200 went out with the top, and can no longer change.
            await send({"type": "http.response.body", "body": html.encode()})
        elif status == 401:
            await sign_in_form(request, message=request.app.state.sessions.why_signed_out(request))(
                scope, receive, send
            )
        else:
            await HTMLResponse(top(has_failed=status != 200) + html, status)(scope, receive, send)

    async def _answer(self, request: Request, token: Token, send: Send) -> tuple[int, str] | Response | None:
        """Return a download or a redirect, or else the HTTP status and the HTML that follows top.html.

        A streamed download needs the caller's client until it ends. So it is sent here, and the result is None.
        """
        write = self.write if request.method == "POST" else None
        if write is not None and not is_own_origin(request):
            return self._failure(request, 403, OTHER_ORIGIN)
        try:
            async with client_for(request, token, writes=write is not None) as lent:
                visit = await self._begin_visit(lent, request)
                values = await (write or self.read)(visit)
                if isinstance(values, StreamedCsv):
                    await values.stream(send, with_body=request.method != "HEAD")
                    return None
        except BankError as error:
            if error.code is Code.UNAUTHENTICATED:
                return 401, render("sign_in_late.html", request, then="", message="")
            # Even if this request has sent nothing, an earlier one for the same form may have.
            if write is not None and (status_of(error) in RETRYABLE_STATUSES or status_of(error) == 500):
                return status_of(error), render("unknown.html", request, message=str(error))
            return self._failure(request, status_of(error), str(error))
        except NotFound as error:
            return self._failure(request, 404, str(error))
        except ValueError as error:
            return self._failure(request, 422, str(error))
        if isinstance(values, Response):
            return values
        shared = {"title": self.title, "currencies": visit.currencies, "readable": visit.readable}
        return 200 if write is None else 409, render(self.template, request, **shared, **values)

    async def _begin_visit(self, lent: Lent, request: Request) -> Visit:
        """Make the first reads. They have the usual time limit, so no page waits HISTORY_S for a bank that is down."""
        bank = lent.bank
        visit = Visit(bank, lent.may_write, request.query_params, currencies=(), chart=request.app.state.chart)
        account = await bank.get_account(visit.id()) if self.is_of_account else None
        currencies = await bank.list_currencies(at_least=account.index if account else None)
        visit = attrs.evolve(visit, currencies=currencies, account=account)
        return attrs.evolve(visit, readable=await NodeReads(bank, visit.without_quorum, lambda: None).read_prefixes())

    def _failure(self, request: Request, status: int, message: str) -> tuple[int, str]:
        lacks_account = self.is_of_account and status in (403, 404)  # No filter can fix that.
        return status, _failure(request, status, message, self.title, "" if lacks_account else self.form)


def _top(request: Request, title: str, menu: str, token: Token, *, has_failed: bool = False) -> str:
    person = request.scope.get(PERSON_KEY)
    return render(
        "top.html", request, title=title, menu=menu, is_signed_in=bool(token), person=person, has_failed=has_failed
    )


def _failure(request: Request, status: int, message: str, title: str, form: str) -> str:
    """Render an error. A status outside _HEADINGS may be transient (`may_pass`), so its page offers "Try again"."""
    heading = _HEADINGS.get(status, "The bank cannot answer now")
    values = {"heading": heading, "message": message, "may_pass": status not in _HEADINGS}
    return render("failure.html", request, title=title, form=form, **values)


def refuse(request: Request, error: BankError) -> Response:
    """Answer a request that the host application has not admitted."""
    if not _is_from_browser(request):
        return problem(error)
    return _to_top_level(request) or HTMLResponse(render("refusal.html", request, message=str(error)), status_of(error))


async def no_page(request: Request, error: Exception) -> Response:
    """Answer a request for which there is no route."""
    assert isinstance(error, HTTPException)
    if not _is_from_browser(request):
        message = "this address has no such route (the routes of the API begin with /v1)"
        response = problem(BankError(Refusal(Code.NOT_FOUND, "ROUTE_NOT_FOUND", message)), error.status_code)
        response.headers.update(error.headers or {})
        return response
    if own_path(request.scope) in ("/sign-in", "/sign-out"):  # The overview shows the form if that is needed.
        return RedirectResponse("./", 303)
    with ZONE.set(zone_of(request)):
        top = _top(request, "Not found", "", request.app.state.sessions.token_of(request))
    page = top + _failure(request, 404, "the console has no such page", "Not found", form="")
    return _to_top_level(request) or HTMLResponse(page, error.status_code)


def _is_from_browser(request: Request) -> bool:
    return "text/html" in request.headers.get("accept", "") and not own_path(request.scope).startswith("/v1")


def _to_top_level(request: Request) -> Response | None:
    """Redirect an address such as /accounts/ann, below which the relative links of a page would not work."""
    depth = own_path(request.scope).count("/") - 1
    return RedirectResponse(f"{'../' * depth}not-found", 303) if depth > 0 else None

"""Sign in to the console with a token, which the browser then keeps in a cookie.

A browser sends a cookie to all ports of a host, so other programs on that host see it. Therefore the cookie has the
token in encrypted form, which neither the API nor a node accepts. It also has a random id of the sign-in. Signing out
records that id until the cookie would have expired, so that a copy of the cookie ends, too.
"""

import re
import secrets
import time
from base64 import urlsafe_b64encode
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import Final
from urllib.parse import parse_qsl

import attrs
from cryptography.fernet import Fernet, InvalidToken
from starlette.requests import Request
from starlette.responses import HTMLResponse, RedirectResponse, Response

from bankd.client.toolkit.tokens import Token
from bankd.errors import BankError, Code
from bankd.web.clients import client_for
from bankd.web.console.rendering import render
from bankd.web.problems import status_of
from bankd.web.roles import PERSON_KEY, session_cookie_name

KEY_CHARS_MIN: Final = 32
SESSION_S: Final = 12 * 3600  # a long working day
_COOKIE_HEAD: Final = re.compile("([0-9a-f]{32}) ([0-9a-f]{64}) ")  # the fields of `_Session` before the token

# After signing in, the browser is sent only to a relative URL of the console. This prevents an open redirect.
# Such a URL is "./", then the name of a page, and then perhaps "?" and a query in printable ASCII.
_OWN_PAGE: Final = re.compile(r"\./[a-z.-]*(\?[!-~]*)?")
OTHER_ORIGIN: Final = "This form was sent from another site, or a proxy has changed the Host header. Try it here."

_UNREADABLE: Final = (
    "Your sign-in has ended. If that keeps happening, the server's processes need the same session_key, or the same "
    "BANKD_WEB_SESSION_KEY."
)


@attrs.frozen
class _Session:
    id: str
    user: str  # a hash of the host application's name for the user who has signed in
    token: Token


_ended_in_process: Final[dict[str, float]] = {}  # when each sign-in was ended, by its id


class _EndedInProcess:
    """The sign-ins that were ended in any application of this process."""

    def __contains__(self, session_id: str) -> bool:
        return session_id in _ended_in_process

    def add(self, session_id: str) -> None:
        for old_id, ended_s in _ended_in_process.copy().items():
            if ended_s < time.time() - SESSION_S:
                _ended_in_process.pop(old_id, None)
        _ended_in_process[session_id] = time.time()


class _EndedInFolder:
    """The sign-ins that were ended in any worker. Each has an empty file in a private folder."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def __contains__(self, session_id: str) -> bool:
        return (self._folder / session_id).exists()

    def add(self, session_id: str) -> None:
        self._folder.mkdir(mode=0o700, exist_ok=True)  # The system cleans up temporary folders that lie idle for days.
        for path in self._folder.iterdir():
            with suppress(FileNotFoundError):  # Another worker has removed it.
                if path.stat().st_mtime < time.time() - SESSION_S:
                    path.unlink()
        (self._folder / session_id).touch()


class Sessions:
    """Signs users in and out. Without a `key`, sessions end with this process. Workers share `ended_folder`."""

    def __init__(self, key: str | None, ended_folder: Path | None = None) -> None:
        if key is not None and not (isinstance(key, str) and len(key) >= KEY_CHARS_MIN):
            raise ValueError(f"session_key needs {KEY_CHARS_MIN} or more random characters (use secrets.token_hex())")
        self._cipher = Fernet(urlsafe_b64encode(sha256((key or secrets.token_hex()).encode()).digest()))
        self._ended = _EndedInProcess() if ended_folder is None else _EndedInFolder(ended_folder)

    def token_of(self, request: Request) -> Token:
        """Return the token of the session. It is empty if there is none, or if it has ended or is another user's."""
        session = self._read_cookie(request)
        is_valid = session is not None and session.id not in self._ended and session.user == _user_of(request)
        return session.token if session is not None and is_valid else Token("")

    def why_signed_out(self, request: Request) -> str:
        """Return a hint for the sign-in form if the browser has a cookie that this process cannot read."""
        return (
            _UNREADABLE
            if request.cookies.get(session_cookie_name(request)) and self._read_cookie(request) is None
            else ""
        )

    def _read_cookie(self, request: Request) -> _Session | None:
        name = session_cookie_name(request)
        try:
            content = Token(self._cipher.decrypt(request.cookies.get(name, "").encode(), SESSION_S).decode())
        except InvalidToken:
            return None
        head = _COOKIE_HEAD.match(content.text)  # Another release with the same key may have made the cookie.
        return None if head is None else _Session(head[1], head[2], Token(content.text[head.end() :]))

    def _end(self, request: Request) -> None:
        if (session := self._read_cookie(request)) is not None:
            self._ended.add(session.id)

    async def sign_in(self, request: Request) -> Response:
        token, next_url = _read_form(await request.body())
        next_url = own_page(next_url)
        if not is_own_origin(request):
            return sign_in_form(request, next_url, OTHER_ORIGIN, 403)
        try:
            async with client_for(request, token) as lent:
                await lent.bank.list_currencies()  # a cheap read that tests the token
        except BankError as error:
            is_wrong = error.code is Code.UNAUTHENTICATED and error.reason != "TOKEN_NEEDS_TLS"
            message = "The bank does not accept this token. Check that you copied all of it."
            return sign_in_form(request, next_url, message if is_wrong else str(error), status_of(error))
        self._end(request)  # The new cookie replaces that of an earlier sign-in, which could then never be ended.
        cookie = self._cipher.encrypt(f"{secrets.token_hex(16)} {_user_of(request)} {token.text}".encode()).decode()
        return with_cookie(request, next_url, session_cookie_name(request), cookie)

    async def sign_out(self, request: Request) -> Response:
        if not is_own_origin(request):
            return sign_in_form(request, "./", OTHER_ORIGIN, 403)
        self._end(request)
        return with_cookie(request, "./", session_cookie_name(request), "")


def sign_in_form(request: Request, then: str = "", message: str = "", status: int = 401) -> Response:
    """Render the sign-in page.

    After signing in, the browser goes to `then`, by default the page that it asked for.
    """
    headers = {"www-authenticate": "Bearer"} if status == 401 else {}
    return HTMLResponse(render("sign_in.html", request, then=then, message=message), status, headers)


def _read_form(body: bytes) -> tuple[Token, str]:
    """Return the token and the URL to redirect to.

    This is a separate function so that the plain token is not a local variable of a frame that a traceback may show.
    """
    form = dict(parse_qsl(body.decode("latin-1")))
    return Token(form.get("token", "").strip()), form.get("then", "")


def own_page(url: str) -> str:
    """Return where to go after a form: to this URL if it is a page of the console, and else to the overview.

    A download would leave the form on the screen, so it is replaced by the page that offers it.
    """
    return re.sub(r"^([^?]*)\.csv", r"\1", url) if _OWN_PAGE.fullmatch(url) else "./"


def is_own_origin(request: Request) -> bool:
    """Whether the form was sent from this site, as a defence against CSRF.

    The scheme may differ, because a proxy may terminate TLS. If a host application sets `Referrer-Policy: no-referrer`,
    the browser hides the origin, and only Sec-Fetch-Site tells it.
    """
    if request.headers.get("origin") == "null":
        return request.headers.get("sec-fetch-site") == "same-origin"
    host = request.headers.get("host", "")
    return request.headers.get("origin") in (f"https://{host}", f"{request.scope['scheme']}://{host}")


def _user_of(request: Request) -> str:
    person = request.scope.get(PERSON_KEY)
    return sha256(ascii("" if person is None else person.user).encode()).hexdigest()


def with_cookie(request: Request, next_url: str, name: str, value: str, kept_s: int | None = None) -> Response:
    """Redirect to `next_url` and set a cookie. An empty `value` deletes the cookie."""
    response = RedirectResponse(next_url, 303)
    response.set_cookie(
        name,
        value,
        max_age=kept_s if value else 0,
        path=request.scope.get("root_path") or "/",
        secure=request.headers["origin"].startswith("https:") or request.scope["scheme"] == "https",
        httponly=True,
        samesite="lax",
    )
    return response

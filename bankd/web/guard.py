"""Check the `Host`, the origin and the size of every request, and add the security headers to every response.

The check of `Host` prevents DNS rebinding (bankd/base/text/hosts.py). No response has a CORS header, so a browser lets
no other site read it. But another site could still start reports, and learn from the status or the latency of a
response whether an account exists or when it is paid. So a request that a browser marks as cross-origin is refused,
unless it is a top-level navigation.
"""

from collections.abc import Collection
from functools import lru_cache
from typing import Final

from starlette.datastructures import Headers
from starlette.requests import ClientDisconnect
from starlette.responses import Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from bankd.base.text.hosts import AllowedHosts
from bankd.errors import BankError, Code, Refusal
from bankd.web.problems import invalid, problem

BODY_BYTES_MAX: Final = 1 << 20  # A payment of 1,000 legs with the longest ids takes less than half of this.
_CLIENT_CLOSED_REQUEST: Final = 499  # nginx's status for it

_POLICY: Final = (
    b"default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self' data:; connect-src 'self'; "
    b"form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
)
# A header that an answer sets itself wins over these. The referrer policy is not "no-referrer", because a browser would
# then send forms with `Origin: null`.
_HEADERS: Final = {
    b"content-security-policy": _POLICY,
    b"x-content-type-options": b"nosniff",
    b"cross-origin-resource-policy": b"same-origin",
    b"referrer-policy": b"same-origin",
    b"cache-control": b"no-store",
}
_HOST_NOT_ALLOWED: Final = Refusal(
    Code.PERMISSION_DENIED,
    "HOST_NOT_ALLOWED",
    "the bank is not served under this host name (use an IP address; or start `bankd web` with --allow-host NAME, or "
    "add the name to allowed_hosts of create_app)",
)
_OTHER_SITE: Final = Refusal(
    Code.PERMISSION_DENIED,
    "OTHER_SITE",
    "a web page of another origin may not use the bank (call the API from your server)",
)


class _TooLarge(Exception):
    pass


class _Credential(bytes):
    """A secret header value. Its `repr` hides it, because error trackers report the ASGI scope of each frame."""

    def __repr__(self) -> str:
        return "<hidden>"


class Guard:
    """An ASGI middleware. IP addresses and localhost are always allowed, and "*" allows every name."""

    def __init__(self, app: ASGIApp, allowed_hosts: Collection[str]) -> None:
        self._app = app
        self._allows_all = "*" in allowed_hosts
        self._is_allowed = lru_cache(maxsize=64)(AllowedHosts(allowed_hosts, "localhost").has)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            return await self._app(scope, receive, send)
        scope["headers"] = [
            (name, _Credential(value) if name in (b"authorization", b"cookie") else value)
            for name, value in scope["headers"]
        ]
        received_bytes = 0
        response_started = False

        async def receive_within_limit() -> Message:
            nonlocal received_bytes
            message = await receive()
            received_bytes += len(message.get("body", b""))
            if received_bytes > BODY_BYTES_MAX:
                raise _TooLarge
            return message

        async def send_with_headers(message: Message) -> None:
            nonlocal response_started
            if message["type"] == "http.response.start":
                response_started = True
                app_headers = message.get("headers", ())
                missing = _HEADERS.copy()
                for name, _ in app_headers:
                    missing.pop(name, None)
                message["headers"] = [*app_headers, *missing.items()]
            await send(message)

        # `problem` returns an error response, which is an ASGI app. Calling it sends it.
        if "\n" in scope["path"]:  # Some versions of Starlette route /accounts/ann%0A to the account ann.
            response = problem(invalid("PATH_INVALID", "the path has a line break"))
            return await response(scope, receive, send_with_headers)
        try:
            for name, value in scope["headers"]:
                if name == b"host" and not (self._allows_all or self._is_allowed(value.decode("latin-1"))):
                    return await problem(BankError(_HOST_NOT_ALLOWED))(scope, receive, send_with_headers)
                if (
                    name == b"sec-fetch-site"
                    and value not in (b"same-origin", b"none")
                    and not _is_top_level_navigation(scope)
                ):
                    return await problem(BankError(_OTHER_SITE))(scope, receive, send_with_headers)
                # `int` raises for thousands of digits, so only the first 20 are read.
                if name == b"content-length" and value.isdigit() and int(value[:20]) > BODY_BYTES_MAX:
                    raise _TooLarge
            await self._app(scope, receive_within_limit, send_with_headers)
        except* ClientDisconnect:
            # A lost connection does not belong in the log, but a host's middleware raises if it gets no response.
            if not response_started:
                await Response(status_code=_CLIENT_CLOSED_REQUEST)(scope, receive, send_with_headers)
        except* _TooLarge:
            if response_started:  # A slow page has sent its status already, so it can only end.
                await send({"type": "http.response.body"})
            else:
                message = f"the body has more than {BODY_BYTES_MAX:,} bytes, which is the limit"
                await problem(invalid("BODY_TOO_LARGE", message), 413)(scope, receive, send_with_headers)


def _is_top_level_navigation(scope: Scope) -> bool:
    """Whether the request is a top-level navigation: the user follows a link or submits a form."""
    return Headers(scope=scope).get("sec-fetch-dest") == "document"

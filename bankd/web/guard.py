"""Check the `Host`, the sender and the size of every request, and add the security headers to every answer.

bankd/base/text/hosts.py explains why `Host` matters. No answer has a CORS header, so a browser lets no other site read
it. But a page could still start reports, and learn from the status or the duration of an answer whether an account
exists or when it is paid. So a request that a browser marks as another site's is refused, unless it opens a page in a
window.
"""

from collections.abc import Collection
from functools import lru_cache
from typing import Final

from starlette.datastructures import Headers
from starlette.requests import ClientDisconnect
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from bankd.base.text.hosts import AllowedHosts
from bankd.errors import BankError, Code, Refusal
from bankd.web.problems import invalid, problem

BODY_BYTES_MAX: Final = 1 << 20  # A payment of 1,000 legs with the longest ids takes less than half of this.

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
    """The value of a header that an error tracker must not show. It reports the `repr` of the scope in each frame."""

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
        received, has_begun = 0, False

        async def receive_within_limit() -> Message:
            nonlocal received
            message = await receive()
            received += len(message.get("body", b""))
            if received > BODY_BYTES_MAX:
                raise _TooLarge
            return message

        async def send_with_headers(message: Message) -> None:
            nonlocal has_begun
            if message["type"] == "http.response.start":
                has_begun = True
                own, missing = message.get("headers", ()), _HEADERS.copy()
                for name, _ in own:
                    missing.pop(name, None)
                message["headers"] = [*own, *missing.items()]
            await send(message)

        if "\n" in scope["path"]:  # Some versions of Starlette route /accounts/ann%0A to the account ann.
            return await problem(invalid("PATH_INVALID", "the path has a line break"))(
                scope, receive, send_with_headers
            )
        try:
            for name, value in scope["headers"]:
                if name == b"host" and not (self._allows_all or self._is_allowed(value.decode("latin-1"))):
                    return await problem(BankError(_HOST_NOT_ALLOWED))(scope, receive, send_with_headers)
                if name == b"sec-fetch-site" and value not in (b"same-origin", b"none") and not _opens_window(scope):
                    return await problem(BankError(_OTHER_SITE))(scope, receive, send_with_headers)
                if name == b"content-length" and value.isdigit() and int(value[:20]) > BODY_BYTES_MAX:
                    raise _TooLarge
            await self._app(scope, receive_within_limit, send_with_headers)
        except* ClientDisconnect:
            pass  # A lost connection is no fault of the server, so it does not belong in the log.
        except* _TooLarge:
            if has_begun:  # A slow page has sent its status already, so it can only end.
                await send({"type": "http.response.body"})
            else:
                message = f"the body has more than {BODY_BYTES_MAX:,} bytes, which is the limit"
                await problem(invalid("BODY_TOO_LARGE", message), 413)(scope, receive, send_with_headers)


def _opens_window(scope: Scope) -> bool:
    """Whether someone follows a link, as from a ticket, or sends a form."""
    return Headers(scope=scope).get("sec-fetch-dest") == "document"

"""Check a receiver's URL, and post one signed event to it.

Only the status of the response counts. Its body is read just so that the connection can be used again, within limits
that an endless body cannot exceed.
"""

from collections.abc import Sequence
from contextlib import aclosing
from datetime import UTC, datetime
from http.cookiejar import CookieJar, DefaultCookiePolicy
from typing import Final, NamedTuple

import anyio
import httpx2
import standardwebhooks

from bankd import __version__
from bankd.base.text.address import is_loopback, join_address
from bankd.errors import ConfigInvalid
from bankd.webhooks.events import Message

URL_CHARS_MAX: Final = 4096
TIMEOUT_S: Final = 30.0  # for a whole request, as the specification recommends
BODY_BYTES_MAX: Final = 2**16
BODY_WAIT_S: Final = 1.0
GONE: Final = 410  # The specification says to stop sending.


class Failure(NamedTuple):
    cause: str
    status: int = 0  # of the response, if there was one
    retry_after_s: float = 0.0


def checked_url(text: str, *, allow_remote_plaintext: bool) -> httpx2.URL:
    """Parse a receiver's URL. Raises ValueError, whose message never shows the URL, because it may have a password."""
    if len(text) > URL_CHARS_MAX:
        raise ValueError(f"the URL has {len(text):,} characters, and the limit is {URL_CHARS_MAX:,}")
    try:
        url = httpx2.URL(text)
        is_local = _is_local(url)
        if url.scheme not in ("http", "https") or text != text.strip():
            raise ValueError
    except httpx2.InvalidURL, ValueError:
        raise ValueError("the URL must look like https://shop.example/events") from None
    if url.scheme == "http" and not (is_local or allow_remote_plaintext):
        raise ValueError(
            f"events for {url.host} would cross the network unencrypted: use https, or allow that with "
            "--allow-remote-plaintext (in Python, allow_remote_plaintext=True)"
        )
    return url


def without_secrets(text: str) -> str:
    """Return a URL without its user name, password and query."""
    return str(httpx2.URL(text).copy_with(userinfo=b"", query=None))


def _is_local(url: httpx2.URL) -> bool:
    return is_loopback(join_address(url.raw_host.decode(), 1 if url.port is None else url.port))


def new_client(url: httpx2.URL, connections: int) -> httpx2.AsyncClient:
    """Return a client for a receiver. It uses the environment's proxy, unless the receiver is on this machine.

    Raises:
      ConfigInvalid: the environment names a proxy or certificates that cannot be used.
    """
    uses_tls = url.scheme == "https"
    limits = httpx2.Limits(max_connections=connections, max_keepalive_connections=connections)
    try:
        return httpx2.AsyncClient(
            auth=(url.username, url.password) if url.userinfo else None,
            cookies=CookieJar(DefaultCookiePolicy(allowed_domains=())),  # A receiver could fill the memory with them.
            timeout=None,  # Its timeouts are for each read, so a response that trickles would never meet them.
            follow_redirects=False,
            limits=limits,
            # Without TLS there is no certificate to verify, and loading the CAs would slow the start down.
            transport=httpx2.AsyncHTTPTransport(limits=limits, verify=uses_tls) if _is_local(url) else None,
        )
    except (OSError, ValueError, ImportError, httpx2.InvalidURL) as error:
        # The error's own text may show a proxy's password.
        advice = "check the variables SSL_CERT_FILE, SSL_CERT_DIR, HTTPS_PROXY, HTTP_PROXY and ALL_PROXY"
        raise ConfigInvalid(f"no HTTP client can be made: {type(error).__name__} ({advice})") from None


async def post(client: httpx2.AsyncClient, url: httpx2.URL, message: Message, secrets: Sequence[str]) -> Failure | None:
    """Post an event with a signature for each secret. Return None if the receiver has accepted it."""
    now = datetime.now(UTC)
    signatures = [standardwebhooks.Webhook(secret).sign(message.id, now, message.body) for secret in secrets]
    headers = {
        "content-type": "application/json",
        "user-agent": f"bank-cluster/{__version__}",
        "webhook-id": message.id,
        "webhook-timestamp": str(int(now.timestamp())),
        "webhook-signature": " ".join(signatures),
    }
    request, response = httpx2.Request("POST", url, content=message.body, headers=headers), None
    cause = f"the receiver did not answer within {TIMEOUT_S:g} s"
    try:
        with anyio.move_on_after(TIMEOUT_S) as timeout:
            response = await client.send(request, stream=True)
            async with aclosing(response):
                timeout.deadline = anyio.current_time() + BODY_WAIT_S
                async for _ in response.aiter_raw():
                    if response.num_bytes_downloaded > BODY_BYTES_MAX:
                        timeout.cancel()  # With `break`, the client would leave its inner generators open.
    except httpx2.ProxyError as error:
        cause = f"the proxy has refused the request: {error!s:.200}"
    except (httpx2.HTTPError, httpx2.InvalidURL, OSError) as error:
        cause = f"the request failed: {str(_system_error(error) or error) or type(error).__name__:.200}"
    if response is None:
        return Failure(cause)
    return None if response.is_success else _refusal(response)


def _refusal(response: httpx2.Response) -> Failure:
    cause = f"the receiver answered {response.status_code} {httpx2.codes.get_reason_phrase(response.status_code)}"
    if response.has_redirect_location:
        cause += ", and redirects are not followed"
    retry_after = response.headers.get("retry-after", "")
    is_seconds = retry_after.isascii() and retry_after.isdigit()
    return Failure(cause.strip(), response.status_code, float(retry_after) if is_seconds else 0.0)


def _system_error(error: BaseException) -> OSError | None:
    """Return the innermost OSError of an error, such as "Connection refused". The outer texts are vague, or empty."""
    inner = error.exceptions[0] if isinstance(error, BaseExceptionGroup) else error.__cause__ or error.__context__
    found = None if inner is None else _system_error(inner)
    return found or (error if isinstance(error, OSError) else None)

"""Run the application with uvicorn, for `bankd web`.

uvicorn starts each worker as a new process, and gives it only the name of a function. So the `WebOptions` travel
in an environment variable.
"""

import asyncio
import json
import logging
import multiprocessing
import os
import signal
import socket
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from multiprocessing import resource_tracker
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Event, Thread
from typing import Final

import attrs
import uvicorn
from starlette.types import ASGIApp, Message, Receive, Scope, Send
from uvicorn.protocols.http.h11_impl import H11Protocol

from bankd.base.system.os_sockets import enable_keepalive
from bankd.base.system.port_owner import check_unix_user
from bankd.embedded import WAIT_IF_ARCHIVED
from bankd.errors import Code, OutcomeUnknown, Refusal
from bankd.web.app import build_app
from bankd.web.clients import NOT_OWNER_KEY
from bankd.web.console.downloads import DownloadFailed
from bankd.web.console.session import Sessions
from bankd.web.problems import problem
from bankd.web.roles import Person

ARGUMENTS_VARIABLE: Final = "_BANKD_WEB_ARGUMENTS"
HEAD_BYTES_MAX: Final = 64 * 1024  # of a request's line and headers
STOP_S_MAX: Final = 3  # how long a shutdown waits for requests in flight; a long poll could take 30 s
KEEP_ALIVE_S: Final = 75  # Load balancers keep idle connections for 60 s, and must be the ones that close them.
POLL_S: Final = 0.02

# uvicorn warns twice of each `Upgrade` header, which Java's client sends and a server may ignore (RFC 9110, 7.8).
_UPGRADE_WARNINGS: Final = ("Unsupported upgrade request", "No supported WebSocket library")
# uvicorn logs this error whenever it stops during a long poll. That is harmless, as the caller is told to retry.
_CANCELLED_AT_STOP: Final = "Cancel %s running task(s)"
# After a malformed body uvicorn warns, answers 400 and closes. h11 raises this if the application answers, too.
_SECOND_ANSWER: Final = "can't handle event type"

_STOPPING: Final = Refusal(Code.UNAVAILABLE, "SHUTTING_DOWN", "the web server is stopping (send the request again)")


@attrs.frozen
class WebOptions:
    """What a worker builds its application from. All fields are plain JSON."""

    bank: str
    allowed_hosts: Sequence[str]
    chart: str | None
    session_key: str = attrs.field(repr=False)
    no_backup_wait: bool
    anonymous: str | None = "read"  # what callers may do if the bank has no tokens: "read", "write", or nothing
    ended_sessions: str | None = None  # a folder in which several workers tell each other of sign-outs

    def build(self) -> ASGIApp:
        """Return the application. Raises ValueError if an option is invalid."""
        person = None if self.anonymous is None else Person(may_write=self.anonymous == "write")
        sessions = Sessions(self.session_key, None if self.ended_sessions is None else Path(self.ended_sessions))
        # Only the parent process may create a bank. If a worker finds none, the data is gone, and a new bank would hide
        # that.
        create = False
        backup_wait = False if self.no_backup_wait else WAIT_IF_ARCHIVED
        return build_app(self.bank, person, sessions, self.allowed_hosts, self.chart, create, backup_wait)


class ProtocolWithKeepalive(H11Protocol):
    """Ends the connections of machines that are gone. uvicorn's own timeout begins only after a response."""

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        with suppress(OSError):  # macOS refuses options for a connection that was reset meanwhile.
            enable_keepalive(transport.get_extra_info("socket"))
        super().connection_made(transport)


class ProtocolForOwner(ProtocolWithKeepalive):
    """Marks the requests of callers other than the server's owner.

    The application cannot do that: it gets no socket, and X-Forwarded-For replaces the client's address in the scope.
    """

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        not_owner = check_unix_user(transport.get_extra_info("socket"), "`bankd web --allow-remote-anonymous`")
        # uvicorn copies `app_state` into the scope of each request. The original is shared by all connections.
        self.app_state = {**self.app_state, NOT_OWNER_KEY: not_owner}
        if not_owner is not None and not_owner.retryable:
            transport.abort()  # The check has failed for now. The client connects again, and gets a new one.


def serve(
    options: WebOptions,
    host: str,
    port: int,
    *,
    workers: int,
    certificate: str | None,
    key: str | None,
    access_log: bool,
    root_path: str,
    is_for_owner: bool,
    on_listening: Callable[[], None],
) -> None:
    """Serve the application until SIGTERM or Ctrl-C.

    With `is_for_owner`, only root and the user who runs the server get the access that `anonymous` grants.
    """
    Thread(target=_wait_listening, args=(host, port, on_listening), daemon=True).start()
    _treat_as_sigterm("SIGHUP")
    with ExitStack() as stack:
        if workers > 1:
            _keep_terminal_signals_from_workers()
            folder = stack.enter_context(TemporaryDirectory(prefix="bankd-web-"))
            options = attrs.evolve(options, ended_sessions=folder)
        os.environ[ARGUMENTS_VARIABLE] = json.dumps(attrs.asdict(options))
        uvicorn.run(
            f"{__name__}:app_of_worker",
            factory=True,
            host=host,
            port=port,
            workers=workers,
            root_path=root_path,
            ssl_certfile=certificate,
            ssl_keyfile=key,
            # Both use h11. With httptools, which uvicorn prefers, headers have no limit.
            http=ProtocolForOwner if is_for_owner else ProtocolWithKeepalive,
            h11_max_incomplete_event_size=HEAD_BYTES_MAX,
            ws="none",
            timeout_keep_alive=KEEP_ALIVE_S,
            timeout_graceful_shutdown=STOP_S_MAX,
            server_header=False,
            access_log=access_log,
            log_level="info" if access_log else "warning",
        )


def app_of_worker() -> ASGIApp:
    """Build the application in a worker process. uvicorn calls this factory by its name."""
    if (parent := multiprocessing.parent_process()) is not None:
        Thread(target=_end_with, args=(parent,), daemon=True).start()
    for name in ("uvicorn.error", "asyncio"):
        logging.getLogger(name).addFilter(_concerns_operator)
    outages = logging.getLogger("bankd.client.outages")
    outages.handlers = list(logging.getLogger("uvicorn").handlers)
    outages.setLevel(logging.INFO)  # for the end of an outage
    app = WebOptions(**json.loads(os.environ[ARGUMENTS_VARIABLE])).build()

    async def answer_even_if_stopped(scope: Scope, receive: Receive, send: Send) -> None:
        """Answer even if the request is cancelled at shutdown. uvicorn would answer 500, which callers do not retry."""
        # uvicorn has installed its signal handlers by the time of the lifespan call. Replace the one for SIGINT,
        # because a second Ctrl-C would abort the graceful shutdown.
        if scope["type"] == "lifespan":
            _treat_as_sigterm("SIGINT")
            return await app(scope, receive, send)
        response_started = False

        async def note_and_send(message: Message) -> None:
            nonlocal response_started
            response_started = True
            await send(message)

        try:
            await app(scope, receive, note_and_send)
        except asyncio.CancelledError:
            # If the response has started, uvicorn closes the connection, so the caller sees that it is truncated.
            if not response_started:
                await problem(OutcomeUnknown(_STOPPING), 503)(scope, receive, send)
        except DownloadFailed as error:  # uvicorn closes the connection here, too. The log needs no traceback.
            logging.getLogger("uvicorn.error").warning("%s", error)

    return answer_even_if_stopped


def _concerns_operator(record: logging.LogRecord) -> bool:
    """A log filter that drops routine messages, on which an operator need not act."""
    error = record.exc_info[1] if record.exc_info else None
    is_routine = str(record.msg).startswith((*_UPGRADE_WARNINGS, _CANCELLED_AT_STOP))
    return not (is_routine or str(error).startswith(_SECOND_ANSWER))


def _treat_as_sigterm(name: str) -> None:
    """Let a signal stop the server gracefully, unless the system lacks the signal, or it is ignored as under nohup."""
    number = getattr(signal, name, None)
    if number is not None and signal.getsignal(number) is not signal.SIG_IGN:
        signal.signal(number, lambda *_: signal.raise_signal(signal.SIGTERM))


def _keep_terminal_signals_from_workers() -> None:
    """Block SIGINT and SIGHUP in the worker processes.

    A terminal sends Ctrl-C and SIGHUP to all processes, but only the parent should act on them, by stopping the workers
    with SIGTERM. A worker that got them would drop its requests, or print a traceback while it starts.

    Workers inherit the signal mask of the thread that starts them. So this thread blocks both signals, and an idle
    thread that does not block them receives them for the parent.
    """
    if hasattr(signal, "pthread_sigmask"):
        Thread(target=Event().wait, daemon=True).start()
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGHUP])
        # Starting the resource tracker unblocks SIGINT. So start it now, and not with the first worker.
        resource_tracker.ensure_running()
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT])


def _end_with(parent: multiprocessing.process.BaseProcess) -> None:
    """Stop this worker when its parent is killed. Otherwise it would keep the port."""
    parent.join()
    os.kill(os.getpid(), signal.SIGTERM)


def _wait_listening(host: str, port: int, on_listening: Callable[[], None]) -> None:
    while True:
        try:
            socket.create_connection((host, port)).close()
        except OSError:
            time.sleep(POLL_S)
        else:
            return on_listening()

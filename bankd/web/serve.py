"""Run the application with uvicorn, for `bankd web`.

uvicorn starts each worker as a new process, and gives it only the name of a function. So the arguments of `create_app`
travel in an environment variable.
"""

import asyncio
import json
import multiprocessing
import os
import signal
import socket
import time
from collections.abc import Callable, Mapping
from threading import Thread
from typing import Final

import uvicorn
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from bankd.errors import Code, OutcomeUnknown, Refusal
from bankd.web.app import create_app
from bankd.web.problems import problem

ARGUMENTS_VARIABLE: Final = "_BANKD_WEB_ARGUMENTS"
HEAD_BYTES_MAX: Final = 64 * 1024  # of a request's line and headers
STOP_S_MAX: Final = 3  # for requests that are under way; a long poll would take 30
KEEP_ALIVE_S: Final = 75  # Load balancers keep idle connections for 60 s, and must be the ones that close them.
POLL_S: Final = 0.02

_STOPPING: Final = Refusal(Code.UNAVAILABLE, "SHUTTING_DOWN", "the web server is stopping (send the request again)")


def serve(
    arguments: Mapping[str, object],
    host: str,
    port: int,
    *,
    workers: int,
    certificate: str | None,
    key: str | None,
    access_log: bool,
    on_listening: Callable[[], None],
) -> None:
    """Serve `create_app(**arguments)` until SIGTERM or Ctrl-C. The arguments must be plain JSON."""
    os.environ[ARGUMENTS_VARIABLE] = json.dumps(arguments)
    Thread(target=_wait_listening, args=(host, port, on_listening), daemon=True).start()
    uvicorn.run(
        f"{__name__}:app_of_worker",
        factory=True,
        host=host,
        port=port,
        workers=workers,
        ssl_certfile=certificate,
        ssl_keyfile=key,
        http="h11",  # With httptools, which uvicorn prefers if it is installed, headers have no limit.
        h11_max_incomplete_event_size=HEAD_BYTES_MAX,
        ws="none",
        timeout_keep_alive=KEEP_ALIVE_S,
        timeout_graceful_shutdown=STOP_S_MAX,
        server_header=False,
        access_log=access_log,
        log_level="info" if access_log else "warning",
    )


def app_of_worker() -> ASGIApp:
    if (parent := multiprocessing.parent_process()) is not None:
        Thread(target=_end_with, args=(parent,), daemon=True).start()
    app = create_app(**json.loads(os.environ[ARGUMENTS_VARIABLE]))

    async def answer_even_if_stopped(scope: Scope, receive: Receive, send: Send) -> None:
        """Answer even if the request is cancelled at shutdown. uvicorn would answer 500, which callers do not retry."""
        has_begun = False

        async def note_and_send(message: Message) -> None:
            nonlocal has_begun
            has_begun = True
            await send(message)

        try:
            await app(scope, receive, note_and_send)
        except asyncio.CancelledError:
            if has_begun or scope["type"] != "http":
                raise
            await problem(OutcomeUnknown(_STOPPING), 503)(scope, receive, send)

    return answer_even_if_stopped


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

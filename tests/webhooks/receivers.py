"""A receiver that verifies each request, keeps its own books, and fails as a test tells it to."""

import json
from collections import Counter
from contextlib import asynccontextmanager, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Event, Lock, Thread
from types import SimpleNamespace

import anyio
import standardwebhooks

from tests.waiting import GIVE_UP_S


def order_of(position):
    return tuple(map(int, position.partition("-")[0].split("_")))


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def handle(self):
        with suppress(OSError):  # The sender was killed, or has hung up.
            super().handle()

    def do_POST(self):
        size = int(self.headers["content-length"])
        if len(body := self.rfile.read(size)) < size:
            raise ConnectionResetError
        answer = self.server.take(self.path, dict(self.headers), body)
        if isinstance(answer, int):
            self.wfile.write(f"HTTP/1.1 {answer} X\r\nlocation: /moved\r\ncontent-length: 0\r\n\r\n".encode())
        else:
            self.close_connection = True
            answer(self)


class Receiver(ThreadingHTTPServer):
    """`answer` gets each event, and returns a status or a function that writes the response.

    `requests` has all of them, and `events` the first arrival of each id, whatever its answer was.
    """

    request_queue_size = 128

    def __init__(self):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}/events"
        self.secret, self.answer = None, lambda event: 204
        self.requests, self.events, self.accepted, self.forged = [], {}, set(), 0
        self.closing, self._lock = Event(), Lock()

    def take(self, path, headers, body):
        with self._lock:
            try:
                event = standardwebhooks.Webhook(self.secret).verify(body, headers)
            except standardwebhooks.WebhookVerificationError:
                self.forged += 1
                return 401
            event_id = headers["webhook-id"]
            self.requests.append(SimpleNamespace(id=event_id, path=path, headers=headers, body=body))
            self.events.setdefault(event_id, event)
        answer = self.answer(event)
        if answer == 204 or getattr(answer, "accepts", False):
            self.accepted.add(event_id)
        return answer

    @property
    def names(self):
        return [name_of(event) for event in [*self.events.values()]]

    @property
    def arrivals(self):
        return [name_of(json.loads(request.body)) for request in self.requests]

    def balances(self):
        """Work out each balance from the accepted events, by the rules of the guide."""
        balances = Counter()
        for data in [event["data"] for event_id, event in self.events.items() if event_id in self.accepted]:
            if "initial_balance" in data:
                balances[data["account"]] += int(data["initial_balance"])
            for leg in data.get("legs", ()):
                if leg["ok"] and leg.get("kind", "transfer") in ("transfer", "capture"):
                    balances[leg["source"]] -= int(leg["amount"])
                    balances[leg["target"]] += int(leg["amount"])
        return balances


def name_of(event):
    data = event["data"]
    return data.get("account") or data.get("tx_id") or data.get("id") or event["type"]


def hang(handler):
    handler.server.closing.wait()


def hang_up(handler):
    pass


def trickle(start):
    def answer(handler):
        handler.wfile.write(start)
        while not handler.server.closing.wait(0.01):
            handler.wfile.write(b"x")

    return answer


def endless(status):
    def answer(handler):
        handler.wfile.write(f"HTTP/1.1 {status} X\r\ncontent-encoding: gzip\r\n\r\n".encode())
        while not handler.server.closing.is_set():
            handler.wfile.write(b"x" * 2**16)

    answer.accepts = status == 200
    return answer


@contextmanager
def receiving(wrap_socket=lambda socket: socket):
    with Receiver() as receiver:
        receiver.socket = wrap_socket(receiver.socket)
        Thread(target=receiver.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield receiver
        finally:
            receiver.closing.set()
            receiver.shutdown()


async def until(condition):
    with anyio.fail_after(GIVE_UP_S):
        while not condition():  # noqa: ASYNC110
            await anyio.sleep(0.005)


@asynccontextmanager
async def running(webhook, bank, **options):
    """Run a webhook during the block. Yield the list of its warnings."""
    warnings = []
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(lambda: webhook.run(bank, warn=warnings.append, **options))
        yield warnings
        tasks.cancel_scope.cancel()


async def send_all(webhook, bank, **options):
    """Run a webhook until no event waits. Return its warnings."""
    async with running(webhook, bank, **options) as warnings:
        with anyio.fail_after(GIVE_UP_S):
            while not ((status := await webhook.status(bank)).ok and status.waiting == 0):  # noqa: ASYNC110
                await anyio.sleep(0.005)
    return warnings

"""The loop in docs/guide/grpc.md that watches changes, run as written: after a restore, and on a silent connection."""

import contextlib
import queue
import re
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import grpc
import pytest

from bankd.pb.ledger_pb2 import ListChangesRequest, ListChangesResponse
from bankd.pb.ledger_pb2_grpc import LedgerServiceStub
from bankd.server.http2.frames import ACK, PING, PING_BYTES
from tests import ROOT
from tests.project.pages import blocks

PAGE = ROOT / "docs/guide/grpc.md"
SPEED_UP = 20  # The guide's times are divided by this.
WAIT_S_MAX = 40  # less than the minute for which grpcio waits for the answer to a ping by default
QUIET_PINGS = 4  # By default grpcio sends only two pings while it has no data to send.
PING_ANSWER = PING_BYTES.to_bytes(3) + bytes((PING, ACK)) + bytes(4)  # the header of that frame


class Relay:
    """Forwards connections. After `go_silent`, those that exist stay open and pass nothing on, and new ones work."""

    def __init__(self, target):
        host, port = target.rsplit(":", 1)
        self._target = (host, int(port))
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._sockets = []
        self._silent = set()
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        self.answered_pings = threading.Semaphore(0)
        threading.Thread(target=self._accept, daemon=True).start()

    def go_silent(self):
        self._silent.update(self._sockets)

    def close(self):
        for end in (self._listener, *self._sockets):
            with end, contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                server = socket.create_connection(self._target)
                self._sockets += [client, server]
                threading.Thread(target=self._forward, args=(client, server, False), daemon=True).start()
                threading.Thread(target=self._forward, args=(server, client, True), daemon=True).start()

    def _forward(self, source, sink, is_from_server):
        with contextlib.suppress(OSError):
            while (data := source.recv(65536)) and source not in self._silent:
                sink.sendall(data)
                if is_from_server and PING_ANSWER in data:
                    self.answered_pings.release()


def block_with(text):
    [block] = [block for block in blocks(PAGE, "text") + blocks(PAGE, "python") if text in block]
    return block


@contextlib.contextmanager
def watching(address, position):
    """Run the guide's loop from this position on. Yield a queue of the accounts whose opening it handles."""
    opened = queue.Queue()
    channels = []

    def make_stub(channel):
        channels.append(channel)
        return LedgerServiceStub(channel)

    def handle(changes, _position):
        for change in changes:
            opened.put(change.opened.account.id)

    names = {"grpc": grpc, "LedgerServiceStub": make_stub, "ListChangesRequest": ListChangesRequest}
    names |= {"handle": handle, "load_position": lambda: position}
    connect = block_with("LedgerServiceStub(").replace("127.0.0.1:50051", address)
    exec(re.sub(r'(_ms", [\d_]+)', rf"\1 // {SPEED_UP}", connect), names)
    exec("import time\n" + re.search(r"TRY_AGAIN = \{.*?\}", PAGE.read_text(), re.DOTALL)[0], names)
    with ThreadPoolExecutor(1) as pool, channels[0]:  # The loop ends with an error when its channel is closed.
        pool.submit(exec, block_with("ledger.WatchChanges("), names)
        yield opened


@pytest.mark.faults
def test_loop_goes_on_after_its_connection_went_silent(bank, gateway_address, name):
    with (
        contextlib.closing(Relay(gateway_address)) as relay,
        watching(relay.address, bank.changes().position) as opened,
    ):
        bank.create(f"{name}-before")
        assert opened.get(timeout=WAIT_S_MAX) == f"{name}-before"
        while relay.answered_pings.acquire(blocking=False):
            pass  # Count only the pings of the quiet time.
        for _ in range(QUIET_PINGS):
            assert relay.answered_pings.acquire(timeout=WAIT_S_MAX)
        relay.go_silent()
        bank.create(f"{name}-after")
        assert opened.get(timeout=WAIT_S_MAX) == f"{name}-after"


@pytest.mark.parametrize(("may_have_missed", "last"), [(False, "5_1"), (True, "0")])
def test_loop_stops_at_a_restore_and_says_where_to_go_on(may_have_missed, last):
    page = ListChangesResponse(rollback={"last_position": "5_1", "may_have_missed": may_have_missed})
    names = {"grpc": grpc, "ListChangesRequest": ListChangesRequest, "load_position": lambda: "9_1"}
    names["ledger"] = SimpleNamespace(WatchChanges=lambda _request: [page])
    with pytest.raises(SystemExit, match=f"undo the changes after {last}, and store that position"):
        exec(block_with("ledger.WatchChanges("), names)


@pytest.mark.parametrize(
    ("program", "settings"),
    [
        ("go/pay.go", ["Time: {} * time.Second", "Timeout: {} * time.Second"]),
        ("java/Pay.java", [".keepAliveTime({}, TimeUnit.SECONDS)", ".keepAliveTimeout({}, TimeUnit.SECONDS)"]),
        ("rust/src/main.rs", ["alive_interval(Duration::from_secs({}))", "alive_timeout(Duration::from_secs({}))"]),
    ],
)
def test_programs_in_other_languages_have_the_keepalive_times_of_the_guide(program, settings):
    times_ms = re.findall(r'"grpc\.keepalive_\w+", ([\d_]+)', PAGE.read_text())
    source = (ROOT / "clients" / program).read_text()
    for setting, time_ms in zip(settings, times_ms, strict=True):
        assert setting.format(int(time_ms) // 1000) in source

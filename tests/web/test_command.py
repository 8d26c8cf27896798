"""`bankd web`: what it refuses at its start, and its processes."""

import json
import selectors
import signal
import socket
import ssl
import sys
from pathlib import Path

import pytest

from bankd.cli import main as cli
from bankd.embedded import open_bank
from bankd.local import answers
from bankd.web import serve
from tests.waiting import wait_until, whole_log
from tests.web.server import serving
from tests.wire.tls.certificates import Certificates, client

PAYMENT = {"source": "ann", "target": "shop", "amount": 100}
REMOTE = "--listen 0.0.0.0:7480"  # It is never bound: `start` replaces that.


@pytest.fixture
def start(tmp_path, monkeypatch, capsys, open_url, secured_url):
    """Run the command up to its server. Return the exit code, what anonymous callers may do, and stderr."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "folder").mkdir()
    certificates = Certificates(tmp_path)
    for name in ("web", "other"):
        certificates.issue(client(name))
    served = {}
    monkeypatch.setattr(serve, "serve", lambda options, *_, **__: served.update(anonymous=options.anonymous))
    monkeypatch.setattr("bankd.cli.web_start.check_port", lambda host, port: None)

    def start(line):
        code = cli.main(["web", *line.format(open=open_url, secured=secured_url).split()])
        return code, served.get("anonymous"), capsys.readouterr().err

    return start


@pytest.mark.tools
@pytest.mark.parametrize(
    ("line", "anonymous"),
    [
        ("folder --allow-writes --create", "write"),
        ("{open}", "read"),
        ("{open} --allow-writes", "write"),
        (f"{{open}} {REMOTE} --allow-remote-anonymous", "read"),
        ("{secured}", None),
        (f"{{secured}} {REMOTE} --allow-remote-plaintext", None),
        (f"{{secured}} {REMOTE} --tls-certificate web.pem --tls-key web.key", None),
    ],
)
def test_flags_decide_what_callers_without_a_token_may_do(start, line, anonymous):
    assert start(line) == (0, anonymous, "")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("foldr", "there is no folder foldr"),
        ("folder", "there is no bank in folder"),
        ("http://127.0.0.1:7401", "does not begin with bank://"),
        ("folder --listen 7480", "the host is missing"),
        ("folder --allow-host http://bank.example", "bank.example"),
        (f"folder {REMOTE} --allow-writes", "--allow-remote-anonymous"),
        (f"{{open}} {REMOTE} --allow-remote-plaintext", "--allow-remote-anonymous"),
        (f"{{secured}} {REMOTE} --allow-remote-anonymous", "in plain text"),
        ("{secured}&certificate=web.pem&key=web.key", "takes no certificate"),
        ("folder --root-path bank", "must look like /bank"),
        ("folder --root-path //other.example", "must look like /bank"),
        ("folder --tls-key web.key", "belong together"),
        ("folder --tls-certificate none.pem --tls-key web.key", "none.pem cannot be used: No such file"),
        ("folder --tls-certificate web.key --tls-key web.key", "cannot be read"),
        ("folder --tls-certificate web.pem --tls-key other.key", "do not belong together"),
    ],
)
def test_a_wrong_start_is_one_line(start, tmp_path, line, message):
    code, _, printed = start(line)
    assert code in (2, 8)
    assert message in printed
    assert printed.count("\n") == 1
    assert not [*(tmp_path / "folder").iterdir(), *tmp_path.glob("foldr")]


@pytest.mark.slow
def test_without_the_extra_it_says_what_to_install(start, monkeypatch):
    monkeypatch.setitem(sys.modules, "uvicorn", None)
    assert "uvicorn>=" in start("folder")[2]


def test_a_port_that_is_taken_is_named(tmp_path, capsys):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        assert cli.main(["web", str(tmp_path), "--listen", address]) != 0
    assert f"cannot listen on {address}: Address already in use (change --listen)" in capsys.readouterr().err


@pytest.mark.tools
@pytest.mark.processes
def test_it_takes_over_the_folder_of_an_application_and_answers_a_long_poll_when_it_stops(tmp_path):
    bank = open_bank(tmp_path / "bank", shared=True, timeout_s=60)
    bank.create_account("ann", initial_balance=1000)
    bank.create_account("shop")
    with bank, serving(tmp_path, tmp_path / "bank", "--allow-writes", "--create") as server:
        assert server.call("/v1/transfers", "k", PAYMENT)[0] == 201
        assert bank.get_balance("shop").balance == 100
        bank.close()
        poll = server.connect()
        poll.request("GET", f"/v1/changes?wait_s=30&after={server.call('/v1/changes')[1]['position']}")
        assert server.call("/v1/transfers", "k", PAYMENT)[1]["repeated"]
        server.process.send(signal.SIGHUP)
        wait_until("it no longer listens", lambda: not answers(server.process.address))
        server.process.send(signal.SIGINT)
        wait_until("it has ended", lambda: not server.process.running)
    answer = poll.getresponse()
    assert (answer.status, json.load(answer)["reason"]) == (503, "SHUTTING_DOWN")
    poll.close()
    assert "ERROR" not in whole_log(server.process)


@pytest.fixture(scope="module")
def proxied(tmp_path_factory):
    """A server below a path. Its log is checked when it has ended."""
    folder = tmp_path_factory.mktemp("proxied")
    (folder / "bank").mkdir()
    with serving(folder, folder / "bank", "--allow-writes", "--create", "--root-path", "/my/bank/") as server:
        yield server
    assert set(whole_log(server.process).splitlines()[2:]) <= {"WARNING:  Invalid HTTP request received."}


def sent(server, line, rest="\r\n"):
    connection = socket.create_connection(server.process.address.split(":"), timeout=60)
    connection.sendall(f"{line} HTTP/1.1\r\nHost: localhost\r\n{rest}".encode())
    return connection


@pytest.mark.tools
@pytest.mark.processes
def test_below_a_path_of_a_proxy_it_names_that_path(proxied):
    assert proxied.call("/v1/openapi.json")[1]["servers"] == [{"url": "/my/bank"}]
    for line, expected in (
        ("GET /v1/docs", b"http://localhost/my/bank/v1/transfers"),
        ("GET /static/logo.svg", b"<svg"),
        ("GET /accounts/", b"location: http://localhost/my/bank/accounts"),
        ("POST /sign-out", b"Path=/my/bank;"),
    ):
        with (
            sent(proxied, line, "Origin: http://localhost\r\nConnection: close\r\n\r\n") as one,
            one.makefile("rb") as answer,
        ):
            assert expected in answer.read()


@pytest.mark.tools
@pytest.mark.processes
@pytest.mark.skipif(sys.platform != "linux", reason="reads the kernel's table of sockets")
def test_it_probes_a_connection_that_is_silent_before_its_first_response(proxied):
    def seconds_until_probe(port):
        rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()]
        timers = [row[5].split(":") for row in rows if row[2].endswith(f":{port:04X}")]
        return [int(ticks, 16) / 100 for kind, ticks in timers if kind == "02"]  # 02 is the keepalive timer.

    with sent(proxied, "GET /v1/docs", rest="") as silent:
        port = silent.getsockname()[1]
        wait_until("a keepalive timer", lambda: any(0 < left_s <= 60 for left_s in seconds_until_probe(port)))


@pytest.mark.tools
@pytest.mark.processes
def test_polls_whose_callers_have_gone_give_up_their_places(proxied):
    path = f"/v1/changes?after={proxied.call('/v1/changes')[1]['position']}"
    for _ in range(3):  # Together they are more than the client and the node take at once.
        polls = [sent(proxied, f"GET {path}&wait_s=30") for _ in range(129)]
        with selectors.DefaultSelector() as selector:
            for poll in polls:
                selector.register(poll, selectors.EVENT_READ)
            (one_too_many, _), *_ = selector.select(60)
        assert one_too_many.fileobj.recv(12) == b"HTTP/1.1 429"
        for poll in polls:
            poll.close()
        assert any(proxied.call(f"{path}&wait_s=0.001")[0] == 200 for _ in range(100))


@pytest.mark.tools
@pytest.mark.processes
def test_cut_requests_and_upgrade_headers_leave_no_traceback_or_advice_in_the_log(proxied):
    of_write, chunked = "Content-Type: application/json\r\nIdempotency-Key: k\r\n", "Transfer-Encoding: chunked\r\n\r\n"
    for line in ("POST /sign-in", "POST /v1/transfers", "GET /", "GET /v1/trial-balance", "GET /v1/nothing"):
        for rest in ("Content-Length: 50\r\n\r\n{", f"{chunked}no length\r\n"):
            sent(proxied, line, of_write + rest).close()
    with sent(proxied, "GET /v1/nothing", chunked) as answered:
        answered.recv(1)
        answered.sendall(b"no length\r\n")
        while answered.recv(1000):
            pass
    with sent(proxied, "GET /v1/changes?after=0&wait_s=30", f"{chunked}100001\r\n{' ' * 0x100001}") as large:
        assert large.recv(12) == b"HTTP/1.1 413"
    for protocol in ("h2c", "websocket"):
        assert proxied.call("/v1/currencies", headers={"Connection": "Upgrade", "Upgrade": protocol})[0] == 200


@pytest.mark.nightly
@pytest.mark.tools
@pytest.mark.processes
def test_workers_serve_tls_and_end_with_their_parent(tmp_path):
    files = Certificates(tmp_path).issue(client("web"), hosts=("127.0.0.1",))
    flags = ("--workers", 2, "--tls-certificate", files.certificate, "--tls-key", files.key, "--allow-writes")
    (tmp_path / "bank").mkdir()
    with serving(tmp_path, tmp_path / "bank", *flags, tls=ssl.create_default_context(cafile=files.ca)) as server:
        opened = [server.call("/v1/accounts", "k", {"account": "ann"}) for _ in range(8)]
        assert [(status, "repeated" in answer) for status, answer in opened] == [(201, False)] + [(201, True)] * 7
        server.process.kill()
        wait_until("the workers have ended", lambda: not answers(server.process.address))


@pytest.mark.slow
def test_servers_share_a_session_key_only_if_they_are_given_one(start, monkeypatch):
    keys = []
    monkeypatch.setattr(serve, "serve", lambda options, *_, **__: keys.append(options.session_key))
    start("{secured}")
    start("{secured}")
    monkeypatch.setenv("BANKD_WEB_SESSION_KEY", "k" * 32 + "\n")
    start("{secured}")
    assert keys[0] != keys[1]
    assert keys[2] == "k" * 32
    monkeypatch.setenv("BANKD_WEB_SESSION_KEY", "")
    assert "BANKD_WEB_SESSION_KEY needs 32 or more" in start("{secured}")[2]

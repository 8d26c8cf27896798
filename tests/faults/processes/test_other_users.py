"""Another Unix user at every port of real servers without tokens (tests/FAULTS.md, X09)."""

import json
import socket
from contextlib import closing, contextmanager
from http.client import HTTPConnection

import grpc
import pytest

from bankd import errors
from bankd.base.text.address import split_address
from bankd.local import LocalCluster
from bankd.pb import ledger_pb2
from bankd.wire.frames import FrameDecoder
from bankd.wire.hello import Hello, PeerRole, encode_hello
from bankd.wire.refusal_codec import decode_refusal
from tests.requirements import needs_root
from tests.server.gateway.harness.calls import DEADLINE_S, Bank, refused
from tests.strangers import STRANGER, as_user
from tests.waiting import wait_until
from tests.web.conftest import TOKENS, secured_node
from tests.web.server import serving

pytestmark = [pytest.mark.processes, pytest.mark.tools, pytest.mark.gate(cases=None)]


@contextmanager
def running(directory, **settings):
    needs_root()
    settings["storage"] = 'min_free = "0B"'
    with LocalCluster(directory, nodes=1, grpc=True, dashboard=True, settings=settings) as cluster:
        cluster.start()
        cluster.start_gateway()
        yield cluster


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with running(tmp_path_factory.mktemp("owned")) as cluster:
        yield cluster


@contextmanager
def grpc_as(user, address):
    # Without its own pool, a channel would share the connection of another user's channel.
    with grpc.insecure_channel(address, [("grpc.use_local_subchannel_pool", 1)]) as channel:
        with as_user(user):
            grpc.channel_ready_future(channel).result(DEADLINE_S)
        yield Bank(channel)


def get_as(user, address, path, headers=()):
    with closing(HTTPConnection(address, timeout=DEADLINE_S)) as connection:
        connection.connect()  # This loads what a connection needs, which the user may be unable to read.
        connection.close()
        with as_user(user):
            connection.connect()
        connection.request("GET", path, headers=dict(headers))
        answer = connection.getresponse()
        return answer.status, answer.read().decode()


def test_the_python_client_fails_at_once(cluster):
    with cluster.client() as bank:
        bank.create_account("of-python")
    with as_user(STRANGER), cluster.client(timeout_s=3600) as bank, pytest.raises(errors.NotAllowed, match="uid 60002"):
        bank.create_account("stranger")


def test_a_node_that_waits_to_begin_listens_to_no_other_user(tmp_path):
    with LocalCluster(tmp_path, nodes=1, settings={"cluster": "manual_begin = true"}) as cluster:
        cluster.nodes["n1"].start()
        cluster.wait_answers(cluster.nodes["n1"])
        hello = encode_hello(Hello(PeerRole.MESH, cluster.name, node_id="n2", directory_id=2))
        for user, reason in ((0, "WAITS_TO_BEGIN"), (STRANGER, "NOT_OWNER")):
            with as_user(user), socket.socket() as peer:
                peer.connect(split_address(cluster.endpoints[0]))
                peer.sendall(hello)
                [frame] = FrameDecoder().feed(peer.recv(4096))
            assert decode_refusal(frame.body).reason == reason


@pytest.mark.parametrize("server", ["node", "gateway"])
def test_grpc_refuses_calls_and_watches_but_answers_health_checks(cluster, server):
    address = cluster.gateway_address if server == "gateway" else cluster.grpc_addresses["n1"]
    with grpc_as(STRANGER, address) as bank:
        watch = bank.ledger.WatchChanges(ledger_pb2.ListChangesRequest(after="0"))
        for refusal in (refused(lambda: bank.create("stranger", 100)), refused(lambda: next(watch))):
            assert (refusal.code, refusal.reason) == (grpc.StatusCode.PERMISSION_DENIED, "NOT_OWNER")
            assert "auth.required = false" in refusal.message
        check = bank.channel.unary_unary("/grpc.health.v1.Health/Check")
        wait_until("it reports SERVING", lambda: check(b"", timeout=DEADLINE_S) == b"\x08\x01")
    with grpc_as(0, address) as bank:
        assert bank.create(f"of-{server}").success


def test_a_node_shows_others_only_its_probes_and_metrics(cluster):
    address = cluster.http_addresses["n1"]
    statuses = {path: get_as(STRANGER, address, path)[0] for path in ("/livez", "/metrics", "/status", "/events")}
    assert statuses == {"/livez": 200, "/metrics": 200, "/status": 403, "/events": 403}
    assert get_as(0, address, "/status")[0] == 200


def test_the_advised_setting_opens_the_node_and_the_gateway(tmp_path):
    with running(tmp_path, auth="required = false") as cluster:
        for address in (cluster.gateway_address, cluster.grpc_addresses["n1"]):
            with grpc_as(STRANGER, address) as bank:
                assert bank.create(address, 100).success
        assert get_as(STRANGER, cluster.http_addresses["n1"], "/status")[0] == 200


@pytest.mark.parametrize("where", ["folder", "cluster"])
def test_the_web_server_shows_others_only_its_probes(cluster, tmp_path, where):
    (tmp_path / "bank").mkdir()
    bank = tmp_path / "bank" if where == "folder" else f"bank://{cluster.endpoints[0]}"
    with serving(tmp_path, bank, "--allow-writes", *["--create"] * (where == "folder")) as server:
        address = server.process.address
        for headers in ({}, {"Authorization": "Bearer made-up"}, {"X-Forwarded-For": "127.0.0.1"}):
            status, text = get_as(STRANGER, address, "/v1/accounts", headers)
            assert (status, json.loads(text)["reason"]) == (403, "NOT_OWNER")
        assert "--allow-remote-anonymous" in get_as(STRANGER, address, "/accounts")[1]  # the console
        assert [get_as(STRANGER, address, path)[0] for path in ("/livez", "/readyz")] == [200, 200]
        assert get_as(0, address, "/v1/accounts")[0] == 200


def test_the_web_server_serves_others_with_the_advised_flag_or_with_tokens(cluster, tmp_path):
    with serving(tmp_path, f"bank://{cluster.endpoints[0]}", "--allow-remote-anonymous") as server:
        assert get_as(STRANGER, server.process.address, "/v1/accounts")[0] == 200
    with secured_node(tmp_path) as url, serving(tmp_path, url) as server:
        token = {"Authorization": f"Bearer {TOKENS['reader']}"}
        assert get_as(STRANGER, server.process.address, "/v1/accounts", token)[0] == 200

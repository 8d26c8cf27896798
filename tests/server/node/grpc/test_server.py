"""A node that serves gRPC itself, as a process. tests/contract/test_contract.py calls it, too."""

import signal
import socket
from urllib.request import urlopen

import grpc
import pytest

from bankd.client import SyncBankClient
from bankd.errors import Exit
from bankd.local import LocalCluster
from bankd.pb import bank_pb2
from bankd.server.http2.frames import GOAWAY, PREFACE, SETTINGS, encode_frame
from tests.server.gateway.harness.calls import Bank
from tests.server.grpc.helpers import NOT_SERVING, SERVING, watch
from tests.server.http2.http2_client import Client

LARGE = "x" * 3700  # as metadata it is one byte from the second call on


@pytest.mark.tools
def test_node_serves_grpc_and_tells_its_clients_before_it_stops(tmp_path):
    with LocalCluster(tmp_path, nodes=1, grpc=True, dashboard=True) as cluster:
        cluster.start()
        [node], [address], [pages] = (
            list(by_id.values()) for by_id in (cluster.nodes, cluster.grpc_addresses, cluster.http_addresses)
        )
        with grpc.insecure_channel(address) as channel:
            states = watch(channel)
            assert SERVING in states
            bank = Bank(channel)
            assert bank.create("a", 100).success
            assert bank.create("b").success
            changes = bank.watch(account="b", after="0")
            assert next(changes).changes[0].opened.account.id == "b"
            assert bank.transfer("a", "b", 60, "t").status == bank_pb2.COMMITTED_OK
            assert next(changes).changes[0].transfer.balance == 60
            metrics = urlopen(f"http://{pages}/metrics").read().decode()
            assert 'bank_gateway_calls_total{method="transfer",result="ok"} 1.0' in metrics
            with SyncBankClient(node.address) as framed:
                assert framed.cluster.node_status(node.address).security.plaintext_clients == 2, "it and the channel"
            node.send(signal.SIGTERM)
            assert list(states) == [NOT_SERVING]
            assert list(changes) == []
            assert node.wait() == Exit.OK


@pytest.mark.faults
def test_node_and_gateway_ask_a_client_to_connect_again_when_its_connection_is_old(tmp_path):
    with LocalCluster(tmp_path, nodes=1, grpc=True, settings={"gateway": 'max_connection_age = "1s"'}) as cluster:
        cluster.start()
        cluster.start_gateway()
        for address in (*cluster.grpc_addresses.values(), cluster.gateway_address):
            client, (host, port) = Client(), address.split(":")
            with socket.create_connection((host, int(port)), timeout=20) as connected:
                connected.sendall(PREFACE + encode_frame(SETTINGS, 0, 0))
                while not any(kind == GOAWAY for kind, _ in client.frames):
                    received = connected.recv(10_000)
                    assert received, f"{address} closed the connection without a word"
                    client.receive(received)


@pytest.mark.faults
def test_open_calls_take_a_small_part_of_the_memory_of_a_node(tmp_path):
    client = Client()
    with LocalCluster(tmp_path, nodes=1, grpc=True) as cluster:
        cluster.start()
        [address] = cluster.grpc_addresses.values()
        host, port = address.split(":")
        with socket.create_connection((host, int(port)), timeout=10) as connected:
            calls = [
                client.headers(number, "/grpc.health.v1.Health/Watch", large=LARGE) for number in range(1, 9999, 2)
            ]
            connected.sendall(PREFACE + encode_frame(SETTINGS, 0, 0) + b"".join(calls))
            while not client.answers:
                client.receive(connected.recv(10_000))
    [answer, *_] = client.answers.values()
    assert answer.fields["grpc-status"] == str(grpc.StatusCode.RESOURCE_EXHAUSTED.value[0])

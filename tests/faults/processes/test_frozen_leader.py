"""Each of our programs that is a client leaves a leader that accepts connections and never answers."""

import os
import signal
from contextlib import ExitStack, suppress
from functools import partial

import grpc
import pytest

from bankd import open_bank
from bankd.client.toolkit.reads import read_log
from bankd.errors import BankError
from bankd.local import LocalCluster
from bankd.shipper.nodes import READ_S
from tests.server.gateway.harness.calls import Bank
from tests.server.gateway.harness.process import GatewayProcess
from tests.waiting import wait_for_line, wait_until
from tests.web.server import serving

pytestmark = [pytest.mark.faults, pytest.mark.processes]

TIMEOUT_S = 0.5


def succeeds(call):
    with suppress(BankError, grpc.RpcError):
        return call() is not False
    return False


def read_with_a_new_client(url):
    with open_bank(url) as bank:
        return bank.get_balance("a")


@pytest.mark.nightly
def test_short_calls_succeed_again_while_the_old_leader_stays_frozen(tmp_path):
    with LocalCluster(tmp_path / "cluster", name="main") as cluster, ExitStack() as stack:
        cluster.start()
        leader = cluster.nodes[cluster.wait_leader()]
        endpoints = sorted((node.address for node in cluster.nodes.values()), key=leader.address.__ne__)
        url = f"bank://{','.join(endpoints)}?timeout={TIMEOUT_S}s"
        bank, shipper = stack.enter_context(open_bank(url)), stack.enter_context(open_bank(url))
        for account in "ab":
            bank.create_account(account, initial_balance=1000, timeout_s=60)
        gateway = stack.enter_context(GatewayProcess(tmp_path, endpoints))
        through_gateway = Bank(stack.enter_context(grpc.insecure_channel(gateway.address)))
        web = stack.enter_context(serving(tmp_path, url))
        calls = {
            "a blocking client": lambda: bank.transfer("a", "b", 1),
            "a new client": lambda: read_with_a_new_client(url),
            "the shipper's read": lambda: read_log(shipper, 0, READ_S),
            "the gateway": lambda: through_gateway.transfer("a", "b", 1, bank.make_tx_id(), timeout_s=TIMEOUT_S),
            "the web server": lambda: web.call("/v1/accounts")[0] == 200,
        }
        for name, call in calls.items():
            wait_until(f"{name} works", partial(succeeds, call))
        os.kill(leader.pid, signal.SIGSTOP)
        stack.callback(os.kill, leader.pid, signal.SIGCONT)
        for name, call in calls.items():
            wait_until(f"{name} works again", partial(succeeds, call))
        for process in (gateway, web.process):
            assert wait_for_line(process, "bank_unavailable") != wait_for_line(process, "bank_available")

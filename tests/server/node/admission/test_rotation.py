"""A token is rotated while its caller pays, and no call fails."""

import pytest
import trio

from bankd.cli.provision.tokens import finish_rotation, rotate
from bankd.client import BankClient, RetryPolicy
from bankd.errors import NotAllowed
from bankd.server.auth.roles import Role
from bankd.server.node.tasks.watched_files import CHECK_INTERVAL_S
from bankd.testing.in_process.client import client_environment
from bankd.testing.in_process.scheduler import Process
from bankd.testing.in_process.world import Settings, address_of
from tests.faults.in_process.harness.world import NODES, World, run
from tests.server.node.admission.protected import TOKENS, protect
from tests.server.node.admission.protected import certificates as certificates
from tests.server.node.admission.protected import tokens as tokens


@pytest.mark.clusters
def test_no_call_fails_during_a_rotation_even_without_retries(certificates, tokens, tmp_path):
    in_use, new = tmp_path / "admin.token", tmp_path / "new.token"
    in_use.write_text(TOKENS[Role.ADMIN])
    paid, is_over = [], trio.Event()

    def connect(world, token):
        environment = client_environment(world.network, Process("shop"), 0)
        endpoints, once = list(map(address_of, NODES)), RetryPolicy(tries_max=1)
        return BankClient(endpoints, ca=certificates.ca, token=token, retry=once, environment=environment)

    async def pay(bank):
        while not is_over.is_set():
            paid.append(await bank.transfer("a", "b", 1))
            await bank.get_balance("b")

    async def scenario(world):
        protect(world, certificates, tokens)
        await world.start()
        await world.wait_leader()
        await trio.sleep(2.0)
        async with connect(world, in_use.read_text) as bank, connect(world, TOKENS[Role.ADMIN]) as outdated:
            await bank.create_account("a", initial_balance=10**9)
            await bank.create_account("b")
            async with trio.open_nursery() as nursery:
                for _ in range(8):
                    nursery.start_soon(pay, bank)
                rotate(tokens, "admin", new)
                await trio.sleep(3 * CHECK_INTERVAL_S)
                await outdated.get_balance("b")
                new.replace(in_use)
                finish_rotation(tokens, "admin")
                await trio.sleep(3 * CHECK_INTERVAL_S)
                is_over.set()
            assert (await bank.get_balance("b")).balance == len(paid) > 200
            with pytest.raises(NotAllowed):
                await outdated.get_balance("b")

    run(World(Settings(latency_s_max=0.03)), scenario)

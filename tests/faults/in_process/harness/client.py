"""What many tests do first with a client."""

import trio

from bankd.client import BankClient
from bankd.errors import BankError
from bankd.simulator.history.records import Opened
from bankd.testing.in_process.client import client_environment
from bankd.testing.in_process.scheduler import Process
from bankd.types import TransferStatus

OK = bytes([TransferStatus.COMMITTED_OK])  # the statuses of one transfer


async def open_two(client, balance=10_000):
    """Accounts a, which has money, and b."""
    assert isinstance(await client.open("a", balance), Opened)
    assert isinstance(await client.open("b"), Opened)


async def keep_open(opened, task_status):
    """Keep a client or a driver open, as a task for `nursery.start`. That returns a scope which closes it."""
    with trio.CancelScope() as scope:
        async with opened:
            task_status.started(scope)
            await trio.sleep_forever()


def client_of(world, host):
    """Return a client that knows only this machine. No firewall stops it, and its calls are not in the history."""
    environment = client_environment(world.network, Process("tester"), world.settings.seed)
    return BankClient([host.config.listen.address], timeout_s=2.0, environment=environment)


async def pays_through(world, host):
    """Return whether a tester's payment succeeds. If it reaches the real cluster, the verdict finds its id there."""
    async with client_of(world, host) as bank:
        try:
            await bank.transfer("a", "b", 1, tx_id=f"test-through-{host.name}")
        except BankError:
            return False
    return True

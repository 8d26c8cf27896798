"""Run the real shipper against the nodes of a world, in simulated time.

The shipper's jobs make blocking calls. Here each job is a greenlet, which hands its calls to a task of the world.
"""

from contextlib import suppress
from functools import partial
from types import SimpleNamespace

import trio
from greenlet import getcurrent, greenlet

from bankd.client import BankClient
from bankd.client.sync import SyncClusterAdmin
from bankd.errors import BankError
from bankd.shipper.core import Shipper
from bankd.shipper.nodes import Nodes
from bankd.shipper.source import Clocks
from bankd.storage.archive.catalog import Catalog
from bankd.storage.replica.jobs import run_steps
from bankd.testing.in_process.client import client_environment
from bankd.testing.in_process.scheduler import Process
from bankd.testing.in_process.world import address_of
from tests.faults.in_process.harness.client import keep_open
from tests.shipper.world import MemoryStore, new_notes

HOST = "shipper"
POLL_S = 0.5  # longer than in the program, which saves CPU time


async def unblocked(function, *arguments):
    """Call a function that uses a blocking client of this module, and let the world run while it waits."""
    job = greenlet(function)
    yielded = job.switch(*arguments)
    while not job.dead:
        try:
            result = await yielded()
        except BaseException as error:
            yielded = job.throw(error)
        else:
            yielded = job.switch(result)
    return yielded


def _block(function, *arguments, **options):
    return getcurrent().parent.switch(partial(function, *arguments, **options))


class BlockingDriver:
    """An open async driver with the manners of the blocking one: its coroutines never suspend."""

    def __init__(self, inner, nursery, scope=None):
        self._inner, self._nursery, self._scope = inner, nursery, scope
        self.known_addresses, self.now = inner.known_addresses, inner.now

    async def run(self, call, timeout_s):
        return _block(self._inner.run, call, timeout_s)

    def pinned_to(self, *arguments, **options):
        pinned = self._inner.pinned_to(*arguments, **options)
        return BlockingDriver(pinned, self._nursery, _block(self._nursery.start, keep_open, pinned))

    async def __aenter__(self):
        return self

    async def __aexit__(self, *_):
        self._scope.cancel()


async def shipper_nodes(world, nursery):
    """Return the shipper's source of the log and of snapshots. Call its methods through `unblocked`."""
    environment = client_environment(world.network, Process(HOST), world.settings.seed)
    bank = BankClient([address_of(node_id) for node_id in world.node_ids], environment=environment)
    await nursery.start(keep_open, bank)
    driver, options = BlockingDriver(bank._driver, nursery), bank._options
    cluster, list_changes = SyncClusterAdmin(driver, options), partial(_block, bank.list_changes)
    return Nodes(SimpleNamespace(_driver=driver, _options=options, cluster=cluster, list_changes=list_changes))


class Backup:
    """A shipper with an archive in memory. While it `is_paused`, it begins no further round of its jobs."""

    def __init__(self, world):
        self.is_paused = False
        self._world = world
        self._shipper = None

    @property
    def restorable_index(self):
        restorable = self._shipper and self._shipper.restorable
        return restorable.index if restorable else 0

    async def run(self):
        async with trio.open_nursery() as nursery:
            nodes = await shipper_nodes(self._world, nursery)
            clocks = Clocks(trio.current_time, self._world.hosts["n1"].wall_ns)
            self._shipper = shipper = Shipper(nodes, Catalog(MemoryStore()), clocks, new_notes(), lambda _: None)
            for job in (shipper.read, shipper.ship, shipper.save_base):
                nursery.start_soon(self._repeat, job)

    async def _repeat(self, job):
        while True:
            has_more = False
            with suppress(BankError):
                has_more = not self.is_paused and await unblocked(run_steps, job(), lambda step: step())
            await trio.sleep(0 if has_more else POLL_S)

"""Clients that move money all the time, in a thread of their own, while a test breaks things.

Most calls are single transfers, some are batches, some read a balance or ask for the outcome of an earlier transfer.
The clients follow the leader, so each node has a watcher besides, which reads from this node alone: only there would a
node show that it serves old data. What each task does is drawn from the seed; when it happens is not. Each waits a
little between its calls, so the number of calls under way at a fault does not depend on how busy the machine was.

A run under faults proves nothing if hardly anything was going on. So tests wait for answers, not for times.
"""

import random
import threading
from contextlib import contextmanager

import trio

from bankd.client import BankClient
from bankd.simulator.history.records import BalanceFound, Moved, Opened
from tests.processes.harness.waiting import GIVE_UP_S, wait_until
from tests.recorded_client import History, RecordedClient

ACCOUNTS = [f"acct{number}" for number in range(8)]
OPENING = 1000

CLIENTS = 2
TASKS = 4  # of each client
WATCHERS = 100  # the number of the first, in the history
CALL_S_MAX = 5.0
WATCH_S_MAX = 1.0
WATCH_EVERY_S = 0.05  # a pause between reads, so that watching takes no core of its own
PAUSE_S_MAX = 0.01  # between the calls of a task
BATCH_MAX = 20

HEALTHY_CALLS = 250


class Load:
    """Start it with `under_load`; the public methods are for the test's thread."""

    def __init__(self, endpoints, cluster, *, seed):
        self.history = History()
        self.answered = 0  # requests that moved money, or were refused by the ledger
        self._endpoints = endpoints
        self._cluster = cluster
        self._seed = seed
        self._stopping = False
        self._failure = None
        self._thread = threading.Thread(target=self._run, name="load")

    def wait_answered(self, more):
        """Wait until so many further requests are answered: progress, not time."""
        wanted = self.answered + more

        def enough():
            assert self._failure is None, self._failure
            return self.answered >= wanted

        wait_until(f"{more} more transfers are acknowledged", enough)

    def wait_healthy(self):
        """Say that nothing is broken now: a good number of requests are answered."""
        self.wait_answered(HEALTHY_CALLS)

    def start(self):
        self._thread.start()

    def stop(self):
        """End once the outcome of every transfer is known.

        Raises:
          BaseExceptionGroup: what ended the clients before that.
        """
        self._stopping = True
        self._thread.join()
        if self._failure is not None:
            raise self._failure

    def _run(self):
        try:
            trio.run(self._call)
        except BaseException as error:
            self._failure = error

    def _client(self, number, endpoints, timeout_s):
        bank = BankClient(endpoints, cluster=self._cluster, timeout_s=timeout_s)
        return RecordedClient(number, bank, self.history)

    async def _call(self):
        async with self._client(0, self._endpoints, GIVE_UP_S) as client:
            for account in ACCOUNTS:
                assert isinstance(await client.open(account, OPENING), Opened)
        async with trio.open_nursery() as nursery:
            for number in range(CLIENTS):
                nursery.start_soon(self._move_money, number)
            for number, endpoint in enumerate(self._endpoints, WATCHERS):
                nursery.start_soon(self._watch, endpoint, number)

    async def _watch(self, endpoint, number):
        """Read from this node alone, with a new client after each failure, because that one would ask another node."""
        rng = random.Random(f"{self._seed}-{number}")
        while not self._stopping:
            async with self._client(number, endpoint, WATCH_S_MAX) as client:
                answers = True
                while answers and not self._stopping:
                    answers = isinstance(await client.balance(rng.choice(ACCOUNTS)), BalanceFound)
                    await trio.sleep(WATCH_EVERY_S)

    async def _move_money(self, number):
        async with self._client(number, self._endpoints, CALL_S_MAX) as client, trio.open_nursery() as nursery:
            for task in range(TASKS):
                nursery.start_soon(self._move_and_look, client, f"{self._seed}-{number}-{task}")

    async def _move_and_look(self, client, name):
        """A request that moves money is sent under the same ids until its outcome is known,
        with reads between the tries.
        """
        rng = random.Random(name)
        made, rows = 0, {}
        while rows or not self._stopping:
            draw = rng.random()
            if draw < 0.15:
                await client.balance(rng.choice(ACCOUNTS))
            elif draw < 0.2 and made:
                await client.outcome(f"{name}-{rng.randrange(made)}")
            else:
                if not rows:
                    count = rng.randint(2, BATCH_MAX) if draw > 0.9 else 1
                    rows = {f"{name}-{made + row}": draw_transfer(rng) for row in range(count)}
                    made += count
                is_last = self._stopping
                timeout_s = GIVE_UP_S if is_last else CALL_S_MAX
                if isinstance(await client.move_many([*rows.values()], tx_ids=[*rows], timeout_s=timeout_s), Moved):
                    self.answered += 1
                    rows = {}
                assert not (rows and is_last), f"the healthy cluster does not say what became of {[*rows]}"
            await trio.sleep(rng.uniform(0.0, PAUSE_S_MAX))


def draw_transfer(rng):
    """Amounts are so large that accounts run dry: overdrafts must be refused on both sides of a failover."""
    source, target = rng.sample(ACCOUNTS, 2)
    return source, target, rng.randint(1, OPENING // 2)


@contextmanager
def under_load(cluster, *, seed):
    """Clients move money for the length of the block; at its end all of them have stopped."""
    load = Load(cluster.endpoints, cluster.name, seed=seed)
    load.start()
    try:
        yield load
    finally:
        load.stop()

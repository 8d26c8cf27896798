"""Clients that move money all the time, in a thread of their own, while a test breaks things.

Most calls are single transfers, some are batches, some read a balance or ask for the outcome of an earlier transfer.
A few more tasks trade between accounts of their own: checkouts, short holds, freezes, floors and velocity limits.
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
from bankd.simulator.history.records import BalanceFound, Moved, Opened, Transact, Transacted
from bankd.simulator.reference.values import Leg
from bankd.types import AccountState, LegKind
from bankd.values.velocity_limits import Limit
from tests.recorded_client import History, RecordedClient
from tests.waiting import GIVE_UP_S, wait_until

ACCOUNTS = [f"acct{number}" for number in range(8)]
# They share nothing with ACCOUNTS, so that the checkers still judge those with their shortcuts for plain transfers.
TRADERS = [f"trader{number}" for number in range(4)]
OPENING = 1000

CLIENTS = 2
TASKS = 4  # of each client
TRADING_TASKS = 2  # the same
WATCHERS = 100  # the number of the first, in the history
CALL_S_MAX = 5.0
WATCH_S_MAX = 1.0
WATCH_EVERY_S = 0.05  # a pause between reads, so that watching takes no core of its own
PAUSE_S_MAX = 0.01  # between the calls of a task
BATCH_MAX = 20

HEALTHY_CALLS = 250


class Load:
    """Start it with `under_load`; the public methods are for the test's thread."""

    def __init__(self, endpoints, cluster, *, seed, has_traders):
        self.history = History()
        self.accounts = ACCOUNTS + TRADERS * has_traders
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
            for account in self.accounts:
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
                    answers = isinstance(await client.balance(rng.choice(self.accounts)), BalanceFound)
                    await trio.sleep(WATCH_EVERY_S)

    async def _move_money(self, number):
        async with self._client(number, self._endpoints, CALL_S_MAX) as client, trio.open_nursery() as nursery:
            for task in range(TASKS):
                nursery.start_soon(self._move_and_look, client, f"{self._seed}-{number}-{task}")
            for task in range(TRADING_TASKS if self.accounts != ACCOUNTS else 0):
                nursery.start_soon(self._trade, client, f"{self._seed}-{number}-trade{task}")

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

    async def _trade(self, client, name):
        """As above, each write is sent until its outcome is known."""
        rng, made, hold = random.Random(name), 0, None
        while not self._stopping:
            made += 1
            transaction, is_plain, answer = Transact(f"{name}-{made}", draw_legs(rng, hold)), rng.random() < 0.2, None
            first = transaction.legs[0]
            if first.kind is LegKind.HOLD:
                hold = transaction
            while not isinstance(answer, Moved | Transacted):
                is_last = self._stopping
                timeout_s = GIVE_UP_S if is_last else CALL_S_MAX
                if is_plain and first.kind is LegKind.TRANSFER:
                    row = first.source, first.target, first.amount
                    answer = await client.move(*row, tx_id=transaction.tx_id, timeout_s=timeout_s)
                else:
                    answer = await client.submit(transaction, timeout_s=timeout_s)
                assert not is_last or isinstance(answer, Moved | Transacted), f"{transaction} has no outcome"
                await trio.sleep(rng.uniform(0.0, 2 * PAUSE_S_MAX))
            if rng.random() < 0.3:
                await client.balance(rng.choice(TRADERS))


def draw_legs(rng, hold):
    """`hold`: the last transaction of this task that was to place one. Many are due within a failover."""
    buyer, seller, fees = rng.sample(TRADERS, 3)
    draw = rng.random()
    if draw < 0.15:
        states = [AccountState.OPEN] * 6 + [AccountState.FROZEN, AccountState.NO_DEBITS]
        return (Leg(LegKind.UPDATE, buyer, state=rng.choice(states)),)
    if draw < 0.25:
        return (Leg(LegKind.UPDATE, buyer, floor=rng.randint(-OPENING, OPENING // 2)),)
    if draw < 0.3:
        limits = [Limit("out", "day", rng.randint(0, 50 * OPENING), rng.randint(0, 100))] * rng.randrange(2)
        return (Leg(LegKind.UPDATE, buyer, velocity=limits),)
    if draw < 0.5:
        return (Leg(LegKind.HOLD, buyer, seller, rng.randint(1, OPENING // 4), expires_in_ms=rng.randint(1, 1000)),)
    if draw < 0.7 and hold is not None:
        [placed], amount = hold.legs, rng.choice([0, rng.randint(1, OPENING // 10)])
        named = {
            "source": placed.source,
            "target": placed.target,
            "amount": amount,
            "hold": hold.tx_id,
            "rest": not amount,
        }
        if draw < 0.55:
            return (Leg(LegKind.RELEASE, **named),)
        capture = Leg(LegKind.CAPTURE, **named, keep_open=bool(amount) and draw < 0.62)
        return capture, Leg(LegKind.TRANSFER, placed.target, fees if fees != placed.target else buyer, 1)
    price = Leg(LegKind.TRANSFER, buyer, seller, rng.randint(1, OPENING // 2), up_to=draw > 0.9)
    return price, Leg(LegKind.TRANSFER, buyer, fees, rng.randint(1, OPENING // 4))


def draw_transfer(rng):
    """Amounts are so large that accounts run dry: overdrafts must be refused on both sides of a failover."""
    source, target = rng.sample(ACCOUNTS, 2)
    return source, target, rng.randint(1, OPENING // 2)


@contextmanager
def under_load(cluster, *, seed, has_traders):
    """Clients move money for the length of the block; at its end all of them have stopped.

    Traders need cluster version 8.
    """
    load = Load(cluster.endpoints, cluster.name, seed=seed, has_traders=has_traders)
    load.start()
    try:
        yield load
    finally:
        load.stop()

"""What the clients of a drawn run do all the time: move money between a few accounts, and look."""

from functools import partial
from math import inf

import trio

from bankd.simulator.history.records import Opened
from bankd.types import LINEARIZABLE, AtLeast, Bounded, Stale

ACCOUNTS = tuple(f"a{number}" for number in range(6))
UNKNOWN_ACCOUNTS = ("nobody", "nowhere")
OPENING = 100
ROWS_MAX = 12
PAUSE_MS_MAX = 150
AT_ONCE_PPM = 150_000
AT_ONCE_MAX = 6
TIMEOUTS_S = (0.3, 1.0, 4.0)
UNEQUAL_TIMEOUTS_S = (0.02, 0.1, 4.0)  # The short ones end while a refused request waits for its next try.
CANCELLED_PPM = 100_000
CANCELLED_AFTER_S = (0.002, 0.2, 1.0)
REPEATED_PPM = 200_000
TRIES_MAX = 5
IDS_KEPT = 8


class Workload:
    """One client's calls, one after the other and some concurrent, all drawn from one stream.

    `ids` are shared by the clients of a world.
    """

    def __init__(self, client, stream, ids):
        self._client = client
        self._stream = stream
        self._ids = ids

    async def run(self):
        """Call until cancelled."""
        while True:
            await self._pause()
            if self._stream.chance(AT_ONCE_PPM):
                await self._call_at_once()
            else:
                await self._call()

    async def open_accounts(self):
        """Until each account is there."""
        for account in ACCOUNTS:
            while not isinstance(await self._client.open(account, OPENING), Opened):
                await self._pause()

    async def run_beside(self, others):
        """Until cancelled, make one transfer in the same moment as each of the others. A leader bundles such calls."""
        while True:
            await self._pause()
            timeouts_s = [self._stream.pick(TIMEOUTS_S)]
            async with trio.open_nursery() as nursery:
                for workload in (self, *others):
                    nursery.start_soon(workload._move_or_repeat, timeouts_s)

    async def _move_or_repeat(self, timeouts_s):
        await (self._repeat(timeouts_s[0]) if self._stream.chance(REPEATED_PPM) else self._move(timeouts_s))

    async def _call(self):
        calls = (self._move, self._move, self._move, self._move_many, self._look, self._look, self._ask, self._repeat)
        with trio.move_on_after(self._stream.pick(CANCELLED_AFTER_S) if self._stream.chance(CANCELLED_PPM) else inf):
            await self._stream.pick(calls)()

    async def _call_at_once(self):
        """Several, which share the client's connection and its batches.

        Often all are single transfers. They then share one request, and some time out before the others.
        """
        call = self._stream.pick((self._call, partial(self._move, UNEQUAL_TIMEOUTS_S)))
        async with trio.open_nursery() as nursery:
            for _ in range(self._stream.between(2, AT_ONCE_MAX)):
                nursery.start_soon(call)

    async def _move(self, timeouts_s=TIMEOUTS_S):
        tx_id, row = self._client.bank.make_tx_id(), self._row()
        self._ids.append((tx_id, row))
        del self._ids[:-IDS_KEPT]
        for _ in range(TRIES_MAX):
            if await self._client.move(*row, tx_id=tx_id, timeout_s=self._stream.pick(timeouts_s)) is not None:
                return

    async def _repeat(self, timeout_s=None):
        """An id of before, on purpose: sometimes with another amount."""
        if self._ids:
            tx_id, (source, target, amount) = self._stream.pick(self._ids)
            await self._client.move(source, target, amount + self._stream.below(2), tx_id=tx_id, timeout_s=timeout_s)

    async def _move_many(self):
        rows = [self._row() for _ in range(self._stream.between(2, ROWS_MAX))]
        await self._client.move_many(rows, timeout_s=self._timeout_s())

    async def _look(self):
        account = self._stream.pick((*ACCOUNTS, *UNKNOWN_ACCOUNTS))
        await self._client.balance(account, self._mode(), timeout_s=self._timeout_s())

    async def _ask(self):
        if self._ids:
            tx_id, _ = self._stream.pick(self._ids)
            await self._client.outcome(tx_id, self._mode(), timeout_s=self._timeout_s())

    async def _pause(self):
        await trio.sleep(self._stream.between(1, PAUSE_MS_MAX) / 1000)

    def _row(self):
        source = self._stream.pick(ACCOUNTS if self._stream.chance(950_000) else UNKNOWN_ACCOUNTS)
        target = self._stream.pick([account for account in ACCOUNTS if account != source])
        return source, target, self._stream.between(1, OPENING)

    def _mode(self):
        weaker = (Stale(), Bounded(500), AtLeast(self._client.seen_index))
        return LINEARIZABLE if self._stream.chance(600_000) else self._stream.pick(weaker)

    def _timeout_s(self):
        return self._stream.pick(TIMEOUTS_S)

"""Users who keep paying, reading and watching, and who note when they last succeeded."""

from base64 import b64encode
from contextlib import aclosing, suppress
from itertools import count
from random import Random

import trio

from bankd.client import TransferRequest
from bankd.errors import BankError
from tests.faults.in_process.harness.client import keep_open

TIMEOUT_S = 10.0
PAUSE_S = 0.5
MEMO_BYTES = 250
ROW_BYTES = MEMO_BYTES + 20  # in the log, with its id, accounts and amount
ROWS_PER_BATCH = 1000


class Users:
    """`succeeded_at` has the time of each user's last success.

    Each payment moves 1 to the account b. The first of a batch comes from c, which the watches follow, the rest from a.
    """

    def __init__(self, world, nursery):
        self.succeeded_at = {}
        self.paid = self.sent = 0  # acknowledged payments, and all payments
        self.latencies_s = []
        self._world, self._nursery = world, nursery
        self._ids, self._random = count(), Random(world.settings.seed)

    async def open_accounts(self, bank):
        for account, balance in {"a": 10**9, "b": 0, "c": 10**9}.items():
            await bank.create_account(account, initial_balance=balance)

    async def pay(self, bank, rows=1):
        """Send one batch, with memos that hardly compress. Return whether it was acknowledged."""
        memos = [b64encode(self._random.randbytes(MEMO_BYTES))[:MEMO_BYTES].decode() for _ in range(rows)]
        requests = [TransferRequest("a", "b", 1, tx_id=f"p{next(self._ids)}", memo=memo) for memo in memos]
        requests[0] = TransferRequest("c", "b", 1, tx_id=requests[0].tx_id)
        self.sent += rows
        paid = sum(row.ok for row in await bank.transfer_many(requests, batch_size=rows, timeout_s=TIMEOUT_S))
        self.paid += paid
        return paid == rows

    async def bulk_job(self, bank, size_bytes):
        for _ in range(size_bytes // (ROWS_PER_BATCH * ROW_BYTES)):
            assert await self.pay(bank, ROWS_PER_BATCH)

    def start_payer(self, name, bank, rows=1):
        async def keep_paying():
            while True:
                began_s = trio.current_time()
                if await self.pay(bank, rows):
                    self._note(name)
                self.latencies_s.append(trio.current_time() - began_s)
                await trio.sleep(PAUSE_S * self._random.uniform(0.5, 1.5))

        self._start(name, keep_paying)

    async def start_readers(self, node_id):
        """Start a reader and a watch on this node. Clients connect to the leader, so the node leads for a moment."""
        bank = await self.new_bank()
        await bank.cluster.transfer_leader(node_id)
        await trio.sleep(PAUSE_S)
        bank = await self.new_bank()
        self._start(f"the reader of {node_id}", self._keep_reading, f"the reader of {node_id}", bank)
        self._start(f"the watch of {node_id}", self._keep_watching, f"the watch of {node_id}", bank)
        await trio.sleep(PAUSE_S)

    async def new_bank(self):
        bank = self._world.make_client().bank
        await self._nursery.start(keep_open, bank)
        return bank

    async def _keep_reading(self, name, bank):
        while True:
            paid_before = self.paid
            with suppress(BankError):
                balance = (await bank.get_balance("b", timeout_s=TIMEOUT_S)).balance
                assert paid_before <= balance <= self.sent, f"R1: {name} got {balance} after {paid_before} payments"
                self._note(name)
            await trio.sleep(4 * PAUSE_S)

    async def _keep_watching(self, name, bank):
        async with aclosing(bank.watch("c")) as changes:
            async for _ in changes:
                self._note(name)

    def _start(self, name, function, *arguments):
        self._note(name)
        self._nursery.start_soon(function, *arguments)

    def _note(self, name):
        self.succeeded_at[name] = trio.current_time()

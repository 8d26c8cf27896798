"""Payments flow between two real clusters while workers, Temporal and leaders are killed, and a cluster is cut off.

Each fault gets a wave of new payments. The workers are paused when one of these is between its hold and its credit, and
continue after the fault. So it hits a payment under way however slow the machine is, which the ledgers' times confirm.
"""

import asyncio
import os
import random
import signal
import subprocess
import sys
import time
from collections import Counter
from contextlib import ExitStack

import pytest
from temporalio.client import Client

from bankd.client import BankClient
from bankd.errors import BankError, TransferRefused
from bankd.server.auth.callers import hash_token, make_token
from bankd.temporal import Clusters, Payment, Payments, reconcile
from examples.several_clusters import NAMES, PREFIXES, servers
from tests import ROOT
from tests.faults.processes.harness.clusters import SETTINGS
from tests.temporal.processes import GIVE_UP_S, failed_steps, needs_temporal, wait_for

pytestmark = [pytest.mark.faults, pytest.mark.processes]

SEED = 39
WAVE = 12
OPENING = 10**6
ACCOUNTS = [f"{name}:{number}" for name in NAMES for number in range(3)]
TOKEN = make_token(bytes(32))
# The rights that docs/recipes/several-clusters.md names.
CALLERS = f"""
[worker]
role = "manager"
prefixes = ["eu:", "us:", "settlement:"]
read_prefixes = ["eu:", "us:", "settlement:"]
id_prefixes = ["pay-"]
token = "{hash_token(TOKEN)}"
"""


class Episode:
    def __init__(self, stack, server, local, temporal, clusters, grouped):
        self.stack, self.server, self.local, self.temporal, self.clusters = stack, server, local, temporal, clusters
        self.payments = Payments(temporal, clusters, grouped=grouped)
        self.draw = random.Random(SEED)
        self.workers = []
        self.sent = {}  # the task of each payment
        self.hit = []  # for each fault, a payment that was under way and the time

    def start_workers(self):
        endpoints = [",".join(cluster.endpoints) for cluster in self.local.values()]
        command = [sys.executable, "-m", "tests.temporal.worker", self.server.address, TOKEN, *endpoints]
        self.workers = [subprocess.Popen(command, stdin=subprocess.PIPE, cwd=ROOT) for _ in "12"]
        for worker in self.workers:
            self.stack.enter_context(worker)
            self.stack.callback(worker.kill)

    def send_wave(self):
        wave = []
        for _ in range(WAVE):
            source, target = self.draw.sample(ACCOUNTS, 2)
            target = target if self.draw.random() < 0.8 else f"{target}-typo"
            amount = self.draw.randint(1, 100) if self.draw.random() < 0.9 else 10 * OPENING
            wave.append(Payment(f"pay-{len(self.sent)}", source, target, amount, "EUR", source[:2], target[:2]))
            self.sent[wave[-1]] = asyncio.create_task(self.pay(wave[-1]))
        return wave

    async def pay(self, one):
        """Send a payment until it has an outcome, as an application does, and return whether it was paid."""
        while True:
            try:
                await self.payments.pay(
                    one.source, one.target, one.amount, tx_id=one.tx_id, currency="EUR", timeout_s=60
                )
                return True
            except TransferRefused:
                return False
            except BankError as error:
                if not error.retryable:
                    raise

    async def under_way(self):
        report = await reconcile(self.clusters)
        assert report.ok, report
        return report.under_way

    async def inject(self, fault, target_cluster):
        """Call `fault` while a new payment to this cluster waits for its credit."""
        wave = []

        async def catch():
            if all(self.sent[payment].done() for payment in wave):
                wave[:] = self.send_wave()
            await self.under_way()  # while payments flow
            self.pause_workers()
            for one in await self.under_way():
                if one.payment in wave and (one.step, one.payment.target_cluster) == ("credit", target_cluster):
                    return one.payment
            self.continue_workers()

        payment = await wait_for(catch, pause_s=0)  # The steps of a group follow each other within milliseconds.
        fault()
        self.hit.append((payment, time.time_ns()))
        self.continue_workers()
        print(f"{time.strftime('%X')} fault {len(self.hit)} hit {payment.tx_id}, of {len(self.sent)} payments so far")

    def pause_workers(self):
        for worker in self.workers:
            worker.send_signal(signal.SIGSTOP)
            os.waitid(os.P_PID, worker.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def continue_workers(self):
        for worker in self.workers:
            worker.send_signal(signal.SIGCONT)

    async def kill_leader(self, name):
        cluster = self.local[name]
        await self.inject(lambda: cluster.nodes[cluster.wait_leader()].kill(), name)
        [killed] = [node for node in cluster.nodes.values() if not node.running]
        killed.start()

    async def cut_off(self, name, other):
        """Stop all nodes of a cluster. Requests wait in their sockets, and arrive after the callers have given up."""
        nodes = self.local[name].nodes.values()
        await self.inject(lambda: [node.send(signal.SIGSTOP) for node in nodes], name)
        late = Payment("pay-cut-off", f"{other}:0", f"{name}:0", 1, "EUR", other, name)
        within = Payment("pay-within", f"{other}:0", f"{other}:1", 1, "EUR", other, other)
        handle = await self.payments._start(late)
        self.sent |= {payment: asyncio.create_task(self.pay(payment)) for payment in (late, within)}
        assert await self.sent[within]
        await wait_for(lambda: failed_steps(handle))
        for node in nodes:
            node.send(signal.SIGCONT)

    async def run(self):
        self.start_workers()
        await self.kill_leader("eu")
        await self.kill_leader("us")
        await self.cut_off("us", "eu")
        await self.inject(lambda: [(worker.kill(), worker.wait()) for worker in self.workers], "eu")
        self.start_workers()
        await self.inject(self.server.kill, "us")
        await asyncio.to_thread(self.server.start)
        async with asyncio.timeout(GIVE_UP_S):
            outcomes = dict(zip(self.sent, await asyncio.gather(*self.sent.values()), strict=True))
            again = list(outcomes)[::8]
            assert await asyncio.gather(*map(self.pay, again)) == [outcomes[payment] for payment in again]
        return outcomes


async def check(episode, outcomes):
    """Compare all rows that moved money, and all balances, with what the callers were told."""
    banks, expected_rows, balances = episode.clusters.banks, Counter(), Counter(dict.fromkeys(ACCOUNTS, OPENING))
    assert outcomes == {one: one.target in ACCOUNTS and one.amount < OPENING for one in outcomes}
    for one in (payment for payment, is_paid in outcomes.items() if is_paid):
        moves = [(one.source, one.target)]
        if one.source_cluster != one.target_cluster:
            ours, theirs = (f"settlement:{name}:EUR" for name in (one.target_cluster, one.source_cluster))
            moves = [(one.source, ours), (theirs, one.target)]
        for source, target in moves:
            expected_rows[one.tx_id, source, target, one.amount] += 1
            balances.update({source: -one.amount, target: one.amount})
    rows = [row for bank in banks.values() async for row in bank.iter_transfers() if row.ok]
    assert Counter((row.tx_id.partition("#")[0], row.source, row.target, row.amount) for row in rows) == expected_rows
    assert {row.caller for row in rows if "#" in row.tx_id} == {"worker"}
    accounts = [account for bank in banks.values() async for account in bank.iter_accounts()]
    assert {one.account: (one.balance, one.held) for one in accounts} == {n: (b, 0) for n, b in balances.items()}
    assert sum(balances[account] for account in ACCOUNTS) == OPENING * len(ACCOUNTS)
    assert await episode.under_way() == ()

    assert len(episode.hit) == 5
    for payment, fault_ns in episode.hit:
        placed, ended = (await banks[payment.source_cluster].get_hold(payment.tx_id)).rows
        assert placed.time_ns < fault_ns < ended.time_ns


@pytest.mark.nightly
@pytest.mark.parametrize("grouped", [False, True])
def test_every_payment_ends_once_and_all_money_is_accounted_for(tmp_path, grouped):
    async def run():
        eu, us = (BankClient(cluster.endpoints, timeout_s=GIVE_UP_S) for cluster in local.values())
        async with eu, us:
            clusters = Clusters({"eu": eu, "us": us}, PREFIXES)
            for bank in (eu, us):
                await bank.add_currency("EUR", exponent=2, default=True)
            for account in ACCOUNTS:
                await clusters.banks[account[:2]].create_account(account, initial_balance=OPENING)
            await clusters.open_settlement_accounts("EUR")
            episode = Episode(stack, server, local, await Client.connect(server.address), clusters, grouped)
            await check(episode, await episode.run())

    needs_temporal()
    (tmp_path / "tokens.toml").write_text(CALLERS)
    settings = SETTINGS | {"auth": f'tokens = "{tmp_path / "tokens.toml"}"\nrequired = false'}
    with servers(tmp_path, settings=settings) as (server, local), ExitStack() as stack:
        asyncio.run(run())

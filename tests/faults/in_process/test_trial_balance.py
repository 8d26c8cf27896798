"""Nodes read the balances of a past time from their history files."""

import pytest
import trio

from tests.faults.in_process.harness.client import open_two
from tests.faults.in_process.steps import FILE_ROWS, pay, wait_spilled

pytestmark = pytest.mark.world(snapshot_every=6, history_file_rows=FILE_ROWS)


@pytest.mark.faults
async def test_trial_balances_of_several_times_in_files_are_made_beside_payments(cluster, client):
    await open_two(client)
    await pay(client, 26)
    await wait_spilled(cluster, 24)
    bank, found = client.bank, {}

    async def ask(number):
        time_ns = (await bank.get_transfer_status(f"t{number}")).time_ns
        listed, [summed] = await bank.trial_balance(at=time_ns), (await bank.sum_balances(prefix="b", at=time_ns)).sums
        found[number] = (listed.accounts[2].balance, summed.balance, listed.is_balanced)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(pay, client, 10, 26)
        for number in range(0, 26, 2):
            nursery.start_soon(ask, number)
    assert found == {number: (number, number, True) for number in range(0, 26, 2)}


@pytest.mark.faults
async def test_more_turnovers_than_a_node_keeps_are_made_from_files_beside_payments(cluster, client):
    await open_two(client)
    await pay(client, 26)
    await wait_spilled(cluster, 24)
    bank, found = client.bank, {}

    async def ask(number):
        since, until = [(await bank.get_transfer_status(f"t{one}")).time_ns for one in (number, 25)]
        [line] = (await bank.turnover(since=since, until=until, by="time", prefix="b")).accounts
        found[number] = (line.opening_balance, line.credits)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(pay, client, 10, 26)
        for number in range(25):
            nursery.start_soon(ask, number)
    assert found == {number: (number, 25 - number) for number in range(25)}

"""`raft.preferred_leaders` brings the leadership back, and a listed node in trouble causes few handovers."""

import re
from functools import partial

import attrs
import pytest
import trio

from bankd.client.core import calls
from bankd.errors import BankError
from bankd.simulator.history.records import Moved
from bankd.storage.replica.history_jobs import HistoryJobs
from bankd.types import AtLeast
from tests.faults.in_process.harness.client import open_two
from tests.faults.in_process.steps import FILE_ROWS, pay, wait_spilled

pytestmark = pytest.mark.faults


async def prefer(cluster, client, **lists):
    """Restart the nodes with these lists, by default with n1 alone. Return the term in which n3 then leads."""
    for node_id, host in cluster.hosts.items():
        await host.shut_down()
        raft = attrs.evolve(host.config.raft, preferred_leaders=lists.get(node_id, ("n1",)))
        host.config = attrs.evolve(host.config, raft=raft)
    await cluster.start()
    await cluster.wait_leader()
    await open_two(client)
    return (await client.bank.cluster.transfer_leader("n3")).term


async def term_after_paying(cluster, client, seconds):
    until_s = trio.current_time() + seconds
    while trio.current_time() < until_s:
        assert isinstance(await client.move("a", "b", 1, timeout_s=10), Moved)
        await trio.sleep(1)
    return max(node.replica.raft.term for node in cluster.running())


async def test_lead_returns_after_a_transfer_to_an_unlisted_node_and_stays(cluster, client):
    term = await prefer(cluster, client, **dict.fromkeys(cluster.node_ids, ("n1", "n2")))
    assert await term_after_paying(cluster, client, 4) == term
    assert (await term_after_paying(cluster, client, 12), cluster.leaders()) == (term + 1, ["n1"])


async def test_listed_leader_that_shuts_down_hands_over_to_the_other_listed_node(cluster, client):
    term = await prefer(cluster, client, **dict.fromkeys(cluster.node_ids, ("n2", "n3")))
    await trio.sleep(1)
    await cluster.hosts["n3"].shut_down()
    assert (await term_after_paying(cluster, client, 1), cluster.leaders()) == (term + 1, ["n2"])


@pytest.mark.parametrize("trouble", ["down", "slow", "slow and idle", "full", "full and idle"])
async def test_listed_node_gets_the_lead_only_after_its_trouble(cluster, client, faults, trouble):
    term = await prefer(cluster, client)
    if trouble == "down":
        await faults.kill("n1")
    elif "slow" in trouble:
        faults.slow_syncs("n1", by_s=0.6)
        await client.move("a", "b", 1)
    else:
        cluster.hosts["n1"].free_bytes = 1000
    await trio.sleep(10 if "idle" in trouble else 0)
    assert await term_after_paying(cluster, client, 10) == term
    await faults.end_all()
    assert (await term_after_paying(cluster, client, 12), cluster.leaders()) == (term + 1, ["n1"])


@pytest.mark.nightly
async def test_listed_node_that_crashes_whenever_it_leads_is_tried_ever_more_rarely(cluster, client, faults):
    await prefer(cluster, client)
    crashes = 0
    for _ in range(120):
        await term_after_paying(cluster, client, 1)
        if cluster.leaders() == ["n1"]:
            crashes += 1
            await faults.kill("n1")
            await cluster.wait_leader()
            await cluster.start("n1")
    assert 3 <= crashes <= 8  # Each of the two other nodes waits 5, 10, 20 and 40 s.


async def test_listed_node_gets_no_lead_while_it_drains_for_an_upgrade(cluster, client):
    term, host = await prefer(cluster, client), cluster.hosts["n1"]
    async with client.bank._driver.pinned_to("n1:1") as driver, trio.open_nursery() as nursery:

        async def delay_the_shutdown():
            with pytest.raises(BankError):
                await driver.run(calls.get_balance("a", AtLeast(10**6)), 30)

        nursery.start_soon(delay_the_shutdown)
        await trio.sleep(2)
        await host.shut_down()
    assert await term_after_paying(cluster, client, 1) == term
    await cluster.start("n1")
    assert (await term_after_paying(cluster, client, 8), cluster.leaders()) == (term + 1, ["n1"])


async def test_listed_leader_can_be_removed_and_each_node_then_warns_once(cluster, client, caplog):
    await prefer(cluster, client)
    await cluster.wait_until(lambda: cluster.leaders() == ["n1"])
    assert "preferred_leader_unknown" not in caplog.text
    cluster.let_go("n1")
    await client.bank.cluster.remove_node("n1")
    assert await term_after_paying(cluster, client, 3) == await term_after_paying(cluster, client, 12)
    assert [caplog.text.count(f"preferred_leader_unknown node={name} name=n1") for name in ("n2", "n3")] == [1, 1]


@pytest.mark.nightly
async def test_lists_that_contradict_each_other_pass_the_lead_ever_more_rarely(cluster, client, caplog):
    caplog.set_level("INFO", "bankd.node.preferred_leaders")
    term = await prefer(cluster, client, n1=("n3",))
    assert await term_after_paying(cluster, client, 125) == term + 7  # after 5, 5, 10, 10, 20, 20 and 40 s
    assert re.findall(r"preferred_leader_backoff node=n3 wait_s=(\d+)", caplog.text) == ["10", "20", "40"]


@pytest.mark.faults
@pytest.mark.world(snapshot_every=6, history_file_rows=FILE_ROWS)
async def test_preferred_node_whose_read_hangs_does_not_get_the_leadership_back(cluster, client, monkeypatch):
    await prefer(cluster, client)
    await pay(client, 40)
    await wait_spilled(cluster, 4 * FILE_ROWS)
    await cluster.wait_until(lambda: cluster.node("n1").replica.leads)
    node, hung, read_later = cluster.node("n1"), [], HistoryJobs.read_later
    jobs = node.snapshot_manager.history
    with monkeypatch.context() as patch:
        patch.setattr(
            HistoryJobs,
            "read_later",
            lambda own, read: (hung.append if own is jobs else partial(read_later, own))(read),
        )
        assert (await client.bank.try_transfer("a", "b", 1, tx_id="t0", timeout_s=20)).ok
        term = node.replica.raft.term
        await trio.sleep(60)
        assert (node.replica.raft.term, node.replica.leads) == (term, False)
    for wanted in hung:
        jobs.read_later(wanted)
    await cluster.wait_until(lambda: node.replica.leads)

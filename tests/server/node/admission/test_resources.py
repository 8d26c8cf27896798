"""A node that runs out of disk space or memory warns, then takes no writes, and keeps what the cluster needs to
go on.
"""

import pytest
import trio

from bankd.core.ledger.spilled import HistoryFile
from bankd.server.node.admission.resources import HYSTERESIS, Resource, Resources, clients_shortage
from bankd.server.node.monitor.health import Health
from bankd.server.node.replica_driver.view import node_status
from bankd.server.node.tasks.resource_watch import CHECK_INTERVAL_S, TRANSFER_INTERVAL_S
from bankd.server.process.memory import Memory
from bankd.storage.replica.manager import Fit, StateSize
from bankd.types import LINEARIZABLE, Stale
from bankd.wire import client_codec as codec
from bankd.wire.methods import Method
from bankd.wire.refusal_codec import decode_refusal
from tests.server.node.admission.protected import reason
from tests.server.node.replica_driver.helpers import create
from tests.server.node.scenarios import in_world

RESOURCES = pytest.mark.parametrize(("resource", "why"), [("disk", "DISK_FULL"), ("memory", "OUT_OF_MEMORY")])


def leave(host, resource, share):
    """Leave a node so many times what it needs to take writes."""
    if resource == "disk":
        host.free_bytes = int(share * host.config.storage.min_free_bytes)
    else:
        host.memory = Memory(used_bytes=2**30, left_bytes=int(share * 2**29))


def test_history_file_that_is_due_and_does_not_fit_makes_a_node_short():  # K13
    resources = Resources(1000)
    assert not resources.update_disk(5000, history_bytes=500)
    assert resources.update_disk(5000, history_bytes=4600)
    assert resources.short_of == "disk"
    assert "less than what its next history file needs" in resources.disk.text
    assert resources.update_disk(5000)
    assert resources.short_of == ""


def test_shortage_is_announced_and_does_not_end_before_there_is_some_more():
    resource = Resource("disk", "left on its disk", "storage.min_free", "half of it", low=2, used_up=0.5)
    steps = [(200, ""), (150, "low"), (99, "short"), (49, "used up"), (51, "used up"), (60, "short"), (101, "short")]
    before = ""
    for left, expected in [*steps, (100 * HYSTERESIS, "low"), (200, "low"), (300, "")]:
        assert resource.update(left, 100) is (expected != before)
        levels = {"low": resource.is_low, "short": resource.is_short, "used up": resource.is_used_up}
        before = [name for name, passed in {"": True, **levels}.items() if passed][-1]
        assert before == expected, left


@pytest.mark.parametrize(
    ("left", "takes_writes", "catches_up"), [(26, True, True), (24, False, True), (21, False, True), (19, False, False)]
)
def test_node_keeps_a_part_of_its_reserve_from_a_new_leader_too(left, takes_writes, catches_up):
    disk, memory = Resources(100), Resources(0)
    disk.update_disk(left)
    memory.update_memory(Memory(used_bytes=(100 - left) * 10**6, left_bytes=left * 10**6))
    for resources in (disk, memory):
        assert (resources.takes_writes, resources.catches_up) == (takes_writes, catches_up)


def test_clients_are_announced_when_few_places_are_left():
    assert clients_shortage(0, 1) is None
    assert clients_shortage(896, 1024) is None
    assert clients_shortage(897, 1024).text.startswith("has 897 clients, and takes at most 1024")


@pytest.mark.parametrize(
    ("used_mb", "left_mb", "size", "fit"),
    [
        (100, 900, StateSize(10**6, 25 * 10**6, 50 * 10**6), Fit.BESIDE),
        (500, 500, StateSize(10**6, 25 * 10**6, 50 * 10**6), Fit.BESIDE),
        (600, 400, StateSize(10**6, 25 * 10**6, 50 * 10**6), Fit.INSTEAD),
        (100, 900, StateSize(3 * 10**6, 75 * 10**6, 150 * 10**6), Fit.NOWHERE),
        # The same number of rows, with short texts, with long texts, and with long random texts.
        (150, 250, StateSize(250_000, 6 * 10**6, 12 * 10**6), Fit.BESIDE),
        (150, 250, StateSize(250_000, 40 * 10**6, 260 * 10**6), Fit.INSTEAD),
        (150, 250, StateSize(250_000, 210 * 10**6, 260 * 10**6), Fit.NOWHERE),
    ],
)
def test_state_of_the_leader_is_taken_where_there_is_memory_for_it(used_mb, left_mb, size, fit):
    resources = Resources(0)
    assert resources.fit(size) is Fit.BESIDE, "the system does not say how much there is"
    resources.update_memory(Memory(used_mb * 10**6, left_mb * 10**6))
    assert resources.fit(size) is fit


@pytest.mark.slow
@RESOURCES
@in_world()
async def test_node_warns_in_its_log_and_its_status_before_it_refuses_writes(world, resource, why, caplog):  # K13
    await world.start()
    leader = await world.wait_leader()
    leave(world.hosts[leader], resource, 1.5)
    await trio.sleep(2)
    [shortage] = node_status(world.node(leader)).shortages
    assert (shortage.resource, shortage.refuses_writes) == (resource, False)
    [line] = [line for line in caplog.messages if line.startswith(f"{resource}_space enough=True")]
    assert f"this node {shortage.text}" in line
    assert world.leaders() == [leader]
    assert await reason(await world.dial(leader), Method.CREATE_ACCOUNT, create("a")) == ""


@pytest.mark.slow
@RESOURCES
@in_world()
async def test_leader_that_is_short_lets_another_node_lead(world, resource, why):  # K13
    await world.start()
    leader = await world.wait_leader()
    leave(world.hosts[leader], resource, 0.5)
    await trio.sleep(TRANSFER_INTERVAL_S / 2)
    assert world.leaders() != [leader]
    assert await reason(await world.dial(leader), Method.CREATE_ACCOUNT, create("a")) == ""


@pytest.mark.clusters
@RESOURCES
@in_world()
async def test_writes_that_would_end_the_majority_are_refused_until_it_has_room(world, resource, why):  # K13
    await world.start()
    leader = await world.wait_leader()
    caller = await world.dial(leader)
    assert await reason(caller, Method.CREATE_ACCOUNT, create("a")) == ""
    short = world.followers()
    for node_id in short:
        leave(world.hosts[node_id], resource, 0.5)
    await trio.sleep(TRANSFER_INTERVAL_S)
    assert world.leaders() == [leader], "no other node could do better"
    refusal = decode_refusal((await caller.call(Method.CREATE_ACCOUNT, create("b"))).body)
    assert (refusal.reason, refusal.retryable) == (why, True)
    assert ", ".join(short) in refusal.message
    assert await reason(caller, Method.GET_BALANCE, codec.encode_get_balance("a", LINEARIZABLE)) == ""
    leave(world.hosts[short[0]], resource, 2)
    await trio.sleep(5)
    assert await reason(caller, Method.CREATE_ACCOUNT, create("b")) == ""


@pytest.mark.slow
@RESOURCES
@in_world()
async def test_node_that_is_down_and_one_that_is_short_leave_no_majority_for_writes(world, resource, why):  # K13
    await world.start()
    leader = await world.wait_leader()
    down, short = world.followers()
    leave(world.hosts[short], resource, 0.5)
    await trio.sleep(5)
    caller = await world.dial(leader)
    assert await reason(caller, Method.CREATE_ACCOUNT, create("a")) == ""
    await world.crash(down)
    await trio.sleep(5)
    assert await reason(caller, Method.CREATE_ACCOUNT, create("b")) == why


@pytest.mark.clusters
@RESOURCES
@in_world()
async def test_follower_without_room_stores_no_writes_until_it_has_some(world, resource, why):  # K13
    await world.start()
    leader = await world.wait_leader()
    full = world.followers()[0]
    async with world.client(leader) as user:
        await user.bank.create_account("a")
        leave(world.hosts[full], resource, 0.1)
        await trio.sleep(2)
        for number in range(10):
            await user.bank.create_account(f"a{number}")
        await trio.sleep(2)
        caller, node = await world.dial(full), world.node(full)
        health = Health(world.hosts[full].config, node)
        assert await reason(caller, Method.GET_BALANCE, codec.encode_get_balance("a", Stale())) == ""
        assert await reason(caller, Method.GET_BALANCE, codec.encode_get_balance("a0", Stale())) == "ACCOUNT_NOT_FOUND"
        assert "stores no more writes" in node_status(node).shortages[0].text
        assert health.why_not_ready() == "the node has no room for new writes, so its data is old"
        leave(world.hosts[full], resource, 2)
        await trio.sleep(5)
        assert await reason(caller, Method.GET_BALANCE, codec.encode_get_balance("a9", LINEARIZABLE)) == ""
        assert health.why_not_ready() == ""


@pytest.mark.slow
@RESOURCES
@in_world()
async def test_cluster_without_room_elects_leaders_and_reads(world, resource, why):  # K13
    await world.start()
    leader = await world.wait_leader()
    assert await reason(await world.dial(leader), Method.CREATE_ACCOUNT, create("a")) == ""
    for host in world.hosts.values():
        leave(host, resource, 0.1)
    await trio.sleep(5)
    await world.crash(leader)
    caller = await world.dial(await world.wait_leader(other_than=leader))
    assert await reason(caller, Method.GET_BALANCE, codec.encode_get_balance("a", LINEARIZABLE)) == ""
    assert await reason(caller, Method.CREATE_ACCOUNT, create("b")) == why


@in_world()
async def test_node_drops_the_amounts_that_searches_keep_before_they_cause_a_shortage(world):
    await world.start()
    leader = await world.wait_leader()
    kept = world.node(leader).snapshot_manager.history.kept_amounts
    for number in range(4):
        kept._columns_of(HistoryFile(bytes([number]), 0, number), rows=10**5)  # 0.9 MB each
    # Of 12 MB, a node is low with less than 6 MB left, and short with less than 4 MB.
    for left_mb, kept_mb in (7, 3.6), (5.5, 2.7), (3.4, 0):
        world.hosts[leader].memory = Memory(used_bytes=int((12 - left_mb) * 10**6), left_bytes=int(left_mb * 10**6))
        await trio.sleep(CHECK_INTERVAL_S)
        assert (kept.size_bytes, node_status(world.node(leader)).shortages) == (kept_mb * 10**6, ())

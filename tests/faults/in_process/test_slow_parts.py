"""V2: a disk or a link that stays slow does not stop the bank, and one that has failed is still left quickly."""

import attrs
import pytest
import trio

from bankd.errors import BankError
from bankd.server.node.replica_driver.stalls import STALL_S
from bankd.testing.in_process.faults import Faults
from bankd.testing.in_process.network import SlowLink
from bankd.testing.in_process.world import ELECTION_TIMEOUT_S, Settings
from tests.faults.in_process.harness.backup import shipper_nodes, unblocked
from tests.faults.in_process.harness.client import open_two
from tests.faults.in_process.harness.users import Users
from tests.faults.in_process.harness.world import NODES, World, run
from tests.faults.in_process.lasting import BITS_PER_S_MIN, SHIPPER, SYNC_S_MAX, Conditions, check, draw

pytestmark = pytest.mark.faults

SLOW_FOLLOWER = Conditions(
    bits_per_s=dict.fromkeys(["n3", SHIPPER], BITS_PER_S_MIN),
    absent="n3",
    gap_bytes=2_500_000,
    load_bytes_per_s=BITS_PER_S_MIN / 8 / 2,
)


@pytest.mark.seeds
@pytest.mark.parametrize("seed", range(1, 25))
def test_bank_goes_on_under_drawn_conditions(seed):
    check(draw(seed), seed)


@pytest.mark.gate(cases=None)
@pytest.mark.parametrize(
    "conditions",
    [
        pytest.param(Conditions(sync_s=dict.fromkeys(NODES, SYNC_S_MAX), kills_leader=True), id="disks"),
        pytest.param(SLOW_FOLLOWER, id="log"),
        pytest.param(attrs.evolve(SLOW_FOLLOWER, snapshot_every=40), id="new base"),
        pytest.param(attrs.evolve(SLOW_FOLLOWER, bits_per_s={"n3": BITS_PER_S_MIN}, snapshot_every=8), id="snapshots"),
        pytest.param(Conditions(hung_disk="n1"), id="hung disk"),
        pytest.param(Conditions(hung_disk="n1", hangs_suddenly=True), id="fast disk hangs"),
    ],
)
def test_bank_goes_on_at_the_limits_of_the_guarantee(conditions):
    check(conditions)


@pytest.mark.parametrize("node_id", ["n1", "n2"], ids=["leader", "follower"])
def test_one_slow_disk_does_not_slow_the_payments(node_id):
    assert max(check(Conditions(sync_s={node_id: SYNC_S_MAX})).latencies_s) < SYNC_S_MAX / 3


def test_leader_whose_fast_disk_stutters_does_not_delay_a_payment():
    async def scenario(world, users, bank, _):
        Faults(world).hang_disk(world.leaders()[0])
        began_s = trio.current_time()
        assert await users.pay(bank)
        assert trio.current_time() - began_s < 0.05

    run_with_users(scenario, has_fast_disks=True)


async def test_busy_leader_stays_while_its_disk_is_slow_and_leaves_when_it_hangs(cluster, client, faults):
    await open_two(client)
    leader = await cluster.wait_leader()
    faults.slow_syncs(leader, by_s=SYNC_S_MAX)
    for _ in range(30):
        await client.move("a", "b", 1)
        await trio.sleep(0.1)
        assert cluster.leaders() == [leader]
    faults.hang_disk(leader)
    await client.move("a", "b", 1)
    await cluster.wait_until(lambda: leader not in cluster.leaders(), within_s=SYNC_S_MAX + ELECTION_TIMEOUT_S)


@pytest.mark.parametrize("dry_run", [True, False])
async def test_voter_is_not_removed_while_the_disk_of_another_one_hangs(cluster, client, faults, dry_run):
    await open_two(client)
    await cluster.wait_leader()
    hung, sound = cluster.followers()
    faults.hang_disk(hung)
    await client.move("a", "b", 1)
    await trio.sleep(STALL_S + 2)
    with pytest.raises(BankError, match=f"without a majority while {hung} "):
        await client.bank.cluster.remove_node(sound, dry_run=dry_run)
    assert hung not in (await client.bank.cluster.remove_node(hung)).voters


@pytest.mark.parametrize("seed", range(1, 9))
def test_election_on_slow_disks_takes_few_terms(seed):
    async def scenario(world):
        await world.start()
        leader, faults = await world.wait_leader(), Faults(world)
        await trio.sleep(1)
        term = world.node(leader).replica.raft.term
        for node_id in NODES:
            faults.slow_syncs(node_id, by_s=SYNC_S_MAX)
        await faults.kill(leader)
        await world.wait_until(world.leaders, within_s=20)
        assert world.running()[0].replica.raft.term <= term + 3

    run(World(Settings(seed)), scenario)


def run_with_users(scenario, *, has_fast_disks=False):
    async def prepared(world):
        for host in world.hosts.values():
            host.inline = has_fast_disks
        await world.start()
        await world.wait_leader()
        async with trio.open_nursery() as nursery:
            users = Users(world, nursery)
            await users.open_accounts(bank := await users.new_bank())
            await scenario(world, users, bank, nursery)
            nursery.cancel_scope.cancel()

    run(World(Settings(seed=1)), prepared)


def test_snapshot_arrives_once_over_a_link_that_it_shares():
    async def scenario(world, users, bank, nursery):
        await users.bulk_job(bank, 2_500_000)
        world.network.slow_links[SHIPPER] = link = SlowLink(BITS_PER_S_MIN / 2)
        state = await unblocked((await shipper_nodes(world, nursery)).state, 1)
        assert 2**20 < len(state.data) < link.incoming.carried_bytes < 1.1 * len(state.data)

    run_with_users(scenario)


def test_large_request_arrives_once_although_the_clients_kernel_has_buffered_it(monkeypatch):
    monkeypatch.setattr("bankd.testing.in_process.network.WINDOW_BYTES", 4 << 20)

    async def scenario(world, users, bank, _):
        world.network.slow_links["c1"] = link = SlowLink(BITS_PER_S_MIN)
        assert await users.pay(bank, 3000)
        assert link.outgoing.carried_bytes < 900_000

    run_with_users(scenario)

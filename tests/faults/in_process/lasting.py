"""V2: seeded runs in which disks or links stay slow, or one disk hangs. Progress is checked while that lasts.

`python -m tests.faults.in_process.lasting SEED [COUNT]` runs some seeds.
"""

import logging
import sys
import traceback

import attrs
import trio

from bankd.client import Stale
from bankd.errors import BankError
from bankd.simulator.world.random import Stream
from bankd.testing.in_process.faults import Faults
from bankd.testing.in_process.network import SlowLink
from bankd.testing.in_process.world import NEVER, Settings
from tests.faults.in_process.harness.backup import HOST as SHIPPER
from tests.faults.in_process.harness.backup import Backup
from tests.faults.in_process.harness.client import keep_open
from tests.faults.in_process.harness.users import PAUSE_S, ROW_BYTES, Users
from tests.faults.in_process.harness.world import World, run

# The limits of the guarantee.
SYNC_S_MAX = 0.6
BITS_PER_S_MIN = 1.5e6
LOAD_SHARE_MAX = 0.5
FAILOVER_S_MAX = 60

LASTS_S = 25  # how long the users are observed at least
STOP_S_MAX = 20  # how long a user may go without success, unless the leader was killed
CATCH_UP_S_MAX = 120
CARRIED_SHARE_MAX = 1.3  # of the data that a node or the shipper lacked: "about once"
CHATTER_BYTES_PER_S = 4000  # heartbeats, pings, gossip and empty pages


@attrs.frozen
class Conditions:
    """What lasts during one run. n1 leads when it begins."""

    nodes: int = 3
    sync_s: dict = attrs.field(factory=dict)  # by node
    bits_per_s: dict = attrs.field(factory=dict)  # by host: a node, or the shipper
    hung_disk: str | None = None
    hangs_suddenly: bool = False  # Until then, that disk was so fast that a single node would sync in its event loop.
    absent: str | None = None  # This follower, and the shipper, have missed a bulk job of `gap_bytes`.
    gap_bytes: int = 0
    load_bytes_per_s: int = 0  # besides a few single payments
    snapshot_every: int = NEVER
    kills_leader: bool = False
    latency_s_max: float = 0.002


def draw(seed):
    stream = Stream(seed, "conditions")
    nodes = stream.pick((3, 3, 3, 5))
    names = [f"n{number}" for number in range(1, nodes + 1)]

    def some_nodes():
        return stream.shuffled(names)[: stream.pick((1, nodes // 2 + 1, nodes))]

    def severity():
        return stream.pick((1, 1, stream.between(20, 100) / 100))

    kinds = stream.pick(("disks", "disks", "links", "links", "hang", "disks links", "disks hang", "links hang")).split()
    drawn = Conditions(nodes, latency_s_max=stream.pick((0.0005, 0.002, 0.02)))
    if "disks" in kinds:
        sync_s = {name: SYNC_S_MAX * severity() for name in some_nodes()}
        drawn = attrs.evolve(drawn, sync_s=sync_s, kills_leader="hang" not in kinds)
    if "hang" in kinds:
        is_sudden = Stream(seed, "hang").chance(600_000)
        drawn = attrs.evolve(drawn, hung_disk=stream.pick(names), hangs_suddenly=is_sudden)
    if "links" in kinds:
        slow = some_nodes()
        # A leader's link carries each write to every follower, and to the shipper.
        may_lead = len(slow) > 1 or slow == ["n1"] or len(kinds) > 1
        share = stream.pick((0, LOAD_SHARE_MAX)) / (nodes if may_lead else 1)
        drawn = attrs.evolve(
            drawn,
            bits_per_s={host: BITS_PER_S_MIN / severity() for host in (*slow, SHIPPER)},
            absent=None if "hang" in kinds else next((name for name in slow if name != "n1"), None),
            gap_bytes=stream.between(1_500_000, 3_500_000),
            load_bytes_per_s=int(share * BITS_PER_S_MIN / 8),
            snapshot_every=stream.pick((NEVER, 40)),
        )
        if not may_lead and drawn.snapshot_every != NEVER:  # Only the shipper needs time between snapshots.
            drawn = attrs.evolve(drawn, bits_per_s={drawn.absent: BITS_PER_S_MIN}, snapshot_every=8)
    return drawn


def check(conditions, seed=1):
    """Run a cluster under these conditions, and return its `Users`. An AssertionError names the invariant."""
    settings = Settings(
        seed,
        conditions.nodes,
        conditions.latency_s_max,
        snapshot_every=conditions.snapshot_every,
        segment_bytes=2 << 20,
    )
    lasting = Run(World(settings), conditions)
    run(lasting.world, lambda _: lasting.run())
    return lasting.users


class Run:
    def __init__(self, world, conditions):
        self.world, self.conditions = world, conditions
        self.faults, self.backup = Faults(world), Backup(world)
        self.users = None

    async def run(self):
        if self.conditions.hangs_suddenly:
            self.world.hosts[self.conditions.hung_disk].inline = True
        await self.world.start()
        await self.world.wait_leader()
        async with trio.open_nursery() as nursery:
            self.users = Users(self.world, nursery)
            nursery.start_soon(self.backup.run)
            await self._prepare()
            await self._begin_conditions()
            ends_s = trio.current_time() + LASTS_S
            await self._see_catching_up()
            await self._see_users_served(round(ends_s - trio.current_time()))
            if self.conditions.hung_disk:
                await self._see_stale_read(nursery)
            if self.conditions.kills_leader:
                await self._see_failover()
            nursery.cancel_scope.cancel()

    async def _prepare(self):
        """Put readers on every node, and let a follower and the shipper miss a bulk job."""
        world, users, conditions = self.world, self.users, self.conditions
        bank = await users.new_bank()
        await users.open_accounts(bank)
        for node_id in reversed(world.node_ids):
            await users.start_readers(node_id)
        await world.wait_until(lambda: self.backup.restorable_index)
        self.backup.is_paused = True
        if conditions.absent:
            await self.faults.kill(conditions.absent)
        await users.bulk_job(bank, conditions.gap_bytes)
        if conditions.snapshot_every != NEVER:  # After two snapshots, the log no longer has the job.
            for _ in range(2 * conditions.snapshot_every):
                await users.pay(bank)
        await trio.sleep(1)

    async def _begin_conditions(self):
        world, users, conditions = self.world, self.users, self.conditions
        world.network.slow_links.update({host: SlowLink(rate) for host, rate in conditions.bits_per_s.items()})
        await world.start()
        for node_id, sync_s in conditions.sync_s.items():
            self.faults.slow_syncs(node_id, by_s=sync_s)
        if conditions.hung_disk:
            self.faults.hang_disk(conditions.hung_disk)
        self.backup.is_paused = False
        for number, rows in enumerate((1, 1 + int(conditions.load_bytes_per_s * PAUSE_S / ROW_BYTES))):
            users.start_payer(f"payer {number}", await users.new_bank(), rows)
        users.succeeded_at = dict.fromkeys(users.succeeded_at, trio.current_time())

    async def _see_users_served(self, seconds):
        for _ in range(seconds):
            await trio.sleep(1)
            stopped = self._without_success_since(trio.current_time() - STOP_S_MAX)
            assert not stopped, f"V2: no success for {STOP_S_MAX} s: {', '.join(stopped)}"

    def _without_success_since(self, since_s):
        return [name for name, at_s in self.users.succeeded_at.items() if at_s <= since_s]

    def _indexes(self):
        """Return how far each node with a working disk has come, and the backup."""
        applied = {node.identity.node_id: node.replica.ledger.applied_index for node in self.world.running()}
        applied.pop(self.conditions.hung_disk, None)
        return applied | {SHIPPER: self.backup.restorable_index}

    async def _see_catching_up(self):
        """Every node and the backup come within 5 s of the leader, and receive the data about once."""
        began_s, behind = trio.current_time(), set(self._indexes())
        while behind:
            assert trio.current_time() - began_s < CATCH_UP_S_MAX, f"V2: still behind: {', '.join(sorted(behind))}"
            goal = max(self._indexes().values())
            await self._see_users_served(5)
            behind &= {host for host, index in self._indexes().items() if index < goal}
        needed_bytes = self.users.sent * ROW_BYTES + CHATTER_BYTES_PER_S * (trio.current_time() - began_s)
        for host, link in self.world.network.slow_links.items():
            share = link.incoming.carried_bytes / needed_bytes
            assert share <= CARRIED_SHARE_MAX, f"V2: {host} has received the data {share:.1f} times"

    async def _see_stale_read(self, nursery):
        """A client that knows only the node with the hung disk gets an answer."""
        bank = self.world.make_client(self.conditions.hung_disk).bank
        await nursery.start(keep_open, bank)
        try:
            await bank.get_balance("b", read=Stale(), timeout_s=STOP_S_MAX)
        except BankError as error:
            raise AssertionError(f"V2: the node with the hung disk answers no stale read: {error}") from None

    async def _see_failover(self):
        while not self.world.leaders():
            await self._see_users_served(1)
        await self.faults.kill(self.world.leaders()[0])
        await trio.sleep(1)  # Its last responses are still on their way.
        killed_s = trio.current_time()
        while stopped := self._without_success_since(killed_s):
            assert trio.current_time() - killed_s < FAILOVER_S_MAX - 1, f"V2: no failover for {', '.join(stopped)}"
            await trio.sleep(1)
        await self._see_catching_up()


def failure_of(seed):
    """Return what has failed in the run of a seed, or ""."""
    try:
        check(draw(seed), seed)
    except Exception as error:
        return "".join(traceback.format_exception(error))
    return ""


def main(first, count=1):
    logging.disable(logging.CRITICAL if count > 1 else logging.NOTSET)
    failed = 0
    for seed in range(first, first + count):
        if failure := failure_of(seed):
            failed += 1
            print(f"seed {seed}: {draw(seed)}\n{failure if count == 1 else failure.splitlines()[-1]}", flush=True)
    print(f"seeds={count} failed={failed}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main(*map(int, sys.argv[1:])))

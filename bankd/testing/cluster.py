"""Start the nodes of one test, and keep their wall clock, which moves only when the test moves it.

The nodes are real, but run on a simulated network and simulated disks (in_process/world.py). There are two clocks. The
simulation's monotonic clock drives timeouts and elections. The wall clock here gives the ledger its timestamps, and
decides when holds expire. A test moves it through `bank.clock`.
"""

import logging
from datetime import UTC, date, datetime, timedelta
from functools import partial
from typing import Final

import attrs
import trio

from bankd.client.drivers.aio_driver import AioDriver
from bankd.client.toolkit.arguments import moment, start_of_day
from bankd.client.toolkit.options import ClientOptions
from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.testing.in_process.client import client_environment
from bankd.testing.in_process.scheduler import Process
from bankd.testing.in_process.world import AT_ONCE, Settings, World, address_of
from bankd.testing.stepper import THREAD, Stepper

START: Final = datetime(2026, 1, 1, tzinfo=UTC)
YEARS: Final = range(1972, 2200)  # well within what the ledger can record

# At startup, a node warns that anyone can reach it without TLS. Simulated nodes open no real port, so drop the warning.
logging.getLogger("bankd.node.serve").addFilter(lambda record: record.threadName != THREAD)


class Cluster:
    """The nodes of one test. Its coroutines run in the thread of the simulation (`world`), as jobs of `stepper`.

    Raises:
      TypeError, ValueError: `start` is not a time that the bank's clock can show.
    """

    def __init__(self, *, nodes: int, start: date | str, seed: int) -> None:
        self.now = checked_time("start", start)
        self.seed = seed  # decides the clients' ids and retry pauses, and the faults
        self.world = World(Settings(nodes=nodes, latency_s_max=0.0, disk=AT_ONCE))
        self.options = ClientOptions([address_of(node_id) for node_id in self.world.node_ids], clock_ns=self._clock_ns)
        self.disruption_lock = trio.Lock()  # It is held while a fault lasts, and while the clock moves.
        self._now_ns = moment("start", self.now)  # the nodes' wall clock, in nanoseconds since the epoch
        self._clients = 0
        for host in self.world.hosts.values():
            host.wall_ns = self._clock_ns
            host.inline = nodes == 1  # A single node writes small log entries in its event loop, without a thread.
        self.stepper = Stepper(self.world)

    def new_driver(self, host: str, options: ClientOptions | None = None) -> AioDriver:
        """Return the driver of a new client on that host. It is not open yet."""
        self._clients += 1
        # Each client gets its own random stream: the test's seed in the high bits, and its number in the low bits.
        environment = client_environment(self.world.network, Process(host), self.seed << 32 | self._clients)
        return AioDriver(options or self.options, attrs.evolve(environment, clock_ns=self._clock_ns))

    def _clock_ns(self) -> int:
        return self._now_ns

    async def start(self) -> None:
        await self.world.start()
        for node in self.world.running():
            node.replica.raft.campaign_if_alone()
        await self.wait_settled()

    async def move_clock(self, time: datetime) -> None:
        """Advance the wall clock to `time`, and wait until the holds that are then due have expired."""
        async with self.disruption_lock:
            # Each log entry is stamped at least a nanosecond after the previous one, so the log runs slightly ahead of
            # a clock that stands still. Carry that lead over to the new time. Otherwise a hold that was made for one
            # day would not be due after the test has advanced the clock by one day.
            log_ns = max(node.replica.ledger.last_time_ns for node in self.world.running())
            lead_ns = max(log_ns, self._now_ns) - moment("time", self.now)
            self.now = max(self.now, time)
            self._now_ns = moment("time", self.now) + lead_ns
            await self.wait_settled()

    async def wait_settled(self) -> None:
        """Wait until a leader serves at the newest cluster version, all nodes know it, and no hold is due to expire."""
        for node in self.world.running():
            node.loop.wake()
        await self.world.wait_until(self._is_settled, within_s=60.0)

    def _is_settled(self) -> bool:
        replicas = [node.replica for node in self.world.running()]
        leader = next((replica for replica in replicas if replica.leads and replica.raft.can_serve), None)
        if leader is None or leader.raft.committed_version != CLUSTER_VERSION_NEWEST:
            return False
        expiry_ns = leader.ledger.next_expiry_ns
        is_known = all(replica.raft.leader_id == leader.raft.node_id for replica in replicas)
        return is_known and (expiry_ns is None or expiry_ns > self._now_ns)


class _Clock:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster

    @property
    def now(self) -> datetime:
        """The bank's time, in UTC."""
        return self._cluster.now

    def _after(self, duration: timedelta) -> datetime:
        if not isinstance(duration, timedelta):
            raise TypeError(f"the clock advances by a timedelta, such as timedelta(days=3), not by {duration!r}")
        return self.now + duration

    def _not_earlier(self, time: date | str) -> datetime:
        if (time := checked_time("the time", time)) < self.now:
            raise ValueError(
                f"the clock of a bank never goes back, and {time} is before {self.now} "
                "(give the bank an earlier start=..., under pytest with @pytest.mark.bank)"
            )
        return time


class SyncClock(_Clock):
    """The clock of a test's bank. It stands still between the calls of `advance` and `set`.

    Each write is recorded a nanosecond after the one before. Timeouts and retries keep running.
    """

    def advance(self, duration: timedelta) -> None:
        """Move the clock forward, and return when the holds that became due have expired."""
        self.set(self._after(duration))

    def set(self, time: date | str) -> None:
        """Move the clock to a time, or to the start of a date in UTC, and return when due holds have expired.

        Raises ValueError if the time is before `now`, or has no time zone.
        """
        self._cluster.stepper.run(partial(self._cluster.move_clock, self._not_earlier(time)))


class Clock(_Clock):
    """The bank's clock for async tests, where `advance` and `set` are awaited."""

    async def advance(self, duration: timedelta) -> None:
        await self.set(self._after(duration))

    async def set(self, time: date | str) -> None:
        await self._cluster.stepper.run_async(partial(self._cluster.move_clock, self._not_earlier(time)))


def checked_time(name: str, time: object) -> datetime:
    """Return the time in UTC. Raises TypeError or ValueError if the bank's clock cannot show it."""
    if not isinstance(time := start_of_day(time), datetime):
        raise TypeError(f"{name} must be a date or a datetime, such as datetime(2026, 11, 1, tzinfo=UTC), not {time!r}")
    moment(name, time)  # It refuses a time without a zone.
    if time.year not in YEARS:
        raise ValueError(f"{name} must be in the years {YEARS[0]} to {YEARS[-1]}, not {time}")
    return time.astimezone(UTC)

"""A simulated machine: its disk, and the node's process if one is running.

The process runs `serve`, the main function of a real node, in an `Environment` with a simulated network and a simulated
disk.

Killing a process does not cancel its tasks, because that would run their cleanup code. The scheduler just stops running
them (scheduler.py), and they unwind only when the world ends. So the code here checks `process is self.process`, to
keep an old process from changing the state of its successor.
"""

from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path

import trio

from bankd.base.config import Config
from bankd.core.ledger.spilled import FILE_ROWS
from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.server.node.io.disk import Committer, OnDurable, OnFailed
from bankd.server.node.io.environment import Environment
from bankd.server.node.io.error_text import innermost
from bankd.server.node.io.sender import AutoResetEvent
from bankd.server.node.replica_driver.node import Node
from bankd.server.node.serve import serve
from bankd.server.process.memory import Memory
from bankd.simulator.world.disk import SimDisk
from bankd.simulator.world.plans.plan import DiskOdds
from bankd.simulator.world.random import Stream
from bankd.storage.log.wal import Wal
from bankd.storage.replica.start import Opened
from bankd.testing.in_process.committer import NS_PER_S, LoopCommitter
from bankd.testing.in_process.network import MemoryPoller, Network
from bankd.testing.in_process.scheduler import Process

EPOCH_NS = 1_700_000_000_000_000_000  # the wall clock when the simulation starts
FREE_BYTES = 2**40
MEMORY = Memory(used_bytes=2**26, left_bytes=2**32)


class SimulatedWorkerThread:
    """Replaces a worker thread: runs each call in the event loop, and waits as long as the disk takes."""

    def __init__(self, disk: SimDisk) -> None:
        self._disk = disk
        self._one_at_a_time = trio.Lock()

    async def run(self, call: Callable[[], None]) -> None:
        async with self._one_at_a_time:
            call()
            await trio.sleep(self._disk.take_elapsed() / NS_PER_S)

    async def close(self) -> None:
        """Do nothing. Calls run in the event loop, so none can be in progress when the process ends."""


async def _repeat_in_loop(call: Callable[[], None], interval_s: float, wake: AutoResetEvent) -> None:
    while True:
        with trio.move_on_after(interval_s):
            await wake.wait()
        call()


class Host:
    """One machine of a simulated cluster (`World`). It shares `network` and the clock with the other hosts.

    Attributes that a test sets:
      wall_offset_ns: how far the machine's wall clock is ahead.
      wall_ns: a wall clock that replaces the default, which follows the world's time.
      owns_process: whether the node may tune the garbage collector.
      inline: whether the disk is so fast that small writes may run in the event loop's own task.
      free_bytes: the free space that the file system reports, or an exception to raise instead.
      memory: how much memory the process uses, and how much more it can get.
      reads: the newest cluster version that the node's release supports. A change takes effect at the next start.
      history_file_rows: how many transfers a history file has.
      config_file: a real file, beside which the node notes that it has had data. Without one, it begins a bank at once.
      may_fail: if true, a node that ends with an error does not fail the test. The error is in `failure`.
      close_fails_with: an exception that closing the log raises.
      serve_node: a function to run instead of `serve`. `start` waits until it has ended.
    """

    def __init__(self, config: Config, network: Network, seed: int, disk_odds: DiskOdds) -> None:
        self.config = config
        self.name = config.node.id
        self.disk = SimDisk(Stream(seed, f"disk {self.name}"), disk_odds)
        self.node: Node | None = None  # None unless the node is serving
        self.down = True  # no process runs
        self.process = Process(self.name)
        self.shutdown = trio.Event()
        self.stopped = trio.Event()
        self.failure: BaseException | None = None
        self.wall_offset_ns = 0
        self.wall_ns: Callable[[], int] = self._wall_ns
        self.owns_process = False
        self.inline = False
        self.free_bytes: int | Exception = FREE_BYTES
        self.open_files_max = 10_000
        self.memory = MEMORY
        self.reads = CLUSTER_VERSION_NEWEST
        self.history_file_rows = FILE_ROWS
        self.config_file: Path | None = None
        self.may_fail = False
        self.close_fails_with: Exception | None = None
        self.serve_node: Callable[[Config, Environment, trio.Event], Awaitable[object]] | None = None
        self.let_go_of_its_directory = False  # The last process released its lock before it ended.
        self._network = network
        self._committer: LoopCommitter | None = None
        self._random = Stream(seed, f"node {self.name}")
        self._scopes: list[tuple[Process, trio.CancelScope]] = []
        self._up = trio.Event()  # set once the node serves or has ended

    @property
    def running(self) -> bool:
        """Whether the node is serving."""
        return self.node is not None

    @property
    def runs_on_a_failed_disk(self) -> bool:
        """Whether the process is still running, and is not blocked, although its disk has failed."""
        committer = self._committer
        failed = committer is not None and committer.failed and committer.process is self.process
        return failed and not self.down and self.process.loop_runs

    @property
    def committer(self) -> LoopCommitter:
        assert self._committer is not None, f"{self.name} never ran"
        return self._committer

    # Methods that the world calls

    async def start(self, nursery: trio.Nursery) -> None:
        """Start the process, if none runs, and wait until it serves or has ended."""
        if not self.down:
            await self._up.wait()
            return
        self.down = False
        self._network.power_back(self.name)
        self.process = Process(self.name)
        self.shutdown = trio.Event()
        self.stopped = trio.Event()
        self._up = trio.Event()
        self.failure = None
        nursery.start_soon(self._run, self.process, self.stopped, name=f"node {self.name}")
        await self._up.wait()

    def started(self, node: Node) -> None:
        """Called by the node itself once it serves, and again after a restart of its own."""
        self.node = node
        self._up.set()

    async def kill(self) -> None:
        """Kill the process, as SIGKILL does. Its files keep all writes, and the kernel closes its connections."""
        await self._end()
        self.disk.end_process()
        self._network.process_died(self.process)

    async def lose_power(self) -> None:
        """Cut the power. The disk may lose any part of the unsynced writes, and peers see no connection close."""
        await self._end()
        self.disk.lose_power()
        self._network.power_lost(self.process)

    async def shut_down(self) -> None:
        """Ask the node to shut down, as SIGTERM does, and wait until its process has ended."""
        self.shutdown.set()
        await self.stopped.wait()

    def flip_bit_in_log(self) -> None:
        """Flip a bit in a record of the first log segment that other records follow. The node must be down."""
        files = self.disk.copy()
        path = min(path for path in files if path.suffix == ".wal")
        data = bytearray(files[path])
        data[600] ^= 1
        self.disk.restore({**files, path: bytes(data)})

    def tear_down(self) -> None:
        """Cancel every process that ever ran on this host, killed ones included, because the world ends."""
        for process, scope in self._scopes:
            process.tear_down()
            scope.cancel()

    async def _end(self) -> None:
        self.process.kill()
        self.down = True
        if self._committer is not None:
            self._committer.abandon()
        self.node = None
        self._up.set()
        await trio.lowlevel.checkpoint()  # The process may still run in the scheduler's current pass.
        self.stopped.set()

    # The process

    async def _run(self, process: Process, stopped: trio.Event) -> None:
        process.enter()
        try:
            with trio.CancelScope() as scope:
                self._scopes.append((process, scope))
                serve_node = self.serve_node or partial(serve, on_started=self.started)
                await serve_node(self.config, self._environment(process), self.shutdown)
        except* Exception as failures:  # The group may also hold a Cancelled, if the world is ending.
            if process is self.process:
                self.failure = innermost(failures)
                if not self.may_fail:
                    raise
        finally:
            if process is self.process:
                self.node = None
                self.down = True
                self._up.set()
                self.let_go_of_its_directory = not self.disk.locked
                self.disk.end_process()
                self._network.process_died(process)
            stopped.set()

    def _environment(self, process: Process) -> Environment:
        return Environment(
            listen=partial(self._network.listen, process=process),
            connect=partial(self._network.connect, process=process),
            poller=MemoryPoller,
            disk=self.disk,
            read_disk=self._read_disk,
            commit=partial(self._make_committer, process),
            worker_thread=partial(SimulatedWorkerThread, self.disk),
            close=partial(self._close, process),
            repeat=_repeat_in_loop,
            read_free_bytes=self._read_free_bytes,
            read_memory=lambda _limit_bytes: self.memory,
            wall_ns=self.wall_ns,
            random=self._random,
            new_u64=self._random.u64,
            open_files_max=lambda: self.open_files_max,
            cluster_version_max=self.reads,
            history_file_rows=self.history_file_rows,
            owns_process=self.owns_process,
            config_file=self.config_file,
        )

    def _make_committer(self, process: Process, wal: Wal, on_durable: OnDurable, on_failed: OnFailed) -> LoopCommitter:
        self._committer = LoopCommitter(
            wal, on_durable, on_failed,
            process=process, disk=self.disk, timers=self._network.timers, inline=self.inline,
        )  # fmt: skip
        return self._committer

    async def _read_disk(self, open_disk: Callable[[], Opened], _shutdown: trio.Event) -> Opened:
        return open_disk()

    async def _close(self, process: Process, committer: Committer) -> None:
        if process is not self.process:
            return  # This process was killed earlier, and unwinds only now that the world ends.
        if self.close_fails_with is not None:
            raise self.close_fails_with
        committer.close()

    async def _read_free_bytes(self, _path: str) -> int:
        if isinstance(self.free_bytes, Exception):
            raise self.free_bytes
        return self.free_bytes

    def _wall_ns(self) -> int:
        return EPOCH_NS + self.wall_offset_ns + int(trio.current_time() * 1e9)

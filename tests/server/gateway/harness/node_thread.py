"""A real node that serves gRPC, on an event loop in a thread.

It starts much sooner than a process, and a test can change its disk and its clock.
"""

import time
from concurrent.futures import ThreadPoolExecutor
from math import inf
from threading import Event

import attrs
import trio

from bankd.base.config import Config
from bankd.base.config.settings import ClusterSection, ListenSection, NodeSection, RaftSection, StorageSection
from bankd.client import SyncBankClient
from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.server.node.grpc.server import serve_with_grpc
from bankd.server.node.io.environment import start_group_commit, system_environment
from tests.server.gateway.harness.calls import DEADLINE_S
from tests.server.gateway.harness.process import free_address

HISTORY_FILE_ROWS = 8
POLL_S = 0.005


class HoldingCommitter:
    """Writes to the real log. While `held` is a list, writes collect there, as if the disk hung."""

    def __init__(self, *arguments):
        self.held = None
        self._real = start_group_commit(*arguments)

    def submit(self, persist):
        if self.held is None:
            self._real.submit(persist)
        else:
            self.held.append(persist)

    def commit_now(self, persist, wait_s_max):
        """In the event loop, however long it takes: a leader that waited for a slow disk would step down."""
        return self._real.commit_now(persist, inf) if self.held is None else None

    def release(self):
        held, self.held = self.held or [], None
        for persist in held:
            self._real.submit(persist)

    def close(self):
        self.release()
        self._real.close()


class NodeThread:
    """`members` has the address of each voter.

    Each start takes a new `grpc_address`: gRPC libraries pause before they connect to the same one again.
    """

    def __init__(self, folder, node_id, members):
        self.address = members[node_id]
        self.grpc_address = ""
        self.data_dir = folder / node_id
        self._node_id = node_id
        self._members = members
        self._running = None

    def start(self, *, clock_ahead_s=0, free_bytes=2**40, cluster_version_max=CLUSTER_VERSION_NEWEST):
        async def read_free_bytes(path):
            return free_bytes

        async def serve():
            self._trio, self._shutdown = trio.lowlevel.current_trio_token(), trio.Event()
            environment = attrs.evolve(
                system_environment(),
                commit=self._commit,
                read_free_bytes=read_free_bytes,
                read_memory=lambda limit_bytes: None,
                wall_ns=lambda: time.time_ns() + clock_ahead_s * 10**9,
                cluster_version_max=cluster_version_max,
                history_file_rows=HISTORY_FILE_ROWS,
                owns_process=False,
            )
            await serve_with_grpc(self._config(), environment, self._shutdown, on_started=lambda node: started.set())

        self.grpc_address, started = free_address(), Event()
        thread = ThreadPoolExecutor(1)
        self._running = thread.submit(trio.run, serve)
        thread.shutdown(wait=False)
        self._running.add_done_callback(lambda running: started.set())
        assert started.wait(DEADLINE_S), "the node did not start"
        assert not self._running.done(), self._running.result()

    def stop(self):
        """Raises what has ended the node."""
        running, self._running = self._running, None
        if running is not None:
            if not running.done():
                self.release_disk()
                self._trio.run_sync_soon(self._shutdown.set)
            running.result(DEADLINE_S)

    def client(self):
        return SyncBankClient(self.address, timeout_s=DEADLINE_S)

    def wait_status(self, holds):
        deadline = time.monotonic() + DEADLINE_S
        with self.client() as client:
            while not holds(status := client.cluster.node_status(self.address)):
                assert time.monotonic() < deadline, status
                time.sleep(POLL_S)

    def hang_disk(self):
        trio.from_thread.run_sync(setattr, self._committer, "held", [], trio_token=self._trio)

    def release_disk(self):
        trio.from_thread.run_sync(self._committer.release, trio_token=self._trio)

    def _commit(self, *arguments):
        self._committer = HoldingCommitter(*arguments)
        return self._committer

    def _config(self):
        return Config(
            node=NodeSection(id=self._node_id, data_dir=str(self.data_dir)),
            cluster=ClusterSection(name="main", bootstrap=self._members),
            listen=ListenSection(address=self.address, advertise=self.address, grpc=self.grpc_address),
            raft=RaftSection(heartbeat_s=0.03, election_timeout_s=0.1),
            storage=StorageSection(segment_size_bytes=2**16, min_free_bytes=2**20),
        )

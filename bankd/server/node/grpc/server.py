"""Serve the gRPC services in a node's own event loop, at `listen.grpc` and `listen.grpc_tls`.

A node answers a single call sooner than a gateway does, because no second process has to wake up. Clients are read
round-robin (server/node/io/fair_queue.py), so a flood of calls delays neither heartbeats nor other clients.

The ports are open as long as the process runs. Calls that arrive while the node reads its data wait until their
deadline at most.

A shutdown has these steps: the health turns NOT_SERVING, `gateway.drain_delay` passes, clients are told to connect
elsewhere, and their calls are answered within `limits.drain_timeout`. Then the node shuts down as one without gRPC
does.
"""

import logging
from collections.abc import Callable, Iterable
from functools import partial
from math import inf
from typing import Any, Final

import attrs
import trio
from trio_util import periodic

from bankd.base.config import Config
from bankd.base.text.address import is_loopback
from bankd.server.grpc.certificate import GRPC, ServerCertificate
from bankd.server.grpc.health import PROBE_INTERVAL_S, HealthService
from bankd.server.grpc.rpc_handlers import SERVICES, RpcHandlers
from bankd.server.grpc.server import listen, make_server
from bankd.server.http2.rights import Standing
from bankd.server.http2.server import GrpcServer
from bankd.server.node.admission import audit
from bankd.server.node.admission.access import check_socket
from bankd.server.node.grpc.calls import NodeCalls
from bankd.server.node.io.environment import Environment
from bankd.server.node.io.fair_queue import FairQueue
from bankd.server.node.monitor.health import Health
from bankd.server.node.replica_driver.node import Node
from bankd.server.node.serve import serve
from bankd.server.node.tasks.watched_files import WatchedFile
from bankd.server.process.audit_log import AuditLog
from bankd.server.process.descriptors import grpc_connections_max
from bankd.server.process.memory import read_share_bytes
from bankd.status import SecurityStatus

SLICE_S: Final = 0.01  # how long clients are read before other tasks run: a tenth of a heartbeat
RECEIVE_BYTES: Final = 8 * 1024  # the size of one read: some eighty calls, which take a few milliseconds
ELECTION_SHARE: Final = 8  # SLICE_S and RECEIVE_BYTES are divided by this while writes wait for a leader
# Writes, reads, open calls and unread answers may each take this much memory. The ledger needs the rest.
HELD_BYTES_MAX: Final = 64 * 2**20
LAST_ANSWERS_S_MAX: Final = 1.0  # the time to send the errors of calls that did not end in time

_log = logging.getLogger("bankd.gateway.node_server")


class GrpcFairQueue(FairQueue):
    """The round-robin scheduler for reading from gRPC clients.

    Its time slice is longer than that of bankd's own protocol, because a gRPC call takes several times as long.

    The slice is short while writes wait for a leader: an election takes many passes of all tasks, and thousands of
    calls may arrive meanwhile.
    """

    receive_bytes = RECEIVE_BYTES

    def __init__(self, end_slice: Callable[[], None], awaits_leader: Callable[[], bool]) -> None:
        super().__init__(end_slice, SLICE_S)
        self._awaits_leader = awaits_leader

    def begin(self) -> None:
        share = ELECTION_SHARE if self._awaits_leader() else 1
        self._slice_s, self.receive_bytes = SLICE_S / share, RECEIVE_BYTES // share
        super().begin()


async def serve_with_grpc(
    config: Config,
    environment: Environment,
    shutdown: trio.Event,
    *,
    on_started: Callable[[Node], None] = lambda node: None,
) -> None:
    """Run a node as `node.serve.serve` does, and serve gRPC beside it.

    Raises:
      AddressUnusable: an address for gRPC is taken, or does not belong to this machine.
      CertificateUnusable: the certificate names no host.
    """
    server = _NodeServer(config, environment)
    server.listen()
    drained = trio.Event()

    async with trio.open_nursery() as tasks:
        tasks.start_soon(server.run)
        tasks.start_soon(server.drain, shutdown, drained)
        await serve(
            config, environment, drained, on_started=on_started, health=server.node_health,
            add_plaintext=server.add_plaintext, more_metrics=server.load_metrics(), more_files=server.watched_files(),
        )  # fmt: skip
        tasks.cancel_scope.cancel()


class _NodeServer:
    """The gRPC side of a node's process. It outlives restarts of the node within the process.

    `node_health.node` is the running node, or None while it starts. `_health` is the gRPC health service.
    """

    def __init__(self, config: Config, environment: Environment) -> None:
        self.node_health = Health(config)
        self._config = config
        self._certificate = (
            ServerCertificate(config.tls.certificate, config.tls.key, config.tls.ca, protocols=GRPC)
            if config.listen.grpc_tls
            else None
        )
        # `together` batches the responses that `work` produces. The lambda is needed because `_server` is made below.
        self._calls = NodeCalls(self.node_health, lambda work: self._server.together(work))
        self._fair_queue = GrpcFairQueue(self._calls.flush, self._calls.awaits_leader)
        share_bytes = read_share_bytes(config.limits.memory_bytes)  # a fixed fraction of the process's memory
        held_bytes_max = min(share_bytes, HELD_BYTES_MAX)
        self._handlers = RpcHandlers(
            self._calls, in_flight_max=config.limits.max_in_flight, held_bytes_max=held_bytes_max
        )
        self._health = HealthService(tuple(SERVICES), self._find_bank)
        self._audit = AuditLog(audit.log, trio.current_time)  # the node's own log is missing during startup
        self._server: GrpcServer = make_server(
            self._handlers,
            self._health,
            self._calls.flush,
            connections_max=grpc_connections_max(environment.open_files_max()),
            age_s_max=config.gateway.max_connection_age_s or inf,
            find_standing=self._find_standing,
            find_name=self._find_name,
            log_denial=self._audit.denial,
            share_bytes=share_bytes,
            open_bytes_max=held_bytes_max,
            held_bytes_max=held_bytes_max,
            scheduler=self._fair_queue,
        )

    def _find_standing(self, token: str) -> Standing:
        """Return whether a token ("" for none) is accepted. That is undecided while the node cannot tell."""
        auth = self._config.auth
        node = self.node_health.node
        if not auth.tokens or (not token and not auth.required):
            return Standing.HAS_RIGHTS
        if node is None:
            return Standing.UNDECIDED
        if node.access.rights_by(token, None) is not None:
            return Standing.HAS_RIGHTS
        return Standing.UNDECIDED if token and node.access.read_hangs else Standing.REFUSED

    def _find_bank(self) -> tuple[int, int]:
        node = self.node_health.node
        return (0, 0) if node is None else (node.identity.cluster_id, node.replica.ledger.bank)

    def _find_name(self, token: str) -> str:
        node = self.node_health.node
        return "" if node is None else node.access.find_caller(token)[0]

    def add_plaintext(self, status: SecurityStatus) -> SecurityStatus:
        """Add the unencrypted port `listen.grpc` and its clients to the node's security status."""
        if not (address := self._config.listen.grpc):
            return status
        return attrs.evolve(
            status,
            remote_plaintext=status.remote_plaintext or not is_loopback(address),
            plaintext_clients=status.plaintext_clients + self._server.plaintext_clients,
        )

    def load_metrics(self) -> Callable[[], Iterable[Any]]:
        """Return the function that gives the metrics. Their libraries are loaded only if the node serves them."""
        if not self._config.listen.http:
            return tuple
        from bankd.server.grpc.metrics import gateway_metrics

        return partial(gateway_metrics, self._handlers, self._health)

    def watched_files(self) -> list[WatchedFile]:
        return [] if self._certificate is None else [WatchedFile("certificates", self._certificate.refresh)]

    def listen(self) -> None:
        """Open the gRPC ports. Raises AddressUnusable."""
        addresses = self._config.listen
        plain, encrypted = ("listen.grpc", addresses.grpc), ("listen.grpc_tls", addresses.grpc_tls)
        check = partial(check_socket, self._config)
        listen(self._server, plain=plain, encrypted=encrypted, certificate=self._certificate, check_for=lambda _: check)
        _log.info("grpc_serving address=%s tls_address=%s", addresses.grpc, addresses.grpc_tls)

    async def run(self) -> None:
        async with trio.open_nursery() as tasks:
            tasks.start_soon(self._server.run)
            tasks.start_soon(self._fair_queue.run)
            tasks.start_soon(self._calls.run)
            tasks.start_soon(self._update_health)

    async def drain(self, shutdown: trio.Event, drained: trio.Event) -> None:
        """Wait for `shutdown`, answer all calls, and set `drained`."""
        await shutdown.wait()
        self.node_health.is_stopping = True
        await self._health.close()
        if self.node_health.node is not None:
            await trio.sleep(self._config.gateway.drain_delay_s)
        with trio.move_on_after(self._config.limits.drain_timeout_s):
            await self._server.drain()
        self._calls.close()  # This fails the remaining calls, and the second drain sends their errors.
        with trio.move_on_after(LAST_ANSWERS_S_MAX):
            await self._server.drain()
        drained.set()

    async def _update_health(self) -> None:
        """Pass the node's health on to the health service.

        Most elections take less than a second, so a failure counts only if two checks in a row find it.
        """
        previous_failure = ""
        async for _ in periodic(PROBE_INTERVAL_S):
            self._calls.notice_restart()
            self._audit.flush()
            failure = self.node_health.why_not_ready()
            is_first_failure = failure and not previous_failure and self._health.is_serving
            if not is_first_failure:
                await self._health.set_serving(not failure, failure)
            previous_failure = failure

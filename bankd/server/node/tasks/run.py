"""The tasks of a running node, and their graceful shutdown.

    core nursery ── loop · receiver · timers · resources · connections · snapshots   any failure ends the process
       ├ gossiper ── one connection per address      a failure ends only that connection
       └ links nursery ── one link per peer          a link that fails dials again, with pauses
          └ handler nursery ── one task per connection
             └ accept nursery ── listeners           cancelled first at shutdown

A shutdown has this order: accept no new connections, transfer the leadership, refuse new calls, and finish those in
progress. A leader that simply stopped would cost its cluster an election timeout, so it transfers its leadership first,
and serves meanwhile. If a membership change aborted the transfer, the node tries once more. All steps share
`limits.drain_timeout`. Calls that are not finished by then get no answer: their callers see a lost connection.
"""

from collections.abc import Awaitable, Callable
from typing import Final

import trio
from trio_util import periodic

from bankd.base.config import Config
from bankd.core.replica.events import AgeWanted
from bankd.server.node.io.environment import Environment, WorkerThread
from bankd.server.node.io.transport import Transport
from bankd.server.node.replica_driver.loop import monotonic_ns
from bankd.server.node.replica_driver.node import Node
from bankd.server.node.replica_driver.snapshots import run_jobs
from bankd.server.node.tasks.acceptor import Acceptor
from bankd.server.node.tasks.clock_watch import watch_clock
from bankd.server.node.tasks.currency_sums import add_up_currencies
from bankd.server.node.tasks.folder_watch import watch_folder
from bankd.server.node.tasks.gossiper import Gossiper
from bankd.server.node.tasks.history_repair import repair_history
from bankd.server.node.tasks.preferred_leaders import keep_preferred_leader
from bankd.server.node.tasks.readiness import report_readiness
from bankd.server.node.tasks.resource_watch import watch_resources
from bankd.storage.files.disk import OsDisk
from bankd.storage.replica.start import tick_s

LAST_ANSWERS_S_MAX: Final = 1.0  # how long the connections get to send their last answers after the drain
# A leadership transfer at shutdown may take this share of the drain timeout, or this many election timeouts if less.
LEADERSHIP_TRANSFER_SHARE: Final = 0.5
LEADERSHIP_TRANSFER_ELECTION_TIMEOUTS: Final = 1.0  # Raft itself gives up a transfer after this

# How often a node confirms with a ReadIndex round that its state is current, which bounds the age of a stale read on a
# healthy node. These rounds add about a tenth to the heartbeat traffic.
AGE_REFRESH_S: Final = 1.0
HISTORY_CHECK_S: Final = 60.0  # one history file is checked this often; 10 million transfers have 38 files

Listeners = list[trio.abc.Listener[Transport]]


async def run_tasks(
    config: Config,
    environment: Environment,
    node: Node,
    worker_thread: WorkerThread,
    gossiper: Gossiper,
    listeners: Listeners,
    shutdown: trio.Event,
    on_started: Callable[[Node], None],
) -> None:
    """Run all tasks of a node until `shutdown` is set, and then drain it. serve.py calls this.

    `on_started` is called once the tasks have been started.
    """
    acceptor = Acceptor(config, node, gossiper)
    deadline = environment.exit_deadline
    async with trio.open_nursery() as core:

        def start[*Ts](task: Callable[[*Ts], Awaitable[None]], *arguments: *Ts) -> None:
            core.start_soon(deadline.watch, task, *arguments, name=task)

        start(node.loop.run)
        start(_tick, node, tick_s(config))
        start(node.receiver.run)
        start(node.loop.release_appends)  # sends the delayed appends to followers outside the quorum
        start(watch_resources, config, environment, node)
        if isinstance(environment.disk, OsDisk):  # No other program can reach a disk in memory.
            start(watch_folder, node, worker_thread)
        start(watch_clock, node)
        start(acceptor.check_connections)
        start(gossiper.run)
        start(report_readiness, node, environment.service_manager)
        small_files = node.refill_jobs, node.book.known_peers.jobs, node.backup_mode.jobs
        for jobs in (*node.snapshot_manager.job_queues, *small_files):
            start(run_jobs, jobs, worker_thread.run)
        start(_check_history, node)
        start(_refresh_age, node)
        start(add_up_currencies, node)
        start(repair_history, node, worker_thread.run)
        if config.raft.preferred_leaders:
            start(keep_preferred_leader, config.raft, node)
        async with trio.open_nursery() as links:
            links.start_soon(deadline.watch, node.members.run)
            async with trio.open_nursery() as handlers:  # ends after the listeners, with a deadline
                async with trio.open_nursery() as accepting:  # cancelled first: no new connections
                    accepting.start_soon(acceptor.accept, listeners, handlers, deadline)
                    if config.cluster.lead_at_once and not config.cluster.join:
                        node.replica.raft.campaign_if_alone()
                        node.loop.wake()
                    on_started(node)
                    with deadline.watching():  # A listener that fails cancels this.
                        await shutdown.wait()
                    accepting.cancel_scope.cancel()
                await _drain(config, node, acceptor)
                await gossiper.leave()
                handlers.cancel_scope.deadline = trio.current_time() + LAST_ANSWERS_S_MAX
            links.cancel_scope.cancel()
        core.cancel_scope.cancel()


async def _tick(node: Node, period_s: float) -> None:
    """Tick until cancelled."""
    node.loop.turns.ticks.start(monotonic_ns(), period_s)
    while True:
        delay = await node.loop.wait_tick()
        node.counters.event_loop_delay.add(delay)
        node.tick()


async def _refresh_age(node: Node) -> None:
    async for _ in periodic(AGE_REFRESH_S):
        node.loop.post(AgeWanted())


async def _check_history(node: Node) -> None:
    async for _ in periodic(HISTORY_CHECK_S):
        node.snapshot_manager.history.check_later()


async def _drain(config: Config, node: Node, acceptor: Acceptor) -> None:
    """Transfer the leadership, refuse new calls, and wait for those in progress, all within the drain timeout.

    On return, each connection only has to send its last answers and close.

    Cancellation: immediate; callers of calls in progress get no answer.
    """
    timeout_s = config.limits.drain_timeout_s
    deadline_s = trio.current_time() + timeout_s
    transfer_timeout_s = min(
        LEADERSHIP_TRANSFER_ELECTION_TIMEOUTS * config.raft.election_timeout_s, LEADERSHIP_TRANSFER_SHARE * timeout_s
    )
    raft = node.replica.raft
    was_changing = raft.configuration_index > raft.commit_index  # a membership change is not committed yet
    if node.replica.leads and node.links:
        await node.transfer_leadership(transfer_timeout_s)
    if node.replica.leads and node.links and was_changing:
        await node.transfer_leadership(min(transfer_timeout_s, deadline_s - trio.current_time()))
    node.draining = True
    node.tick()  # From now on the node wakes at every tick, to check whether it has drained.
    acceptor.send_goaway()
    with trio.CancelScope(deadline=deadline_s):
        await node.drained.wait()
    acceptor.finish()

"""One run that is drawn from a seed: a cluster, clients that move money, faults of all kinds, and the judgement."""

import time
import traceback
from collections.abc import Sequence

import attrs
import trio

from bankd.client.retry import RetryPolicy
from bankd.client.toolkit.options import IN_FLIGHT_MAX
from bankd.simulator.history.decisions import Report
from bankd.simulator.history.records import Record
from bankd.simulator.world.plans.plan import DiskOdds
from bankd.simulator.world.random import Stream
from bankd.testing.in_process.fault_sequence import FaultSequence
from bankd.testing.in_process.faults import Faults
from bankd.testing.in_process.world import NEVER, Settings
from bankd.types import NodeId
from tests.faults.in_process.harness.operator import Operator
from tests.faults.in_process.harness.verdict import judge
from tests.faults.in_process.harness.workload import Workload
from tests.faults.in_process.harness.world import PATIENT, World, run

SECONDS = 25  # of faults; then all is fixed
REST_S = 5.0
CLIENTS = 4
DRIFT_PPM_MAX = 100_000
WALLED_PPM = 300_000
WORKERS = 3
WITH_WORKERS_PPM = 400_000
ONCE = RetryPolicy(tries_max=1)


@attrs.frozen
class Outcome:
    """`failure` is the whole story of what broke; "" when all went well. `took_s` is processor time."""

    seed: int
    digest: str
    simulated_s: float
    acknowledged: int
    calls: int
    history: Sequence[Record]
    disturbed: int  # of the calls: those that were under way during a fault
    operations: int  # in the history, as the witness counts them; 0 when something broke before its end
    unjudged: int  # of them
    changes: int  # of the members, that came to their end
    took_s: float
    failure: str


def run_seed(seed, *, seconds=SECONDS, members_change=False):
    """The run of a seed: the same in every process. `members_change`: somebody changes them all the time."""
    world = World(settings_of(seed))
    fault_sequences = [
        FaultSequence(world, Stream(seed, f"faults {n}")) for n in range(Stream(seed, "faults").between(1, 2))
    ]
    operators = [Operator(world, Stream(seed, "operator"))] if members_change else []
    began, simulated_s, failure = time.process_time(), 0.0, ""
    report = Report((), operations=0, unjudged=0)

    async def scenario(world):
        nonlocal simulated_s, report
        try:
            report = await _live(world, seed, seconds, fault_sequences, operators)
        finally:
            simulated_s = trio.current_time()

    try:
        run(world, scenario)
    except BaseException as error:
        if BaseExceptionGroup("", [error]).subgroup(KeyboardInterrupt):
            raise KeyboardInterrupt from None
        failure = f"{world.trace.last_lines()}\n{''.join(traceback.format_exception(error))}"
    return Outcome(
        seed=seed,
        digest=world.trace.digest,
        simulated_s=simulated_s,
        acknowledged=world.history.acknowledged,
        calls=len(world.history.records),
        history=world.history.records,
        disturbed=_disturbed(world, fault_sequences),
        operations=report.operations,
        unjudged=report.unjudged,
        changes=sum(operator.done for operator in operators),
        took_s=time.process_time() - began,
        failure=failure,
    )


def _disturbed(world, fault_sequences):
    """How many calls were under way during a fault."""
    spans_s = [span_s for fault_sequence in fault_sequences for span_s in fault_sequence.spans_s]
    return sum(
        any(began_s <= ends_s and begins_s <= ended_s for begins_s, ends_s in spans_s)
        for began_s, ended_s in world.history.spans_s
    )


def settings_of(seed):
    stream = Stream(seed, "settings")
    nodes = stream.pick((3, 3, 3, 5))
    names = [NodeId(f"n{number}") for number in range(1, nodes + 1)]
    drifts = stream.chance(300_000)
    return Settings(
        seed=seed,
        nodes=nodes,
        latency_s_max=stream.pick((0.0005, 0.002, 0.02)),
        disk=DiskOdds(
            sync_ns_max=stream.pick((2_000_000, 10_000_000, 30_000_000)), slow_sync_ppm=stream.pick((0, 10_000))
        ),
        clock_rates={name: 1 + stream.between(-DRIFT_PPM_MAX, DRIFT_PPM_MAX) / 1e6 for name in names if drifts},
        snapshot_every=stream.pick((NEVER, 40, 5)),
        history_file_rows=stream.pick((64, 512)),
    )


def _client(world, stream):
    """Some do not try twice, some have few calls under way, some reach one node alone, which passes everything on."""
    client = world.make_client(retry=stream.pick((PATIENT, ONCE)), max_in_flight=stream.pick((2, IN_FLIGHT_MAX)))
    if stream.chance(WALLED_PPM):
        _, *others = stream.shuffled(world.node_ids)
        for node_id in others:
            world.network.wall_off(f"c{client.number}", node_id)
    return client


def _workers(world, seed, ids):
    """Return the workloads of clients on one machine. Its network has no delay, so their calls arrive together."""
    first = world.make_client()
    for node_id in world.node_ids:
        world.network.path(f"c{first.number}", node_id)._delay_us = 0
    clients = [first, *[world.make_client(beside=first) for _ in range(WORKERS - 1)]]
    return [Workload(client, Stream(seed, f"calls of worker {client.number}"), ids) for client in clients]


async def _live(world, seed, seconds, fault_sequences, operators):
    stream = Stream(seed, "life")
    for host in world.hosts.values():
        host.inline = stream.chance(500_000)
    ids = []
    habits = Stream(seed, "habits")
    workloads = [Workload(_client(world, habits), Stream(seed, f"calls {n}"), ids) for n in range(CLIENTS)]
    workers = _workers(world, seed, ids) if Stream(seed, "workers").chance(WITH_WORKERS_PPM) else []
    await world.start()
    async with world.clients_open():
        await workloads[0].open_accounts()
        with trio.CancelScope(deadline=seconds):
            async with trio.open_nursery() as nursery:
                for workload in workloads:
                    nursery.start_soon(workload.run)
                if workers:
                    nursery.start_soon(workers[0].run_beside, workers[1:])
                for fault_sequence in fault_sequences:
                    nursery.start_soon(fault_sequence.run)
                for operator in operators:
                    nursery.start_soon(operator.run)
        for fault_sequence in fault_sequences:
            await fault_sequence.end_all()
        for operator in operators:
            await operator.settle()
        report = await judge(world, Faults(world))
    await trio.sleep_until(seconds + REST_S)
    return report

"""Whole nodes in one loop: what clients and peers see when things go well and when they do not."""

import gc
import itertools
import weakref

import pytest
import trio

from bankd.errors import Code, Refusal
from bankd.server.node.replica_driver.view import node_status
from bankd.server.node.tasks.run import AGE_REFRESH_S
from bankd.server.process.heap import collect_frozen_objects
from bankd.storage.log.records import SECTOR_BYTES
from bankd.testing.in_process.scheduler import Process
from bankd.testing.in_process.world import ELECTION_TIMEOUT_S, address_of
from bankd.types import Stale
from bankd.wire import client_codec as codec
from bankd.wire.frames import FLAG_HOPPED, FrameKind, encode_frame
from bankd.wire.methods import Method
from bankd.wire.refusal_codec import decode_refusal, encode_refusal
from tests.faults.in_process.harness.world import run_world
from tests.server.node.replica_driver.helpers import create
from tests.server.node.scenarios import in_world


@pytest.mark.slow
@in_world()
async def test_forwarded_call_hops_once_and_then_names_the_leader(world):  # X07
    await world.start()
    leader = await world.wait_leader()
    await trio.sleep(ELECTION_TIMEOUT_S)
    caller = await world.dial(world.followers()[0])
    frame = await caller.call(Method.CREATE_ACCOUNT, create("a"), flags=FLAG_HOPPED)
    refusal = decode_refusal(frame.body)
    assert refusal.reason == "NOT_LEADER"
    assert refusal.code is Code.UNAVAILABLE
    assert refusal.retryable
    assert (refusal.leader_id, refusal.leader_address) == (leader, address_of(leader))


@pytest.mark.slow
@in_world()
async def test_forwarded_call_is_sent_immediately_and_not_with_the_next_heartbeat(world):
    await world.start()
    await world.wait_leader()
    await trio.sleep(ELECTION_TIMEOUT_S)
    caller = await world.dial(world.followers()[0])
    began = trio.current_time()
    for number in range(20):
        assert (await caller.call(Method.CREATE_ACCOUNT, create(f"a{number}"))).kind is FrameKind.RESPONSE
    assert trio.current_time() == began, "in a world without latency, nothing waited for a timer"


@pytest.mark.slow
@pytest.mark.parametrize(
    "garbage", [b"GET / HTTP/1.1\r\n\r\n" * 4, b"\xff" * 64, bytes(64), b"\x10\x00\x00\x00" + b"x" * 60]
)
@in_world()
async def test_garbage_costs_its_connection_and_nothing_else(world, garbage):  # N08
    await world.start()
    leader = await world.wait_leader()
    good = await world.dial(leader)
    bad = await world.connect(leader)
    await bad.stream.send_all(garbage)
    with pytest.raises((trio.EndOfChannel, trio.BrokenResourceError)):
        await bad.receive()
    assert (await good.call(Method.CREATE_ACCOUNT, create("a"))).kind is FrameKind.RESPONSE


@pytest.mark.slow
@in_world()
async def test_shutdown_of_the_leader_hands_leadership_over_and_answers_what_is_under_way(world):  # P03
    await world.start()
    old = await world.wait_leader()
    caller = await world.dial(old)
    await caller.send(Method.CREATE_ACCOUNT, create("a"))
    host = world.hosts[old]
    began = trio.current_time()
    host.shutdown.set()
    assert (await caller.receive()).kind in {FrameKind.RESPONSE, FrameKind.GOAWAY}
    await world.wait_leader(other_than=old)
    assert trio.current_time() - began < ELECTION_TIMEOUT_S / 2
    await host.stopped.wait()
    assert host.failure is None


@in_world()
async def test_first_line_of_the_log_names_the_data_directory_and_says_whether_it_is_new(world, caplog):
    with caplog.at_level("INFO"):
        await world.start("n1")
        assert caplog.messages[0] == "data_dir_created path='/n1'"
        status = node_status(world.node("n1"))
        assert (status.data_dir, status.data_dir_is_new) == ("/n1", True)
        await world.crash("n1")
        caplog.clear()
        await world.start("n1")
        assert caplog.messages[0] == "data_dir_opened path='/n1'"
        assert not node_status(world.node("n1")).data_dir_is_new


@pytest.mark.slow
def test_unfinished_write_that_was_cut_off_is_logged(caplog):
    async def scenario(world):
        await world.start()
        leader = await world.wait_leader()
        await trio.sleep(ELECTION_TIMEOUT_S)
        host = world.hosts[world.followers()[0]]
        host.committer.hang()  # it writes, and never says that it has
        caller = await world.dial(leader)
        assert (await caller.call(Method.CREATE_ACCOUNT, create("a"))).kind is FrameKind.RESPONSE
        await world.crash(host.name)
        files = host.disk.copy()
        [segment] = [path for path in files if path.suffix == ".wal"]
        whole = files[segment].rstrip(b"\0")
        torn = whole[: -SECTOR_BYTES // 2].ljust(len(files[segment]), b"\0")  # as if power had gone in its last write
        host.disk.restore(files | {segment: torn})
        await world.start(host.name)
        await world.wait_until(lambda: world.node(host.name).replica.ledger.account_count == 1)

    run_world(scenario)
    [told] = [message for message in caplog.messages if message.startswith("torn_tail_cut")]
    assert told.startswith("torn_tail_cut file=0000000001-00000000000000000001.wal offset=")
    assert told.endswith(" why='some of its sectors were not written whole'")


@pytest.mark.nightly
@pytest.mark.faults
def test_node_that_restarts_in_its_process_frees_its_old_state_before_it_reads_the_disk(monkeypatch):
    """Two states may not fit into the memory."""
    nodes, alive = weakref.WeakSet(), []

    async def scenario(world):
        host = world.hosts["n1"]
        host.owns_process = True

        def collect():
            host._committer = None  # the harness must not hold the node either
            collect_frozen_objects()
            alive.append(len(nodes))

        monkeypatch.setattr("bankd.server.node.serve.collect_frozen_objects", collect)
        monkeypatch.setattr(host, "started", lambda node, started=host.started: nodes.add(node) or started(None))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(turn_all_away, world, "n3")
            await world.start("n1")
            await trio.sleep(10 * ELECTION_TIMEOUT_S)
            nursery.cancel_scope.cancel()

    run_world(scenario)
    gc.unfreeze()  # what the node has frozen would outlive this test
    assert (alive, len(nodes)) == ([0, 0], 1)  # The empty node also begins again after it has asked the others.


@pytest.mark.slow
def test_peer_that_refuses_every_node_as_an_older_copy_is_believed_once(caplog):
    """D10: what a broken peer can do. It tells a higher number each time."""
    n1, broken = "n1", "n3"

    async def scenario(world):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(turn_all_away, world, broken)
            await world.start("n1")
            await trio.sleep(10 * ELECTION_TIMEOUT_S)
            node = world.node(n1)
            assert (node.starts.boots, node.replica.raft.is_refilling) == (102, True)  # The empty node was told 100.
            nursery.cancel_scope.cancel()

    run_world(scenario)
    assert len([message for message in caplog.messages if message.startswith("begins_anew")]) == 1


async def turn_all_away(world, name):
    told = itertools.count(100)

    async def refuse(stream):
        refusal = Refusal(Code.FAILED_PRECONDITION, "OLDER_COPY", "", metadata={"boots": str(next(told))})
        await stream.receive_some()
        await stream.send_all(encode_frame(FrameKind.ERROR, Method.NONE, 0, encode_refusal(refusal)))
        await stream.aclose()

    world.network.power_back(name)
    await trio.serve_listeners(refuse, await world.network.listen(address_of(name), process=Process(name)))


@pytest.mark.slow
@in_world()
async def test_age_of_a_stale_read_grows_only_on_a_node_that_has_lost_its_quorum(world):  # K12
    async def stale_age_s(node_id):
        frame = await (await world.dial(node_id)).call(
            Method.GET_BALANCE, codec.encode_get_balance("@opening", Stale())
        )
        return codec.decode_get_balance(frame.body)[2] / 1000

    await world.start()
    leader = await world.wait_leader()
    follower, other = world.followers()
    await trio.sleep(5 * AGE_REFRESH_S)
    for node_id in (leader, follower, other):
        assert await stale_age_s(node_id) < 1.2 * AGE_REFRESH_S
    await world.crash(other)
    await world.crash(leader)
    await trio.sleep(5 * AGE_REFRESH_S)
    assert await stale_age_s(follower) >= 5 * AGE_REFRESH_S

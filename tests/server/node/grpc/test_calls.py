"""Calls of gRPC clients that a node makes itself: while it follows, while there is no leader, and when answers
are lost.
"""

from functools import partial

import pytest
import trio

from bankd.core.ledger.queries import ListTransfers
from bankd.errors import Code, Refusal
from bankd.pb import bank_pb2
from bankd.server.auth.callers import Caller, hash_token, make_token, parse_callers
from bankd.server.auth.callers import Callers as KnownCallers
from bankd.server.auth.roles import Rights, Role
from bankd.server.node.grpc import server as node_server
from bankd.server.node.grpc.call import GROUP_WRITES_MAX, GROUPS_MAX
from bankd.server.node.grpc.calls import CALLERS_MAX, NodeCalls
from bankd.server.node.grpc.server import ELECTION_SHARE, GrpcFairQueue
from bankd.server.node.io.fair_queue import SLICE_S
from bankd.server.node.monitor.health import Health
from bankd.testing.in_process.world import Settings, config_of
from bankd.types import LINEARIZABLE, AtLeast, Stale
from bankd.wire import client_codec as codec
from bankd.wire.methods import Method
from bankd.wire.operator_calls import GetDigest
from tests.server.gateway.harness.calls import transfer_request
from tests.server.node.grpc.callers import OPEN, Callers, balance_of, callers_of, callers_that_lose_their_leader
from tests.server.node.scenarios import in_world
from tests.wire.tracing.recorded import SERVER
from tests.wire.tracing.recorded import spans as spans

PAY = transfer_request("a", "b", 60, "t").SerializeToString()


@pytest.mark.slow
@in_world()
async def test_follower_forwards_writes_and_answers_reads(world):
    await world.start()
    await world.wait_leader()
    async with callers_of(world, world.followers()[0]) as callers:
        paid = bank_pb2.TransferResponse.FromString(await callers.ask(Method.TRANSFER, PAY))
        assert (paid.status, paid.repeated) == (bank_pb2.COMMITTED_OK, False)
        again = bank_pb2.TransferResponse.FromString(await callers.ask(Method.TRANSFER, PAY))
        assert (again.status, again.repeated, again.index) == (bank_pb2.COMMITTED_OK, True, paid.index)
        assert await balance_of(callers, "b") == 60


@pytest.mark.slow
@in_world()
async def test_call_under_way_when_the_leader_ends_succeeds_once_and_is_no_repeat(world):  # K11, M3
    async with callers_that_lose_their_leader(world) as (callers, end_leader):
        answers, _ = callers.begin(Method.TRANSFER, PAY)
        opened, _ = callers.begin(Method.CREATE_ACCOUNT, OPEN)
        await end_leader()
        await world.wait_until(lambda: answers and opened)
        paid = bank_pb2.TransferResponse.FromString(answers[0])
        assert (paid.status, paid.repeated) == (bank_pb2.COMMITTED_OK, False)
        created = codec.decode_create_account(opened[0])
        assert (created.success, created.repeated) == (True, False)
        assert (await balance_of(callers, "a"), await balance_of(callers, "c")) == (40, 7)


@pytest.mark.slow
@in_world()
async def test_call_that_finds_no_leader_in_its_time_was_not_done(world):  # K11
    await world.start()
    leader = await world.wait_leader()
    follower, other = world.followers()
    async with callers_of(world, follower) as callers:
        await world.crash(leader)
        await world.crash(other)
        await world.wait_until(lambda: callers.health.node.replica.raft.leader_id is None)
        refused = await callers.ask(Method.TRANSFER, PAY, timeout_s=0.5)
        assert (refused.code, refused.reason, refused.retryable) == (Code.UNAVAILABLE, "NO_LEADER", True)


@pytest.mark.slow
@in_world()
async def test_write_without_an_answer_in_its_time_ends_as_unknown_and_names_its_id(world):  # K11
    await world.start()
    leader = await world.wait_leader()
    async with callers_of(world, leader) as callers:
        for follower in world.followers():
            world.hosts[follower].committer.hang()
        for method, body, metadata in (
            (Method.TRANSFER, PAY, {"client_tx_id": "t"}),
            (Method.CREATE_ACCOUNT, OPEN, {"account": "c"}),
        ):
            refused = await callers.ask(method, body, timeout_s=0.5)
            assert (refused.code, refused.reason) == (Code.UNKNOWN, "OUTCOME_UNKNOWN")
            assert refused.metadata == metadata


@pytest.mark.slow
@in_world()
async def test_callers_may_wait_for_longer_than_a_frame_can_say(world):
    """The deadline in a frame ends after 49 days."""
    await world.start()
    await world.wait_leader()
    async with callers_of(world, world.followers()[0]) as callers:
        for number in range(GROUPS_MAX + 1):
            patient = transfer_request("a", "b", 1, f"t{number}").SerializeToString()
            assert isinstance(await callers.ask(Method.TRANSFER, patient, timeout_s=5_000_000), bytes)
        assert await balance_of(callers, "b") == GROUPS_MAX + 1


@pytest.mark.slow
@in_world()
async def test_exception_ends_the_call_that_caused_it_and_no_other(world, monkeypatch):
    """Some of the calls are made while the node answers others: an exception would end it."""
    await world.start()
    await world.wait_leader()
    async with callers_of(world, world.followers()[0]) as callers:
        link = callers.health.node.leader_link
        forward = link.forward

        def forward_most(frame, *others):
            if b"bad" in frame.body:
                raise ValueError("this cannot be forwarded")
            return forward(frame, *others)

        monkeypatch.setattr(link, "forward", forward_most)
        names = ["t0", "bad0", "t1", "bad1", "bad2", "bad3", "t2"]
        transfers = [transfer_request("a", "b", 1, name).SerializeToString() for name in names]
        all_answers = [callers.begin(Method.TRANSFER, transfer)[0] for transfer in transfers]
        await world.wait_until(lambda: all(all_answers))
        for name, [answer] in zip(names, all_answers, strict=True):
            if name.startswith("bad"):
                assert (answer.reason, answer.metadata) == ("OUTCOME_UNKNOWN", {"client_tx_id": name})
            else:
                assert bank_pb2.TransferResponse.FromString(answer).status == bank_pb2.COMMITTED_OK
        assert await balance_of(callers, "b") == 3


@pytest.mark.slow
@in_world()
async def test_call_in_doubt_stays_so_when_its_token_is_revoked(world):  # K11
    await world.start()
    leader = await world.wait_leader()
    follower, other = world.followers()
    async with callers_of(world, follower) as callers:
        access = callers.health.node.access
        token = make_token(bytes(32))
        access._path = "tokens.toml"
        access._callers = KnownCallers({"web": Caller("web", Rights(Role.ADMIN), hash_token(token))})
        for one in (follower, other):
            world.hosts[one].committer.hang()
        before = world.node(leader).replica.raft.last_index
        answers, _ = callers.begin(Method.TRANSFER, PAY, token=token)
        await world.wait_until(lambda: world.node(leader).replica.raft.last_index > before)
        access._callers = parse_callers("", "tokens.toml")
        callers.calls._callers.clear()  # as others' calls do that come meanwhile
        await world.crash(leader)
        for one in (follower, other):
            world.hosts[one].committer.release()
        await world.wait_until(lambda: answers)
        assert (answers[0].reason, answers[0].metadata) == ("OUTCOME_UNKNOWN", {"client_tx_id": "t"})


@pytest.mark.slow
@in_world()
async def test_calls_wait_for_a_node_that_restarts_within_its_process(world):
    await world.start()
    leader = await world.wait_leader()
    async with callers_of(world, leader) as callers:
        for follower in world.followers():
            world.hosts[follower].committer.hang()
        answers, _ = callers.begin(Method.TRANSFER, PAY)
        later = Callers(world, world.followers()[0]).health.node
        callers.health.node = None
        while_starting, _ = callers.begin(Method.TRANSFER, transfer_request("a", "b", 1, "u").SerializeToString())
        await trio.sleep(1)
        assert answers == while_starting == []
        for follower in world.followers():
            world.hosts[follower].committer.release()
        callers.health.node = later
        await world.wait_until(lambda: answers and while_starting)
        assert not bank_pb2.TransferResponse.FromString(answers[0]).repeated
        assert await balance_of(callers, "b") == 61


@pytest.mark.slow
@in_world()
async def test_writes_do_not_wait_for_those_that_a_restarted_node_has_lost(world):
    await world.start()
    leader = await world.wait_leader()
    async with callers_of(world, leader) as callers:
        for follower in world.followers():
            world.hosts[follower].committer.hang()
        transfers = [
            transfer_request("a", "b", 1, f"t{number}").SerializeToString() for number in range(GROUPS_MAX + 1)
        ]
        all_answers = [callers.begin(Method.TRANSFER, transfer)[0] for transfer in transfers]
        later = world.node(world.followers()[0])
        for follower in world.followers():
            world.hosts[follower].committer.release()
        await world.crash(leader)
        callers.health.node = later
        all_answers.append(callers.begin(Method.TRANSFER, PAY)[0])
        await world.wait_until(lambda: all(all_answers), within_s=5.0)
        assert await balance_of(callers, "b") == 60 + GROUPS_MAX + 1


@pytest.mark.clusters
@in_world()
async def test_writes_that_wait_for_a_leader_keep_no_node_busy(world):
    """Each is tried once. When there is a leader, they leave in groups, and other calls between them."""
    await world.start()
    leader = await world.wait_leader()
    follower, other = world.followers()
    async with callers_of(world, follower) as callers:
        await world.crash(leader)
        await world.crash(other)
        await world.wait_until(lambda: callers.health.node.replica.raft.leader_id is None)
        refused = callers.health.node.counters.refused
        count = 2 * GROUP_WRITES_MAX + 10
        transfers = [transfer_request("a", "b", 1, f"t{number}").SerializeToString() for number in range(count)]
        all_answers = [callers.begin(Method.TRANSFER, transfer)[0] for transfer in transfers]
        await trio.sleep(5)
        assert not any(all_answers)
        assert sum(refused.values()) == count
        await world.start(other)
        await world.wait_until(lambda: all(all_answers))
        assert all(isinstance(answer, bytes) for [answer] in all_answers)


@pytest.mark.slow
@in_world()
async def test_other_calls_are_read_slowly_until_a_new_leader_has_answered(world):
    await world.start()
    leader = await world.wait_leader()
    follower, other = world.followers()
    async with callers_of(world, follower) as callers:
        assert not callers.calls.awaits_leader()
        await world.crash(leader)
        await world.crash(other)
        await world.wait_until(lambda: callers.health.node.replica.raft.leader_id is None)
        assert callers.calls.awaits_leader()
        answers, _ = callers.begin(Method.TRANSFER, PAY)
        await world.start(other)
        await world.wait_until(lambda: answers)
        assert not callers.calls.awaits_leader()


async def test_slice_of_callers_is_short_while_writes_wait_for_a_leader(mock_clock):
    """An election takes many passes of all tasks, and each would wait for a slice."""
    for awaits_leader, slice_s in ((False, node_server.SLICE_S), (True, node_server.SLICE_S / ELECTION_SHARE)):
        queue = GrpcFairQueue(lambda: None, lambda awaits_leader=awaits_leader: awaits_leader)
        before = trio.current_time()
        queue.begin()
        while queue.do_now(partial(mock_clock.jump, 0.0005)):
            pass
        assert slice_s <= trio.current_time() - before < slice_s + 0.001


async def test_calls_that_end_together_leave_other_tasks_their_time(mock_clock):
    """To end one takes a third of a slice here."""
    calls = NodeCalls(Health(config_of("n1", Settings())), lambda work: work())
    answers, pauses = [], []

    def take(answer):
        mock_clock.jump(SLICE_S / 3)
        answers.append(answer)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(calls.run)
        for _ in range(100):
            calls.begin(Method.TRANSFER, PAY, 1.0, take)
        await trio.lowlevel.checkpoint()
        mock_clock.jump(1.0)
        while len(answers) < 100:
            before = trio.current_time()
            await trio.lowlevel.checkpoint()
            pauses.append(trio.current_time() - before)
        nursery.cancel_scope.cancel()
    assert max(pauses) < 3 * SLICE_S
    assert {refused.reason for refused in answers} == {"STARTING"}


@pytest.mark.slow
@in_world()
async def test_calls_that_are_left_at_the_end_learn_whether_they_may_have_taken_effect(world):
    await world.start()
    leader = await world.wait_leader()
    async with callers_of(world, leader) as callers:
        for follower in world.followers():
            world.hosts[follower].committer.hang()
        cancelled, forget = callers.begin(Method.TRANSFER, PAY)
        forget()
        written, _ = callers.begin(Method.TRANSFER, PAY)
        read, _ = callers.begin(Method.GET_DIGEST, codec.encode_request(GetDigest(10**6)))
        callers.calls.close()
        late, _ = callers.begin(Method.TRANSFER, PAY)
        assert cancelled == []
        assert [refused.reason for [refused] in (written, read, late)] == [
            "OUTCOME_UNKNOWN",
            "SHUTTING_DOWN",
            "SHUTTING_DOWN",
        ]


@pytest.mark.clusters
@in_world()
async def test_callers_without_calls_are_forgotten_and_made_up_tokens_never_remembered(world):  # B1
    await world.start()
    async with callers_of(world, await world.wait_leader()) as callers:
        for number in range(CALLERS_MAX + 10):
            assert isinstance(await callers.ask(Method.GET_NODE_STATUS, b"", host=f"10.0.0.{number}"), bytes)
        assert len(callers.calls._callers) < CALLERS_MAX
        access, before = callers.health.node.access, len(callers.calls._callers)
        access._path, access._callers = "tokens.toml", parse_callers("", "tokens.toml")
        refused = await callers.ask(Method.GET_BALANCE, b"", token="bank_made_up")
        assert isinstance(refused, Refusal)
        assert refused.code is Code.UNAUTHENTICATED
        assert len(callers.calls._callers) == before


@pytest.mark.slow
@in_world()
async def test_writes_that_come_while_others_wait_share_a_log_entry(world):
    await world.start()
    leader = await world.wait_leader()
    async with callers_of(world, leader) as callers:
        raft = world.node(leader).replica.raft
        for follower in world.followers():
            world.hosts[follower].committer.hang()
        before = raft.last_index
        transfers = [transfer_request("a", "b", 1, f"t{number}").SerializeToString() for number in range(20)]
        all_answers = [callers.begin(Method.TRANSFER, transfer)[0] for transfer in transfers]
        late, _ = callers.begin(Method.TRANSFER, PAY, timeout_s=0.5)
        await world.wait_until(lambda: late)
        assert late[0].reason == "DEADLINE_EXCEEDED"  # and had no effect
        assert raft.last_index == before + GROUPS_MAX
        for follower in world.followers():
            world.hosts[follower].committer.release()
        await world.wait_until(lambda: all(all_answers))
        assert raft.last_index == before + GROUPS_MAX + 1
        assert await balance_of(callers, "b") == 20


@pytest.mark.slow
@in_world()
async def test_many_writes_that_have_waited_leave_in_several_groups(world):
    await world.start()
    leader = await world.wait_leader()
    async with callers_of(world, leader) as callers:
        raft = world.node(leader).replica.raft
        for follower in world.followers():
            world.hosts[follower].committer.hang()
        before = raft.last_index
        count = GROUPS_MAX + 2 * GROUP_WRITES_MAX
        transfers = [transfer_request("a", "b", 1, f"t{number}").SerializeToString() for number in range(count)]
        all_answers = [callers.begin(Method.TRANSFER, transfer)[0] for transfer in transfers]
        for follower in world.followers():
            world.hosts[follower].committer.release()
        await world.wait_until(lambda: all(all_answers))
        assert raft.last_index == before + GROUPS_MAX + 2


@pytest.mark.slow
@in_world()
async def test_read_that_needs_no_quorum_passes_one_that_waits_for_it(world):  # K12
    await world.start()
    leader = await world.wait_leader()
    async with callers_of(world, leader) as callers:
        for follower in world.followers():
            world.network.cut(follower)
        waiting, _ = callers.begin(Method.GET_BALANCE, codec.encode_get_balance("a", LINEARIZABLE))
        answer = await callers.ask(Method.GET_BALANCE, codec.encode_get_balance("a", Stale()), timeout_s=0.1)
        assert codec.decode_get_balance(answer)[0] == 100
        assert waiting == []


@pytest.mark.slow
@in_world()
async def test_pages_that_wait_keep_no_payment_out(world):
    await world.start()
    async with callers_of(world, await world.wait_leader()) as callers:
        page = codec.encode_list_transfers(ListTransfers(limit=1000), AtLeast(10**6))
        waiting = [callers.begin(Method.LIST_TRANSFERS, page)[0] for _ in range(10)]
        paid = bank_pb2.TransferResponse.FromString(await callers.ask(Method.TRANSFER, PAY, timeout_s=2.0))
        assert paid.status == bank_pb2.COMMITTED_OK
        assert waiting == [[]] * 10


@pytest.mark.slow
@in_world()
async def test_trace_of_a_call_goes_on_in_the_node(world, spans):
    await world.start()
    async with callers_of(world, await world.wait_leader()) as callers:
        with spans.tracer.start_as_current_span("served"):
            answers, _ = callers.begin(Method.TRANSFER, PAY)
        await world.wait_until(lambda: answers)
    [call] = spans.below(spans.named("served"))
    assert (call.name, call.kind, call.attributes["rpc.status_code"]) == ("Transfer", SERVER, "OK")


@pytest.mark.slow
@in_world()
async def test_writes_are_not_held_behind_earlier_ones_if_the_quorum_is_far(world):
    await world.start()
    leader = await world.wait_leader()
    async with callers_of(world, leader) as callers:
        for follower in world.followers():
            world.network.path(leader, follower).added_s = 0.04
        await trio.sleep(4)
        all_answers = []
        for number in range(3 * GROUPS_MAX):
            transfer = transfer_request("a", "b", 1, f"t{number}").SerializeToString()
            all_answers.append(callers.begin(Method.TRANSFER, transfer)[0])
            await trio.sleep(0.002)
        await trio.sleep(0.045)
        assert all(all_answers)

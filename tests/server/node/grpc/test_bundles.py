"""gRPC calls that reach a node together share a request, and get the answers that each would get alone."""

import attrs
import pytest
import trio

from bankd.errors import Refusal
from bankd.pb import bank_pb2
from bankd.server.auth.callers import Caller, hash_token, make_token
from bankd.server.auth.callers import Callers as KnownCallers
from bankd.server.auth.limits import Rates
from bankd.server.auth.roles import Rights, Role
from bankd.server.node.peers.forwarding import ForwardedCall
from bankd.server.node.tasks.bundles import BALANCES_WAITING_MAX, BUNDLE_CALLS_MAX
from bankd.types import LINEARIZABLE, AtLeast, Stale
from bankd.wire import client_codec as codec
from bankd.wire.frames import FrameKind
from bankd.wire.methods import Method
from tests.server.node.grpc.bundles import UNKNOWN_FIELD, answers_to, begin_together, last_commands, outcome, pay
from tests.server.node.grpc.callers import OPEN, balance_of, callers_of, callers_that_lose_their_leader
from tests.server.node.scenarios import in_world

UNKNOWN_GROUP = b"\xfb\x01\xfc\x01"


@pytest.mark.seeds
@pytest.mark.parametrize("at_leader", [True, False])
@pytest.mark.parametrize(
    "unusual",
    [
        pytest.param(lambda name: pay(name + "u", 8, source="c"), id="insufficient funds"),
        pytest.param(lambda name: pay(name + "u", target="nobody"), id="missing account"),
        pytest.param(lambda name: pay(name + "0"), id="repeat"),
        pytest.param(lambda name: pay("taken", 2), id="id conflict"),
        pytest.param(lambda name: pay(name + "u", 1, "b", "a", reverses=name + "0"), id="reversal"),
        pytest.param(lambda name: pay(name + "u", 5, "b", "a", reverses=name + "0"), id="too large a reversal"),
        pytest.param(lambda name: pay("invalid", 0), id="no amount"),
        pytest.param(lambda name: pay(""), id="no id"),
        pytest.param(lambda name: pay("invalid", memo="two\nlines"), id="invalid memo"),
        pytest.param(lambda name: pay(name + "u") + UNKNOWN_FIELD, id="unknown field"),
        pytest.param(lambda name: pay("invalid") + UNKNOWN_GROUP, id="unknown group"),
        pytest.param(lambda name: b"\xff", id="no request"),
    ],
)
@in_world()
async def test_transfers_get_the_same_answers_together_as_alone(world, unusual, at_leader):
    await world.start()
    leader = await world.wait_leader()
    async with callers_of(world, leader if at_leader else world.followers()[0]) as callers:
        await callers.ask(Method.CREATE_ACCOUNT, OPEN)
        await callers.ask(Method.TRANSFER, pay("taken"))

        def bodies(name):
            return [pay(name + "0"), unusual(name), pay(name + "1")]

        alone = [await callers.ask(Method.TRANSFER, body) for body in bodies("x")]
        moved = await balance_of(callers, "b") - 1
        together = await answers_to(world, begin_together(callers, Method.TRANSFER, bodies("y")))
        assert list(map(outcome, together)) == list(map(outcome, alone))
        assert await balance_of(callers, "b") == 1 + 2 * moved


@pytest.mark.slow
@in_world()
async def test_transfers_that_come_together_are_one_request_and_keep_their_texts(world):
    await world.start()
    async with callers_of(world, await world.wait_leader()) as callers:
        bodies = [pay("t0"), pay("t1", 2, memo="rent", reference="R-7"), pay("t2", 3)]
        await answers_to(world, begin_together(callers, Method.TRANSFER, bodies))
        answered = callers.health.node.counters.answered
        assert (answered[Method.SUBMIT_TRANSFERS], answered[Method.TRANSFER]) == (0, 3)
        assert len(last_commands(callers.health.node)) == 1
        records = [callers.health.node.replica.ledger._transfers.find(f"t{number}") for number in range(3)]
        assert [(one.source, one.target, one.amount, one.optional) for one in records] == [
            ("a", "b", 1, {}),
            ("a", "b", 2, {"memo": "rent", "reference": "R-7"}),
            ("a", "b", 3, {}),
        ]


@in_world()
async def test_transfer_that_a_teller_may_not_make_is_the_only_one_refused(world):
    await world.start()
    async with callers_of(world, await world.wait_leader()) as callers:
        access, token = callers.health.node.access, make_token(bytes(32))
        access._path = "tokens.toml"
        access._callers = KnownCallers({"web": Caller("web", Rights(Role.TELLER, frozenset("a")), hash_token(token))})
        bodies = [pay("t0", 5), pay("t1", 1, "b", "a"), pay("t2", 5)]
        first, refused, last = await answers_to(world, begin_together(callers, Method.TRANSFER, bodies, token=token))
        assert refused.reason == "PERMISSION_DENIED"
        assert outcome(first).status == outcome(last).status == bank_pb2.COMMITTED_OK
        asked = [codec.encode_get_balance("a", LINEARIZABLE)] * 2
        without_token = await answers_to(world, begin_together(callers, Method.GET_BALANCE, asked, host="untrusted"))
        assert [refused.reason for refused in without_token] == ["UNAUTHENTICATED"] * 2


@in_world()
async def test_transfers_without_rights_are_refused_also_while_there_is_no_leader(world):  # K17
    await world.start()
    leader = await world.wait_leader()
    follower, other = world.followers()
    async with callers_of(world, follower) as callers:
        callers.health.node.access._path = "tokens.toml"
        callers.health.node.access._callers = KnownCallers({})
        await world.crash(other)
        await world.crash(leader)
        await world.wait_until(lambda: callers.health.node.replica.raft.leader_id is None)
        answers = await answers_to(world, begin_together(callers, Method.TRANSFER, [pay("t0"), pay("t1")], host="x"))
        assert [refused.reason for refused in answers] == ["UNAUTHENTICATED"] * 2


@pytest.mark.slow
@pytest.mark.parametrize("first_amount", [1, 0])
@in_world()
async def test_each_call_of_a_bundle_counts_once_for_the_rate_of_its_caller(world, first_amount):
    """An invalid one makes them all go alone."""
    await world.start()
    async with callers_of(world, await world.wait_leader()) as callers:
        callers.health.node.rates = Rates(8)  # a quiet caller may make nine at once
        bodies = [pay("first", first_amount), *(pay(f"t{number}") for number in range(20))]
        _, *answers = await answers_to(world, begin_together(callers, Method.TRANSFER, bodies, timeout_s=0.04))
        assert [getattr(answer, "reason", "ok") for answer in answers] == ["ok"] * 8 + ["RATE_LIMITED"] * 12


@pytest.mark.slow
@in_world()
async def test_id_conflict_in_a_bundle_needs_no_second_commit(world):  # K3
    """If that failed, the caller would ask for the status of the id, and take another transfer's for its own."""
    await world.start()
    async with callers_of(world, await world.wait_leader()) as callers:
        await callers.ask(Method.TRANSFER, pay("taken"))
        raft = callers.health.node.replica.raft
        before = raft.last_index
        _, conflict = await answers_to(world, begin_together(callers, Method.TRANSFER, [pay("t"), pay("taken", 50)]))
        assert (conflict.reason, raft.last_index) == ("ID_CONFLICT", before + 1)


@pytest.mark.slow
@in_world()
async def test_bundle_under_way_when_the_leader_ends_succeeds_once_and_is_no_repeat(world):  # K11, M3
    async with callers_that_lose_their_leader(world) as (callers, end_leader):
        all_answers = begin_together(callers, Method.TRANSFER, [pay("t0", 60), pay("t1", 30)])
        await end_leader()
        paid = list(map(outcome, await answers_to(world, all_answers)))
        assert [(one.status, one.repeated) for one in paid] == [(bank_pb2.COMMITTED_OK, False)] * 2
        assert await balance_of(callers, "b") == 90


@pytest.mark.slow
@in_world()
async def test_call_of_a_bundle_ends_at_its_own_time_and_the_others_go_on(world):  # K11
    await world.start()
    async with callers_of(world, await world.wait_leader()) as callers:
        await callers.ask(Method.TRANSFER, pay("old", 100))
        for follower in world.followers():
            world.hosts[follower].committer.hang()
        hasty, cancelled = [], []
        callers.calls.begin(Method.TRANSFER, pay("hasty", 1, "b", "a"), 0.05, hasty.append)
        callers.calls.begin(Method.TRANSFER, pay("cancelled", 5, "b", "a"), 60.0, cancelled.append)()
        patient = begin_together(callers, Method.TRANSFER, [pay("old", 100)])
        await trio.sleep(0.5)
        assert [(one.reason, one.metadata) for one in hasty] == [("OUTCOME_UNKNOWN", {"client_tx_id": "hasty"})]
        for follower in world.followers():
            world.hosts[follower].committer.release()
        [paid] = map(outcome, await answers_to(world, patient))
        assert (paid.status, paid.repeated, cancelled) == (bank_pb2.COMMITTED_OK, True, [])
        assert await balance_of(callers, "b") == 99


@pytest.mark.slow
@pytest.mark.parametrize("at_leader", [True, False])
@in_world()
async def test_balances_get_the_same_answers_together_as_alone(world, at_leader):
    await world.start()
    leader = await world.wait_leader()
    async with callers_of(world, leader if at_leader else world.followers()[0]) as callers:
        bodies = [codec.encode_get_balance(name, LINEARIZABLE) for name in ("nobody", "a", "b", "", "@opening")]
        bodies.append(codec.encode_get_balance("a", AtLeast(1)))
        alone = [await callers.ask(Method.GET_BALANCE, body) for body in bodies]
        together = await answers_to(world, begin_together(callers, Method.GET_BALANCE, bodies))
        assert together[:-1] == alone[:-1]
        assert codec.decode_get_balance(together[-1])[:2] == codec.decode_get_balance(alone[-1])[:2]


@pytest.mark.slow
@in_world()
async def test_many_balances_are_few_requests_up_to_what_one_turn_may_answer(world):
    await world.start()
    async with callers_of(world, await world.wait_leader()) as callers:
        bodies = [codec.encode_get_balance("a", LINEARIZABLE)] * (BALANCES_WAITING_MAX + 10)
        node = callers.health.node
        for times in (1, 2):
            all_answers = begin_together(callers, Method.GET_BALANCE, bodies)
            assert node.waiting_calls == len(bodies)
            assert node.replica.waiting_calls == BALANCES_WAITING_MAX // BUNDLE_CALLS_MAX + 10
            assert {codec.decode_get_balance(answer)[0] for answer in await answers_to(world, all_answers)} == {100}
            assert node.counters.answered[Method.GET_BALANCE] == times * len(bodies)


@pytest.mark.clusters
@in_world()
async def test_leader_that_is_cut_off_answers_no_linearizable_balance_of_a_bundle(world):  # K12
    """A stale read that came with the others does not wait for them."""
    await world.start()
    leader = await world.wait_leader()
    async with callers_of(world, leader) as callers:
        world.network.cut(leader)
        bodies = [codec.encode_get_balance("a", mode) for mode in (LINEARIZABLE, Stale(), LINEARIZABLE)]
        first, stale, last = begin_together(callers, Method.GET_BALANCE, bodies, timeout_s=5.0)
        await trio.sleep(0.1)
        assert (codec.decode_get_balance(stale[0])[0], first, last) == (100, [], [])
        assert all(isinstance(answer, Refusal) for answer in await answers_to(world, [first, last]))


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "calls"), [(FrameKind.ERROR, 1), (FrameKind.ERROR, 2), (FrameKind.RESPONSE, 2)])
@in_world()
# K11.
async def test_transfers_whose_answer_from_the_leader_cannot_be_read_end_as_unknown(world, monkeypatch, kind, calls):
    await world.start()
    await world.wait_leader()
    async with callers_of(world, world.followers()[0]) as callers:
        pass_answer = ForwardedCall.pass_answer

        def pass_garbage(call, answer):
            pass_answer(call, attrs.evolve(answer, kind=kind, body=b"\xff"))
            callers.health.node.draining = True  # every later try is refused as not done

        monkeypatch.setattr(ForwardedCall, "pass_answer", pass_garbage)
        bodies = [pay(f"t{number}") for number in range(calls)]
        answers = await answers_to(world, begin_together(callers, Method.TRANSFER, bodies, timeout_s=0.5))
        assert [(one.reason, one.metadata["client_tx_id"]) for one in answers] == [
            ("OUTCOME_UNKNOWN", f"t{number}") for number in range(calls)
        ]


@pytest.mark.slow
@in_world()
async def test_call_that_is_given_up_is_not_sent_again_when_its_bundle_is_refused(world):
    await world.start()
    await world.wait_leader()
    async with callers_of(world, world.followers()[0]) as callers:
        before, answers = await balance_of(callers, "b"), []
        give_up = callers.calls.begin(Method.TRANSFER, pay("gone"), 60, answers.append)
        callers.calls.begin(Method.TRANSFER, pay("invalid", 0), 60, answers.append)
        callers.calls.flush()
        give_up()
        await trio.sleep(1)
        assert (len(answers), await balance_of(callers, "b")) == (1, before)


@in_world()
async def test_exception_in_the_second_try_of_a_call_ends_only_that_call(world, monkeypatch):
    await world.start()
    await world.wait_leader()
    async with callers_of(world, world.followers()[0]) as callers:
        link = callers.health.node.leader_link
        forward = link.forward

        def fail_for_one(frame, *others):
            if frame.method == Method.TRANSFER and b"bad" in frame.body:
                raise ValueError("a bug")
            return forward(frame, *others)

        monkeypatch.setattr(link, "forward", fail_for_one)
        answers = await answers_to(world, begin_together(callers, Method.TRANSFER, [pay("t"), pay("bad"), pay("", 0)]))
        assert [isinstance(answer, bytes) for answer in answers] == [True, False, False]


@pytest.mark.slow
@in_world(max_in_flight=9)
async def test_each_forwarded_call_of_a_bundle_takes_a_slot_of_the_follower(world):  # K13
    await world.start()
    await world.wait_leader()
    async with callers_of(world, world.followers()[0]) as callers:
        await callers.ask(Method.TRANSFER, pay("first"))
        for follower in world.followers():
            world.hosts[follower].committer.hang()
        begun = begin_together(callers, Method.TRANSFER, [pay(f"t{number}") for number in range(6)])
        await trio.sleep(0.02)
        assert callers.health.node.waiting_calls == 6
        for follower in world.followers():
            world.hosts[follower].committer.release()
        assert all(isinstance(answer, bytes) for answer in await answers_to(world, begun))
        assert callers.health.node.waiting_calls == 0

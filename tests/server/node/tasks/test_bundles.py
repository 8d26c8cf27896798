"""Writes that reach a leader together, on several connections, share a request. Each is treated as if alone."""

import logging
from collections import Counter

import pytest
import trio

from bankd.errors import Code, Refusal
from bankd.pb import ledger_pb2
from bankd.server.auth.callers import Caller, Callers, hash_token, make_token
from bankd.server.auth.limits import Rates
from bankd.server.auth.roles import Rights, Role
from bankd.server.node.io.receiver import DEFERRED_S_MAX
from bankd.server.node.io.sender import FrameSender
from bankd.server.node.replica_driver.node import Node
from bankd.testing.in_process.world import CLUSTER
from bankd.types import NO_FLOOR, Stale
from bankd.wire.client_codec import encode_get_balance, encode_submit_transfers
from bankd.wire.frames import FrameKind
from bankd.wire.hello import Hello, PeerRole
from bankd.wire.methods import Method
from bankd.wire.refusal_codec import decode_refusal
from tests.server.node.grpc.bundles import SUBMIT, UNKNOWN_FIELD, YEN, last_commands, move, recorded, submit
from tests.server.node.scenarios import in_world

TRANSFERS = Method.SUBMIT_TRANSFERS
ACCOUNTS = submit(
    "accounts", *[{"open": {"account": name, "floor": NO_FLOOR}} for name in "ab"], {"open": {"account": "c"}}
)
RIGHTS = {
    "admin": Rights(Role.ADMIN, caller="admin"),
    "shop": Rights(Role.TELLER, frozenset({"a", "c", "ext"}), caller="shop"),
    "twin": Rights(Role.TELLER, frozenset({"a", "c", "ext"}), caller="twin"),
    "tenant": Rights(Role.TELLER, prefixes=("a", "c", "ext"), caller="tenant", read_prefixes=("a", "c", "ext")),
}


def pay(tx_id, amount=1, source="a", target="b", **texts):
    optional = {name: [text] for name, text in texts.items()}
    return encode_submit_transfers([tx_id], [source], [target], [amount], optional)


def token_of(name):
    return make_token(name.encode().ljust(32))


class Workers:
    """Makes each call on a connection of its own."""

    def __init__(self, world, leader):
        self.node = world.node(leader)
        self._world, self._leader = world, leader

    async def send(self, method, bodies, callers=None, deadlines_ms=None):
        """Let the node find all these calls in one pass. Return their connections."""
        hellos = [
            Hello(role=PeerRole.CLIENT, cluster=CLUSTER, credentials=token_of(name).encode())
            for name in callers or ["admin"] * len(bodies)
        ]
        connections = [await self._world.dial(self._leader, hello) for hello in hellos]
        await trio.sleep(0.02)
        process = self._world.hosts[self._leader].process
        process.block()
        for connection, body, deadline_ms in zip(connections, bodies, deadlines_ms or [0] * len(bodies), strict=True):
            await connection.send(method, body, deadline_ms=deadline_ms)
        await trio.sleep(0.02)
        await process.resume()
        return connections

    async def ask(self, method, bodies, callers=None):
        return [await connection.receive() for connection in await self.send(method, bodies, callers)]

    def counts(self):
        counters = self.node.counters
        return Counter(counters.answered) + Counter(counters.refused) + counters.ledger_refusals


async def workers_of(world):
    await world.start()
    workers = Workers(world, await world.wait_leader())
    workers.node.access._path = "tokens.toml"
    workers.node.access._callers = Callers(
        {name: Caller(name, RIGHTS[name], hash_token(token_of(name))) for name in RIGHTS}
    )
    await world.wait_until(lambda: not workers.node.replica.awaits_first_raise)
    for body in (ACCOUNTS, YEN):
        [answer] = await workers.ask(SUBMIT, [body])
        assert answer.kind is FrameKind.RESPONSE
    return workers


def outcome(answer):
    """Return an answer without its places in the log."""
    if answer.kind is FrameKind.ERROR:
        return decode_refusal(answer.body)
    if answer.method == SUBMIT:
        response = ledger_pb2.SubmitTransactionsResponse.FromString(answer.body)
        places = response.outcomes
    else:
        response = ledger_pb2.SubmitTransfersResponse.FromString(answer.body)
        places = [response, *response.details]
    for place in places:
        place.index = place.time_ns = 0
    return response


def reasons(answers):
    return [getattr(outcome(answer), "reason", "ok") for answer in answers]


def transfers(name):
    return [
        pay(f"{name} 1", currency=""),
        pay(f"{name} 1", currency=""),
        pay(f"{name} 1", 2, currency=""),
        pay(f"{name} poor", source="c", currency=""),
        pay(f"{name} unknown account", target="nobody", currency=""),
        pay(f"{name} yen", source="ext", target="yen", currency="JPY"),
        pay(f"{name} unknown currency", currency="XXX"),
    ]


def transactions(name):
    _plain, yen, *refused, _up_to, taken, _yen_again, _two = recorded(name)
    conflict = submit(f"{name} plain", move("a", "c"))
    return [submit(f"{name} plain", move()), submit(f"{name} plain", move()), conflict, yen, *refused, taken]


@pytest.mark.parametrize("caller", ["admin", "shop", "tenant"])
@pytest.mark.parametrize(("method", "bodies"), [(TRANSFERS, transfers), (SUBMIT, transactions)])
@in_world()
async def test_calls_become_one_command_and_keep_their_outcomes_and_counters(world, method, bodies, caller):
    workers = await workers_of(world)
    before = workers.counts()
    alone = [answer for body in bodies("x") for answer in await workers.ask(method, [body], [caller])]
    between = workers.counts()
    together = await workers.ask(method, bodies("y"), [caller] * len(alone))
    assert list(map(outcome, together)) == list(map(outcome, alone))
    assert set(reasons(together)) == {"ok"}
    assert len(last_commands(workers.node)) == 1
    assert workers.counts() - between == between - before
    assert workers.node.waiting_calls == 0


@pytest.mark.parametrize("caller", ["admin", "shop"])
@in_world()
async def test_malformed_or_forbidden_call_changes_nothing_for_the_others(world, caplog, caller):
    workers = await workers_of(world)
    spoilers = {
        TRANSFERS: [pay("bad", 0), pay("bad")[:-1], pay("bad", source="@opening"), pay("bad", 1, "b", "a")],
        SUBMIT: [submit("bad"), submit("bad", move())[:-3], submit("bad", move()) + UNKNOWN_FIELD],
    }
    for method, good in ((TRANSFERS, pay), (SUBMIT, lambda tx_id: submit(tx_id, move()))):
        for number, bad in enumerate(spoilers[method][: 3 if caller == "admin" else 4]):
            [alone] = await workers.ask(method, [bad], [caller])
            before = workers.counts()
            caplog.clear()
            with caplog.at_level(logging.INFO, "bankd.node.audit"):
                bodies = [good(f"{method} before {number}"), bad, good(f"{method} after {number}")]
                answers = await workers.ask(method, bodies, [caller] * 3)
            reason = outcome(alone).reason
            assert (reasons(answers), outcome(answers[1])) == (["ok", reason, "ok"], outcome(alone))
            assert workers.counts() - before == {method: 2, (method, reason): 1}
            denials = [line for line in caplog.messages if "PERMISSION_DENIED" in line]
            assert len(denials) == (reason == "PERMISSION_DENIED")


@in_world()
async def test_callers_with_equal_rights_keep_their_names(world):  # K34
    workers = await workers_of(world)
    callers = ["shop", "twin"] * 2
    await workers.ask(TRANSFERS, [pay(f"t{number}") for number in range(4)], callers)
    rows = [workers.node.replica.ledger._transfers.find(f"t{number}") for number in range(4)]
    assert [row.optional["caller"] for row in rows] == callers
    assert list(map(len, last_commands(workers.node))) == [2, 2]


@in_world()
async def test_caller_does_not_get_the_rights_of_another_that_arrives_with_it(world):  # X02
    workers = await workers_of(world)
    bodies = [pay(f"t{number}", source="b", target="a") for number in range(3)]
    answers = await workers.ask(TRANSFERS, bodies, ["admin", "shop", "admin"])
    assert reasons(answers) == ["ok", "PERMISSION_DENIED", "ok"]
    assert workers.node.replica.ledger._transfers.find("t1") is None


@pytest.mark.slow
@in_world()
async def test_each_call_counts_for_the_rate_and_a_forbidden_one_does_not(world):
    workers = await workers_of(world)
    workers.node.rates = Rates(1)  # A quiet caller may make two calls at once.
    assert reasons(await workers.ask(TRANSFERS, [pay("1"), pay("2")])) == ["ok", "ok"]
    assert reasons(await workers.ask(TRANSFERS, [pay("3"), pay("4")])) == ["RATE_LIMITED"] * 2
    answers = await workers.ask(TRANSFERS, [pay("5", 1, "b", "a"), pay("6")], ["shop"] * 2)
    answers += await workers.ask(TRANSFERS, [pay("7"), pay("8")], ["shop"] * 2)
    assert reasons(answers) == ["PERMISSION_DENIED", "ok", "ok", "RATE_LIMITED"]


@pytest.mark.slow
@in_world(max_in_flight=9)
async def test_each_call_takes_a_slot_and_gives_it_back(world):  # K13
    workers = await workers_of(world)
    for name in "xy":
        for follower in world.followers():
            world.hosts[follower].committer.hang()
        connections = await workers.send(TRANSFERS, [pay(f"{name} {number}") for number in range(6)])
        connections += await workers.send(TRANSFERS, [pay(f"{name} {number}") for number in range(6, 9)])
        await trio.sleep(0.02)
        assert workers.node.waiting_calls == 8
        for follower in world.followers():
            world.hosts[follower].committer.release()
        assert reasons([await connection.receive() for connection in connections]) == ["ok"] * 8 + ["OVERLOADED"]


@pytest.mark.slow
@in_world()
async def test_each_call_ends_at_its_own_deadline(world):  # K11
    workers = await workers_of(world)
    for follower in world.followers():
        world.hosts[follower].committer.hang()
    bodies = [pay(f"t{number}") for number in range(4)]
    connections = await workers.send(TRANSFERS, bodies, deadlines_ms=[50, 30_000] * 2)
    assert reasons([await connection.receive() for connection in connections[::2]]) == ["OUTCOME_UNKNOWN"] * 2
    assert workers.node.counters.refused[TRANSFERS, "OUTCOME_UNKNOWN"] == 2
    for follower in world.followers():
        world.hosts[follower].committer.release()
    assert reasons([await connection.receive() for connection in connections[1::2]]) == ["ok"] * 2


@pytest.mark.slow
@in_world()
async def test_calls_go_alone_and_are_paid_once_if_the_replica_refuses_their_bundle(world, monkeypatch):
    workers = await workers_of(world)
    node = workers.node

    def refuse_once(messages, calls):
        if not calls:
            return Node.submit(node, messages, calls)
        monkeypatch.undo()
        [call] = calls
        node.calls_under_way += 1
        return node.reply([(call.reply_to, Refusal(Code.INVALID_ARGUMENT, "MALFORMED", "one of the rows"))])

    monkeypatch.setattr(node.receiver, "_submit", refuse_once)
    assert reasons(await workers.ask(TRANSFERS, [pay("t0"), pay("t1")])) == ["ok"] * 2
    assert list(map(len, last_commands(node))) == [1, 1]
    assert node.waiting_calls == 0


@pytest.mark.slow
@in_world()
async def test_connection_that_closes_takes_no_answer_from_the_others(world):
    workers = await workers_of(world)
    gone, *others = await workers.send(TRANSFERS, [pay(f"t{number}") for number in range(3)])
    await gone.stream.aclose()
    assert reasons([await connection.receive() for connection in others]) == ["ok"] * 2
    assert workers.node.waiting_calls == 0


@pytest.mark.slow
@in_world()
async def test_read_does_not_wait_for_followers_that_leave_a_burst_waiting(world):
    workers = await workers_of(world)
    reader = await world.dial(workers.node.replica.raft.leader_id)
    workers.node.replica._proposer._quick_until_ns = 2**63  # as on a fast network
    for follower in world.followers():
        world.hosts[follower].process.block()
    connections = await workers.send(TRANSFERS, [pay(f"t{number}") for number in range(3)])
    await trio.sleep(0.001)
    assert workers.node.receiver._defers_clients
    with trio.fail_after(2 * DEFERRED_S_MAX):
        await reader.call(Method.GET_BALANCE, encode_get_balance("a", Stale()))
    for follower in world.followers():
        await world.hosts[follower].process.resume()
    assert reasons([await connection.receive() for connection in connections]) == ["ok"] * 3
    assert not workers.node.receiver._defers_clients


@pytest.mark.slow
@in_world()
async def test_result_of_a_bundle_ends_the_stall_of_each_connection(world, monkeypatch):
    workers, stalled, expect_answer = await workers_of(world), [], FrameSender.expect_answer

    def stall(sender, size, is_write):
        expect_answer(sender, size, is_write)
        sender.writes_stall = True
        stalled.append(sender)

    monkeypatch.setattr(FrameSender, "expect_answer", stall)
    assert reasons(await workers.ask(TRANSFERS, [pay("t0"), pay("t1")])) == ["ok"] * 2
    assert [sender.writes_stall for sender in stalled] == [False] * 2

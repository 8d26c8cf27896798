"""Calls that wait at a node: what ends their wait, and who gets their answer."""

import attrs
import pytest
import trio

from bankd.core.ledger.commands import Leg
from bankd.core.ledger.core import Ledger
from bankd.core.ledger.queries import ChangePosition, ListChanges
from bankd.core.ledger.reads import history
from bankd.pb.ledger_pb2 import ListChangesRequest
from bankd.server.auth.roles import Role
from bankd.server.node.io.sender import FrameSender
from bankd.server.node.replica_driver.calls import PendingCall
from bankd.server.node.replica_driver.change_waits import ChangeWait, ChangeWaits
from bankd.server.node.tasks.watched_files import CHECK_INTERVAL_S
from bankd.testing.in_process.network import make_pair
from bankd.types import LINEARIZABLE, AtLeast, LegKind, Stale
from bankd.wire import client_codec as codec
from bankd.wire.frames import FrameKind
from bankd.wire.methods import Method
from bankd.wire.operator_calls import GetDigest, TriggerSnapshot
from bankd.wire.refusal_codec import decode_refusal
from tests.faults.in_process.harness.client import open_two
from tests.faults.in_process.harness.world import NODES
from tests.server.node.admission.protected import CREATE, TOKENS, connect, protect, reason, submit
from tests.server.node.admission.protected import certificates as certificates
from tests.server.node.admission.protected import tokens as tokens
from tests.server.node.scenarios import in_world

WAIT_S = 5


def waiting_for(account, after, mode=LINEARIZABLE, wait_s=WAIT_S):
    return Method.LIST_CHANGES, codec.encode_list_changes(
        ListChanges(None, account, 100), mode, str(after), wait_s * 1000
    )


async def amounts(caller):
    """Receive a page, and return the amounts of its transfers and the log index behind it."""
    changes, position, *_ = codec.decode_list_changes((await caller.receive()).body)
    return [record.amount for _, record, _ in changes], int(position.partition("-")[0])


@pytest.fixture
def reads(monkeypatch):
    """The accounts of all queries for changes that ledgers answer."""
    accounts, read = [], Ledger.read

    def noting_read(self, query, clock_ns=0):
        if isinstance(query, ListChanges):
            accounts.append(query.account)
        return read(self, query, clock_ns)

    monkeypatch.setattr(Ledger, "read", noting_read)
    return accounts


@pytest.mark.clusters
@pytest.mark.parametrize("mode", [LINEARIZABLE, Stale()])
@in_world()
async def test_a_commit_wakes_only_the_watches_that_it_concerns(world, reads, mode):
    await world.start()
    leader = await world.wait_leader()
    async with world.client() as client:
        await open_two(client)
        await client.open("quiet")
        opened = world.node(leader).replica.ledger.applied_index
        await client.open("later")  # so the position is not the latest one, as on a busy bank
        latest = world.node(leader).replica.ledger.applied_index
        await world.wait_until(lambda: all(node.replica.ledger.applied_index == latest for node in world.running()))
        quiet, paid, anything = [await world.dial(world.followers()[0]) for _ in range(3)]
        began_s = trio.current_time()
        await quiet.send(*waiting_for("quiet", opened, mode))
        await paid.send(*waiting_for("b", opened, mode))
        await anything.send(*waiting_for(None, latest, mode))
        await trio.sleep(0.5)
        reads.clear()
        for amount in range(1, 6):
            await client.move("a", "b", amount)
            await trio.sleep(0.3)
        assert (await amounts(paid))[0] == (await amounts(anything))[0] == [1]
        assert "quiet" not in reads
        assert await amounts(quiet) == ([], world.node(leader).replica.ledger.applied_index)
        assert trio.current_time() - began_s >= WAIT_S


@pytest.mark.slow
@in_world()
async def test_rows_of_other_kinds_end_no_wait_and_are_read_once(world, reads, monkeypatch):  # K35
    monkeypatch.setattr(history, "VALUES_READ_MAX", 3)  # so the four rows of the checks take two reads
    await world.start()
    leader = await world.wait_leader()
    async with world.client() as client:
        await open_two(client)
        latest = world.node(leader).replica.ledger.applied_index
        payments, updates, writer = [await world.dial(leader) for _ in range(3)]
        await payments.send(*waiting_for(None, latest, wait_s=30))
        request = ListChangesRequest(after=str(latest), wait_ms=30_000, kinds=["update"])
        await updates.send(Method.LIST_CHANGES, request.SerializeToString())
        await trio.sleep(0.5)
        reads.clear()
        checks = [Leg(LegKind.CHECK, "a", values={"balance_min": 0})] * 3
        assert await reason(writer, *submit("checks", *checks)) == ""
        await trio.sleep(3)
        assert (world.node(leader)._change_waits.count, len(reads)) == (2, 4)
        assert await reason(writer, *submit("freeze", Leg(LegKind.UPDATE, "a", values={"ceiling": 10**6}))) == ""
        with trio.fail_after(1):
            assert (await amounts(updates))[0] == [0]
            await client.move("a", "b", 7)
            assert (await amounts(payments))[0] == [7]


@pytest.mark.clusters
@in_world()
async def test_expiry_on_an_idle_cluster_wakes_the_watches_that_ask_for_it_on_every_node(world):  # K40
    await world.start()
    leader = await world.wait_leader()
    async with world.client() as client:
        await open_two(client)
    hold = Leg(LegKind.HOLD, "a", "b", 5, {"expires_in_ms": 3_000})
    assert await reason(await world.dial(leader), *submit("stay", hold)) == ""
    latest = world.node(leader).replica.ledger.applied_index
    watches = [await world.dial(node_id) for node_id in NODES]
    for watch, account in zip(watches, ("a", "b", None), strict=True):
        body = codec.encode_list_changes(
            ListChanges(None, account, kinds=("expire",)), LINEARIZABLE, str(latest), 30_000
        )
        await watch.send(Method.LIST_CHANGES, body)
    payments = await world.dial(leader)
    await payments.send(*waiting_for(None, latest, wait_s=30))
    with trio.fail_after(5):
        for watch in watches:
            [(_, row, _)], *_ = codec.decode_list_changes((await watch.receive()).body)
            assert (row.kind, row.optional["hold"]) == (LegKind.EXPIRE, "stay")
    await trio.sleep(1)
    assert world.node(leader)._change_waits.count == 1


@pytest.mark.slow
@in_world()
async def test_a_position_beyond_the_log_is_refused_without_a_wait(world):
    await world.start()
    caller = await world.dial(await world.wait_leader())
    with trio.fail_after(1):
        assert await reason(caller, *waiting_for(None, 99)) == "POSITION_UNKNOWN"


async def test_no_call_begins_to_wait_at_a_node_that_shuts_down():
    """The node would close its connection without an answer."""
    waits = ChangeWaits()
    call = PendingCall(FrameSender(make_pair()[0], bytes_max=1), 1, Method.LIST_CHANGES, None, 1, deadline_ns=9)
    wait = ChangeWait(call, ListChanges(ChangePosition(1, 0)), Stale(), until_ns=9, deadline_ns=9)
    assert waits.begin(attrs.evolve(wait), Ledger(), now_ns=0) is None
    assert len(waits.take_all()) == 1
    assert waits.begin(wait, Ledger(), now_ns=0) == wait.read()


@pytest.mark.slow
@in_world()
async def test_a_caller_that_has_left_gives_its_place_back(world):
    await world.start()
    node = world.node(leader := await world.wait_leader())
    caller = await world.dial(leader)
    await caller.send(*waiting_for(None, 0, wait_s=30))
    await world.wait_until(lambda: node._change_waits.count)
    await caller.stream.aclose()
    await world.wait_until(lambda: not node._change_waits.count, within_s=2)


@pytest.mark.clusters
@in_world()
async def test_a_call_that_waits_is_answered_by_the_rights_that_its_caller_has_then(world, certificates, tokens):
    """The reader and the teller are revoked, and the operator becomes a reader."""
    protect(world, certificates, tokens)
    await world.start()
    leader = await world.wait_leader()
    index = world.node(leader).replica.raft.last_index + 9
    calls = [
        (Role.READER, waiting_for(None, 0, wait_s=30), "UNAUTHENTICATED"),
        (Role.TELLER, (Method.GET_BALANCE, codec.encode_get_balance("a", AtLeast(index))), "UNAUTHENTICATED"),
        (Role.TELLER, (Method.GET_BALANCE, codec.encode_get_balance("none", AtLeast(index))), "UNAUTHENTICATED"),
        (Role.OPERATOR, (Method.GET_DIGEST, codec.encode_request(GetDigest(index))), "PERMISSION_DENIED"),
        (Role.OPERATOR, (Method.TRIGGER_SNAPSHOT, codec.encode_request(TriggerSnapshot(index))), "PERMISSION_DENIED"),
        (Role.OPERATOR, waiting_for(None, 0, wait_s=30), ""),
    ]
    callers = [await connect(world, certificates, NODES[0], TOKENS[role]) for role, _, _ in calls]
    for caller, (_, call, _) in zip(callers, calls, strict=True):
        await caller.send(*call)
    await trio.sleep(0.5)
    text = tokens.read_text()
    tokens.write_text(text[text.index("[operator]") :].replace('role = "operator"', 'role = "reader"'))
    await trio.sleep(3 * CHECK_INTERVAL_S)
    assert world.node(NODES[0])._change_waits.count == 1, "a revoked caller does not keep its place"
    admin = await connect(world, certificates, leader, TOKENS[Role.ADMIN])
    for _ in range(9):
        await admin.call(*CREATE)
    frames = [await caller.receive() for caller in callers]
    reasons = [decode_refusal(frame.body).reason if frame.kind is FrameKind.ERROR else "" for frame in frames]
    assert reasons == [expected for _, _, expected in calls]


@pytest.mark.clusters
@in_world()
async def test_a_write_gets_its_outcome_although_its_caller_is_revoked_meanwhile(world, certificates, tokens):
    """A refusal would say that nothing was written."""
    protect(world, certificates, tokens)
    await world.start()
    leader = await world.wait_leader()
    admin = await connect(world, certificates, leader, TOKENS[Role.ADMIN])
    for host in world.hosts.values():
        host.committer.hang()
    await admin.send(*CREATE)
    await world.wait_until(lambda: world.node(leader).calls_under_way)
    tokens.write_text("")
    for _ in range(2):
        world.node(leader).access.refresh()
    for host in world.hosts.values():
        host.committer.release()
    assert (await admin.receive()).kind is FrameKind.RESPONSE
    assert await reason(admin, *CREATE) == "UNAUTHENTICATED"

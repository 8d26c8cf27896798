"""The line that each administrative action leaves in the log of the node that the caller is connected to."""

import re

import trio

from bankd.auth.roles import ADMINISTRATIVE, Role
from bankd.client import BankClient
from bankd.testing.in_process.client import client_environment
from bankd.testing.in_process.scheduler import Process
from bankd.testing.in_process.world import CLUSTER, address_of
from bankd.wire.client_codec import encode_digest
from bankd.wire.hello import Hello, PeerRole
from bankd.wire.methods import Method
from tests.in_process.harness.world import NODES, run_world
from tests.node.admission.test_access import TOKENS, certificates, connect, protect, reason, tokens, wait_version  # noqa: F401
from tests.node.io.test_encryption import greet


def lines(caplog):
    """What was logged since the last call."""
    found = [record.getMessage() for record in caplog.records if record.getMessage().startswith("audit ")]
    caplog.clear()
    return found


def client_of(world, node_id, **arguments):
    return BankClient(
        [address_of(node_id)], environment=client_environment(world.network, Process("operator"), seed=1), **arguments
    )


def test_every_administrative_call_leaves_one_line_with_caller_and_result(certificates, tokens, caplog):  # noqa: F811
    async def scenario(world):
        protect(world, certificates, tokens)
        await world.start()
        leader = await world.wait_leader()
        await wait_version(world, 3)
        for node_id in NODES:  # two of them forward most calls
            for token, who in ((TOKENS[Role.OPERATOR], "operator"), (TOKENS[Role.READER], "reader"), ("", "guest")):
                caller = await connect(world, certificates, node_id, token, name="guest")
                for method in sorted(ADMINISTRATIVE - {Method.TRANSFER_LEADERSHIP}):
                    lines(caplog)
                    await trio.sleep(0.2)  # more are not logged if they are refused
                    result = await reason(caller, method) or "OK"
                    call = method.name.lower()
                    [line] = lines(caplog)
                    assert re.fullmatch(f"audit who={who} host=\\S+ call={call} what='.*' result={result}", line)
        assert await world.wait_leader() == leader

    run_world(scenario)


def test_other_calls_leave_none(certificates, tokens, caplog):  # noqa: F811
    async def scenario(world):
        protect(world, certificates, tokens)
        await world.start()
        await world.wait_leader()
        caller = await connect(world, certificates, NODES[0], TOKENS[Role.ADMIN])
        for method in set(Method) - ADMINISTRATIVE:
            await reason(caller, method)
        assert lines(caplog) == []

    run_world(scenario)


def test_action_of_many_calls_leaves_one_line(caplog):
    """A client asks again until a node is added or removed, and reads a snapshot in parts."""

    async def scenario(world):
        await world.start()
        leader = await world.wait_leader()
        follower = next(node_id for node_id in NODES if node_id != leader)
        async with client_of(world, follower) as bank:
            await world.join("n4", leader)
            await world.wait_until(lambda: "n4" in world.node(leader).mesh.members)
            await bank.create_account("a")
            await bank.cluster.add_node("n4", timeout_s=30.0)
            assert lines(caplog) == ["audit who=anonymous host=? call=change_members what='add n4' result=OK"]
            await bank.cluster.remove_node("n4", timeout_s=30.0)
            assert lines(caplog) == ["audit who=anonymous host=? call=change_members what='remove n4' result=OK"]
            taken = await bank.cluster.snapshot(address_of(follower))
            [line] = lines(caplog)
            assert f"call=trigger_snapshot what='at index {taken.index}' result=OK" in line
            for _ in range(2):
                await bank.cluster.fetch_snapshot(taken, ignore, endpoint=address_of(follower))
                [line] = lines(caplog)
                assert f"call=read_snapshot what='snapshot {taken.index}-{taken.term}' result=OK" in line

    run_world(scenario)


async def ignore(data):
    await trio.lowlevel.checkpoint()


def test_calls_without_a_pause_cannot_fill_the_disk(caplog):
    async def scenario(world):
        await world.start(NODES[0])
        caller = await world.connect(NODES[0])
        assert await greet(caller, Hello(PeerRole.CLIENT, CLUSTER)) == ""
        for body, expected in ((b"\xff" * 5000, "REQUEST_MALFORMED"), (encode_digest(1), "")):
            lines(caplog)
            for _ in range(100):
                assert await reason(caller, Method.GET_DIGEST, body) == expected
            assert 1 < len(lines(caplog)) < 50

    run_world(scenario)

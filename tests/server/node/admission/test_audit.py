"""The lines that administrative actions, denials and opening balances leave in the log of the caller's node."""

import logging
import re

import pytest
import trio

from bankd.client import BankClient
from bankd.server.auth.roles import ADMINISTRATIVE, ALLOWED, Role
from bankd.testing.in_process.client import client_environment
from bankd.testing.in_process.scheduler import Process
from bankd.testing.in_process.world import CLUSTER, address_of
from bankd.wire.client_codec import encode_create_account, encode_request
from bankd.wire.hello import Hello, PeerRole
from bankd.wire.methods import Method
from bankd.wire.operator_calls import GetDigest
from tests.faults.in_process.harness.world import NODES, run_world
from tests.server.node.admission.protected import (
    TOKENS,
    certificates,  # noqa: F401
    connect,
    pay,
    protect,
    reason,
    tokens,  # noqa: F401
    wait_version,
)
from tests.server.node.io.encryption import dial_tls, greet
from tests.wire.tls.certificates import client

OF_SHIPPERS = {Method.CONFIRM_BACKUP, Method.FOLLOW_ARCHIVE}  # A shipper sends them all the time.


@pytest.fixture(autouse=True)
def level(caplog):
    caplog.set_level(logging.INFO, "bankd.node.audit")


def lines(caplog):
    """What was logged since the last call."""
    found = [record.getMessage() for record in caplog.records if record.getMessage().startswith("audit ")]
    caplog.clear()
    return found


def client_of(world, node_id, **arguments):
    return BankClient(
        [address_of(node_id)], environment=client_environment(world.network, Process("operator"), seed=1), **arguments
    )


@pytest.mark.clusters
def test_every_administrative_call_leaves_one_line_with_caller_and_result(certificates, tokens, caplog):  # noqa: F811
    async def scenario(world):
        protect(world, certificates, tokens)
        await world.start()
        leader = await world.wait_leader()
        await wait_version(world, 3)
        for node_id in NODES:  # two of them forward most calls
            for token, who in ((TOKENS[Role.OPERATOR], "operator"), (TOKENS[Role.READER], "reader"), ("", "guest")):
                caller = await connect(world, certificates, node_id, token, name="guest")
                for method in sorted(ADMINISTRATIVE - OF_SHIPPERS - {Method.TRANSFER_LEADERSHIP}):
                    lines(caplog)
                    await trio.sleep(0.2)  # more are not logged if they are refused
                    result = await reason(caller, method) or "OK"
                    call = method.name.lower()
                    [line] = lines(caplog)
                    assert re.fullmatch(f"audit who={who} host=\\S+ call={call} what='.*' result={result}", line)
        assert await world.wait_leader() == leader

    run_world(scenario)


@pytest.mark.clusters
def test_other_calls_leave_none(certificates, tokens, caplog):  # noqa: F811
    async def scenario(world):
        protect(world, certificates, tokens)
        await world.start()
        await world.wait_leader()
        caller = await connect(world, certificates, NODES[0], TOKENS[Role.ADMIN])
        for method in ALLOWED.keys() - ADMINISTRATIVE | OF_SHIPPERS:
            await reason(caller, method)
        assert lines(caplog) == []

    run_world(scenario)


@pytest.mark.clusters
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


@pytest.mark.slow
def test_calls_without_a_pause_cannot_fill_the_disk(caplog):
    async def scenario(world):
        await world.start(NODES[0])
        caller = await world.connect(NODES[0])
        assert await greet(caller, Hello(PeerRole.CLIENT, CLUSTER)) == ""
        for body, expected in ((b"\xff" * 5000, "REQUEST_MALFORMED"), (encode_request(GetDigest(1)), "")):
            lines(caplog)
            for _ in range(100):
                assert await reason(caller, Method.GET_DIGEST, body) == expected
            assert 1 < len(lines(caplog)) < 50

    run_world(scenario)


@pytest.mark.clusters
def test_every_denied_call_leaves_one_line_with_its_caller(certificates, tokens, caplog):  # noqa: F811
    async def scenario(world):
        protect(world, certificates, tokens)
        await world.start()
        await world.wait_leader()
        await wait_version(world, 3)
        for node_id in NODES:
            teller = await connect(world, certificates, node_id, TOKENS[Role.TELLER])
            guest = await connect(world, certificates, node_id, name="guest")
            untrusted = await dial_tls(world, certificates.credentials(client("nobody", CLUSTER)), node_id)
            for _ in range(2):  # Only the calls of a known caller are logged again.
                await reason(teller, Method.SUBMIT_TRANSFERS, pay("other"))
                await reason(guest, Method.LIST_ACCOUNTS)
            await greet(untrusted, Hello(PeerRole.CLIENT, CLUSTER, credentials=b"bank_made_up"))
            assert [re.sub(" (host=\\S+|what='.*')", "", line) for line in lines(caplog)] == [
                "audit who=teller call=submit_transfers result=PERMISSION_DENIED",
                "audit who=guest call=list_accounts result=UNAUTHENTICATED",
                "audit who=teller call=submit_transfers result=PERMISSION_DENIED",
                "audit who=? call=connect result=UNAUTHENTICATED",
            ]

    run_world(scenario)


@pytest.mark.slow
def test_flood_of_denied_calls_is_counted_and_hides_no_other_caller(certificates, tokens, caplog):  # noqa: F811
    async def scenario(world):
        protect(world, certificates, tokens)
        await world.start(NODES[0])
        teller, reader = [
            await connect(world, certificates, NODES[0], TOKENS[one]) for one in (Role.TELLER, Role.READER)
        ]
        for caller in [teller] * 100 + [reader]:
            await reason(caller, Method.SUBMIT_TRANSFERS, pay("other"))
        await trio.sleep(3)
        held_back = sum(map(int, re.findall(r"lines_held_back count=(\d+) who=teller kind=denied", caplog.text)))
        *of_teller, last = lines(caplog)
        assert (len(of_teller) < 50, len(of_teller) + held_back, "who=reader" in last) == (True, 100, True)

    run_world(scenario)


@pytest.mark.clusters
def test_opening_balance_is_logged_where_its_caller_is_connected(certificates, tokens, caplog):  # noqa: F811
    async def scenario(world):
        protect(world, certificates, tokens)
        await world.start()
        await world.wait_leader()
        for node_id in NODES:
            admin = await connect(world, certificates, node_id, TOKENS[Role.ADMIN])
            for account, balance, request_id, result in (
                (node_id, 500, node_id, "OK"),
                (node_id, 500, node_id, "REPEATED"),
                (node_id, 500, None, ""),  # It exists.
                (f"{node_id}-empty", 0, None, ""),
            ):
                await reason(admin, Method.CREATE_ACCOUNT, encode_create_account(account, balance, request_id))
                line = f"audit who=admin host=? call=create_account what='opening balance 500 for {node_id}' result="
                assert lines(caplog) == ([line + result] if result else [])

    run_world(scenario)

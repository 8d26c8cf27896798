"""A dry run at a node: every role may make one, and learns what its rights would change (K37)."""

import pytest
import trio

from bankd.core.ledger.commands import Leg
from bankd.pb import ledger_pb2
from bankd.server.auth.roles import Role
from bankd.types import DRY_RUNS_MAX, LINEARIZABLE, AtLeast, LegKind
from bankd.wire import client_codec as codec
from bankd.wire.dry_run import encode_dry_request
from bankd.wire.frames import REQUEST, encode_frame
from bankd.wire.methods import Method
from bankd.wire.transactions import transactions_request
from tests.core.ledger.legs import pay, transaction
from tests.faults.in_process.harness.world import NODES
from tests.server.node.admission.protected import TOKENS, connect, forced, opening, protect, reason, submit
from tests.server.node.admission.protected import certificates as certificates
from tests.server.node.admission.protected import tokens as tokens
from tests.server.node.scenarios import in_world


def request(*calls, mode=LINEARIZABLE):
    return encode_dry_request(calls, codec.encode_read_mode(mode), 0, (), {})


@pytest.mark.clusters
@in_world()
async def test_it_says_whether_the_call_would_be_denied_and_whom_it_could_force(world, certificates, tokens):
    protect(world, certificates, tokens)
    await world.start()
    leader = await world.wait_leader()
    admin = await connect(world, certificates, leader, TOKENS[Role.ADMIN])
    assert await reason(admin, *submit("setup", opening("shop-1"), opening("other", state="frozen"))) == ""
    follower, rows = next(name for name in NODES if name != leader), world.running()[0].replica.ledger
    found = {}
    for role in Role:
        caller = await connect(world, certificates, follower, TOKENS[role])
        frame = await caller.call(Method.DRY_RUN, request(submit("t", forced("shop-1", "other"))))
        response = ledger_pb2.DryRunResponse.FromString(frame.body)
        found[role] = (response.denied, response.answers[0].submit_transactions.outcomes[0].reason)
    assert found == dict.fromkeys(Role, (True, "")) | {Role.ADMIN: (False, ""), Role.MANAGER: (False, "ACCOUNT_FROZEN")}
    await trio.sleep(1)
    assert rows.transfer_count == 3


@pytest.mark.clusters
@in_world()
async def test_an_idle_node_decides_at_the_time_of_its_clock_and_not_of_the_last_entry(world, certificates, tokens):
    protect(world, certificates, tokens)
    await world.start()
    leader = await world.wait_leader()
    admin = await connect(world, certificates, leader, TOKENS[Role.ADMIN])
    assert await reason(admin, *submit("setup", opening("a"))) == ""
    await trio.sleep(3)
    for name in NODES:
        caller = await connect(world, certificates, name, TOKENS[Role.READER])
        frame = await caller.call(Method.DRY_RUN, request(submit("t", opening("b"))))
        [outcome] = ledger_pb2.DryRunResponse.FromString(frame.body).answers[0].submit_transactions.outcomes
        assert outcome.time_ns - world.running()[0].replica.ledger.last_time_ns > 2e9


@pytest.mark.faults
@in_world()
async def test_a_node_takes_only_a_few_at_a_time_and_other_reads_go_on(world, certificates, tokens):
    protect(world, certificates, tokens)
    await world.start()
    leader = await world.wait_leader()
    waiting, other = [await connect(world, certificates, leader, TOKENS[Role.READER]) for _ in range(2)]
    check = submit("t", Leg(LegKind.CHECK, "a", values={"balance_min": 0}))
    for call_id in range(1, DRY_RUNS_MAX + 1):
        body = request(check, mode=AtLeast(10**6))
        await waiting.stream.send_all(encode_frame(REQUEST, Method.DRY_RUN, call_id, body, deadline_ms=2000))
    await trio.sleep(1)
    assert await reason(other, Method.DRY_RUN, request()) == "OVERLOADED"
    assert await reason(other, Method.GET_BALANCE, codec.encode_get_balance("@opening", LINEARIZABLE)) == ""
    await trio.sleep(3)
    assert await reason(other, Method.DRY_RUN, request()) == ""


@pytest.mark.seeds
@in_world()
async def test_one_whose_answer_fits_no_frame_is_refused_and_the_node_goes_on(world, certificates, tokens):
    protect(world, certificates, tokens)
    await world.start()
    leader = await world.wait_leader()
    admin, reader = [await connect(world, certificates, leader, TOKENS[role]) for role in (Role.ADMIN, Role.READER)]
    legs, texts = [pay("a" * 128, "b" * 128, 1)] * 1000, {"memo": "m" * 256, "reference": "r" * 128}
    ids = []
    for letter in "xyz":
        long = transaction(letter * 120, *legs, labels={"k": "v" * 500}, **texts)
        assert await reason(admin, Method.SUBMIT_TRANSACTIONS, transactions_request([long]).SerializeToString()) == ""
        ids += long.row_ids
    call = Method.SUBMIT_TRANSFERS, codec.encode_submit_transfers(ids, *[[one] * len(ids) for one in ("a", "b", 1)])
    body = encode_dry_request([call], codec.encode_read_mode(LINEARIZABLE), 0, [f"row {id_}" for id_ in ids], {})
    assert await reason(reader, Method.DRY_RUN, body) == "REQUEST_TOO_LARGE"
    assert await reason(reader, Method.DRY_RUN, request(call)) == ""

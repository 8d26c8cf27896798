"""The caller on each row, and the accounts that it may not force, at the leader and through a follower (K29, K34)."""

import pytest
import trio

from bankd.core.ledger.commands import Leg
from bankd.core.versions import NEWEST_VERSIONS
from bankd.errors import ProtocolError
from bankd.server.auth.roles import Rights, Role
from bankd.server.node.admission.writes import authorize_write
from bankd.server.node.tasks.watched_files import CHECK_INTERVAL_S
from bankd.types import LegKind, Reason
from bankd.wire import client_codec as codec
from bankd.wire.frames import CHECKED, FRAME_BYTES_MAX, HEADER_BYTES, encode_frame
from bankd.wire.methods import Method
from bankd.wire.peers.origins import join_checked, origin_of, split_checked
from bankd.wire.transactions import decode_transactions_done
from tests.faults.in_process.harness.world import NODES
from tests.server.node.admission.protected import (
    TOKENS,
    callers_of,
    connect,
    forced,
    opening,
    protect,
    reason,
    submit,
)
from tests.server.node.admission.protected import certificates as certificates
from tests.server.node.admission.protected import tokens as tokens
from tests.server.node.scenarios import in_world


def pay(tx_id):
    return Method.SUBMIT_TRANSFERS, codec.encode_submit_transfers([tx_id], ["mine"], ["b"], [1])


@pytest.mark.clusters
@in_world()
async def test_each_row_has_the_caller_that_first_sent_it(world, certificates, tokens):
    protect(world, certificates, tokens, required=False)
    await world.start()
    await world.wait_leader()
    proofs = {
        "admin": {"token": TOKENS[Role.ADMIN]},
        "teller": {"name": "teller"},  # by its certificate
        "unlisted": {"name": "unlisted"},
    }
    check = Leg(LegKind.CHECK, "mine", values={"balance_min": 0})
    for node_id in NODES:
        for name, proof in proofs.items():
            caller = await connect(world, certificates, node_id, **proof)
            assert await reason(caller, *pay(f"{node_id} {name}")) == ""
            assert await reason(caller, *submit(f"{node_id} {name} both", check, check)) == ""
            assert await reason(caller, *pay(f"{NODES[0]} admin")) == ""  # a retry, by another caller
    await trio.sleep(1)
    for node_id in NODES:
        for name in proofs:
            assert callers_of(world, f"{node_id} {name}") == (name,)
            assert callers_of(world, f"{node_id} {name} both") == (name,) * 3


@pytest.mark.clusters
@in_world()
async def test_caller_that_is_renamed_gets_its_new_name_on_an_open_connection(world, certificates, tokens):
    protect(world, certificates, tokens)
    await world.start()
    caller = await connect(world, certificates, await world.wait_leader(), TOKENS[Role.ADMIN])
    tokens.write_text(tokens.read_text().replace("[admin]", "[root]"))
    await trio.sleep(3 * CHECK_INTERVAL_S)
    assert await reason(caller, *pay("t")) == ""
    await trio.sleep(1)
    assert callers_of(world, "t") == ("root",)


@pytest.mark.clusters
@in_world()
async def test_manager_forces_its_own_accounts_but_not_those_of_others(world, certificates, tokens):
    protect(world, certificates, tokens)
    await world.start()
    admin = await connect(world, certificates, await world.wait_leader(), TOKENS[Role.ADMIN])
    frozen = [opening(account, state="frozen") for account in ("shop-1", "shop-2", "other")]
    assert await reason(admin, *submit("open", *frozen, opening("free"))) == ""
    expected = {"shop-2": Reason.OK, "free": Reason.OK, "other": Reason.ACCOUNT_FROZEN}
    for node_id in NODES:
        manager = await connect(world, certificates, node_id, TOKENS[Role.MANAGER])
        for target, outcome in expected.items():
            frame = await manager.call(*submit(f"{node_id} {target}", forced("shop-1", target)))
            assert decode_transactions_done(frame.body, 1).outcomes[0].reason is outcome
    await trio.sleep(1)
    assert len({node.replica.ledger.digest for node in world.running()}) == 1


@pytest.mark.clusters
@in_world()
async def test_manager_forces_holds_and_captures_past_no_freeze_of_others(world, certificates, tokens):
    protect(world, certificates, tokens)
    await world.start()
    admin = await connect(world, certificates, await world.wait_leader(), TOKENS[Role.ADMIN])
    manager = await connect(world, certificates, world.followers()[0], TOKENS[Role.MANAGER])

    async def outcome(caller, tx_id, kind, source, target, **values):
        frame = await caller.call(*submit(tx_id, Leg(kind, source, target, 5, {"force": True, **values})))
        return decode_transactions_done(frame.body, 1).outcomes[0].reason

    frozen = [opening(account, state="frozen") for account in ("shop-1", "shop-2", "other")]
    assert await reason(admin, *submit("open", *frozen)) == ""
    assert await outcome(manager, "own", LegKind.HOLD, "shop-1", "shop-2") is Reason.OK
    assert await outcome(manager, "own paid", LegKind.CAPTURE, "shop-1", "shop-2", hold="own") is Reason.OK
    assert await outcome(manager, "out", LegKind.HOLD, "shop-1", "other") is Reason.ACCOUNT_FROZEN
    assert await outcome(admin, "in", LegKind.HOLD, "other", "shop-1") is Reason.OK
    assert await outcome(manager, "in paid", LegKind.CAPTURE, "other", "shop-1", hold="in") is Reason.ACCOUNT_FROZEN


@pytest.mark.slow
@in_world()
async def test_client_that_names_an_origin_loses_its_connection(world):
    await world.start()
    caller = await world.dial(leader := await world.wait_leader())
    method, body = pay("t")
    await caller.stream.send_all(encode_frame(CHECKED, method, 1, join_checked(origin_of("admin"), body)))
    with pytest.raises((trio.EndOfChannel, trio.BrokenResourceError)):
        await caller.receive()
    assert world.node(leader).replica.ledger.transfer_count == 0


@pytest.mark.slow
@in_world()
async def test_first_write_of_a_new_cluster_may_be_a_transaction_although_a_member_is_missing(world):
    await world.start(*NODES[:2])
    await world.wait_leader()
    async with world.client(*NODES[:2]) as user:
        await user.bank.add_currency("JPY", exponent=0)
        assert len(await user.bank.list_currencies()) == 2


def test_write_that_would_fit_no_frame_with_its_origin_is_too_large():
    largest = bytes(FRAME_BYTES_MAX - HEADER_BYTES)
    admin = Rights(Role.ADMIN, caller="ann")
    assert authorize_write(admin, Method.TRANSFER, largest, NEWEST_VERSIONS)[0].reason == "REQUEST_TOO_LARGE"


@pytest.mark.parametrize("body", [b"", b"\0\0", b"\3\0\0\0ab"])
def test_checked_frame_that_ends_early_breaks_the_protocol(body):
    with pytest.raises(ProtocolError):
        split_checked(body)


@pytest.mark.clusters
@in_world()
async def test_rest_of_a_write_keeps_its_caller_if_a_payment_lacks_its_currency(world, certificates, tokens):
    protect(world, certificates, tokens)
    await world.start()
    await world.wait_leader()
    yen = Leg(LegKind.CURRENCY, values={"currency": "JPY", "exponent": 0})
    for node_id in NODES:
        admin = await connect(world, certificates, node_id, TOKENS[Role.ADMIN])
        await admin.call(*submit("setup", yen, opening("y1", currency="JPY"), opening("y2", currency="JPY")))
        method, lacking = submit("lacks", forced("y1", "y2"))
        _, other = submit(node_id, forced("y1", "y2", currency="JPY"))
        done = decode_transactions_done((await admin.call(method, lacking + other)).body, 2)
        assert [(one.reason, one.needed_currency) for one in done.outcomes] == [
            (Reason.CURRENCY_MISMATCH, "JPY"),
            (Reason.OK, ""),
        ]
        ids, columns = ["lacks", f"{node_id} row"], {"currency": ["", "JPY"], "memo": ["", "rent"]}
        batch = codec.encode_submit_transfers(ids, ["y2"] * 2, ["y1"] * 2, [1, 1], columns)
        rows = codec.decode_submit_transfers((await admin.call(Method.SUBMIT_TRANSFERS, batch)).body, 2)
        assert (rows.details[0].needed_currency, rows.outcomes[1]) == ("JPY", Reason.OK.status)
    await trio.sleep(1)
    for node_id in NODES:
        assert callers_of(world, node_id) == callers_of(world, f"{node_id} row") == ("admin",)

"""Money ends by the clocks of the majority, in bundles of gRPC calls and alone, also while nobody writes (K55)."""

import pytest
import trio

from bankd.pb import bank_pb2, ledger_pb2
from bankd.testing.in_process.host import EPOCH_NS
from bankd.types import LINEARIZABLE
from bankd.wire import client_codec as codec
from bankd.wire.methods import Method
from tests.server.node.grpc.bundles import SUBMIT, answers_to, begin_together, outcome, pay, submit
from tests.server.node.grpc.callers import callers_of
from tests.server.node.scenarios import in_world

S = 10**9
BALANCE = codec.encode_get_balance("a", LINEARIZABLE)


@pytest.mark.clusters
@pytest.mark.parametrize("offset_ns", [86_400 * S, -86_400 * S])
@in_world()
async def test_money_ends_on_time_although_the_clock_of_the_leader_is_wrong(world, offset_ns):
    await world.start()
    leader = await world.wait_leader()
    async with callers_of(world, leader) as callers:

        async def together(method, bodies):
            return await answers_to(world, begin_together(callers, method, bodies))

        async def shown():
            balances = [
                *await together(Method.GET_BALANCE, [BALANCE] * 2),
                await callers.ask(Method.GET_BALANCE, BALANCE),
            ]
            listed = ledger_pb2.ListAccountsResponse.FromString(await callers.ask(Method.LIST_ACCOUNTS, b"")).accounts[
                0
            ]
            return {
                (one.available, one.expired) for one in (*map(bank_pb2.GetBalanceResponse.FromString, balances), listed)
            }

        async def reasons(*ids):
            return {outcome(answer).reason for answer in await together(Method.TRANSFER, [pay(id_) for id_ in ids])}

        end_ns = EPOCH_NS + int((trio.current_time() + 8) * S)
        await callers.ask(SUBMIT, submit("end", {"update": {"account": "a", "spend_until": end_ns}}))
        world.hosts[leader].wall_offset_ns = offset_ns
        await trio.sleep(3)
        assert (await reasons("1", "2"), await shown()) == ({""}, {(98, False)})
        index = world.node(leader).replica.ledger.applied_index
        await trio.sleep(6)
        assert (await shown(), world.node(leader).replica.ledger.applied_index) == ({(0, True)}, index)
        assert await reasons("3", "4") == {"ACCOUNT_EXPIRED"}

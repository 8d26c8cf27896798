"""Holds and velocity limits in bundles of gRPC calls: each call gets the answer that it would get alone."""

import pytest

from bankd.pb import bank_pb2
from bankd.types import LINEARIZABLE
from bankd.wire import client_codec as codec
from bankd.wire.methods import Method
from tests.server.node.grpc.bundles import (
    LIMITED,
    SUBMIT,
    YEN,
    answers_to,
    begin_together,
    last_commands,
    move,
    outcome,
    outcomes,
    pay,
    step,
    submit,
)
from tests.server.node.grpc.callers import callers_of
from tests.server.node.scenarios import in_world


def with_holds(name):
    """Calls that leave nothing held, and use up no limit."""
    yen = {"source": "ext", "target": "yen", "currency": "JPY"}
    return [
        submit(f"{name} hold", step("hold", amount=9, **yen)),
        submit(f"{name} plain", move(), move("b", "a")),
        submit(f"{name} too much", step("capture", hold=f"{name} hold", amount=10, **yen)),
        submit(f"{name} part", step("release", hold=f"{name} hold", amount=2, **yen)),
        submit(f"{name} out", step("hold", "out", amount=6)),
        submit(f"{name} rest", step("capture", hold=f"{name} hold", rest=True, **yen)),
        submit(f"{name} in", move(), move(target="in")),
    ]


@pytest.mark.slow
@pytest.mark.parametrize("at_leader", [True, False])
@in_world()
async def test_holds_limits_and_balances_get_the_same_answers_together_as_alone(world, at_leader):
    await world.start()
    leader = await world.wait_leader()
    async with callers_of(world, leader if at_leader else world.followers()[0]) as callers:

        async def together(method, bodies):
            return await answers_to(world, begin_together(callers, method, bodies))

        await together(SUBMIT, [YEN, LIMITED])
        alone = [outcomes(await callers.ask(SUBMIT, body)) for body in with_holds("alone")]
        assert list(map(outcomes, await together(SUBMIT, with_holds("together")))) == alone
        assert [len(one.transactions) for one in last_commands(world.node(leader))] == [len(alone)]
        assert [one.outcomes[0].exceeded.limit.direction for one in alone] == ["", "", "", "", "out", "", "in"]
        assert [len(one.currencies) for one in alone] == [1, 0, 1, 1, 0, 1, 0]

        paid = await together(
            Method.TRANSFER, [pay("1", 4, "out"), pay("2", 2, "out"), pay("3"), pay("4", target="in")]
        )
        uses = [outcome(answer).exceeded for answer in paid]
        assert [(use.limit.period, use.amount) for use in uses] == [("", 0), ("day", 4), ("", 0), ("week", 0)]
        assert list(map(len, last_commands(world.node(leader)))) == [4]

        await callers.ask(SUBMIT, submit("stay", step("hold", amount=30)))
        found = await together(Method.GET_BALANCE, [codec.encode_get_balance(one, LINEARIZABLE) for one in "ab"])
        balances = map(bank_pb2.GetBalanceResponse.FromString, found)
        assert [(one.held, one.incoming, one.available) for one in balances] == [(30, 0, 69), (0, 30, 5)]

"""Transactions and currencies in bundles of gRPC calls: each call gets the answer that it would get alone."""

import pytest
import trio

from bankd.errors import Refusal
from bankd.pb import bank_pb2
from bankd.server.auth.callers import Caller, hash_token, make_token
from bankd.server.auth.callers import Callers as KnownCallers
from bankd.server.auth.roles import Rights, Role
from bankd.types import LINEARIZABLE
from bankd.wire import client_codec as codec
from bankd.wire.methods import Method
from tests.server.node.admission.protected import callers_of as recorded_callers
from tests.server.node.grpc.bundles import (
    SUBMIT,
    UNKNOWN_FIELD,
    YEN,
    answers_to,
    begin_together,
    move,
    outcome,
    outcomes,
    pay,
    recorded,
    submit,
)
from tests.server.node.grpc.callers import balance_of, callers_of, callers_that_lose_their_leader
from tests.server.node.scenarios import in_world

REFUSED = [submit("zero", move(amount=0)), submit("new", move()) + UNKNOWN_FIELD, submit("cut", move())[:-3], b""]


@pytest.mark.slow
@pytest.mark.parametrize("at_leader", [True, False])
@in_world()
async def test_transactions_get_the_same_answers_together_as_alone(world, at_leader):
    await world.start()
    leader = await world.wait_leader()
    answered = world.node(leader).counters.answered
    async with callers_of(world, leader if at_leader else world.followers()[0]) as callers:
        await callers.ask(SUBMIT, YEN)
        alone = [outcomes(await callers.ask(SUBMIT, body)) for body in recorded("alone")]
        before = answered[SUBMIT]
        assert list(map(outcomes, await answers_to(world, begin_together(callers, SUBMIT, recorded("x"))))) == alone
        # A follower forwards a bundle as one call. The call with two transactions goes alone.
        assert answered[SUBMIT] == before + (len(alone) if at_leader else 2)
        for number, body in enumerate(REFUSED):
            expected = [alone[0], outcomes(await callers.ask(SUBMIT, body)), alone[0]]
            bodies = [recorded(f"before {number}")[0], body, recorded(f"after {number}")[0]]
            assert list(map(outcomes, await answers_to(world, begin_together(callers, SUBMIT, bodies)))) == expected


@pytest.mark.slow
@pytest.mark.parametrize("at_leader", [True, False])
@in_world()
async def test_transfers_and_balances_keep_currency_and_reason_in_a_bundle(world, at_leader):
    await world.start()
    leader = await world.wait_leader()
    async with callers_of(world, leader if at_leader else world.followers()[0]) as callers:
        await callers.ask(SUBMIT, YEN)

        async def together(*bodies):
            answers = map(outcome, await answers_to(world, begin_together(callers, Method.TRANSFER, bodies)))
            return [(one.reason, one.currency, one.HasField("exponent")) for one in answers]

        assert await together(pay("1", 7, "ext", "yen", currency="JPY"), pay("2")) == [
            ("", "JPY", True),
            ("", "", False),
        ]
        assert await together(pay("3", currency="JPY"), pay("4", currency="XXX"), pay("5", target="ice")) == [
            ("CURRENCY_MISMATCH", "JPY", True),
            ("CURRENCY_MISMATCH", "", False),
            ("ACCOUNT_FROZEN", "", False),
        ]
        asked = [codec.encode_get_balance(account, LINEARIZABLE) for account in ("yen", "b")]
        found = await answers_to(world, begin_together(callers, Method.GET_BALANCE, asked))
        assert found == [await callers.ask(Method.GET_BALANCE, body) for body in asked]
        assert bank_pb2.GetBalanceResponse.FromString(found[0]).currency == "JPY"


@pytest.mark.slow
@pytest.mark.parametrize("at_leader", [True, False])
@in_world()
async def test_calls_of_two_callers_keep_their_own_names_and_rights(world, at_leader):  # K17, K34
    await world.start()
    leader = await world.wait_leader()
    async with callers_of(world, leader if at_leader else world.followers()[0]) as callers:
        tokens = {name: make_token(name.encode() * 32) for name in "ab"}
        access = callers.health.node.access
        access._path = "tokens.toml"
        rights = {name: Rights(Role.TELLER, frozenset(name), caller=name) for name in tokens}
        access._callers = KnownCallers({name: Caller(name, rights[name], hash_token(tokens[name])) for name in tokens})
        answers = {}
        for name, token in tokens.items():
            for tx_id in (f"{name} pays", f"{name} pays again"):
                body = pay(tx_id, 1, name, "nobody")
                callers.calls.begin(Method.TRANSFER, body, 60.0, answers.setdefault(tx_id, []).append, token=token)
            for source in "ab":
                tx_id = f"{name} submits from {source}"
                body = submit(tx_id, move(source, "nobody"))
                callers.calls.begin(SUBMIT, body, 60.0, answers.setdefault(tx_id, []).append, token=token)
        callers.calls.flush()
        await answers_to(world, answers.values())
        await trio.sleep(1)
        denied = {tx_id for tx_id, [answer] in answers.items() if isinstance(answer, Refusal)}
        assert denied == {"a submits from b", "b submits from a"}
        assert all(recorded_callers(world, tx_id) == (tx_id[0],) for tx_id in answers.keys() - denied)
        assert (
            world.node(leader).counters.answered[Method.TRANSFER if at_leader else Method.SUBMIT_TRANSFERS]
            == 2 + 2 * at_leader
        )


@pytest.mark.slow
@in_world()
async def test_transactions_under_way_when_the_leader_ends_succeed_once_and_are_no_repeats(world):  # K11, M3
    async with callers_that_lose_their_leader(world) as (callers, end_leader):
        all_answers = begin_together(callers, SUBMIT, [submit(f"t{number}", move(), move()) for number in range(2)])
        hasty = begin_together(callers, SUBMIT, [submit("hasty", move(target="nobody"))], timeout_s=0.05)
        await end_leader()
        done = [outcomes(answer).outcomes[0] for answer in await answers_to(world, all_answers)]
        assert [(one.status, one.repeated) for one in done] == [(bank_pb2.COMMITTED_OK, False)] * 2
        assert await balance_of(callers, "b") == 4
        [unknown] = await answers_to(world, hasty)
        assert (unknown.reason, unknown.metadata) == ("OUTCOME_UNKNOWN", {"client_tx_id": "hasty"})


@pytest.mark.slow
@pytest.mark.parametrize("at_leader", [True, False])
@in_world()
async def test_transfer_that_lacks_its_currency_keeps_its_id_free_in_a_bundle(world, at_leader):
    await world.start()
    leader = await world.wait_leader()
    async with callers_of(world, leader if at_leader else world.followers()[0]) as callers:
        await callers.ask(SUBMIT, YEN)

        async def together(*bodies):
            answers = await answers_to(world, begin_together(callers, Method.TRANSFER, bodies))
            responses = map(bank_pb2.TransferResponse.FromString, answers)
            return [(one.reason, one.needed_currency, one.index > 0) for one in responses]

        lacking, refused, paid = pay("1", 7, "ext", "yen"), ("CURRENCY_MISMATCH", "JPY", False), ("", "", True)
        assert await together(lacking) == [refused]
        assert await together(lacking, lacking) == [refused, refused]
        assert await together(pay("2"), lacking, pay("3")) == [paid, refused, paid]
        assert await together(pay("1", 7, "ext", "yen", currency="JPY")) == [paid]

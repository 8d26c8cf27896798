"""Tenants charge beyond a hold, and see lines, late captures and undos, on nodes that check their rights."""

from datetime import timedelta

import pytest
import trio

from bankd import errors
from bankd.client import BankClient, legs
from bankd.client.rules.excess import Charge
from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.server.auth.callers import TOKEN_BYTES, hash_token, make_token
from bankd.server.auth.roles import Role
from bankd.sql.core import requests
from bankd.sql.core.bank import Bank
from bankd.testing.in_process.client import client_environment
from bankd.testing.in_process.scheduler import Process
from bankd.testing.in_process.world import AT_ONCE, Settings, address_of
from tests.faults.in_process.harness.world import World, run
from tests.server.node.admission.protected import TOKENS, protect, wait_version
from tests.server.node.admission.protected import certificates as certificates
from tests.server.node.admission.protected import tokens as tokens

PREFIXES = [["ann:"], ["shop"], ["ann:", "shop"]]
TENANTS = [make_token(bytes([number]) * TOKEN_BYTES) for number in b"xyz"]
SOURCES = ["ann:plan", "ann:paid"]


async def balances(admin):
    return [(await admin.get_balance(account)).balance for account in (*SOURCES, "shop")]


async def an_excess_needs_the_sources_and_the_target(admin, ann, shop, both):
    await ann.reserve(SOURCES, "shop", 8, tx_id="job")
    for caller, force in (shop, False), (shop, True), (ann, False), (both, True):
        with pytest.raises(errors.NotAllowed):
            await caller.settle("job", 15, beyond_hold=True, force=force, tx_id="done")
    for is_retry in False, True:
        assert (await both.settle("job", 15, beyond_hold=True, tx_id="done")).repeated == is_retry
        assert await balances(admin) == [0, 95, 15]
    with pytest.raises(errors.HoldNotOpen):
        await both.settle("job", 15, beyond_hold=True, tx_id="excess")


async def a_line_with_hidden_legs_does_not_refund_them(admin, ann, shop, both):
    await admin.submit([legs.transfer("ann:paid", "shop", 20), legs.transfer("ann:paid", "other", 30)], tx_id="cart")
    [line] = await shop.list_payments("shop")
    assert (line.amount, len(line.transaction.legs)) == (20, 1)
    for refund in admin.reverse, admin.reverse_transaction, shop.reverse, shop.reverse_transaction:
        with pytest.raises((errors.InvalidArgument, errors.NotAllowed)):
            await refund(line)
    assert line.is_part
    for part in {"account": "shop"}, {"amount": 1, "pro_rata": True}:
        with pytest.raises(errors.NotAllowed, match="does not see all legs"):
            await shop.reverse_transaction("cart", **part)
    with pytest.raises(errors.InvalidArgument, match="needs its payer, because this caller does not see all legs"):
        await shop.reverse_transaction("cart", prefix="sh", amount=1)
    await admin.reverse("cart#2")
    assert [one.state for one in await shop.list_payments("shop")] == ["paid"]
    await shop.reverse(line.legs[0])
    assert await balances(admin) == [10, 100, 0]


async def a_late_capture_is_found_and_undone(admin, ann, shop, both):
    hold = await ann.hold("ann:paid", "shop", 8, reference="order-1")
    await admin.release(hold)
    await admin.capture(hold, 9, beyond_hold=True, tx_id="late")
    for caller, prefix in (ann, "ann:"), (shop, "shop"):
        assert "late" in [one.tx_id for one in await caller.list_payments(prefix=prefix, reference="order-1")]
    await shop.undo(await shop.plan_undo(prefix="shop", reference="order-1", holds=True))
    assert await balances(admin) == [10, 100, 0]


async def a_charge_after_the_expiry_is_named_by_the_undo_of_the_payee(admin, ann, shop, both):
    await both.reserve(SOURCES, "shop", 8, tx_id="job", reference="order-1", expires_in=timedelta(seconds=1))
    await trio.sleep(2)
    await both.settle("job", 15, beyond_hold=True, tx_id="done", reference="INV-9")
    plan = await shop.plan_undo(prefix="shop", reference="order-1", holds=True)
    assert [one.tx_id for one in plan.left_out] == ["done"]
    await shop.reverse_transaction("done")
    assert await balances(admin) == [10, 100, 0]


async def a_charge_after_the_expiry_needs_only_the_sources(admin, ann, shop, both):
    for name, sources in ("one", SOURCES[1:]), ("several", SOURCES):
        job = await ann.reserve(sources, "shop", 8, tx_id=name, reference="order-1", expires_in=timedelta(seconds=1))
        await trio.sleep(2)
        of_outbox = await requests._charging_legs(Bank(ann), Charge(job, 15, False, True), f"{name}-done")
        await ann.settle(name, 15, beyond_hold=True, tx_id=f"{name}-done", reference="INV-9")
        assert (await ann.submit(of_outbox, tx_id=f"{name}-done", reference="INV-9")).repeated
    plan = await admin.plan_undo(reference="order-1", holds=True)
    assert [[one.tx_id for one in some] for some in (plan.payments, plan.left_out)] == [["one-done"], ["several-done"]]


@pytest.mark.clusters
@pytest.mark.parametrize(
    "use",
    [
        an_excess_needs_the_sources_and_the_target,
        a_line_with_hidden_legs_does_not_refund_them,
        a_late_capture_is_found_and_undone,
        a_charge_after_the_expiry_is_named_by_the_undo_of_the_payee,
        a_charge_after_the_expiry_needs_only_the_sources,
    ],
)
def test_with_tenants(certificates, tokens, use):
    for number, (prefixes, token) in enumerate(zip(PREFIXES, TENANTS, strict=True)):
        rights = f'prefixes = {prefixes}\nread_prefixes = {prefixes}\ntoken = "{hash_token(token)}"\n'
        tokens.write_text(f'{tokens.read_text()}[t{number}]\nrole = "teller"\n{rights}')

    async def scenario(world):
        protect(world, certificates, tokens)
        await world.start()
        await wait_version(world, CLUSTER_VERSION_NEWEST)
        address = address_of(await world.wait_leader())

        def client(number, token):
            environment = client_environment(world.network, Process(f"c{number}"), number)
            return BankClient(address, token=token, ca=certificates.ca, environment=environment)

        admin, ann, shop, both = [client(*one) for one in enumerate([TOKENS[Role.ADMIN], *TENANTS])]
        async with admin, ann, shop, both:
            for account, balance in {"ann:plan": 10, "ann:paid": 100, "shop": 0, "other": 0}.items():
                await admin.create_account(account, initial_balance=balance)
            await use(admin, ann, shop, both)

    run(World(Settings(latency_s_max=0.0, disk=AT_ONCE)), scenario)

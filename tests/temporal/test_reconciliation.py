"""The reconciliation explains payments under way, whenever their steps happen, and nothing else."""

from itertools import combinations_with_replacement, count

import attrs
import pytest

from bankd.client import NEVER, NO_FLOOR
from bankd.temporal import Clusters, reconcile
from tests.temporal.banks import BACK, OF_EU, OF_US, PAYMENT, Watched, on_asyncio, two_banks


@pytest.mark.slow
@on_asyncio
async def test_payments_under_way_are_listed_with_their_next_step():
    async with two_banks() as banks:
        waiting, refused = attrs.evolve(PAYMENT, tx_id="w"), attrs.evolve(PAYMENT, tx_id="r", target="us:typo")
        await banks.pay(BACK)
        await banks.steps("hold", payment=waiting)
        await banks.steps("hold", "credit", payment=refused)
        await banks.steps("hold", "credit")
        await banks.eu.hold("eu:ann", OF_US, 1, expires_in=NEVER)  # no payment
        report = await reconcile(banks.clusters)
        steps = [(one.payment, one.step) for one in report.under_way]
        assert steps == [(waiting, "credit"), (refused, "release"), (PAYMENT, "capture")]
        [settlement] = report.settlements
        assert (settlement.clusters, settlement.balances, settlement.in_transit) == (("eu", "us"), (-7, -23), 30)
        assert report.ok


@pytest.mark.slow
@on_asyncio
async def test_difference_makes_the_report_false():
    async with two_banks() as banks:
        assert await reconcile(banks.clusters)
        await banks.us.transfer(OF_EU, "us:bob", 1)
        assert not await reconcile(banks.clusters)


@on_asyncio
async def test_clusters_under_wrong_names_are_not_reconciled_in_silence(caplog):
    async with two_banks() as banks:
        assert (await reconcile(Clusters({"EU": banks.eu, "US": banks.us}, {}))).settlements == ()
    assert "nothing was reconciled" in caplog.text


STEPS = ("hold", "credit", "capture")
# The number of the read before which each step happens. The reads are two balances, then the rows of each cluster.
ALL_MOMENTS = list(combinations_with_replacement(range(6), 3))
SOME_MOMENTS = [(0, 0, 1), (0, 0, 2), (0, 0, 5), (0, 1, 1), (1, 1, 1), (1, 1, 4)]


@pytest.mark.seeds
@pytest.mark.parametrize("schedules", [SOME_MOMENTS, pytest.param(ALL_MOMENTS, marks=pytest.mark.seeds)])
@on_asyncio
async def test_steps_between_its_reads_neither_raise_an_alarm_nor_hide_a_difference(schedules):
    async def take_steps(*_):
        now = next(reads)
        for payment in payments:
            await banks.steps(*[step for step, at in zip(STEPS, moments, strict=True) if at == now], payment=payment)

    async with two_banks() as banks:
        await banks.eu.update_account("eu:ann", floor=NO_FLOOR)
        await banks.us.transfer(OF_EU, "us:bob", 1)
        watched = banks.through(eu=Watched(banks.eu, take_steps), us=Watched(banks.us, take_steps)).clusters
        in_transit = set()
        for moments in schedules:
            reads, payments = count(), [attrs.evolve(one, tx_id=str(moments)) for one in (PAYMENT, BACK)]
            [settlement] = (await reconcile(watched)).settlements
            assert settlement.difference == -1, moments
            in_transit.add(settlement.in_transit)
            assert [await banks.pay(payment) for payment in payments] == ["paid", "paid"]
        assert {30, 37, 30 - 7} <= in_transit  # in the last case, a capture counted before its credit

"""Random histories with restores: each paid order is delivered or asked about, and none is paid twice."""

import time
from datetime import date, timedelta
from random import Random

import pytest
import time_machine

from bankd import legs
from bankd.sql.core import groups
from bankd.testing import open_memory_bank
from tests.sql.apps import METADATA, Site, engine_for, on
from tests.sql.repair.market import PREFIXES, SHOP, Market, open_market
from tests.sql.repair.support import tenant_of_cluster

pytestmark = pytest.mark.seeds

DAY = timedelta(days=1)


@pytest.fixture
def wallets(app, empty_sqlite, tmp_path):
    """A second application of the same kind, with a database of its own."""
    METADATA.create_all(engine := engine_for(empty_sqlite.set(database=str(tmp_path / "wallets.db"))))
    engine.dispose()
    with type(app)(engine.url, beside=app) as wallets:
        wallets.outbox.on_lost(None)(lambda tx: None)
        yield wallets


@pytest.fixture
def group_sizes(monkeypatch):
    """The size of each group that a worker has begun to pay."""

    def note(sender, group):
        sizes.append(len(group))
        return try_to_pay(sender, group)

    sizes, try_to_pay = [], groups.try_to_pay
    monkeypatch.setattr(groups, "try_to_pay", note)
    return sizes


@pytest.mark.parametrize("seed", range(3))
@on("blocking-sqlite", "django-sqlite", "async-asyncpg", "django-psycopg")
def test_market_outlives_restores_of_the_bank_the_database_and_both(app, wallets, tmp_path, seed, request, group_sizes):
    def back_up():
        return site.backup(), app.dump(), wallets.dump(), market.recorded()

    def end_due_holds():
        site.bank.submit([legs.check(SHOP, balance_min=0)])

    random, noon_s = Random(request.node.callspec.id), time.time() // 86400 * 86400 + 43200
    with time_machine.travel(noon_s) as clock, Site(app, tmp_path) as site:
        open_market(site.bank)
        market = Market(app, wallets, site.bank, random)
        for kind in random.sample(["bank", "database", "both"], 3):
            backups = [back_up()]
            for number in range(20):
                market.step()
                if number == 8:
                    backups.append(back_up())
                if random.random() < 0.15:
                    clock.shift(DAY)
                    end_due_holds()
            known, expired = market.recorded(), market.holds("expired")
            if kind != "bank":
                _, dump, wallets_dump, known = random.choice(backups)
                app.restore(dump), wallets.restore(wallets_dump)
            if kind != "database":
                site.restore(random.choice(backups)[0])
                market.admin = site.bank
                end_due_holds()
            market.repair(known)
            assert not {hold for hold in expired & market.holds("open") if hold.partition("#")[0] in known}
            market.flush()
            market.check()
            assert (app.outbox.check().ok, wallets.outbox.check().ok) == (True, True)
    assert group_sizes


@pytest.mark.nightly
@pytest.mark.processes
@pytest.mark.parametrize("seed", range(2))
@on("django-sqlite")
def test_tenant_repairs_on_a_cluster_whose_leader_dies(app, wallets, tmp_path, seed):
    def kill_leader(stage, done, total):
        if stage in stages:
            stages.remove(stage)
            (leader := cluster.nodes[cluster.wait_leader()]).kill()
            leader.start()

    stages = {"resending", "recording"}
    with open_memory_bank(start=date.fromtimestamp(time.time()) - 30 * DAY) as app.client:
        open_market(app.client)
        market = Market(app, wallets, app.client, Random(seed))
        for number in range(40):
            market.step()
            app.client.clock.advance(DAY * (number % 8 == 0))
        market.flush()
        known = market.recorded()
    with tenant_of_cluster(tmp_path, PREFIXES, nodes=3) as (cluster, market.admin, app.client):
        open_market(market.admin)
        market.repair(known, prefixes=PREFIXES, report=kill_leader)
        assert not market.holds("open")
        dump = app.dump()
        for _ in range(20):
            market.step()
        app.restore(dump)
        market.repair(known, prefixes=PREFIXES, report=kill_leader)
    assert not stages

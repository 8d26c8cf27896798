"""The mirror's tables equal the bank right after one log entry."""

from datetime import UTC, timedelta
from itertools import count
from zoneinfo import ZoneInfo

import pytest
from django.db import connections

from bankd import NO_FLOOR, legs
from bankd.errors import BankError
from bankd.sql.core import mirror as mirror_module
from bankd.testing.session import Session
from bankd.types import BALANCE_MAX
from tests.sql.apps import TABLES, assert_mirrored, balances_of, on, on_each_adapter, once
from tests.sql.steps import killed_at, overtaken

ODD = "'); -- :rows %s \\u0041 \" é😀"


def trade(bank):
    bank.submit([legs.open(ODD), legs.transfer("ann", ODD, 7), legs.transfer(ODD, "cy", 2)], memo=ODD, tx_id="o#1")
    bank.submit([legs.open("007"), legs.transfer("007", "cy", 5, up_to=True)])
    bank.try_submit([legs.open("never"), legs.transfer("ann", "bob", 1), legs.transfer("ann", "bob", 1000)])
    hold = bank.hold("ann", "007", 30, expires_in=timedelta(hours=1))
    bank.capture(hold, 10, final=False, tx_id="part", reference="1e3")
    bank.clock.advance(timedelta(hours=2))
    bank.capture(hold, 4, beyond_hold=True)
    bank.reverse("part", 3)
    bank.create_account("dee", initial_balance=5)


def test_mirror_follows_openings_holds_refunds_and_a_named_currency(app, age, ledger):
    ledger.transfer("ann", "bob", 1)
    mirror = app.mirror(transfers=True)
    mirror.catch_up()
    trade(ledger)
    ledger.add_currency("EUR", exponent=2, default=True)
    ledger.transfer("ann", "bob", 1)
    mirror.catch_up()
    assert_mirrored(app, ledger)
    assert app.query("SELECT tx_id FROM bankd_transfers WHERE id = 'o#1#3'") == [("o#1",)]
    assert app.query("SELECT DISTINCT currency FROM bankd_transfers") == [("EUR",)]
    paid_at = ledger.get_transaction("part").time.astimezone(UTC)
    assert len(app.query(TABLES.transfers.select().where(TABLES.transfers.c.time == paid_at))) == 4


def test_mirror_of_balances_begins_with_a_list_and_needs_a_rebuild_for_transfers(app, ledger, monkeypatch):
    monkeypatch.setattr(mirror_module, "BATCH_ROWS", 2)
    ledger.submit([legs.open("low", floor=NO_FLOOR), legs.open("high", floor=NO_FLOOR)])
    ledger.transfer("low", "high", BALANCE_MAX)
    app.mirror().catch_up()
    ledger.submit([legs.transfer("high", "low", BALANCE_MAX)] * 2)
    app.mirror().catch_up()
    assert (app.balances(), app.query("SELECT * FROM bankd_transfers")) == (balances_of(ledger), [])
    with pytest.raises(ValueError, match="transfers=False: pass that, or call rebuild"):
        app.mirror(transfers=True).catch_up()
    app.mirror(transfers=True).rebuild()
    assert_mirrored(app, ledger)


def test_overtaken_mirror_applies_nothing_twice(app, ledger):
    mirror = app.mirror()
    for name in ("_read_balances", "_whole_entries"):
        ledger.transfer("ann", "bob", 1)
        with overtaken(app, mirror_module, name, mirror.catch_up, after=True):
            mirror.catch_up()
        assert app.balances() == balances_of(ledger)


@on_each_adapter
def test_mirror_that_dies_at_any_step_shows_whole_transactions(app, ledger, monkeypatch):
    monkeypatch.setattr(mirror_module, "BATCH_ROWS", 2)
    mirror = app.mirror(transfers=True)
    for step in count():
        mirror.catch_up()
        states = [balances_of(ledger)]
        for source, target in [("ann", "bob"), ("bob", "ann")]:
            ledger.submit([legs.transfer(source, target, amount) for amount in (1, 2, 4)])
            states.append(balances_of(ledger))
        with killed_at(step):
            mirror.catch_up()
            break
        assert app.balances() in states
    assert step > 20
    assert_mirrored(app, ledger)


@once
def test_mirror_refuses_another_bank_until_it_is_rebuilt(app, ledger):
    mirror = app.mirror()
    mirror.catch_up()
    with Session(is_faulty=False) as other:
        app.use(other)
        other.bank().create_account("zoe")
        with pytest.raises(BankError, match="call rebuild") as caught:
            mirror.catch_up()
        mirror.rebuild()
    assert (caught.value.reason, app.balances()) == ("POSITION_UNKNOWN", {"zoe": 0})


@once
@pytest.mark.parametrize(
    "stale", [("bankd_balances", "bankd_transfers"), ("bankd_checkpoints",)], ids=["rows", "position"]
)
def test_mirror_repairs_tables_from_a_backup_that_is_not_one_snapshot(app, ledger, stale, caplog):
    mirror = app.mirror(transfers=True)
    mirror.catch_up()
    earlier = app.dump()
    ledger.submit([legs.open("dee"), legs.transfer("ann", "dee", 7)])
    mirror.catch_up()
    assert "do not fit" not in caplog.text
    app.restore({table: earlier[table] for table in stale})
    mirror.catch_up()
    assert_mirrored(app, ledger)
    assert "do not fit its position" in caplog.text


@on("django-sqlite")
def test_time_is_stored_in_the_zone_in_which_django_reads_it(app, ledger):
    connections[app.alias].timezone_name = "Asia/Tokyo"  # as with USE_TZ = False
    local = ledger.transfer("ann", "bob", 1).time.astimezone(ZoneInfo("Asia/Tokyo"))
    app.mirror(transfers=True).catch_up()
    assert app.query(TABLES.transfers.select().with_only_columns(TABLES.transfers.c.time)) == [
        (local.replace(tzinfo=None),)
    ]

"""The mirror's tables equal the bank right after one log entry."""

import threading
from datetime import UTC, timedelta
from functools import partial
from itertools import count
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock, patch
from zoneinfo import ZoneInfo

import attrs
import pytest
import sqlalchemy as sa
from django.db import connections

from bankd import NO_FLOOR, legs
from bankd.client import Rollback
from bankd.client.toolkit.blocking import run_blocking
from bankd.errors import BankError, Code, Refusal
from bankd.sql.core import mirror as mirror_module
from bankd.sql.core.database import Database
from bankd.testing.session import Session
from bankd.types import BALANCE_MAX
from tests.sql.apps import TABLES, assert_mirrored, balances_of, on, on_each_adapter, once
from tests.sql.steps import killed_at, overtaken

ODD = "'); -- :rows %s \\u0041 \" é😀"

pytestmark = pytest.mark.usefixtures("no_mirror_repair")


def trade(bank):
    bank.submit([legs.open(ODD), legs.transfer("ann", ODD, 7), legs.transfer(ODD, "cy", 2)], memo=ODD, tx_id="o#1")
    bank.submit([legs.open("007"), legs.transfer("007", "cy", 5, up_to=True)])
    bank.try_submit([legs.open("never"), legs.transfer("ann", "bob", 1), legs.transfer("ann", "bob", 1000)])
    hold = bank.hold("ann", "007", 30, expires_in=timedelta(hours=1))
    bank.capture(hold, 10, final=False, tx_id="part", reference="1e3")
    bank.clock.advance(timedelta(hours=2))
    bank.capture(hold, 4, beyond_hold=True, tx_id="excess")
    bank.reverse("part", 3)
    bank.submit([legs.check("ann", balance_min=NO_FLOOR)], tx_id="batch-id:nov")  # how bankctl records a batch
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
    monkeypatch.setattr("bankd.sql.core.bank.BATCH_ROWS", 2)
    monkeypatch.setattr("bankd.sql.core.mirror_tables.BATCH_ROWS", 2)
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


@pytest.mark.slow
@on_each_adapter
def test_mirror_that_dies_at_any_step_shows_whole_transactions(app, ledger, monkeypatch):
    monkeypatch.setattr("bankd.sql.core.mirror_tables.BATCH_ROWS", 2)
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


def published(app):
    return app.balances(), app.query("SELECT id FROM bankd_transfers ORDER BY number")


@pytest.mark.slow
@on_each_adapter
@pytest.mark.parametrize("call", ["rebuild", "catch_up"])
def test_reload_that_dies_at_any_step_shows_the_old_content_or_the_present(app, ledger, monkeypatch, call):
    monkeypatch.setattr(mirror_module, "BATCH_ROWS", 2)
    monkeypatch.setattr(mirror_module, "HISTORY_IN_MEMORY_BYTES_MAX", 1)
    mirror = app.mirror(transfers=True)
    ledger.transfer("ann", "bob", 1)
    if call == "rebuild":
        mirror.catch_up()
    old, dump = published(app), app.dump()
    paid = [ledger.transfer("ann", "cy", amount) for amount in (2, 4, 8)]
    for step in count():
        with killed_at(step):
            getattr(mirror, call)()
            break
        balances, ids = published(app)
        assert (balances, ids) == old or (balances, ids[1:]) == (balances_of(ledger), [(tx.tx_id,) for tx in paid])
        app.restore(dump)
    assert step > 10
    assert_mirrored(app, ledger)


@pytest.mark.parametrize("transfers", [False, True])
def test_rebuild_publishes_nothing_older_than_another_mirror_has_shown(app, ledger, transfers):
    def pay_and_copy():
        ledger.submit([legs.open("dee"), legs.transfer("ann", "dee", 7)])
        app.mirror(transfers=transfers).catch_up()

    (mirror := app.mirror(transfers=transfers)).catch_up()
    with overtaken(app, mirror_module, "_read_balances", pay_and_copy, after=True):
        mirror.rebuild()
    assert app.balances() == balances_of(ledger)
    mirror.catch_up()
    assert (app.balances(), len(published(app)[1])) == (balances_of(ledger), transfers)


@once
def test_rebuild_names_a_default_currency_that_is_added_while_it_reads(app, ledger, monkeypatch):
    monkeypatch.setattr(mirror_module, "BATCH_ROWS", 2)
    trade(ledger)
    add_currency = partial(ledger.add_currency, "EUR", exponent=2, default=True)
    with overtaken(app, mirror_module, "_whole_entries", add_currency, after=True):
        app.mirror(transfers=True).rebuild()
    assert_mirrored(app, ledger)
    assert app.query("SELECT DISTINCT currency FROM bankd_transfers") == [("EUR",)]


@once
@pytest.mark.parametrize("transfers", [False, True])
def test_only_mirror_does_not_call_the_bank_while_it_holds_the_write_lock(app, ledger, monkeypatch, transfers):
    async def read_page(bank, after):
        app.query("DELETE FROM notes")  # SQLite has one lock for all writers.
        return await read(bank, after)

    read, mirror = mirror_module._read_page, app.mirror(transfers=transfers)
    monkeypatch.setattr(mirror_module, "_read_page", read_page)
    for call in mirror.catch_up, mirror.rebuild:
        ledger.transfer("ann", "bob", 1)
        call()
        assert app.balances() == balances_of(ledger)


@once
def test_reload_publishes_nothing_if_the_bank_is_restored_while_it_reads(app, ledger, monkeypatch):
    async def read_page(bank, after):
        page = await read(bank, after)
        return page if after in (None, "0") else attrs.evolve(page, rollback=Mock(Rollback))

    (mirror := app.mirror(transfers=True)).catch_up()
    old, read = published(app), mirror_module._read_page
    trade(ledger)
    monkeypatch.setattr(mirror_module, "BATCH_ROWS", 2)
    with patch.object(mirror_module, "_read_page", read_page), pytest.raises(BankError, match="try again") as caught:
        mirror.rebuild()
    assert (caught.value.reason, published(app)) == ("BANK_BEHIND", old)
    mirror.rebuild()
    assert_mirrored(app, ledger)


@once
def test_run_stops_while_it_reads_the_history(app, ledger, monkeypatch):
    monkeypatch.setattr(mirror_module, "BATCH_ROWS", 2)
    trade(ledger)
    stop = threading.Event()
    with overtaken(app, mirror_module, "_whole_entries", stop.set):
        app.mirror(transfers=True).run(stop=stop)
    assert published(app) == ({}, [])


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
    waits = []
    mirror.run(stop=SimpleNamespace(is_set=lambda: len(waits) == 2, wait=waits.append))
    assert_mirrored(app, ledger)
    assert "do not fit its position" in caplog.text
    caplog.clear()


@once
@pytest.mark.parametrize(("pause_per_account_s", "compared_s"), [(0.05, [0, 60]), (30, [0, 90])])
def test_only_run_reads_all_accounts_and_less_often_if_they_are_many(
    app, ledger, monkeypatch, pause_per_account_s, compared_s
):
    async def read_balances(bank, index):
        times_s.append(clock.now)
        return await read(bank, index)

    def wait(seconds):
        clock.now += 30 if seconds else 0

    monkeypatch.setattr(mirror_module, "COMPARE_PAUSE_PER_ACCOUNT_S", pause_per_account_s)
    app.mirror().catch_up()
    read, times_s, clock = mirror_module._read_balances, [], SimpleNamespace(now=0, monotonic=lambda: clock.now)
    monkeypatch.setattr(mirror_module, "time", clock)
    monkeypatch.setattr(mirror_module, "_read_balances", read_balances)
    mirror = app.mirror()
    ledger.transfer("ann", "bob", 1)
    mirror.catch_up()
    assert (times_s, app.balances()["bob"]) == ([], 1)
    mirror.run(stop=SimpleNamespace(is_set=lambda: clock.now > 90, wait=wait))
    assert times_s == compared_s


@once
def test_run_copies_a_backlog_without_a_pause_and_writes_nothing_while_the_bank_is_idle(app, ledger, monkeypatch):
    def wait(seconds):
        steps.append((seconds, len(app.query("SELECT * FROM bankd_transfers")), len(writes)))
        writes.clear()

    app.mirror(transfers=True).catch_up()
    monkeypatch.setattr(mirror_module, "BATCH_ROWS", 2)
    for _ in range(3):
        ledger.transfer("ann", "bob", 1)
    steps, writes = [], set()
    sa.event.listen(
        app.sessions.kw["bind"], "before_cursor_execute", lambda *call: "UPDATE" in call[2] and writes.add(True)
    )
    app.mirror(transfers=True).run(stop=SimpleNamespace(is_set=lambda: len(steps) == 3, wait=wait))
    assert steps == [(0, 1, 1), (0.2, 3, 1), (0.2, 3, 0)]


@once
@pytest.mark.parametrize(
    ("server", "client", "stored"),
    [
        ("UTF8", "LATIN1", "é€"),
        ("LATIN1", "UTF8", "é\\u20ac"),
        ("WIN1252", "UTF8", "é€"),
        ("SQL_ASCII", "LATIN1", "é\\u20ac"),
        ("MULE_INTERNAL", "UTF8", "\\xe9\\u20ac"),
    ],
)
def test_text_is_stored_with_escapes_for_what_the_encoding_lacks(app, ledger, server, client, stored):
    """test_sessions.py has two of these encodings on a real server."""
    mirror = app.mirror(transfers=True)
    with patch.object(Database, "encodings", AsyncMock(return_value=(server, client))):
        for field in "memo", "reference":
            ledger.transfer("ann", "bob", 1, **{field: "é€"})
            mirror.catch_up()
    assert app.query("SELECT memo, reference FROM bankd_transfers ORDER BY number") == [(stored, ""), ("", stored)]


@once
def test_mirror_retries_only_a_serialization_failure(app, ledger):
    def fail(connection, cursor, statement, *_):
        if statement.startswith("UPDATE bankd_balances") and codes:
            raise sa.exc.OperationalError(statement, (), SimpleNamespace(**codes.pop()))

    mirror, codes = app.mirror(), [{"pgcode": "40001"}, {"sqlstate": "40001"}, {"sqlstate": "53100"}]
    mirror.catch_up()
    ledger.transfer("ann", "bob", 1)
    sa.event.listen(app.sessions.kw["bind"], "before_cursor_execute", fail)
    with pytest.raises(sa.exc.OperationalError):
        mirror.catch_up()
    mirror.catch_up()
    assert (codes, app.balances()) == ([], balances_of(ledger))


@once
def test_position_moves_on_past_rows_that_are_not_copied(app, ledger):
    app.mirror().catch_up()
    before = app.dump()["bankd_checkpoints"]
    ledger.hold("ann", "bob", 1)
    app.mirror().catch_up()
    assert app.dump()["bankd_checkpoints"] != before


@pytest.mark.parametrize(("server", "expected"), [("SQL_ASCII", '[["é"]]'), ("LATIN1", '[["\\u00e9"]]')])
def test_rows_travel_with_escapes_unless_the_server_cannot_decode_them(server, expected):
    database = SimpleNamespace(encodings=AsyncMock(return_value=(server, "UTF8")))
    assert run_blocking(Database.rows_json(database, None, [["e"]])) == '[["e"]]'
    database.encodings.assert_not_called()
    assert run_blocking(Database.rows_json(database, None, [["é"]])) == expected


@once
def test_checkpoint_of_a_newer_release_is_refused(app, ledger):
    app.mirror().catch_up()
    app.query("""UPDATE bankd_checkpoints SET value = '{"format": 2}'""")
    with pytest.raises(ValueError, match="a newer release"):
        app.mirror().catch_up()


@on("django-sqlite")
def test_time_is_stored_in_the_zone_in_which_django_reads_it(app, ledger):
    connections[app.alias].timezone_name = "Asia/Tokyo"  # as with USE_TZ = False
    local = ledger.transfer("ann", "bob", 1).time.astimezone(ZoneInfo("Asia/Tokyo"))
    app.mirror(transfers=True).catch_up()
    assert app.query(TABLES.transfers.select().with_only_columns(TABLES.transfers.c.time)) == [
        (local.replace(tzinfo=None),)
    ]


@once
def test_only_the_default_currency_gives_its_code_to_older_accounts(app, ledger):
    app.mirror(transfers=True).catch_up()
    ledger.add_currency("PTS", exponent=0)
    app.mirror(transfers=True).catch_up()
    assert_mirrored(app, ledger)


@once
@pytest.mark.parametrize(
    "reset",
    [
        "DELETE FROM bankd_checkpoints",
        """UPDATE bankd_checkpoints SET value = json_set(value, '$.position', '0')""",
    ],
    ids=["emptied", "rebuilt"],
)
def test_run_compares_nothing_while_another_process_starts_the_tables_again(app, ledger, reset, caplog):
    (mirror := app.mirror(transfers=True)).catch_up()
    app.query("DELETE FROM bankd_balances")
    waits = []
    with overtaken(app, mirror_module, "_whole_entries", lambda: app.query(reset)):
        mirror.run(stop=SimpleNamespace(is_set=lambda: bool(waits), wait=waits.append))
    assert (waits, caplog.records) == ([0.2], [])


@once
def test_outage_of_the_bank_gets_no_advice_to_rebuild(app, ledger):
    outage = BankError(Refusal(Code.UNAVAILABLE, "NO_LEADER", "there is no leader"))
    with patch.object(type(ledger), "list_changes", side_effect=outage), pytest.raises(BankError, match=r"no leader$"):
        app.mirror().catch_up()

"""`begin` runs its block after the earlier handlers have committed. No caller starves, or waits for its own lock."""

import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial
from unittest.mock import AsyncMock, Mock, patch

import pytest
import sqlalchemy as sa

from bankd import errors, legs
from bankd.sql import Pending
from bankd.sql.core import database, locking
from bankd.sql.core.database import Database
from bankd.sql.core.locking import KeyLock
from tests.project.compatibility.program import TODAY
from tests.project.compatibility.program import release_0_12_0 as release_0_12_0
from tests.sql import apps
from tests.sql.apps import WAIT_S, balances_of, on, once, spend_from

PAYMENT = [legs.transfer("ann", "bob", 1)]


def claims(app):
    return app.query("SELECT key FROM bankd_keys WHERE used_ns < 0")


def test_every_session_sees_the_earlier_handler_in_the_block_and_a_rollback_does_not_undo_it(app, ledger):
    app.promise("a", key="k")
    with suppress(ZeroDivisionError), app.begin("k"):
        assert app.notes() == ["a"]
        raise ZeroDivisionError
    assert (app.states(), app.notes()) == ({"a": "done"}, ["a"])


@on("blocking-sqlite", "django-psycopg")
def test_caller_does_not_starve_although_a_rival_comes_whenever_the_lock_is_free(app, ledger):
    def buy(tx_id):
        with app.begin("k") as session:
            app.add(session, PAYMENT, tx_id=tx_id)
        rival_has_tried.release()

    async def let_a_rival_in(lock, ahead):
        if threading.current_thread() is victim and len(rivals) < 5:
            rivals.append(threads.submit(app.in_thread, partial(buy, f"rival{len(rivals)}")))
            assert rival_has_tried.acquire(timeout=WAIT_S)
        await finish(lock, ahead)

    async def sleep(database, seconds):
        rival_has_tried.release()
        assert has_bought.wait(WAIT_S)

    victim, finish, rivals = threading.current_thread(), KeyLock._finish_without_lock, []
    rival_has_tried, has_bought = threading.Semaphore(0), threading.Event()
    app.promise("first", key="k")
    with (
        patch.object(KeyLock, "_finish_without_lock", let_a_rival_in),
        patch.object(Database, "sleep", sleep),
        ThreadPoolExecutor() as threads,
    ):
        buy("victim")
        has_bought.set()
    assert [rival.result() for rival in rivals] == [None, None]
    assert ([*app.states()], claims(app)) == (["first", "rival0", "victim", "rival1"], [])


def test_claim_of_a_dead_caller_delays_one_caller_even_if_its_block_fails(app, ledger):
    app.query("INSERT INTO bankd_keys VALUES ('k', -5)")
    with patch.object(Database, "sleep") as sleep:
        for _ in range(2):
            with suppress(ZeroDivisionError), app.begin("k", "other"):
                raise ZeroDivisionError
    assert (sleep.call_count, claims(app)) == (locking.BACKOFFS_MAX + 1, [])


@once
@pytest.mark.parametrize(("key", "seen"), [(None, ["capture"]), ([], []), ("other", [])])
def test_entry_that_a_handler_adds_keeps_the_keys_unless_it_names_its_own(app, ledger, key, seen):
    capture = [legs.capture("hold", source="ann", target="bob")]
    app.on(
        "done",
        "held",
        lambda session, tx, data: app.add(session, capture, tx_id="capture", stable_id=True, then="note", key=key),
    )
    app.pay("hold", [legs.hold("ann", "bob", 5)], then="held", key="k")
    with app.begin("k"):
        assert app.notes() == seen


@once
def test_handler_that_retries_each_refusal_does_not_hold_up_begin(app, ledger):
    def retry(session, error, attempt):
        assert attempt < 3
        app.add(session, [legs.transfer("ann", "bob", 1000)], then="retry", data=attempt + 1)

    app.on("refused", "retry", retry)
    app.promise("a", 1000, then="retry", data=0, key="k")
    with app.begin("k"):
        assert app.states() == {"a": "refused", "a:on_refused": "pending"}


@once
def test_claim_of_a_later_caller_delays_no_earlier_one(app, ledger):
    app.query(f"INSERT INTO bankd_keys VALUES ('k', {-(2**62)})")
    with patch.object(Database, "sleep") as sleep, app.begin("k"):
        pass
    assert (sleep.call_count, claims(app)) == (0, [])


@pytest.fixture
def impatient(monkeypatch):
    """Shorten the wait for a lock, in PostgreSQL and in SQLite."""
    monkeypatch.setattr(database, "LOCK_WAIT_S", 0.05)
    monkeypatch.setattr(apps, "connect_args", lambda url: {"timeout": 0.05} if "sqlite" in url.drivername else {})


@pytest.mark.usefixtures("impatient")
@on("blocking-sqlite", "async-sqlite", "blocking-psycopg2", "async-asyncpg", "django-psycopg")
@pytest.mark.parametrize("payment", [1, spend_from("an", "bob", 1)], ids=["legs", "call"])
def test_send_says_what_to_do_if_its_own_request_has_locked_a_row(app, ledger, payment):
    app.query("INSERT INTO notes VALUES ('open')")
    app.on("done", "mark", lambda session, tx, data: app.execute(session, "UPDATE notes SET note = 'paid'"))
    app.promise("a", payment, then="mark")
    with app.observer.begin() as of_request:
        of_request.execute(sa.text("UPDATE notes SET note = 'seen'"))
        with pytest.raises(Pending, match="end its transaction before begin or send"):
            app.outbox.send("a")
    assert (app.outbox.send("a").ok, app.notes(), balances_of(ledger)["bob"]) == (True, ["paid"], 1)


@pytest.mark.usefixtures("impatient")
@on("blocking-psycopg")
@pytest.mark.parametrize("payment", [1, spend_from("an", "bob", 1)], ids=["legs", "call"])
def test_send_does_not_wait_forever_for_the_row_of_its_entry(app, ledger, payment):
    app.promise("a", payment, then=None)
    with ThreadPoolExecutor(1) as threads, app.observer.begin() as of_request:
        of_request.execute(sa.text("SELECT 1 FROM bankd_outbox FOR UPDATE"))
        with pytest.raises(Pending, match="end its transaction before begin or send"):
            threads.submit(app.outbox.send, "a").result(WAIT_S)
    assert (app.outbox.send("a").ok, balances_of(ledger)["bob"]) == (True, 1)


@on("blocking-psycopg", "async-asyncpg")
def test_limit_of_a_handler_also_holds_in_another_database_of_its_session(app, ledger):
    notes, limit = apps.METADATA.tables["notes"], sa.func.current_setting("lock_timeout")
    app.sessions.configure(binds={notes: app.sessions.kw["bind"].execution_options()})  # a second connection
    app.outbox.on_done("look")(lambda session, tx, data: session.execute(notes.insert().values(note=limit)))
    app.pay("a", then="look")
    assert app.notes() == ["10s"]


@on("blocking-sqlite", "django-sqlite")
def test_begin_is_unavailable_if_the_earlier_handler_fails_only_at_its_commit(app, ledger):
    app.query("CREATE TABLE parts (id int PRIMARY KEY, whole int REFERENCES parts DEFERRABLE INITIALLY DEFERRED)")
    if isinstance(app, apps.BlockingApp):
        sa.event.listen(app.sessions.kw["bind"], "connect", lambda driver, _: driver.execute("PRAGMA foreign_keys = 1"))
    app.on("done", "orphan", lambda session, tx, data: app.execute(session, "INSERT INTO parts VALUES (1, 2)"))
    app.promise("a", then="orphan", key="k")
    with pytest.raises(errors.Unavailable, match=r"a is pending: .* IntegrityError$"), app.begin("k"):
        pytest.fail("the block must not run")
    assert app.states() == {"a": "pending"}


@on("blocking-psycopg")
def test_limit_of_a_handler_keeps_that_of_the_application_and_does_not_reach_a_block(app, ledger):
    def limit(session):
        return app.execute(session, "SHOW lock_timeout")[0][0]

    app.on("done", "look", lambda session, tx, data: app.note(session, limit(session)))
    app.promise("a", then="look", key="k")
    with app.begin("k") as session:
        assert limit(session) == "0"
    sa.event.listen(app.sessions, "after_begin", lambda *args: args[2].exec_driver_sql("SET LOCAL lock_timeout = '1h'"))
    app.pay("b", then="look")
    assert app.notes() == ["10s", "1h"]


BUYERS = """
import sys
from concurrent.futures import ThreadPoolExecutor

import sqlalchemy as sa
from sqlalchemy.orm import sessionmaker

from bankd import legs, open_bank
from bankd.sql.sqlalchemy import Outbox

name, url, folder = sys.argv[1:]
Session, bank = sessionmaker(sa.create_engine(url)), open_bank(folder, shared=True, timeout_s=60)
outbox, OWNER = Outbox(bank, Session, name="shop"), sa.text("SELECT note FROM notes")

@outbox.on_done("deliver")
def deliver(session, tx, data):
    session.execute(sa.text("UPDATE notes SET note = :new"), {"new": tx.tx_id})

def buy(new):
    with outbox.begin("sword") as session, Session() as other:
        owner = other.scalar(OWNER)
        outbox.add(session, [legs.open(new), legs.transfer("ann", owner, 1)], tx_id=new, then="deliver")
    outbox.send(new)

print("ready", flush=True)
input()
with bank, ThreadPoolExecutor(4) as threads:
    list(threads.map(buy, [f"{name}{number}" for number in range(40)]))
"""


@pytest.mark.nightly
@on("blocking-psycopg")
def test_buyers_beside_a_process_of_release_0_12_0_each_pay_the_present_owner(app, site, tmp_path, release_0_12_0):
    app.query("INSERT INTO notes VALUES ('bob')")
    app.query("INSERT INTO bankd_keys VALUES ('sword', -5)")
    url, pipes = app.url.render_as_string(hide_password=False), {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with ExitStack() as stack:
        buyers = []
        for name, program in {"old": release_0_12_0, "new": TODAY}.items():
            command = [*program.prefix, sys.executable, "-c", BUYERS, name, url, tmp_path / "bank0"]
            buyers.append(stack.enter_context(subprocess.Popen(command, text=True, **pipes)))
            stack.callback(buyers[-1].kill)
        assert [buyer.stdout.readline() for buyer in buyers] == ["ready\n"] * 2
        for buyer in buyers:
            print(file=buyer.stdin, flush=True)
        assert [buyer.wait(300) for buyer in buyers] == [0, 0]
    unpaid = {account: balance for account, balance in balances_of(site.bank).items() if balance != 1}
    assert (unpaid, app.outbox.check().ok) == ({"ann": 20, "cy": 0, app.notes()[0]: 0}, True)


@on("blocking-sqlite", "async-sqlite")
def test_caller_sleeps_between_its_tries_and_an_async_one_does_not_block(app, monkeypatch):
    blocking, awaited = Mock(), AsyncMock()
    monkeypatch.setattr(database, "time", blocking)
    monkeypatch.setattr(database, "anyio", awaited)
    monkeypatch.setattr(locking, "BACKOFFS_MAX", 0)
    app.query("INSERT INTO bankd_keys VALUES ('k', -5)")
    with app.begin("k"):
        pass
    (awaited if isinstance(app, apps.AsyncApp) else blocking).sleep.assert_called_once_with(locking.BACKOFF_S)


@on("blocking-psycopg2")
@pytest.mark.parametrize("code", ["40001", "40P01"], ids=["serialization failure", "deadlock"])
def test_collision_is_not_blamed_on_the_handler(app, ledger, code):
    collide = f"DO $$ BEGIN RAISE EXCEPTION USING ERRCODE = '{code}'; END $$"
    app.on("done", "collides", lambda session, tx, data: session.execute(sa.text(collide)))
    app.promise("a", then="collides")
    with pytest.raises(Pending, match="collided with another transaction, so try again") as raised:
        app.outbox.send("a")
    assert "dismiss" not in str(raised.value)

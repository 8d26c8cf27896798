"""The background work outlasts outages, pauses failing entries, logs what is stuck, and stops."""

import logging
import threading
import time
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from django.db import connections

from bankd import legs
from bankd.client.toolkit.blocking import run_blocking
from bankd.client.toolkit.options import ONE_TRY
from bankd.errors import BankError, Code, Refusal
from bankd.sql import Pending
from bankd.sql.core import background, checking, mirror, worker
from bankd.sql.sqlalchemy import Mirror, Outbox
from bankd.wire.hello import NO_BANK
from tests.client.fake_server import FakeServer
from tests.sql.apps import DjangoApp, logged, on, on_each_adapter, once
from tests.waiting import wait_until


@pytest.fixture
def hurried(monkeypatch):
    for module, name in [(worker, "POLL_S"), (mirror, "POLL_S"), (background, "RETRY_S_MAX")]:
        monkeypatch.setattr(module, name, 0.02)
    monkeypatch.setattr(worker, "HEAD_START_NS", 0)


@pytest.mark.faults
@pytest.mark.usefixtures("hurried")
@on_each_adapter
def test_run_outlasts_an_outage_of_each_store(app, faulty_ledger, caplog):
    app.promise("a")
    app.client.faults.lose_quorum(reads=True)
    app.query("ALTER TABLE bankd_outbox RENAME TO away")
    with pytest.raises(Pending) as caught:
        app.outbox.send("a")
    assert caught.value.reason == "DATABASE_FAILED"
    with app.running(app.outbox) as sending, app.running(app.mirror()) as copying:
        wait_until("both fail", lambda: "the outbox failed" in caplog.text and "the mirror failed" in caplog.text)
        app.client.faults.lose_answer()
        app.query("ALTER TABLE away RENAME TO bankd_outbox")
        wait_until("a is paid", lambda: app.notes() == ["a"] and app.balances().get("bob") == 10)
        app.promise("b")
        if app.url.drivername != "sqlite":
            others = "pg_stat_activity WHERE usename = 'bench' AND pid <> pg_backend_pid()"
            app.query(f"SELECT pg_terminate_backend(pid) FROM {others}")
        wait_until("b is paid", lambda: app.notes() == ["a", "b"] and app.balances()["bob"] == 20)
        assert (sending.done(), copying.done()) == (False, False)
    assert "the outbox works again" in caplog.text


def test_pauses_after_failures_double_up_to_a_limit_and_only_the_first_foreign_one_has_a_traceback(caplog):
    async def step():
        if isinstance(result := results.pop(0), Exception):
            raise result
        return result

    outage = BankError(Refusal(Code.UNAVAILABLE, "NO_LEADER", "there is no leader"))
    results, waits, database = [1, *[OSError()] * 7, 2, outage], [], Mock()
    run_blocking(
        background.repeat("job", step, database, SimpleNamespace(is_set=lambda: not results, wait=waits.append))
    )
    assert (waits, database.recover.call_count) == ([1, 0.5, 1, 2, 4, 8, 10, 10, 2, 0.5], 8)
    assert [bool(record.exc_info) for record in caplog.records] == [True, *[False] * 8]
    assert logged(caplog, logging.WARNING) == ["the job works again"]


@once
@pytest.mark.usefixtures("hurried")
def test_only_the_transactions_of_run_begin_with_its_limits(app, ledger, monkeypatch):
    monkeypatch.setattr(worker, "LIMITS", "INSERT INTO notes VALUES ('limits')")
    app.on("done", "look", lambda session, tx, data: seen.append(len(app.execute(session, "SELECT * FROM notes"))))
    seen = []
    app.pay("sent", then="look")
    app.promise("run", then="look")
    app.outbox.run(stop=SimpleNamespace(is_set=lambda: len(seen) == 2, wait=id))
    assert seen[0] == 0 < seen[1]


@on("async-sqlite")
@pytest.mark.usefixtures("hurried")
def test_async_run_sends_and_mirrors_until_it_is_cancelled(app, ledger):
    # One at a time: a cancelled job discards a connection of their pool, and the other job would open a new one.
    # aiosqlite never closes a connection whose opening is cancelled.
    app.promise("a")
    with app.running(app.outbox) as sending:
        wait_until("a is paid", lambda: app.notes() == ["a"])
    with app.running(app.mirror()) as copying:
        wait_until("a is mirrored", lambda: app.balances().get("bob") == 10)
    assert (sending.cancelled(), copying.cancelled()) == (True, True)


@once
def test_run_leaves_a_new_entry_to_its_process_unless_the_clock_went_back_and_stops_between_entries(
    app, ledger, monkeypatch, caplog
):
    stop, ages_ns = threading.Event(), {"same": 0, "new": 10**9 - 1, "future": -1, "old": 10**9, "after-stop": 10**10}
    app.on("done", "stop", lambda session, tx, data: stop.set())
    for tx_id, age_ns in ages_ns.items():
        app.promise(tx_id, then="stop" if tx_id == "old" else None)
        app.query(f"UPDATE bankd_outbox SET added_ns = {10**11 - age_ns} WHERE tx_id = '{tx_id}'")
    monkeypatch.setattr(worker, "time", SimpleNamespace(monotonic=time.monotonic, time_ns=lambda: 10**11))
    app.outbox.run(stop=stop)
    assert [tx_id for tx_id, state in app.states().items() if state == "done"] == ["future", "old"]
    assert not caplog.records  # A check would call the others stuck.
    wait_until("its thread ends", lambda: "bankd.sql watch" not in [thread.name for thread in threading.enumerate()])


@on("blocking-sqlite")
def test_failing_entry_is_paused_ever_longer_and_logged_as_stuck(app, ledger, monkeypatch, caplog):
    def fail(session, tx, data):
        tries.append(clock.now)
        raise KeyError

    def wait(seconds):
        clock.now += seconds

    tries, clock = [], SimpleNamespace(now=0, monotonic=lambda: clock.now, time_ns=time.time_ns)
    for module, name, value in [(worker, "time", clock), (worker, "HEAD_START_NS", 0), (checking, "STUCK_AFTER_NS", 0)]:
        monkeypatch.setattr(module, name, value)
    app.on("done", "broken", fail)
    app.promise("a", then="broken", key="k")
    app.promise("behind", key="k")
    app.promise("other")
    app.outbox.run(stop=SimpleNamespace(is_set=lambda: clock.now > 10, wait=wait))
    assert (tries, app.notes()) == ([0, 1, 3, 7], ["other"])
    assert caplog.text.count("the outbox shop needs an operator: 2 stuck (a, behind)") == 1


@on("django-sqlite")
@pytest.mark.usefixtures("hurried")
def test_run_reconnects_to_another_database_after_a_handler_has_failed(app, ledger, tmp_path):
    with DjangoApp(app.url.set(database=str(tmp_path / "catalogue.db"))) as catalogue:
        catalogue.execute(None, "SELECT 1")
        connections[catalogue.alias].connection.close()  # behind Django's back, as when a server restarts
        app.on("done", "look", lambda session, tx, data: catalogue.execute(None, "SELECT 1"))
        app.promise("a", then="look")
        for state in "pending", "done":
            waits = []
            app.outbox.run(stop=SimpleNamespace(is_set=waits.__len__, wait=waits.append))
            assert app.states() == {"a": state}


@on("blocking-sqlite")
@pytest.mark.usefixtures("hurried")
def test_run_ends_if_only_a_new_client_can_go_on(app, ledger, monkeypatch):
    async def refuse(*args, **kwargs):
        raise BankError(Refusal(Code.FAILED_PRECONDITION, "WRONG_CLUSTER", "restart this client"))

    app.promise("a")
    for method in "run", "run_row":
        monkeypatch.setattr(type(app.client._driver), method, refuse)
    for job in (app.outbox, app.mirror()):
        with pytest.raises(BankError, match="restart this client"):
            job.run()


@on("blocking-sqlite")
def test_long_check_takes_turns_with_the_sending_and_misses_nothing(app, ledger, monkeypatch, caplog):
    monkeypatch.setattr(checking, "BATCH_ROWS", 2)  # so that pages end within a transaction
    monkeypatch.setattr(worker, "POLL_S", -1)
    for tx_id in "abc":
        ledger.submit([legs.transfer("ann", "bob", 1)] * 4, tx_id=tx_id, labels={"bankd.outbox": "shop"})
    waits = []
    app.outbox.run(stop=SimpleNamespace(is_set=lambda: len(waits) == 4, wait=waits.append))
    assert waits[:3] == [0, 0, 0]
    assert "3 only_in_bank (a, b, c)" in caplog.text


@on("blocking-sqlite")
@pytest.mark.parametrize(("number", "reason"), [(6, "WRONG_CLUSTER"), (NO_BANK, "NO_ACCOUNTS")])
def test_entry_stays_pending_while_another_bank_answers(app, number, reason):
    with FakeServer() as node:
        node.bank_number = 5
        app.client = app.open_bank(f"bank://{node.address}", retry=ONE_TRY)
        app.client.list_accounts()
        app.client.close()
        node.bank_number = number
        with app.client, pytest.raises(Pending) as raised:
            app.pay("a")
    assert (raised.value.__cause__.reason, app.states(), node.tx_id_counts) == (reason, {"a": "pending"}, {})


@once
@pytest.mark.usefixtures("hurried")
def test_run_without_a_stop_goes_on_until_its_client_is_closed(app, ledger, caplog):
    closed = BankError(Refusal(Code.FAILED_PRECONDITION, "CLIENT_CLOSED", "closed"))
    mirroring = Mirror(Mock(side_effect=[ledger, closed]), app.sessions)
    with pytest.raises(BankError, match="closed"):
        mirroring.run()
    assert (app.balances()["ann"], caplog.records) == (100, [])
    app.promise("a", then=None)
    with pytest.raises(BankError, match="closed"):
        Outbox(Mock(side_effect=[OSError, closed]), app.sessions, name="shop").run()

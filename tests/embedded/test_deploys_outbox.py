"""The background worker of an outbox in an instance that does not own the archive."""

import sys
from contextvars import Context
from itertools import count
from unittest.mock import Mock

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import sessionmaker

from bankd import legs
from bankd.client.toolkit.blocking import run_blocking
from bankd.errors import BankError, BankReplaced, Code, Refusal
from bankd.shipper import ownership
from bankd.sql.core import background, fatal, worker
from bankd.sql.core.results import pending
from bankd.sql.sqlalchemy import Outbox, add_tables
from bankd.storage.archive.location import open_catalog
from bankd.storage.replica.jobs import run_steps
from tests.embedded.deploys import instances as instances
from tests.embedded.deploys import kind as kind
from tests.embedded.deploys import paid_ids
from tests.shipper.harness import pay
from tests.waiting import GIVE_UP_S

long = pytest.mark.faults


class Steps:
    """Stands in for the event that stops `run`. It calls `between` with the number of each step that has ended."""

    def __init__(self, steps, between=lambda number: None):
        self._count, self._between, self._number = steps, between, 0

    def is_set(self):
        return self._number >= self._count

    def wait(self, _seconds):
        self._number += 1
        self._between(self._number)


@pytest.fixture
def sessions(tmp_path, monkeypatch):
    monkeypatch.setattr(worker, "HEAD_START_NS", 0)
    engine, metadata = sa.create_engine(f"sqlite:///{tmp_path}/shop.db"), sa.MetaData()
    add_tables(metadata)
    metadata.create_all(engine)
    yield sessionmaker(engine)
    engine.dispose()


def outbox_with(bank, sessions, *tx_ids):
    outbox = Outbox(bank, sessions, name="shop")
    with sessions.begin() as session:
        for tx_id in tx_ids:
            outbox.add(session, [legs.transfer("ann", "bob", 1)], tx_id=tx_id)
    return outbox


@long
@pytest.mark.parametrize("kind", ["blocking", "blocking shared"])
def test_worker_of_a_standby_leaves_a_backlog_to_the_owner(instances, sessions):
    old, new = instances.start_first(), instances.start("new")
    orders = [f"order {number}" for number in range(3)]
    of_owner = outbox_with(old, sessions, *orders)
    period = worker.STANDBY_STEPS - 1

    def send_slowly(number):
        if not number % period:
            of_owner.send(orders[-(number // period)])  # The first entry waits longest.

    outbox_with(new, sessions).run(stop=Steps(len(orders) * period, send_slowly))
    pay(old, "last")  # This fails if the standby has paid.
    assert paid_ids(old) == ["first", *reversed(orders), "last"]


@long
@pytest.mark.parametrize(("ending", "steps"), [("close", 1), ("kill", worker.STANDBY_STEPS + 1)])
def test_worker_of_a_standby_sends_an_entry_that_nobody_else_does(instances, sessions, ending, steps):
    outbox_with(instances.start_first(), sessions, "order")
    getattr(instances, ending)("old")
    outbox_with(new := instances.start("new"), sessions).run(stop=Steps(steps))
    assert paid_ids(new) == ["first", "order"]


@pytest.mark.nightly
@long
def test_standby_pauses_an_entry_whose_handler_ends_each_process(instances, sessions, monkeypatch):
    monkeypatch.setattr(fatal, "PAUSE_S_MIN", 10 * GIVE_UP_S)

    def start(name):
        outbox = Outbox(instances.start(name), sessions, name="shop")
        outbox.on_done("crash")(lambda *_: sys.exit())
        return outbox

    instances.start_first()
    instances.kill("old")
    outbox = start("a")
    with sessions.begin() as session:
        outbox.add(session, [legs.transfer("ann", "bob", 1)], tx_id="fatal", then="crash")
        outbox.add(session, [legs.transfer("ann", "bob", 1)], tx_id="healthy")
    for name, next_name in "ab", "bc":
        with pytest.raises(SystemExit):
            outbox.run(stop=Steps(2 * worker.STANDBY_STEPS))
        instances.kill(name)
        outbox = start(next_name)
    outbox.run(stop=Steps(2 * worker.STANDBY_STEPS))
    instances.assert_archive_has("first", "fatal", "healthy")


@long
def test_worker_of_a_standby_gives_the_owner_time_to_recover_from_an_outage(instances, sessions, monkeypatch):
    old = instances.start_first()
    outbox, real, steps = outbox_with(instances.start("new"), sessions, "order"), worker.flush, count(1)

    async def flush(*arguments):
        if next(steps) == 5:
            raise pending("order", "BACKUP_BEHIND", "the store is down")
        return await real(*arguments)

    monkeypatch.setattr(worker, "flush", flush)
    outbox.run(stop=Steps(25))
    assert paid_ids(old) == ["first"]


@long
@pytest.mark.parametrize("kind", ["blocking", "blocking shared"])
def test_worker_that_has_not_noticed_a_takeover_does_not_take_the_bank_back(instances, sessions, monkeypatch):
    blue = instances.start_first("blue")
    pay(green := instances.start("green"), "second")
    outbox = outbox_with(green, sessions, "order")
    monkeypatch.setattr(ownership, "PROBATION_S", 0)
    monkeypatch.setattr(ownership, "TURNS_S", 0)
    real = green.try_submit

    def roll_back_and_submit(*arguments, **options):
        Context().run(pay, blue, "rolled back")
        return real(*arguments, **options)

    monkeypatch.setattr(type(green), "try_submit", staticmethod(roll_back_and_submit))
    outbox.run(stop=Steps(2))
    pay(blue, "last")
    assert paid_ids(blue) == ["first", "second", "rolled back", "last"]


@long
@pytest.mark.parametrize("kind", ["blocking", "blocking shared"])
def test_payments_of_a_worker_do_not_count_as_traffic(instances, sessions):
    def called_ns():
        with open_catalog(str(instances.archive)) as catalog:
            return run_steps(catalog.survey())[0][-1].owner.called_ns

    outbox = outbox_with(bank := instances.start_first(), sessions, "order")
    before = called_ns()
    outbox.run(stop=Steps(1))
    assert (paid_ids(bank), called_ns()) == (["first", "order"], before)
    pay(bank)
    assert called_ns() > before


def test_being_replaced_is_logged_as_an_error_after_a_minute_even_if_only_some_steps_fail(caplog, monkeypatch):
    now_s, times_s = 0, iter([20, 40, 60, 80, 100, 3620])  # The last one is the next deploy.

    async def step():
        nonlocal now_s
        now_s = next(times_s)
        if now_s % 40:
            raise BankError(Refusal(Code.UNAVAILABLE, BankReplaced.reason, "replaced"))

    monkeypatch.setattr(background, "monotonic", lambda: now_s)
    run_blocking(background.repeat("outbox", step, Mock(), Steps(6)))
    levels = [record.levelname for record in caplog.records if "failed" in record.message]
    assert levels == ["WARNING", "WARNING", "ERROR", "WARNING"]

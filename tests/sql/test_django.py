"""A Django project in processes of its own. examples/credits adds `TestCase`."""

import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from urllib.request import ProxyHandler, build_opener

import pytest
import sqlalchemy as sa

from bankd import open_bank
from bankd.local import free_ports
from tests.project.examples.terminal import running
from tests.sql.apps import METADATA, WAIT_S, balances_of, django_database, on, open_accounts
from tests.waiting import wait_until

pytestmark = [pytest.mark.tools, pytest.mark.processes]

SETTINGS = """
DATABASES = {{"default": {database!r} | {{"ATOMIC_REQUESTS": True}}}}
INSTALLED_APPS = ["bankd.sql.django"]
ALLOWED_HOSTS = ["127.0.0.1"]
ROOT_URLCONF = "shop"
BANKD_OUTBOX, BANKD_MIRROR = "shop.outbox", "shop.mirror"
"""
SHOP = """
from django.core.wsgi import get_wsgi_application
from django.db import connection, transaction
from django.http import HttpResponse
from django.urls import path

from bankd import legs, open_bank
from bankd.sql.django import Mirror, Outbox

bank = open_bank("bank", shared=True, timeout_s=60)
outbox, mirror = Outbox(bank, name="shop"), Mirror(bank)

@outbox.on_done("note")
def note(tx, data):
    connection.cursor().execute("INSERT INTO notes VALUES (%s)", [tx.tx_id])

outbox.on_refused("note")(lambda error, data: None)

def pay(request, tx_id):
    outbox.add([legs.transfer("ann", "bob", 1)], tx_id=tx_id, then="note", key="ann")
    transaction.on_commit(lambda: outbox.send(tx_id))
    return HttpResponse()

urlpatterns = [path("<tx_id>", pay)]
"""
MANAGE = [sys.executable, "-m", "django"]


@pytest.fixture
def project(app, tmp_path, monkeypatch):
    """Yield the bank of a project that uses the database of `app`."""
    (tmp_path / "settings.py").write_text(SETTINGS.format(database=django_database(app.url)))
    (tmp_path / "shop.py").write_text(SHOP)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "settings")
    with open_bank("bank", shared=True, timeout_s=WAIT_S) as app.client:
        open_accounts(app.client)
        yield app.client


def manage(*words):
    ran = subprocess.run([*MANAGE, *words], capture_output=True, text=True, timeout=300)
    return ran.returncode, ran.stdout + ran.stderr


def schema_of(engine):
    """Django adds indexes for LIKE, which are left out."""
    inspector = sa.inspect(engine)
    return {
        table: (
            [(column["name"], repr(column["type"]), column["nullable"]) for column in inspector.get_columns(table)],
            inspector.get_pk_constraint(table)["constrained_columns"],
            [index for index in inspector.get_indexes(table) if not index["name"].endswith("_like")],
        )
        for table in METADATA.tables
    }


@on("blocking-psycopg")
def test_migration_makes_the_same_tables_and_forked_workers_pay_each_request_once(app, project):
    def get(tx_id):
        build_opener(ProxyHandler({})).open(f"http://127.0.0.1:{port}/{tx_id}", timeout=WAIT_S).close()

    schema = schema_of(app.observer)
    app.query(f"DROP TABLE IF EXISTS django_migrations, {', '.join(METADATA.tables.keys() - {'notes'})}")
    assert manage("migrate", "--verbosity", "0") == (0, "")
    assert schema_of(app.observer) == schema
    [port] = free_ports(1)
    gunicorn = f"python -m gunicorn --preload --workers 3 --bind 127.0.0.1:{port} 'shop:get_wsgi_application()'"
    with running(gunicorn, port), ThreadPoolExecutor(3) as threads:
        list(threads.map(get, "aaabbbcccddd"))
    assert (app.notes(), balances_of(project)["bob"]) == (list("abcd"), 4)


@pytest.mark.nightly
@on("blocking-sqlite")
def test_commands_run_check_and_resend(app, project):
    app.promise("a")
    with subprocess.Popen([*MANAGE, "bankd_run"], stderr=subprocess.PIPE, text=True) as worker:
        try:
            wait_until("a is paid and mirrored", lambda: app.notes() == ["a"] and app.balances().get("bob") == 10)
        finally:
            worker.send_signal(signal.SIGTERM)
        assert (worker.stderr.read(), worker.wait()) == ("", 0)
    app.query("UPDATE bankd_outbox SET bank_ns = 1")  # as if another bank had paid it
    status, printed = manage("bankd_check")
    assert (status, printed.splitlines()[0]) == (8, "only_in_sql a")
    assert manage("bankd_resend") == (0, "payments resent: 1\n")
    assert manage("bankd_check") == (0, "the database and the bank agree\n")
    app.query("DELETE FROM bankd_outbox")
    status, printed = manage("bankd_check", "--from-start")
    assert (status, printed.splitlines()[0]) == (8, "only_in_bank a")
    assert manage("bankd_adopt", "a", "--then", "note", "--data", '"sword"') == (0, "adopted a\n")
    assert (app.notes(), balances_of(project)["bob"]) == (["a", "a"], 10)

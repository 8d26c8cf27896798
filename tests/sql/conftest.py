"""The fixture `app` runs a test on each adapter: with SQLite in the quick suite, and PostgreSQL in the long one."""

import os
import shutil
import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
import sqlalchemy as sa

from bankd import open_bank
from bankd.local import answers, free_ports
from bankd.testing.session import Session
from bench.compare.peers.system import Server
from tests.requirements import needs, needs_postgres
from tests.sql.apps import APPS, METADATA, Site, cases, engine_for, open_accounts

KINDS = ("blocking-sqlite", "async-sqlite", "django-sqlite", "blocking-psycopg2", "async-asyncpg", "django-psycopg")


@pytest.fixture(scope="session")
def postgres_folder():
    with TemporaryDirectory() as name:
        Path(name).chmod(0o755)  # PostgreSQL runs as another user.
        yield Path(name)


@pytest.fixture(scope="session")
def postgres_server(postgres_folder):
    needs_postgres()
    from bench.compare.peers import postgres  # It imports psycopg, which the quick tests do without.

    with postgres.alone(postgres_folder / "postgres") as address:
        parts = dict(part.split("=") for part in address.split())
        engine = engine_for(sa.make_url("postgresql+psycopg://{user}@{host}:{port}/bench".format(**parts)))
        with engine.begin() as connection:
            connection.exec_driver_sql("ALTER ROLE bench SET synchronous_commit = off")
            connection.exec_driver_sql("ALTER ROLE bench SET timezone = 'Asia/Tokyo'")  # No result may depend on it.
        engine.dispose()
        yield engine.url


@pytest.fixture
def postgres_url(postgres_server):
    """The URL of a database whose tables are empty."""
    engine = engine_for(postgres_server)
    with engine.begin() as connection:
        METADATA.create_all(connection)
        for table in METADATA.tables.values():
            connection.execute(table.delete())
    engine.dispose()
    return postgres_server


@pytest.fixture
def encoded_postgres_url(postgres_server, postgres_folder, encoding):
    """The URL of a server whose databases have the test's `encoding`."""
    yield from _own_postgres(postgres_folder / encoding, encoding)


@pytest.fixture(scope="session")
def superuser_postgres_url(postgres_folder):
    yield from _own_postgres(postgres_folder / "superuser", "UTF8")


def _own_postgres(folder, encoding):
    """Yield the URL of a new server for its superuser. It listens only on a Unix socket."""

    def run(program, *arguments):
        command = [needs_postgres() / program, "-D", "data", *arguments]
        subprocess.run(command, cwd=folder, user=user, check=True, stdout=subprocess.DEVNULL, timeout=300)

    folder.mkdir(0o700)
    if user := "postgres" if os.geteuid() == 0 else None:
        shutil.chown(folder, user)
    run("initdb", "--no-sync", "--auth=trust", "--username=shop", f"--encoding={encoding}", "--locale=C")
    run("pg_ctl", "-l", "log", "-o", f"-F -k {folder} -c listen_addresses=", "start")
    yield sa.make_url(f"postgresql+psycopg2://shop@/postgres?host={folder}&client_encoding=utf8")
    run("pg_ctl", "-m", "immediate", "stop")


@pytest.fixture
def pgbouncer_url(postgres_url, postgres_folder):
    """The same database behind PgBouncer, which gives each transaction the next of a few connections."""
    [port] = free_ports(1)
    (postgres_folder / "pgbouncer.ini").write_text(
        f"[databases]\npooled = host=127.0.0.1 port={postgres_url.port} dbname=bench user=bench\n"
        f"[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\nauth_type = any\n"
        "pool_mode = transaction\ndefault_pool_size = 3\nserver_round_robin = 1\n"
    )
    user = "postgres" if os.geteuid() == 0 else None
    server = Server("pgbouncer", [needs("pgbouncer"), "pgbouncer.ini"], postgres_folder, user)
    server.start()
    try:
        server.wait_until(lambda: answers(f"127.0.0.1:{port}"))
        yield postgres_url.set(port=port, database="pooled")
    finally:
        server.kill()


@pytest.fixture(scope="session")
def empty_sqlite(tmp_path_factory):
    engine = engine_for(sa.URL.create("sqlite", database=str(tmp_path_factory.mktemp("sql") / "empty.db")))
    METADATA.create_all(engine)
    engine.dispose()
    return engine.url


@pytest.fixture
def sqlite_url(empty_sqlite, tmp_path):
    return empty_sqlite.set(database=str(shutil.copy(empty_sqlite.database, tmp_path / "shop.db")))


@pytest.fixture(params=cases(*KINDS))
def app(request):
    adapter, driver = request.param.split("-")
    if driver == "sqlite":
        url = request.getfixturevalue("sqlite_url")
    else:
        url = request.getfixturevalue("postgres_url").set(drivername=f"postgresql+{driver}")
    with APPS[adapter](url) as app:
        yield app


@pytest.fixture
def site(app, tmp_path):
    with Site(app, tmp_path) as site:
        yield site


@pytest.fixture
def ledger(app):
    """The bank of `app`, in memory. ann has 100, and bob and cy have nothing."""
    with Session(is_faulty=False) as session:
        app.use(session)
        open_accounts(bank := session.bank())
        yield bank


@pytest.fixture
def restored():
    """Another bank with the same accounts. It stands for `ledger`, restored from a backup without any payment."""
    with open_bank(":memory:") as bank:
        open_accounts(bank)
        yield bank


@pytest.fixture
def no_mirror_repair(caplog):
    """A mirror rebuilds wrong balances by itself, which would hide every mistake in copying them."""
    yield
    assert [record for record in caplog.get_records("call") if "do not fit" in record.getMessage()] == []


@pytest.fixture
def faulty_ledger(app):
    """The same on three nodes. Only the calls of `app.client` meet its `faults`."""
    with Session(is_faulty=True, seed=1) as session:
        app.use(session, is_faulty=True)
        open_accounts(bank := session.bank())
        yield bank

"""PostgreSQL: a primary, and two standbys of which one must have a transaction on its disk before it is acknowledged.

It is set up as a competent user would: see TUNING and BUSY_ROWS. The clients are pgbench, which is written in C, and
psycopg for batches and for the rows that compare Python processes.
"""

import os
import re
import shutil
import signal
import statistics
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import count
from pathlib import Path
from subprocess import DEVNULL, PIPE
from typing import Final, NamedTuple

import psycopg

from bankd.client.core.ids import IdSource
from bankd.local import free_ports
from bench.compare.peers.books import Books, check_card_payments
from bench.compare.peers.system import (
    LOOPBACK,
    POLL_S,
    Host,
    Measured,
    Meter,
    Server,
    SystemFailed,
    children_cpu_s,
    run,
)
from bench.harness import callers
from bench.harness.callers import BUSY_ROWS
from bench.harness.cpu import process_cpu_s, tree_cpu_s
from bench.harness.workloads import BATCH, CARD_AMOUNT, CARD_FEE, OPENING, pair

MISSING: Final = (
    "it is not installed (on Debian: apt-get install postgresql; "
    "the server that the package starts is not needed: systemctl disable --now postgresql)"
)
SCHEMA: Final = Path(__file__).with_name("schema.sql")
REAL_PAYMENTS: Final = SCHEMA.with_name("real_payments.sql")
STANDBYS: Final = ("standby1", "standby2")
CALLERS: Final = 64
BATCH_CALLERS: Final = 4
# Among few accounts, each batch locks all of them until it commits. A second caller inserts its transfers meanwhile;
# more callers only wait.
CONTENDED_BATCH_CALLERS: Final = 2
# The defaults are made for small machines. With these, all tables stay in memory, and no checkpoint disturbs a run.
TUNING: Final = {"shared_buffers": "1GB", "max_wal_size": "8GB", "checkpoint_timeout": "30min"}
WARM_UP_S: Final = 1
PGBENCH_S_MAX: Final = 3600  # it is ended when it has reported enough
STALL_S_MAX: Final = 60  # a server that finishes no transaction for this long has failed

# The bench is an ordinary user: whoever reaches the port while it runs gets no rights on this machine.
ACCESS: Final = "host all,replication bench samenet trust\n"
ROLE: Final = "CREATE ROLE bench LOGIN REPLICATION IN ROLE pg_monitor;\nCREATE DATABASE bench OWNER bench;\n"

# Ids are UUIDs. Those of one run begin with the same 64 bits, and rise with each call:
# so they are near each other in the index.
ID_HALF: Final = 1 << 60  # to_hex() gives 16 digits from here on
TRANSFER: Final = rf"""
\set number :number + 1
\set low {ID_HALF} + :client_id * {1 << 40} + :number
\set source random(0, :accounts - 1)
\set target (:source + random(1, :accounts - 1)) % :accounts
SELECT transfer((to_hex(:high::bigint) || to_hex(:low::bigint))::uuid, :source::integer, :target::integer, 1);
"""
# The busy accounts have `rows` rows each, with the highest numbers. So they are locked last, and for the shortest time.
HOT_TRANSFER: Final = rf"""
\set number :number + 1
\set low {ID_HALF} + :client_id * {1 << 40} + :number
\set plain :accounts - :rows
\set source random(0, :plain - 1)
\set target :plain + random(0, :rows - 1)
SELECT transfer((to_hex(:high::bigint) || to_hex(:low::bigint))::uuid, :source::integer, :target::integer, 1);
"""
CHECKOUT: Final = rf"""
\set number :number + 1
\set low {ID_HALF} + :client_id * {1 << 40} + :number
\set plain :accounts - 2 * :rows
\set fees :plain + random(0, :rows - 1)
\set tax :plain + :rows + random(0, :rows - 1)
\set buyer random(0, :plain - 1)
\set seller (:buyer + random(1, :plain - 1)) % :plain
SELECT checkout((to_hex(:high::bigint) || to_hex(:low::bigint))::uuid, :buyer::integer,
                ARRAY[:seller::integer, :fees::integer, :tax::integer], ARRAY[78, 3, 19]);
"""
# Two statements, each of which commits. pgbench counts them as one transaction.
CARD_PAYMENT: Final = rf"""
\set number :number + 2
\set low {ID_HALF} + :client_id * {1 << 40} + :number
\set next :low + 1
\set plain :accounts - :rows
\set fees :plain + random(0, :rows - 1)
\set buyer random(0, :plain - 1)
\set merchant (:buyer + random(1, :plain - 1)) % :plain
SELECT hold((to_hex(:high::bigint) || to_hex(:low::bigint))::uuid, :buyer::integer, :merchant::integer, {CARD_AMOUNT});
SELECT capture((to_hex(:high::bigint) || to_hex(:next::bigint))::uuid,
               (to_hex(:high::bigint) || to_hex(:low::bigint))::uuid, {CARD_AMOUNT}, :fees::integer, {CARD_FEE});
"""
READ: Final = r"""
\set account random(0, :accounts - 1)
SELECT balance FROM accounts WHERE id = :account::integer;
"""


class Postgres:
    """Servers that are up, the primary first. `programs` is the folder with those of PostgreSQL."""

    def __init__(self, programs: Path, port: int, servers: Sequence[Server], accounts: int) -> None:
        self._programs = programs
        self._host, self._port = servers[0].host.address, port
        self._servers = servers
        self._accounts = accounts
        self._runs = count(ID_HALF + time.time_ns())
        self._numbers = count()

    @property
    def description(self) -> str:
        version = run([self._programs / "postgres", "--version"], directory=self._servers[0].directory).split()[2]
        return (
            f"{version}, a primary and two standbys, of which one must have a transaction on its disk; "
            f"clients: pgbench, and psycopg {psycopg.__version__} for batches and for callers in Python"
        )

    @property
    def works(self) -> Mapping[str, Callable[[int], Measured]]:
        return {
            "one-caller": self._one_caller,
            "one-python-caller": self._one_python_caller,
            "shared-client": partial(self._pgbench, TRANSFER),  # a connection has one transaction at a time
            "hot-account": partial(self._pgbench, HOT_TRANSFER, rows=BUSY_ROWS),
            "hot-account-one-row": partial(self._pgbench, HOT_TRANSFER, rows=1),
            "checkouts": partial(self._pgbench, CHECKOUT, rows=BUSY_ROWS),
            "checkouts-one-row": partial(self._pgbench, CHECKOUT, rows=1),
            "card-payments": partial(self._card_payments, rows=BUSY_ROWS),
            "card-payments-one-row": partial(self._card_payments, rows=1),
            "connections": partial(self._pgbench, TRANSFER),
            "processes": partial(self._processes, "postgres"),
            "processes-checkouts": partial(self._processes, "postgres-checkouts"),
            "real-transfers": partial(self._processes, "postgres-real-transfers"),
            "real-checkouts": partial(self._processes, "postgres-real-checkouts"),
            "batches": partial(self._batches, "transfer_set", self._accounts),
            "batches-each": partial(self._batches, "transfer_each", self._accounts),
            "batches-1000": partial(self._batches, "transfer_set", 1000, senders=CONTENDED_BATCH_CALLERS),
            "batches-1000-each": partial(self._batches, "transfer_each", 1000, senders=CONTENDED_BATCH_CALLERS),
            "reads": partial(self._pgbench, READ),
        }

    def connect(self) -> psycopg.Connection:
        return psycopg.connect(self._address, autocommit=True)

    @property
    def _address(self) -> str:
        return f"host={self._host} port={self._port} user=bench dbname=bench"

    def _cpu_s(self) -> float:
        return sum(tree_cpu_s(server.pid) for server in self._servers)

    def _one_caller(self, seconds: int) -> Measured:
        log = self._servers[0].directory / "pgbench"
        command = self._command(1, f"--time={seconds}", "--log", f"--log-prefix={log}")
        meter = Meter(self._cpu_s, children_cpu_s)
        run(command, directory=log.parent, text=TRANSFER)
        [path] = log.parent.glob("pgbench.*")
        latencies_ms = latencies_of_log(path.read_text())
        path.unlink()
        return meter.measured(len(latencies_ms), statistics.median(latencies_ms))

    def _one_python_caller(self, seconds: int) -> Measured:
        with self.connect() as connection:
            transfer, latencies_ms = callers.function_of_postgres(connection, callers.TRANSFER), []
            transfer(0, 1)
            meter, began = Meter(self._cpu_s), time.perf_counter()
            while (start := time.perf_counter()) < began + seconds:
                transfer(*pair(next(self._numbers), self._accounts))
                latencies_ms.append((time.perf_counter() - start) * 1e3)
            return meter.measured(len(latencies_ms), statistics.median(latencies_ms))

    def _pgbench(self, script: str, seconds: int, rows: int = 1) -> Measured:
        """Measure the work between two of pgbench's reports, after each connection has warmed up.

        Each busy account of the script is split into `rows` rows.
        """
        command = self._command(CALLERS, f"--time={PGBENCH_S_MAX}", "--progress=1", f"--define=rows={rows}")
        with subprocess.Popen(command, stdin=PIPE, stdout=DEVNULL, stderr=PIPE, text=True) as pgbench:
            assert pgbench.stdin is not None
            assert pgbench.stderr is not None
            try:
                pgbench.stdin.write(script)
                pgbench.stdin.close()
                reports = progress_reports(pgbench.stderr)
                first = next_with_work(reports, Progress(0, 0), 0)  # pgbench's clock also runs while it connects
                warm = next_with_work(reports, first, WARM_UP_S)
                meter = Meter(self._cpu_s, partial(process_cpu_s, pgbench.pid))
                last = next_with_work(reports, warm, seconds)
                done = last.done - warm.done
                return meter.measured(done, done / (last.at_s - warm.at_s))
            finally:
                pgbench.kill()

    def _card_payments(self, seconds: int, rows: int) -> Measured:
        """pgbench ignores the answers, and ends in the middle of some payments. The tables say what it has done."""
        fees = self._accounts - rows
        with self.connect() as connection:
            before = _books(connection, fees)
            [(began,)] = connection.execute("SELECT now()").fetchall()
            measured = self._pgbench(CARD_PAYMENT, seconds, rows)
            after = _books(connection, fees)
            holds = "SELECT source, target FROM holds WHERE placed > %s AND "
            paid = connection.execute(f"{holds} id IN (SELECT hold FROM captures WHERE succeeded)", [began]).fetchall()
            still_held = connection.execute(f"{holds} held > 0", [began]).fetchall()
        if len(paid) < measured.value * seconds or len(still_held) > CALLERS:
            raise SystemFailed("card payments were refused")
        check_card_payments(before, after, paid, still_held)
        return measured

    def _command(self, clients: int, *options: str) -> list[str | Path]:
        variables = {"accounts": self._accounts, "number": 0, "high": next(self._runs)}
        definitions = [f"--define={name}={value}" for name, value in variables.items()]
        load = ["--no-vacuum", "--protocol=prepared", f"--client={clients}", "--file=-"]
        server = [f"--host={self._host}", f"--port={self._port}", "--username=bench", "bench"]
        return [self._programs / "pgbench", *load, *options, *definitions, *server]

    def _processes(self, work: str, seconds: int) -> Measured:
        meter = Meter(self._cpu_s)
        total = callers.run_processes(work, self._accounts, seconds, self._address)
        return meter.measured(total.transfers, total.per_second, total.cpu_s)

    def _batches(self, function: str, accounts: int, seconds: int, senders: int = BATCH_CALLERS) -> Measured:
        with self._connections(senders) as connections:
            send = partial(self._send, connections, function, accounts)
            send(lambda sent: sent == 0)  # then each connection has its plans
            meter, began = Meter(self._cpu_s), time.perf_counter()
            done = send(lambda _: time.perf_counter() < began + seconds)
            return meter.measured(done, done / (time.perf_counter() - began))

    @contextmanager
    def _connections(self, senders: int) -> Iterator[list[psycopg.Connection]]:
        with ExitStack() as stack:
            yield [stack.enter_context(self.connect()) for _ in range(senders)]

    def _send(
        self, connections: Sequence[psycopg.Connection], function: str, accounts: int, goes_on: Callable[[int], bool]
    ) -> int:
        """Send batches through all connections at the same time.

        Each asks with its own number of transfers whether to go on.
        """

        def send(connection: psycopg.Connection) -> int:
            sent, ids = 0, IdSource(os.urandom, time.time_ns)  # as the bank's client makes them
            while goes_on(sent):
                pairs = [pair(next(self._numbers), accounts) for _ in range(BATCH)]
                transfer_many(connection, function, ids.make_many(BATCH), pairs)
                sent += BATCH
            return sent

        with ThreadPoolExecutor(len(connections)) as threads:
            return sum(threads.map(send, connections))


def _books(connection: psycopg.Connection, fees: int) -> Books:
    """Wait for the statements that a killed pgbench has left behind, and return the books.

    All rows from the number `fees` on count as one account.
    """
    while connection.execute("SELECT 1 FROM pg_stat_activity WHERE application_name = 'pgbench'").fetchone():
        time.sleep(POLL_S)
    rows = connection.execute("SELECT least(id, %s), sum(balance), sum(held) FROM accounts GROUP BY 1", [fees])
    return {account: (int(balance), int(held)) for account, balance, held in rows}


def transfer_many(
    connection: psycopg.Connection, function: str, ids: Sequence[str], pairs: Sequence[tuple[int, int]]
) -> None:
    """Send one batch. Arrays as text cost the client less than lists, which psycopg converts value by value."""
    sources, targets = zip(*pairs, strict=True)
    arrays = [array(column) for column in (ids, sources, targets, [1] * len(ids))]
    statement = f"SELECT {function}(%s::uuid[], %s::integer[], %s::integer[], %s::bigint[])"
    row = connection.execute(statement, arrays, prepare=True).fetchone()
    assert row == ([True] * len(ids),), "a transfer of a batch was refused"


def array(values: Sequence[object]) -> str:
    return f"{{{','.join(map(str, values))}}}"


class Progress(NamedTuple):
    """How many transactions pgbench has finished, so many seconds after its start."""

    at_s: float
    done: int


def progress_reports(lines: Iterable[str]) -> Iterator[Progress]:
    """Read the line that pgbench writes in each second, or later on a busy machine.

    The rate in a line is for the time since the line before.

    Raises:
      SystemFailed: it wrote an error.
    """
    last = Progress(0, 0)
    for line in lines:
        if "error:" in line:
            raise SystemFailed(line.strip())
        if found := re.match(r"progress: ([\d.]+) s, ([\d.]+) tps", line):
            at_s, per_second = map(float, found.groups())
            last = Progress(at_s, last.done + round(per_second * (at_s - last.at_s)))
            yield last


def next_with_work(reports: Iterator[Progress], since: Progress, seconds: int) -> Progress:
    """Wait for the first report that is at least `seconds` later than `since`, and has more transactions.

    Raises:
      SystemFailed: there is none.
    """
    for report in reports:
        waited_s = report.at_s - since.at_s
        if report.done > since.done:
            if waited_s >= seconds:
                return report
        elif waited_s >= STALL_S_MAX:
            raise SystemFailed(f"pgbench finished no transaction in {STALL_S_MAX} s")
    raise SystemFailed("pgbench ended early")


def latencies_of_log(log: str) -> list[float]:
    """Milliseconds.

    A line of pgbench's log begins with the client, the number of the transaction, and its microseconds.
    """
    return [int(line.split()[2]) / 1e3 for line in log.splitlines()]


@contextmanager
def running(directory: Path, accounts: int, hosts: Sequence[Host] = (LOOPBACK,) * 3) -> Iterator[Postgres]:
    """A primary and two standbys with the accounts.

    Raises:
      SystemFailed: PostgreSQL is not installed, or does not start.
    """
    programs = programs_of_postgres()
    user = _make_directory(directory)
    ports = free_ports(1 + len(STANDBYS))
    primary, *standbys = servers = [
        _server(programs, directory, user, name, port, host)
        for name, port, host in zip(("primary", *STANDBYS), ports, hosts, strict=True)
    ]
    with ExitStack() as stack:
        for server in servers:
            stack.callback(server.stop)
        _make_primary(programs, primary)
        _start(programs, primary, ports[0])
        for standby, port in zip(standbys, ports[1:], strict=True):
            copy = ["--checkpoint=fast", "--no-sync", "--write-recovery-conf", f"--pgdata={standby.name}"]
            source = [f"--host={primary.host.address}", f"--port={ports[0]}", "--username=bench"]
            run([programs / "pg_basebackup", *copy, *source], directory=directory, user=user)
            _start(programs, standby, port)
        postgres = Postgres(programs, ports[0], servers, accounts)
        with postgres.connect() as connection:
            primary.wait_until(lambda: _standbys(connection) == len(STANDBYS))
            connection.execute(SCHEMA.read_bytes())
            connection.execute(
                "INSERT INTO accounts SELECT number, %s FROM generate_series(0, %s) AS number", (OPENING, accounts - 1)
            )
            connection.execute(REAL_PAYMENTS.read_bytes())
            connection.execute("INSERT INTO wallets SELECT *, %s FROM accounts", [callers.CURRENCY])
            connection.execute("VACUUM ANALYZE")
        yield postgres


@contextmanager
def alone(directory: Path) -> Iterator[str]:
    """Run one server without standbys, and yield its address. It has the data of an earlier run in this directory."""
    programs, [port] = programs_of_postgres(), free_ports(1)
    server = _server(programs, directory, _make_directory(directory), "alone", port)
    server.stop_signal = signal.SIGINT  # with a checkpoint, so that the next start is quick
    if not (directory / server.name).exists():
        _make_primary(programs, server)
    try:
        _start(programs, server, port)
        yield f"host={server.host.address} port={port} user=bench"
    finally:
        server.stop()


def _make_directory(directory: Path) -> str | None:
    """Return the user as which the servers in it run. PostgreSQL refuses to run as root."""
    user = "postgres" if os.geteuid() == 0 else None
    directory.mkdir(exist_ok=True)
    if user:
        shutil.chown(directory, user)
    return user


def programs_of_postgres() -> Path:
    """The folder with the newest version.

    Raises:
      SystemFailed: there is none.
    """
    on_path = shutil.which("initdb")  # Debian has the servers of each version in a folder that is not on the PATH
    versions = sorted(Path("/usr/lib/postgresql").glob("*/bin"), key=lambda path: int(path.parent.name))
    if not on_path and not versions:
        raise SystemFailed(MISSING)
    return Path(on_path).resolve().parent if on_path else versions[-1]


def _server(programs: Path, directory: Path, user: str | None, name: str, port: int, host: Host = LOOPBACK) -> Server:
    settings = {
        **TUNING,
        "listen_addresses": host.address,
        "unix_socket_directories": "",
        "cluster_name": name,  # by which the primary knows a standby
        "synchronous_standby_names": f"ANY 1 ({', '.join(STANDBYS)})" if name == "primary" else "",
    }
    options = [word for setting, value in settings.items() for word in ("-c", f"{setting}={value}")]
    command = [programs / "postgres", "-D", name, "-p", str(port), *options]
    # SIGQUIT ends it at once. Its data are deleted anyway.
    return Server(name, command, directory, user, signal.SIGQUIT, host)


def _make_primary(programs: Path, primary: Server) -> None:
    make = partial(run, directory=primary.directory, user=primary.user)
    make([programs / "initdb", "--username=postgres", "--encoding=UTF8", "--locale=C", "--no-sync", primary.name])
    (primary.directory / primary.name / "pg_hba.conf").write_text(ACCESS)
    make([programs / "postgres", "--single", "-D", primary.name, "postgres"], text=ROLE)


def _start(programs: Path, server: Server, port: int) -> None:
    server.start()
    ask = [programs / "pg_isready", "--quiet", f"--host={server.host.address}", f"--port={port}"]
    server.wait_until(lambda: subprocess.call(ask) == 0)


def _standbys(connection: psycopg.Connection) -> int:
    """How many of them the primary may wait for."""
    found = connection.execute("SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'").fetchone()
    return found[0] if found else 0

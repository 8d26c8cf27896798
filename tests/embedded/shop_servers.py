"""A shop with a backup under gunicorn, uvicorn or uWSGI, on disks that do not last, and the books of its customers."""

import itertools
import os
import random
import re
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
from collections import defaultdict, deque
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import NamedTuple

from bankd import NO_FLOOR, open_bank
from bankd.backup import Archive
from bankd.storage.files.shipper_files import shipper_files
from tests.requirements import check_marks, lacks
from tests.shipper.harness import ends
from tests.waiting import GIVE_UP_S, POLL_S, is_running, wait_until

WORKERS = 3
CUSTOMERS = 6
PAYMENTS = 20  # between two events

PRELUDE = """
import logging, os
import bankd

logging.basicConfig(filename="warnings")
options = dict(shared=True, create=False, backup=os.environ["ARCHIVE"])
"""

# A busy machine must not end these waits.
PATIENCE = f"""
from bankd.embedded import backup
from bankd.shipper import health

backup.OPEN_S = backup.FINISH_S = health.WARN_AFTER_S = options["timeout_s"] = {GIVE_UP_S}
"""

# /ORDER/AMOUNT pays bob, and / shows his balance. An error of the bank is a 503 with its reason.
WSGI = """
from bankd.errors import BankError

bank = bankd.open_bank("my-bank", **options)
open(f"ready-{os.getpid()}", "w").close()

def application(environ, respond):
    order, _, amount = environ["PATH_INFO"][1:].partition("/")
    try:
        if order:
            status, body = "200 OK", bank.transfer("ann", "bob", int(amount), tx_id=order).tx_id
        else:
            status, body = "200 OK", str(bank.get_balance("bob").balance)
    except BankError as error:
        status, body = "503 Service Unavailable", error.reason
    respond(status, [("Content-Length", str(len(body)))])
    return [body.encode()]
"""

ASGI = """
from bankd.errors import BankError

bank = bankd.open_bank_async("my-bank", **options)

async def application(scope, receive, send):
    if scope["type"] == "lifespan":
        await receive()
        async with bank:
            open(f"ready-{os.getpid()}", "w").close()
            await send({"type": "lifespan.startup.complete"})
            await receive()
        return await send({"type": "lifespan.shutdown.complete"})
    order, _, amount = scope["path"][1:].partition("/")
    try:
        if order:
            status, body = 200, (await bank.transfer("ann", "bob", int(amount), tx_id=order)).tx_id
        else:
            status, body = 200, str((await bank.get_balance("bob")).balance)
    except BankError as error:
        status, body = 503, error.reason
    await send({"type": "http.response.start", "status": status})
    await send({"type": "http.response.body", "body": body.encode()})
"""


def uwsgi_command():
    """Return the start of a command that serves the module `shop`."""
    check_marks("uWSGI")
    program = Path(sys.executable).with_name("uwsgi")
    if not program.exists():
        lacks("uWSGI is not installed (run `make uwsgi`)")
    return [str(program), "--home", sys.prefix, "--module", "shop", "--need-app"]


def command_of(server, listener):
    """Return the command of a server. uWSGI lacks the hooks of the manual, so it stops busy workers at once."""
    if server == "uwsgi":
        flags = (
            f"--master --processes {WORKERS} --lazy-apps --enable-threads --die-on-term --http-socket fd://{listener}"
        )
        return [*uwsgi_command(), *flags.split()]
    flags = {"gunicorn": f"--bind=fd://{listener}", "uvicorn": f"--fd={listener} --lifespan=on"}[server]
    return [sys.executable, "-m", server, "shop:application", f"--workers={WORKERS}", *flags.split()]


class Instance:
    """The shop on one disk. `close` kills what is left of it."""

    def __init__(self, server, disk, archive, prelude):
        self.disk, self.folder = disk, disk / "my-bank"
        self._server, self._prelude = server, prelude
        self._master = None
        # gunicorn puts its control socket into one of the last two.
        self._environ = os.environ | {"ARCHIVE": archive, "HOME": str(disk), "XDG_RUNTIME_DIR": str(disk)}

    def start(self):
        """Start the server, and wait until each worker has opened the bank."""
        self.disk.mkdir(exist_ok=True)
        (self.disk / "shop.py").write_text(self._prelude + (ASGI if self._server == "uvicorn" else WSGI))
        for path in self.disk.glob("ready-*"):
            path.unlink()
        with socket.create_server(("127.0.0.1", 0)) as listening, open(self.disk / "log", "w") as log:
            self.port = listening.getsockname()[1]
            command = command_of(self._server, listening.fileno())
            options = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log, "pass_fds": [listening.fileno()]}
            self._master = subprocess.Popen(command, cwd=self.disk, env=self._environ, process_group=0, **options)
        wait_until("all workers are ready", lambda: len(self._workers()) >= WORKERS or self._master.poll() is not None)
        assert self._master.poll() is None, (self.disk / "log").read_text()

    def _workers(self):
        """Return the pids of all workers that have opened the bank, and still run."""
        return list(filter(is_running, (int(path.name.removeprefix("ready-")) for path in self.disk.glob("ready-*"))))

    def terminate(self):
        self._master.terminate()
        self._master.wait(GIVE_UP_S)
        self.close()

    def kill_worker(self, role):
        """Kill the worker that is the "host", or the "shipper". Each holds a lock."""
        [lock] = [self.folder / "LOCK"] if role == "host" else [p for p in shipper_files(self.folder) if not p.suffix]
        wait_until(f"a worker is the {role}", lambda: _holder_of(lock) in self._workers())
        os.kill(worker := _holder_of(lock), signal.SIGKILL)
        wait_until(f"another worker is the {role}", lambda: _holder_of(lock) not in (None, worker))

    def close(self):
        if self._master is not None:
            with suppress(ProcessLookupError):
                os.killpg(self._master.pid, signal.SIGKILL)
            self._master.wait()
            self._master = None
            wait_until("all workers have ended", lambda: not self._workers())

    def warnings(self):
        return [line for line in (self.disk / "warnings").read_text().splitlines() if ":bankd" in line]


def _holder_of(lock):
    found = re.search(
        rf"^\d+: FLOCK +\w+ +WRITE (\d+) \w+:\w+:{lock.stat().st_ino} ", Path("/proc/locks").read_text(), re.M
    )
    return found and int(found[1])


class Books:
    """What the customers were told.

    The amounts are large and random, so a balance stands for one set of payments. Later payments therefore cannot make
    up for one that a read has shown, and that was then lost.
    """

    def __init__(self):
        self.ordered, self.paid, self.balances = {}, set(), []
        self._unanswered = deque()
        self._numbers = itertools.count()

    def next_order(self):
        """Return an order to send: one that got no answer, perhaps from an earlier instance, or else a new one."""
        with suppress(IndexError):
            return self._unanswered.popleft()
        order = f"order-{next(self._numbers)}"
        self.ordered[order] = random.Random(order).randrange(1, 10**9)
        return order

    def record(self, order, *, is_paid):
        (self.paid.add if is_paid else self._unanswered.append)(order)

    def assert_kept(self, transfers):
        """Compare the books with bob's transfers in a restored bank."""
        restored = {transfer.tx_id: transfer.amount for transfer in transfers}
        balances = set(itertools.accumulate(restored.values(), initial=0))
        lost = self.paid - restored.keys()
        lost_balances = [balance for balance in self.balances if balance not in balances]
        summary = f"lost {len(lost)} of {len(self.paid)} payments, and {len(lost_balances)} shown balances"
        assert (lost, lost_balances) == (set(), []), summary
        assert len(restored) == len(transfers)
        assert restored.items() <= self.ordered.items()


class Payment(NamedTuple):
    port: int  # of the instance that has acknowledged it
    acknowledged_s: float


class Customers:
    """Each customer pays and reads in turn. Setting `port` moves their next requests, as a load balancer does."""

    def __init__(self, port, books):
        self.port, self.payments, self.done = port, [], threading.Event()
        self.errors_by_port = defaultdict(list)
        self._books = books

    @property
    def errors(self):
        """The reasons of the errors of the instance that now gets the requests."""
        return self.errors_by_port[self.port]

    def shop(self):
        while not self.done.is_set():
            order, port = self._books.next_order(), self.port
            is_paid = self._request(port, f"/{order}/{self._books.ordered[order]}") == order
            self._books.record(order, is_paid=is_paid)
            if is_paid:
                self.payments.append(Payment(port, time.monotonic()))
            self.read(self.port)

    def read(self, port):
        """Return whether an instance shows a balance. That must include each payment acknowledged before."""
        paid = sum(map(self._books.ordered.get, self._books.paid.copy()))
        if (balance := self._request(port, "/")) is None:
            return False
        assert int(balance) >= paid, "an instance shows an outdated balance"
        self._books.balances.append(int(balance))
        return True

    def _request(self, port, path):
        """Return the body of a successful response, or else None."""
        connection = HTTPConnection("127.0.0.1", port, timeout=2 * GIVE_UP_S)
        with closing(connection), suppress(ConnectionError, HTTPException):
            connection.request("POST", path)
            response = connection.getresponse()
            body = response.read().decode()
            if response.status == 200:
                return body
            self.errors_by_port[port].append(body)
        self.done.wait(POLL_S)
        return None

    def wait_for_payments(self, count):
        """Wait until the instance that now gets the requests has acknowledged so many more."""
        known = len(self.payments)
        wait_until(
            f"{count} more are paid", lambda: sum(one.port == self.port for one in self.payments[known:]) >= count
        )

    def longest_pause_s(self, since):
        """Return the longest time between two payments, from the one at this position on."""
        times_s = sorted(payment.acknowledged_s for payment in self.payments[since:])
        return max(later - earlier for earlier, later in itertools.pairwise(times_s))


@contextmanager
def shopping(instance, books):
    customers = Customers(instance.port, books)
    with ThreadPoolExecutor(CUSTOMERS) as threads:
        running = [threads.submit(customers.shop) for _ in range(CUSTOMERS)]
        try:
            yield customers
        finally:
            customers.done.set()
    for customer in running:
        customer.result()


class Deploy(NamedTuple):
    """What the customers have seen of one deploy."""

    start_s: float  # until the new server was healthy
    pause_s: float  # the longest time without a payment
    errors: list[str]  # of the new instance, and of the old one while it had the traffic
    warnings: list[str]  # of the new instance


class Shop:
    """Makes a bank, and instances of its shop, which `stack` ends. An impatient shop has the default timeouts."""

    def __init__(self, server, archive, place, stack, *, is_patient=True):
        self.books = Books()
        self._server, self._archive, self._place, self._stack = server, archive, place, stack
        self._prelude = PRELUDE + (PATIENCE if is_patient else "")
        self._disks = itertools.count()
        with open_bank(place / "first", backup=archive, timeout_s=GIVE_UP_S) as bank:
            bank.create_account("ann", floor=NO_FLOOR)
            bank.create_account("bob")

    def start_instance(self):
        """Start a server on an empty disk."""
        instance = Instance(self._server, self._place / f"disk-{next(self._disks)}", self._archive, self._prelude)
        self._stack.enter_context(closing(instance)).start()
        return instance

    def deploy_under_load(self, count):
        """Replace the running instance so many times while customers pay, and return each `Deploy`.

        The old server gets SIGTERM or SIGKILL, either as soon as the traffic has moved, or after the new one has paid.
        """
        endings = [(Instance.terminate, 0), (Instance.close, 1), (Instance.terminate, 1), (Instance.close, 0)]
        deploys, old = [], self.start_instance()
        with shopping(old, self.books) as customers:
            customers.wait_for_payments(PAYMENTS)
            for stop, payments_before_stop in itertools.islice(itertools.cycle(endings), count):
                began_s, last_payment, known_errors = (
                    time.monotonic(),
                    len(customers.payments) - 1,
                    len(customers.errors),
                )
                new = self.start_instance()
                customers.errors_by_port[new.port] = []  # An earlier instance may have had this port.
                assert customers.read(new.port), f"the health check fails: {customers.errors_by_port[new.port]}"
                start_s, errors = time.monotonic() - began_s, customers.errors[known_errors:]
                customers.port = new.port
                customers.wait_for_payments(payments_before_stop)
                stop(old)
                shutil.rmtree(old.disk)
                customers.wait_for_payments(PAYMENTS)
                pause_s = customers.longest_pause_s(last_payment)
                deploys.append(Deploy(start_s, pause_s, errors + customers.errors, new.warnings()))
                old = new
            old.close()
        return deploys

    def assert_nothing_is_lost(self):
        """Check the archive, which must have one timeline, and compare a restored bank with the books."""
        archive = Archive(self._archive)
        checked = archive.check(replay=True)
        assert (checked.faults, checked.warnings) == ((), ())
        assert len(ends(self._archive)) == 1, archive.list()
        archive.restore(self._place / "last")
        with open_bank(self._place / "last", timeout_s=GIVE_UP_S) as bank:
            self.books.assert_kept(list(bank.iter_transfers("bob")))

"""Many processes, each with a blocking client and one call at a time, as the workers of a web application have them.

`run_processes` starts them. Each connects, makes one transfer, says that it is ready, and begins when a line arrives on
its stdin:

    python -m bench.harness.callers bank ACCOUNTS SECONDS ENDPOINTS
    python -m bench.harness.callers postgres ACCOUNTS SECONDS CONNECTION

With `bank-checkouts` or `postgres-checkouts`, each call also pays the fee account and the tax account. A *real*
payment, as in `bank-real-transfers`, also has a currency, a reference, a memo and a label. The bank also needs a
token, and a tenant its prefix for ids.
"""

import json
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from itertools import count, repeat
from os import getpid, urandom
from random import Random
from typing import TYPE_CHECKING, Final

import attrs

from bankd.client.core.ids import IdSource

if TYPE_CHECKING:
    import psycopg

PROCESSES: Final = 16
WORKERS_S: Final = 10  # A run of 2 s would measure mostly the warm-up of the processes.
CURRENCY: Final = "EUR"
TRANSFER: Final = "SELECT transfer(%s, %s, %s, 1)"
# PostgreSQL keeps a row locked until a standby has the commit, so callers that change one row wait for each other. Its
# users therefore split a busy account into several rows, and each call picks one of them at random.
BUSY_ROWS: Final = 64
Payment = Callable[[int, int], None]  # from an account to another, by number


@attrs.frozen
class Total:
    """What all processes did. Each rate is that of its own time."""

    transfers: int
    per_second: float
    cpu_s: float


def run_processes(work: str, accounts: int, seconds: float, *address: str) -> Total:
    command = [sys.executable, "-m", "bench.harness.callers", work, str(accounts), str(seconds), *address]
    processes = [
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True)
        for _ in range(PROCESSES)
    ]
    try:
        for process in processes:
            _line_of(process)
        for process in processes:
            assert process.stdin is not None
            process.stdin.write("begin\n")
            process.stdin.flush()
        reports = [json.loads(_line_of(process)) for process in processes]
    finally:
        for process in processes:
            process.kill()
            process.communicate()
    return Total(
        sum(report["transfers"] for report in reports),
        sum(report["transfers"] / report["seconds"] for report in reports),
        sum(report["cpu_s"] for report in reports),
    )


def _line_of(process: subprocess.Popen[str]) -> str:
    assert process.stdout is not None
    if not (line := process.stdout.readline()):
        raise RuntimeError("a caller's process ended: its error is above")
    return line


def bank(_accounts: int, endpoints: str) -> Payment:
    from bankd.client import SyncBankClient

    client = SyncBankClient(endpoints.split(","), timeout_s=30)

    def transfer(source: int, target: int) -> None:
        client.transfer(f"acct{source}", f"acct{target}", 1)

    return transfer


def bank_checkouts(accounts: int, endpoints: str) -> Payment:
    from bankd.client import SyncBankClient, legs

    client = SyncBankClient(endpoints.split(","), timeout_s=30)
    fees, tax = f"acct{accounts - 2}", f"acct{accounts - 1}"

    def checkout(source: int, target: int) -> None:
        buyer, seller = f"acct{source}", f"acct{target}"
        client.submit([legs.transfer(buyer, seller, 78), legs.transfer(buyer, fees, 3), legs.transfer(buyer, tax, 19)])

    return checkout


def _orders() -> Iterator[tuple[str, str, str, dict[str, str]]]:
    """Yield the currency, the reference, the memo and the labels of real payments. No two have the same label."""
    shop = getpid()
    for order in count(100_000):
        yield CURRENCY, f"order-{shop}-{order}", f"Your order {order}, thank you", {"cart": f"{shop}-{order}"}


def bank_real(accounts: int, endpoints: str, token: str, id_prefix: str = "", *, is_checkout: bool) -> Payment:
    from bankd.client import SyncBankClient, legs

    client = SyncBankClient(endpoints.split(","), timeout_s=30, token=token, id_prefix=id_prefix)
    orders = _orders()
    fees, tax = f"acct{accounts - 2}", f"acct{accounts - 1}"

    def pay(source: int, target: int) -> None:
        buyer, seller, (currency, reference, memo, labels) = f"acct{source}", f"acct{target}", next(orders)
        if is_checkout:
            shares = (seller, 78), (fees, 3), (tax, 19)
            parts = [legs.transfer(buyer, payee, amount, currency=currency) for payee, amount in shares]
            client.submit(parts, reference=reference, memo=memo, labels=labels)
        else:
            client.transfer(buyer, seller, 1, currency=currency, reference=reference, memo=memo, labels=labels)

    return pay


def postgres(statement: str, accounts: int, address: str, *, is_real: bool = False) -> Payment:
    """In the statement, `{legs}` stands for the payees of a checkout and their amounts."""
    import psycopg

    one_row = f"floor(random() * {BUSY_ROWS})::integer"
    fees, tax = f"{accounts - 2 * BUSY_ROWS} + {one_row}", f"{accounts - BUSY_ROWS} + {one_row}"
    statement = statement.format(legs=f"ARRAY[%s, {fees}, {tax}], ARRAY[78, 3, 19]")
    return function_of_postgres(psycopg.connect(address, autocommit=True), statement, is_real=is_real)


def function_of_postgres(connection: "psycopg.Connection", statement: str, *, is_real: bool = False) -> Payment:
    """The parameters of the statement are an id, a source and a target, and then the details of a real payment."""
    from psycopg.types.json import Jsonb

    ids = IdSource(urandom, time.time_ns)  # as the bank's client makes them
    orders = ((*texts, Jsonb(labels)) for *texts, labels in _orders())
    details: Iterator[tuple[object, ...]] = orders if is_real else repeat(())

    def pay(source: int, target: int) -> None:
        row = connection.execute(statement, (ids.make(), source, target, *next(details)), prepare=True).fetchone()
        assert row == (True,), "a payment was refused"

    return pay


WORKS: Final[Mapping[str, Callable[..., Payment]]] = {
    "bank": bank,
    "bank-checkouts": bank_checkouts,
    "bank-real-transfers": partial(bank_real, is_checkout=False),
    "bank-real-checkouts": partial(bank_real, is_checkout=True),
    "postgres": partial(postgres, TRANSFER),
    "postgres-checkouts": partial(postgres, "SELECT checkout(%s, %s, {legs})"),
    "postgres-real-transfers": partial(postgres, "SELECT real_transfer(%s, %s, %s, 1, %s, %s, %s, %s)", is_real=True),
    "postgres-real-checkouts": partial(postgres, "SELECT real_checkout(%s, %s, {legs}, %s, %s, %s, %s)", is_real=True),
}


def main(work: str, accounts: str, seconds: str, *address: str) -> None:
    transfer = WORKS[work](int(accounts), *address)
    random = Random(getpid())  # each process has its own pairs of accounts
    pairs = (random.sample(range(int(accounts) - 2 * BUSY_ROWS), 2) for _ in repeat(None))
    transfer(*next(pairs))
    print("ready", flush=True)
    sys.stdin.readline()
    transfers, cpu_s, began = 0, time.process_time(), time.perf_counter()
    while (passed_s := time.perf_counter() - began) < float(seconds):
        transfer(*next(pairs))
        transfers += 1
    print(json.dumps({"transfers": transfers, "seconds": passed_s, "cpu_s": time.process_time() - cpu_s}), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])

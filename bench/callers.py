"""Many processes, each with a blocking client and one call at a time, as the workers of a web application have them.

`run_processes` starts them. Each connects, makes one transfer, says that it is ready, and begins when a line arrives on
its stdin:

    python -m bench.callers bank ACCOUNTS SECONDS ENDPOINTS [CA]
    python -m bench.callers postgres ACCOUNTS SECONDS CONNECTION
"""

import json
import subprocess
import sys
import time
from collections.abc import Callable
from itertools import repeat
from os import getpid, urandom
from random import Random
from typing import Final

import attrs

from bankd.client.core.ids import IdSource

PROCESSES: Final = 16
Transfer = Callable[[int, int], None]  # from an account to another, by number


@attrs.frozen
class Total:
    """What all processes did. Each rate is that of its own time."""

    transfers: int
    per_second: float
    cpu_s: float


def run_processes(system: str, accounts: int, seconds: float, *address: str) -> Total:
    command = [sys.executable, "-m", "bench.callers", system, str(accounts), str(seconds), *address]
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


def bank(endpoints: str, ca: str | None = None) -> Transfer:
    from bankd.client import SyncBankClient

    client = SyncBankClient(endpoints.split(","), timeout_s=30, ca=ca)

    def transfer(source: int, target: int) -> None:
        client.transfer(f"acct{source}", f"acct{target}", 1)

    return transfer


def postgres(address: str) -> Transfer:
    import psycopg

    connection = psycopg.connect(address, autocommit=True)
    ids = IdSource(urandom, time.time_ns)  # as the bank's client makes them

    def transfer(source: int, target: int) -> None:
        row = connection.execute(
            "SELECT transfer(%s, %s, %s, 1)", (ids.make(), source, target), prepare=True
        ).fetchone()
        assert row == (True,), "a transfer was refused"

    return transfer


def main(system: str, accounts: str, seconds: str, *address: str) -> None:
    transfer = {"bank": bank, "postgres": postgres}[system](*address)
    random = Random(getpid())  # each process has its own pairs of accounts
    pairs = (random.sample(range(int(accounts)), 2) for _ in repeat(None))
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

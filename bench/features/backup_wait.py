"""How long `bank.backup.wait` takes, beside one put to the same store: `python -m bench.features.backup_wait`.

A put and a payment's wait take turns, and their medians count. The far store is the same MinIO, with a pause before
each request.
"""

import argparse
import os
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, closing
from functools import partial
from pathlib import Path
from typing import Final
from unittest.mock import patch

from botocore.httpsession import URLLib3Session

from bankd import open_bank
from bankd.storage.archive.location import open_store
from bench.harness import page
from bench.harness.s3 import running_minio
from bench.harness.table import markdown, number

FAR_S: Final = 0.05
HEADINGS: Final = ["store", "one put (ms)", "wait in the client that ships (ms)", "wait in another client (ms)"]


def milliseconds(call: Callable[[], object]) -> float:
    began = time.perf_counter()
    call()
    return (time.perf_counter() - began) * 1000


def medians(folder: Path, archive: str, rounds: int) -> list[str]:
    opened = partial(open_bank, folder, backup=archive, shared=True, timeout_s=60)
    puts, own, other = [], [], []
    with opened() as shipping, opened() as waiting, closing(open_store(f"{archive}-puts")) as store:
        shipping.create_account("ann", initial_balance=10**9)
        shipping.create_account("bob")
        for round_ in range(rounds):
            puts.append(milliseconds(partial(store.create, f"log/{round_}", bytes(250))))
            for bank, waits in (shipping, own), (waiting, other):
                bank.transfer("ann", "bob", 1)
                waits.append(milliseconds(bank.backup.wait))
    return [number(statistics.median(times)) for times in (puts, own, other)]


def far_away() -> AbstractContextManager[object]:
    send = URLLib3Session.send
    return patch.object(URLLib3Session, "send", lambda session, request: time.sleep(FAR_S) or send(session, request))


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        prog="python -m bench.features.backup_wait", description=(__doc__ or "").partition("\n")[0]
    )
    parser.add_argument("--rounds", type=int, default=31, help="waits of each kind for each store (31)")
    page.add_option(parser)
    options = parser.parse_args(argv)
    with tempfile.TemporaryDirectory(prefix="bank-bench-", dir=os.environ.get("BENCH_DIR")) as name:
        folder = Path(name)
        lines = [["a folder", *medians(folder / "local", str(folder / "archive"), options.rounds)]]
        with running_minio(folder / "minio") as environment:
            os.environ.update(environment)
            lines.append(["MinIO on this machine", *medians(folder / "near", "s3://acme/near", options.rounds)])
            with far_away():
                far = medians(folder / "far", "s3://acme/far", options.rounds)
            lines.append([f"the same, with {FAR_S * 1000:g} ms added to each request", *far])
    page.publish(options.page, "python -m bench.features.backup_wait", markdown(HEADINGS, lines))
    return 0


if __name__ == "__main__":
    sys.exit(main())

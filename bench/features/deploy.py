"""How long a deploy pauses payments: `python -m bench.features.deploy`. The program `minio` must be on PATH.

A shop with three workers ships to MinIO through a proxy that delays each request, while six customers pay and read.
Each deploy starts a server on an empty folder, checks its health, moves the traffic, and ends the old server. All
timeouts are the defaults. The run fails if a payment is lost or doubled.
"""

import argparse
import statistics
import sys
import tempfile
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from bench.features.backup_wait import slow_store
from bench.harness import page
from bench.harness.table import markdown
from tests.embedded.shop_servers import Shop
from tests.s3 import BUCKET

COMMAND: Final = "python -m bench.features.deploy"
SERVERS: Final = ("gunicorn", "uvicorn")
HEAD: Final = [
    "", "deploys", "start, median (s)", "pause, median (s)", "longest pause (s)", "payments", "failed calls",
]  # fmt: skip


def measure(server: str, place: Path, count: int) -> list[str]:
    """Return the row of one server. Failed calls are those of the instance that had the traffic."""
    with ExitStack() as stack:
        shop = Shop(server, f"s3://{BUCKET}/{server}", place, stack, is_patient=False)
        deploys = shop.deploy_under_load(count)
    shop.assert_nothing_is_lost()
    for deploy in deploys:
        print(f"{server}: a pause of {deploy.pause_s:.1f} s", *deploy.errors, *deploy.warnings, file=sys.stderr)
    pauses_s = [deploy.pause_s for deploy in deploys]
    times_s = [statistics.median(deploy.start_s for deploy in deploys), statistics.median(pauses_s), max(pauses_s)]
    failed = sum(len(deploy.errors) for deploy in deploys)
    return [server, str(count), *(f"{time_s:.1f}" for time_s in times_s), f"{len(shop.books.paid):,}", str(failed)]


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog=COMMAND)
    page.add_options(parser, rounds=20)
    options = parser.parse_args(argv)
    with tempfile.TemporaryDirectory() as top, slow_store(Path(top, "minio")):
        lines = [measure(server, Path(top, server), options.rounds) for server in SERVERS]
    return page.publish(options.page, COMMAND, markdown(HEAD, lines), options.rounds)


if __name__ == "__main__":
    sys.exit(main())

"""Run the outbox and the mirror: `manage.py bankd_run`."""

import signal
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack
from functools import partial
from typing import Any

from django.conf import settings
from django.core.management.base import CommandError, CommandParser
from django.db import connections

from bankd.sql.django import Mirror, Outbox
from bankd.sql.django.management import BankCommand, from_setting


class Command(BankCommand):
    help = "Run the outbox of the setting BANKD_OUTBOX and the mirror of BANKD_MIRROR, until Ctrl-C or SIGTERM."

    def add_arguments(self, parser: CommandParser) -> None:
        parser.add_argument("--prefix", default="", help="the prefix of your accounts, if you are a tenant")

    def handle(self, *args: Any, prefix: str, **options: Any) -> None:
        jobs: list[Callable[..., None]] = []
        if getattr(settings, "BANKD_OUTBOX", None):
            jobs.append(partial(from_setting("BANKD_OUTBOX", Outbox).run, prefix=prefix))
        if getattr(settings, "BANKD_MIRROR", None):
            jobs.append(from_setting("BANKD_MIRROR", Mirror).run)
        if not jobs:
            raise CommandError('set BANKD_OUTBOX, BANKD_MIRROR or both to a path such as "shop.ledger.outbox"')
        stop = threading.Event()

        def on_signal(number: int, frame: object) -> None:
            signal.signal(number, signal.SIG_DFL)  # If a call hangs, a second signal ends the process. That is safe.
            stop.set()

        with ExitStack() as handlers, ThreadPoolExecutor() as threads:
            for number in (signal.SIGINT, signal.SIGTERM):
                previous_handler = signal.signal(number, on_signal)
                handlers.callback(signal.signal, number, previous_handler)
            futures = [threads.submit(_run, job, stop) for job in jobs]
            while wait(futures, timeout=1).not_done:  # Poll, because on Windows a signal does not interrupt a wait.
                pass
        for future in futures:
            future.result()


def _run(job: Callable[..., None], stop: threading.Event) -> None:
    try:
        job(stop=stop)
    finally:
        stop.set()  # If one job fails, the process exits, so that its supervisor restarts both.
        connections.close_all()

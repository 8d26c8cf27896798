"""Run the whole shop in one terminal. In production, a service manager runs the same four programs."""

import os
import signal
import subprocess
import sys
from contextlib import suppress
from typing import Any

from django.conf import settings
from django.core.management import call_command
from django.core.management.base import BaseCommand, CommandError, CommandParser

from bankd.errors import BankError, NodeError
from shop import ledger
from shop.models import Customer

SHUTDOWN_S = 5


class Command(BaseCommand):
    help = "Prepare the database and the bank. Then run gunicorn, the background work and the console until Ctrl-C."

    def add_arguments(self, parser: CommandParser) -> None:
        parser.add_argument("--listen", default="127.0.0.1:8000", help="the address of the shop")
        parser.add_argument("--console", default="127.0.0.1:7480", help="the address of the console")

    def handle(self, *args: Any, listen: str, console: str, **options: Any) -> None:
        settings.DATA.mkdir(parents=True, exist_ok=True)
        call_command("migrate", verbosity=0)
        try:
            if not Customer.objects.exists():
                ledger.create_bank()
            with ledger.bank():
                ledger.set_up()
        except (BankError, NodeError) as error:
            raise CommandError(error) from None
        run_together(
            ["-m", "gunicorn", "--workers", "2", "--bind", listen, "django.core.wsgi:get_wsgi_application()"],
            ["manage.py", "bankd_run"],
            ["manage.py", "sweep"],
            ["-m", "bankd", "web", settings.BANK, "--listen", console, "--chart", "chart.toml"],
        )


def run_together(*commands: list[str]) -> None:
    """Run Python programs until one of them ends, or until Ctrl-C, SIGTERM or SIGHUP. Then stop them all."""
    for number in (signal.SIGTERM, signal.SIGHUP):  # gunicorn would survive the SIGHUP of a closed terminal.
        signal.signal(number, lambda *_: sys.exit())
    programs = [subprocess.Popen([sys.executable, *command]) for command in commands]
    try:
        os.wait()
        raise CommandError("one of the programs has ended, so the others were stopped")
    except KeyboardInterrupt:
        # The terminal sends Ctrl-C to every program. A second signal would cut their shutdown short.
        with suppress(subprocess.TimeoutExpired):
            for program in programs:
                program.wait(SHUTDOWN_S)
    finally:
        for program in programs:
            program.terminate()
        for program in programs:
            program.wait()

"""`manage.py bankd_repair` makes the database and the bank agree after either was restored from a backup.

If the repair cannot tell whether an entry of the outbox should be paid, it prints a question and fails. The operator
dismisses the entry or approves it with --send-new.
"""

import sys
import time
from typing import Any, Final

from django.core.management.base import CommandError, CommandParser

from bankd.base.terminal.terminal import Progress
from bankd.sql.django import Outbox
from bankd.sql.django.management import CHECK_FAILED, BankCommand, add_others_argument, from_setting, other_outboxes
from bankd.types import Report

LINE_INTERVAL_S: Final = 5.0  # between two lines of progress in a log


class Command(BankCommand):
    help = (
        "Make the database and the bank agree after a restore. Stop your processes first, and keep them stopped until "
        "it exits with 0. It is safe to repeat. Exits with 8 if it must ask."
    )

    def add_arguments(self, parser: CommandParser) -> None:
        add_others_argument(parser)
        parser.add_argument("--prefix", action="append", default=[], help="each of your prefixes, if you are a tenant")
        parser.add_argument("--dry-run", action="store_true", help="show the plan, and change nothing")
        parser.add_argument("--send-new", action="store_true", help="pay the new entries that it has asked about")
        parser.add_argument(
            "--from-start",
            action="store_true",
            help="read all payments, not only the new ones, and repeat the orders to check of earlier repairs",
        )

    def handle(self, *args: Any, others: list[str], prefix: list[str], verbosity: int, **options: Any) -> None:
        outbox = from_setting("BANKD_OUTBOX", Outbox)
        more_outboxes = other_outboxes(others)
        flags = {name: options[name] for name in ("dry_run", "send_new", "from_start")}
        with Progress(sys.stderr) as bar:
            report = bar.report if self.stderr.isatty() else self._progress_lines()
            try:
                result = outbox.repair(*more_outboxes, prefixes=prefix, report=report if verbosity else None, **flags)
            except ValueError as error:
                raise CommandError(error) from error
        self.stdout.write(str(result))
        if not result.ok:
            advice = "make the calls in manage.py shell; repair(send_new=True) is bankd_repair --send-new"
            raise CommandError(f"the repair needs your answers ({advice})", returncode=CHECK_FAILED)

    def _progress_lines(self) -> Report:
        """Return a progress callback for a log. It writes a line every LINE_INTERVAL_S, and at the end of a stage."""
        due_s = time.monotonic() + LINE_INTERVAL_S

        def report(stage: str, done: int, total: int) -> None:
            nonlocal due_s
            is_stage_done = total > 0 and done == total
            if is_stage_done or time.monotonic() >= due_s:
                self.stderr.write(f"{stage}: {done} of {total}")
                due_s = time.monotonic() + LINE_INTERVAL_S

        return report

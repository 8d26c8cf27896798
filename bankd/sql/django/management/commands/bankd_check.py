"""Compare the database with the bank: `manage.py bankd_check`."""

from typing import Any

import attrs
from django.core.management.base import CommandError, CommandParser

from bankd.sql.django import Outbox
from bankd.sql.django.management import CHECK_FAILED, BankCommand, from_setting


class Command(BankCommand):
    help = "List the payments that only one store has, stuck entries, and unhandled payments. Exits with 8 for any."

    def add_arguments(self, parser: CommandParser) -> None:
        parser.add_argument("--prefix", default="", help="the prefix of your accounts, if you are a tenant")
        parser.add_argument("--from-start", action="store_true", help="read all payments, not only the new ones")

    def handle(self, *args: Any, prefix: str, from_start: bool, **options: Any) -> None:
        findings = from_setting("BANKD_OUTBOX", Outbox).check(prefix=prefix, from_start=from_start)
        for kind, tx_ids in attrs.asdict(findings).items():
            for tx_id in tx_ids:
                self.stdout.write(f"{kind} {tx_id}")
        if not findings.ok:
            raise CommandError(f"the outbox needs an operator: {findings}", returncode=CHECK_FAILED)
        self.stdout.write(str(findings))

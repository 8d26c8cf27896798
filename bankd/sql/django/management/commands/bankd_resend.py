"""Repair a restored bank: `manage.py bankd_resend`."""

from typing import Any

from bankd.sql.django import Outbox
from bankd.sql.django.management import BankCommand, from_setting


class Command(BankCommand):
    help = "Make the payments again that a restored bank has lost. It is safe to repeat."

    def handle(self, *args: Any, **options: Any) -> None:
        self.stdout.write(f"payments resent: {from_setting('BANKD_OUTBOX', Outbox).resend()}")

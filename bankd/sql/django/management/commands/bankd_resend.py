"""Repair a restored bank: `manage.py bankd_resend`."""

from typing import Any

from django.core.management.base import CommandError, CommandParser

from bankd.sql.django import Outbox
from bankd.sql.django.management import BankCommand, from_path, from_setting


class Command(BankCommand):
    help = "Make the payments again that a restored bank has lost. It is safe to repeat."

    def add_arguments(self, parser: CommandParser) -> None:
        parser.add_argument("others", nargs="*", help="the dotted paths of other outboxes that use the same bank")

    def handle(self, *args: Any, others: list[str], **options: Any) -> None:
        outboxes = [from_path(path, Outbox, 'give a path such as "game.ledger.outbox"') for path in others]
        try:
            count = from_setting("BANKD_OUTBOX", Outbox).resend(*outboxes)
        except ValueError as error:
            raise CommandError(error) from error
        self.stdout.write(f"payments resent: {count}")

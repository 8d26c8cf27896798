"""Remind customers and tidy the books in the background."""

import logging
import time
from contextlib import suppress
from typing import Any

from django.core.management.base import BaseCommand
from django.utils import timezone

from bankd.errors import BankError
from shop import ledger, services

SWEEP_INTERVAL_S = 3600
log = logging.getLogger(__name__)


class Command(BaseCommand):
    help = "Every hour, sweep ended grants, and remind customers of grants that end soon."

    def handle(self, *args: Any, **options: Any) -> None:
        with suppress(KeyboardInterrupt):
            while True:
                try:
                    # After a restore of the bank, a sweep could take money that a lost payment needs.
                    if not ledger.outbox.check().only_in_sql:
                        ledger.sweep_ended_grants(timezone.now())
                        services.remind(timezone.now())
                except BankError as error:
                    log.warning("the sweep failed, and is tried again in an hour: %s", error)
                time.sleep(SWEEP_INTERVAL_S)

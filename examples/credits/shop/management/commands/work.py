"""The shop's work in the background."""

import logging
import time
from contextlib import suppress
from typing import Any

from django.core.management.base import BaseCommand

from bankd.errors import BankError
from shop import ledger, outbox

DELIVERY_INTERVAL_S = 1
SWEEP_INTERVAL_S = 3600
log = logging.getLogger(__name__)


class Command(BaseCommand):
    help = "Deliver the messages that requests have left in the outbox, and sweep ended grants every hour."

    def handle(self, *args: Any, **options: Any) -> None:
        with suppress(KeyboardInterrupt):
            work()


def work() -> None:
    sweep_at = time.monotonic()
    while True:
        try:
            if outbox.deliver() and time.monotonic() >= sweep_at:
                ledger.sweep_ended_grants()
                sweep_at = time.monotonic() + SWEEP_INTERVAL_S
        except BankError as error:
            log.warning("the sweep failed, and is tried again: %s", error)
        time.sleep(DELIVERY_INTERVAL_S)

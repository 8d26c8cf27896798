"""Run a shipper (server/shipper) in the foreground, until it is interrupted or has caught up."""

import time
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Final

import attrs

from bankd.base.system.os_files import lock_file
from bankd.client import SyncBankClient
from bankd.errors import (
    ArchiveDamaged,
    ArchiveForeign,
    ArchiveUnreachable,
    BankError,
    BankReplaced,
    NodeError,
    NotAllowed,
)
from bankd.server.shipper.folder_notes import FolderNotes, ProcessNotes
from bankd.server.shipper.metrics import serving_metrics
from bankd.server.shipper.shipment import Counters
from bankd.server.shipper.threads import FINISH_S, RunningShipper
from bankd.storage.archive.location import open_store
from bankd.storage.archive.objects import Point
from bankd.storage.files.shipper_files import open_shipper_file
from bankd.types import Report

WATCH_S: Final = 0.1
GIVE_UP_S: Final = 30.0  # With `once`, failures for so long end the run.


@attrs.frozen
class Shipped:
    location: str
    end: Point | None  # None: the bank has no account
    counters: Counters
    has_conflict: bool  # A restore may give another bank.


@attrs.frozen(kw_only=True)
class ShippingRun:
    once: bool
    new_base: bool
    interval_s: float
    folder: Path | None  # of the bank, if it is on this machine
    metrics: tuple[str, int] | None
    has_time: Callable[[], bool]
    warn: Callable[[str], None]
    inform: Callable[[str], None]
    report: Report

    def ship(self, connect: Callable[[], SyncBankClient], location: str) -> Shipped:
        """Ship until KeyboardInterrupt, and then ship what is left. With `once`, catch up and return.

        Raises:
          BankError, NodeError: a failure that waiting does not help, or that lasts until the time runs out.
          TimeoutError: the time ran out without a failure.
        """
        store = open_store(location, outside_of=self.folder)
        notes = ProcessNotes(store.location) if self.folder is None else FolderNotes(store.location, self.folder)
        with ExitStack() as opening, ExitStack() as stack:
            starts_bank = isinstance(notes, FolderNotes) and notes.has_shipped and _mark_opening(notes, opening)
            shipper = RunningShipper(
                connect(), store, notes, self.interval_s, warn=self.warn, inform=self.inform, repair=self.new_base
            )
            core = shipper.core
            # Shipping a replaced bank makes a fork. That would let it open again, and fail the waits of its successor.
            core.joiner.refuses_replaced = starts_bank
            if self.metrics is not None:
                stack.enter_context(serving_metrics(shipper, *self.metrics))
            stack.callback(shipper.stop)
            if self.once:
                shipper.finish()
            shipper.start()
            try:
                self._watch(shipper, lambda: core.is_prepared)
                opening.close()
                if isinstance(notes, FolderNotes) and not self.once:
                    _show_presence(notes, stack)
                self._watch(shipper, lambda: core.is_finished and not core.owes_base)
            except KeyboardInterrupt:
                shipper.finish()
                if self.once or not shipper.wait_for_store(lambda: core.is_finished, FINISH_S):
                    raise
        return Shipped(store.location, core.answer.end, core.counters, core.answer.conflict is not None)

    def _watch(self, shipper: RunningShipper, is_reached: Callable[[], bool]) -> None:
        """Report the progress of bases until the condition holds."""
        bases, sound_at_s = shipper.core.bases, time.monotonic()
        progress = bases.progress
        while not shipper.wait_until(is_reached, timeout_s=0):
            time.sleep(WATCH_S)
            failure = shipper.health.failure
            if bases.progress != progress:  # The second try of a base may take long.
                progress, failure = bases.progress, None
                self.report("history files stored", *progress)
            if failure is None:
                sound_at_s = time.monotonic()
            elif self._is_final(failure, shipper) or (self.once and time.monotonic() > sound_at_s + GIVE_UP_S):
                raise failure
            if not self.has_time():
                raise failure or TimeoutError

    def _is_final(self, failure: Exception, shipper: RunningShipper) -> bool:
        """Whether to end. A shipper that has worked waits for a key or a disk to come back, and keeps its buffer."""
        has_worked = shipper.core.is_prepared
        if isinstance(failure, BankError):
            return failure.reason == "WRONG_CLUSTER" or (isinstance(failure, NotAllowed) and not has_worked)
        if isinstance(failure, ArchiveForeign) or not isinstance(failure, NodeError):
            return True
        needs_person = isinstance(failure, ArchiveDamaged | BankReplaced)
        return (self.once and needs_person) or not (has_worked or isinstance(failure, ArchiveUnreachable))


def _mark_opening(notes: FolderNotes, stack: ExitStack) -> bool:
    """Mark this process as one that opens the folder, as `open_bank` does. Return whether the bank does not run yet."""
    from bankd.embedded.backup_locks import Opening  # It loads a node, which the shipper of a cluster does not need.

    return not stack.enter_context(closing(Opening(notes.lock_path))).joins_running_bank


def _show_presence(notes: FolderNotes, stack: ExitStack) -> None:
    """Let the folder's other processes see that it is shipped, without taking the turn from one of them."""
    with suppress(OSError):  # Another run has the lock, or the disk is full.
        lock_file(stack.enter_context(open_shipper_file(notes.lock_path.with_suffix(".run"))).fileno())

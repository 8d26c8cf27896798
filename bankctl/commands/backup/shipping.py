"""`backup run`: run a shipper (bankd/server/shipper) until it is stopped, or has caught up."""

import time
from contextlib import ExitStack
from functools import partial
from typing import Final

from bankctl.errors import Reached, usage
from bankctl.printing.columns import BYTES, INT, TEXT, TIME, Column, Row, to_the_millisecond
from bankctl.printing.output import Record
from bankctl.session.command_context import CommandContext
from bankd.base.text.units import byte_size
from bankd.client import SyncBankClient
from bankd.errors import ArchiveForeign, ArchiveUnreachable, BankError, Exit, NodeError, NotAllowed
from bankd.server.shipper.core import Shipper, check_interval
from bankd.server.shipper.metrics import serving_metrics
from bankd.server.shipper.threads import FINISH_S, RunningShipper
from bankd.storage.archive.location import open_store

SHIPPED: Final = (
    Column("archive", TEXT),
    Column("index", INT),  # absent: the bank has no account
    Column("time", TIME),
    Column("log_objects", INT),
    Column("bases", INT),
    Column("size_bytes", BYTES, "SIZE"),
)

WATCH_S: Final = 0.1
GIVE_UP_S: Final = 30.0  # With --once, failures for so long end the command.


def run(context: CommandContext, *, archive: str, once: bool, interval: float, metrics: tuple[str, int] | None) -> Exit:
    try:
        check_interval("--interval", interval)
    except ValueError as error:
        raise usage(str(error), "correct it") from None
    store = open_store(archive, outside_of=context.options.data)
    # For programs, warnings are held until the command ends. A service must give them while it runs.
    warn = context.printer.warn if once else partial(context.printer.warn_now, fields={})
    shipper = RunningShipper(
        context.make_client(SyncBankClient), store, interval, warn=warn, inform=context.printer.note
    )
    context.reached = Reached("the archive may lack the newest writes", "run the command again")
    with ExitStack() as stack:
        if metrics is not None:
            stack.enter_context(serving_metrics(shipper, *metrics))
        stack.callback(shipper.stop)
        if once:
            shipper.finish()
        shipper.start()
        try:
            _watch(context, shipper, once)
        except KeyboardInterrupt:
            shipper.finish()
            if once or not shipper.wait_until(lambda: shipper.core.is_finished, FINISH_S):
                raise
    context.conclude(_result(context, store.location, shipper.core))
    return Exit.OK


def _watch(context: CommandContext, shipper: RunningShipper, once: bool) -> None:
    """Show the progress of bases until the shipper has finished. Raise a failure that waiting does not help."""
    core, sound_at_s = shipper.core, time.monotonic()
    done, total = core.base_progress
    with context.printer.progress() as progress:
        while not shipper.wait_until(lambda: core.is_finished and not core.owes_base, timeout_s=0):
            time.sleep(WATCH_S)
            failure = shipper.failure
            if failure is None or core.base_progress != (done, total):  # The second try of a base may take long.
                sound_at_s = time.monotonic()
            elif (
                _is_final(failure, core)
                or not context.has_time(0)
                or (once and time.monotonic() > sound_at_s + GIVE_UP_S)
            ):
                raise failure
            context.left_s()
            done, total = core.base_progress
            if done < total:
                progress.report("history files stored", done, total)
            elif total:
                progress.hide()


def _is_final(failure: Exception, core: Shipper) -> bool:
    """Whether to end. A shipper that has worked waits for a key or a disk to come back, and keeps its buffer."""
    if isinstance(failure, BankError):
        return failure.reason == "WRONG_CLUSTER" or (isinstance(failure, NotAllowed) and not core.is_prepared)
    if isinstance(failure, ArchiveForeign) or not isinstance(failure, NodeError):
        return True
    return not core.is_prepared and not isinstance(failure, ArchiveUnreachable)


def _result(context: CommandContext, location: str, core: Shipper) -> Record:
    counters, end = core.counters, core.restorable
    row: Row = {
        "archive": location,
        "index": None if end is None else end.index,
        "time": None if end is None else end.time_ns,
        "log_objects": counters.log_objects,
        "bases": counters.bases,
        "size_bytes": counters.stored_bytes,
    }
    if end is None:
        context.printer.warn("the bank has no account, so there is no backup yet")
        return Record(SHIPPED, row, f"{location}  nothing to ship")
    reach = f"complete up to {to_the_millisecond(end.time_ns)}  index {end.index}"
    return Record(SHIPPED, row, f"{location}  {reach}  {byte_size(counters.stored_bytes)} added")

"""`batch --dry-run`: what would become of the payments of a file, as of one log index. Nothing is sent.

The ledger's own rules decide, in this process: row after row, so a payment may spend what an earlier row of the file
has brought.
"""

import math
from collections import Counter
from collections.abc import Iterator, Sequence
from random import Random
from typing import Final

import attrs

from bankctl.batch.plan import Plan
from bankctl.batch.report import DAY_CHARS, FIRST_COLUMNS, rows_of
from bankctl.batch.tally import CHUNK_ROWS, SEVERITY
from bankctl.command_context import HISTORY_S, LOOK_UP_S, CommandContext
from bankctl.errors import exit_code, refusal, usage
from bankctl.lookups import Lookups
from bankctl.outcomes import optional_columns, outcome
from bankctl.printing.columns import INT, MONEY, TEXT, YES_NO, Column, Row, how_old
from bankctl.printing.output import Listing, Record
from bankd.client import Transfer, TransferRequest
from bankd.client.dry_run import DryRun
from bankd.client.results import read_name, rfc3339
from bankd.core.columns import OPTIONAL
from bankd.core.versions import CLUSTER_VERSION_FIRST
from bankd.errors import Exit, IdConflict
from bankd.types import AtLeast, Linearizable, ReadMode, TransferStatus
from bankd.units import format_money

HEAD: Final = (Column("dry_run", YES_NO), Column("as_of_index", INT), Column("read", TEXT), Column("age_ms", INT))
ROWS: Final = (*FIRST_COLUMNS, Column("available", MONEY), *optional_columns(TEXT, later=True))
MISSED: Final = 20  # one in 500 million, of a forecast: to send the file pays nothing twice


@attrs.frozen
class AsOf:
    """The log index that a dry run starts from. `age_ms`: how old it may be, if the read mode allows an old one."""

    index: int
    read: ReadMode
    age_ms: int | None = None


def choose_index(context: CommandContext, read: ReadMode) -> AsOf:
    """Make one read in this mode. All other questions of the dry run name its index. Raises BankError."""
    page = context.bank.list_accounts(limit=1, read=read, timeout_s=context.at_most_s(LOOK_UP_S))
    return AsOf(page.index, read, None if isinstance(read, Linearizable | AtLeast) else page.age_ms)


def dry_run(context: CommandContext, plan: Plan, as_of: AsOf, *, names_ids: bool) -> Exit:
    """Return what the batch would end with. `names_ids`: whether the file has ids of its own."""
    requests = plan.requests
    if plan.needs_transactions or any(request.currency for request in requests):
        raise usage("a dry run cannot decide transactions or other currencies", "nothing was sent")
    refuse_later_fields(context, requests)
    results = decide(context, requests, as_of.index, names_ids=names_ids) if requests else []
    counts: Counter[str] = Counter()

    def rows() -> Iterator[Row]:
        for step, transfer in zip(plan.steps(), results, strict=True):
            text, kind = words_of(transfer)
            counts[kind] += 1
            [row] = rows_of(step, transfer, {}, is_repeated=transfer.repeated)
            new = {} if transfer.repeated else {"index": None, "time": None}
            yield {**row, **new, "words": text}

    context.printer.listing(Listing("rows", ROWS, rows(), line_of, head_of(as_of)))
    context.printer.flush()
    found = ", ".join(f"{count} {kind}" for kind, count in counts.items())
    context.printer.note(f"{len(requests)} rows: {found or 'nothing to do'}")
    return max((exit_code(one.error) if one.error else Exit.OK for one in results), key=SEVERITY.index, default=Exit.OK)


def head_of(as_of: AsOf) -> Record:
    name = read_name(as_of.read)
    row: Row = {"dry_run": True, "as_of_index": as_of.index, "read": name, "age_ms": as_of.age_ms}
    age = "" if as_of.age_ms is None else f" ({name}, {how_old(as_of.age_ms)})"
    return Record(HEAD, row, f"dry run as of index {as_of.index}{age}: nothing is sent")


def refuse_later_fields(context: CommandContext, requests: Sequence[TransferRequest]) -> None:
    """Raise CommandFailed if the cluster must be upgraded before it can record these transfers."""
    used = [column for column in OPTIONAL if any(getattr(row, column.name) for row in requests)]
    if not used:
        return
    version = context.bank.cluster.node_status(timeout_s=context.left_s()).cluster_version or CLUSTER_VERSION_FIRST
    for column in used:
        if version < column.since:
            message = f"{column.name} needs cluster version {column.since}, and this cluster has version {version}"
            raise refusal("CLUSTER_VERSION_TOO_LOW", message)


def decide(
    context: CommandContext, requests: Sequence[TransferRequest], index: int, *, names_ids: bool
) -> list[Transfer]:
    """Ask for all that the outcomes depend on, as of this log index, and decide here. Raises BankError."""
    ledger = Lookups(context, limit_s=HISTORY_S)
    balances = ledger.balances({name for row in requests for name in (row.source, row.target)}, index)
    recorded: dict[str, Transfer] = {}
    wanted = {row.reverses for row in requests if row.reverses}
    ids = [row.tx_id for row in requests if row.tx_id]
    if names_ids or ledger.transfers(sample(ids), at_least=index):
        wanted.update(ids)
    while wanted:  # then the transfers that they reverse, and all that reverse these
        found = [one for one in ledger.transfers(wanted, at_least=index).values() if one.index <= index]
        recorded |= {one.tx_id: one for one in found}
        wanted = {id_ for one in found for id_ in (one.reverses, *one.reversals) if id_} - recorded.keys() - wanted
    return DryRun(index, balances, list(recorded.values())).transfer_many(requests)


def sample(ids: Sequence[str]) -> Sequence[str]:
    """Return some of the ids that a file without ids gets. If none of them is on record, none of the others is.

    These ids belong to this file alone. If it was sent before, its first CHUNK_ROWS rows were recorded together, so the
    first id shows it. If its rows had another order then, and the run ended after that first request, the other ids of
    the sample all miss it with a probability of e**-MISSED.
    """
    count = 0 if len(ids) <= CHUNK_ROWS else math.ceil(MISSED * len(ids) / CHUNK_ROWS)
    return [ids[0], *Random(ids[0]).sample(ids[1:], min(count, len(ids) - 1))]


def line_of(row: Row) -> str:
    """`words` is the outcome with its cause."""
    amount = format_money(int(str(row["amount"])))
    return f"{row['row']}  {row['from']} -> {row['to']}  {amount}  {row['words']}  id {row['tx_id']}"


def words_of(transfer: Transfer) -> tuple[str, str]:
    """The outcome with its cause, and in a few words that are counted."""
    if isinstance(transfer.error, IdConflict):
        differs = ", ".join(transfer.error.differs)
        return f"would be an id conflict (recorded with another {differs})", "would be an id conflict"
    text = outcome(transfer, transfer.missing)
    kind = text.partition(" (")[0]
    if not transfer.repeated:
        return f"would be {text}", f"would be {kind}"
    is_paid = transfer.status is TransferStatus.COMMITTED_OK
    word = "already paid" if is_paid else f"already {kind}"
    return f"{word} on {rfc3339(transfer.time_ns)[:DAY_CHARS]}, nothing would move", word

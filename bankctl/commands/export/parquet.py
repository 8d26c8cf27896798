"""`export --format parquet`: choose the source, run the export (bankd/export), and explain its failures."""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from bankctl.command_context import CommandContext
from bankctl.commands.cluster import ask_nodes, node_named
from bankctl.errors import CommandFailed, Failure, Reached, needing_extra, refusal, usage
from bankctl.printing.columns import INT, TEXT, Column, Row
from bankctl.printing.output import Record
from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.errors import BankError, Code, Exit, FileUnusable
from bankd.file_errors import explain
from bankd.types import ReadMode

if TYPE_CHECKING:
    from bankd.export.sources import Source

DONE: Final = (
    Column("folder", TEXT),
    Column("added", INT),
    Column("rows", INT),
    Column("accounts", INT),
    Column("index", INT),
)
GO_ON: Final = "run the same command again: it continues after the last whole file"
NODE_S: Final = 10.0  # for one answer, before the next node is asked: a node's restart fits in


def export_parquet(context: CommandContext, name: str, backup: str | None, node: str | None, read: ReadMode) -> Exit:
    if name == "-":
        raise usage("a Parquet export needs a folder, which later runs continue", "name one")
    with needing_extra("parquet", "a Parquet export"):
        from bankd.export.folder import ExportFolder
        from bankd.export.run import export
        from bankd.export.sources import BackupSource

    def watch(done: int, total: int) -> None:
        context.reached = Reached("the export was cut short, and its files are whole", GO_ON)
        progress.reach(done, total, "rows")
        context.left_s()  # ends the command when its time is up

    source = _from_nodes(context, node, read) if backup is None else BackupSource(Path(backup))
    progress = context.printer.progress()
    with closing(source), _writing(context, name), ExportFolder(Path(name)) as folder, progress:
        done = export(source, folder, watch)
    row: Row = {"folder": name, "added": done.added, "rows": done.rows, "accounts": done.accounts, "index": done.index}
    text = f"{name}  {done.added} rows added   {done.rows} rows and {done.accounts} accounts at index {done.index}"
    context.conclude(Record(DONE, row, text))
    return Exit.OK


@contextmanager
def _writing(context: CommandContext, name: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        cause = explain(error, "the folder above it does not exist: make it first")
        go_on = "" if context.reached is None else f"; then {GO_ON}"
        raise FileUnusable(f"{error.filename or name} cannot be used: {cause}{go_on}") from None


def _from_nodes(context: CommandContext, name: str | None, read: ReadMode) -> "Source":
    """Ask the followers first, so that the export takes no time from the node that decides the transfers."""
    from bankd.export.sources import NodeSource

    view = ask_nodes(context)
    if (view.cluster_version or 0) > CLUSTER_VERSION_NEWEST:
        message = f"the cluster has version {view.cluster_version}, and may have rows that this bankctl does not know"
        raise refusal("PROGRAM_TOO_OLD", message, "use a newer bankctl")
    reached = [node for node in view.nodes if node.status is not None]
    reached.sort(key=lambda node: (bool(node.refilling), node.status is view.leader, -node.applied))
    nodes = {node.endpoint: node.name for node in (reached if name is None else [node_named(view, name)])}

    def note(endpoint: str, error: BankError) -> None:
        context.printer.note(f"{nodes[endpoint]}: {error}; going on with the next node")

    with _explaining_refusals():
        index = context.last_index(read=read)
        return NodeSource(context.bank, [*nodes], index, partial(context.at_most_s, NODE_S), note)


@contextmanager
def _explaining_refusals() -> Iterator[None]:
    try:
        yield
    except BankError as error:
        if error.reason == "PROGRAM_TOO_OLD":
            hint = "upgrade a node, or save a backup with bankctl snapshot save, and export that with --backup"
            raise refusal(error.reason, "no node that was asked is new enough for a Parquet export", hint) from None
        if error.code is Code.PERMISSION_DENIED:
            message = "a Parquet export has the rows of all accounts, and this caller may read only some"
            hint = "export each of them as CSV or JSON lines with --account, or use a token without --read-prefix"
            raise CommandFailed(Failure(Exit.NOT_ALLOWED, error.code, error.reason, message, hint)) from None
        raise

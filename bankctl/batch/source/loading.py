"""Read the file that `batch` or `account import` was given, in any format, or say what is wrong with it."""

import os
from collections.abc import Collection, Mapping
from itertools import groupby
from pathlib import Path
from typing import Final

import attrs

from bankctl.batch.layout import Layout
from bankctl.batch.payment import PAYMENTS, BatchInvalid
from bankctl.batch.reader import FILE_BYTES_MAX, ignored_options
from bankctl.batch.reading import WITH_DECIMALS
from bankctl.command_context import CommandContext
from bankctl.errors import CommandFailed, Failure, needing_pyarrow, usage
from bankd.errors import Code, Exit
from bankd.units import byte_size

PARQUET_MARK: Final = b"PAR1"  # the first and the last bytes of such a file
SUFFIXES: Final[Mapping[str, str]] = {".csv": "csv", ".jsonl": "jsonl", ".ndjson": "jsonl"}
FAULTS_SHOWN: Final = 100  # JSON has them all


@attrs.frozen
class Source:
    """The content of a file, and how to read it. `mark` is the decimal mark that the user stated, or ""."""

    content: bytes
    form: str
    encoding: str | None
    mark: str

    def warn_of_options(self, context: CommandContext, layout: Layout, ignore: Collection[str]) -> None:
        """Say which flags had no effect. Call it when the file was read without a fault."""
        for sentence in ignored_options(self.content, self.form, layout, self.encoding, ignore):
            context.printer.warn(sentence)
        if self.mark and self.form not in WITH_DECIMALS:
            context.printer.warn("--decimal-mark is ignored: amounts in JSON are minor units")


def read_source(
    context: CommandContext,
    file: str,
    format: str | None,
    layout: Layout,
    encoding: str | None,
    ignore: Collection[str],
    decimal_mark: str | None,
    units: str | None,
) -> Source:
    """Read a file. One in Parquet becomes JSON lines. Raises CommandFailed (usage)."""
    content = read_file(context, file)
    is_marked = content.startswith(PARQUET_MARK) and content.endswith(PARQUET_MARK)
    if not (format == "parquet" if format else is_marked or Path(file).suffix.lower() == ".parquet"):
        if units:  # a warning would come too late for amounts that are a hundred times too large
            raise usage("--units is only for Parquet files", "CSV has decimal amounts, and JSON has minor units")
        return Source(content, form_of(file, format), encoding, decimal_mark or "")
    with needing_pyarrow("a Parquet file"):
        from bankctl.batch.source.parquet_file import Unreadable, to_lines
    try:
        lines = to_lines(content, units, ignore, of_accounts=layout is not PAYMENTS)
    except Unreadable as error:
        raise usage(f"{file} {error.args[0]}", f"nothing was sent; {error.args[1]}") from None
    except BatchInvalid as error:
        raise refuse_file(context, file, error) from None
    if decimal_mark and lines.form not in WITH_DECIMALS:
        context.printer.warn("--decimal-mark is ignored: the amounts are minor units")
        decimal_mark = None
    for sentence in filter(None, [lines.warning, encoding and "--encoding is ignored: texts in Parquet are UTF-8"]):
        context.printer.warn(sentence)
    return Source(lines.content, lines.form, None, decimal_mark or "")


def read_file(context: CommandContext, file: str) -> bytes:
    too_large = usage(
        f"{file} is larger than {byte_size(FILE_BYTES_MAX)}", "nothing was sent; cut it into several files"
    )
    try:
        if file == "-":
            content = context.printer.host.stdin.read(FILE_BYTES_MAX + 1)
        elif os.path.getsize(file) > FILE_BYTES_MAX:
            raise too_large
        else:
            with open(file, "rb") as stream:
                content = stream.read(FILE_BYTES_MAX + 1)  # a pipe has no size
    except OSError as error:
        raise usage(f"{file} cannot be read: {error.strerror}", "nothing was sent") from None
    if len(content) > FILE_BYTES_MAX:
        raise too_large
    return content


def form_of(file: str, format: str | None) -> str:
    form = format or SUFFIXES.get(Path(file).suffix.lower())
    if form is None:
        raise usage(f"the name {file!r} does not say whether this is CSV or JSON lines", "add --format csv or jsonl")
    return form


def refuse_file(context: CommandContext, file: str, error: BatchInvalid) -> CommandFailed:
    """Print the faults of a file, and return the error that ends the command."""
    for fault in error.faults[:FAULTS_SHOWN]:
        context.printer.complain(f"{file}:{fault.line}: {fault.sentence}")
    if len(error.faults) > FAULTS_SHOWN:
        context.printer.complain(f"{file}: {len(error.faults) - FAULTS_SHOWN} more")
    faults = {  # a whole JSON array may stand in one line
        f"line {line}": "; ".join(fault.sentence for fault in in_line)
        for line, in_line in groupby(error.faults, key=lambda fault: fault.line)
    }
    count, hint = len(error.faults), "; ".join(filter(None, ("nothing was sent", error.warning)))
    message = f"{count} {'row' if count == 1 else 'rows'} of {file} cannot be sent"
    failure = Failure(Exit.USAGE, Code.INVALID_ARGUMENT, "BATCH_INVALID", message, hint, metadata=faults)
    return CommandFailed(failure)

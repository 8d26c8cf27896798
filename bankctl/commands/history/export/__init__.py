"""`export`: write the history to a CSV or JSON lines file (lines.py), or to a folder of Parquet files (parquet.py).

A CSV or JSON lines file has one of two forms. A *narrow* file lacks the rare columns, and has only account openings
and transfers in the default currency. It shows a capture as a transfer. A *wide* file has the rare columns, too, and
all changes.
"""

import os
from typing import Any

from bankctl.commands.history.export.lines import export_lines
from bankctl.commands.history.export.parquet import export_parquet
from bankctl.errors import usage
from bankctl.session.command_context import CommandContext
from bankd.errors import Exit
from bankd.types import ReadMode


def export(
    context: CommandContext,
    *,
    file: str,
    format: str | None,
    read: ReadMode,
    backup: str | None,
    node: str | None,
    **line_flags: Any,
) -> Exit:
    """Run the export for the chosen format. The parser has already refused flags that belong to the other format."""
    if format == "parquet":
        return export_parquet(context, file, backup, node, read)
    if format is None and (os.path.isdir(file) or file.lower().endswith(".parquet")):
        raise usage(f"{file} is no CSV or JSON lines file", "for a folder of Parquet files, add --format parquet")
    return export_lines(context, file=file, format=format, read=read, **line_flags)

"""Find the flags of a command line that have no effect.

Scripts pass the same flags to many commands, so such a flag causes a warning and no error. Environment variables cause
none: they are set for all commands. If it depends on a file or on the cluster whether a flag has an effect,
the command itself warns.
"""

from collections.abc import Iterator
from datetime import datetime

from bankctl.command_table.operations import REMOTE
from bankctl.parsing.parser import EXPORT, Invocation
from bankctl.parsing.values import url_settings


def ignored_flags(asked: Invocation) -> Iterator[str]:
    """Yield a sentence for each flag that has no effect."""
    command, options, typed = asked.command, asked.options, asked.typed
    repeatable = {flag.name for flag in command.flags if flag.collect}
    for name, texts in typed.items():
        word = f"--{name.replace('_', '-')}"
        if word in command.ignores:
            yield f"{word} is ignored: {command.typed} has no use for it"
        elif "backup" in typed and word in REMOTE and word != "--timeout":
            yield f"{word} is ignored: --backup reads no cluster"
        elif command.path == ("backup", "keep") and asked.values.get("timeline") is not None and word in REMOTE:
            yield f"{word} is ignored: {command.typed} has no use for it beside a NUMBER"
        elif len(set(texts)) > 1 and name not in repeatable:
            yield f"{word} is given {len(texts)} times, and all but the last are ignored"
    of_url = url_settings(typed["endpoints"][-1]) if "endpoints" in typed else {}
    if "timeout_s" in of_url:
        yield "the timeout of the URL is ignored: it is for one call of a program (--timeout limits a whole command)"
    if "max_in_flight" in of_url:
        yield "max_in_flight of the URL is ignored: it is for programs"
    local_times = [value for value in asked.values.values() if isinstance(value, datetime) and value.tzinfo is None]
    has_days = command.path == ("statement",) or asked.values.get("by") == "value-date" or "keep_dates" in typed
    if "timezone" in typed and not (local_times or has_days or command.path[0] in ("report", "reconcile")):
        yield "--timezone is ignored: it applies to times that you give without an offset, and times are printed in UTC"
    if "color" in typed and options.color == "always" and options.output in ("json", "jsonl"):
        yield "--color is ignored: JSON has no colors"
    if "output" in typed and options.output == "table" and command.path == ("watch",):
        yield "--output table is ignored: changes are printed one by one, as text"
    if "wide" in typed and options.output in ("json", "jsonl", "table") and command.path != EXPORT:
        yield f"--wide is ignored: --output {options.output} shows every value that a row has"
    elif "wide" in typed and "sum" in typed:
        yield "--wide is ignored: sums have no further columns"
    if "confirm" in typed and "dry_run" in typed:
        yield "--confirm is ignored: --dry-run changes nothing"
    if "interval" in typed and asked.values.get("count") == 1:
        yield "--interval is ignored: --count 1 takes a single sample"

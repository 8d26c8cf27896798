"""Turn what click has parsed into an `Invocation`: the command, its values, and the values of the global flags.

A value comes from the flag, else from the environment, else from the default. An empty environment variable counts as
not set, and a note says so.
"""

from collections.abc import Collection, Mapping, Sequence
from itertools import pairwise
from typing import Any, Final

import attrs
import click
from click.core import ParameterSource

from bankctl.errors import usage
from bankctl.parsing.command import Command, Values
from bankctl.parsing.global_flags import GLOBAL_FLAGS, REMOTE, SERVER_FLAGS, TOKEN_VARIABLE, Options
from bankd.base.terminal.parameters import given_flags
from bankd.base.text.shell import shell_word

EXPORT: Final = ("export",)  # the command whose --excel is for its file, and not for stdout


@attrs.frozen
class Invocation:
    """A valid command line."""

    command: Command
    options: Options
    values: Values
    given: Sequence[str]  # the flags on the command line, such as "--token-file"
    url_settings: Mapping[str, str]  # those of a bank:// URL on the command line
    empty: tuple[str, ...]  # environment variables that are set but empty


def invocation_of(ctx: click.Context, environ: Mapping[str, str]) -> Invocation:
    """Raises CommandFailed or click.UsageError if the flags do not fit together."""
    command, given, values = ctx.command, given_flags(ctx), dict(ctx.params)
    assert isinstance(command, Command)
    options = {flag.name: values.pop(flag.name) for flag in GLOBAL_FLAGS if flag.expose_value}
    command.check(given, values)
    if "--data" in given and (word := next(filter(given.__contains__, SERVER_FLAGS), None)):
        raise usage(f"--data opens a folder, and {word} is for a server", "give one of them")
    if options["excel"] and command.path != EXPORT:
        if "--output" in given and options["output"] != "csv":
            raise usage(f"--excel is for CSV, and --output asks for {options['output']}", "give one of them")
        options["output"] = "csv"
    options["timeout"] = options["timeout"] or command.timeout_for(values, command.timeout_s)
    options["no_backup_wait"] &= "--no-backup-wait" not in command.ignores
    options["token"] = "" if "--token-file" in given else environ.get(TOKEN_VARIABLE, "")
    options["endpoints"], url_settings = options["endpoints"]
    of_url = {} if "--data" in given else _options_of_url(ctx, url_settings)
    is_set = [name for name in options if ctx.get_parameter_source(name) not in (None, ParameterSource.DEFAULT)]
    consulted = (
        flag.envvar
        for flag in (*command.flags, *GLOBAL_FLAGS)
        if flag.word not in given and flag.name not in of_url and flag.applies(ctx)
    )
    options |= of_url
    options["has_exported_endpoints"] = ctx.get_parameter_source("endpoints") is ParameterSource.ENVIRONMENT
    options["program"] = _program(options, given, of_url if "--endpoints" in given else ())
    return Invocation(
        command,
        Options(**options, given=frozenset([*is_set, *of_url])),
        values,
        given,
        url_settings if "--endpoints" in given else {},
        empty=tuple(name for name in consulted if name and environ.get(name) == ""),
    )


def _options_of_url(ctx: click.Context, settings: Mapping[str, str]) -> dict[str, Any]:
    """Return the options that a bank:// URL in the endpoints sets, such as `ca`.

    A flag wins over any URL. A URL in --endpoints overrides the environment, but a URL that comes from the environment
    fills in only the variables that are not set.
    """
    overridden = [ParameterSource.DEFAULT]
    if ctx.get_parameter_source("endpoints") is ParameterSource.COMMANDLINE:
        overridden.append(ParameterSource.ENVIRONMENT)
    return {
        flag.name: flag.parsed(ctx, f"{flag.name} of the URL", text)
        for flag in GLOBAL_FLAGS
        if (text := settings.get(flag.name)) and ctx.get_parameter_source(flag.name) in overridden
    }


def _program(options: Mapping[str, Any], given: Collection[str], of_url: Collection[str]) -> str:
    """Return "bankctl" with the flags of this command line that say how to reach the bank."""
    words = ["bankctl"]
    for flag in GLOBAL_FLAGS:
        if flag.word in REMOTE and flag.word != "--timeout" and (flag.word in given or flag.name in of_url):
            value = ",".join(options["endpoints"]) if flag.name == "endpoints" else options[flag.name]
            words.append(flag.word if flag.is_flag else f"{flag.word}={shell_word(value)}")
    return " ".join(words)


def wants_json(argv: Sequence[str], environ: Mapping[str, str]) -> bool:
    """Whether errors should be printed as JSON. This looks only at the output flag, because the rest may be invalid."""
    asked = environ.get("BANKCTL_OUTPUT", "")
    for word, after in pairwise([*argv, ""]):
        if word in ("-o", "--output"):
            asked = after
        elif word.startswith(("-ojson", "--output=")):
            asked = word.removeprefix("--output=").removeprefix("-o")
    return asked in ("json", "jsonl")

"""Declare the commands about bankctl itself: `context`, `completion` and `version`."""

from typing import Final

import attrs

from bankctl.command_table.global_flags import REMOTE
from bankctl.command_table.write_flags import CONFIRM
from bankctl.parsing.command_types import Argument, Command, Flag
from bankctl.parsing.values import one_of, parse_context

CONTEXT: Final = Argument("name", "NAME", "the context", parse_context)
CONTEXT_ABOUT: Final = """\
Saves the flags --endpoints, --cluster, --ca, --certificate, --key and --token-file, or the values of their
environment variables. After `bankctl context use NAME`, every command uses the saved values, unless a flag or a
variable overrides them. Certificates and keys stay where they are; the token is copied into the contexts file,
bankctl/contexts.json in $XDG_CONFIG_HOME or ~/.config, which only you can read."""
SHELLS: Final = ("bash", "zsh", "fish")

CONTEXT_COMMANDS: Final = (
    Command(
        ("context", "add"),
        "save a cluster's addresses, its CA, and your token or certificate",
        "bankctl.commands.program.contexts:add",
        ("context add bank --endpoints 10.0.0.1:7401 --ca ca.pem --token-file -", "context add local"),
        (CONTEXT,),
        (
            Flag("--replace", "replace the context if it exists"),
            attrs.evolve(
                CONFIRM,
                summary="make --confirm the default of the commands that have it; their --yes skips the question",
            ),
        ),
        about=CONTEXT_ABOUT,
        ignores=("--context", "--timeout"),
    ),
    Command(
        ("context", "use"),
        "use a saved context from now on",
        "bankctl.commands.program.contexts:use",
        ("context use bank", "context use default"),
        (CONTEXT,),
        about="The context `default` always exists and is empty, so only flags and environment variables apply.",
        ignores=REMOTE,
    ),
    Command(
        ("context", "list"),
        "list the saved contexts",
        "bankctl.commands.program.contexts:list_all",
        ("context list", "context list -o json"),
        ignores=REMOTE,
    ),
    Command(
        ("context", "remove"),
        "remove a saved context",
        "bankctl.commands.program.contexts:remove",
        ("context remove bank", "context remove bank -q"),
        (CONTEXT,),
        ignores=REMOTE,
    ),
)

COMPLETION: Final = Command(
    ("completion",),
    "print the completion script of a shell",
    "bankctl.commands.program.completion:completion",
    ("completion bash > ~/.local/share/bash-completion/completions/bankctl", "completion fish | source"),
    (Argument("shell", "SHELL", "bash, zsh or fish", one_of(SHELLS), offers=SHELLS),),
    ignores=(*REMOTE, "--output", "--excel"),
)

VERSION: Final = Command(
    ("version",),
    "show the version of bankctl",
    "bankctl.commands.program.version:version",
    ("version", "version -o json"),
    ignores=REMOTE,
)

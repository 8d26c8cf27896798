"""Completion: what is offered where, and the bash script in a real bash."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from bankctl.command_table import COMMANDS, GRAMMAR
from bankctl.commands.program.completion import SCRIPTS, candidates
from tests.bankctl.harness import bankctl

TOP = [
    "account",
    "audit",
    "backup",
    "balance",
    "batch",
    "bench",
    "cluster",
    "completion",
    "context",
    "currency",
    "export",
    "history",
    "hold",
    "period",
    "reconcile",
    "report",
    "reverse",
    "seal",
    "snapshot",
    "spend",
    "statement",
    "status",
    "submit",
    "transfer",
    "version",
    "watch",
    "waterfall",
    "help",
]


@pytest.mark.parametrize(
    ("typed", "offered"),
    [
        ([""], TOP),
        (["ba"], ["backup", "balance", "batch"]),
        (["account", ""], ["close", "create", "import", "list", "show", "update"]),
        (["account", "update", "ann", "--state", "no"], ["no-debits", "no-credits"]),
        (["account", "update", "ann", "--spend-until", ""], ["none"]),
        (["hold", "se"], ["settle"]),
        (["history", "--kind", "a"], ["all"]),
        (["-o", "json", "cluster", "he"], ["health"]),
        (["completion", ""], ["bash", "zsh", "fish"]),
        (["completion", "bash", ""], []),
        (["balance", "acct"], []),
        (["balance", "acct1", "--re"], ["--read"]),
        (["balance", "acct1", "--read", ""], ["linearizable", "stale", "bounded:", "at-least:"]),
        (["balance", "acct1", "--read", "=", "st"], ["stale"]),
        (["balance", "acct1", "--read", "="], ["linearizable", "stale", "bounded:", "at-least:"]),
        (["version", "-o", "j"], ["json", "jsonl"]),
        (["version", "--output=j"], ["--output=json", "--output=jsonl"]),
        (["version", "--re"], []),
        (["version", "--col"], ["--color"]),
        (["--ti"], ["--timeout"]),
        (["batch", ""], [":files"]),
        (["batch", "--format", ""], ["csv", "jsonl", "parquet", "xlsx"]),
        (["transfer", "a", "b", "1", "--tx"], ["--tx-id"]),
        (["nonsense", ""], TOP),
        ([], TOP),
        (["help", "tr"], ["transfer"]),
    ],
)
def test_what_may_stand_here_is_offered(typed, offered):
    assert candidates(GRAMMAR, typed) == offered


def test_the_scripts_ask_bankctl_itself():
    ran = bankctl("__complete", "account", "--h")
    assert ran.out == "--help\n"
    assert all("bankctl __complete" in script for script in SCRIPTS.values())
    assert bankctl("completion", "fish").out == SCRIPTS["fish"]
    assert "__complete" not in {word for command in COMMANDS for word in command.path}


def complete_in_bash(tmp_path, *words):
    """What bash, with the script sourced, completes after these words."""
    program = tmp_path / "bankctl"
    program.write_text(f'#!/bin/sh\nexec {sys.executable} -m bankctl "$@"\n')
    program.chmod(0o755)
    quoted = " ".join(f"'{word}'" for word in ("bankctl", *words))
    script = (
        'source /dev/stdin <<< "$(bankctl completion bash)"\n'
        "compopt() { :; }\n"  # real completion calls it in a context that a script does not have
        f"COMP_WORDS=({quoted}); COMP_CWORD={len(words)}; _bankctl\n"
        'complete -p bankctl >&2; printf "%s\\n" "${COMPREPLY[@]}"\n'
    )
    path = f"{tmp_path}:{Path(shutil.which('sh') or '/bin/sh').parent}"
    ran = subprocess.run(
        ["bash", "--norc", "-c", script], capture_output=True, text=True, cwd=Path.cwd(), env={"PATH": path}, check=True
    )
    assert ran.stderr == "complete -F _bankctl bankctl\n"
    return ran.stdout.split("\n")[:-1]


@pytest.mark.nightly
@pytest.mark.tools
def test_bash_completes_words_flags_and_values(tmp_path):
    assert complete_in_bash(tmp_path, "acc") == ["account"]
    assert complete_in_bash(tmp_path, "cluster", "transfer-leader", "--out") == ["--output"]
    assert complete_in_bash(tmp_path, "version", "-o", "") == ["text", "table", "json", "jsonl", "csv"]
    assert complete_in_bash(tmp_path, "balance", "x") == [""]


@pytest.mark.tools
def test_bash_completes_file_names_for_a_batch(tmp_path):
    (tmp_path / "pay ments.csv").touch()
    assert complete_in_bash(tmp_path, "batch", f"{tmp_path}/pay") == [f"{tmp_path}/pay ments.csv"]

"""No command of `bankd`, and no command for backups, prints a line that a terminal would have to break.

tests/bankctl/test_flags.py tries the other commands of `bankctl`.
"""

import json
import subprocess
import sys
from contextlib import redirect_stderr, redirect_stdout
from io import BytesIO
from pathlib import Path

import pytest

from bankctl.cli import run
from bankctl.commands.backup import backup
from bankctl.printing.output import Host
from bankd.base.terminal.output import Stdout
from bankd.cli.main import main
from bankd.cli.program import PROGRAM
from bankd.local import free_ports
from tests import ROOT
from tests.base.terminal.terminals import Window

SESSION = f"""\
bankd version
bankd init
bankd init --tls --address 127.0.0.1:7401,127.0.0.1:7411
bankd cert ca main
bankd cert node n1 n2
bankd token add shop --role manager --prefix shop:customers: --read-prefix shop: --id-prefix shop: --token-file t
bankd token list
bankd check n1.toml --print
bankd sim --seed 1
bankd check-history {ROOT}/examples/history.jsonl
bankctl account create ann --data bank
bankctl backup run archive --once --new-base --data bank
bankctl backup list archive
bankctl backup check archive
bankctl backup prune archive --keep 30d
bankctl backup keep archive 1
bankctl backup extract archive bank.snap
bankd restore bank.snap bankd.toml {{addresses}}
bankd verify bank
bankd inspect wal bank
bankd inspect meta bank
bankd begin bank
bankd inspect snapshot bank.snap
bankd force-new-cluster bankd.toml --dry-run {{addresses}}"""
FAILING = ("bankd recover bankd.toml {addresses}", "bankd healthcheck bankd.toml {addresses}", "bankd unit none.toml")
# Each server runs until it has printed this.
SERVERS = {
    "serve bankd.toml {addresses}": "waits_for_quorum",
    "gateway bankd.toml --set gateway.listen={0} --set gateway.endpoints={1}": "gateway_serving",
    "web bank --allow-writes --create --listen {0}": "/v1/docs",
    "demo --nodes 1 --no-gateway --keep demo": "Ctrl-C here",
}


@pytest.fixture(autouse=True)
def _empty_folder(tmp_path_factory, monkeypatch):
    monkeypatch.chdir(tmp_path_factory.mktemp("w"))
    monkeypatch.delenv("COLUMNS", raising=False)
    monkeypatch.setattr(Stdout, "install", lambda: None)  # It would take the terminal over, and close it.
    Path("bank").mkdir()


def words_of(line):
    own, other = (f"127.0.0.1:{port}" for port in free_ports(2))
    addresses = f"--set listen.address={own} --set cluster.bootstrap=n1={own},n2={other}"
    return line.format(own, other, addresses=addresses).split()


def type_in(columns, program, *words):
    with Window(columns) as window, redirect_stdout(window.stream), redirect_stderr(window.stream):
        code = main(words) if program == "bankd" else run(words, Host(BytesIO(), window.stream, window.stream, {}))
    return code, window


def test_every_command_is_tried():
    tried = "\n".join([SESSION, *FAILING, *(f"bankd {line}" for line in SERVERS)])
    assert all(f"bankd {name}" in tried for name in PROGRAM.names() if name != "completion")  # It prints a script.
    assert all(f"bankctl {command.typed}" in tried for command in backup.leaves())


@pytest.mark.slow
@pytest.mark.parametrize("columns", [80, 120])
def test_every_help_fits_and_keeps_a_flag_with_hyphens_on_one_line(columns):
    for subject in (PROGRAM, *map(PROGRAM.member, PROGRAM.names()), *PROGRAM.leaves()):
        _, window = type_in(columns, "bankd", *subject.path, "--help")
        assert window.broken_lines() == []
        assert [line for line in window.text.splitlines() if line.endswith("-")] == []


@pytest.mark.tools
@pytest.mark.parametrize("columns", [80, 120])
def test_results_and_errors_fit_and_json_keeps_its_one_line(columns):
    for line in (*SESSION.splitlines(), *FAILING):
        code, window = type_in(columns, *words_of(line))
        assert (bool(code), window.broken_lines()) == (line in FAILING, []), window.text
    [line] = type_in(columns, "bankd", "verify", "bank", "-o", "json")[1].text.splitlines()
    assert json.loads(line)["sound"]


@pytest.mark.tools
@pytest.mark.processes
@pytest.mark.parametrize("columns", [80, 120])
@pytest.mark.parametrize("line", SERVERS)
def test_what_a_server_prints_fits(line, columns):
    main(["init"])
    command = [sys.executable, "-m", "bankd", *words_of(line)]
    with Window(columns) as window, subprocess.Popen(command, stdout=window.stream, stderr=window.stream) as server:
        try:
            window.wait_for(SERVERS[line])
        finally:
            server.terminate()
    assert window.broken_lines() == []

"""The programs in docs/guide/grpc.md, made and run as the page says."""

import os
import re
import shlex
import shutil
import subprocess
import sys
from sysconfig import get_path

import pytest

from bankd.server.auth.roles import Role
from tests import ROOT
from tests.server.gateway.harness.calls import Bank
from tests.server.gateway.harness.secured import TOKENS

PAGE = (ROOT / "docs/guide/grpc.md").read_text()
RUN_SECONDS_MAX = 120


PROGRAMS = re.findall(r"^```python\n(.*?)^```", PAGE, re.DOTALL | re.MULTILINE)


@pytest.fixture
def folder(tmp_path):
    """With the stubs."""
    [make_stubs] = re.findall(r"^python (-m grpc_tools\.protoc .*)", PAGE.replace("\\\n", ""), re.MULTILINE)
    shutil.copytree(ROOT / "proto", tmp_path / "proto")
    (tmp_path / "pay").mkdir()
    subprocess.run([sys.executable, *shlex.split(make_stubs)], cwd=tmp_path, check=True)
    return tmp_path / "pay"


def run(program, address, folder, **environment):
    """What it prints, with the gateway at `address`."""
    code, addresses = re.subn(r"(127\.0\.0\.1|localhost):\d+", address, program)
    assert addresses == 1
    done = subprocess.run(
        [sys.executable, "-c", code],
        cwd=folder,
        env={**os.environ, **environment},
        capture_output=True,
        text=True,
        timeout=RUN_SECONDS_MAX,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.mark.tools
def test_the_program_in_the_page_pays_once_though_it_is_run_twice(bank, gateway_address, folder, name):
    source, target = f"{name}-a", f"{name}-b"
    bank.create(source, 20_00)
    bank.create(target)
    program = PROGRAMS[0].replace("carol", source).replace("alice", target)
    for _ in range(2):
        assert run(program, gateway_address, folder) == "COMMITTED_OK\n"
    assert bank.balance(target).balance == 5_00


@pytest.mark.tools
def test_stubs_of_both_services_work_together_where_bankd_is_not_installed(folder):
    """-S leaves out the path to `bankd`, which the environment of this project has."""
    program = f"import sys; sys.path.append({get_path('purelib')!r}); import bank_pb2, ledger_pb2_grpc, ledger_pb2"
    ask = "print(ledger_pb2.ListChangesRequest(after='0').after)"
    done = subprocess.run([sys.executable, "-S", "-c", f"{program}; {ask}"], cwd=folder, capture_output=True, text=True)
    assert (done.stdout, done.stderr) == ("0\n", "")


@pytest.mark.tools
def test_program_with_tls_and_a_token_reads_a_balance(secured, folder):
    with secured.channel(TOKENS[Role.ADMIN]) as channel:
        Bank(channel).create("alice", 3000)
    (folder / "certs").symlink_to(secured.ca.parent)
    assert run(PROGRAMS[1], secured.tls_address, folder, BANK_TOKEN=TOKENS[Role.READER]) == "3000\n"
    assert len(PROGRAMS) == 2

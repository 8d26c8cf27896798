"""The commands for grpcurl and `buf curl` in docs/grpc.md, as they stand there.

Both tools know the bank only by reflection.
"""

import json
import re
import shutil
import subprocess

import pytest

from bankd.auth.roles import Role
from bankd.grpc_api.change_streams import PATH
from bankd.grpc_api.rpc_handlers import SERVICES
from tests.gateway.harness.calls import Bank
from tests.gateway.harness.secured import TOKENS
from tests.gateway.node_js import ROOT
from tests.requirements import lacks

pytestmark = [pytest.mark.long, pytest.mark.processes]

COMMANDS = re.findall(r"^(?:grpcurl|buf curl) .*", (ROOT / "docs" / "grpc.md").read_text(), re.MULTILINE)
METHODS = {f"{service}/{name}" for service, names in SERVICES.items() for name in names} | {PATH.lstrip("/")}
SECONDS_MAX = 60


@pytest.fixture(autouse=True)
def tools():
    if not (shutil.which("grpcurl") and shutil.which("buf")):
        lacks("grpcurl or buf is not installed")


def run(command, folder=ROOT):
    done = subprocess.run(
        command, shell=True, cwd=folder, capture_output=True, text=True, timeout=SECONDS_MAX, check=False
    )
    assert done.returncode == 0, f"{command}: {done.stderr}"
    return done.stdout


def test_commands_of_the_page_open_an_account_pay_and_read_a_balance(bank, gateway_address):
    bank.create("alice")
    plain = [command.replace("127.0.0.1:50051", gateway_address) for command in COMMANDS if ":50051" in command]
    services, template, _, paid, balance, methods, same_balance, *of_transactions = map(run, plain)
    assert set(SERVICES) <= set(services.split())
    assert '"client_tx_id": {' in template
    assert json.loads(paid)["status"] == "COMMITTED_OK"
    assert json.loads(balance)["balance"] == json.loads(same_balance)["balance"] == "3000"
    assert set(methods.split()) >= METHODS
    submitted, found, currencies, sums, *of_holds, searched, then, sums_then, turnover = map(
        json.loads, of_transactions
    )
    assert submitted["outcomes"][0]["status"] == "COMMITTED_OK"
    assert [row.get("kind") for row in found["rows"]] == ["transaction", "open", None, None]
    assert currencies["currencies"][0]["exponent"] == 2
    assert sums["sums"][0]["balance"] == "30"
    placed, reserved, listed, captured, ended, limited = of_holds
    assert {one["outcomes"][0]["status"] for one in (placed, captured, limited)} == {"COMMITTED_OK"}
    assert (reserved["held"], reserved["available"], listed["holds"][0]["id"]) == ("600", "400", "stay-4")
    assert [ended["hold"][name] for name in ("state", "captured", "released")] == ["captured", "450", "150"]
    assert (then["accounts"][0]["account"]["id"], sums_then["sums"][0]["balance"]) == ("@opening", "0")
    assert searched["searched"]
    assert [line["closing_balance"] for line in turnover["totals"]] == ["0"]


@pytest.mark.parametrize("door", ["tls_address", "node_tls_address"])
def test_commands_of_the_page_send_a_token_over_tls(secured, door, name, tmp_path, monkeypatch):
    token = TOKENS[Role.ADMIN]
    with secured.channel(token) as channel:
        Bank(channel).create(name)
    monkeypatch.setenv("BANK_TOKEN", token)
    (tmp_path / "metadata.txt").write_text(f"authorization: Bearer {token}\n")
    (tmp_path / "certs").mkdir()
    shutil.copy(secured.ca, tmp_path / "certs" / "ca.pem")
    encrypted = [one.replace("localhost:50052", getattr(secured, door)) for one in COMMANDS if ":50052" in one]
    assert [f'"{name}"' in run(command, tmp_path) for command in encrypted] == [True, True]


def test_grpcurl_describes_every_method_by_its_full_name(gateway_address):
    for method in sorted(METHODS):
        service, name = method.split("/")
        assert f"rpc {name} (" in run(f"grpcurl -plaintext {gateway_address} describe {service}.{name}")

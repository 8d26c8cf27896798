"""A club that pays files with `batch`, at a fake node."""

import shlex
import time

import pytest

from bankd.client import SyncBankClient, legs
from tests.bankctl.harness import Keyboard, bankctl

PAYEES = ("coach", "hall", "referee")
LIST = "from,to,amount\nclub,coach,180.00\nclub,hall,420.00\nclub,referee,35.00\n"
NOTHING, ONCE, TWICE = [0, 0, 0], [180_00, 420_00, 35_00], [360_00, 840_00, 70_00]


@pytest.fixture
def bank(server):
    server.bank.clock_ns = time.time_ns()
    with SyncBankClient(server.address) as bank:
        bank.create_account("club", initial_balance=2000_00)
        bank.submit([*map(legs.open, PAYEES)])
        yield bank


@pytest.fixture
def send(server, bank, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def send(content, flags="--batch-id nov", typed=b""):
        (tmp_path / "pay.csv").write_bytes(content if isinstance(content, bytes) else content.encode())
        environ = {"BANKCTL_ENDPOINTS": server.address}
        return bankctl("batch", "pay.csv", *shlex.split(flags), stdin=Keyboard(typed), environ=environ)

    return send


def got(bank, prefix=""):
    return [bank.get_balance(prefix + name).balance for name in PAYEES]

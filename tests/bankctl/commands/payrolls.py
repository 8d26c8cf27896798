"""A bank in which firm pays ann and ben, for the tests of files that may be misread."""

import pytest

from bankd.client import SyncBankClient

HEADER = ["from", "to", "amount"]
CONFIRM = "if the file is right, add --expect-total with the sum from your own records"
RECONCILE = "reconcile - --account ann --month 2026-11 --signs same"


@pytest.fixture
def bank(server):
    with SyncBankClient(server.address) as bank:
        bank.add_currency("EUR", exponent=2, default=True)
        server.bank.open_account("firm", 1_000_000_00)
        server.bank.open_account("ann", 0)
        server.bank.open_account("ben", 0)
        yield bank


def paid(bank):
    return [bank.get_balance(name).balance for name in ("ann", "ben")]


def pay_as_before(ask, monkeypatch, rows_sent, flags=""):
    """Pay 20.00 to ann and 1900.00 to ben, under the ids of any workbook with these values."""
    with monkeypatch.context() as patch:
        patch.setattr("bankctl.batch.plan.Plan.chunks", lambda plan: iter([[*plan.steps()][:rows_sent]]))
        ask(f"batch - --format csv {flags}", stdin=b"from,to,amount\nfirm,ann,20.00\nfirm,ben,1900.00\n")


def warnings_of(ran):
    return [line.removeprefix("warning: ") for line in ran.err.splitlines() if line.startswith("warning: ")]

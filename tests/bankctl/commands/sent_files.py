"""A club with euros and yen, and a function that sends it a file."""

import shlex

import pytest

from bankd.client import NO_FLOOR, SyncBankClient, legs
from bankd.errors import Exit
from tests.bankctl.harness import bankctl

MEMO = "from,to,amount,memo\n"


@pytest.fixture
def unnamed_bank(server):
    """Its default currency has no code."""
    with SyncBankClient(server.address) as bank:
        bank.submit([legs.open("club", floor=NO_FLOOR), *map(legs.open, ("ann", "ben", "cem"))])
        yield bank


@pytest.fixture
def bank(unnamed_bank):
    """The club pays euros, and `yen` pays yen to `kai`."""
    currencies = [legs.currency("EUR", exponent=2, default=True), legs.currency("JPY", exponent=0)]
    accounts = [legs.open("yen", currency="JPY", floor=NO_FLOOR), legs.open("kai", currency="JPY")]
    unnamed_bank.submit([*currencies, legs.currency("BONUS", exponent=2), *accounts])
    return unnamed_bank


@pytest.fixture
def send(server, tmp_path):
    def send(content, flags="", command="batch", name="file.csv"):
        (tmp_path / name).write_bytes(content if isinstance(content, bytes) else content.encode())
        words = [*command.split(), str(tmp_path / name), *shlex.split(flags)]
        return bankctl(*words, environ={"BANKCTL_ENDPOINTS": server.address})

    return send


def received(bank):
    accounts = bank.list_accounts().accounts
    return {one.account: one.balance for one in accounts if one.balance > 0 and not one.account.startswith("acct")}


def under(heading, rows="club,ann,1250", flags=""):
    """Return a file whose amounts have this heading, and its flags."""
    return f"from,to,{heading}\n{rows}\n", f"--column {shlex.quote(heading)}=amount {flags}"


def assert_refused(ran, bank, said):
    assert (ran.exit, ran.out, received(bank)) == (Exit.USAGE, "", {})
    assert said in ran.err

"""The table of options has a row for every optional argument and setting, and its payments succeed."""

import inspect

import pytest

from bankd import TransactionRequest, TransferRequest, legs
from bankd.client import BankClient
from bench.features.options.rows import LEFT_OUT, ROWS
from bench.harness import page


def optional(*functions):
    parameters = [parameter for function in functions for parameter in inspect.signature(function).parameters.values()]
    return {parameter.name for parameter in parameters if parameter.default is not parameter.empty}


@pytest.mark.parametrize(
    ("call", "functions"),
    [
        ("transfer", [BankClient.transfer, TransferRequest]),
        ("submit", [BankClient.submit, TransactionRequest, legs.transfer, legs.capture]),
        ("hold", [BankClient.hold, legs.hold]),
    ],
)
def test_every_optional_argument_has_a_row_or_a_reason_to_have_none(call, functions):
    payments = [row.payment(call, "", 0) for row in ROWS if call in row.calls]
    measured = {name for payment in payments for arguments in (payment.arguments, *payment.legs) for name in arguments}
    assert optional(*functions) - measured - LEFT_OUT.keys() == set()


def test_every_setting_of_an_account_has_a_row_or_a_reason_to_have_none():
    settings = optional(BankClient.create_account, BankClient.update_account, legs.open, legs.update)
    of_the_call = optional(BankClient.submit) - {"labels"}
    measured = {name for row in ROWS for name in (*row.payers, *row.payees)}
    measured |= {"currency" for row in ROWS if row.currency}
    assert settings - of_the_call - measured == LEFT_OUT.keys()


@pytest.mark.nightly
@pytest.mark.tools
def test_the_payments_of_every_cell_succeed(capsys, monkeypatch):
    from bench.features.options import __main__ as options  # It needs gRPC, which the quick tests lack.

    for name, column in options.COLUMNS.items():
        monkeypatch.setitem(options.COLUMNS, name, column._replace(payments=2))
    assert options.main(["--rounds=1"]) == 0
    tables = page.tables_of(capsys.readouterr().out)
    assert {line[0] for table in tables for line in table[2:] if set(line[1:]) != {"-"}} == {row.title for row in ROWS}

"""What `open_bank` loads, and the options that it takes."""

import inspect

import pytest

from bankd.client.aio import BankClient
from bankd.client.sync import SyncBankClient
from bankd.embedded import AsyncOptions, Options
from tests.project.portability.systems import python

OPENS_A_URL = """
import sys
from bankd.embedded import open_bank

open_bank("bank://127.0.0.1:7401").close()
print([name for name in sys.modules if name.startswith(("trio", "bankd.server", "bankd.storage", "bankd.base.config"))])
"""

MISSPELLS = """
from bankd.embedded import open_bank, open_bank_async

open_bank("bank", timeout_s=2, cluster="main")
open_bank_async("bank", timeout_s=2, cluster="main")
open_bank("bank", timeout=2)
open_bank_async("bank", timeout=2)
"""


@pytest.mark.tools
def test_url_loads_no_node():
    ran = python({}, "-c", OPENS_A_URL)
    assert (ran.stdout, ran.stderr) == ("[]\n", "")


@pytest.mark.parametrize(("options", "client"), [(Options, SyncBankClient), (AsyncOptions, BankClient)])
def test_options_are_the_arguments_of_the_client(options, client):
    assert options.__optional_keys__ == inspect.signature(client).parameters.keys() - {"endpoints", "local_node"}


@pytest.mark.tools
def test_misspelt_option_fails_the_type_check(tmp_path):
    (program := tmp_path / "program.py").write_text(MISSPELLS)
    errors = [line for line in python({}, "-m", "mypy", program).stdout.splitlines() if ": error: " in line]
    assert [line.split(":")[1] for line in errors] == ["6", "7"]
    assert all('Unexpected keyword argument "timeout"' in line for line in errors)

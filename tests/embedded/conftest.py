import _thread
import shutil
import sys
import threading

import pytest

from bankd.core.ledger.spilled import FILE_ROWS
from bankd.embedded import backup, open_bank
from tests.shipper.harness import wait_no_shipper
from tests.waiting import GIVE_UP_S


@pytest.fixture
def folder(tmp_path):
    """A closed bank in which ann has 100, and bob 0."""
    with open_bank(tmp_path / "bank") as bank:
        bank.create_account("ann", initial_balance=100)
        bank.create_account("bob")
    return tmp_path / "bank"


@pytest.fixture
def archive(tmp_path, monkeypatch):
    """A busy machine must not end the waits for this archive. No shipper may outlive its test."""
    monkeypatch.setattr(backup, "OPEN_S", GIVE_UP_S)
    monkeypatch.setattr(backup, "FINISH_S", GIVE_UP_S)
    yield str(tmp_path / "archive")
    wait_no_shipper()


@pytest.fixture(scope="session")
def _with_history(tmp_path_factory):
    with open_bank(folder := tmp_path_factory.mktemp("with_history"), timeout_s=60) as bank:
        bank.create_account("ann", initial_balance=100)
        bank.create_account("bob")
        bank.create_account("rich", initial_balance=FILE_ROWS)
        bank.create_account("shop")
        bank.transfer_columns(["rich"] * FILE_ROWS, ["shop"] * FILE_ROWS, [1] * FILE_ROWS)
        bank.cluster.snapshot()
    return folder


@pytest.fixture
def folder_with_history(_with_history, tmp_path):
    """The same with one history file, of transfers between two other accounts. It takes seconds to make."""
    return shutil.copytree(_with_history, tmp_path / "with_history")


@pytest.fixture(autouse=True)
def _trace_bare_threads(monkeypatch):
    """Let `make coverage` and debuggers see `run_uninterrupted`, whose thread the module `threading` does not start."""
    if (trace := threading.gettrace()) is not None:
        start = _thread.start_new_thread
        monkeypatch.setattr(_thread, "start_new_thread", lambda run, _: start(lambda: (sys.settrace(trace), run()), ()))

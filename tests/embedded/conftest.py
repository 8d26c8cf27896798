import pytest

from bankd.embedded import open_bank


@pytest.fixture
def folder(tmp_path):
    """A closed bank in which ann has 100, and bob 0."""
    with open_bank(tmp_path / "bank") as bank:
        bank.create_account("ann", initial_balance=100)
        bank.create_account("bob")
    return tmp_path / "bank"

"""A ledger whose oldest transfers are in real history files answers as one that has them all in memory."""

import pytest

from bankd.storage.replica import history_reads
from tests.core.ledger.bank import Bank, create, said
from tests.core.ledger.history_files import SpilledLedger
from tests.core.ledger.traffic import (
    ACCOUNTS,  # noqa: F401
    Traffic,  # noqa: F401
    compare,
    small,  # noqa: F401
)
from tests.storage.replica.stored_files import StoredFiles


@pytest.fixture(autouse=True)
def small_pages(monkeypatch):
    """Limits that a few transfers reach."""
    monkeypatch.setattr(history_reads, "BLOCKS_MAX", 5)
    monkeypatch.setattr(history_reads, "ROWS_PER_BLOCK", 1)


@pytest.mark.seeds
@pytest.mark.parametrize("seed", range(3))
def test_answers_digests_and_histories_are_the_same_with_and_without_files(seed):
    compare(StoredFiles(), seed, entries=40)


@pytest.mark.slow
def test_a_batch_wants_two_old_transfers_for_each_of_its_rows_at_most():
    """However often the originals were reversed: reading all these reversals could take more memory than a node has."""
    size, files = 400, StoredFiles(file_rows=400)
    bank = Bank(SpilledLedger(files=files))
    bank.apply(create("a", 3 * size), create("b"))
    bank.submit(*[(f"pay {number}", "a", "b", 3) for number in range(size)])

    def back(part, amount=1):
        return [(f"back {part} {number}", "b", "a", amount, "", "", f"pay {number}") for number in range(size)]

    for part in range(2):
        bank.submit(*back(part))
    bank.ledger.spill()
    bank.ledger.forget()
    assert bank.ledger.freeze().first_row == 3 * size
    for rows, wanted, answer in (
        (back("too much", 2), size, "invalid reversal: 1"),
        (back(1), 2 * size, "ok"),
        (back("last"), size, "ok"),
        (back("one too many"), size, "invalid reversal: 0"),
    ):
        files.rows_wanted = 0
        assert set(said(bank.submit(*rows))) == {answer}
        assert files.rows_wanted == wanted
    assert bank.balances(["a", "b"]) == {"a": 3 * size, "b": 0}


def test_reversals_in_files_of_a_snapshot_that_was_given_up_count_once():  # K20
    files = StoredFiles()
    bank = Bank(SpilledLedger(files=files))
    bank.apply(create("a", 100), create("b"))

    def fill(name):
        bank.submit(*[(f"{name} {number}", "a", "b", 3) for number in range(files.file_rows - 1)])

    bank.transfer("pay", "a", "b", 3)
    fill("first")
    bank.ledger.spill()
    bank.ledger.forget()
    bank.transfer("back", "b", "a", 1, reverses="pay")
    fill("second")
    files.take(bank.ledger.ledger.freeze())  # the ledger never hears of it
    assert said(bank.transfer("too much", "b", "a", 3, reverses="pay")) == ["invalid reversal: 2"]
    fill("third")
    bank.ledger.spill()
    bank.ledger.forget()
    assert bank.ledger.spilled.rows == 3 * files.file_rows
    assert said(bank.transfer("again too much", "b", "a", 3, reverses="pay")) == ["invalid reversal: 2"]
    assert said(bank.transfer("rest", "b", "a", 2, reverses="pay")) == ["ok"]

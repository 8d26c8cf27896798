"""The accounts as of a past log index are those that the ledger listed then, from memory and from history files."""

from random import Random

import pytest

from bankd.core.ledger.queries import ListAccounts
from bankd.core.ledger.reads import past_balances
from bankd.core.ledger.state import accounts
from tests.core.ledger.bank import Bank, create
from tests.core.ledger.history_files import SpilledLedger
from tests.core.ledger.traffic import (
    ACCOUNTS,
    Traffic,
    small,  # noqa: F401
)
from tests.storage.replica.stored_files import StoredFiles


@pytest.fixture(autouse=True)
def few_rows_are_undone(monkeypatch):
    monkeypatch.setattr(past_balances, "UNDONE_ROWS_MAX", 12)
    monkeypatch.setattr(past_balances, "STEP_ROWS", 8)


def pages_at(ledger, index, limit):
    after, more = "", True
    while more:
        page = ledger.read(ListAccounts(after, limit, True, index))
        yield page.records
        after, more = page.next_after, page.more


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_accounts_at_every_index_are_as_they_were_listed_then(seed):
    random = Random(seed)
    bank, traffic, listed = Bank(SpilledLedger(files=StoredFiles())), Traffic(random), {}
    bank.apply(create("dormant", 3), *[create(account, 200) for account in ACCOUNTS[:4]])
    for number in range(25):
        listed[bank.ledger.applied_index] = list(bank.ledger.read(ListAccounts(system=True)).records)
        bank.apply(*traffic.commands(), *[create(f"b{number}", number)] * (number % 4 == 0))
        if random.random() < 0.2:
            bank.ledger.forget()
            bank.ledger.spill()
        bank.ledger.forget(random.randrange(4))
        for index in {*random.choices(list(listed), k=2), max(listed)}:
            pages = pages_at(bank.ledger, index, random.randint(1, 8))
            assert [record for page in pages for record in page] == listed[index], index
    assert bank.ledger.files.read > 20


def test_page_ends_early_if_many_accounts_were_opened_since(monkeypatch):
    monkeypatch.setattr(accounts, "IDS_READ_MAX", 3)
    bank = Bank()
    bank.apply(create("a"), create("z"))
    bank.apply(*[create(f"m{number}") for number in range(7)])
    pages = [[record.account for record in page] for page in pages_at(bank.ledger, 1, 100)]
    assert pages == [["@opening", "a"], [], ["z"]]


def test_page_gets_ready_in_steps_although_transfers_come_faster_than_they_are_replayed():
    bank, rows = Bank(), 5 * past_balances.STEP_ROWS
    bank.apply(create("a", 10**6), create("b"))
    bank.submit(*[(f"t{number}", "a", "b", 1) for number in range(rows)])
    query, steps = ListAccounts(at_index=2), 0
    while not steps or not bank.ledger.prepare(query):
        steps += 1
        assert steps < 50
        bank.submit(*[(f"t{steps} {number}", "a", "b", 1) for number in range(rows)])
    assert steps >= 5
    assert [record.balance for record in bank.ledger.read(query).records] == [10**6 - rows, rows]

"""What reads answer."""

from random import Random

import pytest

from bankd.core.ledger.commands import AccountRecord
from bankd.core.ledger.queries import AccountFound, GetAccount, GetBalance, ListAccounts, NotFound
from bankd.core.ledger.state import sorted_ids
from tests.core.ledger.bank import Bank, create


@pytest.fixture
def bank():
    """Opened out of order, in two entries."""
    bank = Bank()
    bank.apply(*(create(account, 10) for account in ("b", "é", "Z", "€uro")))
    bank.apply(*(create(account, 20) for account in ("a", "\U0001f3e6", "0")))
    return bank


IN_BYTE_ORDER = ["0", "Z", "a", "b", "é", "€uro", "\U0001f3e6"]


def ids(bank, after="", limit=100, *, system=False):
    page = bank.ledger.read(ListAccounts(after, limit, system))
    return [str(record.account) for record in page.records], page.more


def test_an_account_is_read_with_its_opening_data(bank):
    bank.transfer("t", "a", "b", 5)
    record = AccountRecord("a", 15, 20, 2, 2_000)
    assert bank.ledger.read(GetAccount("a")) == AccountFound(record)


@pytest.mark.parametrize("query", [GetBalance("none"), GetAccount("none")])
def test_an_unknown_account_is_not_found(bank, query):
    assert bank.ledger.read(query) == NotFound()


def test_accounts_are_listed_in_the_byte_order_of_their_ids(bank):
    assert sorted(IN_BYTE_ORDER, key=str.encode) == IN_BYTE_ORDER
    assert ids(bank) == (IN_BYTE_ORDER, False)


def test_pages_cover_every_account_once_and_say_whether_more_follow(bank):
    assert ids(bank, limit=3) == (IN_BYTE_ORDER[:3], True)
    assert ids(bank, after="a", limit=3) == (IN_BYTE_ORDER[3:6], True)
    assert ids(bank, after="€uro", limit=3) == (IN_BYTE_ORDER[6:], False)
    assert ids(bank, after="aa", limit=1) == (["b"], True)
    assert ids(bank, limit=7) == (IN_BYTE_ORDER, False)
    assert ids(bank, after="\U0001f3e6") == ([], False)


def test_accounts_opened_between_two_pages_take_their_place(bank):
    ids(bank)
    bank.create("aa")
    assert ids(bank, after="a", limit=2) == (["aa", "b"], True)


def test_ids_are_sorted_in_small_steps_whatever_was_opened_between_two_pages(monkeypatch):  # P05
    monkeypatch.setattr(sorted_ids, "STEP_IDS", 4)
    monkeypatch.setattr(sorted_ids, "RUN_IDS_MAX", 16)
    bank, drawn, opened = Bank(), Random(1), ["@opening"]
    for count in (1, 1, 3, 200, 0, 1, 2, 90, 1):
        new = [f"{drawn.getrandbits(64):x}" for _ in range(count)]
        bank.apply(*(create(account) for account in new))
        opened += new
        steps = 1
        while not bank.ledger.prepare(ListAccounts()):
            steps += 1
        assert steps <= count // 4 + 1
        after = drawn.choice(opened)
        assert ids(bank, system=True) == (sorted(opened)[:100], len(opened) > 100)
        assert ids(bank, after, 7, system=True)[0] == sorted(id_ for id_ in opened if id_ > after)[:7]


def test_system_accounts_are_listed_only_when_asked_for(bank):
    assert ids(bank, limit=3, system=True) == (["0", "@opening", "Z"], True)
    assert ids(bank, after="0", limit=1) == (["Z"], True)


@pytest.mark.parametrize(("limit", "records"), [(0, 1), (-5, 1), (1001, 1000), (10**30, 1000)])
def test_a_page_is_held_to_its_bounds(limit, records):
    bank = Bank()
    bank.apply(*(create(f"a{number}") for number in range(1001)))
    found, more = ids(bank, limit=limit)
    assert (len(found), more) == (records, True)


def test_counts_leave_out_the_system_account(bank):
    assert bank.ledger.account_count == 7
    assert Bank().ledger.account_count == 0

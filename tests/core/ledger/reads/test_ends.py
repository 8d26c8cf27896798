"""Lists and sums of the accounts that end by a time, with and without their index (K36)."""

from random import Random

import attrs
import pytest

from bankd.core.labels import pack_labels
from bankd.core.ledger.queries import ListAccounts, SumBalances
from bankd.core.ledger.reads import sums
from bankd.core.ledger.state import accounts, end_index
from bankd.types import NO_END
from tests.core.ledger.bank import Bank, restored
from tests.core.ledger.legs import open_, pay, submit, update
from tests.markers import marked

END = 2**62


@pytest.fixture(autouse=True)
def _small_steps(monkeypatch):
    monkeypatch.setattr(end_index, "CHUNK", 4)
    monkeypatch.setattr(accounts, "FEW_ACCOUNTS", 5)
    monkeypatch.setattr(accounts, "IDS_READ_MAX", 3)
    monkeypatch.setattr(sums, "STEP_ACCOUNTS", 8)


def pages_of(ledger, query):
    while True:
        while not ledger.prepare(query):
            pass
        yield (page := ledger.read(query))
        if not page.more:
            return
        query = attrs.evolve(query, after=page.next_after)


def listed(ledger, query):
    return [one.account for page in pages_of(ledger, query) for one in page.records]


def bank_with(ends):
    bank = Bank()
    submit(bank, "open", *[open_(f"a{number:02}", spend_until=end) for number, end in enumerate(ends)])
    return bank


@pytest.mark.parametrize("seed", [0, *marked(pytest.mark.seeds, range(1, 9))])
def test_accounts_are_found_while_their_settings_change_and_changes_are_undone(seed):
    random, bank, known = Random(seed), Bank(), {}
    for number in range(200 if seed else 70):
        name = f"{random.choice('ab')}{random.randrange(12)}"
        end, state = random.choice([NO_END, *range(END, END + 6)]), random.choice(["open", "frozen", "closed"])
        tier, refused = random.choice("xy"), [pay(name, "unknown", 1)] * (number % 5 == 0)
        change = (update if name in known else open_)(name, spend_until=end, state=state, account_labels={"t": tier})
        submit(bank, f"t{number}", change, *refused)
        known |= {} if refused else {name: (end, state, tier)}

        before, prefix = random.choice([2**64 - 1, *range(END - 1, END + 6)]), random.choice(["", "", "a"])
        wanted, within = random.choice(["", "", "x"]), random.choice([(), (), ("a1", "b")])
        expected = [
            name
            for name, (end, state, tier) in sorted(known.items())
            if end != NO_END and end <= before and state != "closed"
            if wanted in tier and name.startswith(prefix) and name.startswith(within or "")
        ]
        labels = pack_labels({"t": wanted} if wanted else {})
        which = {"prefix": prefix, "labels": labels, "within": within, "system": True, "expires_before_ns": before}
        assert listed(bank.ledger, ListAccounts(limit=2, **which)) == expected
        assert sum(one.accounts for one in bank.ledger.read(SumBalances(**which)).sums) == len(expected)
    assert listed(restored(bank.ledger.freeze().blocks()), ListAccounts(**which)) == expected


@pytest.mark.parametrize(("within", "parts"), [((), 1), (("a",), 10)], ids=["with the index", "a tenant scans"])
def test_few_accounts_are_found_in_one_part_and_a_scan_takes_many_short_ones(within, parts):
    ledger = bank_with([END + 1] * 39 + [END]).ledger
    pages = list(pages_of(ledger, ListAccounts(within=within, expires_before_ns=END)))
    assert (len(pages), [one.account for one in pages[-1].records]) == (parts, ["a39"])


def test_the_index_is_built_in_steps():
    ledger = bank_with([END] * 15).ledger
    assert [ledger.prepare(ListAccounts(expires_before_ns=END)) for _ in range(4)] == [False, False, False, True]


@pytest.mark.parametrize("system", [False, True])
def test_a_sum_keeps_the_ends_of_its_index_although_they_change_between_its_steps(system):
    bank, query = bank_with([END] * 20), SumBalances(system=system, expires_before_ns=END)
    listed(bank.ledger, ListAccounts(expires_before_ns=END))
    assert not bank.ledger.prepare(query)
    submit(bank, "later", update("a19", spend_until=NO_END))
    found = bank.ledger.read(query)
    assert (found.index, found.sums[0].accounts) == (bank.ledger.applied_index - 1, 20)


def test_a_moment_before_the_first_account_does_not_list_the_opening_account():
    assert listed(bank_with([END]).ledger, ListAccounts(system=True, at_ns=1, expires_before_ns=END)) == []

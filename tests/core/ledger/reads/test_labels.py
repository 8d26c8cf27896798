"""The index by label in memory misses no account, and spares a search the others."""

from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bankd.core.columns import STORED
from bankd.core.labels import pack_labels
from bankd.core.ledger.queries import ListAccounts, SumBalances
from bankd.core.ledger.state import key_index
from bankd.core.ledger.validation import _check_labels, values_well_formed
from tests.core.ledger.bank import Bank
from tests.core.ledger.legs import open_, pay, submit, update


@pytest.fixture
def small_chunks(monkeypatch):
    monkeypatch.setattr(key_index, "CHUNK", 4)
    monkeypatch.setattr(key_index, "STEP_CHUNKS", 2)


@pytest.mark.usefixtures("small_chunks")
def test_accounts_are_found_while_their_labels_change_and_changes_are_undone():
    random, bank, tiers = Random(1), Bank(), {}
    for number in range(200):
        name, tier, wanted = f"a{random.randrange(30)}", str(random.randrange(9)), str(random.randrange(9))
        refused = [pay(name, "unknown", 1)] if number % 5 == 0 else []
        submit(bank, f"t{number}", (update if name in tiers else open_)(name, account_labels={"tier": tier}), *refused)
        tiers |= {} if refused else {name: tier}
        query = ListAccounts(labels=pack_labels({"tier": wanted}))
        bank.ledger.prepare(query)
        expected = sorted(one for one in tiers if tiers[one] == wanted)
        assert [one.account for one in bank.ledger.read(query).records] == expected
        assert sum(one.accounts for one in bank.ledger.read(SumBalances(labels=query.labels)).sums) == len(expected)


@pytest.mark.usefixtures("small_chunks")
def test_a_search_looks_only_at_chunks_that_have_its_key_or_are_not_indexed():
    index, numbers = key_index.KeyIndex(), range(2, 30)
    while not index.catch_up(numbers, lambda begin, end: map(str, range(begin, end))):
        pass
    assert index.chunks_with(["13"], numbers) == [range(2, 4), range(12, 16), range(28, 30)]


@pytest.mark.usefixtures("small_chunks")
def test_a_search_does_not_wait_for_an_index_that_writes_outrun():
    index = key_index.KeyIndex()
    assert [index.catch_up(range(end), lambda *_: ()) for end in (100, 200)] == [False, True]


PARTS = st.sampled_from(["", "a", "b", "=", "\n", "\0", "\x1e", "\x1f", "😀" * 64])


@pytest.mark.slow
@given(
    st.lists(st.lists(st.tuples(PARTS, PARTS).map("\x1f".join), max_size=2).map("\x1e".join), min_size=1, max_size=2)
)
def test_a_column_of_labels_is_valid_exactly_if_each_of_its_texts_is(texts):
    assert values_well_formed(STORED["account_labels"], texts) == all(map(_check_labels, filter(None, texts)))

"""Entries, stamps and totality: K14, K15, faults C07 and C10."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from bankd.core.ledger.commands import CreateAccount, Malformed, SubmitTransfers, Unreadable
from bankd.core.ledger.core import Ledger
from bankd.types import BATCH_TRANSFERS_MAX, AccountId, TxId
from tests.core.ledger.bank import Bank, batch, create, said
from tests.core.ledger.strategies import any_int, any_text

garbage = st.one_of(
    st.just(Unreadable()),
    st.builds(CreateAccount, any_text.map(AccountId), any_int, st.none() | any_text.map(TxId)),
    st.builds(
        SubmitTransfers,
        st.lists(any_text.map(TxId), max_size=3),
        st.lists(any_text.map(AccountId), max_size=3),
        st.lists(any_text.map(AccountId), max_size=3),
        st.lists(any_int, max_size=3),
        st.dictionaries(st.just("memo"), st.lists(any_text, max_size=3)),
    ),
    st.lists(st.tuples(any_text, any_text, any_text, any_int, any_text), max_size=4).map(lambda drawn: batch(*drawn)),
)


@pytest.mark.seeds
@settings(deadline=None, max_examples=400)
@given(st.lists(st.lists(garbage, max_size=5), max_size=4))
def test_every_command_gets_an_outcome_whatever_it_holds(entries):
    first, second = Bank(), Bank()
    for entry in entries:
        outcomes = first.apply(*entry)
        assert len(outcomes) == len(entry)
        assert outcomes == second.apply(*entry)
        assert first.ledger.digest == second.ledger.digest
        assert first.ledger.imbalance() == 0


@pytest.mark.parametrize(
    "command",
    [
        Unreadable(),
        SubmitTransfers(["t"], [], [], []),
        SubmitTransfers(["t"], ["a"], ["b"], [1, 2]),
        SubmitTransfers([], [], [], [1]),
        SubmitTransfers(["t"], ["a"], ["b"], [1], {"memo": ["one", "two"]}),
    ],
)
def test_a_command_without_rows_is_malformed_and_its_neighbours_are_not(command):
    bank = Bank()
    outcomes = bank.apply(create("a", 9), create("b"), batch(("t", "a", "b", 1)), command, batch(("u", "a", "b", 1)))
    assert outcomes[3] == Malformed()
    assert [said(outcome) for outcome in outcomes] == [["created"], ["created"], ["ok"], ["malformed"], ["ok"]]
    assert bank.ledger.transfer_count == 2


def test_the_size_limit_of_requests_is_no_rule_of_the_log():
    """Were it one, raising it would change what an old log means."""
    bank = Bank()
    bank.apply(create("a", BATCH_TRANSFERS_MAX + 1), create("b"))
    done = bank.submit(*((f"t{n}", "a", "b", 1) for n in range(BATCH_TRANSFERS_MAX + 1)))
    assert said(done) == ["ok"] * (BATCH_TRANSFERS_MAX + 1)


def test_entries_without_commands_move_the_index_alone():
    ledger = Ledger()
    ledger.apply(1, 5, [create("a", 1)])
    digest = ledger.digest
    ledger.skip(2)
    assert (ledger.applied_index, ledger.last_time_ns, ledger.digest) == (2, 5, digest)


def test_recorded_times_never_run_backwards():
    ledger = Ledger()
    ledger.apply(1, 50, [])
    [done] = ledger.apply(2, 0, [batch(("t", "a", "b", 1))])
    assert (done.index, done.time_ns) == (2, 50)
    assert ledger.last_time_ns == 50

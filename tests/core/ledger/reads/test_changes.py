"""The changes of the bank: all that the log did, in its order, and from any position on the rest of that."""

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from bankd.core.ledger.commands import AccountRecord
from bankd.core.ledger.queries import ChangePosition, ChangesPage, ListAccounts, ListChanges, ListTransfers, NotFound
from bankd.core.ledger.state import account_index
from tests.core.ledger.bank import Bank, batch, create, restored
from tests.core.ledger.reads.change_pages import START, changes, pages

ACCOUNTS = ("a", "b", "c", "d")

pairs = st.permutations(ACCOUNTS).map(lambda drawn: drawn[:2])
openings = st.builds(create, st.sampled_from(ACCOUNTS), st.integers(0, 50))
rows = st.lists(st.tuples(pairs, st.integers(1, 40)), min_size=1, max_size=4)
commands = openings | rows
entries = st.lists(st.lists(commands, max_size=4), min_size=1, max_size=8)
with_small_limits = settings(
    deadline=None, max_examples=60, suppress_health_check=[HealthCheck.function_scoped_fixture]
)


@pytest.fixture
def small(monkeypatch):
    """Limits that a few transfers reach."""
    monkeypatch.setattr(account_index, "STEP_ROWS", 8)
    monkeypatch.setattr(account_index, "BALANCE_EVERY", 4)


def drawn_bank(drawn):
    """Entries that open accounts and move money in any order. An id may be sent again; some entries change nothing."""
    bank = Bank()
    for number, entry in enumerate(drawn):
        bank.apply(
            *[
                batch(*((f"t{number // 2}-{place}-{row}", *pair, amount) for row, (pair, amount) in enumerate(command)))
                if isinstance(command, list)
                else command
                for place, command in enumerate(entry)
            ]
        )
    return bank


@pytest.mark.seeds
@with_small_limits
@given(drawn=entries, limit=st.integers(1, 5))
def test_the_changes_are_all_openings_and_transfers_in_log_order(small, drawn, limit):
    ledger = drawn_bank(drawn).ledger
    found = [change.record for change in changes(ledger, limit=limit)]
    opened = [record for record in found if isinstance(record, AccountRecord)]
    decided = [record for record in found if not isinstance(record, AccountRecord)]
    accounts = ledger.read(ListAccounts()).records
    assert {one.account: one.initial_balance for one in opened} == {
        one.account: one.initial_balance for one in accounts
    }
    assert decided == list(ledger.read(ListTransfers(limit=1000)).records)
    order = [(one.created_index, 0) if isinstance(one, AccountRecord) else (one.index, 1) for one in found]
    assert order == sorted(order)


@pytest.mark.seeds
@with_small_limits
@given(drawn=entries, data=st.data())
def test_the_changes_behind_any_position_are_the_rest_of_all_changes(small, drawn, data):
    """On every node, also on one that got a snapshot, and for one account as for all."""
    bank = drawn_bank(drawn)
    everything = changes(bank.ledger, limit=1000)
    positions = [START, *[change.position for change in everything]]
    assert positions == sorted(set(positions))
    account = data.draw(st.sampled_from([None, *[one.account for one in bank.ledger.read(ListAccounts()).records]]))
    own = changes(bank.ledger, account=account, limit=1000)
    limit, place = data.draw(st.integers(1, 5)), data.draw(st.integers(0, len(everything)))
    rest = [change for change in own if change.position > positions[place]]
    for ledger in (bank.ledger, restored(bank.ledger.freeze().blocks())):
        assert changes(ledger, positions[place], account=account, limit=limit) == rest
    if account is not None:
        assert own[-1].balance == bank.balance(account)
    else:
        assert rest == everything[place:]


@pytest.mark.seeds
@with_small_limits
@given(drawn=entries, later=entries, account=st.none() | st.just("a"))
def test_who_has_seen_all_goes_on_with_what_comes(small, drawn, later, account):
    """Whether it came to the end by reading, or began there."""
    bank = drawn_bank([[create("a", 9)], *drawn])
    ledger = bank.ledger
    [*_, last] = pages(ledger, START, account=account)
    assert ledger.read(ListChanges(account=account)) == ChangesPage((), last.position, more=False)
    before = changes(ledger, account=account)
    for number, entry in enumerate(later):
        bank.apply(*[batch((f"later{number}", "a", "b", 1)) if isinstance(one, list) else one for one in entry])
    assert before + changes(ledger, last.position, account=account) == changes(ledger, account=account)


@pytest.mark.parametrize("account", [None, "a"])
def test_a_position_that_the_bank_never_gave_skips_nothing_of_the_next_entry(account):
    """It may come from another bank, whose entry had more changes."""
    bank = Bank()
    bank.apply(create("a", 100), create("b"))
    for number in range(3):
        bank.transfer(f"t{number}", "a", "b", 1)
    found = changes(bank.ledger, ChangePosition(2, 10**17), account=account)
    assert [change.record.tx_id for change in found] == ["t1", "t2"]


@pytest.mark.parametrize("account", [None, "a"])
def test_a_position_behind_the_end_stays_there(account):
    """A node that lags behind may be asked. Its answer must not lead back."""
    bank = Bank()
    bank.apply(create("a"))
    ahead = ChangePosition(7, 2)
    assert bank.ledger.read(ListChanges(ahead, account)) == ChangesPage((), ahead, more=False)


def test_unknown_account_has_no_changes():
    assert Bank().ledger.read(ListChanges(START, "nobody")) == NotFound()


@pytest.mark.seeds
@with_small_limits
@given(drawn=entries, index=st.integers(1, 10))
def test_the_accounts_that_changed_since_an_index_are_those_with_a_change_there_or_later(drawn, index):
    ledger = drawn_bank(drawn).ledger
    after, changed = ChangePosition(index, 0), ledger.accounts_changed_since(index)
    opened = [record.account for record in ledger.read(ListAccounts()).records]
    assert changed - {"@opening"} == {account for account in opened if changes(ledger, after, account=account)}
    assert bool(changed) is bool(changes(ledger, after))

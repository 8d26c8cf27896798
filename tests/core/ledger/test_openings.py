"""What opening an account is answered: the fixed behaviour, K5-K10."""

import attrs
import pytest

from bankd.core.ledger.commands import AccountCreated, Malformed, RequestConflict
from tests.core.ledger.bank import Bank, create, restored

INT64_MAX = 2**63 - 1
CREATED_AT_1 = AccountCreated(success=True, index=1)


def test_a_new_account_holds_its_opening_balance_which_the_system_account_paid():
    bank = Bank()
    assert bank.create("a", 100) == CREATED_AT_1
    assert bank.balances(["a", "@opening"]) == {"a": 100, "@opening": -100}
    assert bank.ledger.imbalance() == 0


def test_a_retried_request_gets_the_first_answer_again_and_says_so():
    bank = Bank()
    bank.create("a", 100, "r1")
    bank.create("a", 100, "r2")
    assert bank.create("a", 100, "r1") == AccountCreated(success=True, index=1, repeated=True)
    assert bank.create("a", 100, "r2") == AccountCreated(success=False, index=2, repeated=True)
    assert bank.balance("a") == 100


@pytest.mark.parametrize(
    ("account", "initial", "differs"),
    [("b", 100, ("account",)), ("a", 99, ("initial_balance",)), ("b", 99, ("account", "initial_balance"))],
)
def test_a_request_id_used_again_with_other_fields_is_a_conflict(account, initial, differs):
    bank = Bank()
    bank.create("a", 100, "r")
    assert bank.create(account, initial, "r") == RequestConflict(differs)
    assert bank.balance("b") is None


@pytest.mark.parametrize(
    "command",
    [
        pytest.param(create("", 1), id="empty"),
        pytest.param(create("@mine", 1), id="the system's"),
        pytest.param(create("@opening", 1), id="the opening account"),
        pytest.param(create("a\x7f", 1), id="control character"),
        pytest.param(create("a", -1), id="K6 negative"),
        pytest.param(create("a", INT64_MAX + 1), id="beyond int64"),
        pytest.param(create("a", 1, ""), id="empty request id"),
        pytest.param(create("a", 1, "r" * 129), id="long request id"),
    ],
)
def test_a_malformed_opening_changes_nothing(command):
    bank = Bank()
    assert bank.apply(command) == [Malformed()]
    assert bank.ledger.account_count == 0
    assert bank.balance("@opening") == 0


def test_an_opening_that_the_system_account_cannot_pay_opens_nothing_and_claims_no_success():
    """K9: `@opening` may go down to -2**63 and not below."""
    bank = Bank()
    bank.create("rich", INT64_MAX)
    refused = AccountCreated(success=False, index=2, limit_exceeded=True)
    assert bank.create("a", 2, "r") == refused
    assert bank.balance("a") is None
    assert bank.create("b", 1) == AccountCreated(success=True, index=3)
    assert bank.balance("@opening") == -(2**63)
    assert bank.create("a", 2, "r") == attrs.evolve(refused, repeated=True)
    assert bank.create("a", 0).__class__ is AccountCreated
    assert bank.balance("a") == 0


@pytest.mark.parametrize(
    ("command", "is_write"),
    [(create("b"), True), (create("a"), False), (create("a", 0, "new"), True), (create("a", 0, "first"), False)],
    ids=["new without an id", "exists without an id", "exists with a new id", "repeat"],
)
def test_an_opening_is_a_write_if_it_records_an_account_or_an_id(command, is_write):
    bank = Bank()
    bank.create("a", 0, "first")
    bank.apply(command)
    bank.apply()
    assert bank.ledger.write_index == restored(bank.ledger.freeze().blocks(None)).write_index == 1 + is_write

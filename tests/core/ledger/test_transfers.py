"""What a transfer is answered: the fixed behaviour, K1-K5, K9, K10, and faults C01, C03, C06, C07, C08."""

import pytest

from bankd.core.ledger.commands import RowDetail
from tests.core.ledger.bank import Bank, batch, create, said

INT64_MAX = 2**63 - 1


@pytest.fixture
def bank():
    """Accounts a (100), b (50) and empty, opened at index 1; the next entry has index 2."""
    bank = Bank()
    bank.apply(create("a", 100), create("b", 50), create("empty"))
    return bank


@pytest.mark.parametrize(
    ("row", "answer", "a", "b"),
    [
        pytest.param(("t", "a", "b", 30), "ok", 70, 80, id="funded"),
        pytest.param(("t", "a", "b", 100), "ok", 0, 150, id="the whole balance"),
        pytest.param(("t", "a", "b", 101), "insufficient funds: 100", 100, 50, id="one too much"),
        pytest.param(
            ("t", "a", "b", INT64_MAX), "insufficient funds: 100", 100, 50, id="funds are checked before limits"
        ),
        pytest.param(("t", "a", "nobody", 1), "invalid account", 100, 50, id="unknown target"),
        pytest.param(("t", "nobody", "a", 1), "invalid account", 100, 50, id="unknown source"),
        pytest.param(("t", "nobody", "none", 1), "invalid account", 100, 50, id="both unknown"),
        pytest.param(("t", "a", "nobody", 101), "invalid account", 100, 50, id="accounts are checked before funds"),
        pytest.param(("t", "A", "b", 1), "invalid account", 100, 50, id="ids are compared byte by byte"),
        pytest.param(("t", "a", "b", 0), "malformed", 100, 50, id="K1 zero"),
        pytest.param(("t", "a", "b", -1), "malformed", 100, 50, id="K1 negative"),
        pytest.param(("t", "a", "b", INT64_MAX + 1), "malformed", 100, 50, id="beyond int64"),
        pytest.param(("t", "a", "a", 1), "malformed", 100, 50, id="K2 same account"),
        pytest.param(("", "a", "b", 1), "malformed", 100, 50, id="K4 no id"),
        pytest.param(("t\n", "a", "b", 1), "malformed", 100, 50, id="K5 control character"),
        pytest.param(("t", "@opening", "b", 1), "malformed", 100, 50, id="K5 from the system"),
        pytest.param(("t", "a", "@opening", 1), "malformed", 100, 50, id="K5 to the system"),
        pytest.param(("t", "a", "b", 1, "m" * 256), "ok", 99, 51, id="K19 longest memo"),
        pytest.param(("t", "a", "b", 1, "m" * 257), "malformed", 100, 50, id="K19 memo too long"),
        pytest.param(("t", "a", "b", 1, "", "r" * 128), "ok", 99, 51, id="K19 longest reference"),
        pytest.param(("t", "a", "b", 1, "", "r" * 129), "malformed", 100, 50, id="K19 reference too long"),
    ],
)
def test_a_transfer_is_answered_and_moves_money_only_when_ok(bank, row, answer, a, b):
    assert said(bank.submit(row)) == [answer]
    assert (bank.balance("a"), bank.balance("b")) == (a, b)
    assert bank.ledger.imbalance() == 0


@pytest.mark.parametrize("amount", [30, 500])
def test_a_retry_gets_the_first_answer_with_its_index_and_time_and_no_second_effect(bank, amount):
    first = bank.transfer("t", "a", "b", amount)
    balances = bank.balances(["a", "b"])
    bank.create("c", 1000)
    retried = bank.transfer("t", "a", "b", amount)
    available = None if amount == 30 else 100
    assert retried.outcomes == first.outcomes
    assert retried.details == {0: RowDetail(2, 2_000, available, repeated=True)}
    assert retried.index == 4
    assert bank.balances(["a", "b"]) == balances


@pytest.mark.parametrize(
    ("again", "differs"),
    [
        (("t", "b", "c", 30), ("from", "to")),
        (("t", "empty", "b", 30), ("from",)),
        (("t", "a", "empty", 30), ("to",)),
        (("t", "a", "b", 31), ("amount",)),
        (("t", "b", "a", 29), ("from", "to", "amount")),
        (("t", "a", "b", 30, "rent"), ("memo",)),
        (("t", "a", "b", 30, "", "inv-7", "t0"), ("reference", "reverses")),
    ],
)
def test_an_id_used_again_with_other_fields_is_a_conflict_that_names_them(bank, again, differs):
    bank.transfer("t", "a", "b", 30)
    done = bank.submit(again)
    assert said(done) == ["conflict"]
    assert done.details == {0: RowDetail(2, 2_000, differs=differs)}
    assert (bank.balance("a"), bank.balance("b")) == (70, 80)
    assert said(bank.transfer("t", "a", "b", 30)) == ["ok"]


def test_rows_of_a_batch_take_effect_in_order_each_on_its_own(bank):
    done = bank.submit(
        ("t1", "a", "empty", 100),  # funds the next row
        ("t2", "empty", "b", 60),
        ("t3", "a", "b", 1),  # a is empty by now
        ("t4", "", "b", 1),
        ("t2", "empty", "b", 60),  # a retry within the batch
        ("t2", "empty", "b", 61),  # a conflict within the batch
        ("t5", "empty", "nobody", 1),
        ("t6", "empty", "b", 40),
    )
    answers = ["ok", "ok", "insufficient funds: 0", "malformed", "ok", "conflict", "invalid account", "ok"]
    assert said(done) == answers
    assert bank.balances(["a", "b", "empty"]) == {"a": 0, "b": 150, "empty": 0}
    assert sorted(done.details) == [2, 4, 5, 6]
    assert (done.details[4].repeated, done.details[6].missing) == (True, ("nobody",))


def test_a_balance_never_leaves_int64():
    """K9. What customers hold together is at most 2**63, so only a transfer that gathers it all can overflow."""
    bank = Bank()
    bank.apply(create("rich", INT64_MAX), create("poor", 1))
    assert said(bank.transfer("t", "poor", "rich", 1)) == ["limit exceeded"]
    assert bank.balances(["rich", "poor"]) == {"rich": INT64_MAX, "poor": 1}
    assert said(bank.transfer("t", "poor", "rich", 1)) == ["limit exceeded"]  # recorded
    assert said(bank.transfer("u", "rich", "poor", INT64_MAX - 1)) == ["ok"]  # up to the limit itself
    assert bank.balance("poor") == INT64_MAX


def test_unnormalised_and_lookalike_ids_are_different_ids(bank):
    composed, decomposed = "\u00e9", "e\u0301"
    bank.apply(create(composed, 5), create(decomposed, 7))
    bank.submit((composed, composed, "a", 5), (decomposed, decomposed, "a", 5))
    assert bank.balances([composed, decomposed]) == {composed: 0, decomposed: 2}


def test_a_memo_belongs_to_its_own_transfer_and_to_what_a_retry_must_repeat(bank):
    """Also where commands with and without memos are applied together, and between retries and malformed rows."""
    bank.apply(
        batch(("t1", "a", "b", 1)),
        batch(
            ("t2", "a", "b", 1, "rent"), ("t3", "a", "b", 0, "lost"), ("t4", "a", "b", 1), ("t5", "a", "b", 1, "food")
        ),
        batch(("t6", "a", "b", 1)),
    )
    assert {id_: bank.status(id_).optional.get("memo", "") for id_ in ("t1", "t2", "t4", "t5", "t6")} == {
        "t1": "", "t2": "rent", "t4": "", "t5": "food", "t6": "",
    }  # fmt: skip
    assert said(bank.submit(("t2", "a", "b", 1, "rent"), ("t2", "a", "b", 1), ("t7", "a", "b", 1, "tax"))) == [
        "ok",
        "conflict",
        "ok",
    ]
    assert bank.status("t7").optional.get("memo", "") == "tax"

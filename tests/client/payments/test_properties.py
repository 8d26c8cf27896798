"""The rules of lists of payments and of an undo, on random histories."""

from collections import Counter
from datetime import timedelta
from itertools import combinations
from random import Random

import attrs
import pytest

from bankd.client import NO_FLOOR, TransactionRequest, legs
from bankd.client.payments import open_holds, reader, row_source, search
from bankd.types import LegKind
from tests.client.payments import oracle
from tests.client.payments.histories import ACCOUNTS, random_history
from tests.client.payments.random_payments import code_of

pytestmark = pytest.mark.parametrize("seed", [pytest.param(0, marks=pytest.mark.seeds), 1])


@pytest.fixture
def random(seed, monkeypatch):
    """With odd seeds, all steps are so small that a short history needs several of each."""
    if seed % 2:
        monkeypatch.setattr(search, "STEP_PAYMENTS", 2)
        monkeypatch.setattr(row_source, "STEP_PERIOD_ROWS", 7)
        monkeypatch.setattr(row_source, "STEP_EARLIER_ROWS", 3)
        monkeypatch.setattr(row_source, "FIRST_STEP_EARLIER_ROWS", 1)
        monkeypatch.setattr(row_source, "FEW_MATCHES", 12)
        monkeypatch.setattr(open_holds, "PAGE_RECORDS_MAX", 1 + seed % 4)
    return Random(seed)


def ids(payments):
    return sorted(payment.tx_id for payment in payments)


def in_pages(bank, random, **conditions):
    """Read a list in pages of a random size and order."""
    conditions |= random.choice([{}, {"newest_first": False}, {"search_s": 0}])
    payments, token, limit = [], "", random.randint(1, 5)
    while True:
        page = bank.list_payments(limit=limit, page_token=token, **conditions)
        payments += page.payments
        if not (token := page.next_page_token):
            return payments
        assert page.stopped_early == (len(page.payments) != limit)
        assert "search_s" in conditions or not page.stopped_early


def all_rows(bank):
    return {row.tx_id: row for row in bank.iter_transfers(kinds=list(LegKind))}


def with_ancestors(rows, leg):
    """Return a leg, the payment that it refunded, and the hold that either captured."""
    parent = leg.ok and leg.amount and (leg.reverses or leg.hold)
    return [leg, *with_ancestors(rows, rows[parent])] if parent else [leg]


def test_lines_add_up_to_the_balance_and_to_what_is_held(age, bank, random):
    random_history(bank, random)
    for names, scope in [*[([name], {"account": name}) for name in ACCOUNTS], (ACCOUNTS[:2], {"prefix": "a:"})]:
        accounts, lines = [*map(bank.get_account, names)], [*bank.iter_payments(**scope, newest_first=False)]
        assert len({line.tx_id for line in lines}) == len(lines)
        balance = 0
        for line in lines:
            balance += line.net_amounts[""] if line.moved else 0
            assert "prefix" in scope or (line.balance, line.amount) == (balance, line.net_amounts[""])
            assert line.counterparty not in names
            assert line.counterparty or "prefix" in scope
        assert balance == sum(account.balance for account in accounts)
        held = [line for line in lines if line.state == "held"]
        assert sum(line.net_amounts[""] for line in held) == sum(
            account.incoming - account.held for account in accounts
        )
        assert [*bank.iter_payments(**scope, state="held", newest_first=False)] == held
        assert ids(in_pages(bank, random, **scope, state="held")) == ids(held)


@pytest.mark.slow
def test_a_prefix_of_one_account_has_the_lines_of_that_account(bank, random):
    def views(lines):
        return [(line.state, line.refunded, line.memo, line.reference, line.legs, line.holds) for line in lines]

    random_history(bank, random)
    for state in None, "paid", "captured", "partly refunded", "held":
        assert views(bank.iter_payments(prefix="b:", state=state)) == views(bank.iter_payments("b:1", state=state))


def test_refund_counts_on_one_line(age, bank, random):
    random_history(bank, random)
    refunded = Counter()
    for row in all_rows(bank).values():
        refunded[row.reverses] += row.amount if row.ok and row.reverses else 0
    for line in bank.iter_payments():
        assert line == bank.get_payment(line.tx_id)
        amounts = [refunded.pop(leg.tx_id, 0) for leg in line.legs]
        assert least_refunded(line.legs, amounts) <= line.refunded <= sum(amounts)  # What was passed on counts once.
    assert refunded.total() == 0


def least_refunded(own_legs, amounts):
    """A refund shows, unless money went back to an account that had kept some, or the refunds cancel each other."""
    targets = {leg.target for leg in own_legs}
    back = {leg.tx_id: amount for leg, amount in zip(own_legs, amounts, strict=True) if amount}
    reversed_legs = [leg for leg in own_legs if leg.tx_id in back]
    kept = oracle.changes([leg for leg in oracle.moved(own_legs) if not leg.reverses])
    is_like_a_waived_fee = any(kept[leg.source] > 0 for leg in reversed_legs)
    must_show = not is_like_a_waived_fee and any(oracle.changes(reversed_legs, lambda leg: back[leg.tx_id]).values())
    to_plain_payers = sum(back[leg.tx_id] for leg in reversed_legs if leg.source not in targets)
    return max(to_plain_payers, 1 if must_show else 0)


@pytest.mark.parametrize("count", [4, pytest.param(60, marks=pytest.mark.seeds)])
def test_a_line_is_paid_only_without_a_refund_and_is_never_refunded_by_more_than_it_charged(bank, random, count):
    names = [*ACCOUNTS, "PTS:1", "PTS:2"]
    bank.add_currency("PTS", exponent=0)
    bank.submit([legs.open(name, currency=code_of(name), floor=NO_FLOOR) for name in names])
    for _ in range(count):
        pairs = [
            random.sample(names[:4] if random.random() < 0.7 else names[4:], 2) for _ in range(random.randint(2, 5))
        ]
        order = bank.submit(
            [legs.transfer(*pair, random.choice([4, 4, 9]), currency=code_of(pair[0])) for pair in pairs]
        )
        for leg in random.sample(order.legs, random.randint(1, len(order.legs))):
            bank.reverse(leg.tx_id, random.choice([1, leg.amount]))
    for scope in {}, {"prefix": "a:"}, {"prefix": "b:"}, *[{"account": name} for name in names]:
        lines = [line for line in bank.iter_payments(**scope) if line.state != "refund"]
        for line in lines:
            assert line.refunded <= line.totals[line.currency]
            others = [leg for leg in line.legs if leg.currency != line.currency]
            if not any(leg.reversed for leg in others):
                assert (line.state == "paid") == (line.refunded == 0)
            elif line.refunded or least_refunded(others, [leg.reversed for leg in others]):
                assert line.state != "paid"
            assert (line.state == "refunded") == all(leg.reversed == leg.amount for leg in line.legs)
            if not scope:
                own_legs = [leg for leg in line.legs if leg.currency == line.currency]
                assert least_refunded(own_legs, [leg.reversed for leg in own_legs]) <= line.refunded
                assert line.state != "refunded" or line.refunded == line.amount
        for state in "paid", "partly refunded", "refunded":
            assert ids(in_pages(bank, random, **scope, state=state)) == ids(one for one in lines if one.state == state)


@pytest.mark.slow
def test_line_shows_the_texts_and_the_day_of_its_legs(bank, random):
    random_history(bank, random)
    rows = all_rows(bank)
    for line in [line for name in ACCOUNTS for line in bank.iter_payments(name) if line.transaction.ok]:
        own = [leg for leg in line.legs if line.state != "held" or line.holds[leg.tx_id].held]
        related = [row for leg in own for row in with_ancestors(rows, leg)]
        headers = [rows[row.tx_id.rpartition("#")[0]] for row in related if row.leg]
        is_one_of_several = len(own) == 1 < sum(leg.kind != "release" for leg in line.transaction.legs)
        for field in "memo", "reference":
            shown = getattr(line, field)
            if any(getattr(row, field) for row in related):
                assert shown in {getattr(row, field) for row in related + headers} - {""}
            if is_one_of_several and not own[0].reverses:
                assert getattr(own[0], field) in ("", shown)
        assert len(own) > 1 or line.value_date == own[0].value_date


@pytest.mark.slow
def test_shortcut_for_plain_charges_changes_no_field(bank, random, monkeypatch):
    def fields():
        lists = bank.iter_payments(), bank.iter_payments("a:1"), bank.iter_payments(prefix="a:")
        return [attrs.astuple(line, recurse=False) for lines in lists for line in lines]

    random_history(bank, random)
    with_shortcut = fields()
    monkeypatch.setattr(reader, "is_unrefunded_charge", lambda _: False)
    assert fields() == with_shortcut


@pytest.mark.slow
def test_search_finds_each_payment_once_by_its_own_and_its_inherited_texts(age, bank, random):
    random_history(bank, random)
    rows = all_rows(bank)

    def texts_of(transactions_and_rows):
        return {text for row in transactions_and_rows for text in (row.memo, row.reference, *row.labels)}

    def whole(row):
        return [other for other in rows.values() if other.index == row.index]

    for account in None, "a:1":
        lines = [*bank.iter_payments(account)]
        for word, condition in ("R", {"reference": "R"}), ("tea", {"text": "TEA"}), ("job", {"labels": {"job": "7"}}):
            listed = Counter(in_pages(bank, random, account=account, **condition))
            assert listed <= Counter(lines)
            for line in lines:
                related = [row for leg in line.transaction.legs for row in with_ancestors(rows, leg)]
                certain = [line, *related, *[whole(row)[0] for row in related]]
                # test_lists.py says when the other legs of an original find its refund.
                siblings = [leg for row in related if row.kind != "hold" for leg in whole(row)]
                possible = [
                    other for leg in siblings for row in with_ancestors(rows, leg) for other in (row, whole(row)[0])
                ]
                assert (word in texts_of(certain)) <= listed[line] <= (word in texts_of(certain + possible))


@pytest.mark.slow
@pytest.mark.parametrize("step", [5, pytest.param(1, marks=pytest.mark.seeds)])
def test_two_conditions_find_what_both_find_alone(bank, random, seed, step):
    transactions = random_history(bank, random)
    conditions = [
        *[{"state": state} for state in ("paid", "captured", "held", "refund", "refused")],
        {"reference": "R"},
        {"text": "RED tea"},
        {"labels": {"job": "7"}},
        {"prefix": "b:"},
        {"amount": 8},
        {"leg_amount": 9},
        {"since": transactions[15].time_ns, "until": transactions[35].time_ns},
    ]
    alone = [(condition, {*ids(bank.iter_payments(**condition))}) for condition in conditions]
    listed = {*ids(bank.iter_payments())}  # "refused" also finds transactions that are no payments.
    for (first, of_first), (second, of_second) in [*combinations(alone, 2)][seed % step :: step]:
        both = first | second
        is_about_own_legs = "prefix" in both and both.keys() & {"state", "amount", "leg_amount"}
        if both.keys() != {"state"} and not is_about_own_legs:
            together = [tx_id for tx_id in ids(in_pages(bank, random, **both)) if tx_id in listed]
            assert together == sorted(of_first & of_second), both


@pytest.mark.slow
def test_several_states_find_what_each_finds_alone(bank, random):
    random_history(bank, random)
    bank.clock.advance(timedelta(days=8))
    bank.hold("a:1", "b:1", 5)
    for states in ["held", "captured"], ["refused", "expired", "refund"]:
        alone = [line for state in states for line in bank.iter_payments("a:1", state=state)]
        assert Counter(in_pages(bank, random, account="a:1", state=states)) == Counter(alone)


@pytest.mark.parametrize("refund_share", [0, 0.1])
def test_after_an_undo_each_month_and_reference_adds_up_as_without_the_job(bank, random, refund_share):
    random_history(bank, random, refund_share=refund_share)
    before = all_rows(bank)
    plan = bank.plan_undo(labels={"job": "7"}, holds=True, keep_dates=True)
    assert bank.undo(plan).refused == plan.refused
    named = {payment.index for payment in (*plan.left_out, *[reversal.payment for reversal in plan.refused])}
    # Another job's transaction that captures a hold of this job beside other legs may belong to other customers.
    settlements = {row.index for row in before.values() if row.kind == "capture" and row.legs > 1 and not row.labels}
    assert refund_share or (named <= settlements and not plan.other_months)
    job = {
        row.index
        for row in before.values()
        if row.labels or (row.ok and row.kind == "capture" and before[row.hold].labels)
    }
    rows, changes = all_rows(bank), Counter()
    for row in rows.values():
        if row.ok and row.amount and rows[row.reverses or row.tx_id].index in job - named:
            # A refund that came before the undo has a reference of its own choice, but is found by its payment's.
            bearer = rows[row.reverses] if row.reverses and row.tx_id in before else row
            for key in f"{row.value_date or row.time.date():%Y-%m}", bearer.reference:
                changes.update({(key, row.source): -row.amount, (key, row.target): row.amount})
    assert changes
    assert {key for (key, _), change in changes.items() if change} <= {*plan.other_months}
    assert {line.index for line in bank.iter_payments(state="held")} & job <= named
    for account in () if refund_share else ACCOUNTS:
        by_shown_reference = Counter()
        for line in bank.iter_payments(
            account, labels={"job": "7"}, where=lambda line: line.moved and line.index not in named
        ):
            by_shown_reference[line.reference] += line.amount
        assert not any(by_shown_reference.values())


@pytest.mark.slow
def test_held_payments_keep_their_order_among_others_of_the_same_log_entry(bank, random):
    bank.submit([legs.open(name, floor=NO_FLOOR) for name in ACCOUNTS])
    makers = [legs.hold, *[legs.transfer] * 6]
    for _ in range(3):
        steps = [[random.choice(makers)(*random.sample(ACCOUNTS, 2), 5) for _ in range(2)] for _ in range(20)]
        bank.submit_many([*map(TransactionRequest, steps)])
    for scope in {}, {"account": "a:1"}, {"prefix": "a:"}:
        held = [line for line in bank.iter_payments(**scope) if line.state == "held"]
        assert [*bank.iter_payments(**scope, state="held")] == held != []
        assert in_pages(bank, random, **scope, state="held") in (held, held[::-1])

"""Both checkers handle histories with transactions, bounds and states (M2, M5, M7, K23 to K31)."""

from collections import Counter
from itertools import count
from random import Random

import attrs
import pytest

from bankd.simulator.history.all_orders import AllOrders
from bankd.simulator.history.calls import components_of
from bankd.simulator.history.json_lines import line_of, read_history
from bankd.simulator.history.linearizability import Verdict, search
from bankd.simulator.history.records import (
    Balance,
    BalanceFound,
    Conflict,
    Move,
    Moved,
    Open,
    Record,
    Transact,
    Transacted,
)
from bankd.simulator.history.witness import check, examine
from bankd.types import LINEARIZABLE, AtLeast, Reason, Stale
from tests.simulator.history.table import (
    OK,
    Table,
    assert_found_by_both,
    assert_found_by_the_witness_alone,
    assert_right,
    found,
    usual,
)
from tests.simulator.history.with_legs import (
    Traffic,
    answer,
    bank_at,
    has_an_order,
    history,
    leg,
    narrow_history,
    pay,
    wide_history,
)

CHECKOUT = (pay("buyer", "shop", 70), pay("buyer", "fees", 3))
FREEZE = leg("update", "buyer", state="frozen")


class Shop(Table):
    """The buyer has 100. Entries from 4 on are free, and times from 30 on."""

    def __init__(self):
        super().__init__()
        self.open("buyer", 100, 1).open("shop", 0, 2).open("fees", 0, 3)

    def transact(self, tx_id, legs, at, reason=Reason.OK, *, times=None, **said):
        return self.add(Transact(tx_id, tuple(legs)), Transacted(reason, at, **said), None, times)


def test_a_checkout_a_freeze_and_an_overdraft_are_right():
    shop = Shop().transact("t1", CHECKOUT, 4).balance("shop", 70, 4).balance("fees", 3, 4)
    shop.transact("t2", CHECKOUT, 5, Reason.INSUFFICIENT_FUNDS, leg=1, available=27)
    shop.outcome("t2#2", ("buyer", "fees", 3, Reason.OTHER_LEG_REFUSED.status, 5), 5)
    shop.transact("t3", [leg("update", "buyer", floor=-50), *CHECKOUT], 6).balance("buyer", -46, 6)
    shop.transact("t4", [pay("buyer", "shop", 9, up_to=True), FREEZE], 7, amounts=(4, 0))
    shop.move("t5", "shop", "buyer", 1, Reason.ACCOUNT_FROZEN.status, 8)
    shop.transact("t6", [pay("buyer", "fees", 5, force=True)], 9).transact("t1", CHECKOUT, 4)
    shop.add(Transact("t1", CHECKOUT[:1]), Conflict(("legs",)), 11, None).balance("buyer", -55, 11)
    assert_right(shop.records)
    assert (examine(shop.records).operations, examine(shop.records).unjudged) == (len(shop.records), 0)


def during_a_checkout(*, is_answered):
    return Shop().transact("t1", CHECKOUT, 4, times=(30, 90 if is_answered else None))


WRONG = {
    "half a transaction": ("R1", during_a_checkout(is_answered=True).balance("shop", 70, 4).balance("fees", 0, 4)),
    "half of one without an answer": (
        "R1", during_a_checkout(is_answered=False).balance("shop", 70, 4).balance("fees", 0, 5)
    ),
    "one leg found, and then another not": (
        "R1",
        during_a_checkout(is_answered=False).outcome("t1#1", ("buyer", "shop", 70, OK, 4), 4).outcome("t1#2", None, 4),
    ),
    "a leg of a refused transaction moved money": (
        "R1",
        Shop().transact("t1", [*CHECKOUT, pay("buyer", "tax", 1)], 4, Reason.INVALID_ACCOUNT).balance("shop", 70, 4),
    ),
    "a debit after a freeze": ("M7", Shop().transact("t1", [FREEZE], 4).move("t2", "buyer", "shop", 1, OK, 5)),
    "a forced credit after closing": (
        "M7",
        Shop().transact("t1", [leg("update", "shop", state="closed")], 4)
        .transact("t2", [pay("buyer", "shop", 1, force=True)], 5),
    ),
    "a passed floor": ("M2", Shop().transact("t1", [leg("update", "buyer", floor=28)], 4).transact("t2", CHECKOUT, 5)),
    "a floor that is passed between two legs": (
        "R1", Shop().transact("t1", [pay("shop", "fees", 5), pay("buyer", "shop", 5)], 4)
    ),
    "a passed ceiling": ("M2", Shop().transact("t", [leg("update", "fees", ceiling=2)], 4).transact("u", CHECKOUT, 5)),
    "a refusal without a freeze": ("R1", Shop().transact("t1", CHECKOUT, 4, Reason.ACCOUNT_FROZEN)),
    "the cause in another leg": (
        "R1", Shop().transact("t1", [*CHECKOUT, *CHECKOUT], 4, Reason.INSUFFICIENT_FUNDS, leg=4)
    ),
    "up_to took too little": ("R1", Shop().transact("t1", [pay("buyer", "shop", 500, up_to=True)], 4, amounts=(99,))),
    "a check that cannot hold": ("R1", Shop().transact("t1", [leg("check", "buyer", available_min=101)], 4)),
    "yen in an account of the default currency": (
        "R1",
        Shop().transact("t", [leg("currency", currency="JPY", exponent=0), pay("buyer", "shop", 1, currency="JPY")], 4),
    ),
    "a transfer with the id of a leg": ("R1", Shop().transact("t", CHECKOUT, 4).move("t#2", "buyer", "fees", 3, OK, 5)),
    "a retry that moved money again": (
        "M3", Shop().transact("t1", CHECKOUT[1:], 4).transact("t1", CHECKOUT[1:], 5).balance("fees", 6, 5)
    ),
    "a conflict with nothing": ("R1", Shop().add(Transact("t1", CHECKOUT), Conflict(("legs",)), 4, None)),
}  # fmt: skip


@pytest.mark.parametrize(("promise", "shop"), WRONG.values(), ids=WRONG)
def test_wrong_history_is_found_by_both(promise, shop):
    assert_found_by_both(shop.records)
    assert set(found(shop.records)) == {promise}


def test_half_a_transaction_in_one_state_is_found_by_the_indexes_alone():
    """The search can put the transaction between the two reads."""
    shop = during_a_checkout(is_answered=False).balance("fees", 0, 4).balance("shop", 70, 4)
    assert_found_by_the_witness_alone(shop.records)


@pytest.mark.parametrize(
    ("mode", "balance", "is_right"), [(Stale(), 0, True), (Stale(), 3, False), (AtLeast(4), 0, False)]
)
def test_a_read_of_an_older_state_is_checked_by_its_index(mode, balance, is_right):
    records = Shop().transact("t1", CHECKOUT, 4).balance("fees", balance, 3, mode=mode).records
    (assert_right if is_right else assert_found_by_the_witness_alone)(records)


def test_a_debit_may_come_before_a_freeze_that_is_not_acknowledged_yet():
    assert_right(Shop().transact("t1", [FREEZE], 4, times=(30, 60)).move("t2", "buyer", "shop", 1, OK, 4).records)


@pytest.mark.parametrize("floor", [10, 20])
def test_either_of_two_concurrent_updates_may_be_the_last(floor):
    shop = Shop()
    for one in (10, 20):
        shop.transact(f"t{one}", [leg("update", "buyer", floor=one)], 4, times=(30, 45))
    assert_right(
        shop.transact("t3", [pay("buyer", "shop", 100)], 5, Reason.INSUFFICIENT_FUNDS, available=100 - floor).records
    )


def test_a_write_of_unknown_outcome_may_have_come_before_a_freeze_and_show_only_after_it():
    assert_right(during_a_checkout(is_answered=False).transact("t2", [FREEZE], 5).balance("fees", 3, 5).records)


def test_a_retry_without_the_code_may_follow_the_naming_of_the_default_currency():
    shop = Shop().transact("t1", [pay("buyer", "shop", 1, currency="EUR")], 4, Reason.CURRENCY_MISMATCH)
    shop.transact("t2", [leg("currency", currency="EUR", exponent=2, is_default=True)], 5, times=(40, 90))
    assert_right(shop.transact("t1", [pay("buyer", "shop", 1)], 4, Reason.CURRENCY_MISMATCH).records)


def test_a_read_without_an_index_may_come_before_the_refusal_whose_id_it_does_not_find():
    shop = Shop().transact("t1", [pay("buyer", "tax", 1)], 4, Reason.INVALID_ACCOUNT)
    assert_right(shop.outcome("t1", None, None, times=(28, 50)).records)


def test_a_forced_debit_may_pass_the_floor_after_another_debit_of_the_same_entry():
    assert_right(Shop().transact("t1", [*CHECKOUT, pay("buyer", "fees", 50, force=True)], 4).records)


def test_opening_an_account_again_changes_no_setting():
    shop = Shop().transact("t1", [leg("open", "buyer", exist_ok=True, state="frozen")], 4)
    assert_right(shop.transact("t2", CHECKOUT, 5).records)


def test_real_time_connects_plain_components_with_the_others():
    table = usual().add(Transact("x", (leg("open", "other"),)), Transacted(Reason.OK, 12), None, None)
    assert_right(table.records)
    assert_found_by_the_witness_alone(
        [*table.records[:-1], attrs.evolve(table.records[-1], result=Transacted(Reason.OK, 5))]
    )


@pytest.mark.seeds
def test_the_witness_finds_broken_bounds_where_there_are_too_many_orders():
    shop = Shop()
    for number in range(30):
        shop.transact(f"lost{number}", [pay("shop", "fees", 2**number, force=True)], 0, times=(30, None))
    shop.balance("fees", 2**30 - 1, 40)
    assert (check(shop.records), examine(shop.records).unjudged) == ([], 1)
    assert search(shop.records, work_max=2_000).verdict is Verdict.UNDECIDED
    assert found(shop.transact("t1", [FREEZE], 41).transact("t2", CHECKOUT, 42).records) == ["M7"]


def spoilt(records, random):
    """With one answer changed, or with the answers of another order, or with another time."""
    place = random.choice([place for place, one in enumerate(records) if one.result is not None][2:] or [0])
    record, result = records[place], records[place].result
    if random.random() < 0.4:
        moment = random.randrange(150, 500)
        record = attrs.evolve(record, call_ns=moment, return_ns=moment + 5)
    elif isinstance(result, BalanceFound):
        record = attrs.evolve(record, result=BalanceFound(result.balance + random.choice([-2, -1, 1, 2])))
    elif isinstance(result, Transacted) and not any(one.up_to for one in record.operation.legs):
        refusal = Transacted(Reason.INSUFFICIENT_FUNDS, result.decided, 1, random.randrange(4))
        record = attrs.evolve(
            record, result=refusal if result.reason is Reason.OK else Transacted(Reason.OK, result.decided)
        )
    elif isinstance(result, Moved | Transacted):
        record = Record(0, record.operation, record.call_ns + 300)
    return [*records[:place], record, *records[place + 1 :]]


def compare_with_every_order(seeds):
    verdicts = Counter()
    for seed in seeds:
        right = narrow_history(seed, Traffic(spread=[0.6, 2][seed % 2], lost=0.15, retried=0.3), 3)[:10]
        for records in (right, spoilt(right, Random(seed))):
            expected = has_an_order(records)
            assert search(records).verdict is (Verdict.LINEARIZABLE if expected else Verdict.VIOLATED), seed
            assert (
                all(AllOrders(component, 10**6).has_right_order() for component in components_of(records)[0])
                == expected
            ), seed
            report = examine(records)
            has_lost_batch = any(one.result is None and isinstance(one.operation, Move) for one in records)
            assert expected or report.findings or report.unjudged or has_lost_batch, seed  # its rows count one by one
            verdicts[expected] += 1
    return verdicts


@pytest.mark.slow
def test_the_search_says_what_trying_every_order_with_the_reference_bank_says():
    assert min(compare_with_every_order(range(10)).values()) > 2


@pytest.mark.nightly
@pytest.mark.seeds
@pytest.mark.parametrize(("first", "end"), [(10, 100), (100, 200), (200, 300)])
def test_it_does_so_for_many_more_histories(first, end):
    assert min(compare_with_every_order(range(first, end)).values()) > 25


TRAFFIC = {
    "few at a time": Traffic(),
    "lost answers": Traffic(lost=0.1, retried=0.7),
    "busy": Traffic(entry_writes=8, spread=3, lost=0.05, retried=1),
}


@pytest.mark.slow
@pytest.mark.parametrize("traffic", ["few at a time", "lost answers", pytest.param("busy", marks=pytest.mark.seeds)])
@pytest.mark.parametrize("make", [narrow_history, wide_history])
def test_right_history_is_right_to_both(make, traffic):
    for seed in range(2):
        records = make(seed, TRAFFIC[traffic], 25)
        assert list(read_history(map(line_of, records), "h")) == records
        assert check(records) == [], seed
        assert search(records, work_max=2_000).verdict is not Verdict.VIOLATED, seed
        assert examine(records).unjudged < len(records) / 5, seed


@pytest.mark.seeds
def test_the_search_decides_a_long_history_with_many_concurrent_transactions_by_the_order_of_its_indexes():
    random, ids = Random(1), map("t{}".format, count())
    bank, names = bank_at(), "abcdefgh"
    opened = [Record(0, Open(name, 99), 0, 1, answer(bank, Open(name, 99))) for name in names]

    def write():
        buyer, shop, fees = random.sample(names, 3)
        if random.random() < 0.1:
            settings = {"floor": random.randint(-50, 20), "state": random.choice(["open"] * 3 + ["frozen"])}
            return Transact(next(ids), (leg("update", buyer, **settings),))
        return Transact(next(ids), (pay(buyer, shop, random.randint(1, 40)), pay(buyer, fees, 3)))

    def read():
        return Balance(random.choice(names), LINEARIZABLE)

    records = opened + history(random, bank, (write, read), Traffic(12, spread=3, lost=0.05, retried=1), 60)
    assert check(records) == []
    assert search(records, work_max=20_000).verdict is Verdict.LINEARIZABLE

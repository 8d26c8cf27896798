"""Chains of legs, and accounts whose money ends (K52 to K55)."""

import attrs
import pytest

from bankd.core.ledger.commands import SubmitTransactions, effective_amount
from bankd.core.ledger.leg_validation import transactions_well_formed, validate_transactions
from bankd.core.ledger.queries import GetAccount, GetBalance, GetTransaction, ListAccounts
from bankd.core.ledger.state import holds
from bankd.core.ledger.state.blocks import StateInvalid
from bankd.types import DRY_RUN_CALLS_MAX, NO_END, NO_FLOOR, SPEND_UNTIL_MIN, TIME_NS_MAX, LegKind, Reason
from bankd.wire.client_codec import decode_submit_transfers
from bankd.wire.snapshots.rows import decode_blocks, encode_block
from bankd.wire.transactions import decode_transactions_done
from tests.core.ledger.bank import batch, create, restored
from tests.core.ledger.dry_runs import dry_run
from tests.core.ledger.legs import (
    capture,
    chain,
    check,
    close_period,
    hold,
    open_,
    pay,
    release,
    submit,
    transaction,
    update,
)
from tests.core.ledger.timed_bank import DAY, TimedBank
from tests.core.ledger.wallet import ACCOUNTS, END, wallet


def rows(bank, tx_id):
    return bank.ledger.read(GetTransaction(tx_id)).rows[1:]


def state(bank):
    return [bank.account(name) for name in ACCOUNTS]


def through_a_snapshot(bank):
    blocks = decode_blocks(b"".join(map(encode_block, bank.ledger.freeze().blocks())))
    return TimedBank(restored(blocks), bank.time_ns)


# Chains


@pytest.mark.parametrize("make", [pay, hold])
@pytest.mark.parametrize(
    ("sources", "amount", "parts"),
    [
        ("promo paid", 30, (10, 20)),
        ("paid promo", 30, (30, 0)),
        ("promo paid", 10, (10, 0)),
        ("promo paid", 110, (10, 100)),
        ("empty promo promo paid", 11, (0, 10, 0, 1)),
        ("promo credit", 30, (10, 20)),
        ("limited paid", 30, (5, 25)),
        ("ended gone both paid", 30, (0, 0, 0, 30)),
        ("paid frozen ended gone frozen", 30, (30, 0, 0, 0, 0)),
    ],
)
def test_each_source_gives_what_those_before_it_left_open(make, sources, amount, parts):
    bank, legs = wallet(), chain(sources.split(), "shop", amount, make)
    assert submit(bank, "t", *legs).amounts == parts
    assert bank.figures("shop") == ((amount, 0, 0) if make is pay else (0, 0, amount))
    assert bank.ledger.open_hold_count == (0 if make is pay else sum(map(bool, parts)))
    for row, leg, part in zip(rows(bank, "t"), legs, parts, strict=True):
        assert row.kind is (LegKind.EMPTY if make is pay and not part else leg.kind)
        assert (effective_amount(row.amount, row.optional), row.optional["asked"]) == (part, amount)
    assert rows(through_a_snapshot(bank), "t") == rows(bank, "t")


@pytest.mark.parametrize("make", [pay, hold])
@pytest.mark.parametrize(
    ("sources", "target", "amount", "reason", "leg", "available"),
    [
        ("promo paid", "shop", 111, "INSUFFICIENT_FUNDS", 2, 110),
        ("promo credit empty", "shop", 31, "INSUFFICIENT_FUNDS", 3, 30),
        ("promo ended", "shop", 11, "INSUFFICIENT_FUNDS", 2, 10),
        ("promo gone", "shop", 11, "INSUFFICIENT_FUNDS", 2, 10),
        ("ended gone", "shop", 1, "INSUFFICIENT_FUNDS", 2, 0),
        ("frozen paid", "shop", 1, "ACCOUNT_FROZEN", 1, None),
        ("promo frozen paid", "shop", 11, "ACCOUNT_FROZEN", 2, None),
        ("promo limited", "shop", 16, "VELOCITY_EXCEEDED", 2, None),
        ("paid nobody", "shop", 1, "INVALID_ACCOUNT", 2, None),
        ("paid yen", "shop", 1, "CURRENCY_MISMATCH", 2, None),
        ("ended paid", "gone", 1, "ACCOUNT_CLOSED", 1, None),
        ("promo paid", "capped", 16, "CEILING_EXCEEDED", 2, 5),
    ],
)
def test_refused_chain_changes_nothing_and_says_why(make, sources, target, amount, reason, leg, available):
    bank, legs = wallet(), chain(sources.split(), target, amount, make)
    before, done = state(bank), submit(bank, "t", *legs)
    assert (done.reason.name, done.leg, done.available) == (reason, leg, available)
    assert state(bank) == before
    bank = through_a_snapshot(bank)
    assert bank.run(pay("credit", "promo", 20)) == "OK"
    assert submit(bank, "t", *legs) == attrs.evolve(done, repeated=True)


def test_two_chains_of_one_transaction_count_apart():
    legs = [*chain(["promo", "paid"], "shop", 30), *chain(["credit", "paid"], "shop", 30), pay("shop", "empty", 60)]
    assert submit(wallet(), "t", *legs).amounts == (10, 20, 20, 10, 60)


def test_last_leg_with_up_to_takes_what_there_is_and_sweep_spares_an_overdraft():
    legs = [pay("credit", "shop", 30, up_to=True, sweep=True), pay("promo", "shop", 30, up_to=True, continues=True)]
    assert submit(wallet(), "t", *legs).amounts == (0, 10)


def test_hold_of_0_needs_no_room_among_the_open_holds(monkeypatch):
    monkeypatch.setattr(holds, "HOLDS_MAX", 1)
    assert wallet().run(*chain(["promo", "paid"], "shop", 10, hold)) == "OK"
    assert wallet().run(*chain(["promo", "paid"], "shop", 11, hold)) == "TOO_MANY_HOLDS"


def test_empty_leg_cannot_be_dated_into_a_closed_period():
    bank, (first, last) = wallet(), chain(["paid", "promo"], "shop", 1)
    bank.run(close_period("2026-10-31"))
    assert bank.run(first, attrs.evolve(last, values={**last.values, "value_date": "2026-10-31"})) == "PERIOD_CLOSED"


@pytest.mark.parametrize("make", [pay, hold])
@pytest.mark.parametrize(
    "meanwhile",
    [
        pay("credit", "promo", 20),
        update("promo", spend_until=SPEND_UNTIL_MIN),
        pay("paid", "shop", 80),
    ],
    ids=["a new grant", "an expiry", "all is used up"],
)
def test_retry_moves_nothing_more(make, meanwhile):
    bank, legs = wallet(), chain(["promo", "paid", "empty"], "shop", 30, make)
    first = submit(bank, "t", *legs)
    assert bank.run(meanwhile) == "OK"
    before = state(bank)
    assert (submit(bank, "t", *legs), state(bank)) == (attrs.evolve(first, repeated=True), before)


@pytest.mark.parametrize(
    ("legs", "differs"),
    [
        ([pay("promo", "shop", 30, up_to=True), pay("paid", "shop", 30)], ("continues",)),
        ([pay("promo", "shop", 30, up_to=True), pay("paid", "shop", 20)], ("amount", "continues")),
        (chain(["promo", "credit"], "shop", 30), ("from",)),
    ],
)
def test_retry_with_other_legs_is_a_conflict(legs, differs):
    bank = wallet()
    submit(bank, "t", *chain(["promo", "paid"], "shop", 30))
    done = submit(bank, "t", *legs)
    assert (done.reason, done.leg, done.differs) == (None, 2, differs)


FIRST = pay("a", "shop", 5, up_to=True)


@pytest.mark.parametrize(
    ("legs", "words"),
    [
        ([pay("b", "shop", 5, continues=True)], "must follow a leg with up_to"),
        ([pay("a", "shop", 5), pay("b", "shop", 5, continues=True)], "must follow a leg with up_to"),
        ([FIRST, check("a", balance_min=0), pay("b", "shop", 5, continues=True)], "must follow a leg with up_to"),
        ([FIRST, hold("b", "shop", 5, continues=True)], "same kind"),
        ([FIRST, pay("b", "shop", 4, continues=True)], "same amount"),
        ([FIRST, pay("b", "fees", 5, continues=True)], "same target"),
        ([FIRST, pay("b", "shop", 5, continues=True, currency="JPY")], "same currency"),
        ([FIRST, pay("b", "shop", 5, continues=True, force=True)], "continues cannot be combined"),
        ([FIRST, pay("b", "shop", 5, continues=True, reverses="t")], "continues cannot be combined"),
        ([FIRST, capture("h", "b", "shop", 5, continues=True)], "has no field continues"),
        ([pay("a", "shop", 5, spend_until=END)], "has no field spend_until"),
        *[([open_("a", spend_until=time)], "nanoseconds") for time in (-1, 0, END // 10**9, END // 1000, NO_END + 1)],
    ],
)
def test_invalid_legs_are_named_and_never_applied(legs, words):
    command = SubmitTransactions([transaction("first", FIRST), transaction("t", *legs)])
    refusal = validate_transactions(command)
    assert (words in refusal.message, refusal.metadata["leg"]) == (True, str(len(legs)))
    assert not transactions_well_formed(command)


# spend_until


@pytest.mark.parametrize("prepare", [lambda bank: bank, through_a_snapshot], ids=["running", "restored"])
@pytest.mark.parametrize(
    ("legs", "after"),
    [
        ([pay("promo", "shop", 1)], "ACCOUNT_EXPIRED"),
        ([pay("promo", "shop", 1), pay("paid", "shop", 1)], "ACCOUNT_EXPIRED"),
        ([pay("promo", "shop", 99, up_to=True)], "ACCOUNT_EXPIRED"),
        ([pay("promo", "shop", 99, up_to=True, sweep=True)], "ACCOUNT_EXPIRED"),
        ([hold("promo", "shop", 1)], "ACCOUNT_EXPIRED"),
        ([hold("promo", "shop", 99, up_to=True)], "ACCOUNT_EXPIRED"),
        ([release("stay", "promo", "shop"), pay("promo", "shop", 1)], "ACCOUNT_EXPIRED"),
        ([update("promo", floor=NO_FLOOR), pay("promo", "shop", 1)], "ACCOUNT_EXPIRED"),
        ([open_("new", floor=-1, spend_until=END), pay("new", "shop", 1)], "ACCOUNT_EXPIRED"),
        (chain(["promo", "empty"], "shop", 1), "INSUFFICIENT_FUNDS"),
        ([check("promo", available_min=1)], "CHECK_FAILED"),
        ([check("promo", balance_min=10)], "OK"),
        ([pay("paid", "promo", 1)], "OK"),
        ([hold("paid", "promo", 1)], "OK"),
        ([pay("promo", "paid", 3, reverses="grant")], "OK"),
        ([pay("promo", "shop", 9, force=True), check("promo", balance_min=0)], "OK"),
        ([hold("promo", "shop", 1, force=True)], "OK"),
        ([capture("stay", "promo", "shop")], "OK"),
        ([update("promo", spend_until=END + 1), pay("promo", "shop", 1)], "OK"),
        ([update("promo", spend_until=NO_END), pay("promo", "shop", 1)], "OK"),
    ],
)
def test_money_cannot_be_spent_from_the_moment_when_it_ends(prepare, legs, after):
    for time_ns, reason in ((END - 1, "OK"), (END, after)):
        bank = wallet()
        submit(bank, "grant", pay("paid", "promo", 3))
        submit(bank, "stay", hold("promo", "shop", 4))
        bank = prepare(bank)
        bank.time_ns = time_ns
        assert bank.run(*legs) == reason


@pytest.mark.parametrize("prepare", [lambda bank: bank, through_a_snapshot], ids=["running", "restored"])
@pytest.mark.parametrize("large_batch_rows", [1, 128], ids=["by sums", "by the loop"])
@pytest.mark.parametrize("source", ["promo", "opened"])
def test_batches_of_transfers_spend_no_ended_money(prepare, large_batch_rows, source):
    bank = wallet()
    bank.run(open_("opened", floor=-10, spend_until=END))
    bank = prepare(bank)
    bank.ledger.set_large_batch_rows(large_batch_rows)
    for bank.time_ns, reason in ((END - 1, Reason.OK), (END, Reason.ACCOUNT_EXPIRED)):
        done = bank.submit((f"a{bank.time_ns}", source, "shop", 1), (f"b{bank.time_ns}", "paid", source, 2))
        assert (list(done.outcomes), bank.status(f"a{bank.time_ns}").reason) == (
            [reason.status, Reason.OK.status],
            reason,
        )
    assert bank.balance("shop") == 1


@pytest.mark.parametrize(
    ("leg", "unforced", "reason"),
    [
        (pay("both", "shop", 1), (), "ACCOUNT_FROZEN"),
        (pay("ended", "shop", 51), (), "ACCOUNT_EXPIRED"),
        (pay("ended", "shop", 1, force=True), ("ended",), "ACCOUNT_EXPIRED"),
        (pay("ended", "shop", 1, force=True), ("shop",), "OK"),
    ],
)
def test_end_counts_after_a_freeze_and_before_the_floor_and_against_the_force_of_others(leg, unforced, reason):
    assert wallet().run(leg, unforced=unforced) == reason


def test_no_end_never_comes_and_an_update_keeps_or_restores_an_end():
    bank = wallet()
    assert bank.run(update("promo", ceiling=99)) == "OK"
    assert bank.run(update("promo", spend_until=NO_END), check("empty", balance_min=1)) == "CHECK_FAILED"
    bank.time_ns = TIME_NS_MAX
    assert [bank.run(pay(source, "shop", 1)) for source in ("promo", "paid")] == ["ACCOUNT_EXPIRED", "OK"]


@pytest.mark.parametrize("floor", [0, NO_FLOOR])
def test_every_read_shows_the_end_by_the_clock_although_no_entry_follows(floor):
    bank = wallet()
    bank.run(update("promo", floor=floor))
    ledger = bank.ledger

    def shown(clock_ns):
        lists = [ListAccounts(prefix="promo"), ListAccounts(prefix="promo", at_index=ledger.applied_index)]
        found = [
            ledger.read(GetBalance("promo"), clock_ns),
            *ledger.balances(["promo"], clock_ns),
            ledger.read(GetAccount("promo"), clock_ns).record,
            *[ledger.read(query, clock_ns).records[0] for query in lists],
        ]
        return {(one.balance, one.available, one.spend_until, one.expired) for one in found}

    assert shown(END - 1) == {(10, None if floor else 10, END, False)}
    assert shown(END) == {(10, 0, END, True)}
    bank.wait(DAY)
    assert shown(0) == {(10, 0, END, True)}


@pytest.mark.parametrize(("clock_ns", "parts"), [(END - 1, [10, 20]), (END, [0, 30])])
def test_dry_run_decides_at_the_time_of_the_clock(clock_ns, parts):
    command = SubmitTransactions([transaction("t", *chain(["promo", "paid"], "shop", 30))])
    [done] = dry_run(wallet().ledger, [command], clock_ns=clock_ns).results
    assert list(decode_transactions_done(done, 1).outcomes[0].amounts) == parts


def test_long_dry_run_carries_an_end_to_its_next_request():
    ending = SubmitTransactions([transaction("end", update("paid", spend_until=SPEND_UNTIL_MIN))])
    others = [create("shop")] * DRY_RUN_CALLS_MAX
    *_, done = dry_run(wallet().ledger, [ending, *others, batch(("t", "paid", "shop", 1))]).results
    assert decode_submit_transfers(done, 1).details[0].reason is Reason.ACCOUNT_EXPIRED


def test_digest_covers_an_end_that_a_row_does_not_name():
    """As if a node had lost the setting: its digest differs as soon as the account is updated."""
    head, accounts, *others = wallet().ledger.freeze().blocks()
    digests = set()
    for end in (END, END + 1, NO_END):
        settings = attrs.evolve(accounts.settings, spend_untils=[end, *accounts.settings.spend_untils[1:]])
        bank = TimedBank(restored([head, attrs.evolve(accounts, settings=settings), *others]))
        bank.run(update("promo", ceiling=99))
        digests.add(bank.ledger.digest)
    assert len(digests) == 3


@pytest.mark.parametrize("damage", [lambda ends: ends[1:], lambda ends: [0, *ends[1:]]])
def test_snapshot_with_damaged_ends_is_refused(damage):
    head, accounts, *others = wallet().ledger.freeze().blocks()
    settings = attrs.evolve(accounts.settings, spend_untils=damage(accounts.settings.spend_untils))
    with pytest.raises(StateInvalid):
        restored([head, attrs.evolve(accounts, settings=settings), *others])

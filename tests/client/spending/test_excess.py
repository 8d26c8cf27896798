"""`settle` with `beyond_hold`, against the real ledger and a model that is plain arithmetic."""

import random
from contextlib import contextmanager
from datetime import timedelta

import attrs
import pytest

from bankd import AtMost, Limit, errors, legs
from bankd.client.spending import operations
from bankd.client.toolkit.lookups import ClientLookups
from bankd.testing import open_memory_bank
from bankd.types import HoldState

HOUR = timedelta(hours=1)
SOURCES = ["plan", "bonus", "paid"]


@contextmanager
def reserved():
    """Yield a bank in which "job" holds 80 of the plan's 100."""
    with open_memory_bank() as bank:
        for account, balance in {"plan": 100, "bonus": 0, "paid": 1000, "shop": 0}.items():
            bank.create_account(account, initial_balance=balance)
        bank.reserve(SOURCES, "shop", 80, tx_id="job", expires_in=HOUR, reference="order-1")
        yield bank


def balances(bank, accounts=SOURCES):
    return [bank.get_balance(account).balance for account in accounts]


def expected_shares(funds, caps, held, amount, force):
    """Return what each source pays, or None. `funds` includes what is held."""
    shares = []
    for part in held:
        shares.append(min(part, amount - sum(shares)))
    for at, (money, cap) in enumerate(zip(funds, caps, strict=True)):
        most = cap if force and at == len(funds) - 1 else min(money, cap)
        shares[at] += max(0, min(most - shares[at], amount - sum(shares)))
    return shares if sum(shares) == amount else None


def run_history(bank, rng, name):
    accounts = [f"{name}:{at}" for at in range(rng.randint(1, 3))]
    funds = [rng.choice([0, 3, 8]) for _ in accounts[1:]] + [6]
    caps = [rng.choice([999, 999, 2, 7]) for _ in accounts]
    for account, money in zip(accounts, funds, strict=True):
        bank.create_account(account, initial_balance=money)
    estimate = rng.randint(1, sum(map(min, funds, caps, strict=False)))
    held = expected_shares(funds, caps, [0] * len(funds), estimate, False)
    sources = [account if cap == 999 else AtMost(account, cap) for account, cap in zip(accounts, caps, strict=True)]
    job = bank.reserve(sources, "shop", estimate, tx_id=name, expires_in=HOUR)
    fate = rng.choice(["open", "open", "expired", "expired", "released", "settled"])
    if fate in ("released", "settled"):
        bank.settle(job, 0 if fate == "released" else estimate)
        funds = funds if fate == "released" else [money - part for money, part in zip(funds, held, strict=True)]
    if fate == "expired" or (fate != "open" and rng.random() < 0.5):
        bank.clock.advance(2 * HOUR)
        held = [0] * len(held)
    bank.transfer("world", accounts[at := rng.randrange(len(accounts))], 2)
    funds[at] += 2
    amount, force = rng.choice([0, *range(25)]), rng.random() < 0.5
    shares = expected_shares(funds, caps, held, amount, force) if fate in ("open", "expired") else None
    refusal = errors.InsufficientFunds if fate in ("open", "expired") else errors.HoldNotOpen
    funds = [money - share for money, share in zip(funds, shares or [0] * len(funds), strict=True)]
    options = {"tx_id": f"{name}-done", "force": force, "beyond_hold": True}
    for is_retry in (False, True, True):
        if shares is None:
            with pytest.raises(refusal):
                bank.settle(rng.choice([job, name]), amount, **options)
        else:
            assert bank.settle(rng.choice([job, name]), amount, **options).repeated == is_retry
        assert balances(bank, accounts) == funds
        bank.transfer("world", accounts[0], 5)  # A retry now works out other legs.
        funds[0] += 5
        bank.clock.advance(rng.choice([0, 2]) * HOUR)
    if shares is not None:
        with pytest.raises(errors.IdConflict):
            bank.settle(job, amount + 1, **options)


@pytest.mark.parametrize("seed", [0, *[pytest.param(seed, marks=pytest.mark.seeds) for seed in range(1, 5)]])
def test_random_charges_and_their_retries_agree_with_the_model(seed):
    with open_memory_bank() as bank:
        bank.create_account("world", initial_balance=10**6)
        bank.create_account("shop")
        for number in range(40):
            run_history(bank, random.Random(seed * 1000 + number), f"job{number}")


def meanwhile(monkeypatch, action):
    """Run an async action between the reads of the next `settle` and its write."""
    plan = operations.charging_legs

    async def plan_and_act(lookups, charge):
        steps = await plan(lookups, charge)
        monkeypatch.undo()
        await action(lookups._client)
        return steps

    monkeypatch.setattr(operations, "charging_legs", plan_and_act)


@pytest.mark.parametrize("force", [False, True])
@pytest.mark.parametrize("rival", [0, 50])
def test_a_reservation_that_ends_during_the_call_is_not_charged_again(monkeypatch, rival, force):
    with reserved() as bank:
        meanwhile(monkeypatch, lambda client: operations.SpendingOperations.settle(client, "job", rival))
        with pytest.raises(errors.HoldNotOpen):
            bank.settle("job", 150, beyond_hold=True, tx_id="excess", force=force)
        assert balances(bank) == [100 - rival, 0, 1000]


def test_a_payment_during_a_forced_call_puts_no_earlier_source_into_debt(monkeypatch):
    with reserved() as bank:
        meanwhile(monkeypatch, lambda client: operations.SpendingOperations.spend(client, ["plan"], "shop", 15))
        with pytest.raises(errors.CheckFailed):
            bank.settle("job", 2000, beyond_hold=True, tx_id="excess", force=True)
        bank.settle("job", 2000, beyond_hold=True, tx_id="excess-2", force=True)
        assert balances(bank) == [0, 0, -915]


def test_a_hold_that_is_due_is_read_again_until_its_expiry_is_recorded(monkeypatch):
    read_hold = ClientLookups.hold

    async def answer_due_once(*arguments):
        monkeypatch.undo()
        return attrs.evolve(await read_hold(*arguments), state=HoldState.DUE, held=80, expired=0)

    with reserved() as bank:
        bank.clock.advance(2 * HOUR)
        monkeypatch.setattr(ClientLookups, "hold", answer_due_once)
        bank.settle("job", 150, beyond_hold=True, tx_id="excess")
        assert balances(bank) == [0, 0, 950]


def test_force_skips_a_freeze_and_a_refund_returns_every_share():
    with reserved() as bank:
        bank.update_account("plan", state="frozen")
        bank.settle("job", 2000, tx_id="done", beyond_hold=True, force=True)
        assert balances(bank) == [0, 0, -900]
        bank.update_account("plan", state="open")
        bank.reverse_transaction("done", amount=1910, payer=SOURCES)
        assert balances(bank) == [10, 0, 1000]


@pytest.mark.parametrize(("given", "expected"), [("", "order-1"), ("bill-2", "bill-2")])
def test_a_charge_after_the_expiry_keeps_the_reference_of_its_order(given, expected):
    with reserved() as bank:
        bank.clock.advance(2 * HOUR)
        bank.settle("job", 150, tx_id="done", beyond_hold=True, reference=given)
        assert {leg.reference for leg in bank.get_transaction("done").legs} == {expected}


@pytest.mark.parametrize("force", [False, True])
def test_a_charge_after_the_expiry_is_found_and_undone_by_the_labels_of_its_order(force):
    with reserved() as bank:
        bank.reserve(SOURCES, "shop", 5, tx_id="call", expires_in=HOUR, memo="Tea", labels={"job": "7", "try": "1"})
        bank.clock.advance(2 * HOUR)
        for is_retry in False, True:
            done = bank.settle("call", 150, beyond_hold=True, force=force, tx_id="late", labels={"try": "2"})
            assert (done.repeated, done.memo, done.labels) == (is_retry, "Tea", {"job": "7", "try": "2"})
        bank.undo(bank.plan_undo(labels={"job": "7"}))
        assert balances(bank) == [100, 0, 1000]


def test_a_charge_after_the_expiry_is_undone_by_the_reference_on_the_legs_of_its_reservation():
    with reserved() as bank:
        bank.submit(legs.reserve(SOURCES, "shop", 30, expires_in=HOUR, reference="order-2"), tx_id="other")
        bank.clock.advance(2 * HOUR)
        bank.settle("other", 150, beyond_hold=True, tx_id="excess")
        assert balances(bank) == [0, 0, 950]
        bank.undo(bank.plan_undo(reference="order-2"))
        assert balances(bank) == [100, 0, 1000]


def used(bank, account):
    [use] = bank.get_account(account).velocity
    return use.amount, use.count


@pytest.mark.parametrize(("sources", "force"), [(["paid"], False), (["paid"], True), (["bonus", "paid"], True)])
@pytest.mark.parametrize("has_expired", [False, True])
def test_a_charge_counts_whole_and_as_one_payment(sources, force, has_expired):
    with reserved() as bank:
        bank.update_account("paid", velocity=[Limit("out", "month", amount=500, count=1)])
        bank.reserve(sources, "shop", 10, tx_id="call", expires_in=HOUR)
        bank.clock.advance(2 * HOUR * has_expired)
        bank.settle("call", 100, beyond_hold=True, tx_id="excess", force=force)
        assert (used(bank, "paid"), balances(bank, ["paid"])) == ((100, 1), [900])


def test_an_earlier_source_gives_its_share_of_its_last_allowed_payment():
    with reserved() as bank:
        bank.update_account("plan", velocity=[Limit("out", "month", amount=15, count=1)])
        bank.reserve(SOURCES, "shop", 10, tx_id="call")
        done = bank.settle("call", 100, beyond_hold=True, tx_id="excess", force=True)
        assert [(leg.kind, leg.source, leg.amount) for leg in done.legs] == [
            ("extend", "plan", 0), ("check", "plan", 0), ("capture", "plan", 15), ("capture", "paid", 85),
        ]  # fmt: skip
        assert used(bank, "plan") == (15, 1)


@pytest.mark.parametrize(("parts", "payments"), [(0, 1), (100, 2)])
def test_a_hold_that_takes_no_more_extensions_is_charged_once(parts, payments):
    with reserved() as bank:
        bank.update_account("paid", velocity=[Limit("out", "month", count=2)])
        hold = bank.get_hold(bank.reserve(["paid"], "shop", 10, tx_id="call").tx_id)
        bank.submit([legs.extend(hold, 1)] * 100 + [legs.release(hold, 1)] * parts)
        for is_retry in False, True:
            assert bank.settle("call", 300, beyond_hold=True, tx_id="done").repeated == is_retry
        with pytest.raises(errors.HoldNotOpen):
            bank.settle("call", 300, beyond_hold=True, tx_id="excess")
        assert (used(bank, "paid"), balances(bank, ["paid"])) == ((300, payments), [700])


def test_a_partial_capture_during_a_forced_call_puts_no_earlier_source_into_debt(monkeypatch):
    part = legs.capture("job#1", 30, final=False, source="plan", target="shop")
    with reserved() as bank:
        meanwhile(monkeypatch, lambda client: operations.TransactionOperations.submit(client, [part]))
        with pytest.raises(errors.CheckFailed):
            bank.settle("job", 2000, beyond_hold=True, tx_id="excess", force=True)
        assert balances(bank) == [70, 0, 1000]


@pytest.mark.parametrize(("sources", "force"), [(["paid"], False), (SOURCES, False), (SOURCES, True)])
@pytest.mark.parametrize("has_expired", [False, True])
@pytest.mark.parametrize("order", [{"reference": "order-2"}, {"labels": {"job": "7"}}])
def test_an_undo_pays_back_or_names_a_charge_that_has_other_texts(sources, force, has_expired, order):
    own_texts = {"memo": "Bill", "reference": "INV-9", "labels": {"job": "8"}}
    with reserved() as bank:
        bank.reserve(sources, "shop", 5, tx_id="call", expires_in=HOUR, **order)
        bank.clock.advance(2 * HOUR * has_expired)
        bank.settle("call", 150, beyond_hold=True, force=force, tx_id="done", **own_texts)
        bank.settle("job", 90, beyond_hold=True, tx_id="excess", force=force, **own_texts)  # of another order
        plan = bank.plan_undo(holds=True, **order)
        bank.undo(plan)
        is_only_named = has_expired and len(sources) > 1 and not force
        assert [payment.tx_id for payment in plan.left_out] == ["done"] * is_only_named
        if is_only_named:
            bank.reverse_transaction("done")
        assert (balances(bank, ["shop"]), bank.plan_undo(holds=True, **order).left_out) == ([90], ())


@pytest.mark.parametrize("force", [False, True])
@pytest.mark.parametrize("has_expired", [False, True])
def test_a_partial_refund_goes_by_the_sources_last_first(force, has_expired):
    with reserved() as bank:
        bank.reserve(SOURCES, "shop", 50, tx_id="call", expires_in=HOUR)  # 20 of the plan, and 30 of `paid`
        bank.settle("job", 0)
        bank.clock.advance(2 * HOUR * has_expired)
        bank.settle("call", 140, beyond_hold=True, force=force, tx_id="done")
        bank.reverse_transaction("done", amount=45, payer=SOURCES)
        assert balances(bank) == [5, 0, 1000]
        bank.reverse_transaction("done", amount=95, payer=SOURCES, pro_rata=True)
        assert balances(bank) == [100, 0, 1000]


ORDER = {"reference": "order-1"}


@pytest.mark.parametrize(
    ("force", "expired", "recorded"),
    [
        (True, False, [legs.transfer("paid", "shop", 20, force=True, **ORDER)]),
        (True, True, [legs.check("plan", available_min=100), legs.transfer("plan", "shop", 100, force=True, **ORDER)]),
        (False, True, legs.spend(SOURCES, "shop", 100, **ORDER)),
    ],
)
def test_retry_of_a_recorded_charge_in_a_form_that_settle_does_not_build_gets_the_first_response(
    force, expired, recorded
):
    with reserved() as bank:
        hold = bank.get_transaction("job").legs[0]
        if expired:
            bank.clock.advance(2 * HOUR)
        else:
            recorded = [legs.capture(hold.tx_id, 80, source="plan", target="shop", force=force), *recorded]
        first = bank.submit(recorded, tx_id="done")
        again = bank.settle("job", 100, beyond_hold=True, force=force, tx_id="done")
        assert (again.repeated, again.index, bank.get_balance("shop").balance) == (True, first.index, 100)

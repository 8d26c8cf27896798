"""`check` and `resend` after a restore of the bank, against random histories and tables.

The restored bank is a new one in memory. test_restores.py restores real backups.
"""

from contextlib import suppress
from datetime import date, timedelta
from itertools import product
from random import Random
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from bankd import NEVER, errors, legs
from bankd.sql import Findings, Pending
from bankd.sql.core import resending
from bankd.sql.core.bank import Bank
from bankd.types import INDEX_STEP
from tests.sql.apps import (
    METADATA,
    assert_differs,
    balances_of,
    move,
    once,
    pay_unrecorded,
    reason_of,
    spend_from,
)
from tests.sql.steps import overtaken

pytestmark = once


def random_entry(random, balances, number):
    """Return up to three payments that work in their order. Most need all the money of the one before."""
    payments = {}
    for name in random.sample("abc", random.randint(1, 3)):
        source = max(balances, key=balances.get)
        target = random.choice(sorted(balances.keys() - {source}))
        amount = random.choice([balances[source], balances[source], 10])
        is_sweep = amount == balances[source] and random.random() < 0.4
        payments[f"{number}{name}"] = move(source, target, 100 if is_sweep else amount, up_to=is_sweep)
        balances[source] -= amount
        balances[target] += amount
    return payments


@pytest.mark.parametrize("seed", [0, 1, *[pytest.param(seed, marks=pytest.mark.seeds) for seed in range(2, 20)]])
def test_resend_brings_back_every_balance_and_runs_no_handler(app, ledger, restored, monkeypatch, seed):
    monkeypatch.setattr(resending, "BATCH_LEGS", 3)
    random, balances, paid = Random(seed), balances_of(ledger), []
    for number in range(5):
        payments = random_entry(random, balances, number)
        pay_unrecorded(app, ledger, payments)
        for tx_id in random.sample(sorted(payments), len(payments)):
            paid.append(app.outbox.send(tx_id).tx_id)
        with suppress(errors.InsufficientFunds):
            app.pay(f"{number}-refused", 101)
    app.client, notes = restored, app.notes()
    assert app.outbox.check() == Findings(only_in_sql=tuple(paid))
    assert app.outbox.resend() == len(paid)
    assert (balances_of(restored), app.notes(), app.outbox.check()) == (balances, notes, Findings())
    assert sorted((row.tx_id, row.ok) for row in restored.iter_transfers()) == [(tx_id, True) for tx_id in sorted(paid)]


def test_check_lists_exactly_the_lost_end_of_each_generation(app, ledger):
    generations = [[0, 1, 2, 2, 7], [INDEX_STEP + offset for offset in (0, 5)]]
    indexes = {f"t{number}": index for number, index in enumerate([*generations[0], *generations[1]])}
    empty = dict.fromkeys(["request", "handler", "data", "keys", "digest", "outcome"], "")
    rest = {"format": 1, "state": "done", "added_ns": 0, "ended_ns": 0, "bank_ns": 1}
    with app.observer.begin() as connection:
        rows = [{"tx_id": tx_id, "bank_index": index, **empty, **rest} for tx_id, index in indexes.items()]
        connection.execute(METADATA.tables["bankd_outbox"].insert(), rows)

    async def get_transaction(bank, tx_id):
        return None if tx_id in lost else SimpleNamespace(ok=True, index=indexes[tx_id], time_ns=1)

    for ends in product([0, 1, 2, 7, 8], [INDEX_STEP, INDEX_STEP + 5, INDEX_STEP + 6]):
        lost = tuple(tx_id for tx_id, index in indexes.items() if index >= ends[index // INDEX_STEP])
        with patch.object(Bank, "get_transaction", get_transaction):
            assert app.outbox.check().only_in_sql == lost


def test_resend_sends_the_unrecorded_payments_that_a_lost_one_needs_and_no_other(app, ledger, restored):
    app.promise("needless", move("ann", "cy", 1))
    app.promise("call", spend_from("an", "bob", 20))
    pay_unrecorded(app, ledger, {"half1": move("ann", "bob", 10), "half2": move("ann", "bob", 10)})
    app.pay("spent", move("bob", "cy", 20))
    app.client = restored
    assert app.outbox.resend() == 1
    rows = [*restored.iter_transfers()]
    assert ([row.tx_id for row in rows], len({row.index for row in rows})) == (["half1", "half2", "spent"], 3)
    assert app.notes() == ["spent"]


def test_resend_prefers_the_pending_entry_that_takes_no_money_of_a_later_payment(app, ledger, restored):
    app.pay("to cy", move("ann", "cy", 10))
    app.promise("never sent", move("ann", "bob", 80))
    pay_unrecorded(app, ledger, {"top-up": move("cy", "bob", 10)})
    app.pay("spent", move("bob", "cy", 10))
    app.pay("later", move("ann", "cy", 90))
    app.client = restored
    assert (app.outbox.resend(), balances_of(restored)) == (3, balances_of(ledger))


def test_resend_does_not_send_an_entry_that_waits_behind_the_lost_one(app, ledger, restored):
    ledger.transfer("ann", "bob", 10)
    app.pay("spent", move("bob", "cy", 10), key="k")
    app.promise("later", key="k")
    app.client = restored
    assert_differs(app, "spent", "bob had 0")
    assert [*restored.iter_transfers()] == []
    assert app.outbox.check().only_in_sql == ("spent",)
    assert reason_of(Pending, app.outbox.send, "later") == "BANK_BEHIND"


@pytest.mark.parametrize("first", ["needed", "spent"])
def test_unrecorded_payment_is_resent_whether_it_was_added_earlier_or_later(app, ledger, restored, first):
    payments = {"needed": move("ann", "bob", 10), "spent": move("bob", "cy", 10)}
    for tx_id in sorted(payments, key=lambda tx_id: tx_id != first):
        app.promise(tx_id, payments[tx_id], key=tx_id)
    ledger.submit(payments["needed"], tx_id="needed", labels={"bankd.outbox": "shop"})
    app.outbox.send("spent")
    app.client = restored
    assert (app.outbox.resend(), balances_of(restored)) == (1, balances_of(ledger))


def test_resend_takes_neither_a_smaller_hold_nor_another_payment_under_a_pruned_id(app, ledger, restored):
    app.pay("pruned")
    app.outbox.prune(keep=timedelta(0))
    app.pay("hold", [legs.hold("ann", "bob", 100, up_to=True)])
    restored.transfer("ann", "bob", 11, tx_id="pruned")
    app.client = restored
    assert_differs(app, "pruned", "prune has erased")
    app.outbox.dismiss("pruned")
    assert_differs(app, "hold", r"amounts \[89\], and first had \[90\]")


def test_check_reads_again_if_the_bank_has_its_last_id_at_another_time(app, ledger, restored):
    for bank, tx_ids in (ledger, ["old", "last"]), (restored, ["last"]):
        for tx_id in tx_ids:
            bank.transfer("ann", "bob", 1, tx_id=tx_id, labels={"bankd.outbox": "shop"})
        app.client = bank
        assert app.outbox.check() == Findings(only_in_bank=tuple(tx_ids))


@pytest.mark.parametrize(("up_to", "message"), [(False, "ann had 5"), (True, r"amounts \[5\], and first had \[10\]")])
def test_resend_stops_if_another_client_writes_after_the_dry_run(app, ledger, restored, up_to, message):
    app.pay("first", 1)
    app.pay("second", move("ann", "bob", 10, up_to=up_to))
    app.client = restored
    with overtaken(app, Bank, "submit_many", lambda: restored.transfer("ann", "cy", 94)):
        assert_differs(app, "second", message)
    assert app.states() == {"first": "done", "second": "lost"}


def test_adopted_payment_is_resent_with_all_its_fields_unless_a_leg_is_no_transfer(app, ledger, restored):
    def fields(bank):
        names = "source", "target", "amount", "memo", "reference", "value_date", "force", "reverses", "labels"
        return [[getattr(row, name) for name in names] for row in bank.iter_transfers()]

    own = {"memo": "own", "reference": "leg", "value_date": date(2025, 1, 1)}
    payments = {
        "sale": [*move("ann", "bob", 5), *move("cy", "bob", 5, force=True, **own)],
        "refund": move("bob", "ann", 2, reverses="sale#1"),
        "hold": [legs.hold("ann", "bob", 1, expires_in=NEVER)],
        "nothing": move("cy", "bob", 1, up_to=True),
    }
    for tx_id, steps in payments.items():
        texts = {"memo": "all", "reference": "order", "value_date": date(2025, 2, 2)}
        ledger.submit(steps, tx_id=tx_id, labels={"bankd.outbox": "shop", "a": "b"}, **texts)
        app.outbox.adopt(tx_id)
        assert not app.promise(tx_id, steps)
    app.client = restored
    for tx_id in "hold", "nothing":
        assert_differs(app, tx_id, "adopted without its legs")
        app.outbox.dismiss(tx_id)
    assert (fields(restored), app.outbox.check()) == (fields(ledger), Findings())


def test_needed_pending_entry_is_sent_although_a_later_payment_will_differ(app, ledger, restored):
    pay_unrecorded(app, ledger, {"needed": move("ann", "bob", 10)})
    app.pay("spent", move("bob", "cy", 10))
    ledger.create_account("new")
    app.pay("later", move("cy", "new", 10))
    app.client = restored
    assert_differs(app, "later", "if other outboxes use this bank")
    assert balances_of(restored) == {"ann": 90, "bob": 0, "cy": 10}


def test_resend_neither_pays_nor_refuses_an_entry_of_another_name(app, ledger, restored):
    own, app.name = app.outbox, "other"
    app.outbox = app.new_outbox()
    reason_of(errors.InsufficientFunds, app.pay, "refused", 1000, then=None)
    app.promise("pending", then=None)
    app.outbox = own
    ledger.transfer("ann", "bob", 10)
    app.pay("spent", move("bob", "cy", 10))
    app.client = restored
    assert_differs(app, "spent", "bob had 0")
    app.outbox.dismiss("spent")
    assert (app.outbox.resend(), restored.get_transaction("refused")) == (0, None)


def test_no_request_has_more_legs_than_a_batch(app, ledger, restored, monkeypatch):
    monkeypatch.setattr(resending, "BATCH_LEGS", 4)
    for tx_id in "abc":
        app.pay(tx_id, move("ann", "bob", 1) * 2)
    app.client = restored
    app.outbox.resend()
    a, b, c = (restored.get_transaction(tx_id).index for tx_id in "abc")
    assert a == b < c

"""Random backlogs whose workers die between paying a group and recording it, followed by a restore.

Three accounts pass little money around, so most payments depend on earlier ones. The checks read only the histories of
the banks, the states of the entries, and the handler's notes.
"""

import re
from collections import Counter
from contextlib import suppress
from random import Random
from unittest.mock import patch

import pytest

from bankd import NO_FLOOR, errors, legs
from bankd.sql.core import groups
from bankd.sql.core.bank import Bank
from bankd.testing.session import Session
from tests.sql.apps import move, on_each_adapter
from tests.sql.repair.support import history
from tests.sql.steps import killed_at, raise_killed

PEOPLE = ("ann", "bob", "cy")
NOW_AND_FIRST = r"amounts \[(\d+)\], and first had \[(\d+)\]|had (\d+), (\d+) needed"


def new_bank(app, session):
    app.use(session)
    session.bank().submit([legs.open("cards", floor=NO_FLOOR), *map(legs.open, PEOPLE)])
    return session.bank()


def decided(bank):
    return {row.tx_id: row for row in history(bank) if "bankd.outbox" in row.labels}


def payments(bank):
    return {tx_id: (row.source, row.target, row.amount) for tx_id, row in decided(bank).items() if row.ok}


def ids_in(app, state):
    return {tx_id for tx_id, its_state in app.states().items() if its_state == state}


def random_payment(random):
    source, target = random.sample(PEOPLE, 2)
    amount = random.randint(1, 30)
    sweep = move(source, target, 1000, up_to=True)
    return random.choices([move("cards", target, amount), move(source, target, amount), sweep], [4, 5, 1])[0]


def flush_and_die(app, random):
    """Die at any step, or more often right after the bank has decided one of the first groups."""

    async def pay_and_die(bank, requests):
        results = await submit_many(bank, requests)
        if random.random() < 0.6:
            raise_killed()
        return results

    submit_many = Bank.submit_many
    with patch.object(Bank, "submit_many", pay_and_die), killed_at(random.randrange(100)):
        app.outbox.flush()


def work(app, random):
    """Add backlogs, let workers die in them, and send some entries meanwhile. Return a backup of the database."""
    backups = [app.dump()]
    for number in range(random.randint(1, 3)):
        with app.transaction() as session:
            for place in range(random.randint(5, 25)):
                key, then = random.choice([*[None] * 8, "k", "l"]), random.choice([*[None] * 15, "note"])
                app.add(session, random_payment(random), tx_id=f"{number}-{place}", key=key, then=then)
        backups.append(app.dump())
        for _ in range(random.randint(1, 2)):
            flush_and_die(app, random)
        for place in range(random.randrange(7)):
            with suppress(errors.TransferRefused):
                if random.random() < 0.5:
                    app.outbox.send(random.choice([*app.states()]))
                else:
                    app.pay(f"{number}-sent-{place}", random_payment(random))
    return random.choice(backups)


def repair(app, bank, paid):
    """Repair, and lend or take what a payer lacks or has too much, as the manual says. Return the number of loans."""
    loans = []
    while not (result := app.outbox.repair()).ok:
        [question] = result.questions
        now, first = map(int, filter(None, re.search(NOW_AND_FIRST, question.detail).groups()))
        payer = paid[question.tx_id][0]
        loans.append(("cards", payer, first - now) if first > now else (payer, "cards", now - first))
        bank.transfer(*loans[-1], force=True)
        assert len(loans) < 20, question
    for source, target, amount in loans:
        bank.transfer(target, source, amount, force=True)
    return len(loans)


def live(app, random):
    """Play one history, and return what has happened in it."""
    kind = random.choice(["bank", "bank", "database", "both"])
    with Session(is_faulty=False) as session, Session(is_faulty=False) as restored_session:
        bank = new_bank(app, session)
        backup = work(app, random)
        paid = payments(bank)
        has_unrecorded_group = len(paid.keys() & ids_in(app, "pending")) > 1
        if kind != "bank":
            app.restore(backup)
        if kind != "database":
            paid = {tx_id: paid[tx_id] for tx_id in ids_in(app, "done")}
            bank = new_bank(app, restored_session)
            bank.submit([legs.check("ann", balance_min=0)])  # So no lost payment gets its first log index again.
        loans = repair(app, bank, paid)
        assert all(row.ok for tx_id, row in decided(bank).items() if tx_id in ids_in(app, "pending"))
        assert (app.outbox.flush(), app.outbox.check().ok) == (True, True)
        assert payments(bank).items() >= paid.items()
        assert payments(bank).keys() == ids_in(app, "done")
        orders = [tx_id for tx_id, row in decided(bank).items() if row.ok and "bankd.then" in row.labels]
        assert [note for note in app.notes() if note != "INSUFFICIENT_FUNDS"] == sorted(orders)
    return {"histories": 1, "with an unrecorded group": has_unrecorded_group, "with a question": loans > 0}


def play(app, seeds):
    for name in "note", None:
        app.outbox.on_lost(name)(lambda tx: None)
    empty, count = app.dump(), Counter()
    for seed in seeds:
        print("seed", seed)
        app.restore(empty)
        random = Random(seed)
        with patch.object(groups, "GROUP_LEGS_MAX", random.choice([4, 8, 100])):
            count.update(live(app, random))
    assert count["with a question"] * 10 < count["histories"] < count["with an unrecorded group"] * 3
    return count


@pytest.mark.nightly
@pytest.mark.seeds
@on_each_adapter
def test_no_recorded_payment_is_lost_or_changed(app):
    play(app, range(30))

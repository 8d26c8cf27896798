"""A `settle` with `beyond_hold` that a released program has recorded, stored in an outbox, or cannot read."""

import pytest

from tests.project.compatibility.program import COMMIT_0_6_0, TODAY, unpack
from tests.project.compatibility.program import release_0_7_0 as release_0_7_0

APP = """
import sqlalchemy as sa
from sqlalchemy.orm import sessionmaker
from bankd import open_bank
from bankd.sql import Pending, calls
from bankd.sql.sqlalchemy import Outbox, add_tables

engine, metadata = sa.create_engine("sqlite:///app.db"), sa.MetaData()
add_tables(metadata)
metadata.create_all(engine)
sessions = sessionmaker(engine)
with open_bank("bank") as bank:
    outbox = Outbox(bank, sessions, name="shop")
"""
RESERVE = """
    bank.create_account("ann", initial_balance=1000)
    bank.create_account("shop")
    bank.reserve(["ann"], "shop", 80, tx_id="job")
"""
ADD = """
    with sessions.begin() as session:
        outbox.add(session, calls.settle("job", 150, beyond_hold=True), tx_id="done")
"""
SEND = """
    try:
        outbox.send("done")
    except Pending as error:
        print(error.__cause__.reason)
    print(bank.get_balance("shop").balance)
"""


@pytest.mark.nightly
@pytest.mark.tools
def test_old_process_answers_entry_too_new_and_a_new_one_then_charges(tmp_path):
    old = unpack(tmp_path / "release", COMMIT_0_6_0)
    steps = [(old, RESERVE, ""), (TODAY, ADD, ""), (old, SEND, "ENTRY_TOO_NEW\n0\n"), (TODAY, SEND, "150\n")]
    for program, step, expected in steps:
        done = program.run("-c", APP + step, cwd=tmp_path)
        assert (done.returncode, done.stdout) == (0, expected), done.stderr


# Each case is charged directly, and through an outbox whose stored legs have or have not reached the bank.
CASES = """
    from datetime import timedelta
    from itertools import product
    from bankd import AtMost, errors
    from bankd.sql.core import requests

    cases = [*enumerate(product(["direct", "stored", "sent"], [1, 2], [False, True], [False, True], [150, 5000]))]

    def outcome(call, *arguments, **options):
        try:
            return call(*arguments, **options).ok
        except errors.TransferRefused as error:
            return error.reason

    def settle(number, force, amount):
        return outcome(bank.settle, f"job{number}", amount, beyond_hold=True, force=force, tx_id=f"done{number}")
"""
CHARGE = """
    async def lose(*arguments):
        if way == "sent":
            await submit(*arguments)
        raise errors.Unavailable(errors.Refusal(errors.Code.UNAVAILABLE, "NO_LEADER", "there is no leader"))

    submit, requests.submit = requests.submit, lose
    bank.create_account("shop")
    for number, (way, count, force, expires, amount) in cases:
        plan, paid = f"{number}:plan", f"{number}:paid"
        bank.create_account(plan, initial_balance=100)
        bank.create_account(paid, initial_balance=1000)
        lifetime = timedelta(milliseconds=1 if expires else 10**7)
        texts = {"memo": "Tea", "reference": "order", "labels": {"job": "7"}}
        sources = [AtMost(plan, 90), paid][-count:]
        job = bank.reserve(sources, "shop", 80, tx_id=f"job{number}", expires_in=lifetime, **texts)
        while expires and bank.get_hold(job.legs[0].tx_id).state != "expired":
            pass
        if way == "direct":
            settle(number, force, amount)
            continue
        with sessions.begin() as session:
            call = calls.settle(f"job{number}", amount, beyond_hold=True, force=force)
            outbox.add(session, call, tx_id=f"done{number}")
        try:
            outbox.send(f"done{number}")
        except Pending:
            pass
"""
RETRY = """
    for number, (way, count, force, expires, amount) in cases:
        is_paid = force or amount == 150
        for _ in range(2):
            told = settle(number, force, amount) if way == "direct" else outcome(outbox.send, f"done{number}")
            assert told == (is_paid or "INSUFFICIENT_FUNDS"), (number, told)
        assert sum(one.balance for one in bank.iter_accounts(prefix=f"{number}:")) == 1100 - amount * is_paid
        assert not any(leg.beyond_hold for leg in bank.get_transaction(f"done{number}").legs)
    print(len(cases))
"""


@pytest.mark.nightly
@pytest.mark.tools
def test_charges_that_0_7_0_has_recorded_or_stored_get_their_outcome(tmp_path, release_0_7_0):
    for program, step, expected in (release_0_7_0, CHARGE, ""), (TODAY, RETRY, "48\n"):
        done = program.run("-c", APP + CASES + step, cwd=tmp_path)
        assert (done.returncode, done.stdout) == (0, expected), done.stderr

"""A `settle` with `beyond_hold` finishes what earlier releases have reserved, recorded, or stored in an outbox.

archives.py says how the folders were stored. Each has a bank, and the SQLite database of the application `APP`.
"""

import pytest

from tests.project.compatibility.archives import unpack_folder
from tests.project.compatibility.program import TODAY

pytestmark = pytest.mark.tools

APP = """
import sqlalchemy as sa
from sqlalchemy.orm import sessionmaker
from bankd import open_bank
from bankd.sql import calls
from bankd.sql.sqlalchemy import Outbox, add_tables

engine, metadata = sa.create_engine("sqlite:///app.db"), sa.MetaData()
add_tables(metadata)
metadata.create_all(engine)
sessions = sessionmaker(engine)
with open_bank("bank") as bank:
    outbox = Outbox(bank, sessions, name="shop")
"""
SETTLE = """
    with sessions.begin() as session:
        outbox.add(session, calls.settle("job", 150, beyond_hold=True), tx_id="done")
    outbox.send("done")
    print(bank.get_balance("shop").balance)
"""


def test_reservation_of_0_6_0_is_charged_beyond_its_hold(tmp_path):
    """0.6.0 reserved 80 as "job"."""
    unpack_folder("reservation-0.6.0", tmp_path)
    assert TODAY.output("-c", APP + SETTLE, cwd=tmp_path) == "150\n"


# 0.7.0 charged each case directly, or through an outbox whose stored legs have or have not reached the bank.
RETRY = """
    from itertools import product
    from bankd import errors

    cases = [*enumerate(product(["direct", "stored", "sent"], [1, 2], [False, True], [False, True], [150, 5000]))]

    def outcome(call, *arguments, **options):
        try:
            return call(*arguments, **options).ok
        except errors.TransferRefused as error:
            return error.reason

    def settle(number, force, amount):
        return outcome(bank.settle, f"job{number}", amount, beyond_hold=True, force=force, tx_id=f"done{number}")

    for number, (way, count, force, expires, amount) in cases:
        is_paid = force or amount == 150
        for _ in range(2):
            told = settle(number, force, amount) if way == "direct" else outcome(outbox.send, f"done{number}")
            assert told == (is_paid or "INSUFFICIENT_FUNDS"), (number, told)
        assert sum(one.balance for one in bank.iter_accounts(prefix=f"{number}:")) == 1100 - amount * is_paid
        assert not any(leg.beyond_hold for leg in bank.get_transaction(f"done{number}").legs)
    print(len(cases))
"""


def test_charges_that_0_7_0_has_recorded_or_stored_get_their_outcome(tmp_path):
    unpack_folder("charges-0.7.0", tmp_path)
    assert TODAY.output("-c", APP + RETRY, cwd=tmp_path) == "48\n"

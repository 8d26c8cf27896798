"""Release 0.6.0 leaves a `settle` with `beyond_hold` in the outbox for a newer process."""

import pytest

from tests.project.compatibility.program import COMMIT_0_6_0, TODAY, unpack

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


@pytest.mark.tools
def test_old_process_answers_entry_too_new_and_a_new_one_then_charges(tmp_path):
    old = unpack(tmp_path / "release", COMMIT_0_6_0)
    steps = [(old, RESERVE, ""), (TODAY, ADD, ""), (old, SEND, "ENTRY_TOO_NEW\n0\n"), (TODAY, SEND, "150\n")]
    for program, step, expected in steps:
        done = program.run("-c", APP + step, cwd=tmp_path)
        assert (done.returncode, done.stdout) == (0, expected), done.stderr

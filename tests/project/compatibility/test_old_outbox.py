"""An outbox of release 0.6.0 and today's outbox take turns on the same tables and the same bank."""

import pytest

from tests.project.compatibility.program import COMMIT_0_8_0, COMMIT_0_9_0, TODAY, unpack
from tests.project.compatibility.program import release_0_8_0 as release_0_8_0

pytestmark = pytest.mark.clusters

COMMIT = "50b3795ccbc5f6e3c5c895c4c14e66998b8b5f9d"
SHOP = """
import sqlalchemy as sa
from sqlalchemy.orm import sessionmaker
from bankd import legs, open_bank
from bankd.sql import calls
from bankd.sql.sqlalchemy import Outbox, add_tables

add_tables(metadata := sa.MetaData())
notes = sa.Table("notes", metadata, sa.Column("note", sa.Text))
metadata.create_all(engine := sa.create_engine("sqlite:///shop.db"))
Session, bank = sessionmaker(engine), open_bank("bank")
outbox = Outbox(bank, Session, name="shop")
outbox.on_done("note")(lambda session, tx, data: session.execute(notes.insert().values(note=tx.tx_id)))
outbox.on_refused("note")(lambda session, error, data: session.execute(notes.insert().values(note=error.reason)))

def add(tx_id, payment=[legs.transfer("ann", "bob", 10)]):
    with Session.begin() as session:
        return outbox.add(session, payment, tx_id=tx_id, then="note", key="k")
"""
OLD_FIRST = """
assert not hasattr(outbox, "adopt")
add("open", [legs.open("ann", floor=-100), legs.open("bob")])
add("old-done")
assert outbox.flush() and outbox.check().ok
add("old-pending")
add("old-call", calls.reverse_transaction("old-done", amount=1))
"""
NEW = """
assert not add("old-done") and not add("old-pending")
assert outbox.flush()
bank.submit([legs.transfer("ann", "bob", 10)], tx_id="adopted", labels={"bankd.outbox": "shop"})
outbox.adopt("adopted", then="note")
add("new-pending")
add("new-cancelled", calls.reverse_transaction("old-done"))
assert outbox.cancel("new-cancelled")
"""
OLD_AGAIN = """
assert not add("new-pending")
assert outbox.flush() and outbox.check().ok and outbox.send("adopted").ok
with Session() as session:
    print(bank.get_balance("bob").balance, *sorted(session.scalars(notes.select())))
"""


def test_each_release_finishes_the_entries_of_the_other_once(tmp_path):
    old = unpack(tmp_path / "release", COMMIT)
    for program, steps in [(old, OLD_FIRST), (TODAY, NEW), (old, OLD_AGAIN)]:
        ended = program.run("-c", f"{SHOP}{steps}bank.close()", cwd=tmp_path)
        assert ended.returncode == 0, ended.stderr
    assert ended.stdout == "39 CANCELLED adopted new-pending old-call old-done old-pending open\n"


BEFORE_THE_LABEL = """
import shutil

bank.submit([legs.open("ann", floor=-100), legs.open("bob")])
add("kept")
shutil.copy("shop.db", "backup.db")
add("lost")
add("lost-call", calls.reverse_transaction("lost", amount=1))
assert outbox.flush()
shutil.copy("backup.db", "shop.db")
"""
WITH_THE_LABEL = """
import shutil

assert not add("kept") and add("lost") and add("lost-call", calls.reverse_transaction("lost", amount=1))
assert outbox.flush() and outbox.check().ok
add("new")
shutil.copy("shop.db", "backup.db")
add("new-lost")
assert outbox.flush()
shutil.copy("backup.db", "shop.db")
"""
ROLLED_BACK = """
assert not add("new") and outbox.send("new").repeated
outbox.adopt("new-lost")
assert outbox.check().ok
"""
UPGRADED_AGAIN = """
with Session() as session:
    print(bank.get_balance("bob").balance, *session.scalars(notes.select()), outbox.check(from_start=True))
"""


@pytest.mark.nightly
def test_retry_is_no_conflict_although_only_one_release_names_the_handler(tmp_path, release_0_8_0):
    old = release_0_8_0
    for program, steps in (old, BEFORE_THE_LABEL), (TODAY, WITH_THE_LABEL), (old, ROLLED_BACK), (TODAY, UPGRADED_AGAIN):
        ended = program.run("-c", f"{SHOP}{steps}bank.close()", cwd=tmp_path)
        assert ended.returncode == 0, ended.stderr
    assert ended.stdout == "39 kept lost lost-call new 1 unhandled (new-lost)\n"


RANDOM_ORDERS = """
import shutil
from random import Random

random = Random(1)
add("open", [legs.open("ann", floor=-200), legs.open("bob")])
outbox.flush()
for number in range(30):
    earlier = f"o{random.randrange(max(number - 3, 0), number + 1) - 1}"
    payments = [[legs.transfer("ann", "bob", random.choice([10, 500]))], [legs.hold("ann", "bob", 10)]]
    add(f"o{number}", random.choice([*payments * 2, calls.reverse_transaction(earlier), calls.settle(earlier, 4)]))
    if number == 10:
        shutil.copy("shop.db", "backup.db")
    if random.random() < 0.6:
        outbox.flush()
assert outbox.flush() and outbox.check().ok
"""
REPAIRS = """
import shutil

def state():
    with Session() as session:
        delivered = [note for note in session.scalars(notes.select()) if note.islower()]
    return delivered, [(account.balance, account.held) for account in bank.iter_accounts()]

expected, old_bank = state(), bank
with open_bank(":memory:") as bank:
    assert outbox.repair().ok and state() == expected
bank = old_bank
engine.dispose()
shutil.copy("backup.db", "shop.db")
outbox.on_lost("note")(lambda tx: None)
print(len(outbox.repair().questions))
outbox.on_lost(None)(lambda tx: "note")
assert outbox.repair().ok and state() == expected
"""


@pytest.mark.parametrize(("commit", "questions"), [(COMMIT_0_8_0, 1), (COMMIT_0_9_0, 0)], ids=["0.8.0", "0.9.0"])
def test_repair_brings_back_the_orders_of_a_release_on_either_side(tmp_path, commit, questions):
    shop = SHOP.replace("Outbox(bank,", "Outbox(lambda: bank,")
    for program, steps in (unpack(tmp_path / "release", commit), RANDOM_ORDERS), (TODAY, REPAIRS):
        ended = program.run("-c", f"{shop}{steps}bank.close()", cwd=tmp_path)
        assert ended.returncode == 0, ended.stderr
    assert ended.stdout == f"{questions}\n"

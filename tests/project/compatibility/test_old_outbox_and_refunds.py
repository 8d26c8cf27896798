"""Earlier releases and today's refunds take turns on the same tables and the same bank."""

import pytest

from tests.project.compatibility.program import TODAY
from tests.project.compatibility.program import release_0_7_0 as release_0_7_0
from tests.project.compatibility.program import release_0_8_0 as release_0_8_0

pytestmark = pytest.mark.clusters

SHOP = """
import sqlalchemy as sa
from sqlalchemy.orm import sessionmaker
from bankd import legs, open_bank
from bankd.sql import calls
from bankd.sql.sqlalchemy import Outbox, add_tables

add_tables(metadata := sa.MetaData())
metadata.create_all(engine := sa.create_engine("sqlite:///shop.db"))
Session, bank = sessionmaker(engine), open_bank("bank", timeout_s=60)
outbox = Outbox(bank, Session, name="shop")

def add(tx_id, payment):
    with Session.begin() as session:
        return outbox.add(session, payment, tx_id=tx_id, key="k")
"""
OLD_FIRST = """
bank.submit([legs.open("ann", floor=-1000), *map(legs.open, ("potter", "weaver", "usage"))])
add("cart", [legs.transfer("ann", "potter", 20), legs.transfer("ann", "weaver", 300)])
assert outbox.flush()
for source, balance in {"plan": 100, "paid": 1000}.items():
    bank.create_account(source, initial_balance=balance)
for job, force in ("a", False), ("b", True):
    bank.hold("plan", "usage", bank.get_balance("plan").available, tx_id=f"other-{job}")
    bank.reserve(["plan", "paid"], "usage", 40, tx_id=job)
    bank.release(f"other-{job}")
    bank.settle(job, 70, beyond_hold=True, force=force, tx_id=f"cost-{job}")
    bank.reverse_transaction(f"cost-{job}", amount=1, tx_id=f"old-refund-{job}")
add("plain", calls.reverse_transaction("cost-a", amount=1))
"""
NEW = """
assert not add("plain", calls.reverse_transaction("cost-a", amount=1, pro_rata=False)) and outbox.flush()
for job in "ab":
    again = bank.reverse_transaction(f"cost-{job}", amount=1, tx_id=f"old-refund-{job}")
    assert (again.repeated, again.legs[0].target) == (True, "plan")
    assert [leg.target for leg in bank.reverse_transaction(f"cost-{job}", amount=41).legs] == ["paid", "plan"]
add("seller", calls.reverse_transaction("cart", account="potter"))
add("share", calls.reverse_transaction("cart", amount=30, pro_rata=True, currency=""))
"""
OLD_AGAIN = """
from bankd.errors import BankError
try:
    outbox.send("seller")
except BankError as error:
    print(error.reason, bank.get_balance("ann").balance)
"""
NEW_AGAIN = """
assert outbox.flush() and outbox.check().ok
print(*[bank.get_balance(name).balance for name in ("ann", "potter", "weaver")])
"""


@pytest.mark.nightly
def test_old_release_leaves_a_refund_of_a_part_pending_and_its_charges_are_refunded_by_sources(release_0_7_0, tmp_path):
    printed = ""
    for program, steps in (release_0_7_0, OLD_FIRST), (TODAY, NEW), (release_0_7_0, OLD_AGAIN), (TODAY, NEW_AGAIN):
        ended = program.run("-c", f"{SHOP}{steps}bank.close()", cwd=tmp_path)
        assert ended.returncode == 0, ended.stderr
        printed += ended.stdout
    assert printed == "ENTRY_TOO_NEW -320\n-270 0 270\n"


NAME_PAYERS = """
from bankd import Prefix
bank.submit([legs.open("ann", floor=-1000), legs.open("promo", floor=-1000), legs.open("potter"), legs.open("weaver")])
bank.submit([legs.transfer("ann", "potter", 250), legs.transfer("promo", "potter", 50)], tx_id="cart")
for tx_id, payer in {"seller": "ann", "list": ["bob", "ann"], "prefix": Prefix("an")}.items():
    assert add(tx_id, calls.reverse_transaction("cart", amount=10, payer=payer))
    assert not add(tx_id, calls.reverse_transaction("cart", amount=10, payer=payer))
"""


@pytest.mark.nightly
def test_release_0_8_0_leaves_a_refund_with_a_payer_pending(release_0_8_0, tmp_path):
    printed = ""
    for program, steps in (TODAY, NAME_PAYERS), (release_0_8_0, OLD_AGAIN), (TODAY, NEW_AGAIN):
        ended = program.run("-c", f"{SHOP}{steps}bank.close()", cwd=tmp_path)
        assert ended.returncode == 0, ended.stderr
        printed += ended.stdout
    assert printed == "ENTRY_TOO_NEW -250\n-220 270 0\n"

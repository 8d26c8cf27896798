"""An outbox finishes the entries that earlier releases have stored, and takes turns with one of 0.12.0.

archives.py says how the folders were stored. Each has a bank, and the SQLite database of the application in shop.py.
"""

import pytest

from tests.project.compatibility.archives import unpack_folder
from tests.project.compatibility.program import TODAY
from tests.project.compatibility.program import release_0_12_0 as release_0_12_0
from tests.project.compatibility.shop import in_shop

pytestmark = [pytest.mark.tools, pytest.mark.gate(cases=None)]

# `outbox-0.6.0` is the result of these steps.
BEGIN = """
add("open", [legs.open("ann", floor=-100), legs.open("bob")])
add("old-done")
assert outbox.flush() and outbox.check().ok
add("old-pending")
add("old-call", calls.reverse_transaction("old-done", amount=1))
"""
CONTINUE = """
assert not add("old-done") and not add("old-pending")
assert outbox.flush()
bank.submit([legs.transfer("ann", "bob", 10)], tx_id="adopted", labels={"bankd.outbox": "shop"})
outbox.adopt("adopted", then="note")
add("new-pending")
add("new-cancelled", calls.reverse_transaction("old-done"))
assert outbox.cancel("new-cancelled")
"""
FINISH = """
assert not add("new-pending")
assert outbox.flush() and outbox.check().ok and outbox.send("adopted").ok
with Session() as session:
    print(bank.get_balance("bob").balance, *sorted(session.scalars(notes.select())))
"""
FINISHED = "39 CANCELLED adopted new-pending old-call old-done old-pending open\n"


def test_entries_of_0_6_0_are_finished_once(tmp_path):
    unpack_folder("outbox-0.6.0", tmp_path)
    assert in_shop(TODAY, CONTINUE + FINISH, tmp_path) == FINISHED


def test_each_release_finishes_the_entries_of_the_other_once(release_0_12_0, tmp_path):
    in_shop(release_0_12_0, BEGIN, tmp_path)
    in_shop(TODAY, CONTINUE, tmp_path)
    assert in_shop(release_0_12_0, FINISH, tmp_path) == FINISHED


ADD_AGAIN = """
assert not add("kept") and add("lost") and add("lost-call", calls.reverse_transaction("lost", amount=1))
assert outbox.flush() and outbox.check(from_start=True).ok
with Session() as session:
    print(bank.get_balance("bob").balance, *session.scalars(notes.select()))
"""


def test_retry_is_no_conflict_although_the_recorded_payment_names_no_handler(tmp_path):
    """0.8.0 sent "kept", "lost" and "lost-call". Then its database went back to when "kept" was pending."""
    unpack_folder("outbox-restored-0.8.0", tmp_path)
    assert in_shop(TODAY, ADD_AGAIN, tmp_path) == "19 kept lost lost-call\n"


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


@pytest.mark.parametrize(("release", "questions"), [("0.8.0", 1), ("0.9.0", 0)])
def test_repair_brings_back_the_orders_of_a_release_on_either_side(tmp_path, release, questions):
    """The release sent 30 random payments, holds, refunds and settlements. `backup.db` has the first 11."""
    unpack_folder(f"outbox-orders-{release}", tmp_path)
    assert in_shop(TODAY, REPAIRS, tmp_path) == f"{questions}\n"


REFUND = """
def add(tx_id, payment):
    with Session.begin() as session:
        return outbox.add(session, payment, tx_id=tx_id, key="k")

assert not add("plain", calls.reverse_transaction("cost-a", amount=1, pro_rata=False)) and outbox.flush()
for job in "ab":
    again = bank.reverse_transaction(f"cost-{job}", amount=1, tx_id=f"old-refund-{job}")
    assert (again.repeated, again.legs[0].target) == (True, "plan")
    refund = bank.reverse_transaction(f"cost-{job}", amount=41, payer=["paid", "plan"])
    assert [leg.target for leg in refund.legs] == ["paid", "plan"]
add("seller", calls.reverse_transaction("cart", account="potter"))
add("share", calls.reverse_transaction("cart", amount=30, pro_rata=True))
assert outbox.flush() and outbox.check().ok
print(*[bank.get_balance(name).balance for name in ("ann", "potter", "weaver")])
"""


def test_refunds_of_0_7_0_keep_their_outcome_and_its_charges_are_refunded_by_sources(tmp_path):
    """0.7.0 paid a cart, settled two jobs beyond their holds, refunded 1 of each, and left "plain" pending."""
    unpack_folder("refunds-0.7.0", tmp_path)
    assert in_shop(TODAY, REFUND, tmp_path) == "-270 0 270\n"


ORDERS = """
from bankd import Prefix, errors
refund, pay = calls.reverse_transaction, legs.transfer
bank.submit([legs.open(name, floor=-9000) for name in ("ann", "shop", "fees")], tx_id="open")
bank.submit([pay("ann", "shop", 1000), pay("shop", "fees", 100)], tx_id="fee")
bank.submit([pay("ann", "shop", 90), pay("ann", "fees", 10)], tx_id="split")
bank.submit([pay("ann", "shop", 1000), pay("shop", "ann", 100)], tx_id="cashback")
bank.submit([pay("ann", "shop", 1000), pay("ann", "shop", 500), pay("shop", "fees", 50)], tx_id="tickets")

def paid(tx_id):
    print(*[f"{leg.reverses}={leg.amount}" for leg in outbox.send(tx_id).legs])
"""
# 0.12.0 would refuse the first three.
PARTS = """
parts = {
    "payer": refund("fee", amount=400, payer="ann"),
    "prefix": refund("fee", amount=100, payer=Prefix("ann"), account="shop"),
    "amount": refund("split", amount=100),
    "share": refund("tickets", amount=300, payer=["bob", "ann"], pro_rata=True),
    "seller": refund("fee", account="shop"),
}
"""
ADD_PARTS = """
for tx_id, call in parts.items():
    with Session.begin() as session:
        print(outbox.add(session, call, tx_id=tx_id))
"""
ALL_PENDING = """
assert not outbox.flush()
for tx_id in parts:
    try:
        outbox.send(tx_id)
    except errors.BankError as error:
        print(error.reason)
"""


@pytest.mark.nightly
def test_0_12_0_leaves_our_partial_refunds_pending_and_knows_their_retries(release_0_12_0, tmp_path):
    assert in_shop(TODAY, ORDERS + PARTS + ADD_PARTS, tmp_path) == "True\n" * 5
    on_0_12_0 = in_shop(release_0_12_0, ORDERS + PARTS + ADD_PARTS + ALL_PENDING, tmp_path)
    assert on_0_12_0 == "False\n" * 5 + "ENTRY_TOO_NEW\n" * 5
    assert in_shop(TODAY, ORDERS + PARTS + "for tx_id in parts: paid(tx_id)\n", tmp_path).splitlines() == [
        "fee#2=40 fee#1=400",
        "fee#2=10 fee#1=100",
        "split#2=10 split#1=90",
        "tickets#3=10 tickets#2=100 tickets#1=200",
        "fee#2=50 fee#1=500",
    ]


@pytest.mark.nightly
def test_partial_refunds_that_0_12_0_has_added_are_retries_for_us(release_0_12_0, tmp_path):
    assert in_shop(release_0_12_0, ORDERS + PARTS + ADD_PARTS, tmp_path) == "True\n" * 5
    assert in_shop(TODAY, ORDERS + PARTS + ADD_PARTS, tmp_path) == "False\n" * 5


@pytest.mark.nightly
def test_0_12_0_sends_our_refund_of_a_whole_payment(release_0_12_0, tmp_path):
    add = ORDERS + "print(add('all', refund('fee')))\n"
    assert in_shop(TODAY, add, tmp_path) == "True\n"
    assert in_shop(release_0_12_0, add + "paid('all')\n", tmp_path) == "False\nfee#2=100 fee#1=1000\n"


@pytest.mark.nightly
def test_flush_before_the_upgrade_pays_a_refund_that_we_would_refuse(release_0_12_0, tmp_path):
    add = ORDERS + "print(add('part', refund('cashback', amount=450, payer='ann', pro_rata=True)))\n"
    in_shop(release_0_12_0, add, tmp_path)
    in_shop(release_0_12_0, "assert outbox.flush()\n", tmp_path)
    assert in_shop(TODAY, add + "paid('part')\n", tmp_path) == "False\ncashback#2=50 cashback#1=500\n"


BLOCKED_KEY = """
add("next", [pay("ann", "shop", 1)])
try:
    outbox.send("next")
except errors.BankError as error:
    print(error.reason)
"""


@pytest.mark.nightly
def test_our_flush_frees_the_key_of_a_refund_that_was_pending_at_a_rollback(release_0_12_0, tmp_path):
    in_shop(TODAY, ORDERS + "add('ticket', refund('tickets', legs=['tickets#2', 'tickets#3']))\n", tmp_path)
    assert in_shop(release_0_12_0, ORDERS + BLOCKED_KEY, tmp_path) == "ENTRY_TOO_NEW\n"
    in_shop(TODAY, "assert outbox.flush()\n", tmp_path)
    assert (
        in_shop(release_0_12_0, ORDERS + BLOCKED_KEY + "paid('ticket')\n", tmp_path) == "tickets#3=50 tickets#2=500\n"
    )


WITHOUT_LEGS = """
back = [pay("fees", "shop", 50, reverses="tickets#3"), pay("shop", "ann", 500, reverses="tickets#2")]
add("ticket", back)
paid("ticket")
try:
    bank.submit(back, tx_id="twice")
except errors.InvalidReversal:
    print(*[leg.reversed for leg in bank.get_transaction("tickets").legs])
"""


def test_transfers_with_reverses_replace_legs_after_a_rollback(release_0_12_0, tmp_path):
    assert in_shop(release_0_12_0, ORDERS + WITHOUT_LEGS, tmp_path) == "tickets#3=50 tickets#2=500\n0 500 50\n"


MIRROR = """
from bankd.sql.sqlalchemy import Mirror
mirror = Mirror(bank, Session, transfers=True)
bank.submit([legs.open("ann", floor=-100), legs.open("bob")], tx_id="open")
bank.transfer("ann", "bob", 1)
mirror.{call}()
with Session() as session:
    print(*session.scalars(sa.text("SELECT balance FROM bankd_balances ORDER BY account")))
    print(*session.scalars(sa.text("SELECT number FROM bankd_transfers ORDER BY number")))
"""


@pytest.mark.nightly
def test_mirror_of_0_12_0_continues_the_tables_of_a_rebuild(release_0_12_0, tmp_path):
    in_shop(release_0_12_0, MIRROR.format(call="catch_up"), tmp_path)
    in_shop(TODAY, MIRROR.format(call="rebuild"), tmp_path)
    assert in_shop(release_0_12_0, MIRROR.format(call="catch_up"), tmp_path) == "-3 3\n1 2 3\n"

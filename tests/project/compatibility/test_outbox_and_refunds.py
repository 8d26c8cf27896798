"""An outbox finishes the refunds that 0.12.0 has stored or sent, and 0.12.0 leaves one with `legs` to this version.

archives.py says how `outbox-refunds-0.12.0` was stored. Its bank has each refund of `SENT`. It has four databases:

| file | its entries |
|---|---|
| no-entries.db | none: it is a backup from before they were added |
| no-legs.db | are pending calls: it is a backup from before they were sent |
| with-legs.db | are pending, and have the legs that were sent |
| unsent.db | are finished, and three more are pending calls that the bank has never seen |
"""

import json
import re
import shutil

import pytest

from tests.project.compatibility.archives import unpack_folder
from tests.project.compatibility.program import TODAY
from tests.project.compatibility.program import release_0_12_0 as release_0_12_0
from tests.project.compatibility.shop import in_shop

pytestmark = pytest.mark.tools

# The arguments of each refund, by its payment. Those of the two exchanges also had a `currency`.
SENT = """
from bankd import Prefix
SENT = {
    "whole": {},
    "seller": {"account": "weaver"},
    "seller-with-fee": {"account": "potter"},
    "sellers": {"prefix": "weaver", "amount": 500},
    "pro-rata": {"amount": 900, "pro_rata": True},
    "voucher": {"amount": 800, "payer": "ann", "pro_rata": True},
    "voucher-shares": {"amount": 1000, "pro_rata": True},
    "both-payers": {"amount": 1000, "payer": ["promo", "ann"], "pro_rata": True},
    "no-payer": {"amount": 2500},
    "top-up": {"amount": 1000, "payer": "ann", "pro_rata": True},
    "top-up-prefix": {"amount": 1000, "payer": Prefix("ann"), "pro_rata": True},
    "exchange": {"amount": 500, "payer": "ann", "pro_rata": True},
    "exchange-yen": {"amount": 400, "pro_rata": True},
    "no-funds": {"amount": 1000, "payer": "ann", "pro_rata": True},
}
"""
ADD_SENT = """
for name, arguments in SENT.items():
    with Session.begin() as session:
        assert outbox.add(session, calls.reverse_transaction(name, **arguments), tx_id=f"{name}-back", then="note")
"""
FLUSH = """
import json
before = {account.account: account.balance for account in bank.iter_accounts()}
assert outbox.flush() and outbox.check(from_start=True).ok
changes = {one.account: change for one in bank.iter_accounts() if (change := one.balance - before[one.account])}
with Session() as session:
    print(json.dumps([sorted(session.scalars(notes.select())), changes]))
"""


def flush(folder, database, steps=""):
    """Return what the handlers have noted, and the change of each balance."""
    unpack_folder("outbox-refunds-0.12.0", folder)
    shutil.copy(folder / database, folder / "shop.db")
    return json.loads(in_shop(TODAY, steps + FLUSH, folder))


@pytest.mark.parametrize("database", ["no-entries.db", "no-legs.db", "with-legs.db"])
def test_refund_that_0_12_0_has_sent_ends_as_recorded_and_moves_nothing(tmp_path, database):
    notes, changes = flush(tmp_path, database, SENT + ADD_SENT if database == "no-entries.db" else "")
    refusal, *paid = notes
    assert (refusal, len(paid), changes) == ("INSUFFICIENT_FUNDS", 13, {})
    assert all(note.endswith("-back") for note in paid), paid


def test_unsent_refund_of_0_12_0_is_paid_only_if_it_is_plain_and_in_its_currency(tmp_path):
    notes, changes = flush(tmp_path, "unsent.db")
    assert notes == ["LEGS_NEEDED", "NOT_A_PAYER", "unsent-plain-back"]
    assert changes == {"ann": 900, "potter": -540, "weaver": -300, "fees": -60}


PRINT_STORED = """
with Session() as session:
    print(*session.execute(sa.text("SELECT tx_id, format, request, digest FROM bankd_outbox ORDER BY id")), sep="\\n")
"""
ADD_EVERY_FORM = """
from itertools import product
from bankd import Prefix

payers, parts = [None, "ann", ["bob", "ann"], Prefix("ann")], [{}, {"account": "potter"}, {"prefix": "potter"}]
forms = product([None, 7], payers, [False, True], [False, True], parts)
for number, (amount, payer, pro_rata, force, part) in enumerate(forms):
    if amount or not (payer or pro_rata):
        call = calls.reverse_transaction("Käse", amount=amount, payer=payer, pro_rata=pro_rata, force=force, **part)
        add(f"r{number}", call)
"""


@pytest.mark.nightly
def test_call_without_legs_is_stored_as_by_0_12_0_except_for_the_name_of_a_part(release_0_12_0, tmp_path_factory):
    was, now = (
        in_shop(program, ADD_EVERY_FORM + PRINT_STORED, tmp_path_factory.mktemp("shop")).splitlines()
        for program in (release_0_12_0, TODAY)
    )
    wholes = [row for row in was if '"amount":null' in row and '"name":"reverse_transaction"' in row]
    expected = [row if row in wholes else re.sub(r'"name":"\w+"', '"name":"reverse_by_rule"', row) for row in was]
    assert (now, len(was), len(wholes)) == (expected, 54, 2)


NAME_LEGS = """
bank.submit([legs.open("ann", floor=-1000), legs.open("bob"), legs.open("cy")])
bank.submit([legs.transfer("ann", "bob", 50), legs.transfer("ann", "cy", 30)], tx_id="cart")
entries = {
    "amounts": calls.reverse_transaction("cart", legs={"cart#1": 5}),
    "list": calls.reverse_transaction("cart", legs=["cart#2"], amount=3, payer="ann"),
    "later": [legs.transfer("ann", "bob", 100)],
}
for tx_id, payment in entries.items():
    with Session.begin() as session:
        outbox.add(session, payment, tx_id=tx_id, then="note")
"""
SHOW_STATES = """
outbox.flush()
with Session() as session:
    print(*session.scalars(sa.text("SELECT state FROM bankd_outbox ORDER BY id")), end=" ")
print(*[bank.get_balance(name).balance for name in ("bob", "cy")], bank.get_transaction("amounts") is not None)
"""


@pytest.mark.nightly
def test_0_12_0_leaves_a_refund_with_legs_pending_and_sends_later_entries(release_0_12_0, tmp_path):
    in_shop(TODAY, NAME_LEGS, tmp_path)
    assert in_shop(release_0_12_0, SHOW_STATES, tmp_path) == "pending pending done 150 30 False\n"
    assert in_shop(TODAY, SHOW_STATES, tmp_path) == "done done done 145 27 True\n"

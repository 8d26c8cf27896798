"""The log of a small shop that uses all of cluster version 7. With files of 8 rows, many transactions straddle two."""

from bankd.core.labels import pack_labels
from bankd.core.ledger.commands import Leg, SubmitTransactions, Transaction
from bankd.types import BALANCE_MAX, NO_FLOOR, LegKind
from tests.core.ledger.bank import Bank, batch, create
from tests.storage.replica.nodes import Node


def pay(source, target, amount, **values):
    return Leg(LegKind.TRANSFER, source, target, amount, values)


def leg(kind, account="", **values):
    return Leg(LegKind(kind), account, values=values)


def submit(*transactions):
    return SubmitTransactions(transactions, caller="till")


def checkout(number, price=100):
    legs = [pay("ann", "shop", price - 10), pay("ann", "fees", 3), pay("ann", "tax", 7)]
    values = {"reference": f"inv-{number}", "value_date": f"2026-11-{number + 1:02}", "labels": pack_labels({"n": "1"})}
    return Transaction(f"order-{number}", legs, values)


SETUP = Transaction(
    "setup",
    [
        leg("currency", currency="EUR", exponent=2, is_default=True),
        leg("currency", currency="JPY", exponent=0),
        leg("open", "ext:yen", currency="JPY", floor=NO_FLOOR),
        leg("open", "ann:yen", currency="JPY", floor=0, account_labels=pack_labels({"tier": "gold"})),
        leg("open", "bob:yen", currency="JPY", ceiling=1),
        leg("update", "ann", floor=-1000),
    ],
)
LIMITS = Transaction(  # it takes one account to each limit of 64 bits
    "limits", [pay("ext:yen", "ann:yen", BALANCE_MAX, currency="JPY"), pay("ext:yen", "bob:yen", 1, currency="JPY")]
)
UNDONE = Transaction(
    "undone", [leg("open", "new"), pay("ann", "new", 5), leg("check", "ann", balance_min=0), pay("new", "tax", 1)]
)
LONG = Transaction("long", [pay("ann", "shop", 1, memo=f"item {item}") for item in range(19)])
ENTRIES = [
    [create("ann", 208, "open ann"), create("shop"), create("fees"), create("tax")],
    [batch(*[(f"plain {number}", "ann", "shop", 1) for number in range(8)])],  # the first file has format 1
    [submit(SETUP)],
    [submit(checkout(0), checkout(1), checkout(2))],
    [submit(LIMITS, UNDONE)],
    [submit(checkout(3, price=5000)), batch(("between", "shop", "ann", 1))],
    [submit(LONG)],
    [submit(Transaction("freeze", [leg("update", "fees", state="frozen")]), checkout(4))],
    [submit(Transaction("fee", [pay("fees", "tax", 10, force=True), pay("ann", "tax", 1, up_to=True, sweep=True)]))],
    [submit(Transaction("thaw", [leg("update", "fees", state="no-debits")]), checkout(5))],
]
TRANSACTIONS = [one for entry in ENTRIES for command in entry for one in getattr(command, "transactions", ())]


def shop(entries=None):
    """Return a bank that has all rows in memory, after so many of the entries."""
    bank = Bank()
    for entry in ENTRIES[:entries]:
        bank.apply(*entry)
    return bank


def backup_of(ledger, directory, file_rows=8):
    """Take a snapshot. Return the path of a backup that has all of it in one file."""
    node, data, path = Node(directory / "n1"), bytearray(), directory / "bank.snap"
    node.manager._file_rows = file_rows
    snapshot = node.take(ledger)
    node.fetch([])(0, snapshot.size_bytes, data.extend)
    path.write_bytes(data)
    return path

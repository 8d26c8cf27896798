"""The log of a small hotel that uses all of cluster version 8. Entry n has the time n seconds."""

from bankd.core.ledger.commands import Leg, Transaction
from bankd.core.ledger.core import Ledger
from bankd.core.velocity import pack_limits
from bankd.types import NO_FLOOR, LegKind
from bankd.values.velocity_limits import Limit
from tests.core.ledger.bank import batch, create
from tests.storage.replica.shop import leg, pay, submit

SECOND_NS = 10**9


def hold(tx_id, amount, source="ann", target="hotel", **values):
    return Transaction(tx_id, [Leg(LegKind.HOLD, source, target, amount, values)])


def change(kind, hold_id, amount=0, **values):
    """Return a capture or a release of a hold of ann. Without an amount, it takes the rest."""
    return Leg(LegKind(kind), "ann", "hotel", amount, {"hold": hold_id, **values} | ({} if amount else {"rest": True}))


def alone(tx_id, one):
    return Transaction(tx_id, [one])


SETUP = Transaction(
    "setup",
    [
        leg("currency", currency="JPY", exponent=0),
        leg("open", "ext:yen", currency="JPY", floor=NO_FLOOR),
        leg("open", "inn:yen", currency="JPY", velocity=pack_limits([Limit("in", "month", count=50)])),
        leg("update", "ann", velocity=pack_limits([Limit("out", "day", 600, 30, 60), Limit("out", "week", 5000)])),
    ],
)
HOLDS = [
    hold("stay", 300),
    hold("card", 100),
    hold("brief", 20, expires_in_ms=1500),
    hold("dropped", 30),
    hold("deposit", 10, never_expires=True, force=True),
    hold("too much", 10**6),
    hold("nothing", 5, "fees", up_to=True),
    hold("yen", 5000, "ext:yen", "inn:yen", currency="JPY"),
    *[hold(f"late {number}", 1, expires_in_ms=3000) for number in range(16)],  # their expiries fill a file of 8 rows
]
ENTRIES = [
    [create("ann", 2000, "open ann"), create("hotel"), create("fees")],
    [batch(*[(f"plain {number}", "ann", "hotel", 1) for number in range(8)])],  # the first file has format 1
    [submit(SETUP)],
    [submit(*HOLDS)],
    [
        submit(
            alone("night 1", change("capture", "stay", 120, keep_open=True)),
            Transaction("checkout", [change("capture", "card", 90), pay("hotel", "fees", 3)]),
            alone("less", change("release", "dropped", 10)),
            alone("more than held", change("release", "stay", 500)),
            alone("part", change("capture", "brief", 5, keep_open=True)),
        )
    ],
    [
        submit(alone("drop", change("release", "dropped")), alone("too late", change("capture", "brief"))),
        batch(("over the limit", "ann", "hotel", 500)),
    ],
    [],  # of an idle leader
    [
        submit(
            alone("night 2", change("capture", "stay", 50, keep_open=True)),
            Transaction("undone", [*hold("", 7).legs, change("release", "stay"), pay("ann", "nobody", 1)]),
            alone("refund", pay("hotel", "ann", 9, reverses="checkout#1")),
            hold("last", 4, expires_in_ms=60_000),
        )
    ],
]
TRANSACTIONS = [one for entry in ENTRIES for command in entry for one in getattr(command, "transactions", ())]
HOLD_IDS = [*[one.tx_id for one in HOLDS], "undone#1", "last"]


def apply_next(ledger, commands):
    index = ledger.applied_index + 1
    return ledger.apply(index, index * SECOND_NS, commands)


def hotel(entries=None):
    """Return a ledger that has all rows in memory, after so many of the entries."""
    ledger = Ledger()
    for entry in ENTRIES[:entries]:
        apply_next(ledger, entry)
    return ledger

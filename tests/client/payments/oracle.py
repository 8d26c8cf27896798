"""What lines, refunds and undos must come to, in plain arithmetic over rows. It uses no code of the product."""

from collections import Counter


def moved(rows):
    return [row for row in rows if row.ok and row.kind in ("transfer", "capture")]


def touching(rows, accounts):
    return [row for row in rows if row.source in accounts or row.target in accounts]


def changes(rows, amount=lambda row: row.amount):
    found = Counter()
    for row in rows:
        found[row.source] -= amount(row)
        found[row.target] += amount(row)
    return found


def total(rows, amount=lambda row: row.amount):
    """Money that is passed on counts once."""
    return sum(change for change in changes(rows, amount).values() if change > 0)


def is_whole(legs, accounts):
    paid = moved(legs)
    payers = {account for account, change in changes(paid).items() if change < 0}
    return touching(paid, accounts) == paid or set() < payers <= accounts


def state_and_refunded(legs, accounts, history):
    """Those of a line that moved money, in the market of test_views.py.

    There only sellers pass money on, and only a small fee. Beside its sale, a fee that goes back is no refund.
    """
    back = Counter()
    for row in moved(history):
        back[row.reverses] += row.amount
    charges = [leg for leg in touching(moved(legs), accounts) if not leg.reverses]
    sellers = {leg.target for leg in charges}
    refunded = sum(back[leg.tx_id] for leg in charges if leg.source not in sellers)
    if not refunded:
        return "paid" if charges else "refund", 0
    return "refunded" if all(back[leg.tx_id] == leg.amount for leg in charges) else "partly refunded", refunded


def hold_of(capture, history):
    """The row of the hold to whose order a capture belongs, or None."""
    wanted = (capture.hold or capture.named_hold, capture.source, capture.target)
    return next((row for row in history if row.kind == "hold" and (row.tx_id, row.source, row.target) == wanted), None)


def transaction_of(row):
    return row.tx_id.partition("#")[0]


def charges_of_job(history):
    """The charges of all transactions that have a label, or that captured a hold with one."""
    rows = [row for row in moved(history) if not row.reverses]
    of_job = {transaction_of(row) for row in rows if row.labels or getattr(hold_of(row, history), "labels", None)}
    return [row for row in rows if transaction_of(row) in of_job]


def unrefunded(charges, history):
    back = Counter()
    for row in moved(history):
        back[row.reverses] += row.amount
    return [row for row in charges if back[row.tx_id] < row.amount]

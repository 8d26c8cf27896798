"""Draw payments to refund. A payment is a list of moves, each a source, a target and an amount."""

ACCOUNTS = ["ann", "gift", "s:1", "s:2", "fees", "PTS:pool", "PTS:ann"]
CART = [("ann", "s:1", 20_00), ("s:1", "fees", 2_00), ("ann", "s:2", 300_00), ("s:2", "fees", 30_00)]


def code_of(account):
    return "PTS" if account.startswith("PTS") else ""


def random_payment(dice):
    sizes = [1, 2, 3, 100, 1999, dice.randint(1, 10**13)]
    moves = [(*dice.sample(ACCOUNTS[:5], 2), dice.choice(sizes)) for _ in range(dice.randint(2, 6))]
    if dice.random() < 0.5:  # Few parts of wholly random legs can be refunded alone.
        moves = [(source, target, dice.choice(sizes)) for source, target, _ in CART] + moves[: dice.randint(0, 1)]
    points = [("PTS:pool", "PTS:ann", dice.choice(sizes))] * (dice.random() < 0.2)
    return points + moves if len(moves) % 2 else moves + points

"""Random histories whose transactions mix transfers, holds, captures and refunds. Each leg has its own notes."""

from datetime import date

from bankd.client import NO_FLOOR, legs

ACCOUNTS = ["a:1", "a:2", "b:1", "c:1"]
DAYS = [None, None, date(2025, 1, 31), date(2025, 2, 1), date(2025, 3, 9)]


def random_history(bank, random, count=40, refund_share=0.2):
    """Return all transactions. About a third have the label job=7."""
    holds, charges, transactions = [], [], []
    bank.submit([legs.open(name, floor=NO_FLOOR) for name in ACCOUNTS])

    def notes():
        return {
            "memo": random.choice(["", "", "", "red", "tea"]),
            "reference": random.choice(["", "", "", "", "R", "S", "T"]),
            "value_date": random.choice(DAYS),
        }

    def random_leg():
        if charges and random.random() < refund_share:
            charge = random.choice(charges)
            amount = random.choice([1, 1, charge.amount])
            return legs.transfer(charge.target, charge.source, amount, reverses=charge.tx_id, **notes())
        if holds and random.random() < 0.4:
            hold = random.choice(holds[-5:])
            accounts = {"source": hold.source, "target": hold.target}
            if random.random() < 0.15:
                return legs.release(hold.tx_id, **accounts)
            return legs.capture(hold.tx_id, 2, final=random.random() < 0.3, **accounts, **notes())
        return random.choice([legs.transfer, legs.hold])(*random.sample(ACCOUNTS, 2), random.randint(7, 9), **notes())

    for number in range(count):
        steps = [random_leg() for _ in range(random.choice([1, 1, 2, 3]))]
        done = bank.try_submit(steps, tx_id=f"t{number}#x", labels=random.choice([None, None, {"job": "7"}]), **notes())
        holds += [leg for leg in done.legs if leg.ok and leg.kind == "hold"]
        charges += [leg for leg in done.legs if leg.ok and leg.amount and not leg.reverses]
        transactions.append(done)
    return transactions

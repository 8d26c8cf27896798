"""A random history with holds, refunds, refusals, chains and two currencies, and random searches in it."""

from bankd.client import NO_FLOOR, TransactionRequest, legs
from bankd.client.rules.lines import KINDS_BY_STATE, amounts_in

ACCOUNTS = {"": ["a:1", "a:2", "b:1", "b:2", "c:1", "a:poor", "b:poor"], "PTS": ["a:p", "b:p", "c:p"]}
REFUND_STATES = ["refunded", "partly refunded", ["refunded", "partly refunded"]]


def write_history(bank, random, entries):
    bank.submit([legs.currency("PTS", exponent=0)])
    for code, names in ACCOUNTS.items():
        bank.submit([legs.open(name, currency=code, floor=0 if "poor" in name else NO_FLOOR) for name in names])
    done = []
    for entry in range(entries):
        sizes = random.choices([1, 1, 1, 1, 2, 2, 3, 4, 6], k=20)
        drawn = [[leg for _ in range(size) for leg in draw_legs(random, done)] for size in sizes]
        results = bank.submit_many([TransactionRequest(own, f"t{entry}-{n}") for n, own in enumerate(drawn)])
        done += [leg for result in results for leg in result.legs if leg.ok]


def draw_legs(random, done):
    code, kind, amount = random.choice(["", "", "PTS"]), random.random(), random.randint(1, 10 ** random.randint(2, 7))
    first, second, third = random.sample(ACCOUNTS[code], 3)
    charges = [leg for leg in done if leg.amount and not leg.reverses]
    holds = [leg for leg in done[-150:] if leg.kind == "hold" and leg.held]
    if kind < 0.12 and charges:
        one = random.choice(random.choice([charges, [leg for leg in charges if leg.hold] or charges]))
        back = random.choice([one.amount, random.randint(1, one.amount)])
        return [legs.transfer(one.target, one.source, back, currency=one.currency, reverses=one.tx_id)]
    if kind < 0.28 and holds:
        one = random.choice(holds)
        own, part = {"source": one.source, "target": one.target, "currency": one.currency}, random.randint(1, one.held)
        changes = [
            legs.capture(one.tx_id, **own),
            legs.capture(one.tx_id, part, final=random.random() < 0.5, **own),
            legs.capture(one.tx_id, amount, beyond_hold=True, **own),
            legs.release(one.tx_id, random.choice([None, part]), **own),
            legs.extend(one.tx_id, amount, **own),
        ]
        return [random.choice(changes)]
    if kind < 0.40:
        return [legs.hold(first, second, amount, currency=code)]
    if kind < 0.50:
        return [*random.choice([legs.spend, legs.reserve])([first, second], third, amount, currency=code)]
    if kind < 0.53:
        return [random.choice([legs.check(first, balance_min=0), legs.transfer(first, "a:nobody", amount)])]
    return [legs.transfer(first, second, amount, currency=code, up_to=kind > 0.95)]


def draw_searches(bank, random, scopes, count):
    """Return arguments of `list_payments`. Each amount is a figure of some line."""
    searches = []
    for scope in scopes:
        lines = [line for line in bank.iter_payments(state=[*KINDS_BY_STATE], **scope) if line.legs]
        for _ in range(count):
            some = random.sample(lines, random.choice([1, 4, 16]))
            amounts = [random.choice(sorted(amounts_in(line)))[1] or 1 for line in some]
            state = {"state": random.choice(REFUND_STATES)}
            other_state = {"state": random.choice([some[0].state, [*KINDS_BY_STATE]])}
            asked = random.choice([state, *[{"amount": amounts} | more for more in ({}, {}, state, other_state)]])
            asked |= random.choice([{}, {}, {"until_index": some[0].index}, {"since": some[0].time_ns}])
            searches.append(
                scope | asked | {"limit": random.choice([2, 7, 100]), "newest_first": random.random() < 0.7}
            )
    return searches


def pages(bank, search):
    """Yield the payments of each page, without the log index at which their holds were read."""
    token = ""
    while True:
        page = bank.list_payments(page_token=token, **search)
        yield [(one.tx_id, one.state, one.amount, one.refunded, one.balance, one.legs) for one in page.payments]
        if not (token := page.next_page_token):
            return

"""Random commands with legs of all kinds, in the words of the naive bank, and the same commands for the ledger.

The pools are small and the draw looks at the naive bank, so that ids collide, amounts are at the edge of a rule, and
many transactions take effect.
"""

from random import Random

import attrs

from bankd.core import velocity
from bankd.core.labels import pack_labels
from bankd.core.ledger.commands import CreateAccount, Leg, SubmitTransactions, SubmitTransfers, Transaction
from bankd.types import LegKind
from tests.core.ledger.naive_bank import NaiveBank
from tests.core.ledger.naive_input import INT64_MAX, INT64_MIN

NAMES = ["a", "b", "c", "ext", "shop:1", "shop:2", "shop:ä", "shoq", "y:1", "y:2", "y:3"]
CODES = ["EUR", "JPY", "KWD", "X1"]
DAYS = ["2026-11-30", "2026-12-01", "2028-02-29"]
REFERENCES = ["inv-1", "inv-11", "INV-1"]
STATES = ["open"] * 6 + ["no-debits", "no-credits", "frozen", "closed"]
LABELS = [{"tier": "gold"}, {"tier": "gold", "é": "a=b"}, {"tier": "go"}]
MANY_LABELS = [{f"{letter}{n}": "v" for n in range(8)} for letter in "kl"] + [{"long": "é" * 245}]

# Each of these makes a leg of that kind invalid, whatever else it has. None removes a field.
FAULTS = {
    "transfer": [
        {"amount": 0}, {"amount": -1}, {"source": "@opening"}, {"target": ""}, {"source": "a", "target": "a"},
        {"up_to": True, "force": True}, {"up_to": True, "reverses": "t1"}, {"sweep": True, "up_to": None},
        {"currency": "eur"}, {"currency": "E"}, {"currency": "1A"}, {"currency": "E" * 13}, {"currency": "EUR\n"},
        {"memo": "é" * 128 + "x"}, {"value_date": "2026-02-29"}, {"value_date": "20261130"}, {"floor": 0},
    ],
    "open": [
        {"source": "@x"}, {"floor": 1, "ceiling": 0}, {"state": "shut"}, {"account_labels": {"k": ""}},
        {"account_labels": {"": "v"}}, {"account_labels": {"k=": "v"}}, {"account_labels": {"k": "\x1e"}},
        {"account_labels": {"k": "é" * 256}}, {"account_labels": {f"k{n}": "v" for n in range(17)}},
    ],
    "hold": [
        {"amount": 0}, {"expires_in_ms": 0}, {"expires_in_ms": 3660 * 86_400_000 + 1}, {"up_to": True, "force": True},
        {"expires_in_ms": 1, "never_expires": True}, {"up_to": True, "sweep": True}, {"rest": True, "amount": None},
        {"reverses": "t1"}, {"source": "a", "target": "a"}, {"target": "@opening"}, {"held": 1},
    ],
    "capture": [
        {"hold": None}, {"hold": "x" * 129}, {"amount": 1, "rest": True}, {"amount": None, "rest": None},
        {"amount": None, "rest": True, "keep_open": True}, {"up_to": True}, {"source": "a", "target": "a"},
    ],
    "release": [{"hold": None}, {"force": True}, {"keep_open": True}, {"amount": -1}, {"target": ""}, {"released": 1}],
    "update": [{"source": "@opening"}, {"floor": 1, "ceiling": 0}, {"state": "Open"}, {"reference": "a\tb"}],
    "check": [{"source": ""}, {"source": "x" * 129}, {"force": True}],
    "currency": [{"exponent": 10}, {"exponent": None}, {"currency": None}, {"is_default": True, "exponent": 3}],
    "close_period": [{"last_day": None}, {"last_day": "1969-12-31"}, {"last_day": "2027-02-29"}, {"source": "a"}],
}  # fmt: skip


@attrs.frozen
class Transfers:
    rows: list  # of ids and legs
    caller: str


@attrs.frozen
class Transactions:
    transactions: list  # of ids, legs, and the fields that the legs share
    caller: str
    unforced: frozenset


def for_ledger(command):
    match command:
        case Transfers(rows, caller):
            legs = [leg | ({"caller": caller} if caller else {}) for _, leg in rows]
            columns = {name: [leg.get(name, "") for leg in legs] for leg in legs for name in leg if name != "kind"}
            required = [columns.pop(name) for name in ("source", "target", "amount")]
            return SubmitTransfers([tx_id for tx_id, _ in rows], *required, columns)
        case Transactions(drawn, caller, unforced):
            made = [Transaction(tx_id, [*map(_leg, legs)], _packed(shared)) for tx_id, legs, shared in drawn]
            return SubmitTransactions(made, caller, unforced)
    return command


def _leg(leg):
    values = _packed(leg)
    required = values.pop("source", ""), values.pop("target", ""), values.pop("amount", 0)
    return Leg(LegKind(values.pop("kind")), *required, values)


def _packed(fields):
    packed = {name: pack_labels(value) if isinstance(value, dict) else value for name, value in fields.items()}
    if "velocity" in fields:
        packed["velocity"] = velocity.pack_limits(velocity.Limit(*limit) for limit in fields["velocity"])
    return packed


@attrs.define(eq=False)
class Draw:
    """`edges`: how often a number is near the limits of 64 bits. `plain`: how many commands come before legs."""

    random: Random
    naive: NaiveBank
    edges: float
    plain: int = 0
    sent: list = attrs.field(factory=list)  # transactions, and transfers in the shape of one

    def chance(self, share):
        return self.random.random() < share

    def rows(self):
        """The rows that have an id."""
        return {id_: row for id_, row in self.naive.rows.items() if row.sent["kind"] != "expire"}

    def some(self, **shares_and_pools):
        """Return some of these fields, each with its own chance and a value from its own pool."""
        return {
            name: self.random.choice(pool) for name, (share, pool) in shares_and_pools.items() if self.chance(share)
        }

    def days(self):
        """The value dates of legs, and the ends of lists by value date."""
        return DAYS

    def next_time(self):
        return self.naive.time + 1000

    def command(self):
        self.plain -= 1
        kind = self.random.random()
        if kind < 0.05 or (len(self.naive.accounts) < 5 and kind < 0.7):
            initial = INT64_MAX - self.random.randrange(300) if self.chance(self.edges) else self.random.randrange(300)
            return CreateAccount(
                self.random.choice(NAMES[:8]), initial, self.random.choice([None, None, None, "r1", "t1"])
            )
        caller = self.random.choice(["", "till", "app"]) if self.plain < 0 else ""
        if kind < 0.3 or self.plain >= 0:
            return Transfers([self.row() for _ in range(self.random.randint(1, 5))], caller)
        transactions = [self.transaction() for _ in range(self.random.choice([1, 1, 2, 3]))]
        if self.chance(0.25):  # the same legs are first undone, which must leave no trace
            tx_id, legs, shared = transactions[-1]
            self.sent.append((f"undone {tx_id}", [*legs, {"kind": "check", "source": "z", "balance_min": 0}], shared))
            transactions.insert(-1, self.sent[-1])
        if self.chance(0.08):
            transactions.insert(self.random.randrange(2), self.malformed())
        return Transactions(transactions, caller, frozenset(self.random.sample(NAMES, self.random.choice([0, 0, 5]))))

    def tx_id(self):
        """Mostly a new one. Otherwise one that is taken, or one that a leg of a later transaction will need."""
        if self.chance(0.04):
            return self.random.choice([*self.rows(), "t0"])
        return f"t{len(self.sent) + 1}#2" if self.chance(0.03) else f"t{len(self.sent)}"

    def row(self):
        tx_id, leg = self.tx_id(), self.transfer()
        if self.naive.rows and self.chance(0.15):
            tx_id, row = self.random.choice([*self.rows().items()])
            leg = self.changed(row.sent) if row.sent["kind"] == "transfer" else leg
        names = ("kind", "source", "target", "amount", "memo", "reference", "reverses", "currency")
        leg = {name: leg[name] for name in names[: 7 + (self.plain < 0)] if name in leg}
        self.sent.append((tx_id, [leg], {}))
        return tx_id, leg

    def transaction(self):
        if self.sent and self.chance(0.2):
            return self.again(*self.random.choice(self.sent[-self.random.choice([3, len(self.sent)]) :]))
        tx_id, legs = self.tx_id(), []
        for _ in range(self.random.choice([1, 1, 1, 2, 2, 3, 5])):
            legs += self.legs(tx_id, legs)
        self.sent.append((tx_id, legs, self.texts() | self.some(labels=(0.2, LABELS))))
        return self.sent[-1]

    def again(self, tx_id, legs, shared):
        """A retry, perhaps with a difference, which may or may not count."""
        legs, place = list(legs), self.random.randrange(len(legs))
        match self.random.randrange(8):
            case 0:
                legs = legs[1:] or legs * 2
            case 1:
                shared = shared | self.texts() | self.some(labels=(0.5, LABELS))
            case 2:
                legs[place] = {name: shared[name] for name in shared if name != "labels"} | legs[place]
            case 3:
                legs[place] = self.legs(tx_id, [])[0]
            case 4 | 5:
                legs[place] = self.changed(legs[place])
        return tx_id, legs, shared

    def changed(self, leg):
        names = [name for name in leg if name not in ("kind", "source", "target", "amount", "up_to", "exponent")]
        if leg["kind"] in ("transfer", "open") and "currency" not in leg and self.chance(0.5):
            return leg | {"currency": self.naive.default_code or "EUR"}
        if "amount" in leg and self.chance(0.3):
            return leg | {"amount": max(leg["amount"] - 1, 1)}
        gone = self.random.choice([*names, None]) if leg["kind"] in ("transfer", "open") else None
        return {name: value for name, value in leg.items() if name != gone}

    def malformed(self):
        tx_id, legs, shared = self.transaction()
        place = self.random.randrange(len(legs))
        wrong = legs[place] | self.random.choice(FAULTS[legs[place]["kind"]])
        wrong = {name: value for name, value in wrong.items() if value is not None}
        others = [
            ("", legs, shared),
            ("x" * 124, legs * 2, shared),
            (tx_id, [], shared),
            (tx_id, [{"kind": self.random.choice(["update", "check"]), "source": "a"}], shared),
            (tx_id, [{"kind": self.random.choice(["empty", "transaction", "expire"])}], shared),
            (tx_id, legs, {"labels": {"k": ""}}),
            (tx_id, legs, {"value_date": "2026-1-30"}),
        ]
        return self.random.choice(others) if self.chance(0.2) else (tx_id, [*legs[:place], wrong], shared)

    # Legs

    def texts(self):
        return self.some(memo=(0.15, ["rent", "Food"]), reference=(0.2, REFERENCES), value_date=(0.2, self.days()))

    def names(self):
        """Mostly those of accounts that exist, and among them mostly the open ones."""
        accounts, states = self.naive.accounts, self.random.choice([STATES, ["open"]])
        names = [name for name in NAMES if name in accounts and accounts[name].state in states]
        return names if len(names) > 1 and self.chance(0.96) else NAMES

    def name(self):
        return self.random.choice(self.names())

    def code(self, currency):
        """The field that names this currency, or now and then another."""
        if self.chance(0.05):
            return self.some(currency=(0.7, CODES))
        code = currency or self.random.choice(["", self.naive.default_code])
        return {"currency": code} if code else {}

    def near(self, *numbers, lowest=INT64_MIN):
        if self.chance(self.edges):
            numbers = (INT64_MAX, INT64_MIN, *numbers)
        return min(max(self.random.choice(numbers) + self.random.choice([-1, 0, 0, 1]), lowest), INT64_MAX)

    def legs(self, tx_id, earlier):
        """One leg, or a few that belong together."""
        kind, name = self.random.random(), self.name()
        paid = [(number, leg) for number, leg in enumerate(earlier, 1) if leg["kind"] == "transfer"]
        if paid and kind < 0.15:
            number, leg = self.random.choice(paid)
            return [self.reversal(f"{tx_id}#{number}", leg, leg["amount"])]
        if kind < 0.5:
            return [self.transfer()]
        if kind < 0.52:
            sweep = {"amount": INT64_MAX, "up_to": True, "sweep": True}
            return [self.ordinary(name) | sweep, {"kind": "update", "source": name, "state": "closed"}]
        if kind < 0.55:
            labels = self.random.sample(MANY_LABELS + LABELS[:1], 2)
            return [{"kind": "update", "source": name, "account_labels": some} for some in labels]
        if kind < 0.66:
            return self.opening()
        if kind < 0.84:
            barred = [one for one, account in self.naive.accounts.items() if account.state != "open"]
            if barred and self.chance(0.4):
                return [{"kind": "update", "source": self.random.choice(barred), "state": "open"}]
            return [{"kind": "update", "source": name} | (self.settings(name, removes=True) or {"state": "open"})]
        if kind < 0.94:
            return [self.check(name) | self.texts()]
        return [self.currency(self.random.choice(CODES))]

    def currency(self, code):
        if self.chance(0.8 if code == "EUR" else 0.1):
            return {"kind": "currency", "currency": code, "exponent": 2, "is_default": True}
        return {"kind": "currency", "currency": code, "exponent": self.random.choice([0, 0, 0, 2, 9])}

    def opening(self):
        """Perhaps with its currency before it, and a payment to it after it. A later leg may undo all that."""
        name = self.random.choice([*NAMES, f"new:{len(self.sent)}"])
        code = self.code("JPY" if name.startswith("y:") else "")
        legs = [{"kind": "open", "source": name} | code | self.settings(name) | self.some(exist_ok=(0.5, [True]))]
        if code and self.chance(0.5):
            legs.insert(0, self.currency(code["currency"]))
        if self.chance(0.4):
            sides = self.random.sample([name, self.random.choice([one for one in NAMES if one != name])], 2)
            legs.append({"kind": "transfer", "source": sides[0], "target": sides[1], "amount": 5, "force": True} | code)
        return legs

    def settings(self, name, *, removes=False):
        balance = self.naive.balances.get(name, 0)
        labels = LABELS + MANY_LABELS + [{"tier": "", "long": "", "k0": ""}] * 2 * removes
        settings = self.some(
            floor=(0.4, [INT64_MIN, 0, -200, self.near(balance, -50)]),
            ceiling=(0.25, [INT64_MAX, INT64_MAX, self.near(balance, balance + 30)]),
            state=(0.4, STATES),
            account_labels=(0.35, labels),
        )
        if settings.get("floor", INT64_MIN) > settings.get("ceiling", INT64_MAX):
            del settings["ceiling"]
        return settings

    def check(self, name):
        account = self.naive.accounts.get(name)
        found = {"balance": account.balance, "available": self.naive.available(name)} if account else {"balance": 0}
        tests = {f"{what}_{end}": self.near(found[what]) for what in found for end in ("min", "max")}
        return {"kind": "check", "source": name} | dict(self.random.sample([*tests.items()], self.random.randint(1, 2)))

    def transfer(self):
        paid = [(id_, row) for id_, row in self.naive.rows.items() if row.sent["kind"] in ("transfer", "capture")]
        paid = [(id_, row) for id_, row in paid if row.moved or self.chance(0.03)]
        if paid and self.chance(0.25):
            id_, row = self.random.choice(paid[:: self.random.choice([1, 12])])
            return self.reversal(id_, row.sent, row.moved - sum(self.naive.reversals(id_).values()))
        if self.chance(self.edges / 2):
            return self.huge()
        flags = self.random.choice([{}] * 5 + [{"up_to": True}, {"up_to": True, "sweep": True}, {"force": True}])
        return self.ordinary(self.name()) | flags | self.texts()

    def huge(self):
        leg, naive = self.ordinary(self.name()), self.naive
        lowest = naive.balances.get(leg["source"], 0) - naive.held(leg["source"])
        highest = naive.balances.get(leg["target"], 0) + naive.incoming(leg["target"])
        amount = self.near(lowest - INT64_MIN, INT64_MAX - highest, lowest=1)
        return leg | {"amount": amount} | self.some(force=(0.7, [True]))

    def ordinary(self, name):
        accounts, others = self.naive.accounts, [one for one in self.names() if one != name]
        source = accounts.get(name, accounts["@opening"])
        alike = [one for one in others if one in accounts and accounts[one].currency == source.currency]
        other = self.random.choice(alike if alike and self.chance(0.9) else others)
        target = accounts.get(other, source)
        free = source.balance - self.naive.held(name)
        edges = [free - source.floor, free, target.ceiling - target.balance - self.naive.incoming(other)]
        edges = [edge for edge in edges if edge < 1000 or self.chance(2 * self.edges)]
        amount = self.near(*edges, lowest=1) if edges and self.chance(0.4) else self.random.randint(1, 30)
        return {"kind": "transfer", "source": name, "target": other, "amount": amount} | self.code(source.currency)

    def reversal(self, original, leg, left):
        sides = {"source": leg["target"], "target": leg["source"]} if self.chance(0.9) else self.ordinary(self.name())
        amount = self.near(left, 1, 1, lowest=1)
        reversal = {"kind": "transfer"} | sides | {"amount": amount, "reverses": original}
        return reversal | self.code(leg.get("currency", "")) | self.some(force=(0.2, [True]))

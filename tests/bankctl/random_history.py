"""A random history with every kind of row: the simulator's calls, and payments with odd texts between them."""

from random import Random
from uuid import UUID

from bankd.core.labels import pack_labels
from bankd.core.ledger.commands import CreateAccount, SubmitTransactions, Transaction
from bankd.simulator.history.records import Open
from bankd.simulator.world.client import batch_of
from bankd.simulator.world.draw.cards import CardTeller
from bankd.simulator.world.draw.waterfalls import LoanTeller
from bankd.simulator.world.plans.plan import Move, Submit
from bankd.simulator.world.random import Stream
from bankd.types import NO_FLOOR
from tests.books.export.banks import NOVEMBER_NS, Books
from tests.core.ledger.bank import batch, create
from tests.core.ledger.legs import open_, pay

ODD_TEXTS = ["=1+1", "+41", "-x", "'=x", "a;=b", "007", "1E+15", "Mar 1", "true", "a,b", 'say "a"', " ü ☃ ", "a#1", "x"]


class RandomHistory(Books):
    """The older rows are in history files. `times_ns` has the time of each entry."""

    def __init__(self, seed, entries):
        super().__init__(spilled=True)
        self.random, self.times_ns, self.sent = Random(seed), [], []
        self.ledger.files.file_rows = self.random.choice([8, 64, 1024])
        stream = Stream(seed, "export")
        teller = CardTeller(stream, ()) if seed % 2 else LoanTeller(stream, (), NOVEMBER_NS)
        self.names = [f"{text}{self.random.choice(['', ':a'])}" for text in self.random.sample(ODD_TEXTS, 5)]
        opened = SubmitTransactions([Transaction("odd", [open_(name, floor=NO_FLOOR) for name in self.names])])
        self.enter(0, [opened, *commands_of(teller.first_calls())])
        for entry in range(1, entries):
            at_ns = entry * 700_000_001
            requests = [teller.request_at(at_ns), *[request for _, request in teller.follow_ups()]]
            commands = [*commands_of(requests), *[self.odd_command() for _ in range(self.random.choice([0, 1, 1, 3]))]]
            self.random.shuffle(commands)
            self.enter(at_ns, commands)
            if entry == entries * 2 // 3:
                self.add()  # The rows so far go to files.

    def enter(self, at_ns, commands):
        self.times_ns.append(NOVEMBER_NS + at_ns)
        self.ledger.apply(self.ledger.applied_index + 1, self.times_ns[-1], commands)

    def odd_command(self):
        random = self.random
        if random.random() < 0.15:
            return create(self.new_id(), random.choice([0, 250]))
        if random.random() < 0.6:
            return batch(*[self.transfer() for _ in range(random.randint(1, 6))])
        legs = [pay(*random.sample(self.names, 2), random.randint(1, 999)) for _ in range(random.choice([1, 1, 2, 9]))]
        labels = pack_labels({key: random.choice(ODD_TEXTS) for key in random.sample(ODD_TEXTS, 2)})
        values = {"memo": random.choice(ODD_TEXTS), "labels": labels, "value_date": "2026-11-30"}
        chosen = {name: value for name, value in values.items() if random.random() < 0.5}
        return SubmitTransactions([Transaction(self.new_id(), legs, chosen)], caller=self.text())

    def transfer(self):
        if self.sent and self.random.random() < 0.2:
            original, source, target, *_ = self.random.choice(self.sent)
            return self.new_id(), target, source, 1, "", "", original
        accounts = self.random.sample([*self.names, *self.names[:1], "no,body"], 2)
        self.sent.append((self.new_id(), *accounts, self.random.choice([1, 100, 10**15]), self.text(), self.text()))
        return self.sent[-1]

    def text(self):
        return self.random.choice(["", "rent", self.random.choice(ODD_TEXTS)])

    def new_id(self):
        number = self.random.getrandbits(128)
        return self.random.choice([str(UUID(int=number)), f"{self.random.choice(ODD_TEXTS)}{number % 10**6}"])


def commands_of(requests):
    """Yield the commands of those of the simulator's requests that write."""
    for request in requests:
        match request:
            case Open():
                yield CreateAccount(request.account, request.balance, request.request_id)
            case Move():
                yield batch_of(request)
            case Submit():
                yield SubmitTransactions(request.transactions, request.caller, request.unforced)

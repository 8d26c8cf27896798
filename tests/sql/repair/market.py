"""A market with two outboxes, which takes random requests, and an operator who repairs it.

The checks read only the bank's history and the market's own rows. The operator knows three answers: raise the limit of
the fee account, cancel a fee that was a leg of its trade, and give up the extension of a hold that has expired. Any
other question fails the test.
"""

from collections import defaultdict
from contextlib import suppress
from datetime import timedelta
from functools import partial

from bankd import Limit, Prefix, errors, legs
from bankd.sql import calls
from bankd.types import NO_FLOOR
from tests.sql.apps import AsyncApp
from tests.sql.repair.support import history, lines
from tests.sql.steps import killed_at

PEOPLE, SHOP, CARDS = ("eu:ann:", "eu:bob:", "us:cy:"), "eu:shop", "eu:cards"
PREFIXES = ["eu:", "us:"]
HOURS_20 = timedelta(hours=20)


def open_market(bank):
    bank.submit([legs.currency("PTS", exponent=0), legs.open(CARDS, floor=NO_FLOOR)])
    bank.submit([legs.open(name) for name in (*PEOPLE, SHOP, "eu:ann:+bonus")])
    bank.submit([legs.open(name, currency="PTS", floor=NO_FLOOR) for name in ("us:points", "us:prizes")])
    bank.submit([legs.open("fees", velocity=[Limit("in", "day", amount=3)])])
    bank.submit([legs.transfer(CARDS, name, 40) for name in (*PEOPLE, "eu:ann:+bonus")])


def buyer_of(tx):
    return tx.legs[0].source.partition("+")[0]


class Market:
    """`app` sells, and `wallets`, another application on the same bank, tops up. `admin` is a client that sees all."""

    def __init__(self, app, wallets, admin, random):
        self.app, self.wallets, self.admin, self.random = app, wallets, admin, random
        self.requests, self.fee_is_a_leg = {}, random.random() < 0.5
        for name, handler in {"order": self.deliver, "trade": self.hand_over, "booking": self.capture}.items():
            app.on("done", name, handler)
            app.outbox.on_lost(name)(buyer_of)
        app.on("refused", "booking", self.offer_less)
        app.query("INSERT INTO notes VALUES ('owner eu:ann:')")
        app.pay("t-first", [legs.transfer(CARDS, SHOP, 1)], then="order", data=CARDS)

    def deliver(self, session, tx, buyer):
        self.app.note(session, f"{tx.tx_id} {buyer}")

    def hand_over(self, session, tx, buyer):
        self.deliver(session, tx, buyer)
        self.app.execute(session, "UPDATE notes SET note = :value WHERE substr(note, 1, 5) = 'owner'", f"owner {buyer}")
        if not self.fee_is_a_leg:
            self.app.add(session, [legs.transfer(tx.legs[0].target, "fees", 1)], reference=tx.tx_id)

    def capture(self, session, tx, buyer):
        self.deliver(session, tx, buyer)
        payment = [legs.capture(tx.tx_id, source=buyer, target=SHOP)]
        self.app.add(session, payment, then="order", data=buyer, reference=tx.tx_id)

    def offer_less(self, session, error, buyer):
        self.app.add(session, [legs.transfer(buyer, SHOP, 2)], then="order", data=buyer)

    def trade(self, tx_id, buyer, price):
        with self.app.begin("item") as session:
            [(note,)] = self.app.execute(session, "SELECT note FROM notes WHERE substr(note, 1, 5) = 'owner'")
            if not self.app.has(session, tx_id):
                if (owner := note.split()[1]) == buyer:
                    return
                payment = [legs.transfer(buyer, owner, price), *[legs.transfer(owner, "fees", 1)] * self.fee_is_a_leg]
                self.app.add(session, payment, tx_id=tx_id, then="trade", data=buyer, reference=tx_id)
        self.app.outbox.send(tx_id)

    def cancel(self, tx_id, who):
        self.app.promise(tx_id, [legs.transfer(who, SHOP, 1)], then="order", data=who)
        self.app.outbox.cancel(tx_id)

    def recent(self, *kinds):
        tx_ids = [tx_id for tx_id in self.requests if tx_id.split("-")[1] in kinds]
        return self.random.choice(tx_ids[-2:] or ["t-none-0-eu:ann:"])

    def new_request(self):
        kinds = "trade trade trade order sweep spend points topup topup booking deposit deposit reserve"
        kind = self.random.choice([*kinds.split(), "extend", "settle", "settle", "refund", "cancel"])
        who, price = self.random.choice(PEOPLE), self.random.choice([5, 10, 25, 50])
        tx_id, deposit = f"t-{kind}-{len(self.requests)}-{who}", self.recent("deposit")
        order = partial(self.app.pay, tx_id, then="order", data=who, reference=tx_id)
        plain = partial(self.app.pay, tx_id, then=None, reference=tx_id)
        hold = [legs.hold(who, SHOP, price, expires_in=HOURS_20)]
        extension = legs.extend(deposit, 1, expires_in=2 * HOURS_20, source=deposit.split("-")[3], target=SHOP)
        points = legs.hold("us:points", "us:prizes", 7, currency="PTS", expires_in=HOURS_20)
        self.requests[tx_id] = {
            "trade": partial(self.trade, tx_id, who, price),
            "order": partial(order, [legs.transfer(who, SHOP, price)]),
            "sweep": partial(order, [legs.transfer(who, SHOP, price, up_to=True)]),
            "spend": partial(order, calls.spend(Prefix(who), SHOP, price)),
            "points": partial(plain, [points, legs.transfer("us:prizes", "us:points", 1, currency="PTS")]),
            "topup": partial(self.wallets.pay, tx_id, [legs.transfer(CARDS, who, price)], then=None),
            "booking": partial(order, hold, then="booking", key=who),
            "deposit": partial(order, hold),
            "reserve": partial(plain, calls.reserve(Prefix(who), SHOP, price, expires_in=HOURS_20)),
            "extend": partial(plain, [extension]),
            "settle": partial(plain, calls.settle(self.recent("deposit", "reserve", "points"), 4)),
            "refund": partial(plain, calls.reverse_transaction(self.recent("order", "settle", "spend"), amount=3)),
            "cancel": partial(self.cancel, tx_id, who),
        }[kind]
        return tx_id

    def bill(self):
        """Add a backlog without handlers, which is paid in groups. Its worker mostly dies."""
        app = self.random.choice([self.app, self.wallets])
        for _ in range(self.random.randint(2, 6)):
            who, price = self.random.choice(PEOPLE), self.random.choice([5, 10, 25])
            kind = "topup" if app is self.wallets else self.random.choice(["topup", "bill", "deposit"])
            payment = {
                "topup": legs.transfer(CARDS, who, price),
                "bill": legs.transfer(who, SHOP, price),
                "deposit": legs.hold(who, SHOP, price, expires_in=HOURS_20),
            }[kind]
            tx_id = f"t-{kind}-{len(self.requests)}-{who}"
            self.requests[tx_id] = partial(app.pay, tx_id, [payment], then=None, reference=tx_id)
            app.promise(tx_id, [payment], then=None, reference=tx_id)
        with killed_at(self.random.randrange(6, 24)):
            app.outbox.flush()

    def step(self):
        """Take a new request, repeat one, crash in one, bill, or deploy. Sometimes the background process runs, too."""
        step = self.random.choices(["new", "crash", "retry", "bill", "deploy"], [24, 6, 4, 6, 1])[0]
        if step == "bill":
            self.bill()
            return
        if step == "deploy":
            self.flush()
            self.fee_is_a_leg = False
            return
        tx_id = self.random.choice([*self.requests]) if step == "retry" and self.requests else self.new_request()
        ends_portal = isinstance(self.app, AsyncApp) and tx_id.startswith("t-trade")  # if `begin` is killed
        crash_point = self.random.randrange(2, 16) if step == "crash" and not ends_portal else -1
        try:
            with killed_at(crash_point), suppress(errors.TransferRefused, errors.NotFound, errors.InvalidArgument):
                self.requests[tx_id]()
        except errors.IdConflict:  # A refusal that the database has lost comes again with other legs.
            assert not self.admin.get_transaction(tx_id).ok, tx_id
            with suppress(LookupError):
                self.app.outbox.dismiss(tx_id)
        if self.random.random() < 0.4:
            self.flush()
            self.app.outbox.check(prefix=self.random.choice(PREFIXES))

    def flush(self):
        assert self.wallets.outbox.flush()
        assert any(self.app.outbox.flush() for _ in range(3))

    def paid(self):
        """Return the rows of each payment of the outboxes."""
        paid = defaultdict(list)
        for row in history(self.admin):
            if row.ok and row.source and "bankd.outbox" in row.labels:
                paid[row.tx_id.partition("#")[0]].append(row)
        return dict(paid)

    def recorded(self):
        states = self.app.states() | self.wallets.states()
        return {tx_id: rows for tx_id, rows in self.paid().items() if states.get(tx_id) == "done"}

    def repair(self, known, **options):
        """Repair with kills, and answer the questions. `known` has the payments that the restored databases have."""
        other = getattr(self.wallets.outbox, "inner", self.wallets.outbox)
        repair, known = partial(self.app.outbox.repair, other, send_new=True, **options), known | self.paid()
        for _ in range(6):
            for _ in range(self.random.randrange(3)):
                with killed_at(self.random.randrange(200)):
                    repair(send_new=False)
                self.cancel_paid_fees()
            before = self.app.dump(), self.wallets.dump(), history(self.admin)
            plan = repair(dry_run=True, report=None)
            assert (self.app.dump(), self.wallets.dump(), history(self.admin)) == before
            result = repair()
            planned, resent = ([line for line in lines(one) if line.startswith("resend")] for one in (plan, result))
            assert resent == (planned[: len(resent)] if options else planned)  # A tenant's plan sees no hidden limit.
            self.check({step.tx_id for step in result.steps if step.action in ("ask", "wait")})
            if result.ok:
                break
            for question in result.questions:
                self.answer(question, known)
        assert result.ok, result
        paid = self.paid()
        assert {tx_id: moves(paid[tx_id]) for tx_id in known} == {tx_id: moves(rows) for tx_id, rows in known.items()}

    def answer(self, question, known):
        if "raise the limit" in question.detail:
            self.admin.update_account("fees", velocity=[])
        elif question.tx_id.startswith("t-extend") and "expired" in question.detail:
            self.app.outbox.dismiss(question.tx_id)
            del known[question.tx_id]
            self.requests[question.tx_id] = lambda: None
        else:
            assert "send_new" in question.detail, question
            self.cancel_paid_fees()

    def cancel_paid_fees(self):
        for tx_id, state in self.app.states().items():
            is_fee = state == "pending" and tx_id.startswith("t-trade") and tx_id.endswith(":on_done")
            if is_fee and len(self.paid().get(tx_id.removesuffix(":on_done"), ())) > 1:
                assert self.app.outbox.cancel(tx_id)

    def check(self, listed=frozenset()):
        """Each paid order is delivered once or listed, none is paid twice, and each buyer has paid the last owner."""
        paid, notes = self.paid(), [note.split() for note in self.app.notes()]
        delivered = dict(notes)
        assert len(delivered) == len(notes)
        owner = delivered.pop("owner")
        orders = {
            tx_id: rows[0].source.partition("+")[0] for tx_id, rows in paid.items() if "bankd.then" in rows[0].labels
        }
        assert {tx_id for tx_id, _ in orders.items() ^ delivered.items()} <= listed
        rows = [row for row in history(self.admin) if row.ok and row.amount and row.reference]
        assert len({(row.reference, row.source, row.target) for row in rows}) == len(rows)
        trades = [rows[0] for rows in paid.values() if rows[0].labels.get("bankd.then") == "trade"]
        owners = ["eu:ann:", *(row.source for row in trades)]
        assert [row.target for row in trades] == owners[:-1]
        assert listed or owner == owners[-1]

    def holds(self, state):
        placed = [row.tx_id for rows in self.paid().values() for row in rows if row.kind == "hold"]
        return {hold for hold in placed if self.admin.get_hold(hold).state == state}


def moves(rows):
    return [(row.source, row.target, row.amount, row.currency) for row in rows if row.amount]

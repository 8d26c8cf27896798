"""The recipe "Card": the holder pays exactly what the network has settled, and each card keeps its limit."""

from collections import Counter, defaultdict
from contextlib import contextmanager
from datetime import timedelta
from functools import partial

import pytest
from hypothesis import strategies as st

from tests.markers import for_all
from tests.project.recipes.history import History, for_seeds
from tests.project.recipes.page import REFUSED, START, copied, deliveries, event, money_in, several

LIMITS = {"card:0": 100_00, "card:1": 500_00}
FUNDS = 200_00
PURCHASES = st.integers(0, 2)
AMOUNTS = st.integers(1, 12).map(lambda tens: tens * 10_00)  # round, so that they often meet a bound exactly


def card_of(number):
    return f"card:{number % 2}"


@contextmanager
def issuer(funds=FUNDS):
    with copied("Card") as cards:
        cards.bank.create_account("eva", initial_balance=funds)
        for card, limit in LIMITS.items():
            cards.retried(1, cards.issue, card, limit)
        cards.purchase = lambda number: cards.Purchase(number, "eva", card_of(number), f"Shop {number}")
        yield cards


@pytest.fixture
def cards():
    with issuer(1000_00) as recipe:
        yield recipe


@st.composite
def network_events(draw, *others):
    """Draw the events of three purchases. Each has at most one authorisation."""
    authorised = sorted({0, 1, 2} - draw(st.sets(PURCHASES, max_size=1)))
    later = several(
        event("settle", PURCHASES, AMOUNTS, st.booleans()),
        event("increase", PURCHASES, AMOUNTS),
        event("reverse", PURCHASES, st.none() | AMOUNTS),
        event("refund", PURCHASES, AMOUNTS),
        *others,
    )
    return [("authorise", number, draw(AMOUNTS), draw(st.booleans())) for number in authorised] + draw(later)


def call_of(cards, event_id, kind, number, *fields):
    ids = [] if kind == "authorise" else [event_id]
    return getattr(cards, kind), *ids, cards.purchase(number), *fields


class Arithmetic:
    """What the events of one day do, if each comes once."""

    def __init__(self):
        self.balance, self.held, self.settled, self.blocked = FUNDS, Counter(), Counter(), set()

    def used(self, card):
        return sum(amount for number, amount in (self.held + self.settled).items() if card_of(number) == card)

    def authorise(self, number, amount, partial):
        if partial:
            amount = min(amount, max(self.balance - self.held.total(), 0))
        return 0 if number in self.blocked else self._reserve(number, amount)

    def increase(self, number, amount):
        return self._reserve(number, amount) if self.held[number] else 0

    def reverse(self, number, amount):
        if amount is None:
            self.blocked.add(number)
        self.held[number] = 0 if amount is None else max(self.held[number] - amount, 0)

    def settle(self, number, amount, final):
        self.blocked.add(number)
        self.balance -= amount
        self.settled[number] += amount
        self.held[number] = 0 if final else max(self.held[number] - amount, 0)

    def refund(self, _number, amount):
        self.balance += amount

    def _reserve(self, number, amount):
        card = card_of(number)
        if amount > min(self.balance - self.held.total(), LIMITS[card] - self.used(card)):
            return 0
        self.held[number] += amount
        return amount


@pytest.mark.slow
@for_all(deliveries(network_events(), writes_max=2))
def test_answers_holds_and_limits_are_those_of_plain_arithmetic(delivered):
    expected, answers = Arithmetic(), {}
    with issuer() as cards:
        for event_id, (kind, *fields), lost in delivered:
            if event_id not in answers:
                answers[event_id] = getattr(expected, kind)(*fields)
            assert cards.retried(lost, *call_of(cards, event_id, kind, *fields)) == answers[event_id]
            found = {account.account: account for account in cards.bank.iter_accounts()}
            assert (found["eva"].balance, found["eva"].held) == (expected.balance, expected.held.total())
            assert [found[card].velocity[0].amount for card in LIMITS] == [expected.used(card) for card in LIMITS]


@pytest.mark.slow
@for_all(
    deliveries(
        network_events(event("wait", st.integers(1, 8)), event("freeze", st.sampled_from(["eva", *LIMITS]))),
        writes_max=2,
    )
)
def test_statement_has_each_settlement_and_refund_once_with_its_merchant(delivered):
    lines, ended = {}, set()
    with issuer() as cards:
        bank = cards.bank
        for event_id, one, lost in delivered:
            match one:
                case "wait", days:
                    bank.clock.advance(timedelta(days=days))
                case "freeze", account:
                    bank.update_account(account, state="frozen")
                case kind, number, amount, *final:
                    assert cards.attempt(lost, *call_of(cards, event_id, *one)) != REFUSED
                    if kind in ("settle", "refund"):
                        lines[event_id] = f"Shop {number}", -amount if kind == "settle" else amount
                    if amount is None or (kind, final) == ("settle", [True]):
                        ended.add(f"auth:{number}")
        _opening, *found = bank.statement("eva", since=START).lines
        assert sorted((line.transfer.memo, line.amount) for line in found) == sorted(lines.values())
        gained = sum(amount for _, amount in lines.values())
        assert cards.balances("eva", "cards", *LIMITS) == [FUNDS + gained, -100_00 - gained, 0, 0]
        assert ended.isdisjoint(hold.id for hold in bank.iter_holds("eva"))


def test_each_of_two_equal_settlements_is_charged(cards):
    tickets = cards.purchase(1)
    cards.authorise(tickets, 400_00)
    cards.settle("first", tickets, 200_00, final=False)
    assert money_in(cards.bank)["eva"] == (800_00, 200_00)
    cards.settle("second", tickets, 200_00)
    assert money_in(cards.bank)["eva"] == (600_00, 0)


def test_bill_with_a_tip_counts_whole_in_the_limit(cards):
    cards.authorise(cards.purchase(0), 90_00)
    cards.settle("bill", cards.purchase(0), 95_00)
    assert [cards.authorise(cards.purchase(number), amount) for number, amount in [(2, 5_01), (4, 5_00)]] == [0, 5_00]


def test_hotel_that_adds_an_amount_on_the_next_day_needs_only_that_much_of_the_limit(cards):
    stay = cards.purchase(1)
    cards.authorise(stay, 450_00)
    assert cards.increase("today", stay, 60_00) == 0
    cards.bank.clock.advance(timedelta(days=1))
    assert cards.increase("tomorrow", stay, 60_00) == 60_00
    assert money_in(cards.bank)["eva"] == (1000_00, 510_00)


@pytest.mark.slow
def test_settlements_beyond_the_parts_that_a_hold_may_have_are_charged(cards):
    cards.authorise(cards.purchase(1), 400_00)
    for number in range(102):
        cards.settle(number, cards.purchase(1), 1_00, final=False)
    assert cards.balances("eva") == [898_00]


@for_seeds
def test_card_holder_pays_the_settlements_less_the_refunds(seed):
    def authorise(number, amount):
        approved[number].add(cards.authorise(cards.purchase(number), amount))

    with issuer(300_00) as cards:
        history, approved = History(cards.bank, seed), defaultdict(set)
        amount, calls, due = partial(history.dice.randint, 1, max(LIMITS.values()) // 2), [], 0
        for number in range(3):
            purchase, part, last, refund = cards.purchase(number), amount(), amount(), amount()
            calls += [
                partial(authorise, number, amount()),
                partial(cards.increase, number, purchase, amount()),
                partial(cards.reverse, number, purchase, history.dice.choice([None, amount()])),
                partial(cards.settle, f"part {number}", purchase, part, final=False),
                partial(cards.settle, f"last {number}", purchase, last),
                partial(cards.refund, number, purchase, refund),
            ]
            due += part + last - refund
        assert all(history.run(calls))
        assert [len(answers) for answers in approved.values()] == [1, 1, 1]  # The network never gets two answers.
        money = money_in(cards.bank)
        assert [money[name] for name in ("eva", *LIMITS)] == [(300_00 - due, 0), (0, 0), (0, 0)]

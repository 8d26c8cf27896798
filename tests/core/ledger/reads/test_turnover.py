"""A turnover has the figures that result from adding up the payments one by one (K51)."""

from collections import defaultdict
from functools import cache
from itertools import pairwise, product
from random import Random

import attrs
import pytest

from bankd.core.ledger.queries import AccountGroup, Boundary, GetTurnover, ListAccounts, TurnoverPage
from bankd.core.ledger.reads import past_balances, turnover, turnover_columns
from bankd.types import BALANCE_MAX, NO_FLOOR, Reason
from tests.core.ledger.bank import create
from tests.core.ledger.history_files import SpilledLedger
from tests.core.ledger.legs import close_period, currency, hold, open_, pay
from tests.core.ledger.reads.history_pages import listed
from tests.core.ledger.timed_bank import DAY, TimedBank, moment, town
from tests.storage.replica.stored_files import StoredFiles

GROUPS = (AccountGroup("a", ("a*",)), AccountGroup("b", ("b*",)), AccountGroup("z", ("z*",)))


@pytest.fixture(autouse=True)
def small_steps(monkeypatch):
    monkeypatch.setattr(turnover, "STEP_ACCOUNTS", 6)
    monkeypatch.setattr(turnover, "STEP_ROWS", 11)
    monkeypatch.setattr(turnover, "TALLIES_MAX", 2)
    monkeypatch.setattr(turnover_columns, "CARRY_AFTER", 9)
    monkeypatch.setattr(past_balances, "UNDONE_ROWS_MAX", 20)


def november(day):
    return Boundary(moment(f"2026-11-{day:02}T00:00"), f"2026-11-{day:02}")


def new_books(is_spilled):
    """Return a ledger with new accounts and payments at each of eight midnights. Some sums pass 64 bits."""
    random, names = Random(1), ["ext"]
    bank = TimedBank(SpilledLedger(files=StoredFiles(file_rows=32)), november(1).time_ns)
    yen = [open_(name, currency="JPY", floor=NO_FLOOR) for name in ("a:yen", "b:yen")]
    bank.run(currency("JPY", 0), open_("ext", floor=NO_FLOOR), *yen)
    for day in range(1, 9):
        names.append(f"{'abc'[day % 3]}{day}")
        bank.apply(create(names[-1], 40 * (day % 4)))
        for kind in (pay, pay, pay, pay, hold):
            dated = {"value_date": november(random.randint(1, 9)).date} if random.random() < 0.5 else {}
            bank.run(kind(*random.sample(names, 2), random.randint(1, 50), **dated))
        pair = ("a:yen", "b:yen") if day % 2 else ("b:yen", "a:yen")
        bank.run(pay(*pair, BALANCE_MAX - day, currency="JPY", value_date=november(day // 2 + 1).date))
        bank.time_ns += DAY
    if is_spilled:
        bank.ledger.spill()
        bank.ledger.forget()
    return bank.ledger


books = cache(new_books)


def figures_by_account(query):
    """Yield each account of the report, with the figures of its line."""
    ledger, sides = books(False), defaultdict(list)
    index = query.at_index or ledger.applied_index
    accounts = ledger.read(ListAccounts(system=True, at_index=index)).records
    payments = [("@opening", one.account, one.initial_balance, one.created_ns) for one in accounts]
    for row in listed(ledger, until_index=index, statuses=(Reason.OK.status,)):
        day = query.by_value_date and row.optional.get("value_date")
        payments.append((row.source, row.target, row.amount, moment(f"{day}T00:00") if day else row.time_ns))
    for source, target, amount, time_ns in payments:
        sides[source].append((time_ns, -amount))
        sides[target].append((time_ns, amount))
    ends = [end.time_ns for end in (query.since or november(1), *query.splits, query.until or november(30))]
    for account in accounts:
        own = sides[account.account]
        balances = [sum(change for time_ns, change in own if time_ns < end) for end in ends]
        moved = [change for time_ns, change in own if change and ends[0] <= time_ns < ends[-1]]
        debits, credits = -sum(min(change, 0) for change in moved), sum(max(change, 0) for change in moved)
        changes = [after - before for before, after in pairwise(balances)] if query.splits else []
        if account.account.startswith(query.prefix) and (account.created_ns < ends[-1] or balances[0] or moved):
            yield account, (balances[0], debits, credits, len(moved), balances[-1], 1, *changes)


def added_up(query, name_of):
    lines = defaultdict(list)
    for account, figures in figures_by_account(query):
        lines[name_of(account.account), account.currency.code].append(figures)
    return [(*key, *map(sum, zip(*lines[key], strict=True))) for key in sorted(lines)]


def as_tuple(line):
    figures = line.opening_balance, line.debits, line.credits, line.count, line.closing_balance, line.accounts
    return line.name, line.currency.code, *figures, *line.changes


def all_lines(ledger, query):
    pages = [ledger.read(query)]
    while pages[-1].next_after:
        pages.append(ledger.read(attrs.evolve(query, after=pages[-1].next_after)))
    assert all(1 <= len(page.lines) <= query.limit for page in pages)
    return [as_tuple(line) for page in pages for line in page.lines]


def group_of(account):
    return account[0] if account[0] in "ab" else ""


@pytest.mark.parametrize("is_spilled", [False, True], ids=["in memory", "in files"])
@pytest.mark.parametrize("by_value_date", [False, True])
@pytest.mark.parametrize(
    "asked",
    [
        {},
        {"since": november(3), "until": november(6)},
        {"since": november(2), "prefix": "a"},
        {"until": november(8), "at_index": 43},
    ],
)
def test_accounts_groups_and_totals_have_the_sums_of_their_payments(is_spilled, by_value_date, asked):
    ledger, query = books(is_spilled), GetTurnover(by_value_date=by_value_date, limit=5, **asked)
    accounts = added_up(query, str)
    assert all_lines(ledger, query) == accounts
    assert [*map(as_tuple, ledger.read(query).totals)] == added_up(query, lambda _: "")
    assert ledger.read(query).unmatched_accounts == ()

    grouped = attrs.evolve(query, groups=GROUPS, splits=(november(4), november(5)), limit=2)
    assert sorted(all_lines(ledger, grouped)) == added_up(grouped, group_of)
    assert [*ledger.read(grouped).unmatched_accounts] == [name for name, *_ in accounts if not group_of(name)]
    assert all_lines(ledger, attrs.evolve(grouped, group="a")) == [line for line in accounts if line[0][0] == "a"]


def test_more_reports_than_are_kept_are_all_answered_when_their_steps_alternate():
    ledger, queries = new_books(False), [GetTurnover(since=november(day)) for day in range(4, 8)]
    for _, query in product(range(40), queries):
        ledger.prepare(query)
    assert all(map(ledger.prepare, queries))
    assert [all_lines(ledger, query) for query in queries] == [added_up(query, str) for query in queries]


def test_only_the_most_recently_used_reports_are_kept():
    ledger = town().ledger
    for day in (1, 2, 2, 1, 1, 3):
        ledger.read(GetTurnover(since=november(day)))
    assert [ledger.prepare(GetTurnover(since=november(day))) for day in (1, 3, 2)] == [True, True, False]


@pytest.mark.parametrize(("changes_max", "splits", "is_too_large"), [(6, 2, False), (5, 2, True), (1, 0, False)])
def test_a_report_with_too_many_changes_is_refused(monkeypatch, changes_max, splits, is_too_large):
    monkeypatch.setattr(turnover, "TURNOVER_CHANGES_MAX", changes_max)
    page = town().ledger.read(GetTurnover(groups=GROUPS, splits=(november(4), november(5))[:splits]))
    assert (page.is_too_large, len(page.lines)) == (is_too_large, 0 if is_too_large else 2)


def test_a_report_of_a_later_index_has_only_the_index_of_the_node():
    assert town().ledger.read(GetTurnover(at_index=3)) == TurnoverPage(index=2)


@pytest.mark.parametrize(
    ("until", "at_index", "index", "state"),
    [
        (november(11), 0, 3, "closed"),
        (november(11), 2, 2, "past"),
        (november(12), 0, 4, "closed"),
        (november(22), 0, 5, "past"),
        (Boundary(november(11).time_ns), 0, 5, "past"),
        (Boundary(moment("2026-11-25T12:00"), "2026-11-21"), 0, 4, "closed"),
        (Boundary(moment("2026-11-25T12:01"), "2026-11-21"), 0, 5, "provisional"),
        (None, 0, 5, "provisional"),
    ],
)
def test_a_closed_period_is_reported_as_of_its_closing(until, at_index, index, state):
    bank = town()
    for leg in (close_period("2026-11-10"), close_period("2026-11-20"), pay("ann", "shop", 1)):
        assert bank.run(leg) == "OK"
    page = bank.ledger.read(GetTurnover(until=until, at_index=at_index))
    assert (page.index, page.closed, page.provisional) == (index, state == "closed", state == "provisional")


def test_a_group_names_its_first_account_that_still_has_money_from_an_opening_balance():
    bank = TimedBank()
    bank.apply(create("other", 5), create("a:spent", 5), create("a:paid"), create("a:kept", 5), create("a:next", 5))
    bank.run(pay("a:spent", "a:paid", 5))
    lines = bank.ledger.read(GetTurnover(groups=GROUPS)).lines
    assert [(line.name, line.funded_account) for line in lines] == [("a", "a:kept"), ("", "")]


def test_accounts_are_named_whose_payments_count_although_their_opening_balance_does_not():
    bank = town()
    bank.wait(2 * DAY)
    bank.apply(create("a:before", 5), create("a:within", 5), create("a:both", 5), create("a:after", 5))
    bank.apply(create("a:empty"), create("other", 5))
    days = [("a:before", 1), ("a:within", 20), ("a:both", 1), ("a:both", 20), ("a:after", 26), ("a:empty", 20)]
    bank.run(*[pay("ann", name, 1, value_date=november(day).date) for name, day in [*days, ("other", 20)]])
    page = bank.ledger.read(GetTurnover(november(10), november(26), by_value_date=True, prefix="a"))
    assert page.late_openings == ("a:before", "a:both", "a:within")

"""The turnover of random histories agrees with DuckDB on their export, and with each account's statement."""

from datetime import datetime, time

import pytest

from bankd.client import SyncBankClient
from bankd.core.ledger.queries import GetTurnover
from bankd.core.ledger.reads import past_balances, turnover, turnover_columns
from bankd.errors import AccountNotFound
from bankd.storage.replica import spilled_payments
from tests.books.export.random_books import HISTORIES, RandomBooks, day, questions, served
from tests.storage.replica.shop import submit

GROUPS = {"wallets": ["w:*", "@opening"], "ones": ["w:1*", "yen:a"], "one": ["w:1"], "none": ["z*"], "big": ["big:*"]}
GROUP_OF = """CASE WHEN account = 'w:1' THEN 'one' WHEN account LIKE 'w:1%' OR account = 'yen:a' THEN 'ones'
    WHEN account LIKE 'w:%' OR account = '@opening' THEN 'wallets' WHEN account LIKE 'big:%' THEN 'big' ELSE '' END"""

# Each side of each payment, with the day on which it counts, and whether that is before, in or after the period.
SIDES = """
    WITH paid AS (
        SELECT *, coalesce(CASE WHEN $dated THEN value_date END, timezone($zone, time)::DATE) AS day
        FROM history WHERE ok AND amount > 0 AND log_index <= $index
    ), sides AS (
        SELECT target AS account, amount::HUGEINT AS change, day FROM paid
        UNION ALL SELECT source, -amount::HUGEINT, day FROM paid
    )"""
FIGURES = f"""{SIDES}, figures AS (
        SELECT account, coalesce(any_value(currency), '') AS currency,
            coalesce(sum(change) FILTER (day < $since), 0) AS opening,
            coalesce(sum(-change) FILTER (day >= $since AND day < $until AND change < 0), 0) AS debits,
            coalesce(sum(change) FILTER (day >= $since AND day < $until AND change > 0), 0) AS credits,
            count(change) FILTER (day >= $since AND day < $until) AS count,
            coalesce(sum(change) FILTER (day < $until), 0) AS closing,
            coalesce(timezone($zone, any_value(created_at))::DATE < $until, true) AS was_open
        FROM accounts LEFT JOIN sides USING (account)
        WHERE coalesce(created_index, 0) <= $index AND starts_with(account, $prefix) GROUP BY account
    )
    SELECT {{}} AS name, currency, sum(opening), sum(debits), sum(credits), sum(count), sum(closing), count(*)
    FROM figures WHERE was_open OR opening <> 0 OR count > 0 GROUP BY ALL ORDER BY ALL"""
DAYS = f"""{SIDES}
    SELECT {GROUP_OF}, coalesce(currency, ''), day, sum(change) FROM sides JOIN accounts USING (account)
    WHERE day >= $since AND day < $until AND starts_with(account, $prefix)
    GROUP BY ALL HAVING sum(change) <> 0 ORDER BY ALL"""


@pytest.fixture(autouse=True)
def small_steps(monkeypatch):
    monkeypatch.setattr(turnover, "STEP_ACCOUNTS", 7)
    monkeypatch.setattr(turnover, "STEP_ROWS", 50)
    monkeypatch.setattr(turnover, "PAGE_CHANGES_MAX", 60)
    monkeypatch.setattr(turnover_columns, "CARRY_AFTER", 40)
    monkeypatch.setattr(past_balances, "UNDONE_ROWS_MAX", 30)
    monkeypatch.setattr(spilled_payments, "BLOCKS_STEP", 2)
    monkeypatch.setattr("bankd.client.turnover.PAGE_RECORDS_MAX", 9)


def figures(lines):
    rest = ("opening_balance", "debits", "credits", "count", "closing_balance", "accounts")
    return sorted((line.name, line.currency, *[getattr(line, name) for name in rest]) for line in lines)


@pytest.mark.tools
@HISTORIES
def test_every_figure_is_that_of_duckdb(tmp_path, seed, file_rows, rows_of_entry):
    books, largest = RandomBooks(seed, file_rows=file_rows, rows_of_entry=rows_of_entry), 0
    assert bool(books.ledger.spilled) == bool(file_rows)
    with served(books, tmp_path) as (bank, sql):
        for period, at_index in questions(books, 15):
            asked = {**period, "at_index": at_index, "prefix": books.random.choice(["", "", "w:"])}
            listed, grouped = bank.turnover(**asked), bank.turnover(**asked, groups=GROUPS, daily=True)
            values = {"dated": period["by"] != "time", "zone": str(period["timezone"]), "index": listed.index}
            values |= {name: asked[name] for name in ("since", "until", "prefix")}
            accounts, lines = (
                sql.execute(FIGURES.format("account"), values).fetchall(),
                grouped.groups + grouped.unmatched,
            )
            assert figures(listed.accounts) == accounts
            assert [line.name for line in listed.accounts] == [name for name, *_ in accounts]
            assert figures(listed.totals) == sql.execute(FIGURES.format("''"), values).fetchall()
            assert figures(lines) == sql.execute(FIGURES.format(GROUP_OF), values).fetchall()
            days = sorted((line.name, line.currency, *one) for line in lines for one in line.days.items())
            assert days == sql.execute(DAYS, values).fetchall()
            largest = max([largest, *[line.debits for line in listed.accounts]])
    assert largest > 2**64


@pytest.mark.seeds
@HISTORIES
def test_every_account_agrees_with_its_statement_and_with_the_trial_balance(seed, file_rows, rows_of_entry):
    books = RandomBooks(seed + 10, file_rows=file_rows, rows_of_entry=min(rows_of_entry, 35))
    with books.nodes() as [server], SyncBankClient(server.address) as bank:
        names = [account.account for account in bank.iter_accounts()]
        for period, at_index in questions(books, 3 if rows_of_entry > 10 else 6):
            at_index = at_index if period["by"] == "value-date" else None
            lines = {line.account: line for line in bank.turnover(**period, at_index=at_index).accounts}
            for name in names:
                try:
                    statement = bank.statement(name, **period, at_index=at_index)
                except AccountNotFound:
                    assert name not in lines
                    continue
                line, amounts = lines[name], [one.amount for one in statement.lines if one.amount]
                assert (line.opening_balance, line.closing_balance) == (
                    statement.opening_balance,
                    statement.closing_balance,
                )
                assert (line.credits, line.count) == (sum(one for one in amounts if one > 0), len(amounts))
            end = datetime.combine(period["until"], time(), period["timezone"])
            trial = bank.trial_balance(at=end, timezone=period["timezone"], by=period["by"], at_index=at_index)
            assert trial.is_balanced
            balances = {one.account: one.balance for one in trial.accounts if one.balance}
            assert balances == {name: line.closing_balance for name, line in lines.items() if line.closing_balance}


@pytest.mark.seeds
def test_rows_may_come_and_leave_the_memory_while_a_turnover_is_made():
    books, quiet = [RandomBooks(4, file_rows=8, rows_of_entry=4) for _ in range(2)]

    def go_on(one):
        one.enter([submit(*[one.transaction(True) for _ in range(3)])])
        one.add()

    def turnover_of(one):
        with one.nodes() as [server], SyncBankClient(server.address) as bank:
            return bank.turnover(since=day(10), until=day(28))

    books.ledger.meanwhile = lambda: books.ledger.files.read % 5 or go_on(books)
    found = turnover_of(books)
    while quiet.ledger.applied_index < found.index:  # After a stall the client tries again, and gets a later index.
        go_on(quiet)
    assert books.ledger.applied_index > found.index == quiet.ledger.applied_index
    assert found == turnover_of(quiet)


@pytest.mark.slow
@pytest.mark.parametrize("steps", [6, 7, 8])
def test_a_turnover_goes_on_in_the_middle_of_a_block_when_its_rows_have_left_the_memory(steps):
    books = RandomBooks(5, file_rows=0, rows_of_entry=4)
    expected = RandomBooks(5, file_rows=0, rows_of_entry=4).ledger.read(GetTurnover())
    query = GetTurnover()
    for _ in range(steps):
        books.ledger.prepare(query)
    books.ledger.files.file_rows, books.spilled = 16, True
    books.add()
    assert books.ledger.read(query) == expected

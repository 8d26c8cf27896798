"""The console: read-only HTML pages. They are rendered on the server, and need no JavaScript.

All pages lie directly below the application's root and link to each other by relative URLs, so they work below
any path. An id is always in the query, because a browser would rewrite an id such as `..` in a path.

Each `Page` in PAGES joins a title, a function that reads the page's data, and the Jinja template that shows that data.
A page without a template is a CSV download.
"""

from functools import partial
from pathlib import Path
from typing import Final

from starlette.applications import Starlette
from starlette.staticfiles import StaticFiles

from bankd.books import Chart
from bankd.web.console import account, books, lists, prefix, search, statement, transaction
from bankd.web.console.page import Page
from bankd.web.console.session import Sessions

PAGES: Final = {
    "/": Page("Overview", lists.overview, "overview.html"),
    "/search": Page("Search", search.search, "search.html"),
    "/accounts": Page("Accounts", lists.accounts, "accounts.html", menu="Accounts"),
    "/account": Page("Account", account.account, "account.html", menu="Accounts", is_of_account=True),
    "/prefix": Page("Prefix", prefix.prefix, "prefix.html", menu="Accounts"),
    "/settings": Page("Changes of settings", account.settings, "settings.html", menu="Accounts", is_of_account=True),
    "/statement": Page("Statement", statement.statement, "statement.html", menu="Accounts"),
    "/statement.csv": Page("Statement", statement.download, menu="Accounts"),
    "/payments": Page("Payments", lists.payments, "payments.html"),
    "/transaction": Page("Transaction", transaction.transaction, "transaction.html", menu="Payments"),
    "/holds": Page("Open holds", lists.holds, "holds.html"),
    "/totals": Page("Totals", books.totals, "totals.html"),
    "/turnover": Page("Trial balance", books.turnover, "turnover.html"),
    "/balance-sheet": Page("Balance sheet", books.balance_sheet, "report.html"),
    "/income-statement": Page("Income statement", books.income_statement, "report.html"),
    "/totals.csv": Page("Totals", books.totals_file),
    "/turnover.csv": Page("Trial balance", books.turnover_file),
    "/balance-sheet.csv": Page("Balance sheet", partial(books.balance_sheet, as_file=True)),
    "/income-statement.csv": Page("Income statement", partial(books.income_statement, as_file=True)),
}


def add_console(app: Starlette, chart: Chart | None, session_key: str | None) -> None:
    app.state.chart = chart
    app.state.sessions = sessions = Sessions(session_key)
    for path, page in PAGES.items():
        app.add_route(path, page, ["GET"], include_in_schema=False)  # type: ignore[arg-type]  # It takes ASGI, too.
    app.add_route("/sign-in", sessions.sign_in, ["POST"], include_in_schema=False)
    app.add_route("/sign-out", sessions.sign_out, ["POST"], include_in_schema=False)
    app.mount("/static", StaticFiles(directory=Path(__file__).with_name("static")))

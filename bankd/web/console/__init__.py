"""The console: HTML pages, and the forms of three actions. They are rendered on the server, and need no JavaScript.

All pages lie directly below the application's root and link to each other by relative URLs, so they work below
any path. An id is always in the query, because a browser would rewrite an id such as `..` in a path.

Each `Page` in PAGES joins a title, a function that reads the page's data, and the Jinja template that shows that data.
A page without a template is a CSV download.
"""

from functools import partial
from pathlib import Path
from typing import Final

import anyio.to_thread
from starlette.applications import Starlette
from starlette.staticfiles import StaticFiles

from bankd.books import Chart
from bankd.web.console import account, books, lists, prefix, search, statement, transaction
from bankd.web.console.actions import flow
from bankd.web.console.actions.freeze import Freeze
from bankd.web.console.actions.refund import Refund
from bankd.web.console.actions.release import Release
from bankd.web.console.page import Page, Values, Visit, no_page
from bankd.web.console.session import Sessions
from bankd.web.console.zones import choose_zone, zone_names


def _action(title: str, read: flow.ReadAction, template: str, menu: str) -> Page:
    return Page(title, partial(flow.show, read), template, menu, write=partial(flow.confirm, read))


async def _zones(_: Visit) -> Values:
    return {"names": await anyio.to_thread.run_sync(zone_names)}  # The first call reads hundreds of files.


PAGES: Final = {
    "/": Page("Overview", lists.overview, "overview.html"),
    "/search": Page("Search", search.search, "search.html"),
    "/accounts": Page("Accounts", lists.accounts, "accounts.html", menu="Accounts", form="accounts"),
    "/account": Page("Account", account.account, "account.html", menu="Accounts", is_of_account=True, form="account"),
    "/prefix": Page("Prefix", prefix.prefix, "prefix.html", menu="Accounts"),
    "/settings": Page("Changes of settings", account.settings, "settings.html", menu="Accounts", is_of_account=True),
    "/statement": Page("Statement", statement.statement, "statement.html", menu="Accounts", form="statement"),
    "/statement.csv": Page("Statement", statement.download, menu="Accounts", form="statement"),
    "/payments": Page("Payments", lists.payments, "payments.html", form="payments"),
    "/transaction": Page("Transaction", transaction.transaction, "transaction.html", menu="Payments"),
    "/holds": Page("Open holds", lists.holds, "holds.html", form="holds"),
    "/totals": Page("Totals", books.totals, "totals.html"),
    "/turnover": Page("Trial balance", books.turnover, "turnover.html", form="turnover"),
    "/balance-sheet": Page("Balance sheet", books.balance_sheet, "report.html", form="report"),
    "/income-statement": Page("Income statement", books.income_statement, "report.html", form="report"),
    "/totals.csv": Page("Totals", books.totals_file),
    "/turnover.csv": Page("Trial balance", books.turnover_file, form="turnover"),
    "/balance-sheet.csv": Page("Balance sheet", partial(books.balance_sheet, as_file=True), form="report"),
    "/income-statement.csv": Page("Income statement", partial(books.income_statement, as_file=True), form="report"),
    "/refund": _action("Refund a payment", Refund.read, "refund.html", "Payments"),
    "/release": _action("Release a hold", Release.read, "release.html", "Open holds"),
    "/freeze": _action("Freeze an account", partial(Freeze.read, "freeze"), "freeze.html", "Accounts"),
    "/unfreeze": _action("Unfreeze an account", partial(Freeze.read, "unfreeze"), "freeze.html", "Accounts"),
    "/time-zone": Page("Time zone", _zones, "zone.html"),
}


def add_console(app: Starlette, chart: Chart | None, sessions: Sessions) -> None:
    app.state.chart = chart
    app.state.sessions = sessions
    for path, page in PAGES.items():
        methods = ["GET"] if page.write is None else ["GET", "POST"]
        app.add_route(path, page, methods, include_in_schema=False)  # type: ignore[arg-type]  # It takes ASGI, too.
    app.add_route("/sign-in", sessions.sign_in, ["POST"], include_in_schema=False)
    app.add_route("/sign-out", sessions.sign_out, ["POST"], include_in_schema=False)
    app.add_route("/time-zone", choose_zone, ["POST"], include_in_schema=False)
    for status in (404, 405):
        app.add_exception_handler(status, no_page)
    app.mount("/static", StaticFiles(directory=Path(__file__).with_name("static")))

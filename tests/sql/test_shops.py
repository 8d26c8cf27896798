"""Whole applications on PostgreSQL: each order that committed is paid once and delivered once, and no other is."""

from functools import partial
from importlib import import_module

import pytest

from tests.sql.apps import METADATA, balances_of, cases
from tests.sql.shops import PRICE, SHARE, TABLES

pytestmark = pytest.mark.clusters

FRAMEWORKS = {"blocking-psycopg": "flask", "async-asyncpg": "fastapi", "django-psycopg": "django"}
# The release that serves a request, its buyer, its ending, and its status. Release 1 cannot handle a refusal.
REQUESTS = [
    (1, "rich", "send", 200),
    (2, "rich", "send", 200),
    (1, "rich", "die", 200),
    (2, "rich", "die", 200),
    (1, "rich", "fail", 409),
    (2, "rich", "fail", 409),
    (2, "poor", "send", 402),
    (2, "poor", "die", 200),
]


@pytest.fixture
def releases(request, app, site):
    for table, columns in TABLES.items():
        app.query(f"DROP TABLE IF EXISTS {table}; CREATE TABLE {table} ({columns})")
    for account, balance in {"rich": 10_000, "poor": 0, "shop": 0, "seller": 0}.items():
        site.bank.create_account(account, initial_balance=balance)
    module = import_module(f"tests.sql.shops.with_{FRAMEWORKS[request.node.callspec.params['app']]}")
    return {release: module.open_shop(app, release) for release in (1, 2)}


def serve_burst(app, releases, name):
    """Send 30 requests at once, of which 6 repeat another one. Return the orders that must be paid."""
    orders = {f"{name}{number}": request for number, request in enumerate(REQUESTS * 3)}
    calls = list(orders.items())
    calls += [call for call in calls if call[1][1:3] == ("rich", "send")]
    statuses = app.race(
        *(partial(releases[release].buy, order, buyer, ending) for order, (release, buyer, ending, _) in calls)
    )
    assert statuses == [status for _, (*_, status) in calls]
    assert not releases[1].outbox.flush()  # It leaves the entries of release 2 alone.
    finish(releases[2].outbox)
    return {order for order, (_, buyer, ending, _) in orders.items() if buyer == "rich" and ending != "fail"}


def finish(outbox):
    assert outbox.flush()
    assert outbox.flush()  # the payouts that the handlers have added


def assert_each_order_is_paid_and_delivered_once(app, bank, outbox, expected):
    paid = [row.reference for row in bank.iter_transfers() if row.ok and row.target == "shop"]
    ordered = [order for (order,) in app.query("SELECT id FROM orders")]
    delivered = [order for (order,) in app.query("SELECT order_id FROM deliveries")]
    assert sorted(paid) == sorted(ordered) == sorted(delivered) == sorted(expected)
    balances = balances_of(bank)
    assert (balances["seller"], balances["shop"]) == (SHARE * len(expected), (PRICE - SHARE) * len(expected))
    assert outbox.check().ok


@pytest.mark.nightly
@pytest.mark.parametrize("app", cases(*FRAMEWORKS), indirect=True)
def test_shop_survives_bursts_two_releases_and_both_restores(app, site, releases):
    outbox, tables = releases[2].outbox, [*METADATA.tables, *TABLES]
    expected = serve_burst(app, releases, "a")
    assert_each_order_is_paid_and_delivered_once(app, site.bank, outbox, expected)

    backup = site.backup()
    expected |= serve_burst(app, releases, "b")
    site.restore(backup)
    assert outbox.resend() == len(expected)  # half of the orders, and their payouts
    assert_each_order_is_paid_and_delivered_once(app, site.bank, outbox, expected)

    app.query("; ".join(f"CREATE TABLE backup_{table} AS TABLE {table}" for table in tables))
    expected |= serve_burst(app, releases, "c")
    for table in tables:
        app.query(f"DELETE FROM {table}; INSERT INTO {table} TABLE backup_{table}; DROP TABLE backup_{table}")
    for tx_id in outbox.check().only_in_bank:
        if order := site.bank.get_transaction(tx_id).legs[0].reference:
            outbox.adopt(tx_id, then="order", data=order)
        else:
            outbox.adopt(tx_id)
    finish(outbox)
    assert_each_order_is_paid_and_delivered_once(app, site.bank, outbox, expected)

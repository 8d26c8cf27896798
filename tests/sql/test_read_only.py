"""The outbox drops a connection that cannot write, as after a switchover, and keeps one after any other error."""

import pytest

from bankd.sql import Pending
from tests.sql.apps import balances_of, on, reason_of

pytestmark = on("blocking-psycopg2", "async-asyncpg", "django-psycopg")


def in_outbox_connection(app, sql):
    with app.begin("other") as session:
        return app.execute(session, sql)


@pytest.mark.parametrize("first_call", ["send", "begin"])
def test_order_is_delivered_once_new_connections_can_write(app, ledger, first_call):
    app.promise("order", key="k")
    in_outbox_connection(app, "SET default_transaction_read_only = on")
    if first_call == "send":
        assert reason_of(Pending, app.outbox.send, "order") == "NOT_RECORDED"
        assert (app.notes(), balances_of(ledger)["bob"]) == ([], 10)
    else:
        with pytest.raises(Exception, match=r"read-only|DATABASE_FAILED|the database failed"), app.begin("k"):
            pass
    assert app.outbox.flush()
    assert (app.notes(), balances_of(ledger)) == (["order"], {"ann": 90, "bob": 10, "cy": 0})


def test_connection_is_kept_after_another_error(app, ledger):
    app.on("done", "broken", lambda session, tx, data: app.execute(session, "SELECT 1 / 0"))
    backend = in_outbox_connection(app, "SELECT pg_backend_pid()")
    assert reason_of(Pending, app.pay, "order", then="broken") == "NOT_RECORDED"
    assert in_outbox_connection(app, "SELECT pg_backend_pid()") == backend

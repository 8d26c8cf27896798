"""Sending an entry costs the same in any backlog."""

import json

import sqlalchemy as sa

from bankd.sql import calls
from tests.sql.apps import on

ADD_ENTRIES = """
    INSERT INTO bankd_outbox (
        tx_id, state, request, handler, data, keys, digest, format, outcome, added_ns, ended_ns, bank_index, bank_ns)
    SELECT '{state}' || n, '{state}', '', '', '', '[]', '', 1, '', 0, 0, 0, 0 FROM generate_series(1, {count}) AS n"""


@on("blocking-psycopg2")
def test_updates_use_the_primary_key_although_the_statistics_know_no_pending_entry(app, ledger):
    def explain(connection, cursor, sql, parameters, *_):
        if sql.lstrip().startswith("UPDATE bankd_outbox"):
            cursor.execute(f"EXPLAIN (FORMAT JSON) {sql}", parameters)
            plans.append(json.dumps(cursor.fetchall()))

    plans = []
    app.pay("a")
    app.query(ADD_ENTRIES.format(state="done", count=20_000))
    app.query("ANALYZE bankd_outbox")
    app.query(ADD_ENTRIES.format(state="pending", count=1000))
    sa.event.listen(sa.Engine, "before_cursor_execute", explain)
    app.callback(sa.event.remove, sa.Engine, "before_cursor_execute", explain)
    app.pay("refund", calls.reverse_transaction("a"))  # It stores its legs, and then its outcome.
    assert ["bankd_outbox_pkey" in plan for plan in plans] == [True, True]

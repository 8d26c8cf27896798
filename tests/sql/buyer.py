"""Buy one item again and again, each time in a forked process that SIGKILL ends at a later step.

    python -m tests.sql.buyer ADAPTER DATABASE_URL BANK_URL

It prints the id of each trade whose entry was committed, and ends when three processes have survived. The wait for the
key takes a varying number of steps, so the first process that commits may also be the first that survives.
"""

import gc
import os
import signal
import sys
from functools import partial
from itertools import count

import django.db.backends.postgresql.base  # noqa: F401
import psycopg  # noqa: F401 - so that the children need not import it
import sqlalchemy as sa
import sqlalchemy.dialects.postgresql

from bankd import legs
from tests.sql.apps import APPS
from tests.sql.steps import killed_at


def trade(app, tx_id):
    """The notes are the owners so far. Each buyer opens an account, and pays into that of the last owner."""
    with app.begin("item") as session:
        [(owners,)] = app.execute(session, "SELECT count(*) FROM notes")
        payment = [legs.open(f"owner{owners + 1}"), legs.transfer("mint", f"owner{owners}", 1)]
        app.add(session, payment, tx_id=tx_id, then="note")
    print(tx_id, flush=True)
    app.outbox.send(tx_id)
    if tx_id.startswith("django"):  # Each step costs a process, so one buyer is enough for the mirror's steps.
        app.mirror(transfers=True).catch_up()


def main(adapter, database_url, bank_url):
    gc.freeze()  # A collection in a child would copy all memory.
    survivors = 0
    for step in count():
        if (pid := os.fork()) == 0:
            with APPS[adapter](sa.make_url(database_url)) as app, app.open_bank(bank_url) as app.client:
                with killed_at(step, partial(os.kill, os.getpid(), signal.SIGKILL)):
                    trade(app, f"{adapter}{step}")
                os._exit(0)
        status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        survivors += status == 0
        if survivors == 3 or status not in (0, -signal.SIGKILL):
            return status


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))

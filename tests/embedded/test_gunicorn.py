"""A web application on a shared folder, under gunicorn with four workers that are recycled and killed."""

import itertools
import os
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress

import pytest

from bankd.embedded import hosting
from tests.embedded.helpers import host_of, share
from tests.embedded.workers import Customers, gunicorn

pytestmark = [pytest.mark.processes, pytest.mark.tools]

KILLS = 5
PAYMENTS_BETWEEN_KILLS = 60


def watch_until_end(bank, after):
    changes = itertools.takewhile(lambda change: change.transfer is not None, bank.watch(after=after))
    return [change.transfer.tx_id for change in changes]


@pytest.mark.parametrize("first_host", ["worker", "preloaded worker", "master"])
def test_no_request_of_a_living_worker_fails_and_each_is_paid_once(first_host, folder, monkeypatch):
    flags = ["--max-requests=50", "--max-requests-jitter=30", *(["--preload"] if first_host != "worker" else [])]
    with share(folder) as first, share(folder) as bank, ThreadPoolExecutor(5) as threads, ExitStack() as stack:
        began = bank.create_account("rich", initial_balance=10**9).created_index
        monkeypatch.setattr(hosting, "is_claimed", lambda folder: True)  # This process must not take over.
        if first_host == "master":
            first.close()
        master, port = stack.enter_context(gunicorn(folder.parent, *flags))
        customers = Customers(port)
        stack.callback(customers.done.set)
        buying = [threads.submit(customers.buy) for _ in range(4)]
        customers.wait_for_payments(1)
        watching = threads.submit(watch_until_end, bank, began)
        stack.callback(bank.close)
        first.close()

        hosts = set()
        for _ in range(KILLS):
            customers.wait_for_payments(PAYMENTS_BETWEEN_KILLS)
            hosts.add(host := host_of(folder))
            with suppress(ProcessLookupError):  # It has just been recycled.
                if host and host != master.pid and os.getpgid(host) == master.pid:
                    os.kill(host, signal.SIGKILL)
        customers.wait_for_payments(PAYMENTS_BETWEEN_KILLS)
        customers.done.set()
        for one in buying:
            one.result()

        monkeypatch.undo()
        bank.create_account("the end")
        transfers = list(bank.iter_transfers("bob"))
        assert watching.result() == [transfer.tx_id for transfer in transfers]
        assert bank.get_balance("bob").balance == len(transfers)
    recorded = {transfer.reference: transfer.tx_id for transfer in transfers}
    assert len(recorded) == len(transfers)
    assert customers.paid == {order: tx_id for order, tx_id in recorded.items() if order not in customers.cut_off}
    if first_host == "master":
        assert (hosts, customers.cut_off) == ({master.pid}, [])
    else:
        assert len(hosts) >= KILLS - 1  # LOCK is empty for a moment in each takeover.
        assert len(customers.cut_off) <= KILLS

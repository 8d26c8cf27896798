"""The outbox with real nodes, real processes and real kills."""

import subprocess
import sys
from contextlib import ExitStack
from itertools import chain

import pytest

from bankd import NO_FLOOR, SyncBankClient, errors, legs
from bankd.local import LocalCluster
from bankd.server.auth.callers import TOKEN_BYTES, hash_token, make_token
from bankd.sql import Findings, Pending
from tests import ROOT
from tests.sql.apps import APPS, WAIT_S, assert_mirrored, balances_of, on, open_accounts

pytestmark = [pytest.mark.faults, pytest.mark.processes]


@on("blocking-psycopg")
def test_killed_buyers_of_all_adapters_race_through_pgbouncer_while_the_leader_dies(app, pgbouncer_url, tmp_path):
    with LocalCluster(tmp_path / "cluster") as cluster, ExitStack() as stack:
        cluster.start()
        app.client = bank = stack.enter_context(cluster.client(timeout_s=WAIT_S))
        bank.submit([legs.open("mint", floor=NO_FLOOR), legs.open("owner0")])
        urls, buyers = [str(pgbouncer_url), f"bank://{','.join(cluster.endpoints)}"], []
        for adapter in APPS:
            command = [sys.executable, "-m", "tests.sql.buyer", adapter, *urls]
            buyers.append(stack.enter_context(subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, text=True)))
            stack.callback(buyers[-1].kill)
        committed = [buyers[0].stdout.readline().strip() for _ in range(3)]
        cluster.nodes[cluster.wait_leader()].kill()
        for line in chain(*[buyer.stdout for buyer in buyers]):
            committed.append(line.strip())
            findings = app.outbox.check()
            assert findings.only_in_sql == findings.only_in_bank == ()
        assert [buyer.wait() for buyer in buyers] == [0, 0, 0]

        assert app.outbox.flush()
        assert app.notes() == sorted(committed)
        sales = len(committed)
        assert sales >= 3
        sellers = {f"owner{number}": 1 for number in range(sales)}
        assert balances_of(bank) == {"mint": -sales, **sellers, f"owner{sales}": 0}
        assert app.outbox.check().ok
        app.mirror(transfers=True).catch_up()
        assert_mirrored(app, bank)


@on("blocking-sqlite")
def test_tenant_sends_cancels_and_checks_and_missing_rights_are_no_refusal(app, tmp_path):
    token = make_token(bytes(range(TOKEN_BYTES)))
    rights = f'[ann]\nrole = "teller"\nprefixes = ["ann"]\nread_prefixes = ["ann"]\ntoken = "{hash_token(token)}"\n'
    (tokens := tmp_path / "tokens.toml").write_text(rights)
    tokens.chmod(0o600)
    settings = {"auth": f'tokens = "{tokens}"\nrequired = false'}
    with LocalCluster(tmp_path / "cluster", nodes=1, settings=settings) as cluster:
        cluster.start()
        with cluster.client() as admin, SyncBankClient(cluster.endpoints, token=token) as app.client:
            open_accounts(admin)
            dump = app.dump()
            app.pay("own", [legs.transfer("ann", "bob", 1), legs.transfer("ann", "cy", 1)])
            with pytest.raises(Pending) as caught:
                app.pay("foreign", [legs.transfer("bob", "ann", 1)])
            assert (caught.value.reason, app.notes()) == ("PERMISSION_DENIED", ["own"])
            assert app.outbox.cancel("foreign")
            assert app.outbox.check(prefix="ann").ok
            app.restore(dump)
            assert app.outbox.check(prefix="ann") == Findings(only_in_bank=("own",))
            with pytest.raises(errors.NotAllowed):
                app.mirror().catch_up()
